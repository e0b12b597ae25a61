// Why a request waits. This comes from the node that serves the console, and is not part of the signed text.

import type { PendingRequest, Quorum, RiskVerdict } from "../api.js";
import { type Child, h, userText } from "../dom.js";
import { formatAmount } from "../format.js";
import { formatDuration, formatList, t, tryTranslate } from "../i18n.js";
import { notice } from "../ui.js";

type Reasons = NonNullable<PendingRequest["reasons"]>;

export const quorums = (all: Quorum[]): string =>
  formatList(all.map(({ persons, group }) => t("quorum", persons, group)));

export const isFlagged = ({ reasons }: PendingRequest): boolean =>
  reasons?.risks.some(({ flagged }) => flagged) ?? false;

/** A provider's own words are quoted. Only those of the built-in provider have a known meaning. */
export function riskSentence({ provider, verdict, score, built_in }: RiskVerdict): Child {
  const answer = [verdict, score !== null && t("riskScore", score)].filter(Boolean).join(", ");
  if (!answer) return userText(t("riskSilent", provider));
  const meaning = built_in && tryTranslate(`risk ${verdict}`);
  return [userText(t("riskSays", provider, answer)), meaning && [t("sentenceGap"), meaning]];
}

/** An amber notice with each verdict that is a warning. */
export function riskNotice(risks: RiskVerdict[]): Child {
  const flagged = risks.filter((risk) => risk.flagged).map((risk) => h("div", "", riskSentence(risk)));
  return flagged.length > 0 && notice("warn", h("strong", "", t("riskFlagged")), flagged);
}

function passedLimit({ limit, max, used, unit, window_ms }: Reasons["limits"][number]): string {
  const amount = (number: string) => formatAmount(number, unit || t("overviewOperations"));
  return t("whyLimit", amount(max), formatDuration(window_ms), limit, amount(used));
}

const rule = ({ id, description, needed }: Reasons["rules"][number]): Child => [
  userText(t("whyRule", id, quorums(needed))),
  description && [t("sentenceGap"), userText(description)],
];

export function whyItWaits({ reasons, state }: PendingRequest): Child {
  if (!reasons) return null;
  const { rules, asked, limits, risks } = reasons;
  const sentences = [...limits.map(passedLimit), asked && limits.length === 0 && t("whyAsked"), ...rules.map(rule)];
  const verdicts = risks.filter((risk) => !risk.flagged).map(riskSentence);
  const lines = [...sentences, ...verdicts].filter(Boolean).map((sentence) => h("div", "", sentence));
  return [riskNotice(risks), state === "waiting" && h("div", "why", lines)];
}

/** The value of what the request moves, with the date of the prices. */
export function valueLine({ reasons }: PendingRequest): string {
  if (!reasons?.value) return "";
  const { amount, currency, as_of_ms, partial } = reasons.value;
  const text = formatAmount(amount, currency);
  return t("valueAt", partial ? t("valueAtLeast", text) : text, new Date(as_of_ms).toISOString().slice(0, 10));
}

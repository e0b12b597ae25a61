// Why the nodes denied a request (apps/helper/src/console/denial.rs).

import { type ActivityEntry, call } from "../api.js";
import { renderText } from "../coded/render.js";
import type { CodedText } from "../coded/translate.js";
import { type Child, code, h } from "../dom.js";
import { formatAmount } from "../format.js";
import { formatDuration, formatUnits, groupDigits, t } from "../i18n.js";
import type { Rule, Vocabulary } from "../policy/model.js";
import { renderPhrase } from "../policy/phrase.js";
import { failedCondition } from "../policy/sentences.js";
import { notice } from "../ui.js";
import { reasonWords } from "./words.js";

interface ExceededLimit {
  id: string;
  max: string;
  decimals: number | null;
  asset: string | null;
  window_ms: number;
  /** Whether the request exceeds even the whole budget. */
  is_too_small: boolean;
}

interface Denial {
  reason: string;
  rule: string;
  forbids: boolean;
  /** The faults that the node found in the request's content. */
  messages: CodedText[];
  /** Whether no rule comes close to permitting the request. */
  no_rule: boolean;
  limits: ExceededLimit[];
  /** The rule as it was at the time. Only for users who may read the policy. */
  policy: { rule: Rule; vocabulary: Vocabulary; condition: string } | null;
}

function limitWords({ id, max, decimals, asset, window_ms, is_too_small }: ExceededLimit): string {
  const size = formatUnits(BigInt(max), decimals);
  const budget = asset && decimals !== null ? formatAmount(size, asset) : groupDigits(size);
  return t(is_too_small ? "activityLimitTooSmall" : "activityLimitSpent", id, budget, formatDuration(window_ms));
}

function ruleWords({ reason, rule, forbids, policy, no_rule }: Denial): Child {
  if (!rule) return no_rule && t("activityNoRule");
  if (forbids) return t("activityForbiddenBy", rule);
  if (reason === "VELOCITY_LIMIT") return null;
  if (!policy?.condition) return t("activityClosestRule", rule);
  const phrase = failedCondition(policy.rule, policy.vocabulary, policy.condition);
  return [
    t("activityRuleRequires", rule),
    phrase ? renderPhrase(phrase) : code(policy.condition),
    t("s.stop"),
    h("div", "", t("activityOtherRules"), h("a", { href: "#rules" }, t("activitySeeRules"))),
  ];
}

function details(denial: Denial, entry: ActivityEntry): Child[] {
  const limits = denial.limits.map(limitWords);
  return [
    ruleWords(denial),
    ...(limits.length === 0 && entry.limit ? [t("activityOverLimit", entry.limit)] : limits),
    ...denial.messages.map((message) => [t("activityNodeSays"), " ", renderText(message, "signed")]),
  ];
}

/** The last explanation. A background refresh reuses it, because the node has to decode the request again for each. */
let last: { request: string; denial: Denial | null } | undefined;

async function fetchDenial({ tenant, id, reason }: ActivityEntry, idle: boolean): Promise<Denial | null> {
  const request = `${tenant}/${id}/${reason}`;
  if (!idle || last?.request !== request) last = { request, denial: await call("denial", { tenant, id }, idle) };
  return last.denial;
}

export async function denialNotice(entry: ActivityEntry, idle: boolean): Promise<Child> {
  // The reason is still worth showing if the log entry is in an archive that cannot be read.
  const lines = await fetchDenial(entry, idle).then(
    (denial) => (denial ? details(denial, entry) : []),
    () => [t("activityNoDetails")],
  );
  const reason = h("strong", "", reasonWords(entry.reason));
  return notice(
    "bad",
    reason,
    lines.map((line) => line && h("div", "", line)),
  );
}

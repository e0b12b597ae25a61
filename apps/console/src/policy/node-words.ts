// Shows the node's messages about a policy or a draft in the user's language.

import { type Line, type Payment, parseApprovalText, readAmount } from "../approvals/parse.js";
import { payeeName } from "../approvals/payment.js";
import { renderLine } from "../approvals/phrase.js";
import { english, RENDERERS, renderText } from "../coded/render.js";
import type { CodedText } from "../coded/translate.js";
import { type Child, code, h } from "../dom.js";
import { checksummed } from "../format.js";
import { language, t } from "../i18n.js";
import { hint } from "../ui.js";

/** The audit log cuts a summary off here (`SUMMARY_MAX_CHARS` in apps/node/src/pipeline/request/decisions.rs). */
const SUMMARY_MAX_CHARS = 512;

/** The log may have only the part of an approval text that follows this line, with semicolons for line breaks. */
const SIGN_REQUEST = "client - asks to sign with key -";

export const withChecksums = (text: string): string => text.replace(/\b0x[0-9a-f]{40}\b/g, checksummed);

const checksummedText = (text: CodedText): CodedText => ({
  code: text.code,
  english: withChecksums(text.english),
  values: text.values.map(([name, value]) => [name, checksummedText(value)]),
});

/** Not for a warning, which quotes a file and may be about the very spelling of an address. */
export const changeWords = (text: CodedText): HTMLElement => renderText(checksummedText(text));

/** A decision as `tally policy test` prints it. */
export const caseOutcome = (text: CodedText | null): Child =>
  text && (language === "zh" ? renderText(text) : h("code", { lang: "en" }, text.english));

/** A verdict, followed by an error code unless the request is permitted. */
export function replayedOutcome(codes: string): Child {
  if (language !== "zh") return h("code", { lang: "en" }, codes);
  const [verdict = "", reason] = codes.split(" ");
  return [RENDERERS.term(verdict), reason && ["：", RENDERERS.reason(reason)]];
}

const renderPayment = (payment: Payment): Child => [
  renderLine(readAmount(payment.amount)),
  " → ",
  code(checksummed(payment.address)),
  payeeName(payment),
  payment.token && hint(t("approvalToken"), " ", code(checksummed(payment.token.contract))),
  payment.remarks.map((remark) => hint(renderLine(remark))),
];

/** The summary of a request in the audit log. */
export function loggedSummary(summary: string): Child {
  // A line that was cut off could pass for a whole one with a shorter address or amount.
  if (language !== "zh" || [...summary].length >= SUMMARY_MAX_CHARS) return english(summary);
  const isWhole = summary.startsWith("client ");
  const text = parseApprovalText(isWhole ? summary : `${SIGN_REQUEST}\n${summary.replaceAll("; ", "\n  ")}`);
  const line = (one: Line) => [
    one.kind === "fee" && `${t("approvalFee")} `,
    one.kind === "note" && `${t("note")} `,
    one.kind === "text" ? english(one.text) : renderLine(one),
  ];
  return [
    isWhole && [text.client, text.key].filter(Boolean).join(" · "),
    line(text.headline),
    ...text.payments.map(renderPayment),
    ...text.lines.map(line),
  ].map((row) => h("div", "", row));
}

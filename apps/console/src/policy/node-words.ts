// Shows the node's English about a policy or a draft in the user's language.

import { type Line, type Payment, parseApprovalText, readAmount } from "../approvals/parse.js";
import { payeeName } from "../approvals/payment.js";
import { renderLine } from "../approvals/phrase.js";
import { type Child, code, h, userText } from "../dom.js";
import { checksummed } from "../format.js";
import { language, t, tryTranslate } from "../i18n.js";
import { withCode } from "../keys/words.js";
import { hint } from "../ui.js";
import { type TextKind, translate, type Value } from "./translate.js";

/** The audit log cuts a summary off here (`SUMMARY_MAX_CHARS` in apps/node/src/pipeline/request/decisions.rs). */
const SUMMARY_MAX_CHARS = 512;

/** The log may have only the part of an approval text that follows this line, with semicolons for line breaks. */
const SIGN_REQUEST = "client - asks to sign with key -";

export const withChecksums = (text: string): string => text.replace(/\b0x[0-9a-f]{40}\b/g, checksummed);

const english = (text: string): HTMLElement => h("bdi", { lang: "en" }, text);

function renderValue({ kind, text }: Value): Child {
  // A user's text is set apart by its element, because it can imitate any punctuation.
  if (kind === "payee" || kind === "quoted") return h("bdi", "policy-name", text);
  if (kind === "code" || kind === "url" || kind === "literal") return code(text);
  if (kind === "english") return english(text);
  const sentence = kind === "reason" && tryTranslate(text, "");
  return sentence ? [sentence.replace(/。$/, ""), "（", code(text), "）"] : userText(text);
}

/** A text that the node wrote in English. It stays in English if it has no translation. */
export function nodeWords(kind: TextKind, original: string): HTMLElement {
  // A warning quotes a file, and may be about the very spelling of an address.
  const text = kind === "warning" ? original : withChecksums(original);
  const parts = language === "zh" ? translate(kind, text) : null;
  if (!parts) return kind === "outcome" ? h("code", { lang: "en" }, text) : english(text);
  return h(
    "span",
    "",
    parts.map((part) => (typeof part === "string" ? withCode(part) : renderValue(part))),
  );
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

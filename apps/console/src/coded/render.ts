// Shows the node's messages in the user's language.

import { renderMessage } from "../approvals/phrase.js";
import { type Child, code, h, userText } from "../dom.js";
import { formatTime, language, tryTranslate } from "../i18n.js";
import { withCode } from "../keys/words.js";
import { type CodedText, type Format, translate } from "./translate.js";

/** Keywords of a bundle's files, and verdicts. */
const TERMS = new Map([
  ["freeze", "冻结"],
  ["veto_policy", "否决"],
  ["route", "路由"],
  ["recipient", "接收方"],
  ["permit", "允许"],
  ["deny", "拒绝"],
  ["needs approval", "需审批"],
  ["needs-approval", "需审批"],
]);

const UNITS: Record<string, string> = { d: "天", h: "小时", m: "分钟", ms: "毫秒" };

export const english = (text: string): HTMLElement => h("bdi", { lang: "en" }, text);

/** A user's text is set apart by its element, because it can imitate any punctuation. */
const name = (text: string): Child => h("bdi", "policy-name", text);

/** Shows a value in a Chinese sentence. */
export const RENDERERS: Record<Format, (text: string) => Child> = {
  plain: userText,
  code,
  name,
  // A name in Rust's quotation marks.
  quoted: (text) => name(text.slice(1, -1)),
  english,
  // A decoder's words that approval texts have too.
  signed: renderMessage,
  // A client's expiry can lie beyond the dates of JavaScript.
  time: (text) => (Number.isNaN(Date.parse(text)) ? text : formatTime(Date.parse(text))),
  duration: (text) => text.replace(/ ?(ms|[dhm])$/, (_, unit) => ` ${UNITS[unit]}`),
  term: (text) => TERMS.get(text) ?? code(text),
  reason: (text) => {
    const sentence = tryTranslate(text, "");
    return sentence ? [sentence.replace(/。$/, ""), "（", code(text), "）"] : code(text);
  },
  // The items of a list that have commas of their own.
  clauses: userText,
};

/** `format` applies if the whole message has no code. */
export function renderText(text: CodedText, format: Format = "english"): HTMLElement {
  if (language !== "zh") return english(text.english);
  const parts = translate(text, format).map((part) =>
    typeof part === "string" ? withCode(part) : RENDERERS[part.format](part.text),
  );
  return h("span", "", parts);
}

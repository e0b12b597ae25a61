// Translates the node's messages by their codes. No DOM code: test/coded-texts.mjs runs it in Node.

import { bitcoin } from "../text/coded/bitcoin.js";
import { changes } from "../text/coded/changes.js";
import { content } from "../text/coded/content.js";
import { denials } from "../text/coded/denials.js";
import { drafts } from "../text/coded/drafts.js";
import { paymentFiles } from "../text/coded/payment-files.js";
import { problems } from "../text/coded/problems.js";
import { typedData } from "../text/coded/typed-data.js";

/** `Text` of libs/domain/src/base/coded_text.rs. The code of a name, a number or a user's text is empty. */
export interface CodedText {
  code: string;
  english: string;
  values: [name: string, value: CodedText][];
}

/** The Chinese for each code. `{name}` or `{name:format}` stands for a value, and backticks enclose code. */
export type Translations = Record<string, string>;

export const TRANSLATIONS: Translations = {
  ...bitcoin,
  ...changes,
  ...content,
  ...denials,
  ...drafts,
  ...paymentFiles,
  ...problems,
  ...typedData,
};

/** The ways to show a value that has no code. See render.ts. A list passes its format on to its items. */
export const FORMATS = [
  "plain",
  "code",
  "name",
  "quoted",
  "english",
  "signed",
  "time",
  "duration",
  "term",
  "reason",
  "clauses",
] as const;

export type Format = (typeof FORMATS)[number];

/** Our own words, and the values between them. */
export type Translation = (string | { format: Format; text: string })[];

const SLOT = /\{([\w:]+)\}/;

/** A message stays in English unless its translation has exactly its values, as may happen after a node's update. */
export function translate({ code, english, values }: CodedText, format: Format): Translation {
  if (!english) return [];
  if (!code) return [{ format, text: english }];
  if (code === "list") {
    const separator = format === "clauses" ? "；" : "、";
    return values.flatMap(([, item]) => [separator, ...translate(item, format)]).slice(1);
  }
  const untranslated: Translation = [{ format: "english", text: english }];
  const chinese = Object.hasOwn(TRANSLATIONS, code) && TRANSLATIONS[code];
  if (!chinese) return untranslated;
  const byName = new Map(values);
  const unused = new Set(byName.keys());
  const parts: Translation = [];
  for (const [index, piece] of chinese.split(SLOT).entries()) {
    if (index % 2 === 0) {
      parts.push(piece);
      continue;
    }
    const [name = "", valueFormat = "plain"] = piece.split(":");
    const value = byName.get(name);
    if (!value) return untranslated;
    unused.delete(name);
    parts.push(...translate(value, valueFormat as Format));
  }
  return unused.size === 0 ? parts : untranslated;
}

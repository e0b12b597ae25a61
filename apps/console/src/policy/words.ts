// Translated text that has Cedar source and names in it. This file and the sentence builders use no DOM.

import { locale, type MessageKey, t } from "../i18n.js";

/** Words, Cedar source or an address (`code`), or a name or value that the policy's author chose (`name`). */
export type Phrase = (string | { code: string } | { name: string })[];

export const named = (name: string): Phrase => [{ name }];

export const asCode = (code: string): Phrase => [{ code }];

/** Like `t`, with phrases as the values. */
export function say(key: MessageKey, ...values: (Phrase | string)[]): Phrase {
  const pieces = t(key, ...values.map((_, index) => `{${index}}`)).split(/\{(\d)\}/);
  return pieces.flatMap((piece, index) => (index % 2 ? (values[Number(piece)] ?? "") : piece));
}

export const joined = (all: Phrase[], separator: string): Phrase =>
  all.flatMap((one, index) => (index > 0 ? [separator, ...one] : one));

/** "a, b and c", or "a, b or c". */
export function series(all: Phrase[], last: "s.and" | "s.or"): Phrase {
  return all.length < 2 ? all.flat() : [...joined(all.slice(0, -1), t("comma")), t(last), ...all.slice(-1).flat()];
}

const textOf = (part: Phrase[number]) => (typeof part === "string" ? part : "code" in part ? part.code : part.name);

/** Puts a space wherever a Chinese character meets a Latin name or a number. */
export function spaced(phrase: Phrase): Phrase {
  const all = phrase.filter((part) => textOf(part) !== "");
  return all.flatMap((part, index) => {
    const seam = textOf(all[index - 1] ?? "").slice(-1) + textOf(part).slice(0, 1);
    return /\p{Script=Han}[!-~]|[!-~]\p{Script=Han}/u.test(seam) ? [" ", part] : [part];
  });
}

export const plainText = (phrase: Phrase): string => spaced(phrase).map(textOf).join("");

/** A number with a unit of time, such as "24 hours". */
export const timeSpan = (count: number | bigint, unit: "second" | "minute" | "hour" | "day"): string =>
  new Intl.NumberFormat(locale, { style: "unit", unit, unitDisplay: "long", useGrouping: false })
    .format(count)
    .replace(/(\d)(?=\p{Script=Han})/u, "$1 ")
    .replace("秒钟", "秒");

/** An exact duration, in the largest unit of which it has at least two. */
export function duration(ms: number): string {
  const units = [
    ["day", 86_400_000],
    ["hour", 3_600_000],
    ["minute", 60_000],
  ] as const;
  const [unit, size] = units.find(([, size]) => ms > size && ms % size === 0) ?? ["second", 1_000];
  return timeSpan(ms / size, unit);
}

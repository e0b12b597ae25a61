// The page's two languages, and how it writes times and numbers.

import { type Fault, Refused } from "./api.js";
import { en } from "./en.js";
import { zh } from "./zh.js";

export type Word = keyof typeof en;

export const language: "en" | "zh" = (localStorage.getItem("language") ?? navigator.language).startsWith("zh")
  ? "zh"
  : "en";

export const locale = language === "zh" ? "zh-Hans" : "en";

/** One of our sentences, with values in the places of {0}, {1}. */
export function t(word: Word, ...values: (string | number)[]): string {
  return (language === "zh" ? zh : en)[word].replace(/\{(\d)\}/g, (_, place) => String(values[Number(place)]));
}

/** The sentence for a word of the node's, if the page has one. */
export function known(word: string, ...values: (string | number)[]): string | undefined {
  return Object.hasOwn(en, word) ? t(word as Word, ...values) : undefined;
}

export const time = (ms: number): string =>
  new Date(ms).toLocaleString(locale, {
    year: "numeric",
    month: "short",
    day: "numeric",
    hour: "2-digit",
    minute: "2-digit",
    hourCycle: "h23",
  });

export const span = (ms: number): string =>
  ms % 3_600_000 ? t("minutes", Math.round(ms / 60_000)) : t("hours", ms / 3_600_000);

export const list = (names: string[]): string => names.join(t("comma"));

/** Groups of three digits with a narrow space, which nobody takes for a decimal mark. Never through a float. */
export const grouped = (amount: string): string =>
  amount.replace(/^\d{4,}/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, "\u202f"));

export function units(smallest: bigint, decimals: number | null): string {
  const digits = smallest.toString().padStart((decimals ?? 0) + 1, "0");
  const point = digits.length - (decimals ?? 0);
  return `${digits.slice(0, point)}.${digits.slice(point)}`.replace(/\.?0*$/, "");
}

export function fault({ reason, sentence, facts }: Fault): string {
  const details = Object.entries(facts).map(([name, value]) =>
    name === "detail" ? value : `${known(`fact ${name}`) ?? name}: ${value}`,
  );
  const own = known(reason, sentence) ?? `${sentence} (${reason})`;
  return [own, ...details].join(" · ");
}

export function why(error: unknown): string {
  if (error instanceof Refused) return fault(error.fault);
  if (error instanceof DOMException && error.name === "NotAllowedError") return t("noTouch");
  return error instanceof Error ? error.message : String(error);
}

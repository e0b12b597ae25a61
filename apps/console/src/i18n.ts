// Translation, and formatting of times, numbers and errors.

import { ApiError, type ErrorBody } from "./api.js";
import { en } from "./en.js";
import { zh } from "./zh.js";

export type MessageKey = keyof typeof en;

export const language: "en" | "zh" = (localStorage.getItem("language") ?? navigator.language).startsWith("zh")
  ? "zh"
  : "en";

export const locale = language === "zh" ? "zh-Hans" : "en";

/** Returns a translated message, substituting `values` for {0}, {1} and so on. */
export function t(key: MessageKey, ...values: (string | number)[]): string {
  return (language === "zh" ? zh : en)[key].replace(/\{(\d)\}/g, (_, index) => String(values[Number(index)]));
}

/** Translates a value from the node, or returns undefined if it has no translation. */
export function tryTranslate(key: string, ...values: (string | number)[]): string | undefined {
  return Object.hasOwn(en, key) ? t(key as MessageKey, ...values) : undefined;
}

export const formatTime = (ms: number): string =>
  new Date(ms).toLocaleString(locale, {
    year: "numeric",
    month: "short",
    day: "numeric",
    hour: "2-digit",
    minute: "2-digit",
    hourCycle: "h23",
  });

export const formatDuration = (ms: number): string =>
  ms % 3_600_000 ? t("minutes", Math.round(ms / 60_000)) : t("hours", ms / 3_600_000);

export const formatList = (names: string[]): string => names.join(t("comma"));

/** Separates thousands with a narrow space, which cannot be mistaken for a decimal mark. Avoids floating point. */
export const groupDigits = (amount: string): string =>
  amount.replace(/^\d{4,}/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, "\u202f"));

export function formatUnits(baseUnits: bigint, decimals: number | null): string {
  const digits = baseUnits.toString().padStart((decimals ?? 0) + 1, "0");
  const point = digits.length - (decimals ?? 0);
  return `${digits.slice(0, point)}.${digits.slice(point)}`.replace(/\.?0*$/, "");
}

export function formatApiError({ reason, sentence, facts }: ErrorBody): string {
  const details = Object.entries(facts).map(([name, value]) =>
    name === "detail" ? value : `${tryTranslate(`fact ${name}`) ?? name}: ${value}`,
  );
  const message = tryTranslate(reason, sentence) ?? `${sentence} (${reason})`;
  return [message, ...details].join(" · ");
}

export function formatError(error: unknown): string {
  if (error instanceof ApiError) return formatApiError(error.body);
  if (error instanceof DOMException && error.name === "NotAllowedError") return t("passkeyFailed");
  return error instanceof Error ? error.message : String(error);
}

// Translation, and formatting of times, numbers and errors.

import { ApiError, type ErrorBody, now } from "./api.js";
import { activity } from "./text/activity.js";
import { approvals } from "./text/approvals.js";
import { cards } from "./text/cards.js";
import { ceremony } from "./text/ceremony.js";
import { common } from "./text/common.js";
import { errors } from "./text/errors.js";
import { keys } from "./text/keys.js";
import { machine } from "./text/machine.js";
import { operations } from "./text/operations.js";
import { overview } from "./text/overview.js";
import { policy } from "./text/policy.js";

/** Each text in English and in Chinese. Keys with a space or a dot are built from API values or field names. */
export type Texts = Record<string, [english: string, chinese: string]>;

const TEXTS = {
  ...common,
  ...errors,
  ...overview,
  ...approvals,
  ...activity,
  ...keys,
  ...cards,
  ...policy,
  ...operations,
  ...machine,
  ...ceremony,
};

export type MessageKey = keyof typeof TEXTS;

export const language: "en" | "zh" = (localStorage.getItem("language") ?? navigator.language).startsWith("zh")
  ? "zh"
  : "en";

export const locale = language === "zh" ? "zh-Hans" : "en";

/** Returns a translated message, substituting `values` for {0}, {1} and so on. */
export function t(key: MessageKey, ...values: (string | number)[]): string {
  return TEXTS[key][language === "zh" ? 1 : 0].replace(/\{(\d)\}/g, (_, index) => String(values[Number(index)]));
}

/** Translates a value from the node, or returns undefined if it has no translation. */
export function tryTranslate(key: string, ...values: (string | number)[]): string | undefined {
  return Object.hasOwn(TEXTS, key) ? t(key as MessageKey, ...values) : undefined;
}

const DAY = { year: "numeric", month: "short", day: "numeric" } as const;
const DATE_FORMAT = new Intl.DateTimeFormat(locale, DAY);
const TIME_FORMAT = new Intl.DateTimeFormat(locale, {
  ...DAY,
  hour: "2-digit",
  minute: "2-digit",
  hourCycle: "h23",
  timeZoneName: "short",
});
const RELATIVE_FORMAT = new Intl.RelativeTimeFormat(locale, { numeric: "always" });
const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;

/** A time in the device's zone, with that zone's name. */
export const formatTime = (ms: number): string => TIME_FORMAT.format(ms);

export const formatDate = (ms: number): string => DATE_FORMAT.format(ms);

/** `Intl` puts no space between a number and its Chinese unit, but all other texts have one. */
const relative = (count: number, unit: Intl.RelativeTimeFormatUnit): string =>
  RELATIVE_FORMAT.format(Math.trunc(count), unit).replace(/\d(?=\p{Script=Han})/u, "$& ");

/** The distance from now, such as "in 3 days" or "5 minutes ago". */
export function formatRelative(ms: number): string {
  const distance = ms - now();
  const size = Math.abs(distance);
  if (size < MINUTE_MS) return t(distance > 0 ? "withinMinute" : "justNow");
  if (size < 2 * HOUR_MS) return relative(distance / MINUTE_MS, "minute");
  if (size < 2 * DAY_MS) return relative(distance / HOUR_MS, "hour");
  return relative(distance / DAY_MS, "day");
}

/** An exact duration, in the largest unit that divides it. One day is written as 24 hours. */
export function formatDuration(ms: number): string {
  if (ms > DAY_MS && ms % DAY_MS === 0) return t("days", ms / DAY_MS);
  if (ms % HOUR_MS === 0) return t("hours", ms / HOUR_MS);
  return ms % MINUTE_MS === 0 ? t("minutes", ms / MINUTE_MS) : t("seconds", ms / 1_000);
}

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
  // The usual text of this reason would suggest that the veto was not stored.
  if (reason === "PARTICIPANTS" && facts.not_confirmed_by !== undefined) {
    const nodes = facts.not_confirmed_by && t("vetoNotConfirmedBy", facts.not_confirmed_by);
    return [t("vetoNotFinal"), nodes].filter(Boolean).join(" · ");
  }
  const details = Object.entries(facts).map(([name, value]) =>
    name === "detail" ? value : `${tryTranslate(`fact ${name}`) ?? name}: ${value}`,
  );
  const message = tryTranslate(facts.exact_reason ?? "") ?? tryTranslate(reason, sentence) ?? `${sentence} (${reason})`;
  return [message, ...details].join(" · ");
}

export function formatError(error: unknown): string {
  if (error instanceof ApiError) return formatApiError(error.body);
  if (error instanceof DOMException && error.name === "NotAllowedError") return t("passkeyFailed");
  return error instanceof Error ? error.message : String(error);
}

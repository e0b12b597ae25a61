import { ApiError } from "./api.js";
import { en } from "./en.js";
import { zh } from "./zh.js";
export const language = (localStorage.getItem("language") ?? navigator.language).startsWith("zh")
    ? "zh"
    : "en";
export const locale = language === "zh" ? "zh-Hans" : "en";
export function t(key, ...values) {
    return (language === "zh" ? zh : en)[key].replace(/\{(\d)\}/g, (_, index) => String(values[Number(index)]));
}
export function tryTranslate(key, ...values) {
    return Object.hasOwn(en, key) ? t(key, ...values) : undefined;
}
export const formatTime = (ms) => new Date(ms).toLocaleString(locale, {
    year: "numeric",
    month: "short",
    day: "numeric",
    hour: "2-digit",
    minute: "2-digit",
    hourCycle: "h23",
});
export const formatDuration = (ms) => ms % 3_600_000 ? t("minutes", Math.round(ms / 60_000)) : t("hours", ms / 3_600_000);
export const formatList = (names) => names.join(t("comma"));
export const groupDigits = (amount) => amount.replace(/^\d{4,}/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, "\u202f"));
export function formatUnits(baseUnits, decimals) {
    const digits = baseUnits.toString().padStart((decimals ?? 0) + 1, "0");
    const point = digits.length - (decimals ?? 0);
    return `${digits.slice(0, point)}.${digits.slice(point)}`.replace(/\.?0*$/, "");
}
export function formatApiError({ reason, sentence, facts }) {
    const details = Object.entries(facts).map(([name, value]) => name === "detail" ? value : `${tryTranslate(`fact ${name}`) ?? name}: ${value}`);
    const message = tryTranslate(reason, sentence) ?? `${sentence} (${reason})`;
    return [message, ...details].join(" · ");
}
export function formatError(error) {
    if (error instanceof ApiError)
        return formatApiError(error.body);
    if (error instanceof DOMException && error.name === "NotAllowedError")
        return t("passkeyFailed");
    return error instanceof Error ? error.message : String(error);
}

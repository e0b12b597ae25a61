import { Refused } from "./api.js";
import { en } from "./en.js";
import { zh } from "./zh.js";
export const language = (localStorage.getItem("language") ?? navigator.language).startsWith("zh")
    ? "zh"
    : "en";
export const locale = language === "zh" ? "zh-Hans" : "en";
export function t(word, ...values) {
    return (language === "zh" ? zh : en)[word].replace(/\{(\d)\}/g, (_, place) => String(values[Number(place)]));
}
export function known(word, ...values) {
    return Object.hasOwn(en, word) ? t(word, ...values) : undefined;
}
export const time = (ms) => new Date(ms).toLocaleString(locale, {
    year: "numeric",
    month: "short",
    day: "numeric",
    hour: "2-digit",
    minute: "2-digit",
    hourCycle: "h23",
});
export const span = (ms) => ms % 3_600_000 ? t("minutes", Math.round(ms / 60_000)) : t("hours", ms / 3_600_000);
export const list = (names) => names.join(t("comma"));
export const grouped = (amount) => amount.replace(/^\d{4,}/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, "\u202f"));
export function units(smallest, decimals) {
    const digits = smallest.toString().padStart((decimals ?? 0) + 1, "0");
    const point = digits.length - (decimals ?? 0);
    return `${digits.slice(0, point)}.${digits.slice(point)}`.replace(/\.?0*$/, "");
}
export function fault({ reason, sentence, facts }) {
    const details = Object.entries(facts).map(([name, value]) => name === "detail" ? value : `${known(`fact ${name}`) ?? name}: ${value}`);
    const own = known(reason, sentence) ?? `${sentence} (${reason})`;
    return [own, ...details].join(" · ");
}
export function why(error) {
    if (error instanceof Refused)
        return fault(error.fault);
    if (error instanceof DOMException && error.name === "NotAllowedError")
        return t("noTouch");
    return error instanceof Error ? error.message : String(error);
}

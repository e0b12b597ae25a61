import { bulletList, code, definitionList, h, userText } from "./dom.js";
import { t } from "./i18n.js";
export const addressWarnings = (changes) => changes.map(({ payee }) => payee &&
    h("div", "warn", h("strong", "", t(payee.from ? "addressChanges" : "addressAdded"), " ", userText(payee.name)), definitionList([
        [t("oldAddress"), payee.from && code(payee.from)],
        [t("newAddress"), code(payee.to)],
    ]), t("confirmAddress")));
export const delayedChanges = (delayed) => delayed.length > 0 && h("div", "warn", t("delayedChanges"), bulletList(delayed.map(userText)));
export const betweenBundles = (interruptions) => [
    h("h3", "", t("betweenBundles")),
    interruptions.length > 0
        ? h("div", "warn", t("interruptions"), bulletList(interruptions.map(userText)))
        : h("p", "", t("noInterruption")),
];
export function remainingChanges(all, first) {
    const made = new Set(first.map((change) => JSON.stringify(change)));
    return all.filter((change) => !made.has(JSON.stringify(change)));
}

// The notes on a draft that changes a payee's address, or that has both restrictive and permissive changes.

import type { Change } from "../api.js";
import { bulletList, type Child, code, definitionList, h, userText } from "../dom.js";
import { t } from "../i18n.js";

export interface DraftChange extends Change {
  /** Set if a known payee gets another address. `from` is empty if the payee keeps the old one too. */
  payee: { name: string; from: string; to: string } | null;
}

export const addressWarnings = (changes: DraftChange[]): Child =>
  changes.map(
    ({ payee }) =>
      payee &&
      h(
        "div",
        "warn",
        h("strong", "", t(payee.from ? "addressChanges" : "addressAdded"), " ", userText(payee.name)),
        definitionList([
          [t("oldAddress"), payee.from && code(payee.from)],
          [t("newAddress"), code(payee.to)],
        ]),
        t("confirmAddress"),
      ),
  );

/** The changes that take something away, but cannot be moved to the first bundle. */
export const delayedChanges = (delayed: string[]): Child =>
  delayed.length > 0 && h("div", "warn", t("delayedChanges"), bulletList(delayed.map(userText)));

export const betweenBundles = (interruptions: string[]): Child => [
  h("h3", "", t("betweenBundles")),
  interruptions.length > 0
    ? h("div", "warn", t("interruptions"), bulletList(interruptions.map(userText)))
    : h("p", "", t("noInterruption")),
];

/** The changes that the first bundle does not already make. */
export function remainingChanges(all: DraftChange[], first: DraftChange[]): DraftChange[] {
  const made = new Set(first.map((change) => JSON.stringify(change)));
  return all.filter((change) => !made.has(JSON.stringify(change)));
}

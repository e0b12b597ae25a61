// The notes on a draft that has both restrictive and permissive changes.

import type { Change } from "../api.js";
import type { CodedText } from "../coded/translate.js";
import { bulletList, type Child, h } from "../dom.js";
import { t } from "../i18n.js";
import { notice } from "../ui.js";
import { changeWords } from "./node-words.js";

/** The changes that take something away, but cannot be moved to the first bundle. */
export const delayedChanges = (delayed: CodedText[]): Child =>
  delayed.length > 0 && notice("warn", t("delayedChanges"), bulletList(delayed.map(changeWords)));

export const betweenBundles = (interruptions: CodedText[]): Child => [
  h("h3", "", t("betweenBundles")),
  interruptions.length > 0
    ? notice("warn", t("interruptions"), bulletList(interruptions.map(changeWords)))
    : h("p", "", t("noInterruption")),
];

/** The changes that the first bundle does not already make. */
export function remainingChanges(all: Change[], first: Change[]): Change[] {
  const identity = ({ looser, file, item, words, payee, is }: Change) =>
    JSON.stringify([looser, file, item, words, payee, is && ("limit" in is ? is.limit : is.rule.source)]);
  const made = new Set(first.map(identity));
  return all.filter((change) => !made.has(identity(change)));
}

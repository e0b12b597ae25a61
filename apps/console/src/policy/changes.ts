// The list of differences between two bundles.

import type { Change } from "../api.js";
import { type Child, code, definitionList, h, userText } from "../dom.js";
import { t } from "../i18n.js";
import { badge, hint, notice } from "../ui.js";
import { renderContent } from "./content.js";
import { changeWords, withChecksums } from "./node-words.js";

/** A warning for each known payee that gets another address, which is how invoice fraud works. */
export const addressWarnings = (changes: Change[], remark?: string): Child =>
  changes.map(
    ({ payee }) =>
      payee &&
      notice(
        "bad",
        h("strong", "", userText(payee.name), t(payee.from ? "addressChanges" : "addressAdded")),
        definitionList([
          [t("oldAddress"), payee.from && code(withChecksums(payee.from))],
          [t("newAddress"), code(withChecksums(payee.to))],
        ]),
        remark && h("p", "", remark),
        t("confirmAddress"),
      ),
  );

function subject({ file, item }: Change): Child {
  if (file === "lists") return t("payees");
  const kind = { "policy.cedar": "rule", "limits.toml": "limit" } as const;
  const key = file.startsWith("lists/") ? "list" : kind[file as keyof typeof kind];
  return [key ? t(key) : userText(file), " ", userText(item)];
}

function renderChange(change: Change): HTMLElement {
  const { looser, file, item, words, was, is } = change;
  return h(
    "li",
    "",
    h(
      "div",
      "policy-line",
      badge(looser ? "warn" : "good", t(looser ? "permissive" : "restrictive")),
      h("strong", "", subject(change)),
    ),
    h("div", "", changeWords(words)),
    (was || is) &&
      definitionList([
        [t("before"), was && renderContent(was)],
        [t("after"), is && renderContent(is)],
      ]),
    file === "bundle.toml" && item === "ecdsa_engine" && notice("warn", t("engineSwitch")),
  );
}

export function renderChanges(all: Change[]): Child {
  const others = all.filter(({ payee }) => !payee);
  if (all.length === 0) return hint(t("noChange"));
  return [addressWarnings(all), others.length > 0 && h("ul", "policy-list", others.map(renderChange))];
}

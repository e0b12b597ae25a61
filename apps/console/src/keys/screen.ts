// The list of keys, below the verdict on their backups.

import { call, type Session } from "../api.js";
import { type Child, checkbox, checkboxField, h, table, userText } from "../dom.js";
import { t } from "../i18n.js";
import { copyable, empty, hint } from "../ui.js";
import { backupBadge, backupVerdict } from "./backups.js";
import { balanceSummary } from "./balances.js";
import { keyDetail } from "./detail.js";
import type { Address, Key, KeyList } from "./model.js";
import { PagedList } from "./paged.js";
import { mayBeFunded, networkName, stateBadge, typeName, withCode } from "./words.js";

/** Outlives the screen, so that the user returns from a key to the same page of the same search. */
const position = { search: "", offset: 0, lacks_backup: false };

/** A key that signs for several chains is listed with its address on a chain where it has a reported balance. */
function mainAddress(key: Key): Child {
  const all = key.main?.addresses ?? [];
  const hasBalance = (one: Address) => key.balances.some(({ chain }) => chain.startsWith(one.chain));
  const main = all.find((one) => !one.unwatched && hasBalance(one)) ?? all[0];
  if (!key.main || !main) return null;
  if (!mayBeFunded(key)) return h("span", "soft", t("keysDoNotFund"));
  const { path, role } = key.main;
  const labels = [networkName(main), path !== "m" && path, role !== "other" && t(`keyPath ${role}`)];
  return [copyable(main.address), hint(labels.filter(Boolean).join(" · "))];
}

function keyTable({ keys: all }: KeyList): Child {
  if (all.length === 0) return empty(t("keysNoMatch"), t("keysNoMatchAdvice"));
  const hasSeveralTenants = new Set(all.map(({ tenant }) => tenant)).size > 1;
  const row = (key: Key): Child[] => [
    [
      h("a", { href: `#keys/${key.name}`, "data-step": "" }, h("strong", "", userText(key.name))),
      hasSeveralTenants && h("span", "soft hint", " · ", userText(key.tenant)),
      hint(typeName(key), " · ", t(`keyPurpose ${key.purpose}`)),
    ],
    h("div", "key-states", stateBadge(key), key.backup && backupBadge(key.backup)),
    mainAddress(key),
    balanceSummary(key),
  ];
  return table([t("keysKey"), t("state"), t("keysAddress"), [t("keysBalances"), "number"]], all.map(row));
}

export async function keys(session: Session, name: string): Promise<Child> {
  if (name) return keyDetail(session, name);
  const fetchPage = () => call<KeyList>("keys", position);
  const first = await fetchPage();
  if (first.visible === 0)
    return h(
      "div",
      "card",
      empty(t("keysNone"), withCode(t(first.backups.may_lack_keys ? "keysMayLack" : "keysNoneAdvice"))),
    );
  const list = new PagedList(position, fetchPage, keyTable);
  const lacksBackup = checkbox();
  lacksBackup.checked = position.lacks_backup;
  lacksBackup.oninput = () => {
    position.lacks_backup = lacksBackup.checked;
  };
  const form = list.form(t("keysSearch"), checkboxField(t("keysLacksBackup"), lacksBackup));
  return [backupVerdict(first.backups), h("div", "card key-list", form, list.show(first))];
}

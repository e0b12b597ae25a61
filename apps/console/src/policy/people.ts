// The "Payees" and "Users" tabs.

import { call } from "../api.js";
import { type Child, code, field, fill, h, StatusArea, table, userText } from "../dom.js";
import { checksummed } from "../format.js";
import { formatList, groupDigits, t } from "../i18n.js";
import { address, badge, card, empty, hint, notice } from "../ui.js";
import type { Draft } from "./draft.js";
import type { PayeeList, PolicySummary } from "./model.js";

const searchLists = async (text: string) => (await call<{ lists: PayeeList[] }>("payees", { text })).lists;

function removeButton(draft: Draft | null, item: string, edit: object, label = t("remove")): Child {
  const button = draft?.statusArea.button(label, "small", () => draft.edit([edit]));
  button?.setAttribute("aria-label", `${label} ${item}`);
  return button;
}

/** The edits that replace the address on every list that can permit paying it. Otherwise the old address would stay payable. */
async function addressEdits(name: string, from: string, to: string): Promise<object[]> {
  const lists = await searchLists(from);
  const holding = lists.filter(({ denies, payees }) => !denies && payees.some((one) => one.address === from));
  return holding.flatMap(({ name: list }) => [
    { edit: "remove_payee", list, address: from },
    { edit: "add_payee", list, address: to, name },
  ]);
}

function changeAddressButton(draft: Draft, name: string, from: string, container: HTMLElement): HTMLElement {
  const button = h("button", { class: "small", "aria-label": `${t("changeAddress")} ${name}` }, t("changeAddress"));
  button.onclick = () => {
    const input = h("input", { required: "", spellcheck: "false" });
    const submit = () => draft.edit(addressEdits(name, from, input.value));
    const form = draft.statusArea.form([field(t("newAddress"), input, "wide")], t("addToDraft"), "primary", submit);
    fill(container, notice("warn", t("confirmAddress")), form);
    input.focus();
  };
  return button;
}

function listCard({ name: list, denies, count, payees, more }: PayeeList, draft: Draft | null): Child {
  const rows = payees.map(({ address: entry, name }) => {
    const form = h("div", "");
    const actions = [
      draft && name && !denies && changeAddressButton(draft, name, entry, form),
      removeButton(draft, checksummed(entry), { edit: "remove_payee", list, address: entry }),
    ];
    const label = name ? h("strong", "", userText(name)) : h("span", "soft", t("payeeUnnamed"));
    return h("li", "policy-payee", label, h("div", "", address(entry), form), h("div", "policy-line", actions));
  });
  return card(
    [[userText(list), ` (${groupDigits(String(count))})`], denies && badge("bad", t("denyList"))],
    rows.length > 0 ? h("ul", "policy-list", rows) : hint(t("listEmpty")),
    more && hint(t("listMore", payees.length)),
  );
}

export function payeesTab(lists: PayeeList[], draft: Draft | null): Child {
  if (lists.length === 0) return card(t("payees"), empty(t("noLists"), t("noListsAdvice")));
  const statusArea = new StatusArea();
  const search = h("input", { type: "search", spellcheck: "false" });
  const cards = (all: PayeeList[]) => all.map((list) => listCard(list, draft));
  const results = h("div", "", cards(lists));
  const form = statusArea.form([field(t("payeeSearch"), search)], t("payeeFind"), "", async () => {
    const found = (await searchLists(search.value)).filter(({ payees }) => payees.length > 0 || !search.value);
    fill(results, cards(found));
    if (found.length === 0) statusArea.show("soft", t("payeeNotFound"));
  });
  return [form, statusArea.element, results];
}

export function usersTab({ persons, admins }: PolicySummary, draft: Draft | null): Child {
  if (persons.length === 0) return card(t("users"), empty(t("noUsers")));
  const rows = persons.map(({ name, groups, clients, passkeys }) => [
    h("div", "policy-line", h("strong", "", userText(name)), admins.includes(name) && badge("info", t("policyAdmin"))),
    formatList(groups),
    formatList(clients),
    passkeys.map(({ id, label, words }) =>
      h(
        "div",
        "policy-line",
        userText(label),
        code(words),
        removeButton(draft, `${name} ${label}`, { edit: "remove_passkey", id }),
      ),
    ),
    removeButton(draft, name, { edit: "remove_person", name }, t("removeUser")),
  ]);
  const columns = [t("name"), t("groups"), t("operates"), t("passkeys"), t("userActions")];
  return card(t("users"), h("div", "policy-users", table(columns, rows)));
}

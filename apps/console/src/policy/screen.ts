// The "Rules" screen: a summary of the active bundle, and forms for common changes.

import { call, type Proposal, type Quorum, type Session } from "../api.js";
import { payee, quorums } from "../approvals/payment.js";
import { toBase64 } from "../bytes.js";
import {
  bulletList,
  type Child,
  checkbox,
  checkboxField,
  code,
  collapsible,
  definitionList,
  dropdown,
  field,
  h,
  table,
  userText,
} from "../dom.js";
import {
  formatDuration,
  formatList,
  formatTime,
  formatUnits,
  groupDigits,
  type MessageKey,
  t,
  tryTranslate,
} from "../i18n.js";
import { renderProposals } from "../operations/screen.js";
import { type ActiveBundle, Draft } from "./draft.js";
import { renewalCard } from "./renewal.js";

interface Rule {
  id: string;
  forbids: boolean;
  description: string;
  who: string[];
  actions: string[];
  keys: string[];
  conditions: string[];
  approvals: Quorum[];
  approval_window: number;
}

interface PolicySummary {
  rules: Rule[];
  limits: {
    id: string;
    max: string;
    decimals: number | null;
    window: number;
    scope: [string, string][];
    by: string[];
  }[];
  lists: { name: string; count: number; payees: { address: string; name: string | null }[] }[];
  persons: {
    name: string;
    groups: string[];
    clients: string[];
    passkeys: { id: string; label: string; words: string }[];
  }[];
  groups: string[];
  admins: string[];
  admins_needed: number | null;
}

interface RulesResponse extends Omit<ActiveBundle, "files"> {
  files: ActiveBundle["files"] | null;
  version: number;
  until: number | null;
  words: PolicySummary;
  proposals: Proposal[];
  drafts: { digest: string; version: number; first: number | null; signed_by: string[] }[];
}

/** Conditions that have a plain-language form. Any other condition is shown as Cedar source. */
const CONDITIONS: [RegExp, MessageKey][] = [
  [/^context\.\w+\.amount\.lessThanOrEqual\(decimal\("([\d.]+)"\)\)$/, "atMost"],
  [/^context\.tx\.fee\.lessThanOrEqual\(decimal\("([\d.]+)"\)\)$/, "feeAtMost"],
  [/^context\.\w+\.(?:asset|currency) == "([^"]+)"$/, "assetIs"],
  [/^context\.tx\.method == "([^"]+)"$/, "methodIs"],
  [/^context\.\w+\.to in List::"([^"]+)"$/, "onList"],
];

function condition(text: string): Child {
  const [pattern, messageKey] = CONDITIONS.find(([item]) => item.test(text)) ?? [];
  return pattern && messageKey ? t(messageKey, groupDigits(pattern.exec(text)?.[1] ?? "")) : code(text);
}

function rule({ id, forbids, description, who, actions, keys, conditions, approvals, approval_window }: Rule): Child[] {
  const names = (all: string[], none: MessageKey) => formatList(all) || t(none);
  const actionNames = names(
    actions.map((action) => tryTranslate(`action ${action}`) ?? action.replaceAll("_", " ")),
    "anything",
  );
  return [
    id,
    [
      t(
        forbids ? "mayNot" : "may",
        names(who, "anybody"),
        actionNames,
        names(
          keys.filter((key) => key !== "*"),
          "anyKey",
        ),
      ),
      description && h("div", "soft", userText(description)),
    ],
    bulletList(conditions.map(condition)),
    approvals.length > 0 && [quorums(approvals), h("div", "soft", t("approveWithin", formatDuration(approval_window)))],
  ];
}

function forms(summary: PolicySummary, draft: Draft): Child {
  const { statusArea } = draft;
  const [onList, address, name] = [
    dropdown(summary.lists.map((item) => [item.name, item.name])),
    h("input", { required: "" }),
    h("input", ""),
  ];
  const [limit, max] = [
    dropdown(summary.limits.map(({ id }) => [id, id])),
    h("input", { required: "", inputmode: "decimal" }),
  ];
  const [entry, groups] = [
    h("textarea", { required: "", rows: "5" }),
    summary.groups.map((group) => [group, checkbox()] as const),
  ];
  const file = h("input", { type: "file", multiple: "" });
  file.onchange = () =>
    statusArea.run(async () => {
      const chosen = await Promise.all(Array.from(file.files ?? [], async (one) => toBase64(await one.arrayBuffer())));
      if (chosen.length > 0) await draft.open(chosen.length === 1 ? { file: chosen[0] } : { pair: chosen });
    });
  const form = (title: MessageKey, inputs: Child[], edit: () => object) =>
    collapsible(
      t(title),
      statusArea.form(inputs, t("addToDraft"), "", () => draft.edit(edit())),
    );
  return [
    form("addPayee", [field(t("list"), onList), field(t("address"), address), field(t("name"), name)], () => ({
      edit: "add_payee",
      list: onList.value,
      address: address.value,
      name: name.value,
    })),
    form("changeLimit", [field(t("limit"), limit), field(t("newMax"), max)], () => ({
      edit: "set_limit",
      id: limit.value,
      max: max.value,
    })),
    form(
      "addUser",
      [field(t("pasteEntry"), entry, "wide"), groups.map(([group, box]) => checkboxField(t("addToGroup", group), box))],
      () => ({
        edit: "enrol",
        entry: entry.value,
        groups: groups.filter(([, box]) => box.checked).map(([group]) => group),
      }),
    ),
    collapsible(t("editAsText"), draft.editor),
    collapsible(t("openFile"), field(t("bundleFile"), file)),
  ];
}

function renderPolicy(summary: PolicySummary, draft: Draft | null): Child {
  const remove = (itemName: string, edit: object) => {
    const button = draft?.statusArea.button(t("remove"), "small", () => draft.edit(edit));
    button?.setAttribute("aria-label", `${t("remove")} ${itemName}`);
    return button && [" ", button];
  };
  const limits = summary.limits.map(({ id, max, decimals, window, scope, by }) => [
    id,
    t("per", groupDigits(formatUnits(BigInt(max), decimals)), formatDuration(window)),
    formatList(scope.map(([name, value]) => (name === "action" && tryTranslate(`counts ${value}`)) || value)),
    formatList(by),
  ]);
  const persons = summary.persons.map(({ name, groups, clients, passkeys }) => [
    [name, remove(name, { edit: "remove_person", name })],
    formatList(groups),
    formatList(clients),
    passkeys.map(({ id, label, words }) =>
      h("div", "", userText(label), " ", code(words), remove(`${name} ${label}`, { edit: "remove_passkey", id })),
    ),
  ]);
  const lists = summary.lists.map(({ name, count, payees }) =>
    collapsible(
      `${name} (${count})`,
      bulletList(
        payees.map(({ address, name: payeeName }) => [
          payee(payeeName ?? "", address),
          remove(address, { edit: "remove_payee", list: name, address }),
        ]),
      ),
      count > payees.length && h("p", "soft", t("moreInFile")),
    ),
  );
  return [
    h("h2", "", t("limits")),
    table([t("limit"), t("maximum"), t("appliesTo"), t("countedPer")], limits),
    h("h2", "", t("payees")),
    lists,
    h("h2", "", t("users")),
    table([t("name"), t("groups"), t("operates"), t("passkeys")], persons),
    h("h2", "", t("permissions")),
    h("p", "soft", t("elseDenied")),
    table([t("rule"), t("effect"), t("conditions"), t("approvals")], summary.rules.map(rule)),
  ];
}

export async function rules(session: Session): Promise<Child> {
  const active = await call<RulesResponse>("rules");
  const { files, words } = active;
  const draft = files && new Draft(session, { digest: active.digest, files });
  const storedDrafts = active.drafts.map(({ digest, version, first, signed_by }) =>
    h(
      "div",
      "row",
      t(first ? "storedPair" : "storedDraft", version, formatList(signed_by) || "–", first ?? ""),
      draft?.statusArea.button(t("open"), "", () => draft.open({ kept: digest })),
    ),
  );
  return [
    definitionList([
      [t("version"), String(active.version)],
      [t("until"), active.until ? formatTime(active.until) : null],
      [
        t("admins"),
        active.words.admins_needed ? t("quorum", active.words.admins_needed, formatList(words.admins)) : null,
      ],
    ]),
    files && renewalCard(session, { digest: active.digest, files }),
    renderProposals(session, active.proposals),
    draft &&
      h(
        "section",
        "card",
        h("h2", "", t("change")),
        storedDrafts,
        forms(words, draft),
        draft.statusArea.element,
        draft.element,
      ),
    renderPolicy(words, draft),
  ];
}

// "Rules": the active bundle in words, and forms for everyday changes of it.

import { call, type Proposal, type Quorum, type Session } from "./api.js";
import { toBase64 } from "./bytes.js";
import { type Child, checkbox, choice, code, facts, field, folded, h, items, table, theirs, tick } from "./dom.js";
import { type Active, Draft } from "./draft.js";
import { proposals } from "./nodes.js";
import { payee, quorums } from "./payment.js";
import { grouped, known, list, span, t, time, units, type Word } from "./words.js";

interface Rule {
  id: string;
  forbids: boolean;
  description: string;
  who: string[];
  actions: string[];
  keys: string[];
  conditions: string[];
  approvals: Quorum[];
}

interface InWords {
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

interface Answer extends Omit<Active, "files"> {
  files: Active["files"] | null;
  version: number;
  until: number | null;
  words: InWords;
  proposals: Proposal[];
  drafts: { digest: string; version: number; signed_by: string[] }[];
}

/** Conditions that have plain words; any other is shown as its author wrote it. */
const CONDITIONS: [RegExp, Word][] = [
  [/^context\.\w+\.amount\.lessThanOrEqual\(decimal\("([\d.]+)"\)\)$/, "atMost"],
  [/^context\.tx\.fee\.lessThanOrEqual\(decimal\("([\d.]+)"\)\)$/, "feeAtMost"],
  [/^context\.\w+\.(?:asset|currency) == "([^"]+)"$/, "assetIs"],
  [/^context\.tx\.method == "([^"]+)"$/, "methodIs"],
  [/^context\.\w+\.to in List::"([^"]+)"$/, "onList"],
];

function condition(text: string): Child {
  const [pattern, word] = CONDITIONS.find(([one]) => one.test(text)) ?? [];
  return pattern && word ? t(word, grouped(pattern.exec(text)?.[1] ?? "")) : code(text);
}

function rule({ id, forbids, description, who, actions, keys, conditions, approvals }: Rule): Child[] {
  const names = (all: string[], none: Word) => list(all) || t(none);
  const does = names(
    actions.map((action) => known(`action ${action}`) ?? action.replaceAll("_", " ")),
    "anything",
  );
  return [
    id,
    [
      t(
        forbids ? "mayNot" : "may",
        names(who, "anybody"),
        does,
        names(
          keys.filter((key) => key !== "*"),
          "anyKey",
        ),
      ),
      description && h("div", "soft", theirs(description)),
    ],
    items(conditions.map(condition)),
    quorums(approvals),
  ];
}

function forms(words: InWords, draft: Draft): Child {
  const { outcome } = draft;
  const [onList, address, name] = [
    choice(words.lists.map((one) => [one.name, one.name])),
    h("input", { required: "" }),
    h("input", ""),
  ];
  const [limit, max] = [
    choice(words.limits.map(({ id }) => [id, id])),
    h("input", { required: "", inputmode: "decimal" }),
  ];
  const [entry, groups] = [
    h("textarea", { required: "", rows: "5" }),
    words.groups.map((group) => [group, checkbox()] as const),
  ];
  const file = h("input", { type: "file" });
  file.onchange = () =>
    outcome.run(async () => file.files?.[0] && draft.open({ file: toBase64(await file.files[0].arrayBuffer()) }));
  const form = (title: Word, inputs: Child[], edit: () => object) =>
    folded(
      t(title),
      outcome.form(inputs, t("addToDraft"), "", () => draft.edit(edit())),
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
      "addPerson",
      [field(t("pasteEntry"), entry, "wide"), groups.map(([group, box]) => tick(t("joins", group), box))],
      () => ({
        edit: "enrol",
        entry: entry.value,
        groups: groups.filter(([, box]) => box.checked).map(([group]) => group),
      }),
    ),
    folded(t("asText"), draft.editor),
    folded(t("openFile"), field(t("bundleFile"), file)),
  ];
}

function inWords(words: InWords, draft: Draft | null): Child {
  const remove = (what: string, edit: object) => {
    const button = draft?.outcome.button(t("remove"), "small", () => draft.edit(edit));
    button?.setAttribute("aria-label", `${t("remove")} ${what}`);
    return button && [" ", button];
  };
  const limits = words.limits.map(({ id, max, decimals, window, scope, by }) => [
    id,
    t("per", grouped(units(BigInt(max), decimals)), span(window)),
    list(scope.map(([, value]) => value)),
    list(by),
  ]);
  const persons = words.persons.map(({ name, groups, clients, passkeys }) => [
    [name, remove(name, { edit: "remove_person", name })],
    list(groups),
    list(clients),
    passkeys.map(({ id, label, words }) =>
      h("div", "", theirs(label), " ", code(words), remove(`${name} ${label}`, { edit: "remove_passkey", id })),
    ),
  ]);
  const lists = words.lists.map(({ name, count, payees }) =>
    folded(
      `${name} (${count})`,
      items(
        payees.map(({ address, name: called }) => [
          payee(called ?? "", address),
          remove(address, { edit: "remove_payee", list: name, address }),
        ]),
      ),
      count > payees.length && h("p", "soft", t("moreInFile")),
    ),
  );
  return [
    h("h2", "", t("limits")),
    table([t("limit"), t("most"), t("for"), t("eachApart")], limits),
    h("h2", "", t("payees")),
    lists,
    h("h2", "", t("persons")),
    table([t("name"), t("groups"), t("operates"), t("passkeys")], persons),
    h("h2", "", t("whoMay")),
    h("p", "soft", t("elseDenied")),
    table([t("rule"), t("what"), t("when"), t("approvals")], words.rules.map(rule)),
  ];
}

export async function rules(session: Session): Promise<Child> {
  const active = await call<Answer>("rules");
  const { files, words } = active;
  const draft = files && new Draft(session, { digest: active.digest, files });
  const kept = active.drafts.map(({ digest, version, signed_by }) =>
    h(
      "div",
      "row",
      t("keptDraft", version, list(signed_by) || "–"),
      draft?.outcome.button(t("open"), "", () => draft.open({ kept: digest })),
    ),
  );
  return [
    facts([
      [t("version"), String(active.version)],
      [t("until"), active.until ? time(active.until) : null],
      [t("admins"), active.words.admins_needed ? t("quorum", active.words.admins_needed, list(words.admins)) : null],
    ]),
    proposals(session, active.proposals),
    draft &&
      h("section", "card", h("h2", "", t("change")), kept, forms(words, draft), draft.outcome.element, draft.element),
    inWords(words, draft),
  ];
}

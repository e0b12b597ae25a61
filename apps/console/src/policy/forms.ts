// The "Make changes" tab: forms for common changes, which collect in a draft.

import { toBase64 } from "../bytes.js";
import { type Child, checkbox, checkboxField, collapsible, dropdown, field, h } from "../dom.js";
import { formatError, type MessageKey, t } from "../i18n.js";
import { card, hint } from "../ui.js";
import type { Draft } from "./draft.js";
import { limitQuantity } from "./limits.js";
import type { PolicySummary } from "./model.js";

export function changeTab(summary: PolicySummary, draft: Draft): Child {
  const { statusArea } = draft;
  const onList = dropdown(summary.lists.map((item) => [item.name, item.name]));
  const address = h("input", { required: "" });
  const name = h("input", "");
  const limit = dropdown(summary.limits.map((one) => [one.id, `${one.id} (${limitQuantity(one, one.max)})`]));
  const max = h("input", { required: "", inputmode: "decimal" });
  const entry = h("textarea", { required: "", rows: "5" });
  const groups = summary.groups.map((group) => [group, checkbox()] as const);
  const groupBoxes = groups.map(([group, box]) => checkboxField(t("addToGroup", group), box));
  const file = h("input", { type: "file", multiple: "" });
  file.onchange = () =>
    statusArea.run(async () => {
      const chosen = await Promise.all(Array.from(file.files ?? [], async (one) => toBase64(await one.arrayBuffer())));
      if (chosen.length > 0) await draft.open(chosen.length === 1 ? { file: chosen[0] } : { pair: chosen });
    });
  const form = (title: MessageKey, inputs: Child[], edit: () => object) =>
    collapsible(
      t(title),
      statusArea.form(inputs, t("addToDraft"), "", () => draft.edit([edit()])),
    );
  const editor = collapsible(t("editAsText"), draft.editor);
  editor.addEventListener("toggle", () => draft.load().catch((error) => statusArea.show("bad", formatError(error))));
  const tools = [
    form(
      "addPayee",
      [field(t("list"), onList), field(t("address"), address, "policy-long"), field(t("name"), name)],
      () => ({
        edit: "add_payee",
        list: onList.value,
        address: address.value,
        name: name.value,
      }),
    ),
    form("changeLimit", [field(t("limit"), limit, "policy-long"), field(t("newMax"), max)], () => ({
      edit: "set_limit",
      id: limit.value,
      max: max.value,
    })),
    form(
      "addUser",
      [field(t("pasteEntry"), entry, "wide"), groupBoxes.length > 0 && h("div", "row whole", groupBoxes)],
      () => ({
        edit: "enrol",
        entry: entry.value,
        groups: groups.filter(([, box]) => box.checked).map(([group]) => group),
      }),
    ),
    editor,
    collapsible(t("openFile"), field(t("bundleFile"), file)),
  ];
  return [card(t("change"), hint(t("changeHelp")), h("div", "policy-tools", tools), statusArea.element), draft.element];
}

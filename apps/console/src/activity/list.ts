// The "Activity" screen: searches requests and exports them as CSV.

import { type ActivityEntry, callWhenIndexed } from "../api.js";
import { linkTo } from "../approvals/list.js";
import { payee } from "../approvals/payment.js";
import { type Child, download, dropdown, field, fill, h, StatusArea, table, userText } from "../dom.js";
import { formatTime, language, t } from "../i18n.js";
import { badge, requestTitle } from "./request.js";

const STATES = [
  "waiting",
  "signed",
  "sent",
  "final",
  "unpaid",
  "refused",
  "rejected",
  "cancelled",
  "expired",
  "failed",
  "permitted",
] as const;

interface SearchPage {
  entries: ActivityEntry[];
  next: string;
  behind: number;
  /** The node has dropped requests from before this time. 0 if it has them all. */
  complete_since: number;
}

/** The filter is stored in the URL, so that going back from a request restores the search. */
export async function activity(query: string): Promise<Child> {
  const inputs = {
    text: h("input", { type: "search", maxlength: "80" }),
    least: h("input", { inputmode: "decimal" }),
    most: h("input", { inputmode: "decimal" }),
    since: h("input", { type: "date" }),
    until: h("input", { type: "date" }),
    state: dropdown([["", t("any")], ...STATES.map((state): [string, string] => [state, t(`state ${state}`)])]),
  };
  for (const [name, input] of Object.entries(inputs)) input.value = new URLSearchParams(query).get(name) ?? "";
  const values = () => Object.fromEntries(Object.entries(inputs).map(([name, input]) => [name, input.value]));
  const filter = () => ({
    ...values(),
    since: inputs.since.value ? Date.parse(`${inputs.since.value}T00:00`) : null,
    until: inputs.until.value ? Date.parse(`${inputs.until.value}T24:00`) : null,
  });
  const [statusArea, results] = [new StatusArea(), h("div", "")];
  const onProgress = (remaining: number) => statusArea.show("soft", t("indexing", remaining));
  const row = (entry: ActivityEntry) => [
    formatTime(entry.time),
    h("a", { href: linkTo(entry), "data-step": "" }, userText(requestTitle(entry))),
    entry.payments[0] && entry.payment_count === 1 && payee(entry.payments[0].payee, entry.payments[0].address),
    entry.note && userText(entry.note),
    badge(entry),
  ];
  const search = async (criteria: object, loaded: ActivityEntry[], after: string) => {
    const { entries, next, complete_since } = await callWhenIndexed<SearchPage>(
      "search",
      { filter: criteria, after, language },
      onProgress,
    );
    const all = [...loaded, ...entries];
    fill(
      statusArea.element,
      h("p", "soft", t(all.length === 0 ? "nothingFound" : next ? "foundMore" : "found", all.length)),
    );
    const more =
      next &&
      h(
        "div",
        "row",
        statusArea.button(t("more"), "", () => search(criteria, all, next)),
      );
    fill(
      results,
      all.length > 0 && table([t("time"), t("amount"), t("to"), t("note"), t("state")], all.map(row), true),
      more,
      complete_since > 0 && h("p", "soft", t("completeSince", formatTime(complete_since))),
    );
  };
  const csv = async () => {
    const [parts, criteria] = [[] as string[], filter()];
    let after = "";
    do {
      const part = await callWhenIndexed<{ csv: string; next: string; behind: number }>(
        "csv",
        { filter: criteria, after, language },
        onProgress,
      );
      parts.push(part.csv);
      after = part.next;
    } while (after);
    download("tally-activity.csv", "text/csv", parts);
  };
  const fields = Object.entries(inputs).map(([name, input]) =>
    field(t(`find ${name as keyof typeof inputs}`), input, name === "text" ? "wide" : ""),
  );
  const form = statusArea.form(fields, t("search"), "primary", () => {
    history.replaceState(
      null,
      "",
      `#activity/${new URLSearchParams(Object.entries(values()).filter(([, value]) => value))}`,
    );
    return search(filter(), [], "");
  });
  form.append(statusArea.button(t("csv"), "", csv));
  void statusArea.run(() => search(filter(), [], ""));
  return [form, statusArea.element, results];
}

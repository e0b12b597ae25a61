// "Activity": finds requests, and gives them as CSV.

import { type Entry, indexed } from "./api.js";
import { type Child, choice, download, field, fill, h, Outcome, table, theirs } from "./dom.js";
import { payee } from "./payment.js";
import { badge, what } from "./request.js";
import { linkTo } from "./waiting.js";
import { language, t, time } from "./words.js";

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

/** The search is in the address, so that "back" from a request finds it again. */
export async function activity(query: string): Promise<Child> {
  const inputs = {
    text: h("input", { type: "search", maxlength: "80" }),
    least: h("input", { inputmode: "decimal" }),
    most: h("input", { inputmode: "decimal" }),
    since: h("input", { type: "date" }),
    until: h("input", { type: "date" }),
    state: choice([["", t("any")], ...STATES.map((state): [string, string] => [state, t(`state ${state}`)])]),
  };
  for (const [name, input] of Object.entries(inputs)) input.value = new URLSearchParams(query).get(name) ?? "";
  const values = () => Object.fromEntries(Object.entries(inputs).map(([name, input]) => [name, input.value]));
  const filter = () => ({
    ...values(),
    since: inputs.since.value ? Date.parse(`${inputs.since.value}T00:00`) : null,
    until: inputs.until.value ? Date.parse(`${inputs.until.value}T24:00`) : null,
  });
  const [outcome, results] = [new Outcome(), h("div", "")];
  const tell = (left: number) => outcome.say("soft", t("indexing", left));
  const row = (entry: Entry) => [
    time(entry.time),
    h("a", { href: linkTo(entry), "data-step": "" }, theirs(what(entry))),
    entry.payments[0] && entry.payment_count === 1 && payee(entry.payments[0].payee, entry.payments[0].address),
    entry.note && theirs(entry.note),
    badge(entry),
  ];
  const search = async (wanted: object, before: Entry[], after: string) => {
    const { entries, next } = await indexed<{ entries: Entry[]; next: string; behind: number }>(
      "search",
      { filter: wanted, after, language },
      tell,
    );
    const all = [...before, ...entries];
    fill(
      outcome.element,
      h("p", "soft", t(all.length === 0 ? "nothingFound" : next ? "foundMore" : "found", all.length)),
    );
    const more =
      next &&
      h(
        "div",
        "row",
        outcome.button(t("more"), "", () => search(wanted, all, next)),
      );
    fill(
      results,
      all.length > 0 && table([t("time"), t("amount"), t("to"), t("note"), t("state")], all.map(row), true),
      more,
    );
  };
  const csv = async () => {
    const [parts, wanted] = [[] as string[], filter()];
    let after = "";
    do {
      const part = await indexed<{ csv: string; next: string; behind: number }>(
        "csv",
        { filter: wanted, after, language },
        tell,
      );
      parts.push(part.csv);
      after = part.next;
    } while (after);
    download("tally-activity.csv", "text/csv", parts);
  };
  const fields = Object.entries(inputs).map(([name, input]) =>
    field(t(`find ${name as keyof typeof inputs}`), input, name === "text" ? "wide" : ""),
  );
  const form = outcome.form(fields, t("search"), "primary", () => {
    history.replaceState(
      null,
      "",
      `#activity/${new URLSearchParams(Object.entries(values()).filter(([, value]) => value))}`,
    );
    return search(filter(), [], "");
  });
  form.append(outcome.button(t("csv"), "", csv));
  void outcome.run(() => search(filter(), [], ""));
  return [form, outcome.element, results];
}

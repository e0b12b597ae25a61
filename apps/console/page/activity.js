import { indexed } from "./api.js";
import { choice, download, field, fill, h, Outcome, table, theirs } from "./dom.js";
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
];
export async function activity(query) {
    const inputs = {
        text: h("input", { type: "search", maxlength: "80" }),
        least: h("input", { inputmode: "decimal" }),
        most: h("input", { inputmode: "decimal" }),
        since: h("input", { type: "date" }),
        until: h("input", { type: "date" }),
        state: choice([["", t("any")], ...STATES.map((state) => [state, t(`state ${state}`)])]),
    };
    for (const [name, input] of Object.entries(inputs))
        input.value = new URLSearchParams(query).get(name) ?? "";
    const values = () => Object.fromEntries(Object.entries(inputs).map(([name, input]) => [name, input.value]));
    const filter = () => ({
        ...values(),
        since: inputs.since.value ? Date.parse(`${inputs.since.value}T00:00`) : null,
        until: inputs.until.value ? Date.parse(`${inputs.until.value}T24:00`) : null,
    });
    const [outcome, results] = [new Outcome(), h("div", "")];
    const tell = (left) => outcome.say("soft", t("indexing", left));
    const row = (entry) => [
        time(entry.time),
        h("a", { href: linkTo(entry), "data-step": "" }, theirs(what(entry))),
        entry.payments[0] && entry.payment_count === 1 && payee(entry.payments[0].payee, entry.payments[0].address),
        entry.note && theirs(entry.note),
        badge(entry),
    ];
    const search = async (wanted, before, after) => {
        const { entries, next } = await indexed("search", { filter: wanted, after, language }, tell);
        const all = [...before, ...entries];
        fill(outcome.element, h("p", "soft", t(all.length === 0 ? "nothingFound" : next ? "foundMore" : "found", all.length)));
        const more = next &&
            h("div", "row", outcome.button(t("more"), "", () => search(wanted, all, next)));
        fill(results, all.length > 0 && table([t("time"), t("amount"), t("to"), t("note"), t("state")], all.map(row), true), more);
    };
    const csv = async () => {
        const [parts, wanted] = [[], filter()];
        let after = "";
        do {
            const part = await indexed("csv", { filter: wanted, after, language }, tell);
            parts.push(part.csv);
            after = part.next;
        } while (after);
        download("tally-activity.csv", "text/csv", parts);
    };
    const fields = Object.entries(inputs).map(([name, input]) => field(t(`find ${name}`), input, name === "text" ? "wide" : ""));
    const form = outcome.form(fields, t("search"), "primary", () => {
        history.replaceState(null, "", `#activity/${new URLSearchParams(Object.entries(values()).filter(([, value]) => value))}`);
        return search(filter(), [], "");
    });
    form.append(outcome.button(t("csv"), "", csv));
    void outcome.run(() => search(filter(), [], ""));
    return [form, outcome.element, results];
}

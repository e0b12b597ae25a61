import { code, facts, folded, h, pre, table, theirs } from "./dom.js";
import { grouped, known, list, t, time, units } from "./words.js";
const DRAWN_MAX = 200;
const ASKS = /^client (\S+) asks to sign with key (\S+)$/;
const NOTE = "note of the client: ";
const CALLED = "(?:, which the policy calls (.+))?$";
const ON_CHAIN = new RegExp(`^  ([\\d.]+) ([\\w.-]+)(?: \\(\\w+\\))? to (\\w+)${CALLED}`);
const BY_BANK = /^ {2}([\d.]+) on \S+ from \S+ to (\S+) (\(.*)$/;
const FILE = /^payment file .* of \d+ transfers, ([\d.]+) (\w+) in all$/;
function read(text) {
    const lines = text.split("\n");
    const asks = ASKS.exec(lines[0] ?? "");
    const file = FILE.exec(lines[1] ?? "");
    const payments = [];
    const others = [];
    let note = "";
    for (const line of lines.slice(asks ? 1 : 0)) {
        const [chain, bank] = [ON_CHAIN.exec(line), file && BY_BANK.exec(line)];
        if (bank)
            payments.push({ amount: bank[1] ?? "", asset: file?.[2] ?? "", address: bank[2] ?? "", name: bank[3] ?? "" });
        else if (chain)
            payments.push({ amount: chain[1] ?? "", asset: chain[2] ?? "", address: chain[3] ?? "", name: chain[4] ?? "" });
        else if (line.startsWith(NOTE))
            note = line.slice(NOTE.length);
        else
            others.push(line.trim());
    }
    return { asks, payments, others, note };
}
function totals(payments) {
    const byAsset = new Map();
    for (const { amount, asset } of payments) {
        const amounts = byAsset.get(asset) ?? [];
        amounts.push(amount.split("."));
        byAsset.set(asset, amounts);
    }
    return Array.from(byAsset, ([asset, amounts]) => {
        const places = amounts.reduce((most, [, part = ""]) => Math.max(most, part.length), 0);
        const sum = amounts.reduce((sum, [whole, part = ""]) => sum + BigInt(whole + part.padEnd(places, "0")), 0n);
        const digits = sum.toString().padStart(places + 1, "0");
        return `${grouped(places > 0 ? `${digits.slice(0, -places)}.${digits.slice(-places)}` : digits)} ${asset}`;
    }).join(" + ");
}
export const together = (requests) => totals(requests.flatMap((request) => read(request.text).payments));
export const payee = (name, address) => [
    name && [h("strong", "", theirs(name)), h("br", "")],
    code(address),
];
export const quorums = (all) => list(all.map(({ persons, group }) => t("quorum", persons, group)));
function warnings({ advice, again, stopped }, payments) {
    const first = advice &&
        (payments === 1 ? t("firstPayment") : [t("firstPayments", advice.first_count), " ", code(list(advice.first))]);
    return [
        advice?.alike.map(([address, other]) => h("p", "bad", h("strong", "", t("alike")), h("br", ""), code(address), h("br", ""), code(other))),
        advice ? advice.first_count > 0 && h("p", "warn", first) : h("p", "warn", t("noAdvice")),
        again && h("p", "warn", t("again")),
        stopped && h("p", "warn", t("stopped", known(stopped) ?? stopped)),
    ];
}
function limit({ limit, amount, max, left, decimals }) {
    const after = BigInt(left ?? max) - BigInt(amount);
    const shown = (number) => grouped(units(number, decimals));
    return after < 0n
        ? h("div", "warn", t("noRoom", limit, shown(BigInt(left ?? 0))))
        : h("div", "", t("left", shown(after), shown(BigInt(max)), limit));
}
export function shown(request, href) {
    const { asks, payments, others, note } = read(request.text);
    const [only] = payments.length === 1 ? payments : [];
    const title = payments.length > 0 ? totals(payments) : (others.shift() ?? "");
    const rows = payments
        .slice(0, DRAWN_MAX)
        .map((one) => [`${grouped(one.amount)} ${one.asset}`, payee(one.name, one.address)]);
    const missing = request.needs.map((paths) => paths.map((path) => quorums(path.missing)).join(t("or")));
    const yet = request.asked.filter((person) => !request.approved.includes(person));
    return [
        h("h2", payments.length > 0 ? "amount" : "", href ? h("a", { href, "data-step": "" }, title) : title),
        payments.length > 1 && table([t("amount"), t("to")], rows, true),
        payments.length > DRAWN_MAX && h("p", "warn", t("morePayments", payments.length - DRAWN_MAX)),
        facts([
            [t("to"), only && payee(only.name || t("unnamed"), only.address)],
            [t("askedBy"), asks && t("withKey", asks[1] ?? "", request.tenant, asks[2] ?? "")],
            [t("note"), note && theirs(note)],
            [t("terms"), others.map((line) => h("div", "", theirs(line)))],
            [t("rule"), list([...new Set(request.needs.flat().map((path) => path.rule))])],
            [t("approvedBy"), list(request.approved)],
            [t("missing"), missing.length > 0 && `${list(missing)} (${list(yet)})`],
            [t("until"), time(request.expires)],
            [t("limit"), request.limits.map(limit)],
        ]),
        warnings(request, payments.length),
        request.words &&
            folded(t("signedText"), pre(request.text), h("p", "soft", t("compareWords"), " ", code(request.words))),
    ];
}

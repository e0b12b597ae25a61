// Renders a request for an approver. Amounts, payees, requester and note are parsed from the signed approval text
// (policy/src/summary.rs), so the displayed values cannot differ from it.

import type { PendingRequest, Quorum } from "../api.js";
import { type Child, code, collapsible, definitionList, h, pre, table, userText } from "../dom.js";
import { formatList, formatTime, formatUnits, groupDigits, t, tryTranslate } from "../i18n.js";

interface Payment {
  amount: string;
  asset: string;
  address: string;
  name: string;
}

/** The maximum number of payments in the table. The approval text below the table lists all of them. */
const TABLE_ROWS_MAX = 200;

const REQUESTER = /^client (\S+) asks to sign with key (\S+)$/;
const NOTE = "note of the client: ";
const PAYEE_NAME = "(?:, which the policy calls (.+))?$";
const ON_CHAIN = new RegExp(`^  ([\\d.]+) ([\\w.-]+)(?: \\(\\w+\\))? to (\\w+)${PAYEE_NAME}`);
const BANK_TRANSFER = /^ {2}([\d.]+) on \S+ from \S+ to (\S+) (\(.*)$/;
const FILE = /^payment file .* of \d+ transfers, ([\d.]+) (\w+) in all$/;

/** Parses approval text. Unrecognised lines are returned in `others`, so no line is dropped. */
function parseApprovalText(text: string) {
  const lines = text.split("\n");
  const requester = REQUESTER.exec(lines[0] ?? "");
  const file = FILE.exec(lines[1] ?? "");
  const payments: Payment[] = [];
  const others: string[] = [];
  let note = "";
  for (const line of lines.slice(requester ? 1 : 0)) {
    const [chain, bank] = [ON_CHAIN.exec(line), file && BANK_TRANSFER.exec(line)];
    // Creditor names come from the payment file rather than the policy, so they keep their parentheses.
    if (bank)
      payments.push({ amount: bank[1] ?? "", asset: file?.[2] ?? "", address: bank[2] ?? "", name: bank[3] ?? "" });
    else if (chain)
      payments.push({ amount: chain[1] ?? "", asset: chain[2] ?? "", address: chain[3] ?? "", name: chain[4] ?? "" });
    else if (line.startsWith(NOTE)) note = line.slice(NOTE.length);
    else others.push(line.trim());
  }
  return { requester, payments, others, note };
}

function totals(payments: Payment[]): string {
  const byAsset = new Map<string, string[][]>();
  for (const { amount, asset } of payments) {
    const amounts = byAsset.get(asset) ?? [];
    amounts.push(amount.split("."));
    byAsset.set(asset, amounts);
  }
  return Array.from(byAsset, ([asset, amounts]) => {
    // Preserve the number of decimal places: 8100.50 EUR, not 8100.5.
    const places = amounts.reduce((max, [, part = ""]) => Math.max(max, part.length), 0);
    const sum = amounts.reduce((sum, [whole, part = ""]) => sum + BigInt(whole + part.padEnd(places, "0")), 0n);
    const digits = sum.toString().padStart(places + 1, "0");
    return `${groupDigits(places > 0 ? `${digits.slice(0, -places)}.${digits.slice(-places)}` : digits)} ${asset}`;
  }).join(" + ");
}

/** Formats the total of several requests, per asset. */
export const formatTotal = (requests: PendingRequest[]): string =>
  totals(requests.flatMap((request) => parseApprovalText(request.text).payments));

export const payee = (name: string, address: string): Child => [
  name && [h("strong", "", userText(name)), h("br", "")],
  code(address),
];

export const quorums = (all: Quorum[]): string =>
  formatList(all.map(({ persons, group }) => t("quorum", persons, group)));

function warnings({ advice, again, stopped }: PendingRequest, payments: number): Child {
  const first =
    advice &&
    (payments === 1
      ? t("firstPayment")
      : [t("firstPayments", advice.first_count), " ", code(formatList(advice.first))]);
  return [
    advice?.alike.map(([address, other]) =>
      h("p", "bad", h("strong", "", t("similarAddress")), h("br", ""), code(address), h("br", ""), code(other)),
    ),
    advice ? advice.first_count > 0 && h("p", "warn", first) : h("p", "warn", t("payeeUnchecked")),
    again && h("p", "warn", t("approveAgain")),
    stopped && h("p", "warn", t("blocked", tryTranslate(stopped) ?? stopped)),
  ];
}

function limit({ limit, amount, max, left, decimals }: PendingRequest["limits"][number]): Child {
  const after = BigInt(left ?? max) - BigInt(amount);
  const format = (number: bigint) => groupDigits(formatUnits(number, decimals));
  return after < 0n
    ? h("div", "warn", t("budgetExceeded", limit, format(BigInt(left ?? 0))))
    : h("div", "", t("budgetRemaining", format(after), format(BigInt(max)), limit));
}

/** Renders a pending request in full. The heading is a link if `href` is given. */
export function renderPending(request: PendingRequest, href?: string): Child {
  const { requester, payments, others, note } = parseApprovalText(request.text);
  const [only] = payments.length === 1 ? payments : [];
  const title = payments.length > 0 ? totals(payments) : (others.shift() ?? "");
  const rows = payments
    .slice(0, TABLE_ROWS_MAX)
    .map((item) => [`${groupDigits(item.amount)} ${item.asset}`, payee(item.name, item.address)]);
  const missing = request.needs.map((paths) => paths.map((path) => quorums(path.missing)).join(t("or")));
  const remainingApprovers = request.asked.filter((person) => !request.approved.includes(person));
  return [
    h("h2", payments.length > 0 ? "amount" : "", href ? h("a", { href, "data-step": "" }, title) : title),
    payments.length > 1 && table([t("amount"), t("to")], rows, true),
    payments.length > TABLE_ROWS_MAX && h("p", "warn", t("morePayments", payments.length - TABLE_ROWS_MAX)),
    definitionList([
      [t("to"), only && payee(only.name || t("unnamed"), only.address)],
      [t("requestedBy"), requester && t("withKey", requester[1] ?? "", request.tenant, requester[2] ?? "")],
      [t("note"), note && userText(note)],
      [t("terms"), others.map((line) => h("div", "", userText(line)))],
      [t("rule"), formatList([...new Set(request.needs.flat().map((path) => path.rule))])],
      [t("approvedBy"), formatList(request.approved)],
      [t("missing"), missing.length > 0 && `${formatList(missing)} (${formatList(remainingApprovers)})`],
      [t("until"), formatTime(request.expires)],
      [t("limit"), request.limits.map(limit)],
    ]),
    warnings(request, payments.length),
    request.approval_expires < request.expires && h("p", "", t("finalApproval", formatTime(request.approval_expires))),
    request.words &&
      collapsible(
        t("signedText"),
        pre(request.text),
        h("p", "soft", t("compareFingerprint"), " ", code(request.words)),
      ),
  ];
}

// Renders a pending request in full. What it does comes from the text that the approver signs, except in the part that
// is marked as not signed.

import { count, money } from "../activity/words.js";
import type { PendingRequest } from "../api.js";
import { type Child, code, collapsible, definitionList, h, pre, table, userText } from "../dom.js";
import { checksummed, formatAmount } from "../format.js";
import { formatList, formatTime, formatUnits, groupDigits, t, tryTranslate } from "../i18n.js";
import { address, hint, notice, time } from "../ui.js";
import {
  type ApprovalText,
  type Line,
  type Payment,
  parseApprovalText,
  parseUnsigned,
  readAmount,
  textOf,
} from "./parse.js";
import { lineText, renderLine } from "./phrase.js";
import { quorums, valueLine, whyItWaits } from "./reasons.js";
import { fundsCustomer, hasParties, isAllowance, payeeCount, remainingAfter, title, warningLines } from "./summary.js";

/** The payments that are shown at first. The rest are one click away, and are built only then: there may be thousands. */
const OPEN_ROWS_MAX = 5;

/** The kinds of line that have a place of their own. All others are listed as details. */
const PLACED = ["note", "fee", "field", "quote", "allowance"];

/** A longer headline goes among the details. A client's text in it could push the warnings off the first screen. */
const HEADLINE_MAX_CHARS = 200;

const isLong = (headline: Line): boolean => headline.text.length > HEADLINE_MAX_CHARS;

export const payee = (name: string, to: string): Child => [
  name && [h("strong", "", userText(name)), h("br", "")],
  address(to),
];

export const stillNeeded = ({ needs }: PendingRequest): string =>
  formatList(needs.map((paths) => paths.map((path) => quorums(path.missing)).join(t("or"))));

/** A name from the policy is bold. A name that the client chose is labelled, so that it cannot pass for one. */
export function payeeName({ name, claimedName, isOwnAddress }: Payment): Child {
  const fromFile = claimedName && h("div", "", h("span", "soft", t("approvalNameInFile")), userText(claimedName));
  if (name) return [h("div", "", h("strong", "", userText(name))), fromFile];
  return fromFile || h("div", "soft", t(isOwnAddress ? "approvalOwnAddress" : "unnamed"));
}

const remarks = (payment: Payment): Child => payment.remarks.map((remark) => hint(renderLine(remark)));

const paymentTable = (payments: Payment[]): HTMLElement =>
  table(
    [t("to"), [t("amount"), "number"]],
    payments.map((payment) => [
      [payeeName(payment), code(checksummed(payment.address)), remarks(payment)],
      renderLine(readAmount(payment.amount)),
    ]),
    true,
  );

function paymentList(payments: Payment[]): Child {
  const rest = payments.slice(OPEN_ROWS_MAX);
  const more = collapsible(t("approvalMorePayments", groupDigits(String(rest.length))));
  more.addEventListener("toggle", () => more.append(paymentTable(rest)), { once: true });
  return h("div", "payments", paymentTable(payments.slice(0, OPEN_ROWS_MAX)), rest.length > 0 && more);
}

const each = (lines: Line[]): Child => lines.map((line) => h("div", "", renderLine(line)));

function redWarnings({ advice }: PendingRequest, text: ApprovalText): Child {
  const labelled = (label: string, one: string) => h("div", "", label, code(checksummed(one)));
  const pairs = (advice?.alike ?? []).map(([one, known]) =>
    h("div", "lookalike", labelled(t("approvalThisAddress"), one), labelled(t("approvalKnownAddress"), known)),
  );
  const lines = warningLines(text, "bad");
  return (
    pairs.length + lines.length > 0 &&
    notice("bad", each(lines), pairs.length > 0 && [h("strong", "", t("similarAddress")), pairs])
  );
}

function newParties(count: number, text: ApprovalText): string {
  if (text.lines.some(isAllowance) || text.payments.length === 0) return t("firstParties", count);
  return payeeCount(text.payments) === 1 ? t("firstPayment") : t("firstPayments", count);
}

/** How often and how much the key has paid each party. `namesParty` puts the address before the figures. */
function paidBefore({ advice }: PendingRequest, namesParty: boolean): Child[] {
  return (advice?.paid ?? []).map((paid) =>
    h(
      "div",
      "",
      namesParty && [code(checksummed(paid.address)), " "],
      userText(t(paid.count === 1 ? "paidOnce" : "paidTimes", money(paid), count(paid.count))),
    ),
  );
}

function amberWarnings({ advice, again, stopped, limits }: PendingRequest, text: ApprovalText): Child {
  const messages = [
    text.headline.kind === "undecoded" && t("approvalUndecoded"),
    fundsCustomer(text) && t("approvalFundsCustomer"),
    !advice && hasParties(text) && t("payeeUnchecked"),
    advice && advice.first_count > 0 && newParties(advice.first_count, text),
    again && t("approveAgain"),
    stopped && t("blocked", tryTranslate(stopped) ?? stopped),
    ...limits.map((limit) => remainingAfter(limit) < 0n && t("budgetExceeded", limit.limit, units(limit, limit.left))),
  ].flatMap((message) => (message ? [h("div", "", message)] : []));
  const lines = warningLines(text, "warn");
  return messages.length + lines.length > 0 && notice("warn", each(lines), messages);
}

function units({ decimals, asset }: PendingRequest["limits"][number], value: string | bigint | null): string {
  const number = formatUnits(BigInt(value ?? 0), decimals);
  return asset && decimals !== null ? formatAmount(number, asset) : groupDigits(number);
}

function facts(request: PendingRequest, text: ApprovalText): Child {
  const { client, key, headline, payments, lines } = text;
  const ofKind = (kind: string) => lines.filter((line) => line.kind === kind);
  // A warning about one of a Safe's calls is repeated below that call, to show which call it is about.
  const hasCalls = lines.some((line) => line.text.startsWith("the Safe calls "));
  const warnings = new Set(hasCalls ? [] : [...warningLines(text, "bad"), ...warningLines(text, "warn")]);
  const details = lines.filter((line) => !PLACED.includes(line.kind) && !warnings.has(line));
  const tokens = new Map(payments.flatMap(({ token }) => (token ? [[token.contract, token.symbol]] : [])));
  const approvers = formatList(request.asked.filter((person) => !request.approved.includes(person)));
  const limits = request.limits.filter((limit) => remainingAfter(limit) >= 0n);
  const budget = (limit: (typeof limits)[number]) =>
    t("budgetRemaining", units(limit, remainingAfter(limit)), units(limit, limit.max), limit.limit);
  const hasOnePayee = payeeCount(payments) === 1 && !lines.some(isAllowance);
  const newPayees = hasOnePayee ? [] : (request.advice?.first ?? []);
  const paid = paidBefore(request, !hasOnePayee);
  const requester = key ? t("withKey", client, request.tenant, key) : t("approvalClient", client, request.tenant);
  return definitionList([
    [t("paidBefore"), paid.length > OPEN_ROWS_MAX ? collapsible(t("show"), paid) : paid],
    [t("approvalNote"), each(ofKind("note"))],
    [t("requestedBy"), client && requester],
    [t("approvalFee"), each(ofKind("fee"))],
    [t("approvalToken"), Array.from(tokens, ([at, symbol]) => h("div", "", `${symbol} `, code(checksummed(at))))],
    [t("terms"), each(isLong(headline) ? [headline, ...details] : details)],
    [t("approvalValues"), each(ofKind("field"))],
    [t("approvalNewPayees"), newPayees.map((one) => h("div", "", code(checksummed(one))))],
    [t("rule"), formatList([...new Set(request.needs.flat().map((path) => path.rule))])],
    [t("approvedBy"), formatList(request.approved)],
    [t("missing"), request.needs.length > 0 && t("approvalNeededFrom", stillNeeded(request), approvers)],
    [t("until"), time(request.expires)],
    [t("limit"), limits.map((limit) => h("div", "", budget(limit)))],
  ]);
}

/** The facts that the signed text of an older edition lacks. */
function unsignedFacts(request: PendingRequest): Child {
  const text = parseUnsigned(request);
  const red = warningLines(text, "bad");
  const amber = warningLines(text, "warn");
  const warnings = new Set([...red, ...amber]);
  return (
    request.unsigned_facts &&
    h(
      "section",
      "unsigned",
      h("h3", "", t("approvalUnsigned")),
      hint(t("approvalUnsignedWhy")),
      red.length > 0 && notice("bad", each(red)),
      amber.length > 0 && notice("warn", each(amber)),
      each(text.lines.filter((line) => !warnings.has(line))),
      text.payments.length > 0 && paymentList(text.payments),
    )
  );
}

/** The order is that of a phone's first screen: why the request waits, the amount, the payee, and the red warnings. */
export function renderPending(request: PendingRequest): Child {
  const text = parseApprovalText(request.text);
  const { headline, payments, lines } = text;
  const [only] = payments.length === 1 ? payments : [];
  const heading = title(text);
  const isAmount = heading !== lineText(headline);
  const kind = isLong(headline) ? null : renderLine(headline);
  const quoted = lines.filter((line) => line.kind === "quote").map((line) => textOf(line, "text"));
  const value = valueLine(request);
  return [
    whyItWaits(request),
    h("h2", isAmount ? "amount" : "verdict", isAmount ? heading : (kind ?? t("request"))),
    isAmount && h("div", "soft", kind),
    only && h("div", "payee", payeeName(only), address(only.address), remarks(only)),
    redWarnings(request, text),
    amberWarnings(request, text),
    value && hint(value),
    lines.filter((line) => line.kind === "allowance").map((line) => h("p", "", renderLine(line))),
    quoted.length > 0 && pre(quoted.join("\n")),
    payments.length > 1 && paymentList(payments),
    unsignedFacts(request),
    facts(request, text),
    request.approval_expires < request.expires && h("p", "", t("finalApproval", formatTime(request.approval_expires))),
    request.words &&
      collapsible(
        t(request.state === "approved" ? "approvalApprovedText" : "signedText"),
        pre(request.text),
        h("p", "soft", t("compareFingerprint"), " ", code(request.words)),
      ),
  ];
}

// The screen for one request: its details, history and proof.

import {
  type ActivityEntry,
  call,
  type IndexedPayment,
  type PriceList,
  type RequestDetails,
  type Session,
} from "../api.js";
import { pendingDetail } from "../approvals/detail.js";
import { riskNotice, riskSentence } from "../approvals/reasons.js";
import { type Child, collapsible, definitionList, h, pre, table, userText } from "../dom.js";
import { formatList, t } from "../i18n.js";
import { address, badge, columns, copyable, hint, notice, time } from "../ui.js";
import { worth } from "../value.js";
import { denialNotice } from "./denial.js";
import { historyCard } from "./history.js";
import { proofCard } from "./proof.js";
import {
  actionWords,
  amounts,
  count,
  hasSignature,
  holdings,
  money,
  network,
  stateDetail,
  stateWords,
} from "./words.js";

const payee = (payment: IndexedPayment): Child => [
  payment.payee && h("div", "", h("strong", "", userText(payment.payee))),
  address(payment.address),
];

function paymentTable(title: string, heading: string, payments: IndexedPayment[], prices: PriceList | null): Child {
  const rows = payments.map((payment) => {
    const value = worth([payment], prices);
    return [payee(payment), [userText(money(payment)), value && hint(value)]];
  });
  return rows.length > 0 && [h("h3", "", title), table([heading, [t("amount"), "number"]], rows, true)];
}

function facts(entry: ActivityEntry): Child {
  const only = entry.payment_count === 1 ? entry.payments[0] : undefined;
  // "Reported by" alone would not say which result was reported.
  const result = [entry.reported_by && stateWords(entry)[1], stateDetail(entry)].filter(Boolean).join(" · ");
  return definitionList([
    [t("to"), only && payee(only)],
    [t("note"), entry.note && userText(entry.note)],
    [t("find key"), !entry.whole_cluster && entry.key],
    [t(entry.chain ? "find chain" : "activityChannel"), network(entry)],
    [t("activityFee"), entry.fee && userText(money(entry.fee))],
    [t("transaction"), entry.transaction && copyable(entry.transaction)],
    [t("activityResult"), !["refused", "rejected"].includes(entry.state) && result],
    [t("requestedBy"), t("activityClient", entry.client, entry.tenant)],
    [t("time"), time(entry.time)],
    [t("activitySignedAt"), entry.signed !== null && time(entry.signed)],
    [t("riskVerdict"), entry.risks.filter(({ flagged }) => !flagged).map((risk) => h("div", "", riskSentence(risk)))],
    [t("rule"), entry.state !== "refused" && entry.rule],
    [t("activityApprovers"), formatList(entry.approvers)],
    [t("activityRequestId"), copyable(entry.id)],
  ]);
}

function entryCard(entry: ActivityEntry, denial: Child, prices: PriceList | null): HTMLElement {
  const totals = amounts(entry);
  const action = actionWords(entry);
  const title =
    totals.length > 0 ? h("h2", "amount", userText(formatList(totals))) : h("h2", "verdict", userText(action));
  const detail = stateDetail(entry);
  const unlisted = entry.payment_count - entry.payments.length - entry.funding.length;
  const paid = entry.totals.reduce((sum, total) => sum + (total.flow === "out" ? total.count : 0), 0);
  const value = worth(holdings(entry), prices);
  return h(
    "article",
    "card request-entry",
    h("div", "card-head", title, badge(...stateWords(entry))),
    prices && value && hint(t("valueAt", value, prices.date)),
    riskNotice(entry.risks),
    totals.length > 0 && entry.payment_count === 0 && h("p", "", userText(action)),
    denial,
    detail && entry.state === "rejected" && notice("bad", t("activityRejectedFor"), " ", userText(detail)),
    facts(entry),
    entry.payment_count > 1 && paymentTable(t("activityPayments", count(paid)), t("to"), entry.payments, prices),
    paymentTable(t("funding"), t("activityOwnAddress"), entry.funding, prices),
    unlisted > 0 && hint(t("moreInCsv", count(unlisted))),
    paymentTable(t("activityAllowances"), t("activitySpender"), entry.allowances, prices),
    paymentTable(t("activityConsolidations"), t("activityOwnAddress"), entry.consolidations, prices),
    entry.summary && collapsible(t("activitySummary"), pre(entry.summary)),
  );
}

export async function request(session: Session, tenant: string, id: string, idle: boolean): Promise<Child> {
  const { entry, story, pending, prices } = await call<RequestDetails>("request", { tenant, id }, idle);
  const isClosed = entry && pending && ["rejected", "cancelled", "expired"].includes(pending.state);
  if (pending && !isClosed) return [pendingDetail(session, pending), historyCard(story)];
  if (!entry) return null;
  const denial = entry.state === "refused" && (await denialNotice(entry, idle));
  const proof = hasSignature(entry) && (await proofCard(entry, idle));
  return [entryCard(entry, denial, prices), columns(historyCard(story), proof)];
}

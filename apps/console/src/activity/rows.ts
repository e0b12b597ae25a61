// The tables of the "Activity" screen, one for each kind of request.

import type { ActivityEntry, PriceList } from "../api.js";
import { linkTo } from "../approvals/summary.js";
import { type Child, code, h, table, userText } from "../dom.js";
import { checksummed } from "../format.js";
import { formatList, formatTime, t } from "../i18n.js";
import { badge, hint, time } from "../ui.js";
import { worth } from "../value.js";
import type { Kind } from "./filters.js";
import { actionWords, amounts, count, holdings, money, network, stateDetail, stateWords } from "./words.js";

const link = (entry: ActivityEntry, ...content: Child[]): HTMLElement =>
  h("a", { href: linkTo(entry), "data-step": "" }, content);

const note = ({ note }: ActivityEntry): Child => note && h("div", "soft hint clipped", userText(note));

function state(entry: ActivityEntry): Child {
  const detail = stateDetail(entry);
  const isFlagged = entry.risks.some(({ flagged }) => flagged);
  return [
    badge(...stateWords(entry)),
    isFlagged && [" ", badge("warn", t("riskFlagged"))],
    detail && hint(userText(detail)),
  ];
}

/** The first payee by name, or else by its whole address. */
function payee(entry: ActivityEntry): Child {
  const first = entry.payments[0] ?? entry.funding[0] ?? entry.allowances[0];
  if (!first) return userText(actionWords(entry));
  const name = first.payee ? userText(first.payee) : code(checksummed(first.address));
  if (entry.payment_count === 0) return [t("activityAllowanceFor"), " ", name];
  const others = entry.payment_count - 1;
  return [name, others > 0 && [" ", h("span", "soft nowrap", t("activityAndMore", count(others)))]];
}

/** The signature has a line of its own if it came later than the request, at the precision that is shown. */
function times({ time: requested, signed }: ActivityEntry): Child {
  const isLater = signed !== null && formatTime(signed) !== formatTime(requested);
  return [time(requested), isLater && hint(t("state signed"), " ", time(signed))];
}

function paymentRow(entry: ActivityEntry, prices: PriceList | null): Child[] {
  const totals = amounts(entry).map((total) => h("div", "", userText(total)));
  const isDecoded = ["transaction", "allowance", "payment_file"].includes(entry.content);
  const value = worth(holdings(entry), prices);
  return [
    times(entry),
    [
      link(entry, totals.length > 0 ? totals : t(isDecoded ? "activityNoAmount" : "activityUnknownAmount")),
      value && hint(value),
    ],
    [h("div", "", payee(entry)), note(entry)],
    entry.key,
    network(entry),
    entry.fee && userText(money(entry.fee)),
    state(entry),
  ];
}

function actionRow(entry: ActivityEntry): Child[] {
  return [
    time(entry.time),
    [link(entry, userText(actionWords(entry))), note(entry)],
    [entry.client, entry.approvers.length > 0 && hint(t("request.approved", formatList(entry.approvers)))],
    state(entry),
  ];
}

export function activityTable(kind: Kind, entries: ActivityEntry[], prices: PriceList | null): HTMLElement {
  const columns: [string, string][] =
    kind === "payment"
      ? [
          [t("time"), "when"],
          [t("amount"), "number what"],
          [t("activityPayeeAndNote"), "whom"],
          [t("find key"), "with"],
          [t("find chain"), "where"],
          [t("activityFee"), "number fee"],
          [t("state"), "result"],
        ]
      : [
          [t("time"), "when"],
          [t("activityAction"), "whom"],
          [t("requestedBy"), "with"],
          [t("activityResult"), "result"],
        ];
  const rows = entries.map((entry) => (kind === "payment" ? paymentRow(entry, prices) : actionRow(entry)));
  const result = table(columns, rows, true);
  result.className = `activity-table ${kind === "payment" ? "of-payments" : "of-actions"}`;
  return result;
}

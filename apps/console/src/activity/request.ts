// The screen for one request: its details, available actions and history.

import { type ActivityEntry, call, type RequestDetails, type Session } from "../api.js";
import { pendingDetail } from "../approvals/detail.js";
import { payee } from "../approvals/payment.js";
import { type Child, code, definitionList, h, table, userText } from "../dom.js";
import { formatTime, groupDigits, t, tryTranslate } from "../i18n.js";

const STYLES: Record<string, string> = {
  signed: "plain",
  sent: "plain",
  final: "good",
  waiting: "warn",
  asked: "warn",
  permitted: "warn",
};

/** Renders the state. Labels make clear that a signed payment may be unsent, and a permitted one unsigned. */
export function badge({ state, action, payment_count }: ActivityEntry): HTMLElement {
  const needsCaveat = (state === "signed" && payment_count > 0) || (state === "permitted" && action === "sign");
  const label = needsCaveat ? `${state} only` : state;
  const style = state === "permitted" && action !== "sign" ? "good" : (STYLES[state] ?? "bad");
  return h("span", `badge ${style}`, tryTranslate(`state ${label}`) ?? label);
}

export function requestTitle({ payments: [first], payment_count, summary, action }: ActivityEntry): string {
  if (!first) return summary || action;
  return payment_count > 1 ? t("payments", payment_count) : `${groupDigits(first.amount)} ${first.asset}`;
}

function renderEntry(entry: ActivityEntry): Child {
  const rows = entry.payments.map((item) => [
    `${groupDigits(item.amount)} ${item.asset}`,
    payee(item.payee, item.address),
  ]);
  return [
    h("h2", entry.payment_count > 0 ? "amount" : "", userText(requestTitle(entry))),
    rows.length > 1 && table([t("amount"), t("to")], rows, true),
    entry.payment_count > rows.length && h("p", "soft", t("moreInCsv", entry.payment_count - rows.length)),
    definitionList([
      [t("state"), badge(entry)],
      [t("to"), rows.length === 1 && rows[0]?.[1]],
      [t("requestedBy"), t("withKey", entry.client, entry.tenant, entry.key)],
      [t("note"), entry.note && userText(entry.note)],
      [t("rule"), entry.rule],
      [
        t("reason"),
        entry.reason &&
          userText(entry.state === "rejected" ? entry.reason : (tryTranslate(entry.reason) ?? entry.reason)),
      ],
      [t("transaction"), entry.transaction && code(entry.transaction)],
      [t("request"), code(entry.id)],
    ]),
  ];
}

export async function request(session: Session, tenant: string, id: string, idle: boolean): Promise<Child> {
  const { entry, story, pending } = await call<RequestDetails>("request", { tenant, id }, idle);
  const historyRow = ({ time: at, kind, who, detail, leaf }: RequestDetails["story"][number]) => {
    const translated =
      kind === "request.reported"
        ? tryTranslate(`progress ${detail}`)
        : kind === "request.refused"
          ? tryTranslate(detail)
          : undefined;
    return [formatTime(at), userText(tryTranslate(kind, who, translated ?? detail) ?? kind), String(leaf)];
  };
  const isClosed = entry && pending && ["rejected", "cancelled", "expired"].includes(pending.state);
  return [
    pending && !isClosed ? pendingDetail(session, pending) : h("article", "card", entry && renderEntry(entry)),
    story.length > 0 && [
      h("h2", "", t("history")),
      table([t("time"), t("event"), t("logEntry")], story.map(historyRow)),
    ],
  ];
}

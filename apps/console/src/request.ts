// One request: what it is, what a person can do about it, and its story.

import { call, type Entry, type Fault, type Pending, Refused, type Session, type Story } from "./api.js";
import { utf8 } from "./bytes.js";
import { type Child, code, facts, field, folded, h, Outcome, redraw, table, theirs } from "./dom.js";
import { send, sign } from "./passkey.js";
import { payee, shown } from "./payment.js";
import { APPROVAL, CANCELLATION, cancellation, verdict } from "./statements.js";
import { approve } from "./waiting.js";
import { grouped, known, t, time } from "./words.js";

/** `REASON_MAX_BYTES` of libs/domain/src/approval.rs. */
const REASON_MAX_BYTES = 256;

const STYLES: Record<string, string> = {
  signed: "plain",
  sent: "plain",
  final: "good",
  waiting: "warn",
  asked: "warn",
  permitted: "warn",
};

/** "Signed" is said to be no more than that wherever money is meant to move. */
export function badge({ state, action, payment_count }: Entry): HTMLElement {
  const isOnly = (state === "signed" && payment_count > 0) || (state === "permitted" && action === "sign");
  const word = isOnly ? `${state} only` : state;
  const style = state === "permitted" && action !== "sign" ? "good" : (STYLES[state] ?? "bad");
  return h("span", `badge ${style}`, known(`state ${word}`) ?? word);
}

export function what({ payments: [first], payment_count, summary, action }: Entry): string {
  if (!first) return summary || action;
  return payment_count > 1 ? t("payments", payment_count) : `${grouped(first.amount)} ${first.asset}`;
}

function actions(session: Session, request: Pending): Child {
  const [outcome, reason] = [new Outcome(), h("input", { required: "" })];
  const reject = async () => {
    if (utf8(reason.value).length > REASON_MAX_BYTES) throw new Error(t("reasonTooLong"));
    const payloads = [await verdict(session, request, reason.value)];
    const { faults } = await send<{ faults: (Fault | null)[] }>(
      "say",
      payloads,
      await sign(session, APPROVAL, payloads),
    );
    if (faults[0]) throw new Refused(faults[0]);
    redraw(t("youRejected"));
  };
  const cancel = async () => {
    const payloads = [cancellation(session, request)];
    await send("cancel", payloads, await sign(session, CANCELLATION, payloads));
    redraw(t("youCancelled"));
  };
  const { person, clients } = session.me;
  const [isAsked, operates] = [request.asked.includes(person), clients.some(({ id }) => id === request.client)];
  const isOpen = isAsked && request.state === "waiting" && !request.approved.includes(person);
  return [
    request.state === "approved" &&
      h("p", "warn", t("approvedNotSigned"), " ", known(request.reason) ?? request.reason),
    isOpen &&
      h(
        "div",
        "row",
        outcome.button(t("approve"), "primary", () => approve(session, [request], outcome)),
      ),
    !isAsked && h("p", "soft", t(operates ? "youOperate" : "notAsked")),
    isAsked &&
      folded(
        t("reject"),
        h("p", "", t("rejectIsFinal")),
        outcome.form([field(t("reason"), reason)], t("rejectNow"), "danger", reject),
      ),
    operates && folded(t("cancel"), h("p", "", t("cancelIsFinal")), outcome.button(t("cancelNow"), "danger", cancel)),
    outcome.element,
  ];
}

function done(entry: Entry): Child {
  const rows = entry.payments.map((one) => [`${grouped(one.amount)} ${one.asset}`, payee(one.payee, one.address)]);
  return [
    h("h2", entry.payment_count > 0 ? "amount" : "", theirs(what(entry))),
    rows.length > 1 && table([t("amount"), t("to")], rows, true),
    entry.payment_count > rows.length && h("p", "soft", t("moreInCsv", entry.payment_count - rows.length)),
    facts([
      [t("state"), badge(entry)],
      [t("to"), rows.length === 1 && rows[0]?.[1]],
      [t("askedBy"), t("withKey", entry.client, entry.tenant, entry.key)],
      [t("note"), entry.note && theirs(entry.note)],
      [t("rule"), entry.rule],
      [
        t("reason"),
        entry.reason && theirs(entry.state === "rejected" ? entry.reason : (known(entry.reason) ?? entry.reason)),
      ],
      [t("transaction"), entry.transaction && code(entry.transaction)],
      [t("request"), code(entry.id)],
    ]),
  ];
}

export async function request(session: Session, tenant: string, id: string, idle: boolean): Promise<Child> {
  const { entry, story, pending } = await call<Story>("request", { tenant, id }, idle);
  const step = ({ time: at, kind, who, detail, leaf }: Story["story"][number]) => {
    const said =
      kind === "request.reported"
        ? known(`progress ${detail}`)
        : kind === "request.refused"
          ? known(detail)
          : undefined;
    return [time(at), theirs(known(kind, who, said ?? detail) ?? kind), String(leaf)];
  };
  const isOver = entry && pending && ["rejected", "cancelled", "expired"].includes(pending.state);
  return [
    h("article", "card", pending && !isOver ? [shown(pending), actions(session, pending)] : entry && done(entry)),
    story.length > 0 && [h("h2", "", t("story")), table([t("time"), t("what"), t("leaf")], story.map(step))],
  ];
}

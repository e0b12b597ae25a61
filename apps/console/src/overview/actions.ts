// The items that need the user's action: approvals, drafts to sign, a renewal, proposals to review, and freezes.

import type { PendingRequest, Session } from "../api.js";
import { linkTo, markLabel, severity, summarize, type Waiting } from "../approvals/summary.js";
import { type Child, h, userText } from "../dom.js";
import { formatList, formatRelative, formatTime, groupDigits, t } from "../i18n.js";
import type { Health } from "../operations/health.js";
import { badge, card, hint, stat } from "../ui.js";
import { failure, type Part } from "./parts.js";
import type { Summary } from "./status.js";

/** More would push the other parts off the first screen. The same bound applies to freezes. */
export const REQUESTS_SHOWN = 5;

export function approvalStat({ value }: Part<Waiting>): Child {
  const label = t("overviewApprovals");
  if (!value) return stat("#waiting", label, t("overviewUnknown"), t("overviewNoAnswer"));
  const [first] = value.requests;
  if (!first || value.mine === 0) return stat("#waiting", label, t("overviewNone"), t("overviewNoApprovals"));
  const count = t(value.mine === 1 ? "overviewOneRequest" : "overviewRequests", groupDigits(String(value.mine)));
  const expiry = t(value.mine === 1 ? "overviewExpires" : "overviewFirstExpires", formatRelative(first.expires));
  return stat("#waiting", label, count, expiry, "warn");
}

function item(href: string, action: string, title: string, detail: Child, mark: Child = null): HTMLElement {
  const link = h("a", { class: "button small", href, "data-step": "", "aria-label": `${action}: ${title}` }, action);
  return h("li", "todo", h("div", "", h("strong", "", userText(title)), mark, hint(detail)), link);
}

function request(pending: PendingRequest): HTMLElement {
  const detail = [
    userText(t("overview key", pending.key)),
    pending.approved.length > 0 && [" · ", userText(t("overviewApprovedBy", formatList(pending.approved)))],
    ` · ${t("overviewExpires", formatRelative(pending.expires))}`,
  ];
  const tone = severity(pending);
  const warning = tone && [" ", badge(tone, markLabel(pending, t("overviewWarning")))];
  return item(linkTo(pending), t("overviewReview"), summarize(pending), detail, warning);
}

function approvals({ me }: Session, { requests, mine, drafts }: Waiting): HTMLElement[] {
  const shown = requests.slice(0, Math.min(mine, REQUESTS_SHOWN));
  const more = h("a", { href: "#waiting" }, t("overviewAllRequests", groupDigits(String(mine))));
  const draft = ({ version, signed_by }: Waiting["drafts"][number]) => {
    const signers = userText(t("overviewSignedBy", formatList(signed_by)));
    return item("#rules", t("overviewReview"), t("overviewDraft", version), signers);
  };
  return [
    ...shown.map(request),
    ...(mine > shown.length ? [h("li", "", more)] : []),
    ...drafts.filter(({ signed_by }) => !signed_by.includes(me.person)).map(draft),
  ];
}

function renewal({ me, expiry, renews_at, time }: Session): HTMLElement[] {
  if (!me.admin || !expiry || (renews_at !== null && time < renews_at && renews_at <= expiry.date_ms)) return [];
  const detail = t(expiry.date_ms <= time ? "overviewExpired" : "overviewExpires", formatRelative(expiry.date_ms));
  return [item("#rules", t("overviewRenew"), t("overviewRenewalDue"), detail)];
}

/** A scheduled renewal can also be vetoed, but it changes nothing and so needs no review. */
function proposals({ me, time }: Session, summary: Summary): HTMLElement[] {
  const proposal = ({ version, due }: Summary["proposals"][number]) => {
    const detail = due > time ? t("overviewVetoUntil", formatTime(due)) : t("overviewVetoDue");
    return item(me.rules ? "#rules" : "#nodes", t("overviewReview"), t("overviewProposal", version), detail);
  };
  return summary.proposals.filter(({ state }) => state !== "scheduled").map(proposal);
}

function freezes(health: Health): HTMLElement[] {
  const byKey = new Map(health.freezes.map(({ key, at }) => [key, at]));
  const first = [...byKey].sort(([a], [b]) => a.localeCompare(b)).slice(0, REQUESTS_SHOWN);
  const freeze = ([key, at]: [string, number]) => {
    const title = key ? t("overviewKeyFrozen", key) : t("overviewClusterFrozen");
    return item("#nodes", t("overviewReview"), title, t("overviewSince", formatTime(at)));
  };
  const more = h("a", { href: "#nodes" }, t("overviewAllFreezes", groupDigits(String(byKey.size))));
  return [...first.map(freeze), ...(byKey.size > first.length ? [h("li", "", more)] : [])];
}

export function actionsCard(
  session: Session,
  waiting: Part<Waiting>,
  summary: Part<Summary>,
  health: Part<Health> | null,
): Child {
  // Only the operator of a client can veto or unfreeze.
  const [vetoable, frozen] = session.me.clients.length > 0 ? [summary, health] : [];
  const items = [
    ...renewal(session),
    ...(frozen?.value ? freezes(frozen.value) : []),
    ...(waiting.value ? approvals(session, waiting.value) : []),
    ...(vetoable?.value ? proposals(session, vetoable.value) : []),
  ];
  const error = waiting.error ?? vetoable?.error ?? frozen?.error;
  const nothing = error === undefined && h("div", "soft", t("overviewNothingToDo"));
  const list = items.length > 0 ? h("ul", "items", items) : nothing;
  return card(t("overviewActions"), error !== undefined && failure(error), list);
}

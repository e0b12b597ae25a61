// The Approvals screen: a list of the pending requests, and the review of a batch selected from it.

import type { PendingRequest, Session } from "../api.js";
import { type Child, type Column, code, fill, h, StatusArea, table, userText } from "../dom.js";
import { checksummed, formatAmount } from "../format.js";
import { formatList, t } from "../i18n.js";
import { BATCH_MAX } from "../passkey.js";
import { badge, empty, hint, notice, time } from "../ui.js";
import { approve } from "./approve.js";
import { pendingDetail } from "./detail.js";
import { find } from "./grammar.js";
import { type ApprovalText, parseApprovalText, textOf } from "./parse.js";
import { payeeName, renderPending, stillNeeded } from "./payment.js";
import { lineText } from "./phrase.js";
import { isFlagged } from "./reasons.js";
import {
  fetchWaiting,
  formatTotals,
  isAllowance,
  linkTo,
  markLabel,
  payeeCount,
  severity,
  summarize,
  title,
  type Waiting,
} from "./summary.js";

/** A whole page can be approved with one passkey signature. It is also `PAGE_MAX` in the node's pending.rs. */
const PAGE_SIZE = BATCH_MAX;

/** A longer text, of more than about twenty payments, is approved on its own. */
const BATCHED_TEXT_MAX = 4 * 1024;

/** Where a table does not fit, as in style/base.css. */
const PHONE = "(max-width: 40rem)";

/** The payee of a request's payments, or else the spender of its first allowance. */
function counterparty({ payments, lines }: ApprovalText): Child {
  const [first] = payments;
  if (payeeCount(payments) > 1) return t("approvalPayees", payments.length, payeeCount(payments));
  if (first) return [payeeName(first), code(checksummed(first.address))];
  const allowance = lines.find(isAllowance);
  const spender = allowance && "slots" in allowance ? allowance.slots[0] : null;
  if (!allowance || spender?.kind !== "address") return null;
  return [h("div", "", h("strong", "", userText(textOf(allowance, "policyName")))), code(checksummed(spender.text))];
}

function row(request: PendingRequest, box: Child): Child[] {
  const text = parseApprovalText(request.text);
  const tone = severity(request, text);
  const [chain] = find(text.headline, "chain");
  const link = h("a", { href: linkTo(request), class: "clamped", "data-step": "" }, userText(title(text)));
  const place = chain && text.payments.length > 0 ? [lineText(chain), request.key] : [request.key];
  const mark = tone && badge(tone, markLabel(request, t(tone === "bad" ? "approvalWarning" : "approvalCheck")));
  const value = request.reasons?.value;
  const worth = value && !value.partial && hint(formatAmount(value.amount, value.currency));
  const note = textOf(text.lines.find(({ kind }) => kind === "note") ?? null, "text");
  return [
    h("div", "lead", box, h("div", "", link, worth, hint(place.filter(Boolean).join(" · ")), mark)),
    request.words ? counterparty(text) : h("span", "soft", t("approvalTruncated")),
    note && h("div", "clamped", userText(note)),
    [formatList(request.approved) || t("approvalNoneYet"), hint(t("approvalNeeds", stillNeeded(request)))],
    time(request.expires),
  ];
}

function queue(heading: string, rows: Child[][], ...footer: Child[]): HTMLElement {
  const columns: Column[] = [t("request"), t("to"), t("note"), t("approvedBy"), t("until")];
  const list = table(columns, rows);
  // A request without a payee has a longer title, which gets the room of both columns.
  for (const cell of list.querySelectorAll<HTMLElement>("td:nth-child(2):empty")) {
    cell.hidden = true;
    cell.previousElementSibling?.setAttribute("colspan", "2");
  }
  return h("article", "card queue", h("h2", "", heading), list, footer);
}

/** The only place where a batch is approved. Its button follows the last request, so that all are passed on the way. */
function review(session: Session, requests: PendingRequest[], goBack: () => void): Child {
  const statusArea = new StatusArea();
  const total = formatTotals(requests.flatMap(({ text }) => parseApprovalText(text).payments));
  const back = h("button", { type: "button" }, t("approvalBackToList"));
  back.onclick = goBack;
  const label = total ? t("approveSelectedTotal", requests.length, total) : t("approveSelected", requests.length);
  const approveButton = statusArea.button(label, "primary", () => approve(session, requests, statusArea));
  return [
    notice("info", t("approvalReviewHelp", requests.length)),
    requests.map((request) => h("article", "card pending", renderPending(request))),
    h("div", "row", approveButton, back),
    statusArea.element,
  ];
}

type Review = (requests: PendingRequest[]) => void;

/** The requests that need the user's approval, each with a box that selects it for a batch. */
function selectable(requests: PendingRequest[], count: number, main: HTMLElement, onReview: Review): HTMLElement {
  const selected = new Set<PendingRequest>();
  const bar = h("div", { class: "decision", hidden: "" });
  const reviewButton = h("button", { type: "button", class: "primary" });
  reviewButton.onclick = () => onReview(requests.filter((request) => selected.has(request)));
  const box = (request: PendingRequest) => {
    // A flagged request must be opened. So must one whose flags this node could not find out.
    const needsOpening = isFlagged(request) || !request.reasons;
    if (needsOpening || !request.words || request.text.length > BATCHED_TEXT_MAX) return h("span", "no-box");
    const input = h("input", { type: "checkbox", "aria-label": t("selectForBatch", summarize(request)) });
    input.onchange = () => {
      if (input.checked) selected.add(request);
      else selected.delete(request);
      main.toggleAttribute("data-in-use", selected.size > 0);
      bar.hidden = selected.size === 0;
      fill(reviewButton, t("approvalReviewSelected", selected.size));
      input.scrollIntoView({ block: "nearest" });
    };
    return input;
  };
  const rows = requests.map((request) => row(request, box(request)));
  return queue(t("approvalYours", count), rows, fill(bar, h("div", "row", reviewButton)));
}

function pages({ mine, others }: Waiting, offset: number): Child {
  const link = (to: number, label: string) => h("a", { class: "button", href: `#waiting/${to}` }, label);
  const previous = offset > 0 && link(Math.max(0, offset - PAGE_SIZE), t("approvalPrevious"));
  const next = offset + PAGE_SIZE < mine + others && link(offset + PAGE_SIZE, t("approvalNext"));
  return (previous || next) && h("div", "row", previous, next);
}

/** `position` is the number of requests to skip. */
export async function waiting(session: Session, main: HTMLElement, position: string, idle: boolean): Promise<Child> {
  const offset = /^\d{1,6}$/.test(position) ? Number(position) : 0;
  const page = await fetchWaiting(idle, PAGE_SIZE, offset);
  const { person } = session.me;
  const drafts = page.drafts
    .filter(({ signed_by }) => !signed_by.includes(person))
    .map(({ version, signed_by }) =>
      h("p", "card", h("a", { href: "#rules" }, t("storedDraft", version, formatList(signed_by) || "–"))),
    );
  const mine = page.requests.filter(({ approved }) => !approved.includes(person));
  const others = page.requests.filter(({ approved }) => approved.includes(person));
  const list = h("div", "");
  const batch = h("div", "");
  const onReview: Review = (requests) => {
    const showList = (isList: boolean) => {
      list.hidden = !isList;
      fill(batch, !isList && review(session, requests, () => showList(true)));
      main.focus({ preventScroll: true });
      scrollTo(0, 0);
    };
    showList(false);
  };
  // A single request needs no list. A phone shows the most urgent one in full, so that it can be approved at once.
  const [first] = mine;
  const isOpen = first?.words && offset === 0 && (page.mine === 1 || matchMedia(PHONE).matches);
  const nothing = session.expiry?.severity === "critical" ? "nothingWhileExpired" : "nothingPending";
  fill(
    list,
    isOpen && page.mine > 1 && h("p", "soft hint", t("approvalFirstOf", page.mine)),
    isOpen && pendingDetail(session, first),
    drafts,
    mine.length > (isOpen ? 1 : 0) && selectable(mine, page.mine, main, onReview),
    page.mine + drafts.length === 0 && h("div", "card", empty(t(nothing), t("approvalEmptyHelp"))),
    others.length > 0 &&
      queue(
        t("waitsForOthers", page.others),
        others.map((request) => row(request, null)),
      ),
    pages(page, offset),
  );
  return [list, batch];
}

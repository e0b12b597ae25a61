// A pending request in full, with the actions that the user may take on it.

import { ApiError, type ErrorBody, type PendingRequest, type Session } from "../api.js";
import { utf8 } from "../bytes.js";
import { type Child, collapsible, field, h, redraw, StatusArea } from "../dom.js";
import { t, tryTranslate } from "../i18n.js";
import { send, sign } from "../passkey.js";
import { APPROVAL, CANCELLATION, cancellation, encodeVerdict } from "../payloads.js";
import { notice } from "../ui.js";
import { approve } from "./approve.js";
import { renderPending } from "./payment.js";
import { linkTo } from "./summary.js";

/** `REASON_MAX_BYTES` of libs/domain/src/request/approval.rs. */
const REASON_MAX_BYTES = 256;

async function reject(session: Session, request: PendingRequest, reason: string): Promise<void> {
  if (utf8(reason).length > REASON_MAX_BYTES) throw new Error(t("approvalReasonTooLong"));
  const payloads = [await encodeVerdict(session, request, reason)];
  const proof = await sign(session, APPROVAL, payloads);
  const { faults } = await send<{ faults: (ErrorBody | null)[] }>("say", payloads, proof);
  if (faults[0]) throw new ApiError(faults[0]);
  history.pushState(null, "", linkTo(request));
  redraw(t("approvalRejected"));
}

/** Approve and Reject. Reject replaces both with a form that asks for the reason. */
function decision(session: Session, request: PendingRequest): Child {
  const approval = new StatusArea();
  const rejection = new StatusArea();
  const reason = h("input", { required: "" });
  const { person } = session.me;
  const isAsked = request.state === "waiting" && request.asked.includes(person);
  const canApprove = isAsked && !request.approved.includes(person);
  const open = h("button", { type: "button", class: "danger" }, t("approvalReject"));
  const back = h("button", { type: "button" }, t("approvalBack"));
  const approveButton = approval.button(t("approve"), "primary", () => approve(session, [request], approval));
  const bar = h(
    "div",
    canApprove ? "decision" : "",
    h("div", "row", canApprove && approveButton, open),
    approval.element,
  );
  const form = rejection.form([field(t("approvalReason"), reason, "wide")], t("approvalRejectNow"), "danger", () =>
    reject(session, request, reason.value),
  );
  form.append(back);
  const panel = h("div", { hidden: "" }, notice("bad", t("approvalRejectIsFinal")), form, rejection.element);
  const setRejecting = (isRejecting: boolean) => {
    [bar.hidden, panel.hidden] = [isRejecting, !isRejecting];
    // A refresh would discard the reason.
    panel.closest("main")?.toggleAttribute("data-in-use", isRejecting);
    (isRejecting ? reason : open).focus();
    if (isRejecting) panel.scrollIntoView({ block: "nearest" });
  };
  open.onclick = () => setRejecting(true);
  back.onclick = () => setRejecting(false);
  return [bar, panel];
}

function cancelForm(session: Session, request: PendingRequest): Child {
  const statusArea = new StatusArea();
  const cancel = async () => {
    const payloads = [cancellation(session, request)];
    await send("cancel", payloads, await sign(session, CANCELLATION, payloads));
    redraw(t("approvalCancelled"));
  };
  return collapsible(
    t("approvalCancel"),
    h("p", "", t("approvalCancelIsFinal")),
    statusArea.button(t("approvalCancelNow"), "danger", cancel),
    statusArea.element,
  );
}

/** `request.text` must be complete. */
export function pendingDetail(session: Session, request: PendingRequest): HTMLElement {
  const { person, clients } = session.me;
  const isApprover = request.asked.includes(person) || request.may_reject;
  const operates = clients.some(({ id }) => id === request.client);
  return h(
    "article",
    "card pending",
    renderPending(request),
    request.state === "approved" &&
      notice("warn", t("approvalNotSigned"), t("sentenceGap"), tryTranslate(request.reason) ?? request.reason),
    !isApprover && h("p", "soft", t(operates ? "approvalYouOperate" : "approvalNotApprover")),
    operates && cancelForm(session, request),
    isApprover && decision(session, request),
  );
}

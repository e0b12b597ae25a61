// A pending request in full, with the actions that the user may take on it.

import { ApiError, type ErrorBody, type PendingRequest, type Session } from "../api.js";
import { utf8 } from "../bytes.js";
import { type Child, collapsible, field, h, redraw, StatusArea } from "../dom.js";
import { t, tryTranslate } from "../i18n.js";
import { send, sign } from "../passkey.js";
import { APPROVAL, CANCELLATION, cancellation, encodeVerdict } from "../payloads.js";
import { approve } from "./list.js";
import { renderPending } from "./payment.js";

/** `REASON_MAX_BYTES` of libs/domain/src/request/approval.rs. */
const REASON_MAX_BYTES = 256;

function actions(session: Session, request: PendingRequest): Child {
  const [statusArea, reason] = [new StatusArea(), h("input", { required: "" })];
  const reject = async () => {
    if (utf8(reason.value).length > REASON_MAX_BYTES) throw new Error(t("reasonTooLong"));
    const payloads = [await encodeVerdict(session, request, reason.value)];
    const { faults } = await send<{ faults: (ErrorBody | null)[] }>(
      "say",
      payloads,
      await sign(session, APPROVAL, payloads),
    );
    if (faults[0]) throw new ApiError(faults[0]);
    redraw(t("youRejected"));
  };
  const cancel = async () => {
    const payloads = [cancellation(session, request)];
    await send("cancel", payloads, await sign(session, CANCELLATION, payloads));
    redraw(t("youCancelled"));
  };
  const { person, clients } = session.me;
  const [isApprover, operates] = [request.asked.includes(person), clients.some(({ id }) => id === request.client)];
  const canApprove = isApprover && request.state === "waiting" && !request.approved.includes(person);
  return [
    request.state === "approved" &&
      h("p", "warn", t("approvedNotSigned"), " ", tryTranslate(request.reason) ?? request.reason),
    canApprove &&
      h(
        "div",
        "row",
        statusArea.button(t("approve"), "primary", () => approve(session, [request], statusArea)),
      ),
    !isApprover && h("p", "soft", t(operates ? "youOperate" : "notApprover")),
    isApprover &&
      collapsible(
        t("reject"),
        h("p", "", t("rejectIsFinal")),
        statusArea.form([field(t("reason"), reason)], t("rejectNow"), "danger", reject),
      ),
    operates &&
      collapsible(t("cancel"), h("p", "", t("cancelIsFinal")), statusArea.button(t("cancelNow"), "danger", cancel)),
    statusArea.element,
  ];
}

export const pendingDetail = (session: Session, request: PendingRequest): HTMLElement =>
  h("article", "card", renderPending(request), actions(session, request));

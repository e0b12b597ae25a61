// Approves one request or a batch with one passkey signature, in one or more consoles.

import { call, type ErrorBody, type PendingRequest, type RequestDetails, type Session } from "../api.js";
import { fromBase64, toBase64, utf8 } from "../bytes.js";
import { type Child, h, redraw, StatusArea, userText } from "../dom.js";
import { formatApiError, t } from "../i18n.js";
import { BATCH_MAX, challengeOf, type PasskeyProof, parseClientData, send, sign } from "../passkey.js";
import { APPROVAL, encodeVerdict } from "../payloads.js";
import { renderPending } from "./payment.js";
import { linkTo, summarize } from "./summary.js";

/** The data passed to the next console in a URL fragment. It is not secret and approves nothing by itself. */
interface PartialApproval {
  /** The tenant, the request ID, and the expiry time that was signed. A console of version 0.2 omits the time. */
  requests: [string, string, number?][];
  touch: PasskeyProof;
}

/** How far the clocks of two consoles may differ. Nodes leave this margin in a final approval's expiry time. */
const CLOCK_MARGIN_MS = 5 * 60_000;

/** Approves with one passkey signature. If more consoles must confirm, shows links to them instead of submitting. */
export async function approve(
  session: Session,
  requests: PendingRequest[],
  statusArea: StatusArea,
  earlierProof?: PasskeyProof,
): Promise<void> {
  if (requests.some(({ words }) => !words)) throw new Error(t("approvalTruncated"));
  const payloads = await Promise.all(requests.map((request) => encodeVerdict(session, request)));
  const proof = await sign(session, APPROVAL, payloads, earlierProof && [earlierProof.credential]);
  proof.assertions.unshift(...(earlierProof?.assertions ?? []));
  if (proof.assertions.length < session.me.pages_needed) {
    const partial: PartialApproval = {
      requests: requests.map(({ tenant, id, approval_expires }) => [tenant, id, approval_expires]),
      touch: proof,
    };
    const remainingConsoles = Object.entries(session.me.pages).filter(
      ([, origin]) => !proof.assertions.some((item) => parseClientData(item).origin === origin),
    );
    const link = ([node, origin]: [string, string]) =>
      h(
        "a",
        { class: "button", href: `${origin}/#confirm/${toBase64(utf8(JSON.stringify(partial)))}` },
        t("confirmAt", node),
      );
    return statusArea.show("warn", t("confirmElsewhere"), h("div", "row", remainingConsoles.map(link)));
  }
  const { faults } = await send<{ faults: (ErrorBody | null)[] }>("say", payloads, proof);
  const failures = requests.flatMap((request, index) =>
    faults[index] ? [`${summarize(request)}: ${formatApiError(faults[index])}`] : [],
  );
  if (failures.length > 0)
    return statusArea.show(
      "bad",
      t("approvedOf", requests.length - failures.length, requests.length),
      failures.map((message) => h("p", "", userText(message))),
    );
  const [only] = requests.length === 1 ? requests : [];
  history.pushState(null, "", only ? linkTo(only) : "#waiting");
  redraw(only ? t("youApproved") : t("approvedOf", requests.length, requests.length));
}

/** Confirms an approval begun in another console. Request contents come from this node, never from the link. */
export async function confirm(session: Session, fragment: string): Promise<Child> {
  const { requests: names, touch }: PartialApproval = JSON.parse(new TextDecoder().decode(fromBase64(fragment)));
  const requests: PendingRequest[] = [];
  for (const [tenant, id, expires] of names.slice(0, BATCH_MAX)) {
    const { pending } = await call<RequestDetails>("request", { tenant, id });
    if (!pending) return h("p", "warn", t("NOT_WAITING"));
    // A final approval's expiry depends on when it was begun. The link cannot make it later than this node allows.
    if (expires !== undefined && pending.approval_expires < pending.expires)
      pending.approval_expires = Math.min(expires, pending.approval_expires + CLOCK_MARGIN_MS);
    requests.push(pending);
  }
  const challenge = toBase64(
    await challengeOf(APPROVAL, await Promise.all(requests.map((request) => encodeVerdict(session, request)))),
  );
  const isSame = touch.assertions.every((item) => parseClientData(item).challenge === challenge);
  const statusArea = new StatusArea();
  return [
    h("p", isSame ? "warn" : "bad", t(isSame ? "readAgain" : "consolesDiffer")),
    requests.map((request) => h("article", "card pending", renderPending(request))),
    isSame && statusArea.button(t("approve"), "primary", () => approve(session, requests, statusArea, touch)),
    statusArea.element,
  ];
}

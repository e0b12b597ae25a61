// Lists the frozen scopes, and lifts their freezes. The signed intent is encoded from the freezes that are displayed.

import type { Quorum, Session } from "../api.js";
import { fromBase64, toBase64, utf8 } from "../bytes.js";
import { type Child, checkbox, checkboxField, definitionList, fill, h, redraw, StatusArea, userText } from "../dom.js";
import { formatDuration, formatTime, t } from "../i18n.js";
import { challengeOf, type PasskeyProof, parseClientData, send, sign } from "../passkey.js";
import { INTENT, newHeader, type UnfreezeOrder, unfreeze } from "../payloads.js";
import { withUnnotified } from "../stop-form.js";
import { badge, card, notice, time } from "../ui.js";
import {
  formatQuorums,
  IntentFields,
  openDialog,
  type PermittedClient,
  signingForm,
  usableClients,
  whoCan,
} from "./dialog.js";
import { scopeName } from "./health.js";
import { describeFreezes, type FrozenScope, precaution, type ShownFreeze } from "./origin.js";

/** An unfreeze request that is pending approval, or is approved and must be sent again. */
export interface PendingUnfreeze {
  order: UnfreezeOrder;
  state: string;
  missing: Quorum[];
  expires: number;
}

/** The data that a link carries from one console to the next. */
interface Handover {
  order: UnfreezeOrder;
  touch: PasskeyProof;
}

const title = (key: string) => t("opsUnfreezeQuestion", scopeName(key));

const effect = (key: string) => h("p", "", key ? t("opsUnfreezeKeyEffect", key) : t("opsUnfreezeAllEffect"));

const approvalNotice = ({ approvals, validity_ms }: PermittedClient): Child =>
  approvals.length > 0 && notice("info", t("opsNeedsApproval", formatQuorums(approvals), formatDuration(validity_ms)));

const namedIn = ({ lifts }: UnfreezeOrder, all: ShownFreeze[]): ShownFreeze[] =>
  all.filter(({ freeze }) => lifts.some(({ by, id }) => by === freeze.by && id === freeze.id));

/** A box that the user must tick if the freezes may have a serious cause. */
function precautionField(freezes: ShownFreeze[]): Child {
  const label = precaution(freezes);
  const box = checkbox();
  box.required = true;
  return label && h("div", "whole", checkboxField(label, box));
}

async function submit(payloads: Parameters<typeof send>[1], proof: PasskeyProof): Promise<void> {
  const { pending, not_told } = await send<{ pending: boolean; not_told: string[] }>("unfreeze", payloads, proof);
  history.replaceState(null, "", "#nodes");
  redraw(pending ? t("opsUnfreezeRequested") : withUnnotified(t("opsUnfrozen"), not_told));
}

/** Signs at this console. If more consoles must confirm, shows links to them instead of submitting. */
async function signHere(session: Session, order: UnfreezeOrder, status: StatusArea, earlier?: PasskeyProof) {
  const payloads = [unfreeze(session, order)];
  const touch = await sign(session, INTENT, payloads, earlier && [earlier.credential]);
  touch.assertions.unshift(...(earlier?.assertions ?? []));
  if (touch.assertions.length >= session.me.pages_needed) return submit(payloads, touch);
  const handover = toBase64(utf8(JSON.stringify({ order, touch } satisfies Handover)));
  const links = Object.entries(session.me.pages)
    .filter(([, origin]) => !touch.assertions.some((assertion) => parseClientData(assertion).origin === origin))
    .map(([node, origin]) =>
      h("a", { class: "button", href: `${origin}/#nodes/${handover}` }, t("opsConfirmAt", node)),
    );
  status.show("warn", t("opsConfirmElsewhere"), h("div", "row", links));
}

function openUnfreezeDialog(
  session: Session,
  { key, freezes }: FrozenScope,
  clients: [PermittedClient, ...PermittedClient[]],
) {
  const fields = new IntentFields(session, clients);
  const status = new StatusArea();
  const approvals = h("div", "");
  const showApprovals = () => fill(approvals, approvalNotice(fields.client));
  fields.clientSelect.onchange = showApprovals;
  const lifts = freezes.map(({ freeze: { by, id } }) => ({ by, id }));
  const order = () => ({ ...newHeader(session, fields.client, fields.note, fields.client.validity_ms), key, lifts });
  const inputs = [fields.render(), precautionField(freezes)];
  fill(
    openDialog(title(key)),
    effect(key),
    describeFreezes(session, freezes),
    showApprovals(),
    signingForm(status, inputs, t("opsUnfreezeScope", scopeName(key)), "primary", () =>
      signHere(session, order(), status),
    ),
  );
}

const orderDetails = (order: UnfreezeOrder): Child => [
  h("h3", "", t("opsUnfreezeRequest")),
  definitionList([
    [t("requestedBy"), t("opsClient", order.client)],
    [t("note"), order.note && userText(order.note)],
    [t("until"), time(order.until)],
  ]),
];

/** Sends an approved request again. The node has its full signature, so one console is enough. */
function openCompletionDialog(session: Session, { key, freezes }: FrozenScope, order: UnfreezeOrder) {
  const payloads = [unfreeze(session, order)];
  const named = namedIn(order, freezes);
  const complete = async () => submit(payloads, await sign(session, INTENT, payloads));
  fill(
    openDialog(title(key)),
    effect(key),
    describeFreezes(session, named),
    orderDetails(order),
    signingForm(new StatusArea(), [precautionField(named)], t("opsUnfreezeScope", scopeName(key)), "primary", complete),
  );
}

function button(label: string, style: string, onClick: () => void): HTMLElement {
  const element = h("button", { type: "button", class: style }, label);
  element.onclick = onClick;
  return element;
}

function pendingNotice(
  session: Session,
  scope: FrozenScope,
  { order, state, missing, expires }: PendingUnfreeze,
): Child {
  const link = h("a", { href: `#request/${order.tenant}/${order.id}` }, t("opsViewRequest"));
  if (state === "waiting")
    return notice("info", t("opsAwaitsApproval", formatQuorums(missing), formatTime(expires)), " ", link);
  const isMine = session.me.clients.some(({ id }) => id === order.client);
  const complete = button(t("opsComplete"), "primary", () => openCompletionDialog(session, scope, order));
  return [
    notice("info", t("opsApproved", order.client, formatTime(expires)), " ", link),
    isMine && h("div", "row", complete),
  ];
}

export function frozenCard(session: Session, scope: FrozenScope, allPending: PendingUnfreeze[]): HTMLElement {
  const { key, freezes, authority } = scope;
  const pending = allPending.filter(({ order, state }) => order.key === key && ["waiting", "approved"].includes(state));
  const [first, ...others] = usableClients(authority);
  // Another client's request does not stop this user, whose client may need no approvals.
  const isRequested = pending.some(
    ({ order }) => order.client === first?.id && namedIn(order, freezes).length === freezes.length,
  );
  const open = () => first && openUnfreezeDialog(session, scope, [first, ...others]);
  const element = card(
    [
      [badge("bad", t("opsFrozenBadge")), " ", key || t("opsChooseCluster")],
      first && !isRequested && button(t("opsUnfreeze"), "", open),
    ],
    describeFreezes(session, freezes),
    pending.map((request) => pendingNotice(session, scope, request)),
    !first && h("div", "who-can soft", whoCan(session, authority, "Unfreeze")),
  );
  element.classList.add("frozen");
  return element;
}

/** Reads a link from another console, which may be compromised. Every value must have the type that is displayed. */
function readHandover(text: string): Handover | null {
  try {
    const { order, touch }: Handover = JSON.parse(new TextDecoder().decode(fromBase64(text)));
    const isValid =
      [order.id, order.note, touch.credential].every((value) => typeof value === "string") &&
      [order.from, order.until, order.min_bundle].every((value) => value >= 0 && Number.isSafeInteger(value)) &&
      order.lifts.every(({ by, id }) => by && id) &&
      formatTime(order.until) &&
      touch.assertions.map(parseClientData).length > 0;
    return isValid ? { order, touch } : null;
  } catch {
    return null;
  }
}

/** The confirmation at a further console. It shows this node's own record of the freezes that the intent names. */
export async function confirmHandover(session: Session, all: FrozenScope[], text: string): Promise<Child> {
  const back = h("a", { class: "button", href: "#nodes" }, t("opsBack"));
  const refuse = (message: string) => [h("div", { class: "notice bad", role: "alert" }, message), back];
  const handover = readHandover(text);
  if (!handover) return refuse(t("opsLinkDamaged"));
  const { order, touch } = handover;
  const scope = all.find(({ key }) => key === order.key);
  const named = namedIn(order, scope?.freezes ?? []);
  if (!scope || named.length === 0 || named.length !== order.lifts.length) return refuse(t("opsLinkOutdated"));
  const client = usableClients(scope.authority).find(
    ({ id, tenant }) => id === order.client && tenant === order.tenant,
  );
  if (!client) return [card(title(scope.key), whoCan(session, scope.authority, "Unfreeze")), back];
  const challenge = toBase64(await challengeOf(INTENT, [unfreeze(session, order)]));
  const earlier = touch.assertions.map(parseClientData);
  if (earlier.some((data) => data.challenge !== challenge)) return refuse(t("opsLinkForged"));
  if (earlier.some(({ origin }) => origin === location.origin)) return refuse(t("opsLinkSameConsole"));
  const status = new StatusArea();
  const label = t("opsUnfreezeScope", scopeName(scope.key));
  return card(
    title(scope.key),
    notice("info", t("opsConfirmHere", session.node)),
    effect(scope.key),
    describeFreezes(session, named),
    orderDetails(order),
    approvalNotice(client),
    signingForm(status, [precautionField(named)], label, "primary", () => signHere(session, order, status, touch)),
  );
}

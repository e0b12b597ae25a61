// The form for the two actions that stop something without a quorum: a freeze and a veto.

import type { Client, Session } from "./api.js";
import type { Bytes } from "./bytes.js";
import { type Child, dropdown, field, h, redraw, StatusArea } from "./dom.js";
import { formatList, t } from "./i18n.js";
import { send, sign } from "./passkey.js";
import { INTENT } from "./payloads.js";

/** Adds the nodes that have not yet received an action to its success message. */
export const withUnnotified = (notice: string, nodes: string[]): string =>
  nodes.length > 0 ? `${notice} ${t("notNotified", formatList(nodes))}` : notice;

/** A form that submits a freeze or a veto on behalf of a client that the user operates. */
export function freezeOrVetoForm(
  session: Session,
  inputs: Child[],
  label: string,
  notice: string,
  intent: (client: Client) => Bytes,
): Child {
  const { clients } = session.me;
  if (clients.length === 0) return h("p", "soft", t("operatorsOnly"));
  const statusArea = new StatusArea();
  const clientSelect = dropdown(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`]));
  const stop = async () => {
    const payloads = clients.filter(({ id }) => id === clientSelect.value).map(intent);
    const { not_told } = await send<{ not_told: string[] }>("stop", payloads, await sign(session, INTENT, payloads));
    redraw(withUnnotified(notice, not_told));
  };
  return [statusArea.form([inputs, field(t("onBehalfOf"), clientSelect)], label, "danger", stop), statusArea.element];
}

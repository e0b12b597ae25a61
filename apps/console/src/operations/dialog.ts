// A modal dialog for confirming a freeze or an unfreeze, and the parts that both confirmations have.

import type { Client, Quorum, Session } from "../api.js";
import { utf8 } from "../bytes.js";
import { bulletList, type Child, dropdown, field, h, type StatusArea } from "../dom.js";
import { formatList, t } from "../i18n.js";
import { NOTE_MAX_BYTES, noteOf } from "../payloads.js";

/** A client that the policy permits an action. `validity_ms` is the longest validity of its intent. */
export type PermittedClient = Client & { mine: boolean; operators: string[]; approvals: Quorum[]; validity_ms: number };

/** Who may take an action. `by_passkey` is false if the bundle's edition accepts no passkey for it. */
export interface Authority {
  clients: PermittedClient[];
  by_passkey: boolean;
}

/** The permitted clients that the user can sign for. Those that need no approvals come first. */
export const usableClients = ({ clients, by_passkey }: Authority): PermittedClient[] =>
  clients.filter(({ mine }) => mine && by_passkey).sort((a, b) => a.approvals.length - b.approvals.length);

export const formatQuorums = (all: Quorum[]): string =>
  formatList(all.map(({ group, persons }) => t("quorum", persons, group)));

/** Says why the user cannot take an action, and who can. */
export function whoCan(session: Session, { clients, by_passkey }: Authority, action: "Freeze" | "Unfreeze"): Child {
  const own = session.me.clients.map(({ id }) => id);
  const reason = own.length > 0 ? t(`opsMayNot${action}`, formatList(own)) : t(`opsNoClientTo${action}`);
  const describe = ({ id, operators }: PermittedClient) =>
    operators.length > 0 && by_passkey ? t("opsOperatedBy", formatList(operators), id) : t("opsByCommand", id);
  return [
    h("p", "", by_passkey ? reason : t("opsNeedsEdition")),
    h("p", "", t(clients.length > 0 ? "opsWhoCan" : "opsNobodyCan")),
    bulletList(clients.map(describe)),
  ];
}

/** Opens a dialog, and returns the element for its content. The screen does not refresh while it is open. */
export function openDialog(title: string): HTMLElement {
  const main = document.getElementById("main") as HTMLElement;
  const close = h("button", { type: "button", class: "small" }, t("opsClose"));
  const body = h("div", "");
  const heading = h("h2", { id: "dialog-title" }, title);
  const dialog = h(
    "dialog",
    { class: "card", "aria-labelledby": heading.id },
    h("div", "card-head", heading, close),
    body,
  );
  close.onclick = () => dialog.close();
  dialog.onclose = () => {
    dialog.remove();
    main.removeAttribute("data-in-use");
  };
  main.setAttribute("data-in-use", "");
  main.append(dialog);
  dialog.showModal();
  return body;
}

/** The choice of a client, if there is more than one, and the note. */
export class IntentFields {
  readonly clientSelect: HTMLSelectElement;
  private readonly noteInput = h("input", { autocomplete: "off" });

  constructor(
    session: Session,
    private readonly clients: [PermittedClient, ...PermittedClient[]],
  ) {
    this.clientSelect = dropdown(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`]));
    this.noteInput.oninput = () => {
      const fits = utf8(noteOf(session.me.person, this.note)).length <= NOTE_MAX_BYTES;
      this.noteInput.setCustomValidity(fits ? "" : t("opsNoteTooLong"));
    };
  }

  get client(): PermittedClient {
    return this.clients[this.clientSelect.selectedIndex] ?? this.clients[0];
  }

  /** Nodes refuse a note with control characters, such as a pasted tab. */
  get note(): string {
    return this.noteInput.value.replace(/\p{Cc}/gu, " ").trim();
  }

  render(): Child {
    return [
      field(t("opsNoteField"), this.noteInput, "wide"),
      this.clients.length > 1
        ? field(t("onBehalfOf"), this.clientSelect, "wide")
        : h("p", "soft whole", t("opsSignsFor", this.client.id)),
    ];
  }
}

/** A form whose one button signs, above the result. */
export const signingForm = (status: StatusArea, ...form: Parameters<StatusArea["form"]>): Child => [
  status.form(...form),
  status.element,
];

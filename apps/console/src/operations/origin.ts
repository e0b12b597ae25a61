// Describes the freezes of one scope: who asked for each, when, and why.

import type { Session } from "../api.js";
import { type Child, code, definitionList, h, userText } from "../dom.js";
import { formatList, t } from "../i18n.js";
import { noteOf } from "../payloads.js";
import { notice, time } from "../ui.js";
import type { Authority } from "./dialog.js";
import { type Freeze, formatAge } from "./health.js";

/** Only the node that imposed a freeze knows its origin. It is `hidden` if the client belongs to another tenant. */
interface Origin {
  hidden?: true;
  client?: string;
  person?: string | null;
  note?: string;
}

export interface ShownFreeze {
  freeze: Freeze;
  origin: Origin | null;
}

export interface FrozenScope {
  key: string;
  freezes: ShownFreeze[];
  authority: Authority;
}

/** How the reconciler's notes begin (tools/reconciler/src/freeze.rs). */
const RECONCILER_PREFIX = "reconcile: ";

/** The freezes that came from one request. Each node that received it imposed its own, with the same ID. */
type Request = { first: Freeze; nodes: string[]; origin: Origin | null };

function byRequest(all: ShownFreeze[]): Request[] {
  const requests = new Map<string, Request>();
  for (const { freeze, origin } of all) {
    const known = requests.get(freeze.id);
    const nodes = [...(known?.nodes ?? []), freeze.by];
    requests.set(freeze.id, { first: known?.first ?? freeze, nodes, origin: known?.origin ?? origin });
  }
  return [...requests.values()];
}

const isFromReconciler = ({ origin }: Request): boolean => origin?.note?.startsWith(RECONCILER_PREFIX) ?? false;

/** The statement to confirm before unfreezing: that a theft was ruled out, or that a note was read elsewhere. */
export function precaution(all: ShownFreeze[]): string | null {
  const requests = byRequest(all);
  if (requests.some(isFromReconciler)) return t("opsConfirmReconciler");
  return requests.some(({ origin }) => origin?.note === undefined) ? t("opsConfirmUnknown") : null;
}

export const consoleLink = (session: Session, node: string, label: string): Child =>
  Object.hasOwn(session.me.pages, node) && h("a", { href: `${session.me.pages[node]}/#nodes` }, label);

/** The user's own words, without the part that the console adds. */
export function noteText(note: string, person?: string | null): string {
  const added = noteOf(person ?? "");
  return person && note.startsWith(added) ? note.slice(added.length).replace(/^: /, "") : note;
}

function unknownOrigin(session: Session, { nodes, origin }: Request): Child {
  if (origin?.hidden) return notice("warn", t("opsOriginHidden"));
  if (nodes.includes(session.node)) return notice("warn", t("opsOriginLost"));
  const links = nodes.map((node) => [" ", consoleLink(session, node, t("opsOpenConsoleOf", node))]);
  return notice("warn", t("opsOriginElsewhere", formatList(nodes)), links);
}

function describe(session: Session, request: Request): Child {
  const { client, person, note } = request.origin ?? {};
  const text = noteText(note ?? "", person);
  return h(
    "div",
    "freeze-request",
    isFromReconciler(request) && notice("bad", h("strong", "", t("opsReconcilerTitle")), " ", t("opsReconcilerAdvice")),
    note === undefined && unknownOrigin(session, request),
    definitionList([
      [t("requestedBy"), client && (person ? t("opsOperatedBy", person, client) : t("opsClient", client))],
      [t("note"), text && userText(text)],
      [t("opsSince"), [time(request.first.at), h("span", "soft", ` · ${formatAge(request.first.at)}`)]],
      [t("opsImposedBy"), formatList(request.nodes)],
      [t("opsFreezeId"), code(request.first.id)],
    ]),
  );
}

export const describeFreezes = (session: Session, all: ShownFreeze[]): Child =>
  byRequest(all).map((request) => describe(session, request));

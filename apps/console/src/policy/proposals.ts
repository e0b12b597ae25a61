// Proposed bundles, which can still be vetoed.

import type { Proposal, Session } from "../api.js";
import { type Child, h } from "../dom.js";
import { formatRelative, formatTime, t } from "../i18n.js";
import { veto } from "../payloads.js";
import { freezeOrVetoForm } from "../stop-form.js";
import { badge, card, hint, notice } from "../ui.js";
import { renderChanges } from "./changes.js";

function renderHidden({ count, permissive, addresses, revokes }: Proposal["hidden"]): Child {
  const facts = [
    t("hiddenPermissive", permissive),
    addresses > 0 && t("hiddenAddresses", addresses),
    revokes && t("hiddenRevokes"),
  ];
  return notice(
    permissive > 0 ? "warn" : "info",
    h("strong", "", t("hiddenChanges", count)),
    facts.map((fact) => fact && h("p", "", fact)),
    t("hiddenAdvice"),
  );
}

function renderProposal(session: Session, proposal: Proposal): Child {
  const { version, due, state, changes, hidden } = proposal;
  const isTimed = state === "waiting" || state === "scheduled";
  const title = isTimed ? t("proposal", version, formatTime(due)) : t("proposalOverdue", version);
  const form = freezeOrVetoForm(session, [], t("veto"), t("youVetoed"), (client) => veto(session, client, proposal));
  return card(
    [title, isTimed && badge("info", formatRelative(due))],
    (changes.length > 0 || hidden.count === 0) && renderChanges(changes),
    hidden.count > 0 && renderHidden(hidden),
    h("div", "policy-actions", hint(t("vetoHelp")), form),
  );
}

export const renderProposals = (session: Session, all: Proposal[]): Child =>
  all.map((proposal) => renderProposal(session, proposal));

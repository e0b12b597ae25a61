// Proposed bundles, which can still be vetoed.

import type { Proposal, Session } from "../api.js";
import { type Child, h } from "../dom.js";
import { formatRelative, formatTime, t } from "../i18n.js";
import { veto } from "../payloads.js";
import { freezeOrVetoForm } from "../stop-form.js";
import { badge, card, hint } from "../ui.js";
import { renderChanges } from "./changes.js";

function renderProposal(session: Session, proposal: Proposal): Child {
  const { version, due, state, changes } = proposal;
  const isTimed = state === "waiting" || state === "scheduled";
  const title = isTimed ? t("proposal", version, formatTime(due)) : t("proposalOverdue", version);
  const form = freezeOrVetoForm(session, [], t("veto"), t("youVetoed"), (client) => veto(session, client, proposal));
  return card(
    [title, isTimed && badge("info", formatRelative(due))],
    renderChanges(changes),
    h("div", "policy-actions", hint(t("vetoHelp")), form),
  );
}

export const renderProposals = (session: Session, all: Proposal[]): Child =>
  all.map((proposal) => renderProposal(session, proposal));

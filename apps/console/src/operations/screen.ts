// The Operations screen: the verdict, freezes, the nodes, and the serving node's own machine.

import { call, type Proposal, type Session } from "../api.js";
import { bulletList, type Child, collapsible, h, table } from "../dom.js";
import { t, tryTranslate } from "../i18n.js";
import { renderProposals } from "../policy/proposals.js";
import { badge, card, hint, notice, timeWithAge } from "../ui.js";
import { openFreezeDialog } from "./freeze.js";
import {
  expiryTitle,
  type Finding,
  findingTitle,
  formatAge,
  type Health,
  isCritical,
  type NodeStatus,
  nodeWord,
  outages,
  verdict,
} from "./health.js";
import { type Machine, machineCards } from "./machine.js";
import { consoleLink, type FrozenScope } from "./origin.js";
import { confirmHandover, frozenCard, type PendingUnfreeze } from "./unfreeze.js";

type Operations = Machine & {
  health: Health;
  frozen: FrozenScope[];
  unfreezes: PendingUnfreeze[];
  proposals: Proposal[];
};

/** Offsets below this are measurement noise. Nodes refuse each other's messages from five seconds. */
const CLOCK_NOISE_MS = 500;
const CLOCK_WARNING_MS = 2_000;

const renderFinding = (finding: Finding): Child => [
  h("strong", "", findingTitle(finding)),
  h("div", "", tryTranslate(`remedy ${finding.kind}`) ?? t("remedy other")),
  finding.text && collapsible(t("opsNodeMessage"), h("div", { lang: "en" }, finding.text)),
];

function verdictNotices(health: Health): Child {
  const problems = [...outages(health), ...health.findings.filter(isCritical).map(renderFinding)];
  const warnings = health.findings.filter((finding) => !isCritical(finding)).map(renderFinding);
  const isHealthy = verdict(health) !== "bad";
  return [
    notice(
      isHealthy ? "good" : "bad",
      h("div", "verdict", t(isHealthy ? "healthy" : "attention")),
      bulletList(problems),
    ),
    warnings.length > 0 && notice("warn", bulletList(warnings)),
  ];
}

function freezeCard(session: Session, { health, frozen }: Operations): HTMLElement {
  const isOperator = session.me.clients.length > 0;
  const button = h(
    "button",
    { type: "button", class: isOperator ? "danger" : "" },
    t(isOperator ? "opsFreezeOpen" : "opsWhoCanFreeze"),
  );
  button.onclick = () => openFreezeDialog(session);
  const unlisted = new Set(health.freezes.map(({ key }) => key)).size - frozen.length;
  return card(
    [t("opsEmergencyStop"), button],
    h(
      "p",
      "soft",
      frozen.length === 0 && [t("opsNothingFrozen"), t("sentenceGap")],
      t(isOperator ? "opsFreezeHelp" : "opsNoClientToFreeze"),
    ),
    unlisted > 0 && notice("warn", t("opsMoreFrozen", unlisted)),
  );
}

function clock(offsetMs: number | null | undefined): Child {
  if (typeof offsetMs !== "number") return t("opsUnknown");
  const size = Math.abs(offsetMs);
  if (size < CLOCK_NOISE_MS) return t("opsInSync");
  const text = t(offsetMs > 0 ? "opsClockAhead" : "opsClockBehind", (size / 1_000).toFixed(1));
  return size < CLOCK_WARNING_MS ? text : badge("warn", text);
}

function nodeRow(session: Session, node: NodeStatus): Child[] {
  const isThis = node.name === session.node;
  const isKnown = isThis || typeof node.edition === "number";
  return [
    [
      h("strong", "", (!isThis && consoleLink(session, node.name, node.name)) || node.name),
      hint(nodeWord(node.role), isThis && ` · ${t("opsThisNode")}`),
    ],
    badge(node.state === "well" ? "good" : "bad", nodeWord(node.state)),
    node.version ??
      (isKnown
        ? [h("span", "soft", t("opsVersionElsewhere")), hint(t("opsSupportsEdition", node.edition ?? ""))]
        : t("opsUnknown")),
    node.started
      ? h("span", "soft", t("opsStarted", formatAge(node.started)))
      : node.heard
        ? formatAge(node.heard)
        : t("opsNoContact"),
    node.bundle === null ? t(isKnown ? "opsOtherBundle" : "opsUnknown") : t("opsVersionOf", node.bundle),
    isThis ? h("span", "soft", t("opsReference")) : clock(node.clock_ms),
  ];
}

const nodesCard = (session: Session, { nodes }: Health): HTMLElement =>
  card(
    t("opsNodes"),
    h(
      "div",
      "node-list",
      table(
        [t("opsNode"), t("state"), t("opsSoftware"), t("opsLastContact"), t("rules"), t("opsClock")],
        nodes.map((node) => nodeRow(session, node)),
      ),
    ),
    hint(t("opsSeenFrom", session.node)),
  );

const expiriesCard = ({ ends }: Health): Child =>
  ends.length > 0 &&
  card(
    t("opsExpiring"),
    table(
      [t("opsItem"), [t("opsDue"), "number"]],
      ends.map((end) => [expiryTitle(end), timeWithAge(end.at)]),
      true,
    ),
  );

function machineHeading(session: Session): Child {
  const others = Object.keys(session.me.pages).filter((node) => node !== session.node);
  const links = others.map((node, index) => [index > 0 && t("comma"), consoleLink(session, node, node)]);
  return [
    h("h2", "", t("opsMachine", session.node)),
    h(
      "p",
      "soft machine-scope",
      t("opsMachineScope"),
      others.length > 0 && [t("sentenceGap"), t("opsOtherConsoles"), links],
    ),
  ];
}

/** `handover` is set if another console has sent the user here to confirm an unfreeze. */
export async function nodes(session: Session, handover: string, idle: boolean): Promise<Child> {
  const status = await call<Operations>("operations", {}, idle);
  if (handover) return confirmHandover(session, status.frozen, handover);
  return [
    verdictNotices(status.health),
    status.frozen.map((scope) => frozenCard(session, scope, status.unfreezes)),
    freezeCard(session, status),
    renderProposals(session, status.proposals),
    nodesCard(session, status.health),
    expiriesCard(status.health),
    machineHeading(session),
    machineCards(status),
  ];
}

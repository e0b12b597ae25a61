// The "Nodes" screen: cluster health, upcoming expiries, freezes and vetoes.

import { type Change, type Client, call, type Proposal, type Session } from "../api.js";
import type { Bytes } from "../bytes.js";
import { bulletList, type Child, dropdown, field, h, redraw, StatusArea, table } from "../dom.js";
import { formatList, formatTime, t, tryTranslate } from "../i18n.js";
import { send, sign } from "../passkey.js";
import { freeze, INTENT, veto } from "../payloads.js";

/** A condition that needs attention. `text` is absent if it would name something that the user may not see. */
interface Finding {
  kind: string;
  severity: string;
  date_ms: number | null;
  text: string | null;
}

const renderFinding = ({ kind, date_ms, text }: Finding): Child => [
  h("strong", "", tryTranslate(`finding ${kind}`) ?? kind, date_ms ? ` (${formatTime(date_ms)})` : ""),
  text ? h("div", { lang: "en" }, text) : h("div", "", t("seeStatus")),
];

interface Status {
  nodes: { name: string; role: string; state: string }[];
  findings: Finding[];
  freezes: { key: string; at: number; by: string }[];
  ends: { at: number; what: string; name: string }[];
  keys: { name: string; tenant: string }[];
  proposals: Proposal[];
}

export const renderChanges = (all: Change[]): Child =>
  bulletList(
    all.map(({ looser, file, item, words }) => [
      h("span", `badge ${looser ? "warn" : "good"}`, t(looser ? "permissive" : "restrictive")),
      ` ${file} ${item}: ${words}`,
      file === "bundle.toml" && item === "ecdsa_engine" && h("div", "warn", t("engineSwitch")),
    ]),
  );

/** A form that submits a freeze or a veto on behalf of a client that the user operates. */
function freezeOrVetoForm(
  session: Session,
  inputs: Child[],
  label: string,
  notice: string,
  intent: (client: Client) => Bytes,
): Child {
  const { clients } = session.me;
  if (clients.length === 0) return h("p", "soft", t("operatorsOnly"));
  const [statusArea, clientSelect] = [
    new StatusArea(),
    dropdown(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`])),
  ];
  const stop = async () => {
    const payloads = clients.filter(({ id }) => id === clientSelect.value).map(intent);
    const { not_told } = await send<{ not_told: string[] }>("stop", payloads, await sign(session, INTENT, payloads));
    redraw(not_told.length > 0 ? `${notice} ${t("notNotified", formatList(not_told))}` : notice);
  };
  return [statusArea.form([inputs, field(t("onBehalfOf"), clientSelect)], label, "danger", stop), statusArea.element];
}

export const renderProposals = (session: Session, all: Proposal[]): Child =>
  all.map((item) =>
    h(
      "section",
      "card",
      h("h2", "", t("proposal", item.version, formatTime(item.due))),
      renderChanges(item.changes),
      freezeOrVetoForm(session, [], t("veto"), t("youVetoed"), (client) => veto(session, client, item)),
    ),
  );

export async function nodes(session: Session, idle: boolean): Promise<Child> {
  const status = await call<Status>("nodes", {}, idle);
  const state = (value: string) => tryTranslate(`node ${value}`) ?? value;
  const problems = [
    ...status.freezes.map(({ key, at, by }) => t("isFrozen", key || t("everything"), by, formatTime(at))),
    ...status.nodes.filter((node) => node.state !== "well").map((node) => `${node.name}: ${state(node.state)}`),
    ...status.findings.filter(({ severity }) => severity !== "warning").map(renderFinding),
  ];
  const warnings = status.findings.filter(({ severity }) => severity === "warning").map(renderFinding);
  const key = dropdown([
    ...status.keys.map(({ name, tenant }): [string, string] => [name, `${name} (${tenant})`]),
    ["", t("everything")],
  ]);
  const rows = status.nodes.map((node) => [
    node.name,
    state(node.role),
    h("span", `badge ${node.state === "well" ? "good" : "bad"}`, state(node.state)),
  ]);
  return [
    h(
      "div",
      problems.length > 0 ? "bad" : "good",
      h("p", "verdict", t(problems.length > 0 ? "attention" : "healthy")),
      bulletList(problems),
    ),
    warnings.length > 0 && h("div", "warn", bulletList(warnings)),
    h("h2", "", t("expiring")),
    bulletList(
      status.ends.map(({ at, what, name }) => `${formatTime(at)}: ${tryTranslate(`end ${what}`, name) ?? what}`),
    ) || h("p", "soft", t("nothingExpiring")),
    h("h2", "", t("seenFrom", session.node)),
    table([t("node"), t("role"), t("state")], rows, true),
    h(
      "section",
      "card",
      h("h2", "", t("freeze")),
      h("p", "", t("freezeHelp")),
      freezeOrVetoForm(session, [field(t("scope"), key)], t("freeze"), t("youFroze"), (client) =>
        freeze(session, client, key.value),
      ),
    ),
    renderProposals(session, status.proposals),
  ];
}

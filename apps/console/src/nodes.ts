// "Nodes": the verdict first, what runs out, and the two ways to stop something.

import { type Change, type Client, call, type Proposal, type Session } from "./api.js";
import type { Bytes } from "./bytes.js";
import { type Child, choice, field, h, items, Outcome, redraw, table } from "./dom.js";
import { send, sign } from "./passkey.js";
import { freeze, INTENT, veto } from "./statements.js";
import { known, list, t, time } from "./words.js";

interface Status {
  nodes: { name: string; role: string; state: string }[];
  troubles: string[];
  freezes: { key: string; at: number; by: string }[];
  ends: { at: number; what: string; name: string }[];
  keys: { name: string; tenant: string }[];
  proposals: Proposal[];
}

export const changes = (all: Change[]): Child =>
  items(
    all.map(({ looser, file, item, words }) => [
      h("span", `badge ${looser ? "warn" : "good"}`, t(looser ? "loosens" : "tightens")),
      ` ${file} ${item}: ${words}`,
    ]),
  );

/** A form that stops something in the name of a client that the person operates. */
function stopping(
  session: Session,
  inputs: Child[],
  label: string,
  done: string,
  intent: (client: Client) => Bytes,
): Child {
  const { clients } = session.me;
  if (clients.length === 0) return h("p", "soft", t("operatorsOnly"));
  const [outcome, who] = [new Outcome(), choice(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`]))];
  const stop = async () => {
    const payloads = clients.filter(({ id }) => id === who.value).map(intent);
    const { not_told } = await send<{ not_told: string[] }>("stop", payloads, await sign(session, INTENT, payloads));
    redraw(not_told.length > 0 ? `${done} ${t("notTold", list(not_told))}` : done);
  };
  return [outcome.form([inputs, field(t("inNameOf"), who)], label, "danger", stop), outcome.element];
}

export const proposals = (session: Session, all: Proposal[]): Child =>
  all.map((one) =>
    h(
      "section",
      "card",
      h("h2", "", t("proposal", one.version, time(one.due))),
      changes(one.changes),
      stopping(session, [], t("veto"), t("youVetoed"), (client) => veto(session, client, one)),
    ),
  );

export async function nodes(session: Session, idle: boolean): Promise<Child> {
  const status = await call<Status>("nodes", {}, idle);
  const state = (word: string) => known(`node ${word}`) ?? word;
  const troubles = [
    ...status.freezes.map(({ key, at, by }) => t("isFrozen", key || t("everything"), by, time(at))),
    ...status.nodes.filter((node) => node.state !== "well").map((node) => `${node.name}: ${state(node.state)}`),
    ...status.troubles.map((trouble) => known(`trouble ${trouble}`) ?? trouble),
  ];
  const key = choice([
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
      troubles.length > 0 ? "bad" : "good",
      h("p", "verdict", t(troubles.length > 0 ? "attention" : "allWell")),
      items(troubles),
    ),
    h("h2", "", t("runsOut")),
    items(status.ends.map(({ at, what, name }) => `${time(at)}: ${known(`end ${what}`, name) ?? what}`)) ||
      h("p", "soft", t("nothingRunsOut")),
    h("h2", "", t("seenFrom", session.node)),
    table([t("node"), t("role"), t("state")], rows, true),
    h(
      "section",
      "card",
      h("h2", "", t("freeze")),
      h("p", "", t("freezeMeans")),
      stopping(session, [field(t("what"), key)], t("freeze"), t("youFroze"), (client) =>
        freeze(session, client, key.value),
      ),
    ),
    proposals(session, status.proposals),
  ];
}

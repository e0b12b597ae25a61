import { call } from "./api.js";
import { choice, field, h, items, Outcome, redraw, table } from "./dom.js";
import { send, sign } from "./passkey.js";
import { freeze, INTENT, veto } from "./statements.js";
import { known, list, t, time } from "./words.js";
export const changes = (all) => items(all.map(({ looser, file, item, words }) => [
    h("span", `badge ${looser ? "warn" : "good"}`, t(looser ? "loosens" : "tightens")),
    ` ${file} ${item}: ${words}`,
]));
function stopping(session, inputs, label, done, intent) {
    const { clients } = session.me;
    if (clients.length === 0)
        return h("p", "soft", t("operatorsOnly"));
    const [outcome, who] = [new Outcome(), choice(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`]))];
    const stop = async () => {
        const payloads = clients.filter(({ id }) => id === who.value).map(intent);
        const { not_told } = await send("stop", payloads, await sign(session, INTENT, payloads));
        redraw(not_told.length > 0 ? `${done} ${t("notTold", list(not_told))}` : done);
    };
    return [outcome.form([inputs, field(t("inNameOf"), who)], label, "danger", stop), outcome.element];
}
export const proposals = (session, all) => all.map((one) => h("section", "card", h("h2", "", t("proposal", one.version, time(one.due))), changes(one.changes), stopping(session, [], t("veto"), t("youVetoed"), (client) => veto(session, client, one))));
export async function nodes(session, idle) {
    const status = await call("nodes", {}, idle);
    const state = (word) => known(`node ${word}`) ?? word;
    const troubles = [
        ...status.freezes.map(({ key, at, by }) => t("isFrozen", key || t("everything"), by, time(at))),
        ...status.nodes.filter((node) => node.state !== "well").map((node) => `${node.name}: ${state(node.state)}`),
        ...status.troubles.map((trouble) => known(`trouble ${trouble}`) ?? trouble),
    ];
    const key = choice([
        ...status.keys.map(({ name, tenant }) => [name, `${name} (${tenant})`]),
        ["", t("everything")],
    ]);
    const rows = status.nodes.map((node) => [
        node.name,
        state(node.role),
        h("span", `badge ${node.state === "well" ? "good" : "bad"}`, state(node.state)),
    ]);
    return [
        h("div", troubles.length > 0 ? "bad" : "good", h("p", "verdict", t(troubles.length > 0 ? "attention" : "allWell")), items(troubles)),
        h("h2", "", t("runsOut")),
        items(status.ends.map(({ at, what, name }) => `${time(at)}: ${known(`end ${what}`, name) ?? what}`)) ||
            h("p", "soft", t("nothingRunsOut")),
        h("h2", "", t("seenFrom", session.node)),
        table([t("node"), t("role"), t("state")], rows, true),
        h("section", "card", h("h2", "", t("freeze")), h("p", "", t("freezeMeans")), stopping(session, [field(t("what"), key)], t("freeze"), t("youFroze"), (client) => freeze(session, client, key.value))),
        proposals(session, status.proposals),
    ];
}

import { call, hello } from "./api.js";
import { contentDigest, utf8 } from "./bytes.js";
import { checkbox, code, field, fill, h, Outcome, pre, redraw, tick } from "./dom.js";
import { ask, create } from "./passkey.js";
import { LOGIN } from "./statements.js";
import { t } from "./words.js";
export function login(place) {
    const outcome = new Outcome();
    const enter = async (trial) => {
        const { challenge } = await hello();
        await call("login", { challenge, touch: await ask(place, await contentDigest(LOGIN, utf8(challenge)), [], trial) });
        redraw();
    };
    const isTrial = place.trial.length > 0;
    const trials = place.trial.map((person, index) => outcome.button(t("tryAs", person), index === 0 ? "primary" : "", () => enter(person)));
    return h("div", "card", isTrial && [h("p", "", t("trialMeans")), h("div", "row", trials)], h("p", "", t("loginMeans")), h("div", "row", outcome.button(t("loginWithPasskey"), isTrial ? "" : "primary", () => enter()), h("a", { href: "#enrol" }, t("enrol"))), outcome.element);
}
export function enrol(place) {
    const [outcome, result] = [new Outcome(), h("div", "")];
    const person = h("input", {
        required: "",
        pattern: "[A-Za-z0-9._\\-]{1,64}",
        autocapitalize: "none",
        value: place.me?.person ?? "",
    });
    const [label, admin] = [h("input", { required: "", maxlength: "64" }), checkbox()];
    const make = async () => {
        const made = {
            ...(await create(place, person.value)),
            person: person.value,
            label: label.value,
            admin: admin.checked,
        };
        const { entry, words } = await call("enrol", made);
        const copy = outcome.button(t("copy"), "", () => navigator.clipboard.writeText(entry).then(() => outcome.say("good", t("copied"))));
        fill(result, h("p", "", t("sendEntry")), pre(entry), copy, h("p", "", t("tellWords")), h("p", "verdict", code(words)));
        outcome.say("good", t("passkeyMade"));
    };
    const inputs = [
        field(t("yourName"), person, "wide"),
        field(t("whichDevice"), label, "wide"),
        tick(t("iAmAdmin"), admin),
    ];
    return h("div", "card", h("p", "", t("enrolMeans")), outcome.form(inputs, t("makePasskey"), "primary", make), outcome.element, result);
}

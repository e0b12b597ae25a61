import { activity } from "./activity.js";
import { call, hello } from "./api.js";
import { fill, h, Outcome, redraw } from "./dom.js";
import { enrol, login } from "./entrance.js";
import { nodes } from "./nodes.js";
import { reports } from "./reports.js";
import { request } from "./request.js";
import { rules } from "./rules.js";
import { confirm, waiting } from "./waiting.js";
import { language, locale, t, why } from "./words.js";
const SCREENS = ["waiting", "activity", "reports", "rules", "nodes", "request", "confirm", "enrol"];
const LIVE = ["waiting", "request", "nodes"];
const REFRESH_MS = 3_000;
const [head, main] = ["head", "main"].map((id) => document.getElementById(id));
let [turn, timer, drawn] = [0, 0, ""];
function header(place, screen) {
    const { me } = place;
    const outcome = new Outcome();
    const tabs = SCREENS.slice(0, 5).filter((name) => me && (name === "rules" || name === "nodes" ? me[name] : true));
    const other = outcome.button(language === "zh" ? "English" : "中文", "small", async () => {
        localStorage.setItem("language", language === "zh" ? "en" : "zh");
        location.reload();
    });
    other.lang = language === "zh" ? "en" : "zh-Hans";
    const leave = outcome.button(t("logout"), "small", () => call("logout").then(() => redraw()));
    return [
        h("div", "", h("img", { src: "/icon.svg", alt: "" }), h("strong", "", "Tigertally"), h("span", "soft", ` ${place.cluster} · ${place.node}`)),
        me &&
            h("nav", "", tabs.map((name) => h("a", { href: `#${name}`, ...(name === screen ? { "aria-current": "page" } : {}) }, t(name)))),
        h("div", "row", me?.person, me?.trial && h("span", "badge warn", t("trial")), other, me && leave, outcome.element),
    ];
}
function content(screen, place, [first = "", second = ""], idle) {
    const session = place;
    return {
        login: () => login(place),
        enrol: () => enrol(place),
        waiting: () => waiting(session, main, idle),
        confirm: () => confirm(session, first),
        request: () => request(session, first, second, idle),
        activity: () => activity(first),
        reports,
        rules: () => rules(session),
        nodes: () => nodes(session, idle),
    }[screen]();
}
function isInUse() {
    const inUse = "details[open], [role=status]:not(:empty):not(.done), :is(a, button, input, select):focus, button:hover";
    return main.hasAttribute("data-in-use") || document.body.ariaBusy === "true" || main.querySelector(inUse) !== null;
}
async function draw(idle, done) {
    const own = ++turn;
    clearTimeout(timer);
    const [name, ...rest] = location.hash.slice(1).split("/");
    const wanted = SCREENS.find((one) => one === name) ?? "waiting";
    let [screen, body, top] = [wanted, null, null];
    try {
        const place = await hello(idle);
        screen = place.me || wanted === "enrol" ? wanted : "login";
        top = header(place, screen);
        body = await content(screen, place, rest, idle);
    }
    catch (error) {
        body = h("p", { class: "bad", role: "alert" }, why(error));
    }
    if (own !== turn)
        return;
    const again = () => (document.hidden || isInUse() ? later() : void draw(true, done));
    const later = () => {
        timer = setTimeout(again, REFRESH_MS);
    };
    if (LIVE.includes(screen))
        later();
    const said = done && screen !== "login" && h("p", { class: "good done", role: "status" }, done);
    const whole = h("div", screen === "login" || screen === "enrol" ? "narrow" : "", h("h1", "", t(screen)), said, body);
    const wouldMove = screen === "waiting" && main.querySelector("article") !== null;
    if (idle && (whole.textContent === drawn || isInUse()))
        return;
    if (idle && wouldMove) {
        main.querySelector("h1")?.after(new Outcome().button(t("showNews"), "news", () => draw(false)));
        return clearTimeout(timer);
    }
    drawn = whole.textContent ?? "";
    document.title = `${t(screen)} · Tigertally`;
    main.removeAttribute("data-in-use");
    if (top)
        fill(head, top);
    fill(main, whole);
    if (idle)
        return;
    main.focus({ preventScroll: true });
    scrollTo(0, 0);
}
function onKey(event) {
    if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, textarea, select"))
        return;
    const steps = Array.from(main.querySelectorAll("[data-step]"));
    const at = steps.indexOf(document.activeElement);
    const targets = {
        j: steps[at + 1],
        k: steps[at - 1],
        "/": main.querySelector("[type=search]"),
    };
    if (event.key === "?")
        alert(t("keys"));
    if (targets[event.key])
        event.preventDefault();
    targets[event.key]?.focus();
}
document.documentElement.lang = locale;
main.addEventListener("keydown", onKey);
addEventListener("hashchange", () => draw(false));
addEventListener("redraw", (event) => draw(false, event.detail ?? undefined));
void draw(false);

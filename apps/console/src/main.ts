// Selects a screen from the URL fragment and renders it.

import { activity } from "./activity/list.js";
import { call, fetchNodeInfo, type NodeInfo, type Session } from "./api.js";
import { ceremony } from "./ceremony/screen.js";
import { type Child, fill, h, redraw, StatusArea } from "./dom.js";
import { formatError, formatTime, language, locale, t } from "./i18n.js";
import { enrol, login } from "./login.js";
import { nodes } from "./operations/screen.js";
import { reports } from "./activity/reports.js";
import { request } from "./activity/request.js";
import { rules } from "./policy/screen.js";
import { confirm, waiting } from "./approvals/list.js";

const SCREENS = [
  "waiting",
  "activity",
  "reports",
  "rules",
  "nodes",
  "request",
  "confirm",
  "enrol",
  "ceremony",
] as const;

type Screen = (typeof SCREENS)[number] | "login";

const WITHOUT_LOGIN: Screen[] = ["enrol", "ceremony"];

/** The screens that refresh automatically, and the refresh interval. */
const AUTO_REFRESHED: Screen[] = ["waiting", "request", "nodes"];
const REFRESH_MS = 3_000;

const [head, main] = ["head", "main"].map((id) => document.getElementById(id)) as [HTMLElement, HTMLElement];

let [latestRender, timer, renderedText] = [0, 0, ""];

function header(nodeInfo: NodeInfo, screen: Screen): Child {
  const { me } = nodeInfo;
  const statusArea = new StatusArea();
  const tabs = SCREENS.slice(0, 5).filter((name) => me && (name === "rules" || name === "nodes" ? me[name] : true));
  const languageButton = statusArea.button(language === "zh" ? "English" : "中文", "small", async () => {
    localStorage.setItem("language", language === "zh" ? "en" : "zh");
    location.reload();
  });
  languageButton.lang = language === "zh" ? "en" : "zh-Hans";
  const logoutButton = statusArea.button(t("logout"), "small", () => call("logout").then(() => redraw()));
  return [
    h(
      "div",
      "",
      h("img", { src: "/icon.svg", alt: "" }),
      h("strong", "", "Tigertally"),
      h("span", "soft", ` ${nodeInfo.cluster} · ${nodeInfo.node}`),
    ),
    me &&
      h(
        "nav",
        "",
        tabs.map((name) =>
          h("a", { href: `#${name}`, ...(name === screen ? { "aria-current": "page" } : {}) }, t(name)),
        ),
      ),
    h(
      "div",
      "row",
      me?.person,
      me?.trial && h("span", "badge warn", t("trial")),
      languageButton,
      me && logoutButton,
      statusArea.element,
    ),
  ];
}

/** The banner that every screen shows in the policy bundle's last days, and after it has expired. */
function expiryBanner({ expiry, renews_at, time }: NodeInfo): Child {
  if (!expiry) return null;
  const end = formatTime(expiry.date_ms);
  if (expiry.severity === "critical") return h("p", "bad", t("bundleExpired", end));
  const isScheduled = renews_at !== null && time < renews_at && renews_at <= expiry.date_ms;
  return h("p", "warn", isScheduled ? t("bundleRenews", end, formatTime(renews_at)) : t("bundleExpires", end));
}

function content(
  screen: Screen,
  nodeInfo: NodeInfo,
  [first = "", second = ""]: string[],
  idle: boolean,
): Child | Promise<Child> {
  const session = nodeInfo as Session;
  return {
    login: () => login(nodeInfo),
    enrol: () => enrol(nodeInfo),
    ceremony: () => ceremony(nodeInfo),
    waiting: () => waiting(session, main, idle),
    confirm: () => confirm(session, first),
    request: () => request(session, first, second, idle),
    activity: () => activity(first),
    reports,
    rules: () => rules(session),
    nodes: () => nodes(session, idle),
  }[screen]();
}

/** Refreshes pause during interaction, so that another request's button cannot move under the user's pointer. */
function isInUse(): boolean {
  const inUse =
    "details[open], [role=status]:not(:empty):not(.done), :is(a, button, input, select):focus, button:hover";
  return main.hasAttribute("data-in-use") || document.body.ariaBusy === "true" || main.querySelector(inUse) !== null;
}

async function render(idle: boolean, notice?: string): Promise<void> {
  const renderId = ++latestRender;
  clearTimeout(timer);
  const [name, ...rest] = location.hash.slice(1).split("/");
  const requested = SCREENS.find((item) => item === name) ?? "waiting";
  let [screen, body, top, expiry]: [Screen, Child, Child, Child] = [requested, null, null, null];
  try {
    const nodeInfo = await fetchNodeInfo(idle);
    screen = nodeInfo.me || WITHOUT_LOGIN.includes(requested) ? requested : "login";
    top = header(nodeInfo, screen);
    expiry = expiryBanner(nodeInfo);
    body = await content(screen, nodeInfo, rest, idle);
  } catch (error) {
    body = h("p", { class: "bad", role: "alert" }, formatError(error));
  }
  if (renderId !== latestRender) return;
  const refresh = () => (document.hidden || isInUse() ? scheduleRefresh() : void render(true, notice));
  const scheduleRefresh = () => {
    timer = setTimeout(refresh, REFRESH_MS);
  };
  if (AUTO_REFRESHED.includes(screen)) scheduleRefresh();
  const banner = notice && screen !== "login" && h("p", { class: "good done", role: "status" }, notice);
  const width = screen === "login" || screen === "enrol" ? "narrow" : "";
  const view = h("div", width, expiry, h("h1", "", t(screen)), banner, body);
  // A non-empty list of pending requests changes only when the user refreshes it.
  const wouldMove = screen === "waiting" && main.querySelector("article") !== null;
  if (idle && (view.textContent === renderedText || isInUse())) return;
  if (idle && wouldMove) {
    main.querySelector("h1")?.after(new StatusArea().button(t("listChanged"), "news", () => render(false)));
    return clearTimeout(timer);
  }
  renderedText = view.textContent ?? "";
  document.title = `${t(screen)} · Tigertally`;
  main.removeAttribute("data-in-use");
  if (top) fill(head, top);
  fill(main, view);
  if (idle) return;
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
}

/** Shortcuts: j and k move through a list, / focuses the search field, and ? shows help. None approves a request. */
function onKey(event: KeyboardEvent): void {
  if (event.ctrlKey || event.metaKey || event.altKey || (event.target as Element).matches("input, textarea, select"))
    return;
  const steps = Array.from(main.querySelectorAll<HTMLElement>("[data-step]"));
  const focused = steps.indexOf(document.activeElement as HTMLElement);
  const targets: Record<string, HTMLElement | null | undefined> = {
    j: steps[focused + 1],
    k: steps[focused - 1],
    "/": main.querySelector("[type=search]") as HTMLElement | null,
  };
  if (event.key === "?") alert(t("shortcuts"));
  if (targets[event.key]) event.preventDefault();
  targets[event.key]?.focus();
}

document.documentElement.lang = locale;
main.addEventListener("keydown", onKey);
addEventListener("hashchange", () => render(false));
addEventListener("redraw", (event) => render(false, (event as CustomEvent).detail ?? undefined));
void render(false);

// Selects a screen from the URL fragment and renders it.

import { activity } from "./activity/list.js";
import { reports } from "./activity/reports.js";
import { request } from "./activity/request.js";
import { fetchNodeInfo, type NodeInfo, type Session } from "./api.js";
import { confirm } from "./approvals/approve.js";
import { waiting } from "./approvals/list.js";
import { cards } from "./cards/screen.js";
import { ceremony } from "./ceremony/screen.js";
import { type Child, fill, h, StatusArea } from "./dom.js";
import { formatError, locale, t } from "./i18n.js";
import { keys } from "./keys/screen.js";
import { enrol, login } from "./login.js";
import { nodes } from "./operations/screen.js";
import { overview } from "./overview/screen.js";
import { rules } from "./policy/screen.js";
import { expiryBanner, header, MENU } from "./shell.js";
import { loading } from "./ui.js";

const SCREENS = [...MENU, "request", "confirm", "enrol", "ceremony"] as const;

type Screen = (typeof SCREENS)[number] | "login";

const WITHOUT_LOGIN: Screen[] = ["enrol", "ceremony"];

/** The screens that refresh automatically, and the refresh interval. */
const AUTO_REFRESHED: Screen[] = ["overview", "waiting", "request", "nodes"];
const REFRESH_MS = 3_000;

/** A screen that loads sooner replaces the previous one directly, without a flash of the placeholder. */
const PLACEHOLDER_AFTER_MS = 300;

const [head, main] = ["head", "main"].map((id) => document.getElementById(id)) as [HTMLElement, HTMLElement];

let latestRender = 0;
let timer = 0;
let renderedText = "";
let renderedHash = "never";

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
    overview: () => overview(session, idle),
    waiting: () => waiting(session, main, first, idle),
    confirm: () => confirm(session, first),
    request: () => request(session, first, second, idle),
    activity: () => activity(first),
    reports,
    keys: () => keys(session, first),
    cards: () => cards(session),
    rules: () => rules(session, first),
    nodes: () => nodes(session, first, idle),
  }[screen]();
}

function failure(error: unknown): Child {
  const message = h("div", { class: "notice bad", role: "alert" }, h("strong", "", t("loadFailed")));
  message.append(h("div", "", formatError(error)));
  return [message, new StatusArea().button(t("tryAgain"), "", () => render(false))];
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
  const { hash } = location;
  const [name, ...rest] = hash.slice(1).split("/");
  const requested = SCREENS.find((item) => item === name) ?? "overview";
  let [screen, body, top, expiry]: [Screen, Child, Child, Child] = [requested, null, null, null];
  const showPlaceholder = () =>
    renderId === latestRender &&
    hash !== renderedHash &&
    fill(main, h("div", "screen", h("h1", "", t(requested)), loading()));
  const placeholder = setTimeout(showPlaceholder, PLACEHOLDER_AFTER_MS);
  try {
    const nodeInfo = await fetchNodeInfo(idle);
    screen = nodeInfo.me || WITHOUT_LOGIN.includes(requested) ? requested : "login";
    top = header(nodeInfo, screen);
    expiry = expiryBanner(nodeInfo);
    body = await content(screen, nodeInfo, rest, idle);
  } catch (error) {
    body = failure(error);
  }
  clearTimeout(placeholder);
  if (renderId !== latestRender) return;
  const refresh = () => (document.hidden || isInUse() ? scheduleRefresh() : void render(true, notice));
  const scheduleRefresh = () => {
    timer = setTimeout(refresh, REFRESH_MS);
  };
  if (AUTO_REFRESHED.includes(screen)) scheduleRefresh();
  const banner = notice && screen !== "login" && h("p", { class: "good done", role: "status" }, notice);
  const view = h("div", `screen ${screen}-screen`, expiry, h("h1", "", t(screen)), banner, body);
  // A non-empty list of pending requests changes only when the user refreshes it.
  const wouldMove = screen === "waiting" && main.querySelector("article") !== null;
  if (idle && (view.textContent === renderedText || isInUse())) return;
  if (idle && wouldMove) {
    main.querySelector("h1")?.after(new StatusArea().button(t("listChanged"), "news", () => render(false)));
    return clearTimeout(timer);
  }
  [renderedText, renderedHash] = [view.textContent ?? "", hash];
  document.title = `${t(screen)} · Tigertally`;
  main.removeAttribute("data-in-use");
  // Replacing the header in the background would close its menu, and take the keyboard's focus from it.
  if (top && (!idle || screen === "login")) fill(head, top);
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

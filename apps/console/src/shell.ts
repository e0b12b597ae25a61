// The frame around every screen: the product's name, the menu, the user, and the banner about the policy's expiry.

import { call, type NodeInfo } from "./api.js";
import { type Child, h, redraw, StatusArea } from "./dom.js";
import { formatTime, language, t } from "./i18n.js";
import { icon } from "./icons.js";
import { badge, notice } from "./ui.js";

export const MENU = ["overview", "waiting", "activity", "reports", "keys", "cards", "rules", "nodes"] as const;

export type MenuItem = (typeof MENU)[number];

function menu({ me }: NodeInfo, current: string): Child {
  const link = (name: MenuItem) =>
    h("a", { href: `#${name}`, ...(name === current ? { "aria-current": "page" } : {}) }, icon(name), t(name));
  const isVisible = (name: MenuItem) => (name === "rules" || name === "nodes" ? me?.[name] : true);
  return me && h("nav", { "aria-label": t("mainMenu") }, MENU.filter(isVisible).map(link));
}

function account({ me }: NodeInfo): Child {
  const statusArea = new StatusArea();
  const languageButton = statusArea.button(language === "zh" ? "English" : "中文", "small", async () => {
    localStorage.setItem("language", language === "zh" ? "en" : "zh");
    location.reload();
  });
  languageButton.lang = language === "zh" ? "en" : "zh-Hans";
  const logoutButton = me && statusArea.button(t("logout"), "small", () => call("logout").then(() => redraw()));
  return h(
    "div",
    "account",
    me && h("div", "row", h("strong", "", me.person), me.trial && badge("warn", t("trial"))),
    h("div", "row", languageButton, logoutButton),
    statusArea.element,
  );
}

/** On a phone, the menu and the account are behind a button, so that the header takes one row. */
export function header(nodeInfo: NodeInfo, current: string): Child {
  const toggle = h(
    "button",
    { type: "button", class: "menu-button", "aria-expanded": "false", "aria-controls": "drawer" },
    icon("menu"),
    t("menu"),
  );
  const drawer = h("div", { id: "drawer" }, menu(nodeInfo, current), account(nodeInfo));
  toggle.onclick = () => toggle.setAttribute("aria-expanded", String(toggle.ariaExpanded !== "true"));
  drawer.onclick = (event) => (event.target as Element).closest("a") && toggle.setAttribute("aria-expanded", "false");
  const skip = h("button", { type: "button", class: "skip" }, t("skipToContent"));
  skip.onclick = () => document.getElementById("main")?.focus();
  const place = h("span", "soft", `${nodeInfo.cluster} · ${nodeInfo.node}`);
  const brand = h("div", "brand", h("img", { src: "/icon.svg", alt: "" }), h("strong", "", "Tigertally"), place);
  return [nodeInfo.me && skip, brand, nodeInfo.me && toggle, drawer];
}

/** The banner that every screen shows in the policy bundle's last days, and after it has expired. */
export function expiryBanner({ expiry, renews_at, time }: NodeInfo): Child {
  if (!expiry) return null;
  const end = formatTime(expiry.date_ms);
  if (expiry.severity === "critical") return notice("bad", t("bundleExpired", end));
  const isScheduled = renews_at !== null && time < renews_at && renews_at <= expiry.date_ms;
  return notice("warn", isScheduled ? t("bundleRenews", end, formatTime(renews_at)) : t("bundleExpires", end));
}

// The components that all screens share. style/components.css has their appearance.

import { type Child, code, fill, h, userText } from "./dom.js";
import { checksummed, formatAmount } from "./format.js";
import { formatRelative, formatTime, t } from "./i18n.js";
import { icon } from "./icons.js";

/** The status colours: done or healthy, needs attention, failed or urgent, in progress, and neutral. */
export type Tone = "good" | "warn" | "bad" | "info" | "plain";

/** How long a copy button shows that it has copied. */
const COPIED_MS = 2_000;

export const badge = (tone: Tone, label: string): HTMLElement => h("span", `badge ${tone}`, label);

/** A coloured message across the width of its container. */
export const notice = (tone: Tone, ...content: Child[]): HTMLElement => h("div", `notice ${tone}`, content);

/** Secondary text on a line of its own. */
export const hint = (...content: Child[]): HTMLElement => h("div", "soft hint", content);

/** A panel with a heading. A `[title, action]` puts a link or a button at the heading's right. */
export function card(heading: string | [title: Child, action: Child], ...content: Child[]): HTMLElement {
  const [title, action] = typeof heading === "string" ? [heading, null] : heading;
  return h("section", "card", h("div", "card-head", h("h2", "", title), action), content);
}

/** Puts cards side by side, as far as the screen is wide enough. */
export const columns = (...cards: Child[]): HTMLElement => h("div", "columns", cards);

/** One headline figure, which leads to the screen with its details. */
export const stat = (href: string, label: string, value: Child, detail: Child, tone: Tone = "plain"): HTMLElement =>
  h("a", { class: "stat", href, "data-tone": tone }, hint(label), h("strong", "", value), hint(detail));

export const stats = (...all: Child[]): HTMLElement => h("div", "stats", all);

/** Stands in for a list that has no items, and says how to get some. */
export const empty = (title: string, ...advice: Child[]): HTMLElement =>
  h("div", "empty", h("strong", "", title), advice.length > 0 && hint(advice));

export const loading = (): HTMLElement =>
  h("div", "loading", h("span", "unseen", t("loading")), h("div", ""), h("div", ""), h("div", ""));

/** A bar for the used part of something, from 0 to 1. The text beside it must give the figures. */
export function meter(fraction: number): HTMLElement {
  const bar = h("div", "");
  bar.style.width = `${Math.min(100, Math.max(0, fraction * 100))}%`;
  const tone: Tone = fraction >= 1 ? "bad" : fraction >= 0.8 ? "warn" : "plain";
  return h("div", { class: "meter", "data-tone": tone, "aria-hidden": "true" }, bar);
}

/** Links to the parts of one screen. */
export const tabs = (all: { href: string; label: string; isCurrent: boolean }[]): HTMLElement =>
  h(
    "div",
    "tabs",
    all.map(({ href, label, isCurrent }) => h("a", { href, ...(isCurrent ? { "aria-current": "true" } : {}) }, label)),
  );

/** `label` names the thing for screen readers, as in "Copy address". */
export function copyButton(text: string, label = text): HTMLElement {
  const button = h(
    "button",
    { type: "button", class: "icon-button", "aria-label": t("copyItem", label) },
    icon("copy"),
  );
  const result = h("span", { class: "unseen", "aria-live": "polite" });
  button.onclick = async () => {
    const isCopied = await navigator.clipboard.writeText(text).then(
      () => true,
      () => false,
    );
    fill(button, icon(isCopied ? "check" : "copy"));
    fill(result, t(isCopied ? "copied" : "copyFailed")).className = isCopied ? "unseen" : "soft";
    setTimeout(() => [fill(button, icon("copy")), fill(result)], COPIED_MS);
  };
  return h("span", "", button, result);
}

/** An ID or a hash, with a copy button. */
export const copyable = (text: string): HTMLElement => h("span", "copyable", code(text), copyButton(text));

/** A whole address. It is never shortened, because thieves make addresses that begin and end like known ones. */
export const address = (text: string): HTMLElement => copyable(checksummed(text));

export const amount = (value: string, asset: string): HTMLElement =>
  h("span", "number", userText(formatAmount(value, asset)));

/** A time with its zone. */
export const time = (ms: number): HTMLElement => h("time", { datetime: new Date(ms).toISOString() }, formatTime(ms));

/** A time as its distance from now, above the exact time. */
export const timeWithAge = (ms: number): Child => [formatRelative(ms), hint(time(ms))];

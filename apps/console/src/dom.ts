// Builds the page. Text only ever becomes a text node, so nothing that a user wrote can become markup.

import { Refused } from "./api.js";
import { why } from "./words.js";

export type Child = Node | string | false | null | undefined | Child[];

function nodes(children: Child[]): (Node | string)[] {
  return children.flatMap((child) => (Array.isArray(child) ? nodes(child) : child ? [child] : []));
}

export function fill<T extends Element>(element: T, ...children: Child[]): T {
  element.replaceChildren(...nodes(children));
  return element;
}

/** An element; a text in place of attributes is its class. */
export function h<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  attributes: string | Record<string, string>,
  ...children: Child[]
): HTMLElementTagNameMap[K] {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(
    typeof attributes === "string" ? attributes && { class: attributes } : attributes,
  )) {
    element.setAttribute(name, value);
  }
  return fill(element, ...children);
}

/** Text of a user, which cannot turn the direction of what stands around it. */
export const theirs = (text: string): HTMLElement => h("bdi", "", text);

export const code = (text: string): HTMLElement => h("code", "", text);

export const pre = (text: string): HTMLElement => h("pre", { tabindex: "0" }, text);

export const items = (all: Child[]): Child =>
  all.length > 0 &&
  h(
    "ul",
    "",
    all.map((one) => h("li", "", one)),
  );

export const folded = (title: string, ...content: Child[]): HTMLElement =>
  h("details", "", h("summary", "", title), content);

export const facts = (rows: [string, Child][]): HTMLElement =>
  h(
    "dl",
    "",
    rows
      .filter(([, value]) => nodes([value]).length > 0)
      .map(([name, value]) => [h("dt", "", name), h("dd", "", value)]),
  );

/** At a phone's width each cell has its heading before it, unless `bare`. */
export function table(headings: string[], rows: Child[][], bare = false): HTMLElement {
  const cell = (content: Child, column: number) =>
    h("td", { role: "cell", ...(bare ? {} : { "data-name": headings[column] ?? "" }) }, content);
  const head = h(
    "thead",
    "",
    h(
      "tr",
      "",
      headings.map((heading) => h("th", { scope: "col" }, heading)),
    ),
  );
  return h(
    "table",
    "",
    head,
    h(
      "tbody",
      "",
      rows.map((row) => h("tr", { role: "row" }, row.map(cell))),
    ),
  );
}

export const field = (label: string, input: HTMLElement, style = ""): HTMLElement => h("label", style, label, input);

export const tick = (label: string, input: HTMLInputElement): HTMLElement => h("label", "tick", input, label);

export const checkbox = (): HTMLInputElement => h("input", { type: "checkbox" });

export const choice = (options: [string, string][]): HTMLSelectElement =>
  h(
    "select",
    "",
    options.map(([value, text]) => h("option", { value }, text)),
  );

/** Where a part of the page tells what came of an action; screen readers read it out. */
export class Outcome {
  readonly element = h("div", { role: "status", tabindex: "-1" });
  private busy = false;

  say(style: "good" | "bad" | "warn" | "soft", ...content: Child[]): void {
    fill(this.element, h("div", style, content));
    this.element.scrollIntoView({ block: "nearest" });
  }

  /** Does one thing at a time, and shows why it has failed. */
  async run(work: () => Promise<unknown>): Promise<void> {
    if (this.busy) return;
    this.busy = true;
    document.body.ariaBusy = "true";
    fill(this.element);
    try {
      await work();
    } catch (error) {
      if (error instanceof Refused && error.fault.reason === "LOGGED_OUT") redraw();
      this.say("bad", why(error));
    }
    this.busy = false;
    document.body.ariaBusy = "false";
  }

  button(label: string, style: string, work: () => Promise<unknown>): HTMLButtonElement {
    const button = h("button", { type: "button", class: style }, label);
    button.onclick = () => this.run(work);
    return button;
  }

  form(inputs: Child[], label: string, style: string, work: () => Promise<unknown>): HTMLFormElement {
    const form = h("form", "row", inputs, h("button", style, label));
    form.onsubmit = (event) => {
      event.preventDefault();
      void this.run(work);
    };
    return form;
  }
}

/** Draws the screen anew, with a sentence on what was just done. */
export function redraw(done?: string): void {
  dispatchEvent(new CustomEvent("redraw", { detail: done }));
}

export function download(name: string, type: string, parts: BlobPart[]): void {
  const href = URL.createObjectURL(new Blob(parts, { type }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

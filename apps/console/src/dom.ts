// DOM helpers. Strings are only inserted as text nodes, so user input cannot become markup.

import { ApiError } from "./api.js";
import { formatError } from "./i18n.js";

export type Child = Node | string | false | null | undefined | Child[];

function flatten(children: Child[]): (Node | string)[] {
  return children.flatMap((child) => (Array.isArray(child) ? flatten(child) : child ? [child] : []));
}

export function fill<T extends Element>(element: T, ...children: Child[]): T {
  element.replaceChildren(...flatten(children));
  return element;
}

/** Creates an element. If `attributes` is a string, it is the class name. */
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

/** Like `h`, for the elements of an SVG image. */
export function svg(tag: string, attributes: Record<string, string | number>, ...children: Child[]): SVGElement {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  return fill(element, ...children);
}

/** Isolates untrusted text so that it cannot change the direction of the surrounding text. */
export const userText = (text: string): HTMLElement => h("bdi", "", text);

export const code = (text: string): HTMLElement => h("code", "", text);

export const pre = (text: string): HTMLElement => h("pre", { tabindex: "0" }, text);

export const bulletList = (all: Child[]): Child =>
  all.length > 0 &&
  h(
    "ul",
    "",
    all.map((item) => h("li", "", item)),
  );

export const collapsible = (title: string, ...content: Child[]): HTMLElement =>
  h("details", "", h("summary", "", title), content);

export const definitionList = (rows: [string, Child][]): HTMLElement =>
  h(
    "dl",
    "",
    rows
      .filter(([, value]) => flatten([value]).length > 0)
      .map(([name, value]) => [h("dt", "", name), h("dd", "", value)]),
  );

/** A column's heading, alone or with the class of its cells: `number` aligns them to the right, `nowrap` keeps one line. */
export type Column = string | [heading: string, style: string];

/** On narrow screens a row becomes a block, and each cell is labelled with its heading unless `omitLabels` is set. */
export function table(columns: Column[], rows: Child[][], omitLabels = false): HTMLElement {
  const all = columns.map((column): [string, string] => (typeof column === "string" ? [column, ""] : column));
  const cell = (content: Child, index: number) => {
    const [heading, style] = all[index] ?? ["", ""];
    return h("td", { role: "cell", class: style, ...(omitLabels ? {} : { "data-name": heading }) }, content);
  };
  const headings = all.map(([heading, style]) => h("th", { scope: "col", class: style }, heading));
  const body = rows.map((row) => h("tr", { role: "row" }, row.map(cell)));
  return h("table", "", h("thead", "", h("tr", "", headings)), h("tbody", "", body));
}

export const field = (label: string, input: HTMLElement, style = ""): HTMLElement => h("label", style, label, input);

export const checkboxField = (label: string, input: HTMLInputElement): HTMLElement => h("label", "tick", input, label);

export const checkbox = (): HTMLInputElement => h("input", { type: "checkbox" });

export const dropdown = (options: [string, string][]): HTMLSelectElement =>
  h(
    "select",
    "",
    options.map(([value, text]) => h("option", { value }, text)),
  );

/** A live region that shows the result of an action. Screen readers announce it. */
export class StatusArea {
  readonly element = h("div", { role: "status", tabindex: "-1" });
  private busy = false;

  show(style: "good" | "bad" | "warn" | "soft", ...content: Child[]): void {
    fill(this.element, h("div", style, content));
    this.element.scrollIntoView({ block: "nearest" });
  }

  /** Runs an action and shows any error. Does nothing if another action is still running. */
  async run(work: () => Promise<unknown>): Promise<void> {
    if (this.busy) return;
    this.busy = true;
    document.body.ariaBusy = "true";
    fill(this.element);
    try {
      await work();
    } catch (error) {
      if (error instanceof ApiError && error.body.reason === "LOGGED_OUT") redraw();
      this.show("bad", formatError(error));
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

/** Renders the screen again, with an optional success message. */
export function redraw(notice?: string): void {
  dispatchEvent(new CustomEvent("redraw", { detail: notice }));
}

export function download(name: string, type: string, parts: BlobPart[]): void {
  const href = URL.createObjectURL(new Blob(parts, { type }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

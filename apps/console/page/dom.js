import { ApiError } from "./api.js";
import { formatError } from "./i18n.js";
function flatten(children) {
    return children.flatMap((child) => (Array.isArray(child) ? flatten(child) : child ? [child] : []));
}
export function fill(element, ...children) {
    element.replaceChildren(...flatten(children));
    return element;
}
export function h(tag, attributes, ...children) {
    const element = document.createElement(tag);
    for (const [name, value] of Object.entries(typeof attributes === "string" ? attributes && { class: attributes } : attributes)) {
        element.setAttribute(name, value);
    }
    return fill(element, ...children);
}
export const userText = (text) => h("bdi", "", text);
export const code = (text) => h("code", "", text);
export const pre = (text) => h("pre", { tabindex: "0" }, text);
export const bulletList = (all) => all.length > 0 &&
    h("ul", "", all.map((item) => h("li", "", item)));
export const collapsible = (title, ...content) => h("details", "", h("summary", "", title), content);
export const definitionList = (rows) => h("dl", "", rows
    .filter(([, value]) => flatten([value]).length > 0)
    .map(([name, value]) => [h("dt", "", name), h("dd", "", value)]));
export function table(headings, rows, omitLabels = false) {
    const cell = (content, column) => h("td", { role: "cell", ...(omitLabels ? {} : { "data-name": headings[column] ?? "" }) }, content);
    const head = h("thead", "", h("tr", "", headings.map((heading) => h("th", { scope: "col" }, heading))));
    return h("table", "", head, h("tbody", "", rows.map((row) => h("tr", { role: "row" }, row.map(cell)))));
}
export const field = (label, input, style = "") => h("label", style, label, input);
export const checkboxField = (label, input) => h("label", "tick", input, label);
export const checkbox = () => h("input", { type: "checkbox" });
export const dropdown = (options) => h("select", "", options.map(([value, text]) => h("option", { value }, text)));
export class StatusArea {
    element = h("div", { role: "status", tabindex: "-1" });
    busy = false;
    show(style, ...content) {
        fill(this.element, h("div", style, content));
        this.element.scrollIntoView({ block: "nearest" });
    }
    async run(work) {
        if (this.busy)
            return;
        this.busy = true;
        document.body.ariaBusy = "true";
        fill(this.element);
        try {
            await work();
        }
        catch (error) {
            if (error instanceof ApiError && error.body.reason === "LOGGED_OUT")
                redraw();
            this.show("bad", formatError(error));
        }
        this.busy = false;
        document.body.ariaBusy = "false";
    }
    button(label, style, work) {
        const button = h("button", { type: "button", class: style }, label);
        button.onclick = () => this.run(work);
        return button;
    }
    form(inputs, label, style, work) {
        const form = h("form", "row", inputs, h("button", style, label));
        form.onsubmit = (event) => {
            event.preventDefault();
            void this.run(work);
        };
        return form;
    }
}
export function redraw(notice) {
    dispatchEvent(new CustomEvent("redraw", { detail: notice }));
}
export function download(name, type, parts) {
    const href = URL.createObjectURL(new Blob(parts, { type }));
    h("a", { href, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

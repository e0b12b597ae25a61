import { call } from "./api.js";
import { fromBase64 } from "./bytes.js";
import { bulletList, collapsible, definitionList, download, dropdown, field, fill, h, pre, redraw, StatusArea, table, userText, } from "./dom.js";
import { formatApiError, formatDuration, formatList, formatTime, t } from "./i18n.js";
import { renderChanges } from "./nodes.js";
import { sign } from "./passkey.js";
import { BUNDLE, bundle } from "./payloads.js";
function difference(before, after) {
    const parts = [...new Set([...Object.keys(before), ...Object.keys(after)])]
        .filter((path) => before[path] !== after[path])
        .map((path) => {
        const [old = [], fresh = []] = [before, after].map((files) => files[path]?.split("\n"));
        let [head, tail] = [0, 0];
        const shorter = Math.min(old.length, fresh.length);
        while (head < shorter && old[head] === fresh[head])
            head++;
        while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail))
            tail++;
        const marked = (mark, lines) => lines.slice(head, lines.length - tail).map((line) => `${mark} ${line}`);
        return [`${path}:${head + 1}`, ...marked("-", old), ...marked("+", fresh)].join("\n");
    });
    return parts.join("\n\n").replace(/[\p{Cf}\r]/gu, (c) => (c === "\r" ? "" : "\ufffd"));
}
export class Draft {
    session;
    active;
    statusArea = new StatusArea();
    element = h("div", "");
    editor = h("div", "");
    files;
    storageKey;
    constructor(session, active) {
        this.session = session;
        this.active = active;
        this.storageKey = `draft ${session.me.person} ${active.digest}`;
        const saved = sessionStorage.getItem(this.storageKey);
        this.files = saved ? JSON.parse(saved) : active.files;
        this.renderEditor("policy.cedar");
        if (saved)
            void this.statusArea.run(() => this.edit(null));
    }
    edit(edit) {
        return this.open({ files: [this.files, edit] });
    }
    async open(source) {
        this.applyResponse(await call("draft", source));
    }
    applyResponse({ files, problem, checked }) {
        this.files = files;
        sessionStorage.setItem(this.storageKey, JSON.stringify(files));
        this.renderEditor(this.editor.querySelector("select")?.value ?? "policy.cedar");
        const discard = this.statusArea.button(t("discard"), "", async () => {
            sessionStorage.removeItem(this.storageKey);
            redraw();
        });
        const recheck = !checked && this.statusArea.button(t("check"), "", () => this.edit(null));
        fill(this.element, checked ? this.renderSummary(checked, discard) : h("div", "row", recheck, discard));
        if (problem)
            this.statusArea.show("bad", problem);
        else
            this.statusArea.show("good", t("draftValid"));
    }
    renderEditor(path) {
        const [file, text] = [
            dropdown(Object.keys(this.files).map((name) => [name, name])),
            h("textarea", { rows: "16", spellcheck: "false" }),
        ];
        file.value = path;
        text.value = this.files[path] ?? "";
        file.onchange = () => {
            text.value = this.files[file.value] ?? "";
        };
        text.oninput = () => {
            this.files = { ...this.files, [file.value]: text.value };
            sessionStorage.setItem(this.storageKey, JSON.stringify(this.files));
            fill(this.element);
        };
        fill(this.editor, this.statusArea.form([field(t("file"), file), field(t("text"), text, "wide")], t("check"), "", () => this.edit(null)));
    }
    renderSummary(checked, discard) {
        const { me } = this.session;
        const [statusArea, replayed] = [new StatusArea(), h("div", "")];
        const cases = checked.changed_cases.map(({ name, was, is, expected }) => [userText(name), was, is, expected]);
        const save = async () => download(`${checked.version}.bundle`, "application/octet-stream", [fromBase64(checked.file)]);
        const maySign = me.admin && !checked.too_old;
        return [
            h("h3", "", t("draft", checked.version)),
            renderChanges(checked.changes) || h("p", "", t("noChange")),
            h("p", checked.wait === null ? "good" : "warn", checked.wait === null ? t("immediate") : t("timeLocked", formatDuration(checked.wait))),
            checked.too_old && h("p", "bad", formatApiError(checked.too_old)),
            checked.doubts.length > 0 && h("div", "warn", bulletList(checked.doubts)),
            collapsible(t("difference"), pre(difference(this.active.files, this.files))),
            definitionList([
                [t("until"), formatTime(checked.not_after)],
                [t("cases"), t("casesChanged", cases.length, checked.cases)],
                [t("signedBy"), formatList(checked.signed_by)],
            ]),
            cases.length > 0 && table([t("name"), t("before"), t("after"), t("expected")], cases),
            replayed,
            !me.admin && h("p", "soft", t("adminsOnly")),
            h("div", "row", statusArea.button(t("replay"), "", () => this.replay(checked, replayed)), maySign && statusArea.button(t("signDraft"), "primary", () => this.sign(checked)), statusArea.button(t("saveFile"), "", save), discard),
            statusArea.element,
        ];
    }
    async replay({ file }, container) {
        const { requests, changed, tightened, loosened, shown } = await call("replay", { file });
        const rows = shown.map((item) => [formatTime(item.time), userText(item.summary), item.was, item.is]);
        fill(container, h("p", { role: "status" }, t("replayed", requests, changed, tightened, loosened)), rows.length > 0 && table([t("time"), t("request"), t("before"), t("after")], rows));
    }
    async sign(checked) {
        const { me } = this.session;
        const ids = me.passkeys.filter(({ admin }) => admin).map(({ id }) => id);
        const proof = await sign(this.session, BUNDLE, [bundle(this.session, checked, this.files)], ids);
        const response = await call("sign", { file: checked.file, touch: proof });
        if (response.proposed) {
            sessionStorage.removeItem(this.storageKey);
            return redraw(t(response.proposed === "active" ? "nowActive" : "nowProposed", checked.version));
        }
        this.applyResponse(response);
        sessionStorage.removeItem(this.storageKey);
        const signatureCounts = response.checked?.signed_by.includes(me.person);
        this.statusArea.show(signatureCounts ? "good" : "warn", t(signatureCounts ? "youSigned" : "signElsewhere"));
    }
}

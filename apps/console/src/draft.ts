// A draft of the next bundle: its difference, its cases, its replay, and the admins' signatures.

import { type Change, call, type Fault, type Session } from "./api.js";
import { fromBase64 } from "./bytes.js";
import {
  type Child,
  choice,
  download,
  facts,
  field,
  fill,
  folded,
  h,
  items,
  Outcome,
  pre,
  redraw,
  table,
  theirs,
} from "./dom.js";
import { changes } from "./nodes.js";
import { sign } from "./passkey.js";
import { BUNDLE, bundle, type Files, type Header } from "./statements.js";
import { fault, list, span, t, time } from "./words.js";

export interface Active {
  digest: string;
  files: Files;
}

interface Checked extends Header {
  file: string;
  wait: number | null;
  changes: Change[];
  doubts: string[];
  too_old: Fault | null;
  signed_by: string[];
  cases: number;
  changed_cases: { name: string; was: string; is: string; expected: string | null }[];
}

interface Answer {
  files: Files;
  problem?: string;
  checked?: Checked;
  proposed?: string;
}

interface Replayed {
  requests: number;
  changed: number;
  tightened: number;
  loosened: number;
  shown: { time: number; summary: string; was: string; is: string }[];
}

/** The changed part of each file, between the lines that both have at their beginning and end. */
function difference(before: Files, after: Files): string {
  const parts = [...new Set([...Object.keys(before), ...Object.keys(after)])]
    .filter((path) => before[path] !== after[path])
    .map((path) => {
      const [old = [], fresh = []] = [before, after].map((files) => files[path]?.split("\n"));
      let [head, tail] = [0, 0];
      const shorter = Math.min(old.length, fresh.length);
      while (head < shorter && old[head] === fresh[head]) head++;
      while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
      const marked = (mark: string, lines: string[]) =>
        lines.slice(head, lines.length - tail).map((line) => `${mark} ${line}`);
      return [`${path}:${head + 1}`, ...marked("-", old), ...marked("+", fresh)].join("\n");
    });
  // What is not seen, or turns the direction, must not hide a part of what an admin signs.
  return parts.join("\n\n").replace(/[\p{Cf}\r]/gu, (c) => (c === "\r" ? "" : "\ufffd"));
}

export class Draft {
  readonly outcome = new Outcome();
  readonly element = h("div", "");
  readonly editor = h("div", "");
  private files: Files;
  /** Where the browser keeps the draft, so that a reload or the end of a session loses nothing. */
  private readonly stored: string;

  constructor(
    private readonly session: Session,
    private readonly active: Active,
  ) {
    this.stored = `draft ${session.me.person} ${active.digest}`;
    const kept = sessionStorage.getItem(this.stored);
    this.files = kept ? JSON.parse(kept) : active.files;
    this.drawEditor("policy.cedar");
    if (kept) void this.outcome.run(() => this.edit(null));
  }

  edit(edit: object | null): Promise<void> {
    return this.open({ files: [this.files, edit] });
  }

  async open(source: object): Promise<void> {
    this.take(await call<Answer>("draft", source));
  }

  private take({ files, problem, checked }: Answer): void {
    this.files = files;
    sessionStorage.setItem(this.stored, JSON.stringify(files));
    this.drawEditor(this.editor.querySelector("select")?.value ?? "policy.cedar");
    const discard = this.outcome.button(t("discard"), "", async () => {
      sessionStorage.removeItem(this.stored);
      redraw();
    });
    const again = !checked && this.outcome.button(t("check"), "", () => this.edit(null));
    fill(this.element, checked ? this.described(checked, discard) : h("div", "row", again, discard));
    if (problem) this.outcome.say("bad", problem);
    else this.outcome.say("good", t("draftLoads"));
  }

  private drawEditor(path: string): void {
    const [file, text] = [
      choice(Object.keys(this.files).map((name) => [name, name])),
      h("textarea", { rows: "16", spellcheck: "false" }),
    ];
    file.value = path;
    text.value = this.files[path] ?? "";
    file.onchange = () => {
      text.value = this.files[file.value] ?? "";
    };
    text.oninput = () => {
      this.files = { ...this.files, [file.value]: text.value };
      sessionStorage.setItem(this.stored, JSON.stringify(this.files));
      // What was checked is no longer what is shown.
      fill(this.element);
    };
    fill(
      this.editor,
      this.outcome.form([field(t("file"), file), field(t("text"), text, "wide")], t("check"), "", () =>
        this.edit(null),
      ),
    );
  }

  private described(checked: Checked, discard: Child): Child {
    const { me } = this.session;
    const [outcome, replayed] = [new Outcome(), h("div", "")];
    const cases = checked.changed_cases.map(({ name, was, is, expected }) => [theirs(name), was, is, expected]);
    const save = async () =>
      download(`${checked.version}.bundle`, "application/octet-stream", [fromBase64(checked.file)]);
    const maySign = me.admin && !checked.too_old;
    return [
      h("h3", "", t("draft", checked.version)),
      changes(checked.changes) || h("p", "", t("noChange")),
      h(
        "p",
        checked.wait === null ? "good" : "warn",
        checked.wait === null ? t("atOnce") : t("waits", span(checked.wait)),
      ),
      checked.too_old && h("p", "bad", fault(checked.too_old)),
      checked.doubts.length > 0 && h("div", "warn", items(checked.doubts)),
      folded(t("difference"), pre(difference(this.active.files, this.files))),
      facts([
        [t("until"), time(checked.not_after)],
        [t("cases"), t("casesChanged", cases.length, checked.cases)],
        [t("signedBy"), list(checked.signed_by)],
      ]),
      cases.length > 0 && table([t("name"), t("before"), t("after"), t("expected")], cases),
      replayed,
      !me.admin && h("p", "soft", t("adminsOnly")),
      h(
        "div",
        "row",
        outcome.button(t("replay"), "", () => this.replay(checked, replayed)),
        maySign && outcome.button(t("signDraft"), "primary", () => this.sign(checked)),
        outcome.button(t("saveFile"), "", save),
        discard,
      ),
      outcome.element,
    ];
  }

  private async replay({ file }: Checked, into: HTMLElement): Promise<void> {
    const { requests, changed, tightened, loosened, shown } = await call<Replayed>("replay", { file });
    const rows = shown.map((one) => [time(one.time), theirs(one.summary), one.was, one.is]);
    fill(
      into,
      h("p", { role: "status" }, t("replayed", requests, changed, tightened, loosened)),
      rows.length > 0 && table([t("time"), t("request"), t("before"), t("after")], rows),
    );
  }

  /** The page encodes the bundle itself, from the files that it shows. */
  private async sign(checked: Checked): Promise<void> {
    const { me } = this.session;
    const ids = me.passkeys.filter(({ admin }) => admin).map(({ id }) => id);
    const touch = await sign(this.session, BUNDLE, [bundle(this.session, checked, this.files)], ids);
    const answer = await call<Answer>("sign", { file: checked.file, touch });
    if (answer.proposed) {
      sessionStorage.removeItem(this.stored);
      return redraw(t(answer.proposed === "active" ? "nowActive" : "nowProposed", checked.version));
    }
    this.take(answer);
    // From here on the node keeps it, under the dates that were signed.
    sessionStorage.removeItem(this.stored);
    const counts = answer.checked?.signed_by.includes(me.person);
    this.outcome.say(counts ? "good" : "warn", t(counts ? "youSigned" : "signElsewhere"));
  }
}

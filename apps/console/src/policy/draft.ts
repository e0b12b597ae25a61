// A draft of the next bundle, with its diff, test cases, replay and admin signatures.

import { type Change, call, type ErrorBody, type Session } from "../api.js";
import { fromBase64 } from "../bytes.js";
import { renderText } from "../coded/render.js";
import type { CodedText } from "../coded/translate.js";
import {
  bulletList,
  type Child,
  checkbox,
  checkboxField,
  collapsible,
  definitionList,
  download,
  dropdown,
  field,
  fill,
  h,
  pre,
  redraw,
  StatusArea,
  table,
  userText,
} from "../dom.js";
import { formatApiError, formatList, formatTime, t } from "../i18n.js";
import { sign } from "../passkey.js";
import { BUNDLE, bundle, type Files, type Header } from "../payloads.js";
import { card, hint, notice } from "../ui.js";
import { addressWarnings, renderChanges } from "./changes.js";
import { caseOutcome, loggedSummary, replayedOutcome } from "./node-words.js";
import { betweenBundles, delayedChanges, remainingChanges } from "./split.js";
import { duration } from "./words.js";

/** The files of the active bundle. They are fetched only when they are needed, because lists can be very long. */
export const fetchActiveFiles = async (): Promise<Files> => (await call<{ files: Files }>("policy_files")).files;

interface CheckedDraft extends Header {
  file: string;
  wait: number | null;
  changes: Change[];
  doubts: CodedText[];
  too_old: ErrorBody | null;
  signed_by: string[];
  review_failed: boolean;
  nobody_can_unfreeze: boolean;
  cases_error: CodedText | null;
  cases: number;
  changed_cases: { name: string; was: CodedText; is: CodedText; expected: CodedText | null }[];
}

const failedCases = ({ changed_cases }: CheckedDraft): number =>
  changed_cases.filter(({ expected }) => expected !== null).length;

interface CheckedBundle {
  files: Files;
  checked: CheckedDraft;
}

interface DraftResponse {
  files: Files;
  problem?: CodedText;
  checked?: CheckedDraft;
  proposed?: string;
  /** Whether some changes could take effect immediately in a separate bundle. */
  separable?: boolean;
  delayed?: CodedText[];
  /** The first bundle of a split draft. The rest of the response then describes the second. */
  first?: CheckedBundle & { interruptions: CodedText[] };
}

/** Test cases describe a whole policy, so they need not pass under the first bundle of a split draft. */
const failsReview = ({ checked, first }: DraftResponse): boolean =>
  Boolean(checked?.review_failed || first?.checked.nobody_can_unfreeze);

interface ReplayResult {
  requests: number;
  changed: number;
  tightened: number;
  loosened: number;
  shown: { time: number; summary: string; was: string; is: string }[];
}

/** Returns a diff of each changed file, omitting the common leading and trailing lines. */
function difference(before: Files, after: Files): string {
  const parts = [...new Set([...Object.keys(before), ...Object.keys(after)])]
    .filter((path) => before[path] !== after[path])
    .map((path) => {
      const [old = [], fresh = []] = [before, after].map((files) => files[path]?.split("\n"));
      let head = 0;
      let tail = 0;
      const shorter = Math.min(old.length, fresh.length);
      while (head < shorter && old[head] === fresh[head]) head++;
      while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
      const marked = (mark: string, lines: string[]) =>
        lines.slice(head, lines.length - tail).map((line) => `${mark} ${line}`);
      return [`${path}:${head + 1}`, ...marked("-", old), ...marked("+", fresh)].join("\n");
    });
  // Invisible and bidirectional control characters must not hide any of the text that an admin signs.
  return parts.join("\n\n").replace(/[\p{Cf}\r]/gu, (c) => (c === "\r" ? "" : "\ufffd"));
}

export class Draft {
  readonly statusArea = new StatusArea();
  readonly element = h("div", "");
  readonly editor = h("div", "");
  private activeFiles: Files = {};
  private files: Files = {};
  private loading: Promise<void> | undefined;
  /** The draft's key in `sessionStorage`, where it survives a reload or an expired session. */
  private readonly storageKey: string;

  /** `reveal` brings the draft's elements onto the screen. */
  constructor(
    private readonly session: Session,
    activeDigest: string,
    private readonly reveal: () => void,
  ) {
    this.storageKey = `draft ${session.me.person} ${activeDigest}`;
    if (sessionStorage.getItem(this.storageKey)) void this.statusArea.run(() => this.recheck());
  }

  /** Fetches the active files once, and restores a saved draft. */
  load(): Promise<void> {
    const restore = (active: Files) => {
      const saved = sessionStorage.getItem(this.storageKey);
      const texts: Record<string, string | null> = saved ? JSON.parse(saved) : active;
      this.activeFiles = active;
      this.files = Object.fromEntries(Object.keys(texts).map((path) => [path, texts[path] ?? active[path] ?? ""]));
      this.renderEditor("policy.cedar");
    };
    this.loading ??= fetchActiveFiles().then(restore, (error) => {
      this.loading = undefined;
      throw error;
    });
    return this.loading;
  }

  async edit(edits: object[] | Promise<object[]>): Promise<void> {
    this.reveal();
    await this.recheck(await edits);
  }

  async open(source: object): Promise<void> {
    this.reveal();
    await this.load();
    this.applyResponse(await call<DraftResponse>("draft", source));
  }

  private async recheck(edits: object[] = []): Promise<void> {
    await this.load();
    this.applyResponse(await call<DraftResponse>("draft", { files: [this.files, edits] }));
  }

  /** Browsers store only about 5 MB, so unchanged files are saved as null. A larger draft does not survive a reload. */
  private save(): void {
    const omitUnchanged = (path: string, text: unknown) => (text === this.activeFiles[path] ? null : text);
    try {
      sessionStorage.setItem(this.storageKey, JSON.stringify(this.files, omitUnchanged));
    } catch {
      sessionStorage.removeItem(this.storageKey);
    }
  }

  private applyResponse(response: DraftResponse): void {
    const { files, problem, checked } = response;
    this.files = files;
    this.save();
    this.renderEditor(this.editor.querySelector("select")?.value ?? "policy.cedar");
    const discard = this.statusArea.button(t("discard"), "", async () => {
      sessionStorage.removeItem(this.storageKey);
      redraw();
    });
    const recheck = !checked && this.statusArea.button(t("check"), "", () => this.recheck());
    const summary = checked && this.renderSummary({ ...response, checked }, discard);
    fill(this.element, summary ? card(t("draftReview"), summary) : h("div", "row", recheck, discard));
    if (problem) this.statusArea.show("bad", h("div", "", t("draftInvalid")), renderText(problem));
    else if (checked && (checked.changes.some(({ payee }) => payee) || failsReview(response))) {
      // A green message above a warning about fraud or a failed review would reassure the reader.
      fill(this.statusArea.element);
      this.element.querySelector(".policy-actions")?.before(hint(t("draftValid")));
      this.element.querySelector(".notice")?.scrollIntoView({ block: "center" });
    } else this.statusArea.show("good", t("draftValid"));
  }

  private renderEditor(path: string): void {
    const file = dropdown(Object.keys(this.files).map((name) => [name, name]));
    const text = h("textarea", { rows: "16", spellcheck: "false" });
    file.value = path;
    text.value = this.files[path] ?? "";
    file.onchange = () => {
      text.value = this.files[file.value] ?? "";
    };
    text.oninput = () => {
      this.files = { ...this.files, [file.value]: text.value };
      this.save();
      // The edit invalidates the last check.
      fill(this.element);
    };
    fill(
      this.editor,
      this.statusArea.form([field(t("file"), file), field(t("text"), text, "wide")], t("check"), "", () =>
        this.recheck(),
      ),
    );
  }

  /** Shows one bundle: its changes, when it takes effect, its test cases and its signatures. */
  private renderBundle(title: string, { files, checked }: CheckedBundle, changes: Child): Child {
    const untimed = checked.not_before > Date.now() ? t("startsOn", formatTime(checked.not_before)) : t("immediate");
    const cases = checked.changed_cases.map(({ name, was, is, expected }) =>
      [userText(name), [was, is, expected].map(caseOutcome)].flat(),
    );
    const caseCount = checked.cases > 0 ? t("casesChanged", cases.length, checked.cases) : t("noCases");
    return [
      h("h3", "", title),
      changes,
      notice(
        checked.wait === null ? "good" : "warn",
        checked.wait === null ? untimed : t("timeLocked", duration(checked.wait)),
      ),
      checked.too_old && notice("bad", formatApiError(checked.too_old)),
      checked.doubts.length > 0 && notice("warn", bulletList(checked.doubts.map((text) => renderText(text)))),
      collapsible(t("difference"), pre(difference(this.activeFiles, files))),
      definitionList([
        [t("newExpiry"), formatTime(checked.not_after)],
        [t("cases"), checked.cases_error ? t("casesUnreadable") : caseCount],
        [t("signedBy"), formatList(checked.signed_by)],
      ]),
      checked.cases_error && notice("warn", renderText(checked.cases_error)),
      failedCases(checked) > 0 && notice("warn", t("casesFail", failedCases(checked))),
      cases.length > 0 && table([t("name"), t("before"), t("after"), t("expected")], cases),
    ];
  }

  private renderSummary(draft: DraftResponse & CheckedBundle, discard: Child): Child {
    const { me } = this.session;
    const { checked, first, separable, delayed = [] } = draft;
    const statusArea = new StatusArea();
    const replayed = h("div", "");
    const bundles = first ? [first, draft] : [draft];
    const saveButton = ({ checked: { version, file } }: CheckedBundle) =>
      statusArea.button(first ? t("saveVersion", version) : t("saveFile"), "", async () =>
        download(`${version}.bundle`, "application/octet-stream", [fromBase64(file)]),
      );
    const maySign = me.admin && !checked.too_old;
    const ignoreReview = failsReview(draft) && checkbox();
    const signIfConfirmed = async () =>
      ignoreReview && !ignoreReview.checked ? statusArea.show("bad", t("reviewFailed")) : this.sign(bundles);
    const remaining = remainingChanges(checked.changes, first?.checked.changes ?? []);
    const replaced = remaining.filter(({ payee }) => payee?.from);
    return [
      first && [
        this.renderBundle(t("firstBundle", first.checked.version), first, [
          addressWarnings(replaced, t("addressInSecond")),
          renderChanges(first.checked.changes),
        ]),
        betweenBundles(first.interruptions),
      ],
      this.renderBundle(t(first ? "secondBundle" : "draft", checked.version), draft, renderChanges(remaining)),
      separable && notice("warn", t("splitOffer")),
      delayedChanges(delayed),
      first && maySign && hint(t("signTwice")),
      replayed,
      maySign && ignoreReview && checkboxField(t("ignoreReview"), ignoreReview),
      !me.admin && hint(t("adminsOnly")),
      h(
        "div",
        "row policy-actions",
        statusArea.button(t("replay"), "", () => this.replay(checked, replayed)),
        separable && statusArea.button(t("splitDraft"), "primary", () => this.open({ split: checked.file })),
        maySign && statusArea.button(t(first ? "signBoth" : "signDraft"), separable ? "" : "primary", signIfConfirmed),
        first && statusArea.button(t("joinDraft"), "", () => this.recheck()),
        bundles.map(saveButton),
        discard,
      ),
      statusArea.element,
    ];
  }

  private async replay({ file }: CheckedDraft, container: HTMLElement): Promise<void> {
    const { requests, changed, tightened, loosened, shown } = await call<ReplayResult>("replay", { file });
    const rows = shown.map((item) => [
      formatTime(item.time),
      loggedSummary(item.summary),
      replayedOutcome(item.was),
      replayedOutcome(item.is),
    ]);
    fill(
      container,
      h("p", { role: "status" }, t("replayed", requests, changed, tightened, loosened)),
      rows.length > 0 && table([t("time"), t("request"), t("before"), t("after")], rows),
    );
  }

  /** Signs bundles that the console encodes itself from the displayed files. */
  private async sign(bundles: CheckedBundle[]): Promise<void> {
    const { me } = this.session;
    const ids = me.passkeys.filter(({ admin }) => admin).map(({ id }) => id);
    // Collect all signatures first, so that a cancelled prompt cannot activate one bundle without the other.
    const signed = [];
    for (const { files, checked } of bundles) {
      signed.push({ checked, touch: await sign(this.session, BUNDLE, [bundle(this.session, checked, files)], ids) });
    }
    const notices: string[] = [];
    let last: DraftResponse | undefined;
    for (const { checked, touch } of signed) {
      last = await call<DraftResponse>("sign", { file: checked.file, touch }).catch((error) => {
        if (notices.length > 0) this.statusArea.show("warn", notices.join(t("sentenceGap")));
        throw error;
      });
      if (last.proposed) notices.push(t(last.proposed === "active" ? "nowActive" : "nowProposed", checked.version));
      else if (notices.length > 0) notices.push(t("secondNotProposed", checked.version));
    }
    if (last && notices.length === 0) this.applyResponse(last);
    // The node now stores the draft, with the validity period that was signed.
    sessionStorage.removeItem(this.storageKey);
    if (notices.length > 0) return redraw(notices.join(t("sentenceGap")));
    const signatureCounts = (last?.first ?? last)?.checked?.signed_by.includes(me.person);
    this.statusArea.show(signatureCounts ? "good" : "warn", t(signatureCounts ? "youSigned" : "signElsewhere"));
  }
}

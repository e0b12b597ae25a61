// The "Reports" screen: tables and bar charts for a period. The node supplies the translated headings.

import { callWhenIndexed, now } from "../api.js";
import { type Child, type Column, download, field, fill, h, pre, StatusArea, table, userText } from "../dom.js";
import { formatAmount } from "../format.js";
import { formatList, groupDigits, language, locale, type MessageKey, t, tryTranslate } from "../i18n.js";
import { schemeName } from "../keys/words.js";
import { card, columns, hint, loading, notice, stats } from "../ui.js";
import { assetName, count, money, reasonWords, stateName } from "./words.js";

/** `Table` of support/search-index/src/report.rs. */
interface Table {
  id: string;
  title: string;
  columns: string[];
  rows: string[][];
  /** The same cells before translation. */
  codes: string[][];
  bars: number | null;
  remark: string;
}

interface ReportResponse {
  report: { tables: Table[]; has_gaps: boolean };
  behind: number;
}

type Layout = [Column[], Child[][]];

const DAY_MS = 86_400_000;

/** Stands for the key in a sum over several keys, and for the asset in a total of values. */
const ALL = "*";

const PERIOD_FORMAT = new Intl.DateTimeFormat(locale, {
  year: "numeric",
  month: "short",
  day: "numeric",
  timeZone: "UTC",
});

/** The tables at the top, in their order. */
const FIRST = ["summary", "totals", "payments"];

const STYLES: Record<string, string> = { totals: "asset-totals", payments: "payment-totals" };

/** The tables that are narrow enough to stand side by side. */
const NARROW = ["signatures", "approvals", "limits"];

/** The label for the number in an event's detail. */
const NUMBERED: Record<string, MessageKey> = {
  "key.refreshed": "reportEpoch",
  "key.repaired": "reportEpoch",
  "key.reshared": "reportEpoch",
  "backup.written": "reportEpoch",
  "export.finished": "reportCards",
};

const largest = (values: string[]): number => values.reduce((max, value) => Math.max(max, Number(value)), 0);

/** A figure with its bar. Only the bar's length uses floating point. */
function withBar(label: Child, value: string, max: number): Child {
  const bar = h("div", "");
  bar.style.width = `${max > 0 ? (100 * Number(value)) / max : 0}%`;
  return h(
    "div",
    "charted",
    h("div", { class: "bar", "aria-hidden": "true" }, Number(value) > 0 && bar),
    h("span", "number", label),
  );
}

function counts({ id, columns, rows, bars }: Table): Layout {
  const max = id === "limits" ? 100 : largest(rows.map((row) => row[bars ?? 0] ?? ""));
  const cell = (text: string, column: number) =>
    column === 0 ? text : column === bars ? withBar(groupDigits(text), text, max) : groupDigits(text);
  return [columns.map((name, column) => [name, column === 0 ? "" : "number"]), rows.map((row) => row.map(cell))];
}

/** Amounts of different assets cannot be compared, so each asset has its own scale. */
function payments({ columns, codes }: Table): Layout {
  const max = new Map<string, number>();
  for (const [, , asset = "", , , amount] of codes) max.set(asset, Math.max(max.get(asset) ?? 0, Number(amount)));
  const row = ([tenant, key, asset = "", state = "", payments, amount = "0"]: string[]) => [
    key === ALL ? t("reportAllKeys") : key,
    tenant,
    userText(assetName(asset)),
    state === "signed" ? t("state signed only") : stateName(state),
    count(Number(payments)),
    withBar(userText(money({ amount, asset })), amount, max.get(asset) ?? 0),
  ];
  const [tenant = "", key = "", ...others] = columns;
  return [[key, tenant, ...others].map((name, column) => [name, column < 4 ? "" : "number"]), codes.map(row)];
}

/** The currency is a column of its own only for programs. */
function totals({ columns, rows, codes }: Table): Layout {
  const row = ([asset = "", outflow = "", funding = "", ...values]: string[], index: number) => {
    const currency = values.pop() ?? "";
    const cells = [...[outflow, funding].map(groupDigits), ...values.map((one) => one && formatAmount(one, currency))];
    if (asset !== ALL) return [userText(assetName(asset)), ...cells];
    return [rows[index]?.[0] ?? "", ...cells].map((cell) => cell && h("strong", "", cell));
  };
  return [columns.slice(0, 5).map((name, column) => [name, column === 0 ? "" : "number"]), codes.map(row)];
}

/** One row for each reason, so that its sentence appears once. The rules that gave it follow with their counts. */
function denials({ columns, codes }: Table): Layout {
  const byReason = new Map<string, { times: number; rules: string[] }>();
  for (const [reason = "", rule, , times = "0"] of codes) {
    const group = byReason.get(reason) ?? { times: 0, rules: [] };
    group.times += Number(times);
    if (rule) group.rules.push(`${rule} (${groupDigits(times)})`);
    byReason.set(reason, group);
  }

  const commonestFirst = [...byReason].sort(([, a], [, b]) => b.times - a.times);
  const max = commonestFirst[0]?.[1].times ?? 0;
  const rows = commonestFirst.map(([reason, { times, rules }]) => [
    reasonWords(reason),
    formatList(rules),
    withBar(count(times), String(times), max),
  ]);
  return [[t("reason"), t("rule"), [columns[3] ?? "", "number"]], rows];
}

/** The node joins an event's detail and its actor with a space. Only the change of a token domain has spaces itself. */
function changeDetail(kind: string, text: string): string {
  const [first = "", ...others] = text.split(" ");
  const rest = others.join(" ");
  if (kind === "key.created") return [schemeName({ scheme: first }), rest].filter(Boolean).join(" · ");
  if (kind === "kek.changed") return tryTranslate(`report kek ${first}`) ?? text;
  if (kind === "domain.changed")
    return tryTranslate(`report domain ${text.endsWith(" is finished") ? "finished" : first}`) ?? text;
  const label = kind.startsWith("bundle.") ? "reportVersion" : NUMBERED[kind];
  return label ? [t(label, first), rest].filter(Boolean).join(" · ") : text;
}

function changes({ columns, rows, codes }: Table): Layout {
  const row = ([time, what, key, detail = "", entry]: string[], index: number) => {
    const kind = codes[index]?.[1] ?? "";
    return [time, tryTranslate(`report ${kind}`) ?? what, key, detail && userText(changeDetail(kind, detail)), entry];
  };
  const [time = "", what = "", key = "", detail = ""] = columns;
  return [[[time, "nowrap"], what, key, detail, [t("logEntry"), "number"]], rows.map(row)];
}

function checks({ columns, rows }: Table): Layout {
  const isForCopying = (text: string) => /[0-9a-f]{64}|\n/.test(text);
  return [
    columns,
    rows.map(([label, text = ""]) => [h("span", "nowrap", label), isForCopying(text) ? pre(text) : text]),
  ];
}

const LAYOUTS: Record<string, (table: Table) => Layout> = {
  totals,
  payments,
  refusals: denials,
  rules: changes,
  keys: changes,
  backups: changes,
  roots: checks,
};

function renderTable(source: Table, hasGaps: boolean): Child {
  const { id, title, rows, codes, remark } = source;
  if (id === "summary") {
    const figure = ([label, value = ""]: string[], index: number) =>
      h(
        "div",
        "stat",
        hint(codes[index]?.[0] === "Refusals" ? t("reportRefusals") : label),
        h("strong", "", groupDigits(value)),
      );
    return [remark && (hasGaps ? notice("warn", remark) : h("p", "soft", remark)), stats(rows.map(figure))];
  }
  const [headings, cells] = (LAYOUTS[id] ?? counts)(source);
  const style = STYLES[id] ?? (LAYOUTS[id] === changes ? "change-log" : "");
  return card(
    id === "refusals" ? t("reportRefusals") : title,
    rows.length > 0 && h("div", style, table(headings, cells, id === "roots" || style === "change-log")),
    id === "payments" && rows.length > 0 && hint(t("reportScale")),
    remark && h("p", "soft", remark),
  );
}

function renderTables({ tables, has_gaps }: ReportResponse["report"]): Child {
  const named = (ids: string[]) => ids.flatMap((id) => tables.filter((table) => table.id === id));
  const render = (all: Table[]) => all.map((table) => renderTable(table, has_gaps));
  const others = tables.filter(({ id }) => !FIRST.includes(id) && !NARROW.includes(id));
  return [render(named(FIRST)), columns(render(named(NARROW))), render(others)];
}

/** The explanation of each error code in the report. The node has them only in English. */
function meanings(tables: Table[]): Record<string, string> {
  const rows = tables.find(({ id }) => id === "refusals")?.codes ?? [];
  return Object.fromEntries(rows.map(([code = ""]) => [code, reasonWords(code)]));
}

export function reports(): Child {
  const day = (ms: number) =>
    h("input", { type: "date", required: "", value: new Date(ms).toISOString().slice(0, 10) });
  const since = day(now() - 29 * DAY_MS);
  const until = day(now());
  const statusArea = new StatusArea();
  const result = h("div", "", loading());
  const generate = async () => {
    const period = { since: since.valueAsNumber, until: until.valueAsNumber + DAY_MS, language };
    const title = t("reportTitle", [since, until].map((day) => PERIOD_FORMAT.format(day.valueAsNumber)).join(" – "));
    const name = `tally-report-${since.value}.html`;
    const showProgress = (remaining: number) => statusArea.show("soft", t("indexing", count(remaining)));
    const { report } = await callWhenIndexed<ReportResponse>("report", period, showProgress);
    const save = async () => {
      const body = { report: period, meanings: language === "en" ? {} : meanings(report.tables) };
      const { html } = await callWhenIndexed<{ html: string; behind: number }>("report_file", body, showProgress);
      fill(statusArea.element);
      download(name, "text/html", [html]);
    };
    const buttons = h(
      "span",
      "buttons",
      statusArea.button(t("print"), "small", async () => print()),
      statusArea.button(t("saveReport"), "small", save),
    );
    fill(statusArea.element);
    fill(result, h("div", "result-head", h("h2", "", title), buttons), renderTables(report));
  };
  void statusArea.run(generate).then(() => result.querySelector(".loading")?.remove());
  return [
    statusArea.form([field(t("fromUtc"), since), field(t("toUtc"), until)], t("show"), "primary", generate),
    statusArea.element,
    result,
  ];
}

// The "Reports" screen: tables and bar charts for a period. The node supplies the translated text.

import { callWhenIndexed, now } from "../api.js";
import { type Child, download, field, fill, h, StatusArea, table } from "../dom.js";
import { language, t } from "../i18n.js";

interface Table {
  title: string;
  columns: string[];
  rows: string[][];
  bars: number | null;
  remark: string;
}

interface ReportResponse {
  report: { title: string; tables: Table[] };
  html: string;
  behind: number;
}

const DAY_MS = 86_400_000;

function svgElement(name: string, attributes: Record<string, string>, ...children: Child[]): SVGElement {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [attribute, value] of Object.entries(attributes)) element.setAttribute(attribute, value);
  return fill(element, children);
}

function renderTable({ title, columns, rows, bars, remark }: Table): Child {
  const max = rows.reduce((greatest, row) => Math.max(greatest, Number(row[bars ?? 0]) || 0), 1);
  const bar = (width: string) =>
    svgElement(
      "svg",
      { viewBox: `0 0 ${max} 1`, preserveAspectRatio: "none", "aria-hidden": "true" },
      svgElement("rect", { width, height: "1" }),
    );
  const cells = rows.map((row) => row.map((text, column) => [column === bars && bar(text), text]));
  return [
    h("h3", "", title),
    rows.length > 0 && table(columns, cells, columns.length === 2),
    remark && h("p", "soft", remark),
  ];
}

export function reports(): Child {
  const day = (ms: number) =>
    h("input", { type: "date", required: "", value: new Date(ms).toISOString().slice(0, 10) });
  const [since, until, statusArea, result] = [day(now() - 29 * DAY_MS), day(now()), new StatusArea(), h("div", "")];
  const generate = async () => {
    const period = { since: since.valueAsNumber, until: until.valueAsNumber + DAY_MS, language };
    const { report, html } = await callWhenIndexed<ReportResponse>("report", period, (remaining) =>
      statusArea.show("soft", t("indexing", remaining)),
    );
    const save = async () => download(`tally-report-${since.value}.html`, "text/html", [html]);
    const buttons = h(
      "div",
      "row",
      statusArea.button(t("print"), "", async () => print()),
      statusArea.button(t("saveReport"), "", save),
    );
    fill(statusArea.element);
    fill(result, h("h2", "", report.title), buttons, report.tables.map(renderTable));
  };
  void statusArea.run(generate);
  return [
    statusArea.form([field(t("fromUtc"), since), field(t("toUtc"), until)], t("show"), "primary", generate),
    statusArea.element,
    result,
  ];
}

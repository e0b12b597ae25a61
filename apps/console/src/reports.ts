// "Reports": a period in tables with bars. The node has worded them.

import { indexed, now } from "./api.js";
import { type Child, download, field, fill, h, Outcome, table } from "./dom.js";
import { language, t } from "./words.js";

interface Table {
  title: string;
  columns: string[];
  rows: string[][];
  bars: number | null;
  remark: string;
}

interface Answer {
  report: { title: string; tables: Table[] };
  html: string;
  behind: number;
}

const DAY_MS = 86_400_000;

function shape(name: string, attributes: Record<string, string>, ...children: Child[]): SVGElement {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [attribute, value] of Object.entries(attributes)) element.setAttribute(attribute, value);
  return fill(element, children);
}

function drawn({ title, columns, rows, bars, remark }: Table): Child {
  const most = rows.reduce((greatest, row) => Math.max(greatest, Number(row[bars ?? 0]) || 0), 1);
  const bar = (width: string) =>
    shape(
      "svg",
      { viewBox: `0 0 ${most} 1`, preserveAspectRatio: "none", "aria-hidden": "true" },
      shape("rect", { width, height: "1" }),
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
  const [since, until, outcome, result] = [day(now() - 29 * DAY_MS), day(now()), new Outcome(), h("div", "")];
  const make = async () => {
    const period = { since: since.valueAsNumber, until: until.valueAsNumber + DAY_MS, language };
    const { report, html } = await indexed<Answer>("report", period, (left) =>
      outcome.say("soft", t("indexing", left)),
    );
    const save = async () => download(`tally-report-${since.value}.html`, "text/html", [html]);
    const buttons = h(
      "div",
      "row",
      outcome.button(t("print"), "", async () => print()),
      outcome.button(t("saveReport"), "", save),
    );
    fill(outcome.element);
    fill(result, h("h2", "", report.title), buttons, report.tables.map(drawn));
  };
  void outcome.run(make);
  return [
    outcome.form([field(t("fromUtc"), since), field(t("toUtc"), until)], t("show"), "primary", make),
    outcome.element,
    result,
  ];
}

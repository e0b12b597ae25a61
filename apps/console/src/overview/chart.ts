// The bar chart of one asset's daily outflow. Floating point only places the bars: every amount in a text is exact.

import { assetName } from "../activity/words.js";
import { type Child, collapsible, fill, h, svg, table, userText } from "../dom.js";
import { formatAmount } from "../format.js";
import { formatDate, groupDigits, locale, t } from "../i18n.js";
import { type AssetTotals, activityLink, type Day, formatDay, type Total } from "./totals.js";

/** The steps between labels that fit on each axis on a phone. */
const VALUE_STEPS_MAX = 4;
const DATE_STEPS = 3;

/** A bar's part of its day's width, and the least height in percent, which keeps a small payment visible. */
const BAR_WIDTH = 0.6;
const BAR_HEIGHT_MIN = 1;

const AXIS_FORMAT = new Intl.NumberFormat(locale, { notation: "compact", maximumSignificantDigits: 3 });
const TINY_FORMAT = new Intl.NumberFormat(locale, { notation: "scientific", maximumSignificantDigits: 3 });

const percent = (value: number): string => `${value}%`;

export const paymentCount = (count: number): string =>
  t(count === 1 ? "overviewOnePayment" : "overviewPayments", groupDigits(String(count)));

/** Round values from zero to at least `highest`. */
function ticks(highest: number): number[] {
  const least = (highest || 1) / VALUE_STEPS_MAX;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = power * ([1, 2, 2.5, 5].find((factor) => factor * power >= least) ?? 10);
  return Array.from({ length: Math.ceil((highest || 1) / step) + 1 }, (_, index) => index * step);
}

function valueAxis(values: number[], top: number): Child {
  return values.map((value) => {
    const y = percent(100 - (100 * value) / top);
    const label = (value > 0 && top < 0.01 ? TINY_FORMAT : AXIS_FORMAT).format(value);
    return [
      svg("line", { x1: 0, x2: "100%", y1: y, y2: y, class: value === 0 ? "base" : "" }),
      svg("text", { x: -8, y, dy: "0.35em", "text-anchor": "end" }, label),
    ];
  });
}

/** Labels count back from today. Wide screens also show those in between, if every day can have one. */
function dateAxis(days: Day[]): Child {
  const every = Math.floor(days.length / DATE_STEPS);
  return days.map(({ start }, index) => {
    const isMain = (days.length - 1 - index) % every === 0;
    const isAtEdge = every > 2 && index === days.length - 1;
    const x = percent(isAtEdge ? 100 : (100 * (index + 0.5)) / days.length);
    const place = { x, y: "100%", dy: "1.5em", "text-anchor": isAtEdge ? "end" : "middle" };
    return (isMain || every <= 2) && svg("text", { ...place, class: isMain ? "" : "minor" }, formatDay(start));
  });
}

function column({ total }: Day, left: number, width: number, top: number): SVGElement {
  const heightOf = (amount: string) => (Number(amount) && Math.max(BAR_HEIGHT_MIN, (100 * Number(amount)) / top)) || 0;
  const confirmed = heightOf(total.confirmed);
  const unconfirmed = heightOf(total.unconfirmed);
  const place = { x: percent(left + (width * (1 - BAR_WIDTH)) / 2), width: percent(width * BAR_WIDTH) };
  const bar = (style: string, base: number, height: number) =>
    height > 0 && svg("rect", { ...place, class: style, y: percent(100 - base - height), height: percent(height) });
  const area = svg("rect", { class: "day", x: percent(left), width: percent(width), y: 0, height: "100%" });
  return svg("g", {}, area, bar("unconfirmed", confirmed, unconfirmed), bar("confirmed", 0, confirmed));
}

/** The figures of a day or of the whole period. They are also the chart's legend. */
function figures(period: string, total: Total, asset: string): Child {
  const entry = (style: "confirmed" | "unconfirmed", label: string) =>
    h("span", "", h("span", `swatch ${style}`), `${label} `, h("strong", "number", groupDigits(total[style])));
  return [
    h(
      "div",
      "",
      h("strong", "number", userText(formatAmount(total.amount, assetName(asset)))),
      h("span", "soft", ` · ${period} · ${paymentCount(total.count)}`),
    ),
    h(
      "div",
      "legend hint",
      entry("confirmed", t("overviewConfirmed")),
      " ",
      entry("unconfirmed", t("overviewSigned")),
      Number(total.funding) > 0 && [
        " ",
        h("span", "", `${t("funding")} `, h("strong", "number", groupDigits(total.funding))),
      ],
    ),
  ];
}

function dayTable({ asset, days }: AssetTotals): HTMLElement {
  const row = ({ start, total }: Day) => [
    h("a", { href: activityLink([start], asset) }, formatDate(start)),
    ...[String(total.count), total.confirmed, total.unconfirmed].map(groupDigits),
    userText(formatAmount(total.amount, assetName(asset))),
    groupDigits(total.funding),
  ];
  const numbers = [t("overviewCount"), t("overviewConfirmed"), t("overviewSigned"), t("overviewTotal"), t("funding")];
  const rows = days.filter(({ total }) => total.count > 0 || Number(total.funding) > 0).map(row);
  return table([t("overviewDay"), ...numbers.map((name): [string, string] => [name, "number"])], rows.reverse());
}

/** The chart is one stop for the Tab key. The arrow keys choose a day, and Enter or a mouse click opens its payments. */
export function chart(totals: AssetTotals, period: string): Child {
  const { asset, days } = totals;
  const values = ticks(Math.max(...days.map(({ total }) => Number(total.amount))));
  const top = values.at(-1) ?? 1;
  const width = 100 / days.length;
  const columns = days.map((day, index) => column(day, index * width, width, top));
  const image = svg("svg", { "aria-hidden": "true" }, valueAxis(values, top), dateAxis(days), columns);
  const plot = h("div", { class: "plot", tabindex: "0", role: "application" }, image);
  plot.ariaLabel = t("overviewChart", assetName(asset));
  const readout = h("div", { class: "readout", "aria-live": "polite" }, figures(period, totals.total, asset));
  let chosen = -1;
  const choose = (index: number) => {
    const day = days[index];
    columns[chosen]?.classList.remove("chosen");
    columns[index]?.classList.add("chosen");
    chosen = index;
    fill(readout, figures(day ? formatDate(day.start) : period, day?.total ?? totals.total, asset));
    // A background refresh would take the focus and the chosen day away.
    plot.closest("main")?.toggleAttribute("data-in-use", day !== undefined);
  };
  const open = () => chosen >= 0 && location.assign(activityLink([days[chosen]?.start ?? 0], asset));
  for (const [index, element] of columns.entries()) {
    element.onpointerenter = () => choose(index);
    // A touch has no hover, so it only shows the day's figures.
    element.onpointerup = (event) => event.pointerType === "mouse" && event.button === 0 && open();
  }
  plot.onpointerleave = (event) => event.pointerType === "mouse" && choose(-1);
  plot.onfocus = () => chosen < 0 && choose(days.length - 1);
  plot.onblur = () => choose(-1);
  plot.onkeydown = (event) => {
    const moves: Record<string, number> = { ArrowLeft: chosen - 1, ArrowRight: chosen + 1, Home: 0, End: days.length };
    const next = moves[event.key];
    if (event.key === "Enter") open();
    if (next === undefined || event.altKey) return;
    event.preventDefault();
    choose(Math.min(days.length - 1, Math.max(0, next)));
  };
  return [readout, plot, collapsible(t("overviewAsTable"), dayTable(totals))];
}

// The outflow per asset: this week's headline figure, and the card with the totals and the chart.

import { assetName } from "../activity/words.js";
import { type Coverage, call, type PriceList, type Session } from "../api.js";
import { gapNotice, gaps } from "../coverage.js";
import { type Child, fill, h, userText } from "../dom.js";
import { chainName, formatAmount } from "../format.js";
import { formatDate, formatList, groupDigits, t } from "../i18n.js";
import { amount, card, empty, hint, notice, stat } from "../ui.js";
import { worth } from "../value.js";
import { chart } from "./chart.js";
import { failure, type Part, Recent, settle } from "./parts.js";
import {
  type AssetTotals,
  activityLink,
  formatDays,
  midnights,
  type Series,
  totalsByAsset,
  zoneName,
} from "./totals.js";

interface Reply {
  has_view: boolean;
  behind: number;
  /** Null while the index lags. `incomplete_before` is set while archived payments are still being indexed. */
  outflow: { series: Series[]; incomplete_before: number | null } | null;
  coverage: Coverage;
  prices: PriceList | null;
}

/** A reply, with the starts of the days that were asked for. */
type Outflow = Part<Reply> & { days: number[] };

const WEEK_DAYS = 7;
const PERIODS = [WEEK_DAYS, 30, 90];

/** The user's choice, which outlives the screen's refreshes. */
const choice = { days: WEEK_DAYS, asset: "" };

const recent = new Recent<Reply>();

export async function fetchOutflow({ me }: Session, idle: boolean): Promise<Outflow> {
  const boundaries = midnights(choice.days);
  const ask = () => call<Reply>("outflow", { boundaries }, idle);
  const reply = recent.get(`${me.person} ${boundaries}`, idle, ask, ({ behind }) => behind === 0);
  return { ...(await settle(reply)), days: boundaries.slice(0, -1) };
}

/** Returns no totals if they could be too low. */
function completeTotals(reply: Reply | undefined, days: number[]): AssetTotals[] | undefined {
  const isComplete = (reply?.outflow?.incomplete_before ?? 0) <= (days[0] ?? 0);
  return reply?.outflow && isComplete ? totalsByAsset(reply.outflow.series, days) : undefined;
}

const outflows = (totals: AssetTotals[]) => totals.map(({ asset, total }) => ({ asset, amount: total.amount }));

const fundings = (totals: AssetTotals[]) =>
  totals.map(({ asset, total }) => ({ asset, amount: total.funding })).filter(({ amount }) => Number(amount) > 0);

/** What the headline figure leaves out or leaves open. Funding is always named, because a thief can fund their own deposit. */
function caveats(reply: Reply, totals: AssetTotals[], week: number[]): HTMLElement[] {
  const [first] = totals;
  const { confirmed = "0", unconfirmed = "0" } = first?.total ?? {};
  const open =
    Number(confirmed) > 0
      ? t("overviewPartConfirmed", formatAmount(unconfirmed, assetName(first?.asset ?? "")))
      : t("overviewNoneConfirmed");
  const funded = fundings(totals).map((one) => formatAmount(one.amount, assetName(one.asset)));
  const lines = [
    gaps(reply.coverage, week[0]).length > 0 && t("overviewIncomplete"),
    funded.length > 0 && t("overviewFunded", formatList(funded)),
    Number(unconfirmed) > 0 && open,
  ];
  return lines.filter((line) => line !== false).map((line) => h("div", "soft hint caveat", userText(line)));
}

export function weekStat({ value, days }: Outflow): Child {
  if (value?.has_view === false) return null;
  const week = days.slice(-WEEK_DAYS);
  const totals = completeTotals(value, week);
  const label = t("overviewWeek");
  const dates = formatDays(week);
  if (!value || !totals)
    return stat(activityLink(week), label, t(value ? "overviewCounting" : "overviewUnknown"), dates);

  const [first, ...others] = totals.filter(({ total }) => total.count > 0);
  const more =
    others.length > 2 ? t("overviewOtherAssets", others.length) : formatList(others.map((one) => assetName(one.asset)));
  const detail = [dates, more && [" · ", userText(t("overviewAlso", more))]];
  const figure = first ? amount(first.total.amount, assetName(first.asset)) : t("overviewNoOutflow");
  const tile = stat(activityLink(week, first?.asset), label, figure, detail);
  tile.firstElementChild?.after(...caveats(value, totals, week));
  return tile;
}

/** Draws the card again after a choice. `focus` names the button that keeps the keyboard's focus. */
type Choose = (change: Partial<typeof choice>, focus: string | null) => void;

function option(change: Partial<typeof choice>, isChosen: boolean, choose: Choose, ...content: Child[]): HTMLElement {
  const name = JSON.stringify(change);
  const button = h("button", { type: "button", name, "aria-pressed": String(isChosen) }, content);
  // After a click the focus is not restored, because a focused button pauses the refreshes.
  button.onclick = (event) => choose(change, event.detail === 0 ? name : null);
  return button;
}

function assetSummary({ asset, total, chains }: AssetTotals, prices: PriceList | null): Child {
  const chain = ({ chain, total }: AssetTotals["chains"][number]) =>
    h(
      "span",
      "split soft hint",
      h("span", "", chain ? chainName(chain) : t("bank")),
      " ",
      chains.length > 1 && h("span", "number", groupDigits(total.amount)),
    );
  const line = (label: string, figure: string) =>
    h("span", "split soft hint", h("span", "", label), " ", h("span", "number", figure));
  const value = worth([{ asset, amount: total.amount }], prices);
  return [
    h("strong", "number", userText(formatAmount(total.amount, assetName(asset)))),
    " ",
    chains.map(chain),
    value && line(t("value"), value),
    Number(total.funding) > 0 && line(t("funding"), groupDigits(total.funding)),
  ];
}

/** The outflow and the funding of all assets, in the currency of the prices. */
function totalValue(totals: AssetTotals[], prices: PriceList | null): Child {
  const outflow = worth(outflows(totals), prices);
  const funding = worth(fundings(totals), prices);
  if (!prices || !outflow) return null;
  const figures = [t("overviewTotalValue", outflow), funding && t("overviewFunded", funding)]
    .filter(Boolean)
    .join(" · ");
  return h("p", "total-value", h("strong", "", figures), " ", h("span", "soft", t("pricesOf", prices.date)));
}

function content({ value, error, days }: Outflow, choose: Choose): Child {
  if (!value) return failure(error);
  if (!value.outflow) return notice("info", t("overviewIndexing", groupDigits(String(value.behind))));
  const totals = completeTotals(value, days);
  if (!totals) return notice("info", t("overviewArchive", formatDate(value.outflow.incomplete_before ?? 0)));
  const shown = totals.find(({ asset }) => asset === choice.asset) ?? totals[0];
  const missing = gapNotice(gaps(value.coverage, days[0]));
  if (!shown)
    return [
      missing,
      empty(t("overviewNoPayments", formatDays(days)), t("overviewNoPaymentsHelp"), t("sentenceGap"), t("oneLog")),
    ];
  const assets = totals.map((one) =>
    option({ asset: one.asset }, one === shown, choose, assetSummary(one, value.prices)),
  );
  const link = h(
    "a",
    { href: activityLink(days, shown.asset) },
    userText(t("overviewShowPayments", assetName(shown.asset))),
  );
  return [
    missing,
    totalValue(totals, value.prices),
    h(
      "div",
      "outflow",
      h("div", { class: "assets", role: "group", "aria-label": t("overviewAsset") }, assets),
      h("div", "chart", chart(shown, formatDays(days))),
    ),
    h("div", "split foot", hint(t("overviewOutflowHelp", zoneName()), t("sentenceGap"), t("oneLog")), link),
  ];
}

export function outflowCard(session: Session, first: Outflow): Child {
  if (first.value?.has_view === false) return card(t("overviewOutflow"), hint(t("overviewNoView")));
  const holder = h("div", "slot");
  let shown = first;
  const choose: Choose = async (change, focus) => {
    Object.assign(choice, change);
    const outflow = change.days ? await fetchOutflow(session, false) : shown;
    // The user has chosen another period meanwhile.
    if (outflow.days.length !== choice.days) return;
    shown = outflow;
    draw();
    [...holder.querySelectorAll("button")].find(({ name }) => name === focus)?.focus();
  };
  const draw = () => {
    const periods = PERIODS.map((days) => option({ days }, days === shown.days.length, choose, t("days", days)));
    const group = h("div", { class: "periods", role: "group", "aria-label": t("overviewPeriod") }, periods);
    return fill(holder, card([t("overviewOutflow"), group], content(shown, choose)));
  };
  return draw();
}

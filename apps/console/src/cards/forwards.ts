// A token domain's routes, and the forwards that have used them.

import { now } from "../api.js";
import { type Child, collapsible, h, table, userText } from "../dom.js";
import { formatList, groupDigits, t } from "../i18n.js";
import { withCode } from "../keys/words.js";
import { amount, badge, empty, hint, notice, time } from "../ui.js";
import type { Domain, Forward, Outcome, Route, RouteForwards } from "./model.js";

/** The node sends this many forwards of each route, so a longer list could have gaps. Activity has all of them. */
const LISTED_MAX = 5;

/** The node never learns that somebody has settled a forward in doubt, so the alarm ends after a week. */
const IN_DOUBT_ALARM_MS = 7 * 24 * 60 * 60_000;

/** A success status does not mean that the card was charged: some processors report a decline in the body. */
function outcomeBadge({ result, status }: Outcome): HTMLElement {
  if (result !== "answered") return badge(result === "in_doubt" ? "bad" : "warn", t(`cardForward ${result}`));
  return badge(status !== null && status < 300 ? "good" : "warn", t("cardsAnswered", status ?? "?"));
}

function counts(forwards: RouteForwards | undefined): Child {
  if (!forwards?.counts.length) return h("span", "soft", t("cardsNoneYet"));
  return forwards.counts.map((one) =>
    h("div", "forward-count", `${groupDigits(String(one.count))} × `, outcomeBadge(one)),
  );
}

/** `forwards` is null if another node has them. */
export function routesTable({ routes }: Domain, forwards: RouteForwards[] | null): Child {
  const ofRoute = (name: string) => forwards?.find(({ route }) => route === name);
  const row = (route: Route): Child[] => [
    h("strong", "", userText(route.name)),
    [userText(route.processor), hint("HTTPS POST", route.host !== null && [" · ", userText(route.host)])],
    [t(route.sends_cvv ? "cardsSendsCvv" : "cardsSendsCard"), hint(formatList(route.currencies))],
    ...(forwards ? [counts(ofRoute(route.name))] : []),
  ];
  const removed = (forwards ?? [])
    .filter(({ route }) => !routes.some(({ name }) => name === route))
    .map((one) => [userText(one.route), h("span", "soft", t("cardsRouteRemoved")), null, counts(one)]);
  const rows = [...routes.map(row), ...removed];
  if (rows.length === 0) return empty(t("cardsNoRoutes"), withCode(t("cardsNoRoutesAdvice")));
  return table(
    [t("cardsRoute"), t("cardsProcessor"), t("cardsSends"), ...(forwards ? [t("cardsForwards")] : [])],
    rows,
  );
}

const newestFirst = (all: RouteForwards[], list: "latest" | "in_doubt"): (Forward & { route: string })[] =>
  all.flatMap((one) => one[list].map((forward) => ({ ...forward, route: one.route }))).sort((a, b) => b.time - a.time);

function forwardsTable(tenant: string, forwards: (Forward & { route: string })[]): Child {
  const rows = forwards.map((one) => [
    h("a", { href: `#request/${tenant}/${one.id}`, "data-step": "" }, time(one.time)),
    userText(one.route),
    outcomeBadge(one),
    one.amount && amount(one.amount, one.currency),
  ]);
  return table([t("time"), t("cardsRoute"), t("cardsResult"), [t("amount"), "number"]], rows);
}

export function latestForwards({ tenant }: Domain, all: RouteForwards[]): Child {
  const latest = newestFirst(all, "latest").slice(0, LISTED_MAX);
  return latest.length > 0 && [h("h3", "", t("cardsLatest")), forwardsTable(tenant, latest)];
}

export function forwardsInDoubt({ tenant }: Domain, all: RouteForwards[]): Child {
  const listed = newestFirst(all, "in_doubt");
  const [newest] = listed;
  if (!newest) return null;
  const counted = all.flatMap(({ counts }) => counts.filter(({ result }) => result === "in_doubt"));
  const total = groupDigits(String(counted.reduce((sum, { count }) => sum + count, 0)));
  const advice = [h("strong", "", t("cardsInDoubt", total)), " ", withCode(t("cardsInDoubtAdvice"))];
  return [
    notice(now() - newest.time < IN_DOUBT_ALARM_MS ? "bad" : "plain", advice),
    collapsible(t("cardsListInDoubt"), forwardsTable(tenant, listed)),
  ];
}

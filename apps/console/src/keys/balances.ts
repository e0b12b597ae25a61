// Balances as reconcilers last reported them. Nodes read no chain, so every figure names its source and its age.

import { now } from "../api.js";
import { type Child, h, table, userText } from "../dom.js";
import { chainName } from "../format.js";
import { formatRelative, groupDigits, t } from "../i18n.js";
import { amount, badge, card, empty, hint, time } from "../ui.js";
import type { Balance, Key } from "./model.js";
import { withCode } from "./words.js";

/** A running reconciler reports at least every two minutes, so it has stopped if it has been silent for this long. */
const REPORT_AGE_MAX_MS = 15 * 60_000;

/** The reconciler's default `max_head_age`. It allows for finality and for slow Bitcoin blocks. */
const BLOCK_AGE_MAX_MS = 3 * 60 * 60_000;

/** The most balances in a row of the list of keys. */
const LISTED_MAX = 3;

const isStale = (one: Balance): boolean =>
  now() - one.reported_at > REPORT_AGE_MAX_MS || (one.amount !== null && now() - one.block_time > BLOCK_AGE_MAX_MS);

const staleBadge = (all: Balance[]): Child => all.some(isStale) && [" ", badge("warn", t("keysStale"))];

const figure = (one: Balance): Child =>
  one.amount === null ? h("span", "soft", userText(t("keysAmountUnknown", one.asset))) : amount(one.amount, one.asset);

/** Two clients may watch the same addresses, so their reports are never added up. The newest comes first. */
const byClient = (all: Balance[]): Balance[][] =>
  [...new Set(all.map(({ client }) => client))].map((client) => all.filter((one) => one.client === client));

/** The main figures of the newest report. */
export function balanceSummary({ balances, main }: Key): Child {
  const [latest = []] = byClient(balances);
  const [first] = latest;
  if (!first) return main && h("span", "soft", t("keysNotReported"));
  const held = latest.filter((one) => one.amount === null || Number(one.amount) !== 0);
  const listed = (held.length > 0 ? held : latest).slice(0, LISTED_MAX);
  const line = (one: Balance, index: number) => [
    h("div", "", figure(one)),
    one.chain !== listed[index + 1]?.chain && hint(userText(chainName(one.chain))),
  ];
  return [
    listed.map(line),
    held.length > LISTED_MAX && hint(t("keysMore", held.length - LISTED_MAX)),
    hint(h("span", "nowrap", formatRelative(first.reported_at)), staleBadge(latest)),
  ];
}

function report(balances: Balance[]): Child {
  const [first] = balances;
  const row = (one: Balance): Child[] => [
    h("strong", "", figure(one)),
    userText(chainName(one.chain)),
    one.amount !== null && groupDigits(String(one.addresses)),
    one.amount === null
      ? h("span", "soft", t("keysChainUnread"))
      : [groupDigits(String(one.block)), hint(formatRelative(one.block_time))],
  ];
  return (
    first &&
    h(
      "div",
      "balance-report",
      table(
        [t("keysBalance"), t("keysChain"), [t("keysAddressCount"), "number"], [t("keysBlock"), "number"]],
        balances.map(row),
      ),
      hint(
        userText(t("keysReportedBy", first.client, formatRelative(first.reported_at))),
        " · ",
        time(first.reported_at),
        staleBadge(balances),
      ),
      balances.some(isStale) && hint(withCode(t("keysStaleAdvice"))),
    )
  );
}

export function balancesCard({ balances, main }: Key): Child {
  if (balances.length === 0)
    return main && card(t("keysBalances"), empty(t("keysNoBalances"), withCode(t("keysNoBalancesAdvice"))));
  const reports = byClient(balances);
  return card(t("keysBalances"), reports.length > 1 && hint(t("keysSeveralReports")), reports.map(report));
}

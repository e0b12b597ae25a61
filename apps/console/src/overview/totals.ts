// Calendar days in the device's time zone, and exact totals of the outflow.

import { now } from "../api.js";
import { formatUnits, locale } from "../i18n.js";

/** Decimal amounts. `confirmed` was reported as final, and `unconfirmed` is signed or sent. `funding` is in neither. */
interface Bucket {
  confirmed: string;
  unconfirmed: string;
  count: number;
  funding: string;
}

/** The days with payments of one asset on one chain. A bank payment has no chain. */
export interface Series {
  chain: string;
  asset: string;
  buckets: (Bucket & { start: number })[];
}

export type Total = Bucket & { amount: string };

export interface Day {
  start: number;
  total: Total;
}

export interface AssetTotals {
  asset: string;
  total: Total;
  chains: { chain: string; total: Total }[];
  days: Day[];
}

const DAY_FORMAT = new Intl.DateTimeFormat(locale, { month: "short", day: "numeric" });
const ZONE_FORMAT = new Intl.DateTimeFormat(locale, { timeZoneName: "short" });

export const formatDay = (ms: number): string => DAY_FORMAT.format(ms);

export const formatDays = (days: number[]): string => DAY_FORMAT.formatRange(days[0] ?? 0, days.at(-1) ?? 0);

export const zoneName = (): string =>
  ZONE_FORMAT.formatToParts(now()).find(({ type }) => type === "timeZoneName")?.value ?? "";

/** The start of each of the last `days` days, followed by the end of today. A day need not have 24 hours. */
export function midnights(days: number): number[] {
  const today = new Date(now());
  const midnight = (offset: number) => new Date(today.getFullYear(), today.getMonth(), today.getDate() + offset);
  return Array.from({ length: days + 1 }, (_, index) => midnight(index + 1 - days).getTime());
}

/** Links to the payments that were signed from the first to the last of `days`. */
export function activityLink(days: number[], asset?: string): string {
  const date = (ms = 0) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 10);
  const filter = { ...(asset ? { asset } : {}), dates: "signature", since: date(days[0]), until: date(days.at(-1)) };
  return `#activity/${new URLSearchParams(filter)}`;
}

function sum(amounts: string[]): string {
  const parts = amounts.map((amount) => amount.split("."));
  const decimals = Math.max(0, ...parts.map(([, fraction = ""]) => fraction.length));
  const units = parts.map(([whole, fraction = ""]) => BigInt(`${whole}${fraction.padEnd(decimals, "0")}`));
  return formatUnits(
    units.reduce((total, next) => total + next, 0n),
    decimals,
  );
}

/** The decimal places with which a bank's currency is written, such as two for EUR and none for JPY. */
function minorDigits(currency: string): number {
  if (!/^[A-Z]{3}$/.test(currency)) return 0;
  return new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions().minimumFractionDigits ?? 0;
}

function totalOf(buckets: Bucket[], digits: number): Total {
  const pad = (amount: string) => {
    const [whole, fraction = ""] = amount.split(".");
    return digits > 0 ? `${whole}.${fraction.padEnd(digits, "0")}` : amount;
  };
  const confirmed = sum(buckets.map((bucket) => bucket.confirmed));
  const unconfirmed = sum(buckets.map((bucket) => bucket.unconfirmed));
  const count = buckets.reduce((total, bucket) => total + bucket.count, 0);
  return {
    confirmed: pad(confirmed),
    unconfirmed: pad(unconfirmed),
    amount: pad(sum([confirmed, unconfirmed])),
    count,
    funding: pad(sum(buckets.map((bucket) => bucket.funding))),
  };
}

/** The totals for `days`. Assets have no common unit, so the one with the most payments comes first. */
export function totalsByAsset(series: Series[], days: number[]): AssetTotals[] {
  const inPeriod = series
    .map((one) => ({ ...one, buckets: one.buckets.filter(({ start }) => days.includes(start)) }))
    .filter(({ buckets }) => buckets.length > 0);
  const totals = [...new Set(inPeriod.map(({ asset }) => asset))].map((asset) => {
    const chains = inPeriod.filter((one) => one.asset === asset);
    const buckets = chains.flatMap((one) => one.buckets);
    const digits = chains.every(({ chain }) => chain === "") ? minorDigits(asset) : 0;
    return {
      asset,
      total: totalOf(buckets, digits),
      chains: chains.map((one) => ({ chain: one.chain, total: totalOf(one.buckets, digits) })),
      days: days.map((start) => ({
        start,
        total: totalOf(
          buckets.filter((bucket) => bucket.start === start),
          digits,
        ),
      })),
    };
  });
  return totals.sort((a, b) => b.total.count - a.total.count || a.asset.localeCompare(b.asset));
}

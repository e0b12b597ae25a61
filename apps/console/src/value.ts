// The value of amounts at the policy's prices. No floating point.

import type { PriceList } from "./api.js";
import { formatAmount } from "./format.js";
import { t } from "./i18n.js";

export interface Holding {
  amount: string;
  asset: string;
}

/** The decimal places in which products are exact: up to 78 of an amount, and 18 of a price. */
const PLACES = 96;

function units(decimal: string): [digits: bigint, places: number] {
  const [whole = "", fraction = ""] = decimal.split(".");
  return [BigInt(whole + fraction), fraction.length];
}

const hasPrice = ({ amount, asset }: Holding, prices: PriceList): boolean =>
  amount !== "" && Object.hasOwn(prices.listed, asset);

/** The total value, rounded up as in reports, such as "120 000.00 USD". It is "" if nothing has a price. */
export function worth(holdings: Holding[], prices: PriceList | null | undefined): string {
  const priced = prices ? holdings.filter((holding) => hasPrice(holding, prices)) : [];
  if (!prices || priced.length === 0) return "";

  let total = 0n;
  for (const { amount, asset } of priced) {
    const [quantity, quantityPlaces] = units(amount);
    const [price, pricePlaces] = units(prices.listed[asset] ?? "0");
    total += quantity * price * 10n ** BigInt(PLACES - quantityPlaces - pricePlaces);
  }

  const { currency, decimals } = prices;
  const unit = 10n ** BigInt(PLACES - decimals);
  const digits = ((total + unit - 1n) / unit).toString().padStart(decimals + 1, "0");
  const text = formatAmount(
    decimals > 0 ? `${digits.slice(0, -decimals)}.${digits.slice(-decimals)}` : digits,
    currency,
  );
  return priced.length < holdings.length ? t("valueAtLeast", text) : text;
}

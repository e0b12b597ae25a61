// Puts a request's action, amounts and state into words.

import type { ActivityEntry } from "../api.js";
import { chainName, checksummed, formatAmount } from "../format.js";
import { groupDigits, t, tryTranslate } from "../i18n.js";
import type { Tone } from "../ui.js";
import type { Holding } from "../value.js";

const TONES: Record<string, Tone> = {
  asked: "warn",
  waiting: "warn",
  permitted: "warn",
  signed: "plain",
  sent: "info",
  final: "good",
  cancelled: "plain",
  expired: "plain",
};

/** The states in which an administrative action was allowed to take place. */
const CARRIED_OUT = ["permitted", "signed", "sent"];

/** The states of a request that has a signature. */
const SIGNED = ["signed", "sent", "final", "unpaid"];

const isSigning = ({ operation }: ActivityEntry): boolean =>
  operation.startsWith("sign") || operation === "consolidate";

export const hasSignature = (entry: ActivityEntry): boolean => isSigning(entry) && SIGNED.includes(entry.state);

/** The sentence for an error code. The code of a newer node has none. */
export const reasonWords = (code: string): string => tryTranslate(code) ?? code;

/** The index names an asset that the policy does not list "units of CONTRACT", in English. */
export function assetName(asset: string): string {
  const contract = /^units of (.+)$/.exec(asset)?.[1];
  if (!contract) return asset;
  return contract === "the native coin" ? t("activityNativeUnits") : t("activityTokenUnits", checksummed(contract));
}

const CURRENCIES = new Set(Intl.supportedValuesOf("currency"));

/** Gives a bank's currency its usual decimal places, as in 4430.40 EUR. It never rounds. */
function padded(amount: string, currency: string): string {
  if (!CURRENCIES.has(currency)) return amount;
  const { minimumFractionDigits = 0 } = new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions();
  const [whole, fraction = ""] = amount.split(".");
  return [whole, fraction.padEnd(minimumFractionDigits, "0")].filter(Boolean).join(".");
}

export const money = ({ amount, asset }: { amount: string; asset: string }): string =>
  amount ? formatAmount(padded(amount, asset), assetName(asset)) : t("activityUnlimited", assetName(asset));

/** The action with its subject, such as "Froze key hot". It is in the past tense only if it was permitted. */
export function actionWords(entry: ActivityEntry): string {
  const { operation, subject, key, content } = entry;
  const tense = entry.kind === "admin" && CARRIED_OUT.includes(entry.state) ? "done" : "action";
  // The first word of a change to a KEK or token domain says what kind of change it is.
  const variant = entry.whole_cluster ? "cluster" : operation === "sign" ? content : subject.split(" ")[0];
  const words = (name: string) => tryTranslate(`${tense} ${name}`, key, subject);
  return words(`${operation} ${variant}`) ?? words(operation) ?? t("activityUnknownAction", key, operation);
}

/** One total for each asset that is paid. A consolidation has only internal totals. */
export function holdings({ totals, allowances }: ActivityEntry): (Holding & { flow?: string })[] {
  const paid = totals.filter(({ flow }) => flow !== "internal");
  if (paid.length > 0) return paid;
  return totals.length > 0 ? totals : allowances;
}

export const amounts = (entry: ActivityEntry): string[] =>
  holdings(entry).map((total) => (total.flow === "funding" ? t("activityFunding", money(total)) : money(total)));

export function network({ chain, content, operation }: ActivityEntry): string {
  if (chain) return chainName(chain);
  return content === "payment_file" ? t("bank") : operation === "forward" ? t("activityCardNetwork") : "";
}

export const stateName = (state: string): string => tryTranslate(`state ${state}`) ?? state;

/** The labels make clear that a signed payment may be unsent, and a permitted one unsigned. */
export function stateWords(entry: ActivityEntry): [Tone, string] {
  const { state, kind, reason } = entry;
  if (state === "signed") return kind === "payment" ? ["plain", t("state signed only")] : ["good", t("state signed")];
  if (state === "permitted") return isSigning(entry) ? ["warn", t("state permitted only")] : ["good", stateName(state)];
  if (state === "sent" && ["FORWARD_IN_DOUBT", "NO_RESPONSE"].includes(reason)) return ["warn", t("activityInDoubt")];
  return [TONES[state] ?? "bad", stateName(state)];
}

/** Why a request has its state, or who says so. */
export function stateDetail({ state, reason, limit, reported_by, replaced }: ActivityEntry): string {
  const status = /^HTTP (\d+)$/.exec(reason)?.[1];
  if (state === "rejected") return reason;
  if (status) return t("activityProcessorStatus", status);
  if (state === "refused" && limit) return t("activityOverLimit", limit);
  if (reason) return reasonWords(reason);
  const remarks = [reported_by && t("activityReportedBy", reported_by), replaced ? t("activitySameNonce") : ""];
  return remarks.filter(Boolean).join(" · ");
}

export const count = (value: number): string => groupDigits(String(value));

// The pending requests of a user, and one-line descriptions of them.

import { call, type PendingRequest } from "../api.js";
import { checksummed } from "../format.js";
import { t } from "../i18n.js";
import { find } from "./grammar.js";
import {
  type ApprovalText,
  type Line,
  type Payment,
  parseApprovalText,
  parseUnsigned,
  readAmount,
  totals,
} from "./parse.js";
import { lineText } from "./phrase.js";
import { isFlagged } from "./reasons.js";

/** One page of the requests that wait for the user, followed by those that wait only for others. */
export interface Waiting {
  requests: PendingRequest[];
  /** The numbers of both kinds, on all pages. */
  mine: number;
  others: number;
  drafts: { version: number; signed_by: string[] }[];
}

/** More totals than this, as in a batch of NFTs, do not fit in a heading. */
const TOTALS_MAX = 3;

const RED_LINES = ["danger", "foreignBank", "irreversible", "unlimitedAllowance"];
const AMBER_LINES = ["caution", "consequence", "text"];

export const fetchWaiting = (idle: boolean, limit?: number, offset = 0): Promise<Waiting> =>
  call<Waiting>("waiting", { limit, offset }, idle);

export const linkTo = ({ tenant, id }: { tenant: string; id: string }): string => `#request/${tenant}/${id}`;

export const formatTotals = (payments: Payment[]): string =>
  totals(payments)
    .map((total) => lineText(readAmount(total)))
    .join(" + ");

/** The amount that a request moves. If it has no payments, what kind of request it is. */
export function title({ payments, headline, lines }: ApprovalText): string {
  const forwarded = lines.flatMap((line) => (line.kind === "forwardAmount" ? find(line, "amount") : []));
  if (payments.length === 0) return lineText(forwarded[0] ?? headline);
  return totals(payments).length > TOTALS_MAX ? t("approvalPayments", payments.length) : formatTotals(payments);
}

export const payeeCount = (payments: Payment[]): number => new Set(payments.map(({ address }) => address)).size;

export function summarize(request: PendingRequest): string {
  const text = parseApprovalText(request.text);
  const [first] = text.payments;
  if (!first) return lineText(text.headline);
  const count = payeeCount(text.payments);
  if (count > 1) return t("approvalToMany", title(text), count);
  return t("approvalToOne", title(text), first.name || checksummed(first.address));
}

/** The lines that are shown as warnings. A line that matches no known shape is one of them. */
export const warningLines = ({ lines }: ApprovalText, tone: "bad" | "warn"): Line[] =>
  lines.filter(({ kind }) => (tone === "bad" ? RED_LINES : AMBER_LINES).includes(kind));

export const isAllowance = ({ kind }: Line): boolean => kind === "allowance" || kind === "unlimitedAllowance";

/** Whether a payee or a spender gains from the request. */
export const hasParties = ({ payments, lines }: ApprovalText): boolean =>
  payments.length > 0 || lines.some(isAllowance);

export const fundsCustomer = ({ payments }: ApprovalText): boolean =>
  payments.some(({ remarks }) => remarks.some((remark) => find(remark, "funding").length > 0));

/** The remainder of a limit after the request. It is negative if the request has to wait. */
export const remainingAfter = ({ left, max, amount }: PendingRequest["limits"][number]): bigint =>
  BigInt(left ?? max) - BigInt(amount);

/** The colour of the request's most severe warning. */
export function severity(request: PendingRequest, text = parseApprovalText(request.text)): "bad" | "warn" | null {
  const { advice, again, stopped, limits } = request;
  const unsigned = parseUnsigned(request);
  const warns = (tone: "bad" | "warn") => [text, unsigned].some((one) => warningLines(one, tone).length > 0);
  if (advice?.alike.length || warns("bad")) return "bad";
  const isUnusual = isFlagged(request) || text.headline.kind === "undecoded" || fundsCustomer(text) || warns("warn");
  const isNew = advice ? advice.first_count > 0 : hasParties(text);
  return isUnusual || isNew || again || stopped || limits.some((limit) => remainingAfter(limit) < 0n) ? "warn" : null;
}

/** The label of a request's mark in a list. */
export const markLabel = (request: PendingRequest, usual: string): string =>
  isFlagged(request) ? t("riskFlagged") : usual;

export const hasWarning = (request: PendingRequest): boolean => severity(request) !== null;

// The HTTP API of the node that serves this console (apps/helper/src/console), and its response types.

import type { CodedText } from "./coded/translate.js";
import type { Content } from "./policy/model.js";

export interface ErrorBody {
  reason: string;
  sentence: string;
  facts: Record<string, string>;
}

export class ApiError extends Error {
  constructor(readonly body: ErrorBody) {
    super(body.sentence);
  }
}

export interface CurrentUser {
  person: string;
  passkeys: { id: string; admin: boolean }[];
  trial: boolean;
  clients: Client[];
  admin: boolean;
  rules: boolean;
  nodes: boolean;
  pages: Record<string, string>;
  pages_needed: number;
}

export interface Client {
  id: string;
  tenant: string;
}

export interface NodeInfo {
  cluster: string;
  node: string;
  rp_id: string;
  time: number;
  challenge: string;
  trial: string[];
  me: CurrentUser | null;
  /** Set for a logged-in user if the policy bundle expires soon (a warning) or has expired (critical). */
  expiry: { severity: string; date_ms: number } | null;
  /** The start of a renewal that was signed in advance. */
  renews_at: number | null;
}

/** A logged-in user, with the node's details. */
export type Session = NodeInfo & { me: CurrentUser };

export interface Quorum {
  group: string;
  persons: number;
}

/** A request pending approval. Approvers sign `text`. Its fingerprint, `words`, is null if `text` is truncated. */
export interface PendingRequest {
  tenant: string;
  id: string;
  client: string;
  key: string;
  action: number;
  intent: string;
  bundle: string;
  text: string;
  words: string | null;
  /** The facts that `text` lacks under an older bundle edition, in lines like those of `text`. Nobody signs them. */
  unsigned_facts: string;
  expires: number;
  state: string;
  reason: string;
  stopped: string | null;
  needs: { rule: string; needed: Quorum[]; missing: Quorum[] }[][];
  approved: string[];
  asked: string[];
  /** Whether the user is in `asked`, or was earlier. */
  may_reject: boolean;
  again: boolean;
  /** The expiry time that this user's approval must have. It is before `expires` for the final approval. */
  approval_expires: number;
  limits: {
    limit: string;
    amount: string;
    max: string;
    left: string | null;
    decimals: number | null;
    asset: string | null;
  }[];
  advice: {
    first_count: number;
    first: string[];
    alike: [string, string][];
    paid: { address: string; asset: string; count: number; amount: string }[];
  } | null;
  /** Why it waits. Nobody signs this. */
  reasons: {
    rules: { id: string; description: string; needed: Quorum[] }[];
    asked: boolean;
    limits: { limit: string; max: string; used: string; unit: string; window_ms: number }[];
    risks: RiskVerdict[];
    value: { amount: string; currency: string; as_of_ms: number; partial: boolean } | null;
  } | null;
}

/** Without a verdict and a score, the request has no valid attestation from the provider. */
export interface RiskVerdict {
  provider: string;
  verdict: string | null;
  score: number | null;
  built_in: boolean;
  flagged: boolean;
}

/** The policy's prices of the assets in a response. Values have `decimals` places. */
export interface PriceList {
  currency: string;
  decimals: number;
  date: string;
  listed: Record<string, string>;
}

/** What the node's log lacks in the period of a query. */
export interface Coverage {
  node: string;
  witness: boolean;
  downtimes: { since: number; until: number }[];
  missing_until: number | null;
  retained_from: number | null;
}

export interface IndexedPayment {
  asset: string;
  /** Empty for an unlimited allowance. */
  amount: string;
  address: string;
  payee: string;
}

/** A request in the search index (`Entry` of support/search-index). Absent texts are empty. */
export interface ActivityEntry {
  time: number;
  /** The time of the first signature. */
  signed: number | null;
  tenant: string;
  id: string;
  client: string;
  kind: "payment" | "admin" | "other";
  /** The exact action, such as `sign_message` or `freeze`. */
  operation: string;
  content: string;
  key: string;
  whole_cluster: boolean;
  /** A change that was made to a KEK or token domain, the route of a forward, or the recipient of an export. */
  subject: string;
  state: string;
  rule: string;
  reason: string;
  limit: string;
  note: string;
  summary: string;
  chain: string;
  transaction: string;
  fee: { amount: string; asset: string } | null;
  totals: { flow: "out" | "funding" | "internal" | "card"; asset: string; amount: string; count: number }[];
  risks: RiskVerdict[];
  /** The number of payments and of fundings. */
  payment_count: number;
  payments: IndexedPayment[];
  /** Payments to the key's own deposit addresses. */
  funding: IndexedPayment[];
  consolidations: IndexedPayment[];
  allowances: IndexedPayment[];
  approvers: string[];
  reported_by: string;
  /** Whether another signature with the same nonce counts instead. */
  replaced: boolean;
}

export interface RequestDetails {
  entry: ActivityEntry | null;
  story: { leaf: number; time: number; kind: string; who: string; detail: string }[];
  pending: PendingRequest | null;
  prices: PriceList | null;
}

export interface Change {
  looser: boolean;
  file: string;
  item: string;
  words: CodedText;
  /** Set if a known payee gets another address. `from` is empty if the payee keeps the old one too. */
  payee: { name: string; from: string; to: string } | null;
  /** The rule or limit before and after the change. Only users who may read the policy get these. */
  was?: Content | null;
  is?: Content | null;
}

export interface Proposal {
  state: string;
  version: number;
  digest: string;
  due: number;
  changes: Change[];
  /** The changes that are left out because they may concern another tenant. */
  hidden: { count: number; permissive: number; addresses: number; revokes: boolean };
}

/** How far the node's clock is ahead of this device's. */
let clockOffsetMs = 0;

export const now = (): number => Date.now() + clockOffsetMs;

/** Calls the node. An `idle` call is a background refresh and does not keep the session alive. */
export async function call<T>(name: string, body: unknown = {}, idle = false): Promise<T> {
  const headers = { "content-type": "application/json", ...(idle ? { "tally-idle": "1" } : {}) };
  const response = await fetch(`/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) }).catch(
    () => null,
  );
  if (!response) throw new ApiError({ reason: "NO_ANSWER", sentence: "", facts: {} });
  if (response.ok) return response.json();
  const isJson = response.headers.get("content-type") === "application/json";
  throw new ApiError(
    isJson ? await response.json() : { reason: String(response.status), sentence: await response.text(), facts: {} },
  );
}

export async function fetchNodeInfo(idle = false): Promise<NodeInfo> {
  const response = await call<NodeInfo>("hello", {}, idle);
  clockOffsetMs = response.time - Date.now();
  return response;
}

/** Repeats a call until the node's search index has caught up with its audit log. */
export async function callWhenIndexed<T extends { behind: number }>(
  name: string,
  body: unknown,
  onProgress: (remaining: number) => void,
): Promise<T> {
  for (;;) {
    const response = await call<T>(name, body);
    if (response.behind === 0) return response;
    onProgress(response.behind);
  }
}

// Encodes the messages that users sign, from the displayed data. Field numbers follow proto/tally/v1.

import { type Client, now, type PendingRequest, type Proposal, type Session } from "./api.js";
import { type Bytes, encodeMessage, fromHex, random, taggedHash, toHex, utf8 } from "./bytes.js";

const type = (name: string) => `application/vnd.tally.${name}.v1+protobuf`;

export const APPROVAL = type("approval");
export const CANCELLATION = type("cancellation");
export const INTENT = type("intent");
export const BUNDLE = type("bundle");
export const LOGIN = "application/vnd.tally.login.v1+text";

/** The maximum validity period of an intent that needs no approval. */
const INTENT_VALIDITY_MS = 120_000;

/** Encodes an approval, or a rejection if `reason` is given (even if empty). The digest covers the displayed text. */
export async function encodeVerdict(session: Session, request: PendingRequest, reason?: string): Promise<Bytes> {
  return encodeMessage({
    1: session.cluster,
    2: request.tenant,
    3: fromHex(request.id),
    4: fromHex(request.intent),
    5: await taggedHash("tally/v1/summary", [utf8(request.text)]),
    6: fromHex(request.bundle),
    7: reason === undefined ? 1 : 2,
    8: session.me.person,
    9: request.approval_expires,
    10: reason ?? "",
  });
}

export const cancellation = (session: Session, request: PendingRequest): Bytes =>
  encodeMessage({
    1: session.cluster,
    2: request.tenant,
    3: request.client,
    4: fromHex(request.id),
    5: fromHex(request.intent),
    6: request.key,
    7: request.action,
  });

/** The fields that all intents of the console have. Times are in Unix milliseconds. */
interface IntentHeader {
  id: string;
  tenant: string;
  client: string;
  from: number;
  until: number;
  min_bundle: number;
  note: string;
}

/** Names a freeze: the node that imposed it, and its ID in hex. */
export interface FreezeName {
  by: string;
  id: string;
}

/** Every field of an unfreeze intent. `key` is empty for the whole cluster. */
export type UnfreezeOrder = IntentHeader & { key: string; lifts: FreezeName[] };

/** The maximum size of an intent's note (`NOTE_MAX_BYTES` in libs/domain/src/request/intent.rs). */
export const NOTE_MAX_BYTES = 256;

/** The note of a user's intent. It names the user, because lists of requests show only the client. */
export const noteOf = (person: string, text = ""): string => `${person}, at the console${text && `: ${text}`}`;

export function newHeader(session: Session, client: Client, text = "", validityMs = INTENT_VALIDITY_MS): IntentHeader {
  const id = toHex(random(16));
  const from = now();
  const note = noteOf(session.me.person, text);
  return { id, tenant: client.tenant, client: client.id, from, until: from + validityMs, min_bundle: 0, note };
}

/** Encodes a freeze, unfreeze or veto intent. For each, the content kind has the same number as the action. */
const intent = (session: Session, header: IntentHeader, action: number, key: string, content: Bytes): Bytes =>
  encodeMessage({
    1: fromHex(header.id),
    2: header.tenant,
    3: header.client,
    4: action,
    5: key,
    7: action,
    9: content,
    10: 2,
    11: header.from,
    12: header.until,
    13: header.min_bundle,
    14: header.note,
    15: session.cluster,
  });

/** Encodes a freeze of one key, or of the whole cluster if `key` is empty. */
export const freeze = (session: Session, client: Client, key: string, text: string): Bytes =>
  intent(session, newHeader(session, client, text), 20, key || "all", encodeMessage({ 1: key ? 2 : 1, 2: key }));

export function unfreeze(session: Session, order: UnfreezeOrder): Bytes {
  const { key } = order;
  // Nodes accept the names only in ascending order.
  const sorted = [...order.lifts].sort((a, b) => ((a.by === b.by ? a.id < b.id : a.by < b.by) ? -1 : 1));
  const lifts = sorted.map(({ by, id }) => encodeMessage({ 1: by, 2: fromHex(id) }));
  return intent(session, order, 21, key || "all", encodeMessage({ 1: key ? 2 : 1, 2: key, 3: lifts }));
}

export const veto = (session: Session, client: Client, { version, digest }: Proposal): Bytes =>
  intent(session, newHeader(session, client), 30, "policy", encodeMessage({ 1: version, 2: fromHex(digest) }));

export type Files = Record<string, string>;

export interface Header {
  version: number;
  previous: string;
  not_before: number;
  not_after: number;
  delay: number;
  /** The units that limits inherit, in the order of their IDs. Nodes accept only those of the previous bundle. */
  limit_units: [limit: string, decimals: number][];
}

export function bundle(session: Session, header: Header, files: Files): Bytes {
  const encodedFiles = Object.keys(files)
    .sort()
    .map((path) => encodeMessage({ 1: path, 2: files[path] ?? "" }));
  return encodeMessage({
    1: 1,
    2: session.cluster,
    3: header.version,
    4: fromHex(header.previous),
    5: header.not_before,
    6: header.not_after,
    7: header.delay,
    8: encodedFiles,
    9: header.limit_units.map(([limit, decimals]) => encodeMessage({ 1: limit, 2: decimals })),
  });
}

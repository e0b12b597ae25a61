// What persons sign, built here from what the page shows. The numbers are those of proto/tally/v1.

import { type Client, now, type Pending, type Proposal, type Session } from "./api.js";
import { type Bytes, fromHex, message, random, taggedHash, utf8 } from "./bytes.js";

const type = (name: string) => `application/vnd.tally.${name}.v1+protobuf`;

export const APPROVAL = type("approval");
export const CANCELLATION = type("cancellation");
export const INTENT = type("intent");
export const BUNDLE = type("bundle");
export const LOGIN = "application/vnd.tally.login.v1+text";

/** As long as an intent that waits for nobody may be valid. */
const INTENT_MS = 120_000;

/** An approval, or with a reason, which may be empty, a rejection. The digest is of the very text that is shown. */
export async function verdict(session: Session, request: Pending, reason?: string): Promise<Bytes> {
  return message({
    1: session.cluster,
    2: request.tenant,
    3: fromHex(request.id),
    4: fromHex(request.intent),
    5: await taggedHash("tally/v1/summary", [utf8(request.text)]),
    6: fromHex(request.bundle),
    7: reason === undefined ? 1 : 2,
    8: session.me.person,
    9: request.expires,
    10: reason ?? "",
  });
}

export const cancellation = (session: Session, request: Pending): Bytes =>
  message({
    1: session.cluster,
    2: request.tenant,
    3: request.client,
    4: fromHex(request.id),
    5: fromHex(request.intent),
    6: request.key,
    7: request.action,
  });

/** Of both actions the content's kind has the action's number. */
function intent(session: Session, client: Client, action: number, key: string, content: Bytes): Bytes {
  const from = now();
  return message({
    1: random(16),
    2: client.tenant,
    3: client.id,
    4: action,
    5: key,
    7: action,
    9: content,
    10: 2,
    11: from,
    12: from + INTENT_MS,
    14: `${session.me.person}, at the console`,
    15: session.cluster,
  });
}

/** Of one key, or without one of everything. */
export const freeze = (session: Session, client: Client, key: string): Bytes =>
  intent(session, client, 20, key || "all", message({ 1: key ? 2 : 1, 2: key }));

export const veto = (session: Session, client: Client, { version, digest }: Proposal): Bytes =>
  intent(session, client, 30, "policy", message({ 1: version, 2: fromHex(digest) }));

export type Files = Record<string, string>;

export interface Header {
  version: number;
  previous: string;
  not_before: number;
  not_after: number;
  delay: number;
}

export function bundle(session: Session, header: Header, files: Files): Bytes {
  const each = Object.keys(files)
    .sort()
    .map((path) => message({ 1: path, 2: files[path] ?? "" }));
  return message({
    1: 1,
    2: session.cluster,
    3: header.version,
    4: fromHex(header.previous),
    5: header.not_before,
    6: header.not_after,
    7: header.delay,
    8: each,
  });
}

// A request and its signed envelope (docs/integrate/clients.md, "An intent, step by step").

import { randomUUID } from "node:crypto";
import { create, toBinary } from "@bufbuild/protobuf";
import { UsageError } from "./errors.js";
import { type Envelope, EnvelopeSchema, IntentBodySchema } from "./gen/tally/v1/types_pb.js";
import type { Profile } from "./profile.js";

export const ACTION_SIGN = 1;

/** How long a request is valid unless more is asked for. */
export const USUAL_MS = 300_000;

/** The bounds of nodes: an envelope, a note, and the time of a request without persons and with them. */
const ENVELOPE_MAX_BYTES = 64 * 1024;
const NOTE_MAX_BYTES = 256;
const [SHORT_MAX_MS, LONG_MAX_MS] = [10 * 60_000, 24 * 60 * 60_000];

/** An intent begins in the past, so that a clock that is ahead does no harm. */
const [EARLIER_MIN_MS, EARLIER_MAX_MS] = [2_000, 299_000];

/** What the content is: `IntentBody.kind` of types.proto. */
export enum Kind {
  EvmTransaction = 1,
  Message = 2,
  RawDigest = 4,
  BankPayments = 5,
  TypedData = 50,
  PersonalMessage = 51,
  Psbt = 60,
  BitcoinMessage = 61,
}

const PURPOSES: Partial<Record<Kind, number>> = { [Kind.Message]: 2, [Kind.PersonalMessage]: 2, [Kind.RawDigest]: 3 };
const PURPOSE_TRANSACTION = 1;

/** What is to be signed, and with which key. `chain` is CAIP-2, such as "eip155:1". */
export interface Order {
  key: string;
  kind: Kind;
  content: Uint8Array;
  chain?: string;
  path?: number[];
}

/** Of each call that signs. */
export interface Options {
  /** 32 hex digits, or a UUID. Store it before the call: one id is signed once, however often it is asked. */
  requestId?: string;
  /** For approvers and the log. */
  note?: string;
  /** How long persons may take; without it `waitMs`, and five minutes at least. At most a day. */
  validForMs?: number;
  /** How long to wait for persons before `NeedsApproval` is thrown. */
  waitMs?: number;
  /** For all attempts at the nodes together; 45 seconds without it. */
  timeoutMs?: number;
}

export const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

export function idBytes(requestId: string): Uint8Array {
  const digits = requestId.replaceAll("-", "");
  if (!/^[0-9a-f]{32}$/i.test(digits)) throw new UsageError("a request id is 32 hex digits, or a UUID");
  return Buffer.from(digits, "hex");
}

/** A DSSE envelope around a body. */
export function envelope(profile: Profile, what: "intent" | "cancellation", payload: Uint8Array): Envelope {
  const payloadType = `application/vnd.tally.${what}.v1+protobuf`;
  const head = Buffer.from(`DSSEv1 ${payloadType.length} ${payloadType} ${payload.length} `);
  const signatures = [{ keyId: profile.keyId, signature: profile.sign(Buffer.concat([head, payload])) }];
  return create(EnvelopeSchema, { payload, payloadType, signatures });
}

/** Draws a request id unless there is one, sets the times, and signs. */
export function seal(profile: Profile, order: Order, options: Options, nowMs = Date.now()) {
  const { requestId = randomUUID(), note = "", waitMs = 0, validForMs = Math.max(waitMs, USUAL_MS) } = options;
  if (Buffer.byteLength(note) > NOTE_MAX_BYTES || /\p{Cc}/u.test(note)) {
    throw new UsageError("a note has at most 256 bytes, and no control characters");
  }
  if (!(validForMs > 0 && validForMs <= LONG_MAX_MS)) throw new UsageError("a request is valid for a day at most");
  const validMs = Math.min(Math.ceil(validForMs), LONG_MAX_MS - EARLIER_MIN_MS);
  const longest = validMs <= SHORT_MAX_MS - EARLIER_MIN_MS ? SHORT_MAX_MS : LONG_MAX_MS;
  const body = create(IntentBodySchema, {
    ...profile.names,
    requestId: idBytes(requestId),
    action: ACTION_SIGN,
    key: order.key,
    path: order.path,
    kind: order.kind,
    chain: order.chain,
    content: order.content,
    purpose: PURPOSES[order.kind] ?? PURPOSE_TRANSACTION,
    notBeforeMs: BigInt(nowMs - Math.min(longest - validMs, EARLIER_MAX_MS)),
    expiresAtMs: BigInt(nowMs + validMs),
    note,
  });
  // Ascending fields and no defaults, which is the only encoding of a signed body that nodes take.
  const intent = envelope(profile, "intent", toBinary(IntentBodySchema, body));
  const bytes = toBinary(EnvelopeSchema, intent);
  if (bytes.length > ENVELOPE_MAX_BYTES) {
    throw new UsageError("a request has at most 64 KiB; `tally sign` takes larger files");
  }
  return { requestId: hex(body.requestId), intent, bytes };
}

// What can go wrong, by who has to act.

import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { Code, type ConnectError } from "@connectrpc/connect";
import { REASONS } from "./gen/reasons.js";

/** Any error of this package. */
export class TallyError extends Error {
  /** Of the request that it is about, in hex. */
  requestId?: string;

  constructor(message: string) {
    super(message);
    this.name = new.target.name;
  }
}

/** The profile or an argument is wrong. Nothing was sent. */
export class UsageError extends TallyError {}

/** A node has answered with something else than was asked for. Do not use it, and tell the operators. */
export class WrongAnswer extends TallyError {}

/** A node refused the call. `reason` is a code from docs/reference/errors.md, and `metadata` has the details. */
export class Refused extends TallyError {
  isRetried = false;
  retryAfterMs?: number;

  constructor(
    readonly reason: string,
    readonly sentence: string,
    readonly metadata: Record<string, string> = {},
    readonly endpoint = "",
  ) {
    super(`${reason}: ${sentence}`);
  }
}

/** Rules, a limit, a freeze or a person forbid it. Asking again does not help. */
export class Denied extends Refused {}

/** Persons are asked. This is no failure: the nodes sign once they have approved. */
export class NeedsApproval extends Refused {}

/** Something is away. The request may still be signed: repeat it with the same `requestId`. */
export class Unavailable extends Refused {}

/** No node has answered in time. */
export class Unreachable extends Unavailable {}

const CLASSES: Record<string, typeof Refused> = { denied: Denied, approval: NeedsApproval, unavailable: Unavailable };
const RETRIED = [Code.Unavailable, Code.DeadlineExceeded, Code.Aborted];

export function refusal(reason: string, sentence: string, metadata = {}, endpoint = ""): Refused {
  const [kind, isRetried] = (Object.hasOwn(REASONS, reason) && REASONS[reason]) || ["other", false];
  return Object.assign(new (CLASSES[kind] ?? Refused)(reason, sentence, metadata, endpoint), { isRetried });
}

export function unreachable(what: string, endpoint: string): Refused {
  const advice = "check that nodes run and that the profile's certificates are the cluster's";
  return Object.assign(new Unreachable("UNREACHABLE", `${endpoint}: ${what}; ${advice}`, {}, endpoint), {
    isRetried: true,
  });
}

/** The fields of a message of google.rpc, by number. Those that we read are numbers, texts and messages. */
function fields(message: Uint8Array = new Uint8Array()) {
  const [reader, numbers, parts] = [new BinaryReader(message), [] as number[], [] as Uint8Array[][]];
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (type === WireType.Varint) numbers[field] = Number(reader.int64());
    else if (type === WireType.LengthDelimited) parts[field] = [...(parts[field] ?? []), reader.bytes()];
    else reader.skip(type, field);
  }
  return { numbers, parts, text: (field: number) => new TextDecoder().decode(parts[field]?.[0]) };
}

/** The error of a call that has failed. A known reason decides; the code beside it may be a proxy's. */
export function ofCall({ code, rawMessage, details, cause }: ConnectError, endpoint: string): Refused {
  const detail = (name: string) =>
    details.flatMap((one) => ("type" in one && one.type === `google.rpc.${name}` ? [fields(one.value)] : []))[0];
  const [info, retry] = [detail("ErrorInfo"), detail("RetryInfo")];
  const reason = info?.text(2) === "tally" ? info.text(1) : "";
  const metadata = Object.fromEntries((info?.parts[3] ?? []).map(fields).map(({ text }) => [text(1), text(2)]));
  if (Object.hasOwn(REASONS, reason)) {
    const [, seconds = 0, nanos = 0] = fields(retry?.parts[1]?.[0]).numbers;
    const retryAfterMs = retry && seconds * 1e3 + nanos / 1e6;
    return Object.assign(refusal(reason, rawMessage, metadata, endpoint), { retryAfterMs });
  }
  // Connect makes `Internal` or `Canceled` of a connection that breaks.
  const isBroken = cause !== undefined || [Code.Internal, Code.Canceled].includes(code);
  const isRetried = RETRIED.includes(code);
  if (!reason && (isRetried || isBroken)) return unreachable(rawMessage, endpoint);
  const isDenied = [Code.PermissionDenied, Code.Unauthenticated].includes(code);
  const Class = isDenied ? Denied : isRetried || code === Code.ResourceExhausted ? Unavailable : Refused;
  const word = reason || Code[code].replace(/\B[A-Z]/g, "_$&").toUpperCase();
  return Object.assign(new Class(word, rawMessage, metadata, endpoint), { isRetried });
}

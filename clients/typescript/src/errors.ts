// Error classes, grouped by how the caller should respond.

import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { Code, type ConnectError } from "@connectrpc/connect";
import { REASONS } from "./gen/reasons.js";

/** Base class of this package's errors. */
export class TallyError extends Error {
  /** The ID of the affected request, in hex. */
  requestId?: string;

  constructor(message: string) {
    super(message);
    this.name = new.target.name;
  }
}

/** The profile or an argument is wrong. Nothing was sent. */
export class UsageError extends TallyError {}

/** A node's response does not match the request. Do not use it, and notify the operators. */
export class WrongAnswer extends TallyError {}

/** A node refused the call. `reason` is a code from docs/reference/errors.md, and `metadata` has the details. */
export class Refused extends TallyError {
  isRetried = false;
  retryAfterMs?: number;
  /** @deprecated Use `description`. */
  readonly sentence: string;

  constructor(
    readonly reason: string,
    readonly description: string,
    readonly metadata: Record<string, string> = {},
    readonly endpoint = "",
  ) {
    super(`${reason}: ${description}`);
    this.sentence = description;
  }
}

/** A rule, limit, freeze or approver denied the request. Retrying does not help. */
export class Denied extends Refused {}

/** The request is pending approval. The nodes sign it once it is approved. */
export class NeedsApproval extends Refused {}

/** A node or HSM is unavailable. The request may still be signed: retry with the same `requestId`. */
export class Unavailable extends Refused {}

/** No node responded in time. */
export class Unreachable extends Unavailable {}

const CLASSES: Record<string, typeof Refused> = { denied: Denied, approval: NeedsApproval, unavailable: Unavailable };
const RETRIED = [Code.Unavailable, Code.DeadlineExceeded, Code.Aborted];

export function refusal(reason: string, description: string, metadata = {}, endpoint = ""): Refused {
  const [kind, isRetried] = (Object.hasOwn(REASONS, reason) && REASONS[reason]) || ["other", false];
  return Object.assign(new (CLASSES[kind] ?? Refused)(reason, description, metadata, endpoint), { isRetried });
}

export function unreachable(cause: string, endpoint: string): Refused {
  const advice = "check that the nodes are running and that the profile's TLS certificates belong to this cluster";
  return Object.assign(new Unreachable("UNREACHABLE", `${endpoint}: ${cause}; ${advice}`, {}, endpoint), {
    isRetried: true,
  });
}

/** Decodes the varint and length-delimited fields of a google.rpc message, indexed by field number. */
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

/** Converts a failed call. A known reason overrides the gRPC status, which a proxy may have set. */
export function fromRpcError({ code, rawMessage, details, cause }: ConnectError, endpoint: string): Refused {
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
  // Connect reports a broken connection as `Internal` or `Canceled`.
  const isBroken = cause !== undefined || [Code.Internal, Code.Canceled].includes(code);
  const isRetried = RETRIED.includes(code);
  if (!reason && (isRetried || isBroken)) return unreachable(rawMessage, endpoint);
  const isDenied = [Code.PermissionDenied, Code.Unauthenticated].includes(code);
  const Class = isDenied ? Denied : isRetried || code === Code.ResourceExhausted ? Unavailable : Refused;
  const errorCode = reason || Code[code].replace(/\B[A-Z]/g, "_$&").toUpperCase();
  return Object.assign(new Class(errorCode, rawMessage, metadata, endpoint), { isRetried });
}

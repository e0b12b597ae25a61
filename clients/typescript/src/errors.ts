// Error classes, grouped by how the caller should respond.

import { Code, type ConnectError } from "@connectrpc/connect";
import { REASONS } from "./gen/reasons.js";
import { decodeFields } from "./wire.js";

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

/** An `IntentSigner` gave no valid signature. An earlier call may have sent the request, so keep its ID. */
export class IntentSignerError extends TallyError {}

/** A node's response does not match the request. Do not use it, and notify the operators. */
export class WrongAnswer extends TallyError {}

/** The metadata that names the cause of a refusal, and the way out. */
const EXPLANATIONS = { silent: "No answer from", detail: "Detail", hint: "Hint", may_be_signed: "Warning" };

const explanation = (metadata: Record<string, string>) =>
  Object.entries(EXPLANATIONS)
    .map(([name, label]) => (metadata[name] ? ` ${label}: ${metadata[name]}` : ""))
    .join("");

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
    super(`${reason}: ${description}${explanation(metadata)}`);
    this.sentence = description;
  }

  /** The most specific error code, such as `CVV_MISSING`. `reason` is its category. */
  get exactReason(): string {
    return this.metadata.exact_reason ?? this.reason;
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

/** The node could not connect to the processor, and sent nothing. The same `SignedForward` may be sent again. */
export class NotSent extends Unavailable {}

/** The processor may have received the request, and the node will never send it again. Look up the payment there. */
export class ForwardInDoubt extends Refused {}

const CLASSES: Record<string, typeof Refused> = { denied: Denied, approval: NeedsApproval, unavailable: Unavailable };
const RETRIED = [Code.Unavailable, Code.DeadlineExceeded, Code.Aborted];

/** Replaces the node's advice to generate a new ID, which could pay twice. */
const CONFLICT =
  "This request ID belongs to an earlier request, which may have been carried out or may still be. " +
  "Look it up. Use a new ID for the same operation only after its cancellation has succeeded.";

export function refusal(
  reason: string,
  description: string,
  metadata: Refused["metadata"] = {},
  endpoint = "",
): Refused {
  // These two are never retried. After a further attempt that got no response, `NotSent` would no longer be true.
  if (metadata.exact_reason === "NOT_SENT") return new NotSent(reason, description, metadata, endpoint);
  if (metadata.exact_reason === "FORWARD_IN_DOUBT") return new ForwardInDoubt(reason, description, metadata, endpoint);
  const [kind, isRetried] = (Object.hasOwn(REASONS, reason) && REASONS[reason]) || ["other", false];
  const text = reason === "REQUEST_ID_CONFLICT" ? CONFLICT : description;
  return Object.assign(new (CLASSES[kind] ?? Refused)(reason, text, metadata, endpoint), { isRetried });
}

export function wrongSignature(subject: string, key: string): WrongAnswer {
  const advice = `the nodes may have signed it, so compare the pin with \`tally key show ${key}\` before you try again`;
  return new WrongAnswer(`the result is not a signature over this ${subject} by the pinned key ${key}; ${advice}`);
}

export function unreachable(cause: string, endpoint: string): Refused {
  const advice = "check that the nodes are running and that the profile's TLS certificates belong to this cluster";
  return Object.assign(new Unreachable("UNREACHABLE", `${endpoint}: ${cause}; ${advice}`, {}, endpoint), {
    isRetried: true,
  });
}

const UNKNOWN =
  "It is unknown whether the request exists, because some nodes did not answer. " +
  "It may have been carried out. Ask again when those nodes are back.";

const isSilence = ({ reason }: Refused) => reason !== "REQUEST_NOT_FOUND";

/** The endpoints whose error leaves open whether they have the request. */
export const silentNodes = (errors: Refused[]): string[] => errors.filter(isSilence).map(({ endpoint }) => endpoint);

/** Combines the errors of all endpoints. A request is not found only if each of them says so. */
export function lookupError(errors: Refused[]): Refused {
  const silent = silentNodes(errors);
  const answer = errors.find((error) => !(error instanceof Unavailable));
  // Either no node has the request, or none could be asked and one gives a lasting cause.
  if (answer && (silent.length === 0 || silent.length === errors.length)) return answer;
  const detail = errors.find(isSilence)?.description ?? "";
  const metadata = { exact_reason: "REQUEST_UNKNOWN", silent: silent.join(", "), detail };
  if (errors.every((error) => error instanceof Unreachable)) return new Unreachable("UNREACHABLE", UNKNOWN, metadata);
  return refusal("PARTICIPANTS", UNKNOWN, metadata);
}

/** Adds the request ID to the errors of a call. */
export async function withRequestId<T>(requestId: string, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    if (error instanceof TallyError) error.requestId = requestId;
    throw error;
  }
}

/** Parses an argument with a library. Do not use it for secrets, which the library's message may quote. */
export function parseArgument<T>(problem: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (error instanceof UsageError) throw error;
    throw new UsageError(`${problem}: ${(error as Error).message.split("\n")[0]}`);
  }
}

/** Runs a check of untrusted data. Libraries throw on malformed data, which counts as a failed check. */
export function holds(check: () => boolean): boolean {
  try {
    return check();
  } catch {
    return false;
  }
}

/** Converts a failed call. A known reason overrides the gRPC status, which a proxy may have set. */
export function fromRpcError({ code, rawMessage, details, cause }: ConnectError, endpoint: string): Refused {
  const detail = (name: string) =>
    details.flatMap((one) => ("type" in one && one.type === `google.rpc.${name}` ? [decodeFields(one.value)] : []))[0];
  const info = detail("ErrorInfo");
  const retry = detail("RetryInfo");
  const reason = info?.text(2) === "tally" ? info.text(1) : "";
  const metadata = Object.fromEntries((info?.parts[3] ?? []).map(decodeFields).map(({ text }) => [text(1), text(2)]));
  if (Object.hasOwn(REASONS, reason)) {
    const [, seconds = 0, nanos = 0] = decodeFields(retry?.parts[1]?.[0]).numbers;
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

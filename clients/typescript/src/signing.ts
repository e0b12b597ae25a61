// Requests a signature, uploads large content, and waits for approvals.

import { setTimeout as sleep } from "node:timers/promises";
import { type CallOptions, Code, ConnectError } from "@connectrpc/connect";
import { NeedsApproval, Refused, refusal, Unavailable, withRequestId, wrongSignature } from "./errors.js";
import { fittedFields, type IntentFields, isLarge, type RequestParams, type TransactionOptions } from "./intent.js";
import { LARGE_ATTEMPT_MS, LARGE_CALL_MS, type Service } from "./nodes.js";
import { decodeSigned, findRequest, type Request, type Signed } from "./requests.js";
import { fingerprintOf, hasReason, POLL_MS, requestIdOf, type Sender } from "./sender.js";

/** The most that one PutContent call accepts. */
const CHUNK_BYTES = 1024 * 1024;

const COMPLETED = "A request with this ID was completed, but no node returns its signature. See `tally request proof`.";
const ENDED = "The request with this ID was refused. See `tally policy explain ID`.";
const MAY_BE_SIGNED = "The request may have been signed, because these nodes did not answer";
const NO_RESULT = "The request has no result yet. Use a new request ID only after its cancellation has succeeded.";
const PENDING = "The request is pending approval.";
const PENDING_UNKNOWN =
  "An earlier request with this ID is pending approval. This client did not send it, and cannot compare the content. " +
  "If you have changed the content, cancel the request.";

/** Verifies that a result is the key's signature over exactly the requested content. Throwing counts as false. */
export type Check = (signed: Signed) => boolean | Promise<boolean>;

export async function sign(
  sender: Sender,
  params: RequestParams,
  check: Check,
  options: TransactionOptions,
): Promise<Signed> {
  const requestId = requestIdOf(options);
  const { waitMs = 0 } = options;
  const { fields, detached } = fittedFields(sender.nodes.profile, params, options);
  let mismatch = wrongSignature("request", params.key);
  const lookUp = (error: unknown) => {
    sender.remember(requestId, fingerprintOf(fields), error);
    // A retry has new timestamps, so the nodes see a different intent with the same ID.
    if (hasReason(error, "REQUEST_ID_CONFLICT")) mismatch = error;
    else if (!(error instanceof NeedsApproval && waitMs > 0)) {
      if (!(error instanceof Refused && error.metadata.may_be_signed)) throw error;
      mismatch = error;
      return signedDespite(sender, requestId, error);
    }
    return waitForResult(sender, requestId, fields, waitMs, mismatch);
  };
  return withRequestId(requestId, async () => {
    const signed = await sender
      .send({ ...options, requestId }, () => ({
        fields,
        isCompletedByNodes: true,
        ...(isLarge(params) && { attemptMs: LARGE_ATTEMPT_MS, totalMs: LARGE_CALL_MS }),
        async send(service, intent, call) {
          if (detached && fields.contentSha256) await upload(service, fields.contentSha256, detached, call);
          return decodeSigned(requestId, await service.sign({ intent }, call));
        },
        read: (signed: Signed) => signed,
      }))
      .catch(lookUp);
    const isValid = await Promise.resolve(signed)
      .then(check)
      .catch(() => false);
    if (isValid !== true) throw mismatch;
    return signed;
  });
}

/** Sends the part of the content that the node does not have. The first call only asks how much it has. */
async function upload(service: Service, sha256: Uint8Array, content: Uint8Array, call: CallOptions): Promise<void> {
  const size = BigInt(content.length);
  for (let [offset, piece] = [0n, content.subarray(0, 0)]; offset < size; ) {
    const { received } = await service.putContent({ sha256, size, offset, piece }, call);
    if (piece.length > 0 && received <= offset) {
      throw new ConnectError("the node discarded the content during the upload", Code.Aborted);
    }
    [offset, piece] = [received, content.subarray(Number(received), Number(received) + CHUNK_BYTES)];
  }
}

/** Returns the signature of an earlier call that the denying node has missed, or throws the denial. */
async function signedDespite(sender: Sender, requestId: string, denial: Refused): Promise<Signed> {
  const { signed } = await findRequest(sender.nodes, requestId).catch((cause) => {
    throw Object.assign(denial, { cause });
  });
  if (!signed) throw denial;
  return signed;
}

async function waitForResult(sender: Sender, requestId: string, fields: IntentFields, ms: number, mismatch: Error) {
  const deadline = performance.now() + ms;
  const earlier = sender.unsigned.get(requestId);
  const isOtherContent = earlier !== undefined && earlier.fingerprint !== fingerprintOf(fields);
  for (;;) {
    const status = await findRequest(sender.nodes, requestId).catch((error) => {
      if (error instanceof Unavailable) return error;
      throw error;
    });
    if (!(status instanceof Unavailable)) {
      if (status.signed) return status.signed;
      if (status.state === "completed") throw refusal("ALREADY_SIGNED", COMPLETED);
      if (isOtherContent || !["", fields.key].includes(status.key)) throw mismatch;
      if (status.state === "refused") {
        const first = earlier?.error.reason === status.reason ? earlier?.error : undefined;
        const metadata = { ...first?.metadata };
        if (status.silent?.length) metadata.may_be_signed = `${MAY_BE_SIGNED}: ${status.silent.join(", ")}.`;
        throw refusal(status.reason, first?.description ?? ENDED, metadata, first?.endpoint);
      }
    }
    const remaining = deadline - performance.now();
    if (!(remaining > 0)) {
      throw status instanceof Unavailable ? status : unfinished(status, earlier ? PENDING : PENDING_UNKNOWN);
    }
    await sleep(Math.min(POLL_MS, remaining));
  }
}

const unfinished = ({ state, approvers, metadata }: Request, description: string) =>
  state === "waiting"
    ? refusal("APPROVALS_REQUIRED", description, { ...metadata, asked: approvers.join(", ") })
    : new Unavailable("IN_DOUBT", NO_RESULT);

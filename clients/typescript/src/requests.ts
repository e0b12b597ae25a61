// Looks up and cancels requests, and reports their outcomes.

import { create, toBinary } from "@bufbuild/protobuf";
import { lookupError, Refused, silentNodes, Unavailable, UsageError, unreachable } from "./errors.js";
import { OutcomeBodySchema } from "./gen/tally/v1/activity_pb.js";
import { CancellationBodySchema, type Request as ProtoRequest, type SignResponse } from "./gen/tally/v1/signing_pb.js";
import { IntentAction } from "./gen/tally/v1/types_pb.js";
import { envelope, idBytes, signAsync } from "./intent.js";
import { ATTEMPT_MS, CALL_MS, type Nodes, READ_MS } from "./nodes.js";
import { hex } from "./wire.js";

/** Indexed by `RequestState`. */
const STATES = ["received", "received", "refused", "completed", "waiting"] as const;

/** The actions, other than signing, that can be pending approval. A cancellation must name the action. */
const ACTIONS = new Map([
  ["create_key", IntentAction.CREATE_KEY],
  ["create_hsm_key", IntentAction.CREATE_HSM_KEY],
  ["reveal", IntentAction.REVEAL],
  ["forward", IntentAction.REVEAL],
]);

/** In the order of their numbers in `OutcomeBody.progress`, from 1. */
const OUTCOMES = ["sent", "final", "failed"] as const;

/** What happened to a signed payment at the chain or bank. */
export type Outcome = (typeof OUTCOMES)[number];

/** A signing result (`SignResponse` in signing.proto). */
export interface Signed {
  requestId: string;
  rule: string;
  signature: Uint8Array;
  recoveryId: number;
  signedPayload: Uint8Array;
  finalTransaction: Uint8Array;
  /** For a Bitcoin or Solana transaction, the derivation path that the node states for each signature. */
  paths?: number[][];
}

/** The most advanced status that any node reports for a request. */
export interface Request {
  requestId: string;
  key: string;
  /** Such as "sign", "create_key" or "reveal". */
  action: string;
  intentDigest: Uint8Array;
  state: (typeof STATES)[number];
  reason: string;
  /** The people who may approve the request, while it is pending approval. */
  approvers: string[];
  /** The people who have approved it. While it is pending, only those whose approvals still count. */
  approvedBy: string[];
  /** While the request is pending, its `rule` and the approvals that it lacks, as in `NeedsApproval`. */
  metadata?: Record<string, string>;
  signed?: Signed;
  /** If no node returned a signature, the endpoints that did not answer. They may know a later state. */
  silent?: string[];
}

export function decodeSigned(requestId: string, response: SignResponse): Signed {
  const { rule, signature, signedPayload, finalTransaction, signatures } = response;
  const { bytes = new Uint8Array(), recoveryId = 0 } = signature ?? {};
  const paths = signatures.map(({ path }) => path);
  return { requestId, rule, signature: bytes, recoveryId, signedPayload, finalTransaction, paths };
}

function decodeRequest(requestId: string, proto: ProtoRequest): Request {
  const state = STATES[proto.state] ?? "received";
  const approval = proto.pending?.state ?? "";
  const isEnded = state === "waiting" && ["rejected", "cancelled", "expired"].includes(approval);
  const approvals = (proto.pending ?? proto).said.filter(({ verdict }) => verdict === "approved");
  const needs = state === "waiting" && !isEnded ? (proto.pending?.needs ?? []) : [];
  const metadata: Record<string, string> = {};
  for (const [index, { rule, missing }] of needs.flatMap(({ paths }) => paths.slice(0, 1)).entries()) {
    const quorums = missing.map(({ persons, group }) => `${persons} of ${group}`);
    metadata.rule ??= rule;
    metadata[`missing_${index + 1}`] = `${rule}: ${quorums.join(", ")}`;
  }
  return {
    requestId,
    key: proto.key,
    action: proto.action,
    intentDigest: proto.intentDigest,
    state: isEnded ? "refused" : state,
    reason: isEnded ? approval.toUpperCase() : proto.reason,
    approvers: proto.pending?.approvers.map(({ person }) => person) ?? [],
    approvedBy: [...new Set(approvals.map(({ person }) => person))],
    metadata,
    signed: proto.result && decodeSigned(requestId, proto.result),
  };
}

export async function findRequest(nodes: Nodes, id: string): Promise<Request> {
  const query = { tenant: nodes.profile.names.tenant, requestId: idBytes(id) };
  const statuses: Request[] = [];
  const errors: Refused[] = [];
  for (const link of nodes.links) {
    try {
      const { request } = await nodes.once(link, (service, call) => service.getRequest(query, call), READ_MS);
      if (!request) throw unreachable("the response is empty", link.endpoint);
      const status = decodeRequest(hex(query.requestId), request);
      if (status.signed) return status;
      statuses.push(status);
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      errors.push(error);
    }
  }
  // An approval may not have reached every node yet.
  statuses.sort((one, other) => other.approvedBy.length - one.approvedBy.length);
  const order = ["completed", "refused", "waiting", "received"];
  const [best] = order.flatMap((state) => statuses.filter((status) => status.state === state));
  if (!best) throw lookupError(errors);
  return { ...best, silent: silentNodes(errors) };
}

export async function cancel(nodes: Nodes, id: string): Promise<void> {
  const { key, intentDigest, action: name } = await findRequest(nodes, id);
  const action = ACTIONS.get(name) ?? IntentAction.SIGN;
  const fields = { ...nodes.profile.names, requestId: idBytes(id), intentDigest, key, action };
  const body = toBinary(CancellationBodySchema, create(CancellationBodySchema, fields));
  const cancellation = await signAsync(nodes.profile, envelope(nodes.profile, "cancellation", body));
  await nodes.call(key, (service, call) => service.cancelRequest({ cancellation }, call), CALL_MS);
}

export async function reportOutcome(nodes: Nodes, id: string, name: Outcome, reference: string): Promise<string[]> {
  const progress = OUTCOMES.indexOf(name) + 1;
  if (progress === 0) throw new UsageError('the outcome must be "sent", "final" or "failed"');
  if (!/^[\w.:/-]{0,128}$/.test(reference)) {
    throw new UsageError("the reference must have at most 128 letters, digits and `._:/-`");
  }
  const { intentDigest } = await findRequest(nodes, id);
  const fields = { requestId: idBytes(id), intentDigest, progress, transaction: reference, atMs: BigInt(Date.now()) };
  const body = toBinary(OutcomeBodySchema, create(OutcomeBodySchema, { ...nodes.profile.names, ...fields }));
  const outcome = await signAsync(nodes.profile, envelope(nodes.profile, "outcome", body));
  // Nodes do not pass outcomes on to each other.
  const results = await Promise.allSettled(
    nodes.links.map((link) =>
      nodes.once(link, (service, call) => service.reportOutcome({ outcome }, call), ATTEMPT_MS),
    ),
  );
  const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
  if (errors.length === results.length) throw errors.find((error) => error instanceof Unavailable) ?? errors[0];
  return nodes.links.filter((_, index) => results[index]?.status === "rejected").map(({ endpoint }) => endpoint);
}

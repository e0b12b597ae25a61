// Signs an intent and sends it. Only the identical envelope can repeat a request, so recent envelopes are kept.

import { randomBytes, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import type { CallOptions } from "@connectrpc/connect";
import { Denied, NeedsApproval, NotSent, Refused, Unavailable, withRequestId } from "./errors.js";
import { type Envelope, IntentAction, IntentBodySchema } from "./gen/tally/v1/types_pb.js";
import {
  buildIntent,
  DEFAULT_VALIDITY_MS,
  DEFAULT_WINDOW_MS,
  type IntentFields,
  idBytes,
  type Options,
  type Signable,
  signAsync,
} from "./intent.js";
import { CALL_MS, type Nodes, READ_MS, type Service } from "./nodes.js";
import { hex, sha256 } from "./wire.js";

/** The polling interval for requests that are pending approval. */
export const POLL_MS = 1_000;

/** The number of unfinished requests that can be resumed, and of finished ones that can be repeated. */
const KEPT_MAX = 1024;

/** The size of a commitment's salt, which nodes require. */
export const SALT_BYTES = 32;

/** No rule can require approval for the other actions that this library sends. */
const APPROVABLE = [IntentAction.SIGN, IntentAction.CREATE_KEY, IntentAction.CREATE_HSM_KEY, IntentAction.REVEAL];

/** What would otherwise differ between two calls with the same arguments. */
export interface Seed {
  nowMs: number;
  salt: Uint8Array;
}

/** One call that carries an intent. */
export interface Call<Response, Result> {
  fields: IntentFields;
  send(service: Service, intent: Envelope, options: CallOptions): Promise<Response>;
  /** Checks the response, and throws `WrongAnswer` if it does not fit the request. */
  read(response: Response, requestId: string): Result;
  /** Set if the nodes carry out the request themselves once it is approved, and store its result. The caller then
   * looks the result up. Otherwise only sending the same envelope again gets the result. */
  isCompletedByNodes?: boolean;
  /** The timeout of one attempt, if the usual one is too short. */
  attemptMs?: number;
  /** The default timeout of all attempts, if one long attempt is not enough. */
  totalMs?: number;
}

/** Holds no secret argument: a repeated call supplies it again, and its commitment shows that it is the same. */
interface Kept {
  seed: Seed;
  fingerprint: string;
  intent: Envelope;
}

/** A signing call that got no signature. Nodes return neither a request's content nor a denial's details later. */
interface Unsigned {
  fingerprint: string;
  error: Refused;
}

export const fingerprintOf = (fields: IntentFields) =>
  hex(sha256(toBinary(IntentBodySchema, create(IntentBodySchema, fields))));

export const hasReason = (error: unknown, reason: string): error is Refused =>
  error instanceof Refused && error.reason === reason;

/** The request ID of the options as 32 hex digits, or a new one. */
export const requestIdOf = ({ requestId = randomUUID() }: Options): string => hex(idBytes(requestId));

/** Repeats `attempt` while the request is pending approval, for at most `waitMs`. */
export async function untilApproved<T>(waitMs: number, attempt: () => Promise<T>): Promise<T> {
  const deadline = performance.now() + waitMs;
  for (let isPending = false; ; isPending = true) {
    try {
      return await attempt();
    } catch (error) {
      const isOutage = isPending && error instanceof Unavailable && !(error instanceof NotSent);
      const remaining = deadline - performance.now();
      if (!(error instanceof NeedsApproval || isOutage) || !(remaining > 0)) throw error;
      await sleep(Math.min(POLL_MS, remaining));
    }
  }
}

export class Sender {
  // Two maps, so that many finished requests cannot displace one that is pending approval.
  readonly #unfinished = new Map<string, Kept>();
  readonly #finished = new Map<string, Kept>();
  readonly unsigned = new Map<string, Unsigned>();

  constructor(readonly nodes: Nodes) {}

  /** Only a pending approval proves that the ID is this call's, so nothing else displaces other content. */
  remember(requestId: string, fingerprint: string, error: unknown): void {
    const isFirst = (this.unsigned.get(requestId)?.fingerprint ?? fingerprint) === fingerprint;
    if (error instanceof NeedsApproval || (isFirst && (error instanceof Denied || error instanceof Unavailable))) {
      this.unsigned.set(requestId, { fingerprint, error });
      if (this.unsigned.size > KEPT_MAX) this.unsigned.delete(this.unsigned.keys().next().value ?? "");
    }
  }

  /** Sends the call that `prepare` describes. The same request ID and arguments send the same bytes again. */
  async send<Response, Result>(options: Options, prepare: (seed: Seed) => Call<Response, Result>): Promise<Result> {
    const requestId = requestIdOf(options);
    const earlier = this.#unfinished.get(requestId) ?? this.#finished.get(requestId);
    const same = earlier && fingerprintOf(prepare(earlier.seed).fields) === earlier.fingerprint ? earlier : undefined;
    const seed = same?.seed ?? { nowMs: Date.now(), salt: randomBytes(SALT_BYTES) };
    const call = prepare(seed);
    const sign = (unsigned: Signable<Envelope>) =>
      withRequestId(requestId, () => signAsync(this.nodes.profile, unsigned));
    let intent = same?.intent ?? (await sign(await this.#build(call.fields, { ...options, requestId })));
    const keep = (error?: unknown) => {
      // After a conflict, the ID belongs to another envelope, which may be the one that is kept.
      if (hasReason(error, "REQUEST_ID_CONFLICT") && !same) return;
      for (const map of [this.#unfinished, this.#finished]) map.delete(requestId);
      const isUnfinished = error instanceof Unavailable || (error instanceof NeedsApproval && !call.isCompletedByNodes);
      const isRepeatable = options.requestId !== undefined && !call.isCompletedByNodes;
      if (!(isUnfinished || isRepeatable) || hasReason(error, "VALIDITY_TOO_LONG")) return;
      const map = isUnfinished ? this.#unfinished : this.#finished;
      map.set(requestId, { seed, fingerprint: fingerprintOf(call.fields), intent });
      if (map.size > KEPT_MAX) map.delete(map.keys().next().value ?? "");
    };
    return withRequestId(requestId, async () => {
      const response = await this.#deliver(call, intent, options)
        .catch(async (error) => {
          // More than a day means that the rule's approval window is shorter. Five minutes would not do for approvers.
          const validForMs = options.validForMs ?? options.waitMs ?? 0;
          if (!hasReason(error, "VALIDITY_TOO_LONG") || validForMs > DEFAULT_WINDOW_MS) throw error;
          // No rule requires approval after all. This error does not consume the request ID.
          intent = await sign(this.#buildShort(call.fields, { ...options, requestId }));
          return this.#deliver(call, intent, options);
        })
        .catch((error) => {
          keep(error);
          throw error;
        });
      keep();
      return call.read(response, requestId);
    });
  }

  #deliver<Response>(call: Call<Response, unknown>, intent: Envelope, options: Options): Promise<Response> {
    const { waitMs = 0, timeoutMs = call.totalMs ?? CALL_MS + (call.attemptMs ?? 0) } = options;
    const send = (service: Service, callOptions: CallOptions) => call.send(service, intent, callOptions);
    const attempt = () => this.nodes.call(call.fields.key, send, timeoutMs, call.attemptMs);
    return untilApproved(call.isCompletedByNodes ? 0 : waitMs, attempt);
  }

  #buildShort(fields: IntentFields, options: Options) {
    return buildIntent(this.nodes.profile, fields, { ...options, validForMs: DEFAULT_VALIDITY_MS });
  }

  /** Nodes allow a long validity only if approval is required. Simulating first avoids logging an error. */
  async #build(fields: IntentFields, options: Options): Promise<Signable<Envelope>> {
    const intent = buildIntent(this.nodes.profile, fields, options);
    if ((options.validForMs ?? options.waitMs ?? 0) <= DEFAULT_VALIDITY_MS) return intent;
    const short = this.#buildShort(fields, options);
    if (!APPROVABLE.some((action) => action === fields.action)) return short;
    return this.nodes
      .call(fields.key, (service, call) => service.simulate({ intent: short.payload }, call), READ_MS)
      .then(
        ({ judgement }) => (judgement?.verdict === "permit" ? short : intent),
        () => intent,
      );
  }
}

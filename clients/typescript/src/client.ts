// Asks for signatures, waits for persons, and takes requests back.

import { createPublicKey, verify } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { create, toBinary } from "@bufbuild/protobuf";
import { NeedsApproval, Refused, refusal, TallyError, Unavailable, WrongAnswer } from "./errors.js";
import { CancellationBodySchema, type SignResponse, type Request as Told } from "./gen/tally/v1/signing_pb.js";
import type { Envelope } from "./gen/tally/v1/types_pb.js";
import { ACTION_SIGN, envelope, hex, idBytes, Kind, type Options, type Order, seal, USUAL_MS } from "./intent.js";
import { Nodes } from "./nodes.js";
import { Profile } from "./profile.js";

/** For all attempts at a signature, for one reading at one node, and between two looks at a request that waits. */
const [SIGN_MS, READ_MS, POLL_MS] = [45_000, 5_000, 1_000];

/** Intents that are kept after `Unavailable`, the oldest giving way: only the very same envelope takes a request up again. */
const UNFINISHED_MAX = 1024;

/** By the numbers of `RequestState`. */
const STATES = ["received", "received", "refused", "completed", "waiting"] as const;

/** A result, as `SignResponse` of signing.proto has it. */
export interface Signed {
  requestId: string;
  rule: string;
  signature: Uint8Array;
  recoveryId: number;
  signedPayload: Uint8Array;
  finalTransaction: Uint8Array;
}

/** A request as the node has it that knows most. */
export interface Request {
  requestId: string;
  key: string;
  intentDigest: Uint8Array;
  state: (typeof STATES)[number];
  reason: string;
  approvers: string[];
  signed?: Signed;
}

/** Whether a result is the key's signature of just this order. To throw says no. */
export type Check = (signed: Signed) => boolean | Promise<boolean>;

/** It connects when it first has to, and idle connections keep no program alive. */
export class Client {
  readonly #nodes: Nodes;
  readonly #unfinished = new Map<string, [Order, Envelope]>();

  constructor(readonly profile: Profile) {
    this.#nodes = new Nodes(profile);
  }

  static fromProfile(path?: string): Client {
    return new Client(Profile.load(path));
  }

  close(): void {
    this.#nodes.close();
  }

  /** Signs, or throws why not. One bad node can answer anything, and a request id may have been used for something
   * else: hence `check`. */
  async sign(order: Order, check: Check, options: Options = {}): Promise<Signed> {
    const { requestId, intent: fresh } = seal(this.profile, order, options);
    const earlier = this.#unfinished.get(requestId);
    this.#unfinished.delete(requestId);
    let intent = fresh;
    if (earlier && isDeepStrictEqual(earlier[0], order)) {
      intent = earlier[1];
    } else if ((options.validForMs ?? options.waitMs ?? 0) > USUAL_MS) {
      const short = seal(this.profile, order, { ...options, requestId, validForMs: USUAL_MS }).intent;
      intent = (await this.#mayAskPersons(order, short)) ? fresh : short;
    }
    const { waitMs = 0, timeoutMs = SIGN_MS } = options;
    let wrong = new WrongAnswer(`the result is not the signature of this order by the pinned key ${order.key}`);
    const afterwards = (error: unknown) => {
      if (error instanceof Unavailable && this.#unfinished.set(requestId, [order, intent]).size > UNFINISHED_MAX) {
        this.#unfinished.delete(this.#unfinished.keys().next().value ?? "");
      }
      if (error instanceof Refused && error.reason === "VALIDITY_TOO_LONG" && options.validForMs !== USUAL_MS) {
        // No rule asks persons after all. This refusal leaves the id free.
        return this.sign(order, check, { ...options, requestId, validForMs: USUAL_MS });
      }
      // A repeated id has other times than at first, so it is another intent to the nodes.
      if (error instanceof Refused && error.reason === "REQUEST_ID_CONFLICT") wrong = error;
      else if (!(error instanceof NeedsApproval && waitMs > 0)) throw error;
      return this.#wait(requestId, waitMs);
    };
    try {
      const signed = await this.#nodes
        .call(order.key, (service, call) => service.sign({ intent }, call), timeoutMs)
        .then((answer) => result(requestId, answer), afterwards);
      const isIt = await Promise.resolve(signed)
        .then(check)
        .catch(() => false);
      if (isIt !== true) throw wrong;
      return signed;
    } catch (error) {
      if (error instanceof TallyError) error.requestId = requestId;
      throw error;
    }
  }

  /** Nodes take a long request only if it does, and to find out by trying would put a refusal into their logs. */
  #mayAskPersons({ key }: Order, { payload }: Envelope): Promise<boolean> {
    return this.#nodes
      .call(key, (service, call) => service.simulate({ intent: payload }, call), READ_MS)
      .then(
        ({ judgement }) => judgement?.verdict !== "permit",
        () => true,
      );
  }

  /** With an Ed25519 key for messages, whose public key is the one of your own configuration. */
  signMessage(key: string, publicKey: Uint8Array, content: Uint8Array, options?: Options): Promise<Signed> {
    const x = Buffer.from(publicKey).toString("base64url");
    const pinned = createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" });
    const verifies = ({ signature }: Signed) => verify(null, content, pinned, signature);
    return this.sign({ key, kind: Kind.Message, content }, verifies, options);
  }

  async #wait(requestId: string, ms: number): Promise<Signed> {
    for (
      const until = performance.now() + ms;
      ;
      await sleep(Math.min(POLL_MS, Math.max(1, until - performance.now())))
    ) {
      try {
        const { signed, state, reason, approvers } = await this.request(requestId);
        if (signed) return signed;
        if (state === "refused") {
          const ended = refusal(reason, "The request has ended without a signature.");
          return Promise.reject(ended);
        }
        throw state === "waiting"
          ? refusal("APPROVALS_REQUIRED", "It waits for persons.", { asked: approvers.join(", ") })
          : new Unavailable(
              "IN_DOUBT",
              "The nodes have this request and no result. Cancel it, and then take a new id.",
            );
      } catch (error) {
        if (!(error instanceof NeedsApproval || error instanceof Unavailable) || performance.now() >= until)
          throw error;
      }
    }
  }

  /** Asks the nodes in turn: one that was away has not heard of it. The result in it is not checked. */
  async request(requestId: string): Promise<Request> {
    const asked = { tenant: this.profile.names.tenant, requestId: idBytes(requestId) };
    const [told, troubles] = [[] as Request[], [] as unknown[]];
    for (const link of this.#nodes.links) {
      try {
        const { request } = await this.#nodes.once(link, (service, call) => service.getRequest(asked, call), READ_MS);
        if (request?.result) return known(request);
        if (request) told.push(known(request));
      } catch (error) {
        troubles.push(error);
      }
    }
    const best = ["refused", "waiting"].flatMap((state) => told.filter((one) => one.state === state))[0] ?? told[0];
    if (best) return best;
    // A node that is away may know it.
    throw troubles.find((error) => error instanceof Unavailable) ?? troubles[0];
  }

  /** Afterwards its signature can never be made. ALREADY_SIGNED says that it is too late. */
  async cancel(requestId: string): Promise<void> {
    const { key, intentDigest } = await this.request(requestId);
    const fields = { ...this.profile.names, requestId: idBytes(requestId), intentDigest, key, action: ACTION_SIGN };
    const body = toBinary(CancellationBodySchema, create(CancellationBodySchema, fields));
    const cancellation = envelope(this.profile, "cancellation", body);
    await this.#nodes.call(key, (service, call) => service.cancelRequest({ cancellation }, call), SIGN_MS);
  }
}

function result(requestId: string, { rule, signature, signedPayload, finalTransaction }: SignResponse): Signed {
  const { bytes = new Uint8Array(), recoveryId = 0 } = signature ?? {};
  return { requestId, rule, signature: bytes, recoveryId, signedPayload, finalTransaction };
}

function known(told: Told): Request {
  const [requestId, state, waits] = [hex(told.requestId), STATES[told.state] ?? "received", told.pending?.state ?? ""];
  const isEnded = state === "waiting" && ["rejected", "cancelled", "expired"].includes(waits);
  return {
    requestId,
    key: told.key,
    intentDigest: told.intentDigest,
    state: isEnded ? "refused" : state,
    reason: isEnded ? waits.toUpperCase() : told.reason,
    approvers: told.pending?.approvers.map(({ person }) => person) ?? [],
    signed: told.result && result(requestId, told.result),
  };
}

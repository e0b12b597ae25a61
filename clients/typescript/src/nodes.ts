// Retries and failover between nodes. The rules match the Rust client's (clients/vectors.json).

import { setTimeout as sleep } from "node:timers/promises";
import { type CallOptions, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { fromRpcError, NotSent, Refused, Unreachable, unreachable } from "./errors.js";
import { ActivityService } from "./gen/tally/v1/activity_pb.js";
import { AuditService } from "./gen/tally/v1/audit_pb.js";
import { ContentService } from "./gen/tally/v1/content_pb.js";
import { ForwardService } from "./gen/tally/v1/forward_pb.js";
import { KeyService } from "./gen/tally/v1/key_pb.js";
import { NodeService } from "./gen/tally/v1/node_pb.js";
import { PolicyService } from "./gen/tally/v1/policy_pb.js";
import { SigningService } from "./gen/tally/v1/signing_pb.js";
import { TokenService } from "./gen/tally/v1/token_pb.js";
import { KeyWrapService } from "./gen/tally/v1/wrap_pb.js";
import type { Profile, Tls } from "./profile.js";

/** The default total timeout of a call, and the timeout of one read. */
export const [CALL_MS, READ_MS] = [45_000, 5_000];
/** Two attempts at each of three nodes. More would only delay the error. */
const ATTEMPTS_MAX = 6;
/** Backoff starts with the second pass over the nodes and doubles with each pass. */
const BACKOFF_MS = 150;
const BACKOFF_MAX_MS = 2_000;
/** Upper bound on a retry delay that a node requests. */
const RETRY_AFTER_MAX_MS = 10_000;
/** Long enough for the leader to time out a session with an unresponsive signer. */
export const ATTEMPT_MS = 20_000;
/** A node ends a call after 120 seconds, but works on the largest sweep for up to 382. Repeating the call joins it. */
export const [LARGE_ATTEMPT_MS, LARGE_CALL_MS] = [130_000, 420_000];
/** Interval and timeout of liveness probes. They are needed because a suspended node keeps its connections open. */
const PROBE_MS = 1_000;
/** One node that cannot reach a quorum may be partitioned. After a second such error, stop retrying. */
const QUORUM_ERRORS_MAX = 2;
/** Fits the approval text of the largest payment file. */
const RESPONSE_MAX_BYTES = 32 * 1024 * 1024;
/** An event stream may be idle for hours, so only a ping shows that its connection is lost. */
const PING_MS = 15_000;

function connect(tls: Tls, endpoint: string) {
  // A node serves 100 calls on a connection. Forwards and event streams get their own, so that they block no others.
  const quick = new Http2SessionManager(endpoint, {}, tls);
  const slow = new Http2SessionManager(endpoint, { pingIntervalMs: PING_MS }, tls);
  const over = (sessionManager: Http2SessionManager) =>
    createGrpcTransport({ baseUrl: endpoint, sessionManager, readMaxBytes: RESPONSE_MAX_BYTES });
  const transport = over(quick);
  const slowTransport = over(slow);
  const service = {
    ...createClient(SigningService, transport),
    ...createClient(ContentService, transport),
    ...createClient(KeyService, transport),
    ...createClient(KeyWrapService, transport),
    ...createClient(TokenService, transport),
    ...createClient(ForwardService, slowTransport),
    getProof: createClient(AuditService, transport).getProof,
    getStatus: createClient(NodeService, transport).getStatus,
    readEvents: createClient(AuditService, slowTransport).readEvents,
    reportOutcome: createClient(ActivityService, transport).reportOutcome,
    simulate: createClient(PolicyService, transport).simulate,
  };
  return { endpoint, service, connections: [quick, slow] };
}

export type Link = ReturnType<typeof connect>;
export type Service = Link["service"];
type Send<T> = (service: Service, options: CallOptions) => Promise<T>;

/** Ranks errors by usefulness: a node's own error, then a connection failure, then a redirect. */
const rank = ({ reason }: Refused) => ({ NOT_A_SIGNER: 0, HOME_NODE: 1, UNREACHABLE: 2 })[reason] ?? 3;

async function attempt<T>({ endpoint, service }: Link, send: Send<T>, ms: number, signal?: AbortSignal): Promise<T> {
  // Connect's own timeout does not cover a stalled handshake.
  const timer = new AbortController();
  const timeout = sleep(ms, undefined, { signal: timer.signal }).then(() => {
    throw unreachable("timed out", endpoint);
  });
  try {
    return await Promise.race([send(service, { timeoutMs: Math.ceil(ms), signal }), timeout]);
  } catch (error) {
    throw error instanceof Refused ? error : fromRpcError(ConnectError.from(error), endpoint);
  } finally {
    timer.abort();
  }
}

/** Probes with an empty request, which a live node rejects immediately. Any response counts. */
const isAlive = (link: Link): Promise<boolean> =>
  attempt(link, (service, options) => service.getRequest({}, options), PROBE_MS).then(
    () => true,
    (error) => !(error instanceof Unreachable),
  );

export class Nodes {
  readonly links: Link[];
  readonly #preferredNode = new Map<string, number>();
  #closing = new AbortController();

  constructor(
    readonly profile: Profile,
    public tls = profile.tls(),
  ) {
    this.links = profile.endpoints.map((endpoint) => connect(tls, endpoint));
  }

  /** Takes over the connections of `renewed`. The old ones finish their calls, and Connect closes them when idle. */
  adopt(renewed: Nodes): void {
    this.tls = renewed.tls;
    for (const [index, link] of this.links.entries()) Object.assign(link, renewed.links[index]);
  }

  /** Aborts at the next `close`. */
  get closed(): AbortSignal {
    return this.#closing.signal;
  }

  close(): void {
    this.#closing.abort();
    this.#closing = new AbortController();
    for (const connection of this.links.flatMap(({ connections }) => connections)) connection.abort();
  }

  /** Makes one attempt. Fails early if this node is unresponsive while another responds. */
  async once<T>(link: Link, send: Send<T>, ms: number): Promise<T> {
    const finished = new AbortController();
    const watchdog = async (): Promise<never> => {
      for (;;) {
        await sleep(PROBE_MS, undefined, { signal: finished.signal });
        if (await isAlive(link)) continue;
        const others = await Promise.all(this.links.filter((other) => other !== link).map(isAlive));
        if (others.includes(true)) throw unreachable("the node is unresponsive", link.endpoint);
      }
    };
    try {
      return await Promise.race([attempt(link, send, ms, finished.signal), watchdog()]);
    } finally {
      finished.abort();
    }
  }

  /** Retries until the outcome is final, starting with the node that last succeeded for the key. */
  async call<T>(key: string, send: Send<T>, ms: number, attemptMs = ATTEMPT_MS): Promise<T> {
    const deadline = performance.now() + ms;
    const count = this.links.length;
    let first = this.#preferredNode.get(key) ?? 0;
    let bestError = unreachable("timed out", "the cluster");
    let attemptsMax = ATTEMPTS_MAX;
    let quorumErrors = 0;
    let retryAfter = 0;
    let home = -1;
    // A call skips at most one stalled disk and then waits, because all disks may be slow together.
    let maySkip = count > 1;
    const sendOne: Send<T> = (service, options) =>
      send(service, maySkip && home < 0 ? { ...options, headers: { "tally-failover": "1" } } : options);
    for (let attempts = 0; attempts < attemptsMax; attempts++) {
      const rounds = Math.floor(attempts / count);
      const jitter = Math.random() / 2;
      const backoff = rounds > 0 ? Math.min(BACKOFF_MS * 2 ** (rounds - 1), BACKOFF_MAX_MS) * (0.5 + jitter) : 0;
      const pause = retryAfter * (1 + jitter) || backoff;
      const index = home < 0 ? (first + attempts) % count : home;
      const link = this.links[index];
      if (!link || performance.now() + pause >= deadline) break;
      if (pause > 0) await sleep(pause);
      retryAfter = 0;
      try {
        const timeout = Math.max(1, Math.min(deadline - performance.now(), attemptMs));
        const response = await this.once(link, sendOne, timeout);
        this.#preferredNode.set(key, index);
        return response;
      } catch (error) {
        if (!(error instanceof Refused) || error instanceof NotSent) throw error;
        quorumErrors += Number(error.reason === "VOTERS");
        if (error.reason === "HOME_NODE") {
          home = this.links.findIndex(({ endpoint }) => endpoint === `https://${error.metadata.address}`);
        } else if (attemptMs === LARGE_ATTEMPT_MS && error.reason === "DEADLINE") {
          // The same node is next, because it is still working on the request.
          first -= 1;
        } else if (maySkip && error.metadata.disk !== undefined) {
          [attemptsMax, maySkip] = [attemptsMax + 1, false];
        } else if (error.retryAfterMs !== undefined) {
          // The node was overloaded and did not start the request, so this attempt does not count.
          [attemptsMax, retryAfter] = [attemptsMax + 1, Math.min(error.retryAfterMs, RETRY_AFTER_MAX_MS)];
        } else if (!error.isRetried || quorumErrors === QUORUM_ERRORS_MAX) {
          throw error;
        }
        if (attempts === 0 || rank(error) >= rank(bestError)) bestError = error;
      }
    }
    throw bestError;
  }
}

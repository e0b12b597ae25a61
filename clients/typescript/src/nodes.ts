// Sends a call to one node after the other, by the rules of the Rust client (clients/vectors.json).

import { setTimeout as sleep } from "node:timers/promises";
import { type CallOptions, type Client, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { ofCall, Refused, Unreachable, unreachable } from "./errors.js";
import { PolicyService } from "./gen/tally/v1/policy_pb.js";
import { SigningService } from "./gen/tally/v1/signing_pb.js";
import type { Profile } from "./profile.js";

/** Twice to each of three nodes; more only delays the bad news. */
const ATTEMPTS_MAX = 6;
/** Before the second round, and doubling with each; the most; the most that a node can ask for. */
const [PAUSE_MS, PAUSE_MAX_MS, ASKED_MAX_MS] = [150, 2_000, 10_000];
/** A signer that hangs takes a session's timeout at the leader. */
const ATTEMPT_MS = 20_000;
/** A node that is stopped keeps its connections. After so long it is asked for a sign of life, and has as long for it. */
const PULSE_MS = 1_000;
/** One node may be cut off from the voters; two are not. */
const WITHOUT_VOTERS_MAX = 2;
/** The text for approvers of the largest payment file. */
const ANSWER_MAX_BYTES = 32 * 1024 * 1024;

type Service = Client<typeof SigningService> & Pick<Client<typeof PolicyService>, "simulate">;
type Send<T> = (service: Service, options: CallOptions) => Promise<T>;

interface Link {
  endpoint: string;
  service: Service;
  sessionManager: Http2SessionManager;
}

/** A node's reason tells more than a connection that failed, and that more than "ask another node". */
const tells = ({ reason }: Refused) => ({ NOT_A_SIGNER: 0, HOME_NODE: 1, UNREACHABLE: 2 })[reason] ?? 3;

async function attempt<T>({ endpoint, service }: Link, send: Send<T>, ms: number, signal?: AbortSignal): Promise<T> {
  // Connect's own timeout does not end a handshake that hangs.
  const late = new AbortController();
  const timeout = sleep(ms, undefined, { signal: late.signal }).then(() => {
    throw unreachable("no answer in time", endpoint);
  });
  try {
    return await Promise.race([send(service, { timeoutMs: Math.ceil(ms), signal }), timeout]);
  } catch (error) {
    throw error instanceof Refused ? error : ofCall(ConnectError.from(error), endpoint);
  } finally {
    late.abort();
  }
}

/** Any answer is one, and this question is refused at once. */
const showsLife = (link: Link): Promise<boolean> =>
  attempt(link, (service, options) => service.getRequest({}, options), PULSE_MS).then(
    () => true,
    (error) => !(error instanceof Unreachable),
  );

export class Nodes {
  readonly links: Link[];
  readonly #answered = new Map<string, number>();

  constructor(profile: Profile) {
    this.links = profile.endpoints.map((endpoint) => {
      const sessionManager = new Http2SessionManager(endpoint, {}, profile.tls());
      const transport = createGrpcTransport({ baseUrl: endpoint, sessionManager, readMaxBytes: ANSWER_MAX_BYTES });
      const { simulate } = createClient(PolicyService, transport);
      return { endpoint, sessionManager, service: { ...createClient(SigningService, transport), simulate } };
    });
  }

  close(): void {
    for (const { sessionManager } of this.links) sessionManager.abort();
  }

  /** One attempt. It ends early if the node hangs while another one does not. */
  async once<T>(link: Link, send: Send<T>, ms: number): Promise<T> {
    const over = new AbortController();
    const hangs = async (): Promise<never> => {
      for (;;) {
        await sleep(PULSE_MS, undefined, { signal: over.signal });
        if (await showsLife(link)) continue;
        const others = await Promise.all(this.links.filter((other) => other !== link).map(showsLife));
        if (others.includes(true)) throw unreachable("it hangs", link.endpoint);
      }
    };
    try {
      return await Promise.race([attempt(link, send, ms, over.signal), hangs()]);
    } finally {
      over.abort();
    }
  }

  /** Until an answer is final. It begins with the node that last answered for the key. */
  async call<T>(key: string, send: Send<T>, ms: number): Promise<T> {
    const [until, count, first] = [performance.now() + ms, this.links.length, this.#answered.get(key) ?? 0];
    let trouble = unreachable("no answer in time", "the cluster");
    let [attemptsMax, withoutVoters, asked, home] = [ATTEMPTS_MAX, 0, 0, -1];
    for (let made = 0; made < attemptsMax; made++) {
      const [rounds, jitter] = [Math.floor(made / count), Math.random() / 2];
      const usual = rounds > 0 ? Math.min(PAUSE_MS * 2 ** (rounds - 1), PAUSE_MAX_MS) * (0.5 + jitter) : 0;
      const pause = asked * (1 + jitter) || usual;
      const at = home < 0 ? (first + made) % count : home;
      const link = this.links[at];
      if (!link || performance.now() + pause >= until) break;
      if (pause > 0) await sleep(pause);
      asked = 0;
      try {
        const answer = await this.once(link, send, Math.max(1, Math.min(until - performance.now(), ATTEMPT_MS)));
        this.#answered.set(key, at);
        return answer;
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        withoutVoters += Number(error.reason === "VOTERS");
        if (error.reason === "HOME_NODE") {
          home = this.links.findIndex(({ endpoint }) => endpoint === `https://${error.metadata.address}`);
        } else if (error.retryAfterMs !== undefined) {
          // The node had no room and has begun nothing, so this attempt does not count.
          [attemptsMax, asked] = [attemptsMax + 1, Math.min(error.retryAfterMs, ASKED_MAX_MS)];
        } else if (!error.isRetried || withoutVoters === WITHOUT_VOTERS_MAX) {
          throw error;
        }
        if (made === 0 || tells(error) >= tells(trouble)) trouble = error;
      }
    }
    throw trouble;
  }
}

// Reads one node's events, and resumes from the last cursor after a lost connection.

import { setTimeout as sleep } from "node:timers/promises";
import { ConnectError } from "@connectrpc/connect";
import { fromRpcError, holds, Refused, Unavailable, unreachable, WrongAnswer } from "./errors.js";
import type { ReadEventsResponse } from "./gen/tally/v1/audit_pb.js";
import { CALL_MS, type Link, type Nodes } from "./nodes.js";

/** The timeout for opening a stream. An open stream has none, because it is idle until an event occurs. */
const OPEN_MS = 15_000;

/** The pause before reconnecting. It doubles after each failure. */
const PAUSE_MS = 100;
const PAUSE_MAX_MS = 5_000;

export interface EventOptions {
  /** An event's `cursor`, a time in UTC such as "2026-12-01T08:00:00Z", or "beginning". The default is now. */
  since?: string;
  /** Whether to wait for new events at the end of the log. The default is true. */
  follow?: boolean;
  /** Event types or families, such as "request.signed" or "freeze". The default omits only high-volume types. */
  types?: string[];
  /** The default is all tenants. */
  tenants?: string[];
  /** How long to try to reconnect. The default is no limit with `follow`, and otherwise 45 seconds. */
  timeoutMs?: number;
  /** Ends the stream. The iterator then throws the signal's reason. */
  signal?: AbortSignal;
}

/** A CloudEvent (docs/reference/events.md). */
export interface TallyEvent {
  /** Such as "tally.request.signed.v1". */
  type: string;
  id: string;
  source: string;
  subject: string;
  time: string;
  /** The same at all nodes that report this fact. */
  occurrence: string;
  /** Store it, and pass it as `since` to continue after this event. */
  cursor: string;
  data: Record<string, unknown>;
}

type Query = Pick<EventOptions, "since" | "follow" | "types" | "tenants">;

/** Reads the pages of one connection. */
async function* pages(link: Link, query: Query, signal: AbortSignal): AsyncGenerator<ReadEventsResponse> {
  const { endpoint, service } = link;
  const ended = new AbortController();
  const abort = () => ended.abort();
  signal.addEventListener("abort", abort);
  const opening = setTimeout(abort, OPEN_MS);
  // A node that was rolled back to 0.3.0 cannot parse a cursor's hash, so the hash has a field of its own.
  const [since, sinceHash] = query.since?.split("@") ?? [];
  const request = { ...query, since, sinceHash, hashedCursors: true };
  try {
    for await (const page of service.readEvents(request, { signal: ended.signal })) {
      clearTimeout(opening);
      yield page;
    }
  } catch (error) {
    signal.throwIfAborted();
    if (ended.signal.aborted) throw unreachable("timed out", endpoint);
    const failure = fromRpcError(ConnectError.from(error), endpoint);
    const isReplaced = failure.reason === "UNKNOWN_CLIENT" && service !== link.service;
    throw isReplaced ? unreachable("the stream's certificate was replaced", endpoint) : failure;
  } finally {
    clearTimeout(opening);
    signal.removeEventListener("abort", abort);
    abort();
  }
  if (query.follow) throw unreachable("the event stream has ended", endpoint);
}

/** A cursor is NODE/ENTRY.SLOT@HASH. Nodes of 0.3.0 omit the hash. */
function parseCursor(cursor: string) {
  const [, node, entry, slot = 0] = /^([^/]+)\/(\d+)(?:\.(\d+))?(?:@[0-9a-f]+)?$/.exec(cursor) ?? [];
  return node ? { node, entry: Number(entry), slot: Number(slot) } : undefined;
}

/** Decodes a page. Resuming from a cursor that is missing or goes back would skip or repeat events. */
function decodePage({ events, cursor }: ReadEventsResponse, since: string, endpoint: string): TallyEvent[] {
  const from = parseCursor(since);
  const to = parseCursor(cursor);
  const advances = to && (!from || (from.node === to.node && (to.entry - from.entry || to.slot - from.slot) >= 0));
  const decoded: TallyEvent[] = [];
  const isEvent = (text: string) => {
    const event = JSON.parse(text);
    decoded.push(event);
    return (
      typeof event.type === "string" && typeof event.data === "object" && parseCursor(event.cursor)?.node === to?.node
    );
  };
  if (!advances || !holds(() => events.every(isEvent)))
    throw new WrongAnswer(`${endpoint} sent an invalid event or cursor`);
  return decoded;
}

export async function* readEvents(nodes: Nodes, options: EventOptions): AsyncGenerator<TallyEvent, void> {
  const { follow = true, types, tenants, timeoutMs = follow ? Infinity : CALL_MS } = options;
  const signal = AbortSignal.any([nodes.closed, ...(options.signal ? [options.signal] : [])]);
  let { since = "" } = options;
  // Before the first page, any node may serve the stream. After it, the cursor is valid only at that node.
  let source: Link | undefined;
  let outage: { began: number; pause: number } | undefined;
  for (;;) {
    const errors: Refused[] = [];
    let lastPageAt = Infinity;
    for (const link of source ? [source] : nodes.links) {
      try {
        signal.throwIfAborted();
        for await (const page of pages(link, { since, follow, types, tenants }, signal)) {
          const events = decodePage(page, since, link.endpoint);
          if (page.cursor !== since) outage = undefined;
          [source, since, lastPageAt] = [link, page.cursor, performance.now()];
          for (const event of events) {
            signal.throwIfAborted();
            yield event;
          }
        }
        return;
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        errors.unshift(error);
        if (source) break;
      }
    }
    const error = source ? errors[0] : mostUseful(errors, since);
    // A stream that opens and fails at once, without progress, does not end an outage. One that was idle for a while does.
    if (!outage || performance.now() - lastPageAt > PAUSE_MAX_MS)
      outage = { began: performance.now(), pause: PAUSE_MS };
    if (!(source && error instanceof Unavailable) || performance.now() - outage.began >= timeoutMs) throw error;
    await sleep(outage.pause, undefined, { signal }).catch(() => signal.throwIfAborted());
    outage.pause = Math.min(2 * outage.pause, PAUSE_MAX_MS);
  }
}

/** Chooses among the errors of all nodes. A node that rejects another node's cursor says nothing about the cause. */
function mostUseful(errors: Refused[], since: string): Refused | undefined {
  const relevant = errors.filter(
    ({ metadata }) => !(parseCursor(since) && metadata.detail?.startsWith("the cursor belongs to")),
  );
  return relevant.find((error) => !(error instanceof Unavailable)) ?? relevant[0] ?? errors[0];
}

// Event streams that break, and nodes that do not own a cursor. Run by ../../test/sdks.py.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import * as tally from "@tigertally/client";
import { client, clientOf, fixture, PATIENT, refusal, scripted, startNode } from "./support.mjs";

const event = (entry) => JSON.stringify({ type: "tally.freeze.set.v1", cursor: `b/${entry}.1`, data: { entry } });
const page = (cursor, ...entries) => ({ cursor, events: entries.map(event) });

/** A node whose stream fails before its first page. */
const failing = (error) => ({
  async *readEvents() {
    yield await Promise.reject(error);
  },
});

/** A node that sends these pages and then waits for the client to leave. */
const sending = (...pages) => ({
  async *readEvents(_, { signal }) {
    yield* pages;
    await once(signal, "abort");
  },
});

test("a stream resumes at its own node after a lost connection, an error and an early end", async () => {
  const [asked, seen] = [[], []];
  const connections = [
    [page("b/0"), page("b/3", 1, 2)],
    [page("b/3"), page("b/5", 4), page("b/9")],
    [page("b/9")],
    [page("b/9"), page("b/12", 11)],
  ];
  const owner = await startNode({
    async *readEvents({ since }, { signal }) {
      const count = asked.push(since);
      yield* connections[count - 1];
      if (count === 2) throw refusal("STORAGE");
      if (count !== 3) await once(signal, "abort");
    },
  });
  const other = await startNode(sending(page("c/0")));
  const node = clientOf(await startNode(failing(refusal("OVERLOADED"))), owner, other);
  for await (const { data } of node.events({ since: "beginning" })) {
    seen.push(data.entry);
    if (data.entry === 2) owner.disconnect();
    if (data.entry === 11) break;
  }
  assert.deepEqual(
    [seen, asked],
    [
      [1, 2, 4, 11],
      ["beginning", "b/3", "b/9", "b/9"],
    ],
  );
});

test("a stored cursor finds its node in the cluster", async () => {
  await client.signMessage("fast", Buffer.from(fixture.keys.fast.public_key, "hex"), Buffer.from("event"), PATIENT);
  const read = async (from, since) => {
    const ids = [];
    for await (const one of from.events({ since, follow: false, types: ["key.created"] }))
      ids.push([one.id, one.cursor]);
    return ids;
  };
  const [first, ...rest] = await read(clientOf({ endpoint: client.profile.endpoints.at(-1) }), "beginning");
  assert(rest.length > 0);
  assert.deepEqual(await read(client, first[1]), rest);
  const [plain] = first[1].split("@");
  assert.notEqual(plain, first[1]);
  assert.deepEqual(await read(client, plain), rest);
  await assert.rejects(read(client, `${plain}@000000000000`), ({ metadata }) =>
    metadata.detail.includes("another history"),
  );
});

test("an outage of the cursor's node is reported as such", async () => {
  const stranger = failing(refusal("PARAMETER_RANGE", { detail: "the cursor belongs to b, but this node is a" }));
  const node = await scripted(stranger, failing(refusal("STORAGE")), stranger);
  await assert.rejects(node.events({ since: "b/3" }).next(), { name: "Unavailable", reason: "STORAGE" });
});

test("a denial ends a stream, and so does an outage that outlasts the timeout", async () => {
  for (const [reason, timeoutMs] of [
    ["ACL", undefined],
    ["STORAGE", 150],
  ]) {
    const node = await scripted({
      async *readEvents() {
        yield page("b/0");
        throw refusal(reason);
      },
    });
    await assert.rejects(node.events({ timeoutMs }).next(), { reason });
  }
});

test("invalid events and cursors are rejected", async () => {
  for (const wrong of [
    page("", 6),
    page("b/4", 6),
    page("c/7", 6),
    { cursor: "b/7", events: ["{"] },
    { cursor: "b/7", events: ["{}"] },
  ]) {
    const node = await scripted(sending(page("b/5"), wrong));
    await assert.rejects(node.events().next(), tally.WrongAnswer, JSON.stringify(wrong));
  }
});

test("a signal or `close` ends an idle stream", async () => {
  const [node, stop, reason] = [await scripted(sending(page("b/2", 1))), new AbortController(), new Error("stopped")];
  for (const [end, expected, options] of [
    [() => stop.abort(reason), reason, stop],
    [() => node.close(), { name: "AbortError" }, {}],
  ]) {
    const stream = node.events({ signal: options.signal });
    await stream.next();
    const waiting = stream.next();
    end();
    await assert.rejects(waiting, expected);
  }
});

// Lookups of requests, and the calls that rely on them. Run by ../../test/sdks.py.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import * as tally from "@tigertally/client";
import { clientOf, hex, refusal, scripted, startNode } from "./support.mjs";

const ID = "07".repeat(16);
const HELLO = { key: "fast", kind: tally.Kind.Message, content: Buffer.from("hello") };
const failing = (error) => () => {
  throw error;
};
const notFound = failing(refusal("REQUEST_NOT_FOUND"));
const down = failing(new ConnectError("down", Code.Unavailable));

test("a request is not found only if every node says so", async () => {
  const empty = await startNode({ getRequest: notFound, getProof: notFound });
  await assert.rejects(clientOf(empty).request(ID), { reason: "REQUEST_NOT_FOUND" });
  for (const getRequest of [down, failing(refusal("TAMPERED"))]) {
    const silent = await startNode({ getRequest, getProof: down });
    const message = new RegExp(`No answer from: ${silent.endpoint} `);
    const unknown = { name: "Unavailable", exactReason: "REQUEST_UNKNOWN", message };
    for (const call of ["request", "cancel", "proof"]) await assert.rejects(clientOf(empty, silent)[call](ID), unknown);
  }
  await assert.rejects((await scripted({ getRequest: down })).request(ID), tally.Unreachable);
});

test("a refusal names the silent nodes that may have signed", async () => {
  const getRequest = () => ({ request: { state: 2, reason: "FROZEN" } });
  const node = await startNode({ sign: failing(refusal("REQUEST_ID_CONFLICT")), getRequest });
  const silent = await startNode({ getRequest: down });
  const signing = clientOf(node, silent).sign(HELLO, () => true, { requestId: ID });
  await assert.rejects(signing, { name: "Denied", message: new RegExp(`may have been signed.*${silent.endpoint}`) });
});

test("a signature that the denying node has missed is returned", async () => {
  const missed = await startNode({ sign: failing(refusal("FROZEN", { may_be_signed: "yes" })), getRequest: notFound });
  const signer = await startNode({ getRequest: () => ({ request: { state: 3, result: { rule: "small" } } }) });
  const sign = (isValid, ...nodes) => clientOf(...nodes).sign(HELLO, () => isValid);
  assert.equal((await sign(true, missed, signer)).rule, "small");
  await assert.rejects(sign(false, missed, signer), tally.Denied);
  await assert.rejects(sign(true, missed), tally.Denied);
});

test("`repeats` must name a sent forward", async () => {
  let known = {};
  const checks = [];
  const client = await scripted({
    getRequest: ({ requestId }) => ({ request: known[hex(requestId)] ?? notFound() }),
    forward({ repeatsCheck }) {
      checks.push(repeatsCheck);
      return { status: 200 };
    },
  });
  const again = { domain: "cards", token: "tok_abcdefghijkl", route: "pay", repeats: ID };
  const signed = client.signForward(again);
  const sent = { state: 3, action: "forward", key: "cards" };
  for (const wrong of [undefined, { ...sent, state: 2 }, { ...sent, action: "reveal" }, { ...sent, key: "other" }]) {
    known = { [ID]: wrong };
    await assert.rejects(client.forward(signed), { name: "UsageError", message: /`repeats`/ });
  }
  await client.forward(client.signForward({ ...again, skipRepeatsCheck: true }));
  for (const id of [ID, signed.requestId]) {
    known = { [id]: sent };
    await client.forward(signed);
  }
  assert.deepEqual(checks, [2, 1, 1]);
});

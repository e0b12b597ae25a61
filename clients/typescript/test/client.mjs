// The installed package against the vectors, scripted servers, a real cluster and a chain. ../../test/packages.py runs it.

import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { createPublicKey, randomUUID, verify } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import * as tally from "@tigertally/client";
import { TallySigner } from "@tigertally/client/ethers";
import { tallyAccount } from "@tigertally/client/viem";
import * as ethers from "ethers";
import * as viem from "viem";
import { mainnet } from "viem/chains";

const world = JSON.parse(process.env.WORLD);
const [VENDOR, USDC] = ["0x70997970C51812dc3A010C7d01b50e0d17dc79C8", "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48"];
const [hot, said, mail] = ["hot", "said", "mail"].map((key) => ({ key, address: world.keys[key].evm_address }));
const fast = Buffer.from(world.keys.fast.public_key, "hex");
/** The machine may be busy. */
const PATIENT = { timeoutMs: 180_000 };

const client = tally.Client.fromProfile();
const signer = new TallySigner(client, hot, null, PATIENT);
const read = (path) => readFileSync(`${world.cluster}/${path}`, "utf8");
const profile = (more) =>
  new tally.Profile({
    ...client.profile.names,
    ...client.profile.tls(),
    endpoints: client.profile.endpoints,
    intentKey: read("client/intent.key"),
    ...more,
  });
const usdc = (whole, nonce) => ({
  chainId: 1,
  nonce,
  gasLimit: 90_000,
  to: USDC,
  data: `0xa9059cbb${VENDOR.slice(2).padStart(64, "0")}${(whole * 1e6).toString(16).padStart(64, "0")}`,
  maxFeePerGas: 10n ** 10n,
  maxPriorityFeePerGas: 1n,
});

async function say(verdict, id, person) {
  const words = [verdict, id, "--key", `${world.cluster}/client/people/${person}.key`, "--yes"];
  assert.ifError(await new Promise((done) => execFile(world.tally, words, done)));
}

/** A server that refuses with these words, and then signs; for null, a port where nobody listens. */
async function scripted(words, retryAfterMs, seen) {
  const message = (...parts) =>
    parts.reduce((writer, [field, part]) => writer.tag(field, 2).bytes(Buffer.from(part)), new BinaryWriter()).finish();
  const detail = (name, value) => [3, message([1, `type.googleapis.com/google.rpc.${name}`], [2, value])];
  const tls = { key: read("node-1/node.key"), cert: read("node-1/node.pem"), ca: read("ca.pem"), requestCert: true };
  const server = createSecureServer(tls, async (request, answer) => {
    const body = Buffer.concat(await request.toArray()).toString("hex");
    const word = request.url.endsWith("/Sign") ? words[seen.push(body) - 1] : "MALFORMED";
    answer.setHeader("content-type", "application/grpc");
    if (!word) return answer.addTrailers({ "grpc-status": "0" }) ?? answer.end(Buffer.alloc(5));
    const details = [detail("ErrorInfo", message([1, word], [2, "tally"]))];
    const delay = new BinaryWriter().tag(2, 0).int32((retryAfterMs ?? 0) * 1e6);
    if (retryAfterMs) details.push(detail("RetryInfo", message([1, delay.finish()])));
    const status = Buffer.concat([Buffer.of(8, 13), message(...details)]);
    answer.writeHead(200, { "grpc-status": "13", "grpc-status-details-bin": status.toString("base64") }).end();
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const { port } = server.address();
  if (!words) server.close();
  return `https://127.0.0.1:${port}`;
}

after(() => client.close());

test("the vectors' intents", () => {
  const own = profile({ intentKey: `ed25519:${"07".repeat(32)}` });
  for (const { content, request_id: requestId, valid_for_ms: validForMs, note, now_ms, ...one } of world.intents) {
    const order = { ...one, content: Buffer.from(content, "hex") };
    const { bytes } = tally.seal(own, order, { requestId, note, validForMs }, now_ms);
    assert.equal(Buffer.from(bytes).toString("hex"), one.envelope);
  }
});

test("the vectors' calls", async () => {
  const kinds = { denied: tally.Denied, approval: tally.NeedsApproval, unavailable: tally.Unavailable, other: Error };
  for (const one of world.calls) {
    const seen = one.nodes.map(() => []);
    const endpoints = await Promise.all(one.nodes.map((words, at) => scripted(words, one.retry_after_ms, seen[at])));
    const own = new tally.Client(profile({ endpoints }));
    const ends = await own
      .sign({ key: "fast", kind: tally.Kind.Message, content: fast }, () => true)
      .then(
        () => "signed",
        (error) => `${Object.keys(kinds).find((kind) => error instanceof kinds[kind])} ${error.reason}`,
      );
    own.close();
    assert.deepEqual([ends, seen.map(({ length }) => length)], [one.ends, one.sends], one.name);
    assert(new Set(seen.flat()).size <= 1, "always the same envelope");
  }
});

test("an unfinished request is taken up with its envelope", async () => {
  const [seen, requestId] = [[], randomUUID()];
  const own = new tally.Client(profile({ endpoints: [await scripted(["VOTERS", "VOTERS"], 0, seen)] }));
  const ask = () => own.sign({ key: "fast", kind: tally.Kind.Message, content: fast }, () => true, { requestId });
  await assert.rejects(ask(), tally.Unavailable);
  await ask().finally(() => own.close());
  assert.deepEqual(seen, Array(3).fill(seen[0]));
});

test("a key of P-256 signs with a low s, and no key is printed", () => {
  const own = profile({ intentKey: `p256:${"07".repeat(32)}` });
  const spki = Buffer.from(`3039301306072a8648ce3d020106082a8648ce3d030107032200${own.keyId.slice(5)}`, "hex");
  const key = createPublicKey({ key: spki, format: "der", type: "spki" });
  for (let n = 0; n < 32; n++) {
    const signature = own.sign(fast);
    assert(signature[32] < 0x80 && verify("sha256", fast, { key, dsaEncoding: "ieee-p1363" }, signature));
  }
  assert.doesNotMatch(inspect(signer, { depth: 9 }), /PRIVATE/);
});

test("an id is signed once, and results are checked", async () => {
  const only = signer.with({ requestId: randomUUID() });
  const raw = await only.signTransaction(usdc(5, 200));
  assert.equal(await only.signTransaction(usdc(5, 200)), raw);
  await assert.rejects(only.signTransaction(usdc(6, 200)), { reason: "REQUEST_ID_CONFLICT" });
  const wrong = new TallySigner(client, { key: "hot", address: VENDOR }, null, PATIENT);
  await assert.rejects(wrong.signTransaction(usdc(5, 201)), tally.WrongAnswer);
  const denied = await signer.signTransaction(usdc(5000, 202)).catch((error) => error);
  assert(denied instanceof tally.Denied && denied.metadata.rule === "payouts-small", denied);
});

test("persons approve and reject, and a client cancels", async () => {
  const waiting = async (nonce) => {
    const waits = await signer.signTransaction(usdc(1500, nonce)).catch((error) => error);
    assert(waits instanceof tally.NeedsApproval, waits);
    const { requestId } = waits;
    return [requestId, () => signer.with({ requestId, waitMs: 180_000 }).signTransaction(usdc(1500, nonce))];
  };
  const [id, result] = await waiting(210);
  const [raw] = await Promise.all([result(), say("approve", id, "alice").then(() => say("approve", id, "bob"))]);
  assert.equal(ethers.Transaction.from(raw).from, hot.address);
  const [[rejected, first], [cancelled, second]] = [await waiting(211), await waiting(212)];
  await Promise.all([say("reject", rejected, "bob"), client.cancel(cancelled)]);
  await assert.rejects(first(), { reason: "REJECTED" });
  await assert.rejects(second(), { reason: "CANCELLED" });
});

test("a chain takes what viem sends, and viem passes a denial on", async () => {
  const [account, transport] = [tallyAccount(client, hot, PATIENT), viem.http(world.chain)];
  const wallet = viem.createWalletClient({ account, chain: mainnet, transport }).extend(viem.publicActions);
  for (const fees of [{}, { gasPrice: 10n ** 10n }]) {
    const hash = await wallet.sendTransaction({ to: VENDOR, value: 10n ** 15n, ...fees });
    const { status, from } = await wallet.waitForTransactionReceipt({ hash, pollingInterval: 100 });
    assert.deepEqual([status, from], ["success", hot.address.toLowerCase()]);
  }
  const error = await wallet.sendTransaction({ to: VENDOR, value: 10n ** 18n }).catch((error) => error);
  assert.equal(error.walk((cause) => cause instanceof tally.Denied).reason, "POLICY_DENIED");
});

test("both libraries sign messages and typed data, and the other one verifies", async () => {
  const [domain, message] = [{ name: "x", chainId: 1 }, { n: 2n ** 70n + 1n }];
  const data = { domain, types: { Mail: [{ name: "n", type: "uint256" }] }, primaryType: "Mail", message };
  let signature = await new TallySigner(client, said, null, PATIENT).signMessage("你好");
  assert(await viem.verifyMessage({ address: said.address, message: "你好", signature }));
  signature = await new TallySigner(client, mail, null, PATIENT).signTypedData(domain, data.types, message);
  assert(await viem.verifyTypedData({ address: mail.address, ...data, signature }));
  signature = await tallyAccount(client, said, PATIENT).signMessage({ message: { raw: "0x6869" } });
  assert.equal(ethers.verifyMessage("hi", signature), said.address);
  signature = await tallyAccount(client, mail, PATIENT).signTypedData(data);
  assert.equal(ethers.verifyTypedData(domain, data.types, message, signature), mail.address);
});

test("a node that hangs is left", async () => {
  await client.signMessage("fast", fast, Buffer.from("before"), PATIENT);
  const pid = Number(execFileSync("pgrep", ["--full", `tallyd --config ${world.cluster}/node-1/node.toml$`]));
  process.kill(pid, "SIGSTOP");
  try {
    assert.equal((await client.signMessage("fast", fast, Buffer.from("meanwhile"), PATIENT)).rule, "messages");
  } finally {
    process.kill(pid, "SIGCONT");
  }
});

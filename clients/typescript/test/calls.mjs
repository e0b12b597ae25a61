// Results that a malicious node could return, arguments that are never sent, and secrets. Run by ../../test/sdks.py.

import assert from "node:assert/strict";
import { constants, createHash, createPublicKey, generateKeyPairSync, randomUUID, sign, verify } from "node:crypto";
import { test } from "node:test";
import { inspect } from "node:util";
import * as tally from "@tigertally/client";
import * as jose from "jose";
import { bytes, client, fixture, flip, hex, PATIENT, record, refusal, scripted } from "./support.mjs";

const { keys } = fixture;
const [CARD, CONTEXT, HELLO] = ["5555555555554444", { app: "tests" }, Buffer.from("hello")];
const spki = (name) => createPublicKey({ key: bytes(keys[name].spki), format: "der", type: "spki" });
const JWT = { algorithm: "ES256", claims: { aud: "ledger", sub: "payouts", scope: "read" }, lifetimeSeconds: 600 };
const FORWARD = { domain: "cards", token: "tok_abcdefghijkl", route: "pay", amount: 1250, currency: "EUR" };

/** Checks each way in which programs usually print a value. */
function assertHidden(value, ...secrets) {
  const printed = [value, { ...value }, structuredClone(value)].flatMap((one) => [
    inspect(one, { depth: 9, showHidden: true, getters: true }),
    inspect(one, { depth: 9, customInspect: false }),
    JSON.stringify(one),
    Object.values(one).join(),
  ]);
  const text = printed.join().replace(/\s/g, "");
  for (const secret of secrets) {
    const forms =
      typeof secret === "string"
        ? [secret]
        : [hex(secret), [...secret].join(), [...secret.subarray(0, 8)].map((byte, at) => `"${at}":${byte}`).join()];
    for (const form of forms) assert(!text.includes(form), text);
  }
}

test("a wrong signature is rejected for every scheme", async () => {
  const digest = createHash("sha256").update(HELLO).digest();
  const cases = [
    ...["fast", "notes-p256", "notes-pss", "notes-pkcs1"].map((key) => ["signMessage", key, HELLO]),
    ...["raw-p256", "raw-pss", "raw-pkcs1"].map((key) => ["signDigest", key, digest]),
    ["signDigest", "raw-pkcs1", createHash("sha384").update(HELLO).digest()],
  ];
  for (const [method, key, content] of cases) {
    const pem = `\ufeff${spki(key).export({ format: "pem", type: "spki" }).replaceAll("\n", "\r\n")}\r\n`;
    const { rejects } = await record("sign", (node) => node[method](key, pem, content, PATIENT));
    await rejects(`${key}: altered`, ({ signature }) => flip(signature.bytes));
    await rejects(`${key}: absent`, (response) => Object.assign(response, { signature: undefined }));
    await rejects(
      `${key}: over other content`,
      () => {},
      (node) => node[method](key, pem, Buffer.alloc(content.length, 1)),
    );
  }
});

test("a JWT verifies with jose, is repeated exactly, and is hidden", async () => {
  const [key, options] = [spki("issuer-p256"), { ...PATIENT, requestId: randomUUID() }];
  const { result, rejects } = await record("sign", (node) => node.signJwt("issuer-p256", key, JWT, options));
  const { payload, protectedHeader } = await jose.jwtVerify(result.token.expose(), key, { audience: "ledger" });
  assert.equal(protectedHeader.kid, await jose.calculateJwkThumbprint(await jose.exportJWK(key)));
  assert.deepEqual([payload.scope, payload.exp - payload.iat, payload.jti.length], ["read", 600, 22]);
  assertHidden(result, ...result.token.expose().split(".").slice(1));
  await rejects("altered", ({ signature }) => flip(signature.bytes));

  const again = { ...PATIENT, requestId: randomUUID() };
  const sign = async (claims) => (await client.signJwt("issuer-p256", key, { ...JWT, claims }, again)).token.expose();
  const first = await sign(JWT.claims);
  assert.notEqual(jose.decodeJwt(first).jti, payload.jti);
  await assert.rejects(sign({ ...JWT.claims, sub: "other" }), { reason: "REQUEST_ID_CONFLICT" });
  assert.equal(await sign(JWT.claims), first);
});

test("a JWT must have the padding that its header names", async () => {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const paddings = { RS256: {}, PS256: { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 } };
  for (const [algorithm, other] of [
    ["RS256", "PS256"],
    ["PS256", "RS256"],
  ]) {
    const signature = (input) => ({ bytes: sign("sha256", input, { key: privateKey, ...paddings[algorithm] }) });
    const node = await scripted({ sign: ({ jwtSigningInput }) => ({ signature: signature(jwtSigningInput) }) });
    const { token } = await node.signJwt("rsa", publicKey, { ...JWT, algorithm });
    assert.equal((await jose.jwtVerify(token.expose(), publicKey)).protectedHeader.alg, algorithm);
    await assert.rejects(node.signJwt("rsa", publicKey, { ...JWT, algorithm: other }), tally.WrongAnswer);
  }
});

test("wrapped data must name the KEK and the length, and plaintext is hidden", async () => {
  const generated = await record("generateDataKey", (node) => node.generateDataKey("data", CONTEXT, PATIENT));
  const { wrapped, plaintext } = generated.result;
  const wrapping = await record("wrap", (node) => node.wrap("data", CONTEXT, plaintext, PATIENT));
  const rewrapping = await record("rewrap", (node) => node.rewrap("data", CONTEXT, wrapped, PATIENT));
  for (const { rejects } of [generated, wrapping, rewrapping]) {
    await rejects("another KEK", (response) => flip(response.wrapped, 6));
    await rejects("another length", (response) => flip(response.wrapped, 31));
    await rejects("another version", (response) => response.version++);
    await rejects("no ciphertext", (response) =>
      Object.assign(response, { wrapped: response.wrapped.subarray(0, 32) }),
    );
  }
  const unwrapping = await record("unwrap", (node) =>
    node.unwrap("data", CONTEXT, `\ufeff${wrapped}\r\n\r\n`, PATIENT),
  );
  assert.deepEqual(unwrapping.result.plaintext.expose(), plaintext.expose());
  for (const { result, rejects } of [generated, unwrapping]) {
    assertHidden(result, plaintext.expose());
    await rejects("a short key", (response) => Object.assign(response, { plaintext: response.plaintext.subarray(1) }));
  }
});

test("a repeated wrap returns the same text", async () => {
  const options = { ...PATIENT, requestId: randomUUID(), waitMs: 3_600_000 };
  // UTF-16 and UTF-8 order these two names differently.
  const context = { "\u{1f600}": "a", "\uff21": "b" };
  const { wrapped } = await client.wrap("data", context, HELLO, options);
  assert.equal((await client.wrap("data", context, HELLO, options)).wrapped, wrapped);
});

test("card tokens and numbers are checked, and numbers are hidden", async () => {
  const card = { number: new tally.Secret(CARD), subject: "ts-1", expiry: "2040-04", holder: "Zoë Müller", cvv: "012" };
  const tokenizing = await record("tokenize", (node) => node.tokenize("cards", card, PATIENT));
  for (const token of ["", CARD, `tok_${CARD}`, "4242424242424242", "tok_abcdefghijkl\n"]) {
    await tokenizing.rejects(token, (response) => Object.assign(response, { token }));
  }
  const { token } = tokenizing.result;
  const reveal = (form) => (node) => node.reveal("cards", { token, form, purpose: "refund" }, PATIENT);
  const { result, rejects } = await record("reveal", reveal("full"));
  assert.deepEqual([result.number.expose(), result.details.expose().holder], [CARD, card.holder]);
  assertHidden(result, CARD, "Müller");
  await rejects("a wrong check digit", ({ value }) => flip(value));
  await rejects("more than the last four digits", () => {}, reveal("masked"));
  await rejects("more than the BIN", () => {}, reveal("bin-last4"));
  const partial = await scripted({ reveal: () => ({ value: Buffer.from("55555555****4444") }) });
  assert.equal((await reveal("bin-last4")(partial)).number.expose(), "55555555****4444");
});

test("a reveal that is pending approval resends its envelope", async () => {
  const [seen, requestId] = [[], randomUUID()];
  const node = await scripted({
    reveal({ intent }) {
      if (seen.push(hex(intent.payload)) < 3) throw refusal("APPROVALS_REQUIRED");
      return { value: Buffer.from(CARD) };
    },
  });
  const reveal = (waitMs) =>
    node.reveal("cards", { token: "tok_abcdefghijkl", form: "full", purpose: "refund" }, { requestId, waitMs });
  await assert.rejects(reveal(0), { name: "NeedsApproval", requestId: requestId.replaceAll("-", "") });
  assert.equal((await reveal(PATIENT.timeoutMs)).number.expose(), CARD);
  assert.deepEqual(seen, Array(3).fill(seen[0]));
});

test("a forward that is in doubt or not sent is not retried, and a stored one is repeated", async () => {
  const signed = client.signForward({ ...FORWARD, values: { email: "ada@shop.example" } });
  assertHidden(signed, "ada@", signed.request.expose());
  const outcomes = [
    refusal("IN_DOUBT", { exact_reason: "FORWARD_IN_DOUBT" }),
    refusal("SIGNERS", { exact_reason: "NOT_SENT" }),
  ];
  const seen = [];
  const forward = ({ intent, salt }) => {
    const error = outcomes[seen.push(hex(intent.payload) + hex(salt)) - 1];
    if (error) throw error;
    return { status: 402, fields: [{ name: "name", value: "Lovelace" }] };
  };
  const node = await scripted({ forward }, { forward });
  await assert.rejects(node.forward(signed), { name: "ForwardInDoubt", requestId: signed.requestId });
  await assert.rejects(node.forward(signed), { name: "NotSent", exactReason: "NOT_SENT" });
  await assert.rejects(node.forward(JSON.parse(JSON.stringify(signed))), tally.UsageError);
  const response = await node.forward({ ...signed, request: signed.request.expose() });
  assert.deepEqual(
    [response.status, response.fields.expose(), seen],
    [402, { name: "Lovelace" }, Array(3).fill(seen[0])],
  );
  assertHidden(response, "Lovelace");
});

test("a ticket is signed with the intent key", () => {
  const audience = "https://pay.example/shops/books";
  const [payload, signature] = client
    .ticket(audience, "cards", "c-17")
    .split(".")
    .map((part) => Buffer.from(part, "base64url"));
  const { id, expires_at_ms, ...rest } = JSON.parse(payload);
  assert.deepEqual(
    [id.length, typeof expires_at_ms, rest],
    [32, "number", { audience, domain: "cards", subject: "c-17" }],
  );
  const x = bytes(client.profile.keyId.replace("ed25519:", "")).toString("base64url");
  const signed = `DSSEv1 36 application/vnd.tally.ticket.v1+json ${payload.length} ${payload}`;
  assert(
    verify(
      null,
      Buffer.from(signed),
      createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" }),
      signature,
    ),
  );
});

test("keys say whether they were imported, and a created key must be the requested one", async () => {
  const key = { name: "new", scheme: "ed25519", purpose: "message", backing: "threshold", t: 2 };
  let change = {};
  const node = await scripted({
    getStatus: () => ({ role: "signer", peers: [{ role: "signer" }, { role: "witness" }] }),
    getKey: () => ({ key: { ...key, imported: true } }),
    createKey: () => ({ key: { ...key, ...change } }),
  });
  assert.equal((await node.getKey("new")).imported, true);
  await assert.rejects(node.getKey("other"), tally.WrongAnswer);
  const create = (threshold) => node.createKey("new", { scheme: "ed25519", purpose: "message", threshold });
  assert.equal((await create(2)).imported, false);
  await assert.rejects(create(3), /from 2 to 2/);
  for (change of [
    { name: "old" },
    { scheme: "ecdsa-p256" },
    { exactPurpose: "jwt" },
    { t: 1 },
    { backing: "hsm" },
    { imported: true },
  ]) {
    await assert.rejects(create(2), tally.WrongAnswer, JSON.stringify(change));
  }
});

test("a proof of another request is not returned", async () => {
  const sign = () => client.signMessage("fast", spki("fast"), HELLO, PATIENT);
  const [{ requestId }, other] = await Promise.all([sign(), sign()]);
  const { text, intent } = await client.proof(requestId, { waitMs: PATIENT.timeoutMs });
  const node = await scripted({ getProof: () => ({ proof: text, intent }) });
  assert.equal((await node.proof(requestId)).text, text);
  await assert.rejects(node.proof(other.requestId), tally.WrongAnswer);
  flip(intent, 8);
  await assert.rejects(node.proof(requestId), tally.WrongAnswer);
});

test("invalid arguments are not sent, and their errors quote no card number", async () => {
  const [node, p256] = [await scripted({}), spki("issuer-p256")];
  const { wrapped } = await client.wrap("data", CONTEXT, HELLO, PATIENT);
  const receiving = (kind, receivingPaths) =>
    node.sign({ key: "k", kind, content: HELLO }, () => true, { receivingPaths });
  const cases = [
    [() => node.unwrap("vault", CONTEXT, wrapped), /KEK "data", not by vault/],
    [() => node.unwrap("data", CONTEXT, `${wrapped}!`), /one complete line/],
    [() => node.wrap("data", new Map([["app", "tests"]]), HELLO), /plain object/],
    [() => node.wrap("data", CONTEXT, CARD), /Uint8Array/],
    [() => node.wrap("data", CONTEXT, Buffer.alloc(4097)), /1 to 4096 bytes/],
    [() => node.tokenize("cards", { number: Number(CARD) }), /strings/],
    [() => node.tokenize("cards", CARD), /an object with a `number`/],
    [() => node.tokenize("cards", { number: CARD }, { note: "5555 5555 5555 4444" }), /`note` looks like a card/],
    [() => node.reveal("cards", { token: CARD, form: "full", purpose: "refund" }), /`token` looks like a card/],
    [() => node.signForward({ ...FORWARD, amount: 12.5 }), /minor unit/],
    [() => node.signForward({ ...FORWARD, currency: undefined }), /together/],
    [() => node.ticket("https://pay.example", "cards", CARD), /`subject` looks like a card/],
    [() => node.signJwt("k", p256, { ...JWT, claims: { exp: 1 } }), /lifetime instead/],
    [() => node.signJwt("k", p256, { ...JWT, claims: { n: 1n } }), /bigints/],
    [() => node.signJwt("k", p256, { ...JWT, algorithm: "RS256" }), /ES256 for a P-256 key/],
    [() => node.signDigest("k", p256, HELLO), /32 bytes/],
    [() => node.signMessage("k", bytes(keys.personal.public_key), HELLO), /signPersonalMessage/],
    [() => node.signMessage("k", p256, HELLO, { path: [2 ** 31] }), /not hardened/],
    [() => node.signMessage("k", p256, Buffer.alloc(65_536)), /64 KiB/],
    [() => receiving(tally.Kind.Psbt, [0, 7]), /list of paths/],
    [() => receiving(tally.Kind.Psbt, [[2 ** 31]]), /not hardened/],
    [
      () =>
        receiving(
          tally.Kind.Psbt,
          Array.from({ length: 501 }, (_, index) => [index]),
        ),
      /at most 500/,
    ],
    [() => receiving(tally.Kind.Message, [[]]), /only a transaction/],
    [() => node.createKey("k", { scheme: "ecdsa-p256", purpose: "raw", threshold: 2 }), /ecdsa-secp256k1, ed25519/],
    [() => node.reportOutcome(randomUUID(), "paid"), /"sent", "final" or "failed"/],
  ];
  for (const [call, message] of cases) {
    await assert.rejects(
      async () => call(),
      (error) => {
        assertHidden({ text: inspect(error) }, CARD);
        return error instanceof tally.UsageError && message.test(error.message);
      },
      `${message}`,
    );
  }
});

test("a profile that overrides `sign` signs the client's requests with it", async () => {
  const signatures = [];
  const node = await scripted({
    tokenize({ intent }) {
      signatures.push(hex(intent.signatures[0].signature));
      throw refusal("POLICY_DENIED");
    },
  });
  node.profile.sign = () => bytes("0707");
  await assert.rejects(node.tokenize("cards", { number: CARD }), tally.Denied);
  assert.equal(signatures[0], "0707");
});

test("deleting a subject continues after the node's deadline", async () => {
  const seen = [];
  const home = {
    deleteToken({ intent }) {
      if (seen.push(hex(intent.payload)) < 3) throw refusal("DEADLINE");
      return { deleted: 7n };
    },
  };
  assert.equal(await (await scripted(home, {})).deleteSubject("cards", "c-17"), 7);
  assert.deepEqual(seen, Array(3).fill(seen[0]));
});

test("what an older node leaves out is not false", async () => {
  for (const said of [true, false, undefined]) {
    const node = await scripted({
      forward: () => ({ status: 200, cvvSent: said }),
      getToken: () => ({ token: { hasTransactionId: said } }),
    });
    const signed = node.signForward({ domain: "cards", token: "tok_1", route: "pay" });
    assert.equal((await node.forward(signed)).cvvSent, said);
    assert.equal((await node.showToken("cards", "tok_1")).hasTransactionId, said);
  }
});

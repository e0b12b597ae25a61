// The bytes that reach a node match card-vectors.json and action-vectors.json. Run by ../../test/sdks.py.

import assert from "node:assert/strict";
import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { Kind } from "@tigertally/client";
import { signSolanaTransaction } from "@tigertally/client/solana";
import { bytes, fixture, hex, internal, refusal, scripted } from "./support.mjs";

const { IntentBodySchema } = await internal("gen/tally/v1/types_pb.js");
const INTENT_METHODS =
  "sign createKey generateDataKey wrap unwrap rewrap tokenize reveal forward updateCard listTokens deleteToken".split(
    " ",
  );

/** Returns the request that a call sends, and its intent. The call gets the vector's salt as its random bytes. */
async function sent(t, { salt = "00".repeat(32), signers }, call) {
  let request;
  const receive = (received) => {
    request = received;
    throw refusal("FROZEN");
  };
  const node = await scripted({
    ...Object.fromEntries(INTENT_METHODS.map((name) => [name, receive])),
    getStatus: () => ({ role: "witness", peers: Array(signers).fill({ role: "signer" }) }),
  });
  const random = t.mock.method(crypto, "randomBytes", () => bytes(salt));
  syncBuiltinESMExports();
  try {
    await assert.rejects(call(node), { reason: "FROZEN" });
  } finally {
    random.mock.restore();
    syncBuiltinESMExports();
  }
  return { request, intent: fromBinary(IntentBodySchema, request.intent.payload) };
}

function renamed({ transaction_id: transactionId, transaction_link_id: transactionLinkId, ...others } = {}) {
  return { transactionId, transactionLinkId, ...others };
}

const CARD_CALLS = {
  tokenize: (node, { card, subject, details }) =>
    node.tokenize("cards", { number: card, subject, ...renamed(details) }),
  update_card: (node, { token, subject, revision, details }) =>
    node.updateCard("cards", token, { subject, revision, ...renamed(details) }),
  list_tokens: (node, { subject, after, limit }) => node.listTokens("cards", subject, { after, limit }),
  delete_subject: (node, { subject }) => node.deleteSubject("cards", subject),
  forward: (node, { amount, ...vector }) =>
    node.forward(node.signForward({ ...vector, domain: "cards", amount: vector.currency ? amount : undefined })),
};

test("commitments match the test vectors", async (t) => {
  // The other vectors are for calls that only the Rust SDK has.
  const vectors = fixture.commitments.filter(({ call }) => call in CARD_CALLS);
  assert.deepEqual(new Set(vectors.map(({ call }) => call)), new Set(Object.keys(CARD_CALLS)));
  for (const vector of vectors) {
    const { request, intent } = await sent(t, vector, (node) => CARD_CALLS[vector.call](node, vector));
    assert.deepEqual([hex(intent.content), hex(request.salt)], [vector.content, vector.salt]);
  }
});

test("only what nodes refuse counts as a card number", async () => {
  const node = await scripted({});
  for (const { name, text, refused_by: refusedBy } of fixture.texts) {
    const check = (sorts, call) => (sorts.includes(refusedBy) ? assert.throws(call, /as in c1234/, name) : call());
    check(["sdks"], () => node.signForward({ domain: "cards", token: "tok_1", route: "pay" }, { note: text }));
    if (!text.includes(" ")) check(["sdks", "tickets"], () => node.ticket("https://pay.example", "cards", text));
  }
});

const createKey = (node, { key, scheme, key_purpose: purpose, threshold, home }) =>
  node.createKey(key, { scheme, purpose, threshold, home, hsm: home !== undefined });

const ACTION_CALLS = {
  generate_data_key: (node, { key, context, size }) => node.generateDataKey(key, context, { size }),
  wrap: (node, { key, context, plaintext }) => node.wrap(key, context, bytes(plaintext)),
  unwrap: (node, { key, context, wrapped }) => node.unwrap(key, context, wrapped),
  rewrap: (node, { key, context, wrapped }) => node.rewrap(key, context, wrapped),
  create_key: createKey,
  create_hsm_key: createKey,
  reveal: (node, { key, token, reveal_purpose: purpose, full }) =>
    node.reveal(key, { token, purpose, form: full ? "full" : "masked" }),
  sign_solana_transaction: (node, { key, transaction, ...vector }) =>
    signSolanaTransaction(
      node,
      { key, address: fixture.keys.sol.address },
      { ...vector, transaction: bytes(transaction) },
    ),
  sign_transaction(node, { key, format, transaction, receiving_paths: receivingPaths }) {
    const kind = Kind[format.replace(/(?:^|-)(.)/g, (_, letter) => letter.toUpperCase())];
    return node.sign({ key, kind, content: bytes(transaction) }, () => true, { receivingPaths });
  },
  sign_jwt(node, { key, header, payload: { exp, ...claims } }) {
    const { public_key } = fixture.thumbprints.find(({ thumbprint }) => thumbprint === header.kid);
    return node.signJwt(key, bytes(public_key), { algorithm: header.alg, claims, lifetimeSeconds: exp - claims.iat });
  },
};

test("intents of all actions match the test vectors", async (t) => {
  for (const vector of fixture.actions) {
    const { request, intent } = await sent(t, vector, (node) => ACTION_CALLS[vector.call](node, vector));
    let { content } = vector;
    if (vector.call === "sign_jwt") {
      // JSON has several spellings of one value, so the digest is that of the library's own.
      const parts = Buffer.from(request.jwtSigningInput).toString().split(".");
      assert.deepEqual(
        parts.map((part) => JSON.parse(Buffer.from(part, "base64url"))),
        [vector.header, vector.payload],
      );
      const digest = (input) => crypto.createHash("sha256").update(input).digest("hex");
      content = content.replace(digest(vector.signing_input), digest(request.jwtSigningInput));
    }
    if (vector.blob) assert.equal(hex(request.wrapped), vector.blob);
    assert.deepEqual(
      [intent.key, intent.action, intent.kind, intent.purpose, hex(intent.content)],
      [vector.key, vector.action, vector.kind, vector.purpose, content],
    );
  }
});

test("outcomes match the test vectors, and go to every node", async (t) => {
  for (const { request_id, intent_digest, outcome, reference, at_ms, body } of fixture.outcomes) {
    const bodies = [];
    const accepting = {
      getRequest: () => ({ request: { intentDigest: bytes(intent_digest) } }),
      reportOutcome: ({ outcome }) => bodies.push(hex(outcome.payload)) && {},
    };
    const node = await scripted(accepting, {}, accepting);
    const clock = t.mock.method(Date, "now", () => at_ms);
    const missed = await node.reportOutcome(request_id, outcome, reference).finally(() => clock.mock.restore());
    assert.deepEqual([bodies, missed], [[body, body], [node.profile.endpoints[1]]]);
  }
});

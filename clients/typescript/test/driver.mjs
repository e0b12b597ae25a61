// Makes one call of the installed package for each line of input. ../../test/scenarios.py describes the protocol.

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { createInterface } from "node:readline";
import * as tally from "@tigertally/client";
import { signPsbt } from "@tigertally/client/bitcoin";
import { signEvmTransaction, signPersonalMessage, signTypedData } from "@tigertally/client/ethereum";
import { signSolanaTransaction } from "@tigertally/client/solana";
import { signTronTransaction } from "@tigertally/client/tron";

/** The machine may be busy. */
const TIMEOUT_MS = 180_000;

const bytes = (hex) => Buffer.from(hex, "hex");
const { INTENT_SIGNER: program, INTENT_PUBLIC_KEY: publicKey } = process.env;
const intentSigner = program && {
  publicKey: bytes(publicKey),
  async sign(message) {
    const input = program.endsWith("ed25519") ? message : createHash("sha256").update(message).digest();
    return execFileSync("sh", [program], { input });
  },
};
const client = new tally.Client(tally.Profile.load(undefined, { intentSigner }));
const pinned = ({ key, address, path }) => ({ key, address, path });

/** An application stores each signed forward, because only those bytes can repeat it. */
const forwards = new Map();

async function forward({ domain, token, route, amount, currency, subject, parameters: values }, options) {
  const fresh = await client.signForwardAsync({ domain, token, route, amount, currency, subject, values }, options);
  if (!forwards.has(fresh.requestId)) forwards.set(fresh.requestId, fresh);
  return client.forward(forwards.get(fresh.requestId), options);
}

async function events({ request_id }) {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  for await (const event of client.events({ since: "beginning", types: ["request.signed"], signal })) {
    if (event.data.request === request_id.replaceAll("-", "")) return { event, cursor: event.cursor };
  }
}

const calls = {
  sign_evm_transaction: (call, options) =>
    signEvmTransaction(client, pinned(call), { chain: call.chain, transaction: bytes(call.transaction) }, options),
  sign_typed_data: (call, options) =>
    signTypedData(client, pinned(call), { chain: call.chain, typedData: call.typed_data }, options),
  sign_personal_message: (call, options) => signPersonalMessage(client, pinned(call), bytes(call.message), options),
  sign_psbt: async ({ key, path, xpub, chain, psbt }, options) => {
    const signed = await signPsbt(client, { key, path, xpub }, { chain, psbt: bytes(psbt) }, options);
    return { ...signed, finalTransaction: signed.finalTransaction ?? "" };
  },
  sign_solana_transaction: (call, options) =>
    signSolanaTransaction(client, pinned(call), { ...call, transaction: bytes(call.transaction) }, options),
  sign_tron_transaction: (call, options) =>
    signTronTransaction(client, pinned(call), { chain: call.chain, rawData: call.transaction }, options),
  sign_message: ({ key, path, public_key, message }, options) =>
    client.signMessage(key, bytes(public_key), bytes(message), { ...options, path }),
  sign_digest: ({ key, public_key, digest }, options) =>
    client.signDigest(key, bytes(public_key), bytes(digest), options),
  sign_jwt: ({ key, public_key, algorithm, claims, lifetime, header }, options) =>
    client.signJwt(key, bytes(public_key), { algorithm, claims, lifetimeSeconds: lifetime, ...header }, options),
  create_key: ({ name, scheme, purpose, threshold, hsm, home }, options) =>
    client.createKey(name, { scheme, purpose, threshold, hsm, home }, options),
  get_key: ({ key }) => client.getKey(key),
  derive_address: ({ key, chain, path, xpub }) => client.deriveAddress(key, { chain, path, xpub }),
  generate_data_key: ({ kek, context = {} }, options) => client.generateDataKey(kek, context, options),
  wrap: ({ kek, context = {}, plaintext }, options) => client.wrap(kek, context, bytes(plaintext), options),
  unwrap: ({ kek, context = {}, wrapped }, options) => client.unwrap(kek, context, wrapped, options),
  rewrap: ({ kek, context = {}, wrapped }, options) => client.rewrap(kek, context, wrapped, options),
  tokenize: ({ domain, number, subject, expiry, transaction_link_id: transactionLinkId }, options) =>
    client.tokenize(
      domain,
      { number, subject, transactionLinkId, expiry: expiry && `${expiry.year}-${`${expiry.month}`.padStart(2, "0")}` },
      options,
    ),
  async reveal({ domain, token, full, purpose }, options) {
    const revealed = await client.reveal(domain, { token, purpose, form: full ? "full" : "masked" }, options);
    return { ...revealed, details: encode(revealed.details.expose()) };
  },
  show_token: ({ domain, token }, options) => client.showToken(domain, token, options),
  async list_tokens({ domain, subject, after, limit }, options) {
    const { tokens, next } = await client.listTokens(domain, subject, { ...options, after, limit });
    return { tokens: tokens.map(encode), next };
  },
  async update_card({ domain, token, subject, revision, details }, options) {
    const { transaction_id: transactionId, transaction_link_id: transactionLinkId, ...others } = details;
    const update = { subject, revision, transactionId, transactionLinkId, ...others };
    return { revision: await client.updateCard(domain, token, update, options) };
  },
  delete_token: async ({ domain, token }, options) => ({ deleted: await client.deleteToken(domain, token, options) }),
  delete_subject: async ({ domain, subject }, options) => ({
    deleted: await client.deleteSubject(domain, subject, options),
  }),
  forward,
  report_outcome: ({ request_id, outcome, reference }) =>
    client.reportOutcome(request_id, outcome, reference).then(() => ({})),
  request: ({ request_id }) => client.request(request_id),
  cancel: ({ request_id }) => client.cancel(request_id).then(() => ({})),
  events,
  ticket: async ({ address, domain, subject, ask }) => ({
    ticket: await client.ticketAsync(address, domain, subject, undefined, { ...ask, keepDetails: ask?.keep_details }),
  }),
  reload_certificates: async () => ({ reloaded: await client.reloadCertificates() }),
  watch_certificates() {
    client.watchCertificates((error) => console.error(error?.message ?? "reloaded"));
    return {};
  },
  proof: async ({ request_id }) => ({ proof: (await client.proof(request_id, { waitMs: TIMEOUT_MS })).text }),
};

/** Converts a result to the protocol's names and encodings. Only an address keeps its 0x. */
function encode(result) {
  const member = ([name, given]) => {
    const value = given instanceof tally.Secret ? given.expose() : given;
    const isHex = typeof value === "string" && ["signature", "signedTransaction"].includes(name);
    const encoded =
      value instanceof Uint8Array ? Buffer.from(value).toString("hex") : isHex ? value.replace(/^0x/, "") : value;
    return [name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), encoded];
  };
  return Object.fromEntries(Object.entries(result).map(member));
}

const CLASSES = {
  denied: tally.Denied,
  needs_approval: tally.NeedsApproval,
  unavailable: tally.Unavailable,
  refused: tally.Refused,
  wrong_answer: tally.WrongAnswer,
  intent_signer: tally.IntentSignerError,
  usage: tally.UsageError,
};

function describe(error) {
  const name = Object.keys(CLASSES).find((name) => error instanceof CLASSES[name]) ?? `unexpected: ${error.stack}`;
  const { reason, exactReason, message, metadata = {}, requestId } = error;
  return { class: name, ...encode({ reason, exactReason, message, metadata, requestId }) };
}

for await (const line of createInterface({ input: process.stdin })) {
  const call = JSON.parse(line);
  const { request_id: requestId, note, wait = 0 } = call.options ?? {};
  const options = { requestId, note, waitMs: 1000 * wait, timeoutMs: TIMEOUT_MS };
  try {
    const result = await calls[call.call](call, { ...options, receivingPaths: call.receiving_paths });
    console.log(JSON.stringify({ ok: encode(result) }));
  } catch (error) {
    console.log(JSON.stringify({ error: describe(error) }));
  }
}
client.close();

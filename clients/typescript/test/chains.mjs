// The cluster signs for each chain, and altered copies of its responses are rejected. Run by ../../test/sdks.py.

import assert from "node:assert/strict";
import { createHash, createPublicKey, randomBytes, verify } from "node:crypto";
import { test } from "node:test";
import { base58 } from "@scure/base";
import { HDKey } from "@scure/bip32";
import * as btc from "@scure/btc-signer";
import { RawPSBTV0 } from "@scure/btc-signer/psbt.js";
import * as tally from "@tigertally/client";
import { signBitcoinMessage, signPsbt } from "@tigertally/client/bitcoin";
import { signEvmTransaction, signTypedData } from "@tigertally/client/ethereum";
import { TallySigner } from "@tigertally/client/ethers";
import { signSolanaMessage, signSolanaTransaction } from "@tigertally/client/solana";
import { signTronTransaction } from "@tigertally/client/tron";
import { tallyAccount } from "@tigertally/client/viem";
import * as ethers from "ethers";
import {
  bytes,
  client,
  clientOf,
  fixture,
  flip,
  hex,
  PATIENT,
  record,
  refusal,
  scripted,
  startNode,
} from "./support.mjs";

const { keys } = fixture;
const pinned = (key) => ({ key, address: keys[key].address });
const child = (key) => ({ key, address: keys[key].child_address, path: [0, 7] });
const unchanged = () => {};

test("EVM transactions of each type are checked", async () => {
  for (const fees of [
    { type: 0, gasPrice: 1 },
    { type: 1, gasPrice: 1 },
    { type: 2, maxFeePerGas: 1 },
  ]) {
    const to = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
    const transaction = ethers.Transaction.from({
      chainId: 1,
      nonce: 300,
      gasLimit: 21_000,
      to,
      value: 1,
      ...fees,
    }).unsignedSerialized;
    const sign = (node) => signEvmTransaction(node, pinned("hot"), { chain: "eip155:1", transaction }, PATIENT);
    const { result, rejects } = await record("sign", sign);
    const { from, hash, unsignedSerialized } = ethers.Transaction.from(result.signedTransaction);
    assert.deepEqual([from, hash, unsignedSerialized], [keys.hot.address, result.hash, transaction]);
    await rejects("another transaction beside a valid signature", ({ signedPayload }) => flip(signedPayload, 20));
    await rejects("another signature", ({ signature }) => flip(signature.bytes));
  }
});

test("both adapters name the receiving path of a payment to an own address", async () => {
  const { address: treasury, child_address: deposit } = keys.exchange;
  const ownAddresses = new Map([
    [treasury, []],
    [deposit.toLowerCase(), [0, 7]],
  ]);
  const fees = { chainId: 1, nonce: 0, maxFeePerGas: 10n ** 10n, maxPriorityFeePerGas: 1n };
  // Without a receiving path, the policy permits neither of these transactions.
  const account = tallyAccount(client, { ...pinned("exchange"), ownAddresses }, PATIENT);
  const funding = await account.signTransaction({ ...fees, gas: 90_000n, to: deposit, value: 10n ** 15n });
  assert.equal(ethers.Transaction.from(funding).from, treasury);
  const { to, data } = ethers.Transaction.from(`0x${keys.payments.sweep}`);
  const sweep = { ...fees, gasLimit: 90_000, to, data };
  const signed = await new TallySigner(client, { ...child("exchange"), ownAddresses }, null, PATIENT).signTransaction(
    sweep,
  );
  assert.equal(ethers.Transaction.from(signed).from, deposit);
  await assert.rejects(new TallySigner(client, child("exchange"), null, PATIENT).signTransaction(sweep), tally.Denied);
});

test("Tron transactions are checked", async () => {
  const sign = (rawData) => (node) =>
    signTronTransaction(node, pinned("tron"), { chain: keys.tron.chain, rawData }, PATIENT);
  const { rejects } = await record("sign", sign(keys.payments.tron_payout));
  await rejects("another transaction beside a valid signature", ({ signedPayload }) => flip(signedPayload, 20));
  await rejects("another signature", ({ signedPayload }) => flip(signedPayload, -2));
  await rejects("another request", unchanged, sign(keys.payments.tron_sweep));
  await rejects("the twin of the signature with a high s", ({ signedPayload }) => {
    const s = signedPayload.subarray(-33, -1);
    s.set(ethers.toBeArray(ethers.N - ethers.toBigInt(s)));
    signedPayload[signedPayload.length - 1] = 55 - signedPayload.at(-1);
  });
});

test("a large transaction is repeated at the node that works on it, and a denial shows its hint", async () => {
  const [content, failures] = [Buffer.alloc(100_000), [refusal("DEADLINE"), refusal("DEADLINE")]];
  failures.push(refusal("POLICY_DENIED", { hint: "add the xpubs" }));
  const putContent = ({ size }) => ({ received: size });
  const node = await scripted(
    { putContent, sign: () => Promise.reject(failures.shift()) },
    { putContent, sign: () => ({}) },
  );
  const signing = node.sign({ key: "hot", kind: tally.Kind.EvmTransaction, content }, () => true);
  await assert.rejects(signing, /POLICY_DENIED: scripted Hint: add the xpubs/);
});

test("typed data may have its numbers as text, and no type for its domain", async () => {
  const [domain, types, message] = [
    { name: "x", chainId: "0x1" },
    { Mail: [{ name: "n", type: "uint256" }] },
    { n: `${2n ** 70n + 1n}` },
  ];
  const typedData = { domain, types, primaryType: "Mail", message };
  const { result, rejects } = await record("sign", (node) =>
    signTypedData(node, pinned("mail"), { chain: "eip155:1", typedData }, PATIENT),
  );
  await rejects("the twin of the signature with a high s", ({ signature }) => {
    signature.bytes.set(ethers.toBeArray(ethers.N - ethers.toBigInt(signature.bytes.subarray(32))), 32);
    signature.recoveryId ^= 1;
  });
  assert.equal(ethers.verifyTypedData(domain, types, message, result.signature), keys.mail.address);
  await rejects("another signature", ({ signature }) => flip(signature.bytes));
});

/** Spends one invented coin for each lock, at the paths m/0/0, m/0/1 and so on. */
function spend(key, locks, options) {
  const [root, transaction] = [
    HDKey.fromExtendedKey(keys[key].xpub, key === "btc" ? undefined : { public: 0x043587cf, private: 0 }),
    new btc.Transaction(options),
  ];
  for (const [index, lock] of locks.entries()) {
    const { publicKey } = root.derive(`m/0/${index}`);
    const [payment, der] = [lock(publicKey), { fingerprint: root.fingerprint, path: [0, index] }];
    const previous = new btc.Transaction();
    previous.addInput({ txid: randomBytes(32), index: 0 });
    previous.addOutput({ script: payment.script, amount: 5_000n });
    const origin =
      payment.type === "tr"
        ? { tapBip32Derivation: [[publicKey.subarray(1), { hashes: [], der }]], witnessUtxo: previous.getOutput(0) }
        : { bip32Derivation: [[publicKey, der]], nonWitnessUtxo: previous.unsignedTx };
    const { redeemScript, witnessScript, tapInternalKey, tapMerkleRoot } = payment;
    const scripts = Object.entries({ redeemScript, witnessScript, tapInternalKey, tapMerkleRoot }).filter(
      ([, value]) => value,
    );
    transaction.addInput({ txid: previous.id, index: 0, ...origin, ...Object.fromEntries(scripts) });
  }
  transaction.addOutputAddress("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", BigInt(4_000 * locks.length));
  return transaction;
}

const signer = (key, psbt, path) => (node) =>
  signPsbt(node, { key, xpub: keys[key].xpub, path }, { chain: keys[key].chain, psbt }, PATIENT);

/** Alters the PSBT of a response, and withholds the final transaction, whose own check would otherwise fail first. */
const inPsbt = (change) => (response) => {
  const psbt = RawPSBTV0.decode(response.signedPayload);
  change(psbt);
  Object.assign(response, { signedPayload: RawPSBTV0.encode(psbt), finalTransaction: new Uint8Array() });
};

const SECP256K1_SPKI = bytes("3036301006072a8648ce3d020106052b8104000a032200");
const COSIGNER = HDKey.fromMasterSeed(Buffer.alloc(32, 7));
const multisig = (key) => btc.p2ms(2, [key, COSIGNER.publicKey]);

test("a PSBT with every type of ECDSA input is checked", async () => {
  const single = [btc.p2wpkh, btc.p2pkh, (key) => btc.p2sh(btc.p2wpkh(key))];
  const shared = [
    (key) => btc.p2wsh(multisig(key)),
    (key) => btc.p2sh(btc.p2wsh(multisig(key))),
    (key) => btc.p2sh(multisig(key)),
  ];
  const transaction = spend("btc", [...single, ...shared]);
  const partial = await signer("btc", transaction.toPSBT())(client);
  assert.deepEqual([partial.finalTransaction, partial.transactionId], [undefined, undefined]);

  assert.equal(transaction.sign(COSIGNER.privateKey), shared.length);
  const psbt = transaction.toPSBT();
  const { result, replay, rejects } = await record("sign", signer("btc", Buffer.from(psbt).toString("base64")));
  // The library encodes records in another order, which alone must not fail the cases below.
  assert.equal(hex((await replay(inPsbt(unchanged))).psbt), hex(RawPSBTV0.encode(RawPSBTV0.decode(result.psbt))));
  assert.equal(btc.Transaction.fromRaw(result.finalTransaction).id, result.transactionId);
  for (const index of [0, 1, 2, 3, 4, 5]) {
    const ours = ({ inputs }) => inputs[index].partialSig.find(([key]) => hex(key) !== hex(COSIGNER.publicKey))[1];
    await rejects(
      `signature ${index}`,
      inPsbt((signed) => flip(ours(signed), -2)),
    );
  }
  await rejects(
    "another amount",
    inPsbt(({ global }) => global.unsignedTx.outputs[0].amount--),
  );
  await rejects(
    "another derivation path",
    inPsbt(({ inputs }) => inputs[0].bip32Derivation[0][1].path.push(1)),
  );
  await rejects(
    "another hash type",
    inPsbt(({ inputs }) => inputs[0].partialSig[0][1].set([0x81], inputs[0].partialSig[0][1].length - 1)),
  );
  await rejects(
    "a cosigner's signature removed",
    inPsbt(({ inputs }) => Object.assign(inputs[3], { partialSig: undefined })),
  );
  await rejects("no new signature", (response) =>
    Object.assign(response, { signedPayload: psbt, finalTransaction: new Uint8Array() }),
  );
  await rejects("another final transaction", ({ finalTransaction }) => flip(finalTransaction, -10));
  await rejects("another account", unchanged, signer("btc", psbt, [1]));
});

test("PSBTs of version 2 and Taproot outputs with scripts are checked", async () => {
  // One public key is the pin, as for an HSM key.
  const publicKey = Buffer.concat([SECP256K1_SPKI, HDKey.fromExtendedKey(keys.btc.xpub).derive("m/0/0").publicKey]);
  const version2 = { chain: keys.btc.chain, psbt: spend("btc", [btc.p2wpkh], { PSBTVersion: 2 }).toPSBT(2) };
  assert((await signPsbt(client, { key: "btc", publicKey }, version2, PATIENT)).finalTransaction);
  const tree = btc.p2tr_pk(COSIGNER.publicKey.subarray(1));
  const psbt = spend("btc-regtest", [
    (key) => btc.p2tr(key.subarray(1)),
    (key) => btc.p2tr(key.subarray(1), tree),
  ]).toPSBT();
  const { result, rejects } = await record("sign", signer("btc-regtest", psbt));
  assert(result.finalTransaction);
  await rejects(
    "another signature",
    inPsbt(({ inputs }) => flip(inputs[1].tapKeySig)),
  );
  await rejects("another pin", unchanged, (node) =>
    signPsbt(node, { key: "btc-regtest", xpub: keys.btc.xpub }, { chain: "", psbt }),
  );
});

test("a large file is uploaded in chunks, and again if the node discards it", async () => {
  const [content, offsets] = [randomBytes(1_500_000), []];
  let stored = Buffer.alloc(0);
  const node = await scripted({
    putContent({ sha256, offset, piece }) {
      assert.equal(hex(sha256), createHash("sha256").update(content).digest("hex"));
      stored = offsets.push(Number(offset)) === 3 ? Buffer.alloc(0) : Buffer.concat([stored, piece]);
      return { received: BigInt(stored.length) };
    },
    sign: () => ({}),
  });
  await node.sign({ key: "bank", kind: tally.Kind.BankPayments, content }, () => stored.equals(content), PATIENT);
  assert.deepEqual(offsets, [0, 0, 1 << 20, 0, 0, 1 << 20]);
});

test("BIP-322 messages are checked", async () => {
  const sign = (key, message) => (node) =>
    signBitcoinMessage(node, child(key), { chain: keys[key].chain, message }, PATIENT);
  for (const key of ["btc", "btc-regtest"]) {
    const { result, rejects } = await record("sign", sign(key, "I own this address"));
    assert.match(result.signature, /^smpA/);
    await rejects("another message", unchanged, sign(key, "I own that address"));
    await rejects("another witness", ({ signedPayload }) => flip(signedPayload, 20));
  }
});

test("Solana transactions and messages are checked", async () => {
  const [whole, { chain }] = [bytes(keys.payments.solana), keys.sol];
  // A new blockhash, which follows the header and three accounts, keeps this payment apart from the scenarios'.
  randomBytes(32).copy(whole, 65 + 4 + 3 * 32);
  const message = whole.subarray(65);
  const sign =
    (transaction, key = pinned("sol")) =>
    (node) =>
      signSolanaTransaction(node, key, { chain, transaction }, PATIENT);
  const { result, rejects } = await record("sign", sign(message));
  assert.equal(result.transactionId, base58.encode(result.signedTransaction.subarray(1, 65)));
  await rejects("another signature", ({ signedPayload }) => flip(signedPayload, 1));
  await rejects("no signature", ({ signedPayload }) => signedPayload.fill(0, 1, 65));
  await rejects("another signer", unchanged, sign(whole, child("sol")));
  await rejects("another transaction", unchanged, sign(Buffer.concat([whole.subarray(0, -1), Buffer.of(1)])));
  const version0 = Buffer.concat([whole.subarray(0, 65), Buffer.of(0x80), message, Buffer.of(0)]);
  assert((await sign(version0)(client)).transactionId);

  // Version 1 has the header, an empty mask, the blockhash, the counts, the accounts, and the instruction in two parts.
  const [header, accounts, data] = [message.subarray(0, 3), message.subarray(4, 100), message.subarray(-12)];
  const [counts, instruction] = [Buffer.of(1, 3), Buffer.of(2, 2, 12, 0, 0, 1)];
  const version1 = Buffer.concat([
    Buffer.of(0x81),
    header,
    Buffer.alloc(4),
    randomBytes(32),
    counts,
    accounts,
    instruction,
    data,
  ]);
  const newest = await record("sign", sign(version1));
  assert.equal(newest.result.transactionId, base58.encode(newest.result.signedTransaction.subarray(-64)));
  await newest.rejects("another signature", ({ signedPayload }) => flip(signedPayload, signedPayload.length - 9));

  const key = createPublicKey({ key: bytes(keys.sol.spki), format: "der", type: "spki" });
  for (const text of ["I own this address", "Grüße"]) {
    const signing = await record("sign", (node) =>
      signSolanaMessage(node, pinned("sol"), { chain, message: text }, PATIENT),
    );
    assert(verify(null, signing.result.signedMessage.subarray(65), key, signing.result.signature));
    await signing.rejects("another signature", ({ signature }) => flip(signature.bytes));
  }
});

test("an address needs a pin or two nodes that agree", async () => {
  const [path, fails] = [[0, 7], (reason) => ({ deriveKey: () => Promise.reject(refusal(reason)) })];
  const [hot, other] = await Promise.all(
    ["hot", "mail"].map((key) => client.deriveAddress(key, { chain: "evm", path })),
  );
  const says = ({ publicKey, address }) => ({ deriveKey: () => ({ publicKey, evmAddress: address }) });
  const derive = async (xpub, ...nodes) =>
    (await (await scripted(...nodes)).deriveAddress("hot", { chain: "evm", path, xpub })).address;
  assert.equal(await derive(undefined, says(hot), fails("STORAGE"), says(hot)), hot.address);
  assert.equal(await derive(undefined, fails("NOT_A_SIGNER"), says(hot)), hot.address);
  assert.equal(await derive(keys.hot.xpub, fails("STORAGE"), says(hot)), hot.address);
  await assert.rejects(derive(undefined, says(other), says(hot)), tally.WrongAnswer);
  const liar = await startNode(says(other));
  const listedTwice = clientOf(liar, { endpoint: `${liar.endpoint}/` }, await startNode(says(hot)));
  await assert.rejects(listedTwice.deriveAddress("hot", { chain: "evm", path }), tally.WrongAnswer);
  await assert.rejects(derive(undefined, says(other), fails("STORAGE")), tally.Unavailable);
  await assert.rejects(derive(keys.hot.xpub, says({ ...hot, address: other.address })), tally.WrongAnswer);
  const { xpub, child_address } = keys["btc-regtest"];
  assert.equal((await client.deriveAddress("btc-regtest", { chain: "bitcoin", path, xpub })).address, child_address);
  await assert.rejects(client.deriveAddress("fast", { chain: "solana" }), /has no solana address/);
});

// Signs Bitcoin transactions and BIP-322 messages. Needs the package `@scure/btc-signer`.

import { setImmediate } from "node:timers/promises";
import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { Address, NETWORK, OutScript, RawTx, RawWitness, Script, SigHash, Transaction } from "@scure/btc-signer";
import { hash160, sha256x2 } from "@scure/btc-signer/utils.js";
import { bech32Prefix } from "./addresses.js";
import type { Client } from "./client.js";
import { parseArgument, UsageError } from "./errors.js";
import { Kind, type Options, type TransactionOptions } from "./intent.js";
import { isEcdsaSignature, LENIENT, Psbt } from "./psbt.js";
import type { Signed } from "./requests.js";
import { type PublicKey, parsePublicKey, pointOf } from "./verify.js";
import { equal } from "./wire.js";
import { childrenOf } from "./xpub.js";

/** Nodes refuse a larger PSBT. */
const PSBT_MAX_BYTES = 15 * 1024 * 1024;

/** An input has at most 16 keys. The bound limits the derivations that a node can cause. */
const KEYS_PER_INPUT_MAX = 16;

/** The key that signs, with its pin from your own configuration: the root as `tally key xpub` prints it, or the public
 * key of an HSM key. With `path`, only coins below that path are spent. */
export type BitcoinKey = { key: string; path?: number[] } & ({ xpub: string } | { publicKey: PublicKey });

export interface SignedPsbt {
  requestId: string;
  rule: string;
  /** The PSBT with the cluster's signatures added. It is not finalised. */
  psbt: Uint8Array;
  /** Ready for `sendrawtransaction`. It and its ID are set if the PSBT has all its signatures. */
  finalTransaction?: Uint8Array;
  transactionId?: string;
}

export interface SignedBitcoinMessage {
  requestId: string;
  rule: string;
  /** BIP-322's simple format: "smp" and the Base64 of the witness. Older verifiers want it without the prefix. */
  signature: string;
}

function pinnedKeys(key: BitcoinKey): (path: number[]) => Uint8Array {
  if (!("publicKey" in key)) return childrenOf(key.xpub);
  const point = pointOf(parsePublicKey(key.publicKey));
  const compressed = parseArgument("`publicKey` is not a secp256k1 key", () =>
    secp256k1.Point.fromBytes(point).toBytes(true),
  );
  return () => compressed;
}

/** Signs a PSBT of version 0 or 2, given as bytes or in Base64. `chain` is the CAIP-2 ID of the key's network. */
export async function signPsbt(
  client: Client,
  key: BitcoinKey,
  { chain, psbt }: { chain: string; psbt: Uint8Array | string },
  options: TransactionOptions = {},
): Promise<SignedPsbt> {
  const content = typeof psbt === "string" ? Buffer.from(psbt.trim(), "base64") : psbt;
  const { path = [] } = key;
  if (content.length > PSBT_MAX_BYTES) throw new UsageError("the PSBT exceeds 15 MiB; spend fewer coins at once");
  const keyAt = pinnedKeys(key);
  const asked = parseArgument("`psbt` is not a valid PSBT", () => new Psbt(content));
  let final: { transaction: Uint8Array; id: string } | undefined;
  const check = async ({ signedPayload, finalTransaction, paths = [] }: Signed) => {
    // The node's paths are only hints: each key is derived from the pin.
    const below = paths
      .slice(0, KEYS_PER_INPUT_MAX * asked.inputCount)
      .filter((steps) => path.every((step, index) => steps[index] === step));
    const signed = new Psbt(signedPayload);
    const keys = [keyAt(path)];
    for (const steps of below) keys.push(await setImmediate(keyAt(steps)));
    if (!(await asked.isSignedIn(signed, keys))) return false;
    final = finalTransaction.length > 0 ? signed.final() : undefined;
    return !final || equal(final.transaction, finalTransaction);
  };
  const params = { key: key.key, path, chain, kind: Kind.Psbt, content };
  const { requestId, rule, signedPayload } = await client.sign(params, check, options);
  return { requestId, rule, psbt: signedPayload, finalTransaction: final?.transaction, transactionId: final?.id };
}

/** BIP-322's virtual transaction `to_sign`. It spends an output that commits to the message and is on no chain. */
function toSign(script: Uint8Array, message: Uint8Array): Transaction {
  const encode = (txid: Uint8Array, index: number, finalScriptSig: Uint8Array, output: Uint8Array) =>
    RawTx.encode({
      version: 0,
      lockTime: 0,
      segwitFlag: false,
      inputs: [{ txid, index, finalScriptSig, sequence: 0 }],
      outputs: [{ amount: 0n, script: output }],
    });
  const commitment = Script.encode([0, schnorr.utils.taggedHash("BIP0322-signed-message", message)]);
  const toSpend = sha256x2(encode(new Uint8Array(32), 0xffffffff, commitment, script)).reverse();
  return Transaction.fromRaw(encode(toSpend, 0, new Uint8Array(), Script.encode(["RETURN"])), LENIENT);
}

/** Proves control of the pinned P2WPKH or P2TR address, which is the one at `path`. */
export async function signBitcoinMessage(
  client: Client,
  { key, address, path }: { key: string; address: string; path?: number[] },
  { chain, message }: { chain: string; message: Uint8Array | string },
  options: Options = {},
): Promise<SignedBitcoinMessage> {
  const addresses = Address({ ...NETWORK, bech32: bech32Prefix(chain) });
  const lock = parseArgument("`address` is not an address on this chain", () => addresses.decode(address));
  if (lock?.type !== "wpkh" && lock?.type !== "tr") throw new UsageError("`address` must be a P2WPKH or P2TR address");
  const script = OutScript.encode(lock);
  const content = Buffer.from(message);
  const check = ({ signedPayload }: Signed) => {
    const [signature, publicKey, ...rest] = RawWitness.decode(signedPayload);
    const transaction = toSign(script, content);
    if (!signature || rest.length > 0) return false;
    if (lock.type === "tr") {
      return (
        !publicKey &&
        schnorr.verify(signature, transaction.preimageWitnessV1(0, [script], SigHash.DEFAULT, [0n]), lock.pubkey)
      );
    }
    const digest = transaction.preimageWitnessV0(
      0,
      OutScript.encode({ type: "pkh", hash: lock.hash }),
      SigHash.ALL,
      0n,
    );
    return (
      publicKey !== undefined && equal(hash160(publicKey), lock.hash) && isEcdsaSignature(signature, digest, publicKey)
    );
  };
  const params = { key, path, chain, kind: Kind.BitcoinMessage, content };
  const { requestId, rule, signedPayload } = await client.sign(params, check, options);
  return { requestId, rule, signature: `smp${Buffer.from(signedPayload).toString("base64")}` };
}

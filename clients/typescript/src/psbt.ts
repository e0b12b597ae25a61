// Checks a signed PSBT against the one that was sent. Amounts and scripts come only from the caller's copy.

import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { getInputType, OutScript, RawTx, SigHash, Transaction } from "@scure/btc-signer";
import { RawPSBTV0, RawPSBTV2, type TransactionInput } from "@scure/btc-signer/psbt.js";
import { getPrevOut } from "@scure/btc-signer/transaction.js";
import { hash160, sha256x2 } from "@scure/btc-signer/utils.js";
import { type Digests, digestsOf } from "./sighash.js";
import { equal, hex } from "./wire.js";
import { outputKey } from "./xpub.js";

/** The nodes decide which transactions are acceptable, and explain why. */
export const LENIENT = {
  allowUnknownVersion: true,
  allowUnknownInputs: true,
  allowUnknownOutputs: true,
  allowLegacyWitnessUtxo: true,
  disableScriptCheck: true,
};

const SCHNORR_BYTES = 64;

/** Anybody can spend a pay-to-anchor output, with an empty witness. */
const ANCHOR = Buffer.from("51024e73", "hex");

/** Everything in a PSBT that signing must not change. A signer clears flags in `txModifiable` (BIP-370). */
function unsignedPart(psbt: Uint8Array, transaction: Transaction) {
  const { global, inputs, outputs } = (transaction.opts.PSBTVersion === 2 ? RawPSBTV2 : RawPSBTV0).decode(psbt);
  return {
    global: { ...global, txModifiable: undefined },
    inputs: inputs.map((input) => ({ ...input, partialSig: undefined, tapKeySig: undefined })),
    outputs,
  };
}

/** Whether a signature is DER with a low s, followed by SIGHASH_ALL, and valid. */
export const isEcdsaSignature = (signature: Uint8Array, digest: Uint8Array, key: Uint8Array): boolean =>
  signature.at(-1) === SigHash.ALL &&
  secp256k1.verify(signature.subarray(0, -1), digest, key, { prehash: false, format: "der" });

/** What an input needs to be spent. Only P2SH-P2WPKH can do without a redeem script in the PSBT. */
function spendingPart(input: TransactionInput, key?: Uint8Array): TransactionInput {
  const { txid, index, partialSig, tapKeySig, witnessScript } = input;
  const witnessUtxo = getPrevOut(input);
  const isNested = key && OutScript.decode(witnessUtxo.script).type === "sh";
  const nested = isNested ? OutScript.encode({ type: "wpkh", hash: hash160(key) }) : undefined;
  return { txid, index, witnessUtxo, partialSig, tapKeySig, witnessScript, redeemScript: input.redeemScript ?? nested };
}

/** Returns an input's script and witness. The library's work for one input grows with the transaction, so the input
 * gets a transaction of its own. */
function finalized(input: TransactionInput): TransactionInput {
  if (equal(getPrevOut(input).script, ANCHOR)) return {};
  const alone = new Transaction(LENIENT);
  alone.finalizeIdx(alone.addInput(spendingPart(input, input.partialSig?.[0]?.[0]), true));
  return alone.getInput(0);
}

/** The compressed public keys that may sign. */
class Signers {
  readonly #keys: Set<string>;
  readonly #outputKeys = new Map<string, Set<string>>();

  constructor(keys: Uint8Array[]) {
    this.#keys = new Set(keys.map(hex));
  }

  has(key: Uint8Array): boolean {
    return this.#keys.has(hex(key));
  }

  /** Whether one of the keys is the internal key of a Taproot output. */
  own({ tapInternalKey, tapMerkleRoot = new Uint8Array() }: TransactionInput, output: Uint8Array): boolean {
    if (tapInternalKey) {
      const twins = [2, 3].map((parity) => Uint8Array.of(parity, ...tapInternalKey));
      return twins.some((key) => this.has(key) && equal(outputKey(key, tapMerkleRoot), output));
    }
    const tweak = (key: string) => hex(outputKey(Buffer.from(key, "hex"), tapMerkleRoot));
    const outputs = this.#outputKeys.get(hex(tapMerkleRoot)) ?? new Set([...this.#keys].map(tweak));
    this.#outputKeys.set(hex(tapMerkleRoot), outputs);
    return outputs.has(hex(output));
  }
}

function isEcdsaInput(
  digests: Digests,
  index: number,
  input: TransactionInput,
  key: Uint8Array,
  signature: Uint8Array,
) {
  const { txType, last, lastScript } = getInputType(spendingPart(input, key), true);
  const isSingle = last.type === "wpkh" || last.type === "pkh";
  const canSpend = isSingle
    ? equal(last.hash, hash160(key))
    : last.type === "ms" && last.pubkeys.some((one) => equal(one, key));
  const script = last.type === "wpkh" ? OutScript.encode({ type: "pkh", hash: last.hash }) : lastScript;
  const digest =
    txType === "segwit" ? digests.segwit(index, script, getPrevOut(input).amount) : digests.legacy(index, script);
  return canSpend && isEcdsaSignature(signature, digest, key);
}

function isSchnorrInput(
  digests: Digests,
  index: number,
  input: TransactionInput,
  ours: Signers,
  signature: Uint8Array,
) {
  const { last } = getInputType(input, true);
  // A signature that has no byte for its type covers the whole transaction, as one with SIGHASH_ALL does.
  const hasType = signature.length > SCHNORR_BYTES;
  if (last.type !== "tr" || (hasType && !equal(signature.subarray(SCHNORR_BYTES), Uint8Array.of(SigHash.ALL))))
    return false;
  const digest = digests.taproot(index, hasType ? SigHash.ALL : SigHash.DEFAULT);
  return ours.own(input, last.pubkey) && schnorr.verify(signature.subarray(0, SCHNORR_BYTES), digest, last.pubkey);
}

export class Psbt {
  readonly #transaction: Transaction;
  readonly #unsignedPart: unknown;
  readonly #inputs: TransactionInput[];

  constructor(bytes: Uint8Array) {
    // A copy, because a comparison tells the parts of a `Buffer` from those of a `Uint8Array`.
    const psbt = Uint8Array.from(bytes);
    const transaction = Transaction.fromPSBT(psbt, LENIENT);
    [this.#transaction, this.#unsignedPart] = [transaction, unsignedPart(psbt, transaction)];
    this.#inputs = Array.from({ length: transaction.inputsLength }, (_, index) => transaction.getInput(index));
  }

  get inputCount(): number {
    return this.#inputs.length;
  }

  /** Whether `signed` is this PSBT with more signatures, each of them valid and made by one of the keys. */
  async isSignedIn(signed: Psbt, keys: Uint8Array[]): Promise<boolean> {
    if (!isDeepStrictEqual(this.#unsignedPart, signed.#unsignedPart)) return false;
    const coins = this.#inputs.map((input) => getPrevOut(input));
    const digests = digestsOf(this.#transaction.unsignedTx, coins);
    const ours = new Signers(keys);
    let added = 0;
    for (const [index, before] of this.#inputs.entries()) {
      // A large sweep takes seconds, which must not stall the application's other calls.
      await setImmediate();
      const { partialSig = [], tapKeySig } = signed.#inputs[index] ?? {};
      const isNew = (pair: unknown) => !before.partialSig?.some((earlier) => isDeepStrictEqual(earlier, pair));
      const fresh = partialSig.filter(isNew);
      if (partialSig.length - fresh.length !== (before.partialSig?.length ?? 0)) return false;
      if (!fresh.every(([key, signature]) => ours.has(key) && isEcdsaInput(digests, index, before, key, signature)))
        return false;
      added += fresh.length;
      if (isDeepStrictEqual(tapKeySig, before.tapKeySig)) continue;
      if (!tapKeySig || !isSchnorrInput(digests, index, before, ours, tapKeySig)) return false;
      added += 1;
    }
    return added > 0;
  }

  /** The transaction that the signatures complete. Throws if some are missing. */
  final(): { transaction: Uint8Array; id: string } {
    const unsigned = RawTx.decode(this.#transaction.unsignedTx);
    const spends = this.#inputs.map(finalized);
    const inputs = unsigned.inputs.map((input, index) => ({
      ...input,
      finalScriptSig: spends[index]?.finalScriptSig ?? input.finalScriptSig,
    }));
    const witnesses = spends.map(({ finalScriptWitness = [] }) => finalScriptWitness);
    const stripped = RawTx.encode({ ...unsigned, inputs });
    const hasWitness = witnesses.some((witness) => witness.length > 0);
    const transaction = hasWitness ? RawTx.encode({ ...unsigned, inputs, witnesses, segwitFlag: true }) : stripped;
    return { transaction, id: hex(sha256x2(stripped).reverse()) };
  }
}

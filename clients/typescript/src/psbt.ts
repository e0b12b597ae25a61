// Checks a signed PSBT against the one that was sent. Amounts and scripts come only from the caller's copy.

import { isDeepStrictEqual } from "node:util";
import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { getInputType, OutScript, RawTx, SigHash, Transaction } from "@scure/btc-signer";
import { RawPSBTV0, RawPSBTV2, type TransactionInput } from "@scure/btc-signer/psbt.js";
import { getPrevOut } from "@scure/btc-signer/transaction.js";
import { hash160, sha256x2 } from "@scure/btc-signer/utils.js";
import { equal } from "./wire.js";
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

  /** Whether `signed` is this PSBT with more signatures, each of them valid and made by one of the keys. */
  isSignedIn(signed: Psbt, keys: Uint8Array[]): boolean {
    if (!isDeepStrictEqual(this.#unsignedPart, signed.#unsignedPart)) return false;
    let added = 0;
    for (const [index, before] of this.#inputs.entries()) {
      const { partialSig = [], tapKeySig } = signed.#inputs[index] ?? {};
      const isNew = (pair: unknown) => !before.partialSig?.some((earlier) => isDeepStrictEqual(earlier, pair));
      const fresh = partialSig.filter(isNew);
      if (partialSig.length - fresh.length !== (before.partialSig?.length ?? 0)) return false;
      const isOurs = (key: Uint8Array) => keys.some((ours) => equal(ours, key));
      if (!fresh.every(([key, signature]) => isOurs(key) && this.#hasEcdsa(index, before, key, signature)))
        return false;
      added += fresh.length;
      if (isDeepStrictEqual(tapKeySig, before.tapKeySig)) continue;
      if (!tapKeySig || !this.#hasSchnorr(index, before, keys, tapKeySig)) return false;
      added += 1;
    }
    return added > 0;
  }

  /** The transaction that the signatures complete. Throws if some are missing. */
  final(): { transaction: Uint8Array; id: string } {
    const final = this.#transaction.clone();
    final.finalize();
    return { transaction: final.extract(), id: final.id };
  }

  #hasEcdsa(index: number, input: TransactionInput, key: Uint8Array, signature: Uint8Array): boolean {
    const { txType, last, lastScript } = getInputType(input, true);
    const isSingle = last.type === "wpkh" || last.type === "pkh";
    const canSpend = isSingle
      ? equal(last.hash, hash160(key))
      : last.type === "ms" && last.pubkeys.some((one) => equal(one, key));
    const script = last.type === "wpkh" ? OutScript.encode({ type: "pkh", hash: last.hash }) : lastScript;
    const digest =
      txType === "segwit"
        ? this.#transaction.preimageWitnessV0(index, script, SigHash.ALL, getPrevOut(input).amount)
        : this.#legacyDigest(index, script);
    return canSpend && isEcdsaSignature(signature, digest, key);
  }

  /** The library keeps its own version private. */
  #legacyDigest(index: number, script: Uint8Array): Uint8Array {
    const unsigned = RawTx.decode(this.#transaction.unsignedTx);
    const inputs = unsigned.inputs.map((input, at) => (at === index ? { ...input, finalScriptSig: script } : input));
    return sha256x2(RawTx.encode({ ...unsigned, inputs }), Uint8Array.of(SigHash.ALL, 0, 0, 0));
  }

  #hasSchnorr(index: number, input: TransactionInput, keys: Uint8Array[], signature: Uint8Array): boolean {
    const { last } = getInputType(input, true);
    // A signature that has no byte for its type covers the whole transaction, as one with SIGHASH_ALL does.
    const hasType = signature.length > SCHNORR_BYTES;
    if (last.type !== "tr" || (hasType && !equal(signature.subarray(SCHNORR_BYTES), Uint8Array.of(SigHash.ALL))))
      return false;
    const candidates = keys.filter((key) => !input.tapInternalKey || equal(key.subarray(1), input.tapInternalKey));
    const spent = this.#inputs.map((one) => getPrevOut(one));
    const [scripts, amounts] = [spent.map(({ script }) => script), spent.map(({ amount }) => amount)];
    const digest = this.#transaction.preimageWitnessV1(
      index,
      scripts,
      hasType ? SigHash.ALL : SigHash.DEFAULT,
      amounts,
    );
    return (
      candidates.some((key) => equal(outputKey(key, input.tapMerkleRoot), last.pubkey)) &&
      schnorr.verify(signature.subarray(0, SCHNORR_BYTES), digest, last.pubkey)
    );
  }
}

// The digests that Bitcoin's signatures cover, for all inputs and outputs. The library hashes the whole transaction
// again for each input, which is too slow for a large sweep.

import { schnorr } from "@noble/curves/secp256k1.js";
import { RawTx, SigHash } from "@scure/btc-signer";
import { CompactSizeLen, RawOutput, VarBytes } from "@scure/btc-signer/script.js";
import { sha256x2 } from "@scure/btc-signer/utils.js";
import { sha256 } from "./wire.js";

/** An output that the transaction spends. */
export interface Coin {
  amount: bigint;
  script: Uint8Array;
}

function uint32(value: number): Uint8Array {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value >>> 0);
  return bytes;
}

function uint64(value: bigint): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(value);
  return bytes;
}

type Input = ReturnType<typeof RawTx.decode>["inputs"][number];

const outpoint = ({ txid, index }: Input) => Buffer.concat([Buffer.from(txid).reverse(), uint32(index)]);

export function digestsOf(unsigned: Uint8Array, coins: Coin[]) {
  const transaction = RawTx.decode(unsigned);
  const { inputs } = transaction;
  const version = uint32(transaction.version);
  const lockTime = uint32(transaction.lockTime);
  const hashAll = <T>(items: T[], encode: (item: T) => Uint8Array) => sha256(Buffer.concat(items.map(encode)));
  const outpoints = hashAll(inputs, outpoint);
  const sequences = hashAll(inputs, ({ sequence }) => uint32(sequence));
  const outputs = hashAll(transaction.outputs, (output) => RawOutput.encode(output));
  const amounts = hashAll(coins, ({ amount }) => uint64(amount));
  const scripts = hashAll(coins, ({ script }) => VarBytes.encode(script));
  const inputAt = (index: number) => inputs[index] as Input;
  // The inputs follow the version and their count. Without its script, each is an outpoint, a zero and a sequence.
  const outpointBytes = 36;
  const inputBytes = 41;
  const inputsAt = version.length + CompactSizeLen.encode(inputs.length).length;
  return {
    /** Each digest covers the transaction with the input's script in its place. */
    legacy(index: number, script: Uint8Array): Uint8Array {
      const at = inputsAt + index * inputBytes + outpointBytes;
      const parts = [unsigned.subarray(0, at), VarBytes.encode(script), unsigned.subarray(at + 1), uint32(SigHash.ALL)];
      return sha256(sha256(Buffer.concat(parts)));
    },
    /** BIP-143. */
    segwit(index: number, script: Uint8Array, amount: bigint): Uint8Array {
      const own = [outpoint(inputAt(index)), VarBytes.encode(script), uint64(amount), uint32(inputAt(index).sequence)];
      const end = [sha256(outputs), lockTime, uint32(SigHash.ALL)];
      return sha256x2(version, sha256(outpoints), sha256(sequences), ...own, ...end);
    },
    /** BIP-341, for the key path. The epoch and the spend type are zero. */
    taproot(index: number, type: number): Uint8Array {
      const shared = [version, lockTime, outpoints, amounts, scripts, sequences, outputs];
      return schnorr.utils.taggedHash("TapSighash", Uint8Array.of(0, type), ...shared, Uint8Array.of(0), uint32(index));
    },
  };
}

export type Digests = ReturnType<typeof digestsOf>;

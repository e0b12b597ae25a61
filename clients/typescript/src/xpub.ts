// Derives child keys from a pinned BIP-32 root.

import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { HDKey } from "@scure/bip32";
import { parseArgument, UsageError } from "./errors.js";
import { checkPath } from "./intent.js";
import { hex } from "./wire.js";

/** The version bytes of extended keys on test networks (BIP-32). */
const TPUB = { private: 0x04358394, public: 0x043587cf };

/** Returns a function from a path to the compressed public key at that path. */
export function childrenOf(xpub: string): (path: number[]) => Uint8Array {
  const text = `${xpub}`.trim();
  if (!/^[xt]pub/.test(text)) throw new UsageError("`xpub` must be the text that `tally key xpub NAME` prints");
  const root = parseArgument("`xpub` is not valid", () =>
    HDKey.fromExtendedKey(text, text[0] === "t" ? TPUB : undefined),
  );
  if (root.depth !== 0) throw new UsageError("`xpub` must be the key's root: run `tally key xpub NAME` without --path");
  // The inputs of a sweep share their parent keys.
  const known = new Map([["", root]]);
  const child = (path: number[]): HDKey => {
    const key = known.get(`${path}`) ?? child(path.slice(0, -1)).deriveChild(path.at(-1) ?? 0);
    known.set(`${path}`, key);
    return key;
  };
  return (path) => child(checkPath(path)).publicKey ?? new Uint8Array();
}

/** The Taproot output key for a compressed internal key (BIP-341). */
export function outputKey(internalKey: Uint8Array, merkleRoot: Uint8Array = new Uint8Array()): Uint8Array {
  const x = internalKey.subarray(1);
  const tweak = BigInt(`0x${hex(schnorr.utils.taggedHash("TapTweak", x, merkleRoot))}`);
  const evenPoint = secp256k1.Point.fromBytes(Uint8Array.of(2, ...x));
  return evenPoint.add(secp256k1.Point.BASE.multiplyUnsafe(tweak)).toBytes(true).subarray(1);
}

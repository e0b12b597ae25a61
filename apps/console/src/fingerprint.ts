// Identifies the public keys of a ceremony's participants.

import { type Bytes, fromBase64, fromHex, join, sha256, toHex } from "./bytes.js";
import type { Assertion } from "./passkey.js";

export const PASSKEY_PREFIX = "passkey:";

/** Six words of 11 bits each, as in libs/domain/src/request/passkey/mnemonic.rs. */
const WORDS = 6;
const WORD_BITS = 11;

/** WebCrypto's parameters for ES256, EdDSA and RS256. */
const ALGORITHMS = [
  { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
  { name: "Ed25519" },
  { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" },
];

let wordList: string[] | undefined;

/** The first bits of a digest as words, for reading aloud. */
export async function wordsOf(digest: Bytes): Promise<string> {
  wordList ??= (await (await fetch("/words.txt")).text()).split("\n");
  const bits = Array.from(digest, (byte) => byte.toString(2).padStart(8, "0")).join("");
  const index = (place: number) => Number.parseInt(bits.slice(place * WORD_BITS, (place + 1) * WORD_BITS), 2);
  return Array.from({ length: WORDS }, (_, place) => wordList?.[index(place)]).join(" ");
}

/** The SubjectPublicKeyInfo of a participant's passkey, or null for a key file. */
export const spkiOf = (key: string): Bytes | null =>
  key.startsWith(PASSKEY_PREFIX) ? fromHex(key.slice(PASSKEY_PREFIX.length)) : null;

/** Converts an ES256 signature from DER, which authenticators write, to the two 32-byte numbers that WebCrypto reads. */
function fromDer(der: Bytes): Bytes {
  const endOfR = 4 + (der[3] ?? 0);
  const numbers = [der.slice(4, endOfR), der.slice(endOfR + 2)];
  return fromHex(numbers.map((number) => toHex(number).padStart(64, "0").slice(-64)).join(""));
}

/** Whether this passkey made the assertion. It gives early feedback only; `tally ceremony` verifies the signature. */
export async function isMadeBy(spki: Bytes, [authenticatorData, clientData, signature]: Assertion): Promise<boolean> {
  const signed = join([fromBase64(authenticatorData), await sha256(fromBase64(clientData))]);
  for (const algorithm of ALGORITHMS) {
    const key = await crypto.subtle.importKey("spki", spki, algorithm, false, ["verify"]).catch(() => null);
    const bytes = fromBase64(signature);
    if (key) return crypto.subtle.verify(algorithm, key, algorithm.name === "ECDSA" ? fromDer(bytes) : bytes, signed);
  }
  return false;
}

// Verifies signatures over messages and digests under a pinned public key.

import { constants, createHash, createPublicKey, KeyObject, publicDecrypt, verify } from "node:crypto";
import { p256, p384 } from "@noble/curves/nist.js";
import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { holds, UsageError } from "./errors.js";
import { base64url, equal, sha256 } from "./wire.js";

/** A SubjectPublicKeyInfo as PEM, DER or `KeyObject`, or the 32 bytes of a threshold Ed25519 or Taproot key. Take it
 * from your own configuration, not from a node. */
export type PublicKey = Uint8Array | string | KeyObject;

type Verifier = (signature: Uint8Array) => boolean;

/** The size of an Ed25519 or Taproot key, of a SHA-256 digest, and of the nodes' PSS salt. */
const RAW_KEY_BYTES = 32;
const DIGEST_BYTES = 32;
const PSS_SALT_BYTES = 32;

/** The DER that precedes a SHA-256, SHA-384 or SHA-512 digest in a PKCS #1 v1.5 signature (RFC 8017, section 9.2). */
const DIGEST_INFO: Record<number, string> = {
  32: "3031300d060960864801650304020105000420",
  48: "3041300d060960864801650304020205000430",
  64: "3051300d060960864801650304020305000440",
};

const CURVES = { prime256v1: p256, secp384r1: p384, secp256k1 };

/** ECDSA uses only this many bytes of a longer digest, and nodes accept no more. */
const NIST_CURVE_BYTES: Record<string, number> = { prime256v1: 32, secp384r1: 48 };

export const curveOf = (key: KeyObject): string => key.asymmetricKeyDetails?.namedCurve ?? "";

/** The hash function with which an ECDSA or RSA key signs messages and JWTs. */
export const hashOf = (key: KeyObject): string => (curveOf(key) === "secp384r1" ? "sha384" : "sha256");

const isRaw = (key: PublicKey): key is Uint8Array => key instanceof Uint8Array && key.length === RAW_KEY_BYTES;

export function parsePublicKey(key: PublicKey): KeyObject {
  try {
    if (key instanceof KeyObject) return key.type === "public" ? key : createPublicKey(key);
    if (typeof key === "string") return createPublicKey(key.trim());
    if (isRaw(key)) return createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x: base64url(key) }, format: "jwk" });
    return createPublicKey({ key: Buffer.from(key), format: "der", type: "spki" });
  } catch {
    throw new UsageError(
      "the public key must be a SubjectPublicKeyInfo (`tally key export`), or the 32 bytes of a threshold Ed25519 or " +
        "Taproot key; a threshold secp256k1 key signs messages with `signPersonalMessage`",
    );
  }
}

/** An elliptic-curve key as an uncompressed point, or an Ed25519 key as its 32 bytes. */
export function pointOf(key: KeyObject): Uint8Array {
  const { x = "", y } = key.export({ format: "jwk" });
  const first = Buffer.from(x, "base64url");
  return y ? Buffer.concat([Buffer.of(4), first, Buffer.from(y, "base64url")]) : first;
}

export function ed25519Verifier(publicKey: Uint8Array, message: Uint8Array): Verifier {
  return (signature) => verify(null, message, parsePublicKey(publicKey), signature);
}

export function messageVerifier(publicKey: PublicKey, message: Uint8Array): Verifier {
  const key = parsePublicKey(publicKey);
  if (key.asymmetricKeyType !== "ed25519") return digestVerifier(key, createHash(hashOf(key)).update(message).digest());
  // 32 bytes do not say which curve they are on. Nobody has the private key for the other one.
  const isTaproot = (signature: Uint8Array) =>
    isRaw(publicKey) && schnorr.verify(signature, schnorr.utils.taggedHash("tally/message", message), publicKey);
  return (signature) => verify(null, message, key, signature) || isTaproot(signature);
}

export function digestToSign(publicKey: PublicKey, digest: Uint8Array): Uint8Array {
  const key = parsePublicKey(publicKey);
  const curveBytes = NIST_CURVE_BYTES[curveOf(key)];
  const takesAnyHash = key.asymmetricKeyType === "rsa" || curveBytes !== undefined;
  if (!(takesAnyHash ? digest.length in DIGEST_INFO : digest.length === DIGEST_BYTES)) {
    throw new UsageError("a digest has 32 bytes, or also 48 or 64 for a P-256, P-384 or RSA PKCS#1 key");
  }
  return digest.slice(0, curveBytes);
}

export function digestVerifier(publicKey: PublicKey, digest: Uint8Array): Verifier {
  const key = parsePublicKey(publicKey);
  const type = key.asymmetricKeyType;
  if (type === "ed25519") {
    return (signature) =>
      verify(null, digest, key, signature) || (isRaw(publicKey) && schnorr.verify(signature, digest, publicKey));
  }
  // A public key does not name its padding, and the HSM lets each key use only one.
  if (type === "rsa")
    return (signature) => holds(() => isPkcs1(key, digest, signature)) || isPss(key, digest, signature);
  const curve = CURVES[curveOf(key) as keyof typeof CURVES];
  if (!curve) throw new UsageError("the public key must be of the type Ed25519, P-256, P-384, secp256k1 or RSA");
  return (signature) => curve.verify(signature, digest, pointOf(key), { prehash: false });
}

// node:crypto verifies RSA signatures only over data that it hashes itself.
function openSignature(key: KeyObject, signature: Uint8Array, padding: number): Uint8Array {
  if (signature.length * 8 !== key.asymmetricKeyDetails?.modulusLength) throw new RangeError("wrong signature length");
  return publicDecrypt({ key, padding }, signature);
}

function isPkcs1(key: KeyObject, digest: Uint8Array, signature: Uint8Array): boolean {
  const expected = Buffer.concat([Buffer.from(DIGEST_INFO[digest.length] ?? "", "hex"), digest]);
  return equal(openSignature(key, signature, constants.RSA_PKCS1_PADDING), expected);
}

/** EMSA-PSS-VERIFY with SHA-256 (RFC 8017, section 9.1.2), for a modulus of whole bytes. */
function isPss(key: KeyObject, digest: Uint8Array, signature: Uint8Array): boolean {
  const encoded = Buffer.from(openSignature(key, signature, constants.RSA_NO_PADDING));
  const masked = encoded.subarray(0, -DIGEST_BYTES - 1);
  const hash = encoded.subarray(-DIGEST_BYTES - 1, -1);
  const maskBlock = (_: unknown, counter: number) => sha256(Buffer.concat([hash, Buffer.of(0, 0, 0, counter)]));
  const mask = Buffer.concat(Array.from({ length: Math.ceil(masked.length / DIGEST_BYTES) }, maskBlock));
  const block = masked.map((byte, index) => byte ^ (mask.readUInt8(index) & (index === 0 ? 0x7f : 0xff)));
  const salt = block.subarray(-PSS_SALT_BYTES);
  return (
    digest.length === DIGEST_BYTES &&
    encoded.at(-1) === 0xbc &&
    equal(block, Buffer.concat([Buffer.alloc(block.length - PSS_SALT_BYTES - 1), Buffer.of(1), salt])) &&
    equal(hash, sha256(Buffer.concat([Buffer.alloc(8), digest, salt])))
  );
}

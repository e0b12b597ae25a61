// The key that signs a client's intents. It is in memory, or behind a callback.

import { createPrivateKey, createPublicKey, ECDH, type KeyObject, sign, verify } from "node:crypto";
import { p256 } from "@noble/curves/nist.js";
import { IntentSignerError, UsageError } from "./errors.js";
import { type PublicKey, parsePublicKey, pointOf } from "./verify.js";
import { hex } from "./wire.js";

/** The order of P-256 (FIPS 186-5). Nodes accept only low-s signatures. */
const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;

/** The PKCS #8 prefixes that precede a 32-byte private key (RFC 8410, RFC 5915). */
const PKCS8 = {
  ed25519: "302e020100300506032b657004220420",
  p256: "3041020100301306072a8648ce3d020106082a8648ce3d030107042730250201010420",
};

/** The size of a signature in an envelope, for both kinds of key. */
export const SIGNATURE_BYTES = 64;

const FAILED = "the intent signer failed; repeat the call with the same request ID";
const INVALID =
  "the intent signer's signature does not verify under its public key; " +
  "check that it uses that key, and that a P-256 key signs the SHA-256 of the message";

/** An intent key that stays in a KMS, TPM or HSM. */
export interface IntentSigner {
  publicKey: PublicKey;
  /** Signs a whole message with Ed25519, or with ECDSA P-256 over its SHA-256. An ECDSA signature may be DER, or r and
   * s, and s may be high. */
  sign(message: Uint8Array): Uint8Array | ArrayBuffer | PromiseLike<Uint8Array | ArrayBuffer>;
}

export interface IntentKey {
  /** The public key, in roster format. */
  id: string;
  sign(message: Uint8Array): Uint8Array;
  /** Only a key behind a callback has it. */
  signAsync?(message: Uint8Array): Promise<Uint8Array>;
}

export function localKey(line: string): IntentKey {
  const [, kind, digits] = /^(ed25519|p256):([0-9a-fA-F]{64})$/.exec(line.trim()) ?? [];
  if (!digits) throw new UsageError("`intent_key` must hold one line: `ed25519:` or `p256:` and 64 hex digits");
  const der = Buffer.from(PKCS8[kind as keyof typeof PKCS8] + digits, "hex");
  const key = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  const signNow = (message: Uint8Array) =>
    kind === "ed25519" ? sign(null, message, key) : withLowS(sign("sha256", message, key), "der");
  return { id: rosterForm(createPublicKey(key)), sign: signNow };
}

export function callbackKey(signer: IntentSigner): IntentKey {
  const key = parsePublicKey(signer.publicKey);
  return {
    id: rosterForm(key),
    sign() {
      throw new UsageError("an intent signer may be asynchronous; use `ticketAsync` or `signForwardAsync`");
    },
    async signAsync(message) {
      let returned: Uint8Array;
      try {
        // The callback gets a copy, because a small Buffer shares its memory with others, which may hold secrets.
        returned = new Uint8Array(await signer.sign(new Uint8Array(message)));
      } catch (cause) {
        throw Object.assign(new IntentSignerError(FAILED), { cause });
      }
      return verified(key, message, returned);
    },
  };
}

function verified(key: KeyObject, message: Uint8Array, returned: Uint8Array): Uint8Array {
  if (key.asymmetricKeyType === "ed25519") {
    if (verify(null, message, key, returned)) return returned;
  } else if (verify("sha256", message, key, returned)) {
    return withLowS(returned, "der");
  } else if (returned.length === SIGNATURE_BYTES) {
    if (verify("sha256", message, { key, dsaEncoding: "ieee-p1363" }, returned)) return withLowS(returned, "compact");
  }
  throw new IntentSignerError(INVALID);
}

function withLowS(signature: Uint8Array, format: "der" | "compact"): Uint8Array {
  const { r, s } = p256.Signature.fromBytes(signature, format);
  return Buffer.from(new p256.Signature(r, s > P256_ORDER / 2n ? P256_ORDER - s : s).toBytes("compact"));
}

function rosterForm(key: KeyObject): string {
  if (key.asymmetricKeyType === "ed25519") return `ed25519:${hex(pointOf(key))}`;
  const curve = key.asymmetricKeyDetails?.namedCurve;
  if (curve !== "prime256v1") throw new UsageError("an intent key must be an Ed25519 or P-256 key");
  return `p256:${ECDH.convertKey(pointOf(key), curve, undefined, "hex", "compressed")}`;
}

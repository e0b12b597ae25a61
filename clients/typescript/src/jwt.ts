// Builds a JSON Web Token, and has an HSM key sign it. The audit log gets a few claims and a digest, not the token.

import { constants, createHash, type KeyObject, verify } from "node:crypto";
import { create, toBinary } from "@bufbuild/protobuf";
import { holds, UsageError, wrongSignature } from "./errors.js";
import { JwtBodySchema, type SignResponse } from "./gen/tally/v1/signing_pb.js";
import { IntentAction, IntentKind, KeyPurpose } from "./gen/tally/v1/types_pb.js";
import { Secret } from "./secret.js";
import type { Call, Seed } from "./sender.js";
import { curveOf, hashOf, type PublicKey, parsePublicKey } from "./verify.js";
import { base64url, byBytes, encodeFields, sha256 } from "./wire.js";

/** The most that nodes accept for the encoded header and claims. */
const SIGNING_INPUT_MAX_BYTES = 16 * 1024;

/** The longest `kid` or `typ` that nodes accept. */
const HEADER_TEXT_MAX_BYTES = 512;

/** The 20 bytes of a SHA-1 digest in canonical Base64url. Microsoft's libraries add padding. */
const X5T = /^[\w-]{26}[AEIMQUYcgkosw048]=?$/;

/** 128 random bits in `jti` keep a reader of the audit log from guessing the token. */
const JTI_BYTES = 16;

/** The claims that the intent does not list by name. */
const STANDARD_CLAIMS = ["iss", "aud", "sub", "iat", "exp", "jti"];

const ALGORITHMS = {
  ES256: { fits: (key: KeyObject) => curveOf(key) === "prime256v1", format: { dsaEncoding: "ieee-p1363" } },
  ES384: { fits: (key: KeyObject) => curveOf(key) === "secp384r1", format: { dsaEncoding: "ieee-p1363" } },
  RS256: { fits: isRsa, format: { padding: constants.RSA_PKCS1_PADDING } },
  PS256: {
    fits: isRsa,
    format: { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST },
  },
} as const;

function isRsa(key: KeyObject): boolean {
  return key.asymmetricKeyType === "rsa";
}

export interface JwtParams {
  /** ES256 for an ecdsa-p256 key, ES384 for ecdsa-p384, RS256 for an RSA PKCS#1 key, and PS256 for other RSA keys. */
  algorithm: keyof typeof ALGORITHMS;
  /** The claims, without `exp`. The library adds `iat` and a random `jti` unless they are given. */
  claims: Record<string, unknown>;
  lifetimeSeconds: number;
  /** Defaults to the key's RFC 7638 thumbprint. */
  kid?: string;
  /** Defaults to "JWT". */
  typ?: string;
  /** The SHA-1 digest of the key's certificate, in Base64url. */
  x5t?: string;
}

export interface Jwt {
  requestId: string;
  rule: string;
  token: Secret<string>;
}

/** RFC 7638 hashes the required members in alphabetical order. */
function thumbprint(key: KeyObject): string {
  const { crv, e, kty, n, x, y } = key.export({ format: "jwk" });
  return base64url(sha256(JSON.stringify({ crv, e, kty, n, x, y })));
}

/** Returns the claims as a node will read them, without the values that JSON omits or converts. */
function asJson(claims: unknown): Record<string, unknown> {
  try {
    const text = JSON.stringify(claims);
    if (text.startsWith("{")) return JSON.parse(text);
  } catch {
    // The message may quote a claim.
  }
  throw new UsageError("`claims` must be an object that JSON can represent, without bigints");
}

function headerOf(key: KeyObject, { algorithm, typ = "JWT", kid = thumbprint(key), x5t }: JwtParams) {
  const isPlain = (text: unknown) =>
    typeof text === "string" && /^[^\p{Cc}\p{Cs}]+$/u.test(text) && Buffer.byteLength(text) <= HEADER_TEXT_MAX_BYTES;
  if (!isPlain(typ) || !isPlain(kid)) {
    throw new UsageError("`kid` and `typ` must have 1 to 512 bytes, with no control characters");
  }
  if (x5t !== undefined && !X5T.test(x5t)) {
    throw new UsageError("`x5t` must be the certificate's SHA-1 digest in Base64url, not in hex");
  }
  return { alg: algorithm, typ, kid, x5t };
}

function payloadOf({ claims, lifetimeSeconds }: JwtParams, { nowMs, salt }: Seed) {
  const given = asJson(claims);
  if ("exp" in given) throw new UsageError("the claims must not have `exp`; give the lifetime instead");
  const {
    iat = Math.floor(nowMs / 1000),
    jti = base64url(salt.subarray(0, JTI_BYTES)),
    iss = "",
    sub = "",
    aud = [],
  } = given;
  if (
    typeof iat !== "number" ||
    ![iat, lifetimeSeconds].every((seconds) => Number.isSafeInteger(seconds) && seconds > 0)
  ) {
    throw new UsageError("`lifetimeSeconds` and `iat` must be positive whole numbers of seconds");
  }
  const audiences = [aud].flat();
  if (typeof iss !== "string" || typeof sub !== "string" || !audiences.every((one) => typeof one === "string")) {
    throw new UsageError("`iss` and `sub` must be strings, and `aud` must be a string or a list of strings");
  }
  const exp = iat + lifetimeSeconds;
  const names = Object.keys(given).filter((name) => !STANDARD_CLAIMS.includes(name));
  const facts = {
    issuer: iss,
    audiences,
    subject: sub,
    issuedAt: BigInt(iat),
    expiresAt: BigInt(exp),
    claims: names.sort(byBytes),
  };
  return { payload: { ...given, iat, exp, jti }, facts };
}

export function jwtCall(name: string, publicKey: PublicKey, params: JwtParams, seed: Seed): Call<SignResponse, Jwt> {
  const key = parsePublicKey(publicKey);
  const { algorithm } = params;
  if (!Object.hasOwn(ALGORITHMS, algorithm) || !ALGORITHMS[algorithm].fits(key)) {
    throw new UsageError(
      "`algorithm` must be ES256 for a P-256 key, ES384 for P-384, or RS256 or PS256 for an RSA key",
    );
  }
  const header = headerOf(key, params);
  const { payload, facts } = payloadOf(params, seed);
  const input = Buffer.from([header, payload].map((part) => base64url(JSON.stringify(part))).join("."));
  if (input.length > SIGNING_INPUT_MAX_BYTES) throw new UsageError("the encoded header and claims exceed 16 KiB");
  const digest = createHash(hashOf(key)).update(input).digest();
  const body = create(JwtBodySchema, { ...facts, algorithm, type: header.typ, digest });
  const content = encodeFields("sign_jwt", toBinary(JwtBodySchema, body));
  return {
    fields: { action: IntentAction.SIGN, key: name, kind: IntentKind.KEY_END, content, purpose: KeyPurpose.MESSAGE },
    send: (service, intent, call) => service.sign({ intent, jwtSigningInput: input }, call),
    read({ signature, rule }, requestId) {
      const bytes = signature?.bytes ?? new Uint8Array();
      if (!holds(() => verify(hashOf(key), input, { key, ...ALGORITHMS[algorithm].format }, bytes))) {
        throw wrongSignature("JWT", name);
      }
      return { requestId, rule, token: new Secret(`${input}.${base64url(bytes)}`) };
    },
  };
}

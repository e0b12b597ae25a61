// Asks the browser for a passkey's signature, or for a new passkey.

import { call, type Hello, type Session } from "./api.js";
import { type Bytes, contentDigest, fromBase64, random, taggedHash, toBase64, toHex } from "./bytes.js";

/** One passkey's answers to one challenge; each is the authenticator's data, the client's data and the signature. */
export interface Touch {
  credential: string;
  assertions: [string, string, string][];
}

/** Most approvals under one touch (`LIST_MAX` of libs/domain/src/passkey.rs). */
export const LIST_MAX = 50;

/** ES256, EdDSA and RS256, by their numbers in COSE. */
const ALGORITHMS = [-7, -8, -257];

/** The flag of authenticator data which says that a passkey may be synced. */
const BACKUP_ELIGIBLE = 0x08;

/** One of these passkeys signs, or any if none is named. For a person on `trial` the node does. */
export async function ask(place: Hello, challenge: Bytes, ids: string[], trial?: string): Promise<Touch> {
  if (trial) return call("trial", { person: trial, challenge: toBase64(challenge) });
  const allowCredentials = ids.map((id) => ({ type: "public-key" as const, id: fromBase64(id) }));
  const publicKey = { challenge, rpId: place.rp_id, allowCredentials, userVerification: "required" as const };
  const got = (await navigator.credentials.get({ publicKey })) as PublicKeyCredential;
  const { authenticatorData, clientDataJSON, signature } = got.response as AuthenticatorAssertionResponse;
  return {
    credential: toBase64(got.rawId),
    assertions: [[toBase64(authenticatorData), toBase64(clientDataJSON), toBase64(signature)]],
  };
}

/** The challenge for one statement, or for a list of approvals. */
export async function challengeOf(type: string, payloads: Bytes[]): Promise<Bytes> {
  const digests = await Promise.all(payloads.map((payload) => contentDigest(type, payload)));
  digests.sort((a, b) => (toHex(a) < toHex(b) ? -1 : 1));
  return digests.length === 1 && digests[0] ? digests[0] : taggedHash("tally/v1/approvals", digests);
}

export async function sign(
  session: Session,
  type: string,
  payloads: Bytes[],
  ids = session.me.passkeys.map((one) => one.id),
): Promise<Touch> {
  return ask(session, await challengeOf(type, payloads), ids, session.me.trial ? session.me.person : undefined);
}

export const send = <T>(name: string, payloads: Bytes[], touch: Touch): Promise<T> =>
  call(name, { payloads: payloads.map(toBase64), touch });

export async function create(place: Hello, person: string): Promise<{ id: string; key: string; synced: boolean }> {
  const publicKey: PublicKeyCredentialCreationOptions = {
    challenge: random(32),
    rp: { id: place.rp_id, name: `Tigertally ${place.cluster}` },
    // A new handle each time: with the same one a device would overwrite the passkey that is enrolled.
    user: { id: random(16), name: person, displayName: person },
    pubKeyCredParams: ALGORITHMS.map((alg) => ({ type: "public-key", alg })),
    authenticatorSelection: { residentKey: "required", userVerification: "required" },
  };
  const made = (await navigator.credentials.create({ publicKey })) as PublicKeyCredential;
  const response = made.response as AuthenticatorAttestationResponse;
  const flags = new Uint8Array(response.getAuthenticatorData())[32] ?? 0;
  return {
    id: toBase64(made.rawId),
    key: toBase64(response.getPublicKey() ?? new ArrayBuffer(0)),
    synced: (flags & BACKUP_ELIGIBLE) !== 0,
  };
}

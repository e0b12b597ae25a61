// WebAuthn calls that create a passkey or sign with one.

import { call, type NodeInfo, type Session } from "./api.js";
import { type Bytes, contentDigest, fromBase64, random, taggedHash, toBase64, toHex } from "./bytes.js";

/** Authenticator data, client data and a signature. */
export type Assertion = [string, string, string];

/** One passkey's assertions for one challenge. */
export interface PasskeyProof {
  credential: string;
  assertions: Assertion[];
}

export const parseClientData = ([, clientData]: Assertion): { origin: string; challenge: string } =>
  JSON.parse(new TextDecoder().decode(fromBase64(clientData)));

/** The maximum number of approvals per passkey signature (`BATCH_MAX` in libs/domain/src/request/passkey.rs). */
export const BATCH_MAX = 50;

/** The COSE identifiers of ES256, EdDSA and RS256. */
const ALGORITHMS = [-7, -8, -257];

/** The authenticator data flag that marks a passkey as eligible for syncing. */
const BACKUP_ELIGIBLE = 0x08;

/** The payload type of a new passkey's test signature (`ENROLMENT_TYPE` in apps/helper/src/console/webauthn.rs). */
const ENROLMENT = "application/vnd.tally.passkey-test.v1";

/** Signs with one of the passkeys in `ids`, or with any if `ids` is empty. The node signs for a `trial` user. */
export async function getAssertion(
  nodeInfo: NodeInfo,
  challenge: Bytes,
  ids: string[],
  trial?: string,
): Promise<PasskeyProof> {
  if (trial) return call("trial", { person: trial, challenge: toBase64(challenge) });
  const allowCredentials = ids.map((id) => ({ type: "public-key" as const, id: fromBase64(id) }));
  const publicKey = { challenge, rpId: nodeInfo.rp_id, allowCredentials, userVerification: "required" as const };
  const credential = (await navigator.credentials.get({ publicKey })) as PublicKeyCredential;
  const { authenticatorData, clientDataJSON, signature } = credential.response as AuthenticatorAssertionResponse;
  return {
    credential: toBase64(credential.rawId),
    assertions: [[toBase64(authenticatorData), toBase64(clientDataJSON), toBase64(signature)]],
  };
}

/** Computes the challenge for one message or for a batch of approvals. */
export async function challengeOf(type: string, payloads: Bytes[]): Promise<Bytes> {
  const digests = await Promise.all(payloads.map((payload) => contentDigest(type, payload)));
  digests.sort((a, b) => (toHex(a) < toHex(b) ? -1 : 1));
  return digests.length === 1 && digests[0] ? digests[0] : taggedHash("tally/v1/approvals", digests);
}

export async function sign(
  session: Session,
  type: string,
  payloads: Bytes[],
  ids = session.me.passkeys.map((item) => item.id),
): Promise<PasskeyProof> {
  return getAssertion(
    session,
    await challengeOf(type, payloads),
    ids,
    session.me.trial ? session.me.person : undefined,
  );
}

export const send = <T>(name: string, payloads: Bytes[], proof: PasskeyProof): Promise<T> =>
  call(name, { payloads: payloads.map(toBase64), touch: proof });

/** Creates a passkey and signs once with it, so that the node can check that it accepts this device's signatures. */
export async function create(
  nodeInfo: NodeInfo,
  person: string,
): Promise<{ id: string; key: string; synced: boolean; touch: PasskeyProof }> {
  const publicKey: PublicKeyCredentialCreationOptions = {
    challenge: random(32),
    rp: { id: nodeInfo.rp_id, name: `Tigertally ${nodeInfo.cluster}` },
    // Use a new user handle each time. Reusing one would make the device overwrite the enrolled passkey.
    user: { id: random(16), name: person, displayName: person },
    pubKeyCredParams: ALGORITHMS.map((alg) => ({ type: "public-key", alg })),
    authenticatorSelection: { residentKey: "required", userVerification: "required" },
  };
  const credential = (await navigator.credentials.create({ publicKey })) as PublicKeyCredential;
  const response = credential.response as AuthenticatorAttestationResponse;
  const flags = new Uint8Array(response.getAuthenticatorData())[32] ?? 0;
  const id = toBase64(credential.rawId);
  const key = toBase64(response.getPublicKey() ?? new ArrayBuffer(0));
  const touch = await getAssertion(nodeInfo, await contentDigest(ENROLMENT, fromBase64(key)), [id]);
  return { id, key, synced: (flags & BACKUP_ELIGIBLE) !== 0, touch };
}

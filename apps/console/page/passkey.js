import { call } from "./api.js";
import { contentDigest, fromBase64, random, taggedHash, toBase64, toHex } from "./bytes.js";
export const LIST_MAX = 50;
const ALGORITHMS = [-7, -8, -257];
const BACKUP_ELIGIBLE = 0x08;
export async function ask(place, challenge, ids, trial) {
    if (trial)
        return call("trial", { person: trial, challenge: toBase64(challenge) });
    const allowCredentials = ids.map((id) => ({ type: "public-key", id: fromBase64(id) }));
    const publicKey = { challenge, rpId: place.rp_id, allowCredentials, userVerification: "required" };
    const got = (await navigator.credentials.get({ publicKey }));
    const { authenticatorData, clientDataJSON, signature } = got.response;
    return {
        credential: toBase64(got.rawId),
        assertions: [[toBase64(authenticatorData), toBase64(clientDataJSON), toBase64(signature)]],
    };
}
export async function challengeOf(type, payloads) {
    const digests = await Promise.all(payloads.map((payload) => contentDigest(type, payload)));
    digests.sort((a, b) => (toHex(a) < toHex(b) ? -1 : 1));
    return digests.length === 1 && digests[0] ? digests[0] : taggedHash("tally/v1/approvals", digests);
}
export async function sign(session, type, payloads, ids = session.me.passkeys.map((one) => one.id)) {
    return ask(session, await challengeOf(type, payloads), ids, session.me.trial ? session.me.person : undefined);
}
export const send = (name, payloads, touch) => call(name, { payloads: payloads.map(toBase64), touch });
export async function create(place, person) {
    const publicKey = {
        challenge: random(32),
        rp: { id: place.rp_id, name: `Tigertally ${place.cluster}` },
        user: { id: random(16), name: person, displayName: person },
        pubKeyCredParams: ALGORITHMS.map((alg) => ({ type: "public-key", alg })),
        authenticatorSelection: { residentKey: "required", userVerification: "required" },
    };
    const made = (await navigator.credentials.create({ publicKey }));
    const response = made.response;
    const flags = new Uint8Array(response.getAuthenticatorData())[32] ?? 0;
    return {
        id: toBase64(made.rawId),
        key: toBase64(response.getPublicKey() ?? new ArrayBuffer(0)),
        synced: (flags & BACKUP_ELIGIBLE) !== 0,
    };
}

import { now } from "./api.js";
import { encodeMessage, fromHex, random, taggedHash, utf8 } from "./bytes.js";
const type = (name) => `application/vnd.tally.${name}.v1+protobuf`;
export const APPROVAL = type("approval");
export const CANCELLATION = type("cancellation");
export const INTENT = type("intent");
export const BUNDLE = type("bundle");
export const LOGIN = "application/vnd.tally.login.v1+text";
const INTENT_VALIDITY_MS = 120_000;
export async function encodeVerdict(session, request, reason) {
    return encodeMessage({
        1: session.cluster,
        2: request.tenant,
        3: fromHex(request.id),
        4: fromHex(request.intent),
        5: await taggedHash("tally/v1/summary", [utf8(request.text)]),
        6: fromHex(request.bundle),
        7: reason === undefined ? 1 : 2,
        8: session.me.person,
        9: request.approval_expires,
        10: reason ?? "",
    });
}
export const cancellation = (session, request) => encodeMessage({
    1: session.cluster,
    2: request.tenant,
    3: request.client,
    4: fromHex(request.id),
    5: fromHex(request.intent),
    6: request.key,
    7: request.action,
});
function intent(session, client, action, key, content) {
    const from = now();
    return encodeMessage({
        1: random(16),
        2: client.tenant,
        3: client.id,
        4: action,
        5: key,
        7: action,
        9: content,
        10: 2,
        11: from,
        12: from + INTENT_VALIDITY_MS,
        14: `${session.me.person}, at the console`,
        15: session.cluster,
    });
}
export const freeze = (session, client, key) => intent(session, client, 20, key || "all", encodeMessage({ 1: key ? 2 : 1, 2: key }));
export const veto = (session, client, { version, digest }) => intent(session, client, 30, "policy", encodeMessage({ 1: version, 2: fromHex(digest) }));
export function bundle(session, header, files) {
    const encodedFiles = Object.keys(files)
        .sort()
        .map((path) => encodeMessage({ 1: path, 2: files[path] ?? "" }));
    return encodeMessage({
        1: 1,
        2: session.cluster,
        3: header.version,
        4: fromHex(header.previous),
        5: header.not_before,
        6: header.not_after,
        7: header.delay,
        8: encodedFiles,
    });
}

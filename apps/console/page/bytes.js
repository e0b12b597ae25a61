export const utf8 = (text) => new TextEncoder().encode(text);
export const fromHex = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
export const toHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
export const fromBase64 = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
export function toBase64(bytes) {
    const text = Array.from(new Uint8Array(bytes), (byte) => String.fromCharCode(byte)).join("");
    return btoa(text).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
export const random = (length) => crypto.getRandomValues(new Uint8Array(length));
export function join(parts) {
    const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
    let offset = 0;
    for (const part of parts) {
        all.set(part, offset);
        offset += part.length;
    }
    return all;
}
export const sha256 = async (bytes) => new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
export function taggedHash(tag, fields) {
    const framed = (field) => [fromHex(field.length.toString(16).padStart(16, "0")), field];
    return sha256(join([utf8(tag), ...fields].flatMap(framed)));
}
export const contentDigest = (type, payload) => sha256(join([utf8(`DSSEv1 ${type.length} ${type} ${payload.length} `), payload]));
function varint(number) {
    const bytes = [];
    let rest = number;
    for (; rest >= 128; rest = Math.floor(rest / 128))
        bytes.push((rest % 128) + 128);
    return Uint8Array.from([...bytes, rest]);
}
export function encodeMessage(fields) {
    const encode = (number, value) => {
        if (typeof value === "number")
            return value === 0 ? [] : [varint(number * 8), varint(value)];
        if (typeof value === "string")
            return encode(number, utf8(value));
        if (Array.isArray(value))
            return value.flatMap((item) => encode(number, item));
        return value.length === 0 ? [] : [varint(number * 8 + 2), varint(value.length), value];
    };
    return join(Object.entries(fields).flatMap(([number, value]) => encode(Number(number), value)));
}

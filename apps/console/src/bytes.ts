// Byte encodings, digests, and the subset of protobuf that signed messages need.

export type Bytes = Uint8Array<ArrayBuffer>;

export const utf8 = (text: string): Bytes => new TextEncoder().encode(text);

export const fromHex = (hex: string): Bytes =>
  Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));

export const toHex = (bytes: Bytes): string => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

export const fromBase64 = (text: string): Bytes =>
  Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));

export function toBase64(bytes: Bytes | ArrayBuffer): string {
  const text = Array.from(new Uint8Array(bytes), (byte) => String.fromCharCode(byte)).join("");
  return btoa(text).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

export const random = (length: number): Bytes => crypto.getRandomValues(new Uint8Array(length));

export function join(parts: Bytes[]): Bytes {
  const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}

export const sha256 = async (bytes: Bytes): Promise<Bytes> =>
  new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));

/** Matches `TaggedHash` in libs/domain/src/base/digest.rs: each field is prefixed with its 8-byte length. */
export function taggedHash(tag: string, fields: Bytes[]): Promise<Bytes> {
  const framed = (field: Bytes) => [fromHex(field.length.toString(16).padStart(16, "0")), field];
  return sha256(join([utf8(tag), ...fields].flatMap(framed)));
}

/** The digest of DSSE's pre-authentication encoding. */
export const contentDigest = (type: string, payload: Bytes): Promise<Bytes> =>
  sha256(join([utf8(`DSSEv1 ${type.length} ${type} ${payload.length} `), payload]));

function varint(number: number): Bytes {
  const bytes: number[] = [];
  let rest = number;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push((rest % 128) + 128);
  return Uint8Array.from([...bytes, rest]);
}

type Field = number | string | Bytes | Bytes[];

/** Encodes canonical protobuf: fields in ascending order (as integer keys iterate), omitting empty and zero values. */
export function encodeMessage(fields: Record<number, Field>): Bytes {
  const encode = (number: number, value: Field): Bytes[] => {
    if (typeof value === "number") return value === 0 ? [] : [varint(number * 8), varint(value)];
    if (typeof value === "string") return encode(number, utf8(value));
    if (Array.isArray(value)) return value.flatMap((item) => encode(number, item));
    return value.length === 0 ? [] : [varint(number * 8 + 2), varint(value.length), value];
  };
  return join(Object.entries(fields).flatMap(([number, value]) => encode(Number(number), value)));
}

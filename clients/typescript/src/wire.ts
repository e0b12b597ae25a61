// Bytes, hashes, and the few protobuf messages that the generated code lacks.

import { createHash } from "node:crypto";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";

export const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

export const base64url = (data: Uint8Array | string): string => Buffer.from(data).toString("base64url");

export const sha256 = (data: Uint8Array | string): Uint8Array => createHash("sha256").update(data).digest();

/** Compares public data. An absent value equals nothing. */
export const equal = (one: Uint8Array | undefined, other: Uint8Array | undefined): boolean =>
  one !== undefined && other !== undefined && Buffer.compare(one, other) === 0;

/** Orders texts by their UTF-8 bytes, as nodes do. JavaScript's own order differs outside the Basic Multilingual Plane. */
export const byBytes = (one: string, other: string): number => Buffer.compare(Buffer.from(one), Buffer.from(other));

/** The SHA-256 of a tag and of fields, each preceded by its length as eight big-endian bytes. */
export function taggedHash(tag: string, ...fields: (Uint8Array | string)[]): Uint8Array {
  const hash = createHash("sha256");
  const length = Buffer.alloc(8);
  for (const field of [tag, ...fields]) {
    length.writeBigUInt64BE(BigInt(Buffer.byteLength(field)));
    hash.update(length).update(field);
  }
  return hash.digest();
}

/** Canonically encodes the fields 1, 2, 3... of a message. */
export function encodeFields(...fields: (Uint8Array | string | number)[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const [index, value] of fields.entries()) {
    if (typeof value === "number") {
      if (value !== 0) writer.tag(index + 1, WireType.Varint).uint64(value);
    } else if (value.length > 0) {
      writer.tag(index + 1, WireType.LengthDelimited).bytes(Buffer.from(value));
    }
  }
  return writer.finish();
}

/** Decodes the varint and length-delimited fields of a message, indexed by field number. */
export function decodeFields(message: Uint8Array = new Uint8Array()) {
  const reader = new BinaryReader(message);
  const numbers = [] as number[];
  const parts = [] as Uint8Array[][];
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (type === WireType.Varint) numbers[field] = Number(reader.int64());
    else if (type === WireType.LengthDelimited) parts[field] = [...(parts[field] ?? []), reader.bytes()];
    else reader.skip(type, field);
  }
  return { numbers, parts, text: (field: number) => new TextDecoder().decode(parts[field]?.[0]) };
}

// Wraps and unwraps data with a key-encryption key (KEK).

import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { UsageError, WrongAnswer } from "./errors.js";
import { IntentAction, IntentKind, KeyPurpose, WrapSpecBodySchema } from "./gen/tally/v1/types_pb.js";
import type { GenerateDataKeyResponse, RewrapResponse, UnwrapResponse, WrapResponse } from "./gen/tally/v1/wrap_pb.js";
import type { IntentFields } from "./intent.js";
import { exposed, Secret } from "./secret.js";
import type { Call, Seed } from "./sender.js";
import { base64url, byBytes, sha256, taggedHash } from "./wire.js";

/** The beginning of wrapped data as text, which `tally wrap` also writes, and as bytes. */
const PREFIX = "tally-wrap:v1:";
const MAGIC = "tlyw\x01";

/** The default fits AES-256 and ChaCha20. The bounds are those of the nodes. */
const DATA_KEY_BYTES = 32;
const DATA_KEY_MIN_BYTES = 16;
const DATA_KEY_MAX_BYTES = 64;

/** The nodes' limits for a plaintext, and for its wrapped form. */
const PLAINTEXT_MAX_BYTES = 4096;
const WRAPPED_MAX_BYTES = 4320;

/** After the KEK's name, wrapped data has the KEK's version, the KEK's ID, and the plaintext's length. */
const VERSION_BYTES = 4;
const ID_BYTES = 16;
const LENGTH_BYTES = 2;

/** An encryption context. Unwrapping needs the same one. It is logged, so it must hold no secrets. */
export type Context = Record<string, string>;

export interface Wrapped {
  requestId: string;
  rule: string;
  /** One line of text, to store beside the encrypted data. It is not secret. */
  wrapped: string;
  /** The version of the KEK. */
  version: number;
}

export interface Unwrapped {
  requestId: string;
  rule: string;
  plaintext: Secret<Uint8Array>;
  version: number;
}

export type DataKey = Wrapped & Unwrapped;

/** The unencrypted header of wrapped data. */
function labelOf(wrapped: Uint8Array) {
  const bytes = Buffer.from(wrapped);
  const nameEnd = MAGIC.length + 1 + (bytes[MAGIC.length] ?? 0);
  const end = nameEnd + VERSION_BYTES + ID_BYTES + LENGTH_BYTES;
  if (bytes.toString("latin1", 0, MAGIC.length) !== MAGIC || bytes.length <= end || bytes.length > WRAPPED_MAX_BYTES)
    return undefined;
  const kek = bytes.toString("latin1", MAGIC.length + 1, nameEnd);
  return { kek, version: bytes.readUInt32BE(nameEnd), length: bytes.readUInt16BE(end - LENGTH_BYTES) };
}

function parseWrapped(kek: string, text: string) {
  const line = typeof text === "string" ? text.trim() : "";
  const wrapped = Buffer.from(line.slice(PREFIX.length), "base64url");
  const label = PREFIX + base64url(wrapped) === line ? labelOf(wrapped) : undefined;
  if (!label) throw new UsageError(`wrapped data must be one complete line that begins with \`${PREFIX}\``);
  if (label.kek !== kek)
    throw new UsageError(`the data was wrapped by the KEK ${JSON.stringify(label.kek)}, not by ${kek}`);
  return { wrapped, label };
}

function readWrapped(
  kek: string,
  length: number,
  response: WrapResponse | RewrapResponse | GenerateDataKeyResponse,
  requestId: string,
): Wrapped {
  const { rule, version, wrapped } = response;
  const label = labelOf(response.wrapped);
  if (label?.kek !== kek || label.length !== length || label.version !== version) {
    throw new WrongAnswer(`the result is not ${length} bytes wrapped by the KEK ${kek}`);
  }
  return { requestId, rule, wrapped: PREFIX + base64url(wrapped), version };
}

function readPlaintext(length: number, { plaintext }: { plaintext: Uint8Array }): Secret<Uint8Array> {
  if (plaintext.length !== length) throw new WrongAnswer(`the plaintext has ${plaintext.length} bytes, not ${length}`);
  return new Secret(Uint8Array.from(plaintext));
}

/** Returns the entries of an object of strings in the order that nodes require. A `Map` would silently have none. */
export function sortedEntries(name: string, object: Record<string, string>): [string, string][] {
  const entries = Object.prototype.toString.call(object) === "[object Object]" ? Object.entries(object) : undefined;
  if (!entries?.every(([, value]) => typeof value === "string")) {
    throw new UsageError(`\`${name}\` must be a plain object whose values are strings`);
  }
  return entries.sort(([one], [other]) => byBytes(one, other));
}

type Spec = Pick<MessageInitShape<typeof WrapSpecBodySchema>, "bytes" | "plaintext" | "digest">;

function fieldsOf(action: IntentAction, kek: string, context: Context, spec: Spec): IntentFields {
  const pairs = sortedEntries("context", context).map(([key, value]) => ({ key, value }));
  const content = toBinary(WrapSpecBodySchema, create(WrapSpecBodySchema, { ...spec, context: pairs, call: action }));
  return { action, key: kek, kind: IntentKind.WRAP_SPEC, content, purpose: KeyPurpose.WRAP };
}

export function dataKeyCall(
  kek: string,
  context: Context,
  size = DATA_KEY_BYTES,
): Call<GenerateDataKeyResponse, DataKey> {
  if (!(Number.isInteger(size) && size >= DATA_KEY_MIN_BYTES && size <= DATA_KEY_MAX_BYTES)) {
    throw new UsageError("`size` must be from 16 to 64 bytes");
  }
  return {
    fields: fieldsOf(IntentAction.GENERATE_DATA_KEY, kek, context, { bytes: size, plaintext: true }),
    send: (service, intent, call) => service.generateDataKey({ intent }, call),
    read: (response, requestId) => ({
      ...readWrapped(kek, size, response, requestId),
      plaintext: readPlaintext(size, response),
    }),
  };
}

export function wrapCall(
  kek: string,
  context: Context,
  secret: Uint8Array | Secret<Uint8Array>,
  { salt }: Seed,
): Call<WrapResponse, Wrapped> {
  const plaintext = exposed(secret);
  if (!(plaintext instanceof Uint8Array) || plaintext.length === 0 || plaintext.length > PLAINTEXT_MAX_BYTES) {
    throw new UsageError("the plaintext must be a Uint8Array of 1 to 4096 bytes; encrypt larger data with a data key");
  }
  const { length } = plaintext;
  return {
    fields: fieldsOf(IntentAction.WRAP, kek, context, {
      digest: taggedHash("tally/v1/wrap-plaintext", salt, plaintext),
    }),
    send: (service, intent, call) => service.wrap({ intent, salt, plaintext }, call),
    read: (response, requestId) => readWrapped(kek, length, response, requestId),
  };
}

export function unwrapCall(kek: string, context: Context, text: string): Call<UnwrapResponse, Unwrapped> {
  const { wrapped, label } = parseWrapped(kek, text);
  return {
    fields: fieldsOf(IntentAction.UNWRAP, kek, context, { digest: sha256(wrapped) }),
    send: (service, intent, call) => service.unwrap({ intent, wrapped }, call),
    read(response, requestId) {
      const { rule, version } = response;
      if (version !== label.version)
        throw new WrongAnswer(`the node used version ${version} of the KEK, not ${label.version}`);
      return { requestId, rule, plaintext: readPlaintext(label.length, response), version };
    },
  };
}

export function rewrapCall(kek: string, context: Context, text: string): Call<RewrapResponse, Wrapped> {
  const { wrapped, label } = parseWrapped(kek, text);
  return {
    fields: fieldsOf(IntentAction.REWRAP, kek, context, { digest: sha256(wrapped) }),
    send: (service, intent, call) => service.rewrap({ intent, wrapped }, call),
    read: (response, requestId) => readWrapped(kek, label.length, response, requestId),
  };
}

// Reads the file that carries a ceremony's record to the console (support/ceremony/src/carried.rs).
// The record types are those of support/ceremony/src/record.rs.

import { type Bytes, contentDigest, fromBase64, sha256, toBase64, toHex, utf8 } from "../bytes.js";
import { t } from "../i18n.js";
import { type Assertion, parseClientData } from "../passkey.js";

export interface Person {
  name: string;
  full_name: string;
  key: string;
}

export interface Seat {
  role: string;
  node: string | null;
  person: string;
}

export interface Opening {
  run: string;
  time_ms: number;
  title: string;
  cluster: string;
  bundle: string;
  tenant: string;
  key: string;
  nodes: string[];
  people: Person[];
  seats: Seat[];
  console: { rp_id: string; pages: Record<string, string>; pages_needed: number } | null;
  script: string;
}

export interface Exception {
  opening: string;
  number: number;
  time_ms: number;
  reason: string;
  action:
    | "abort"
    | { repeat: { step: string; seats: Seat[]; sets_aside: string[] } }
    | { skip: { step: string; seats: Seat[] } }
    | { replace: { person: string; with: Person } };
}

export interface Closing {
  opening: string;
  time_ms: number;
  aborted: boolean;
  key: {
    name: string;
    identity: string;
    public_key: string;
    imported: boolean;
    addresses: Record<string, string>;
  } | null;
  exceptions: Exception[];
  acceptances: { seat: Seat; recovery_key: string | null; recovery_share: number | null }[];
  checkpoints: { node: string; size: number; root: string }[];
  files: { name: string; sha256: string }[];
}

export type CeremonyRecord =
  { kind: "opening"; body: Opening } | { kind: "exception"; body: Exception } | { kind: "closing"; body: Closing };

interface Envelope {
  payloadType: string;
  payload: string;
}

export interface SigningFile {
  format: string;
  opening: Envelope;
  record: Envelope;
  credential: string | null;
  assertions: Assertion[];
}

/** A checked file. All other members are derived from the bytes that `digest` covers. */
export interface OpenedFile {
  file: SigningFile;
  /** The record's digest, which is the passkey's challenge. */
  digest: Bytes;
  record: CeremonyRecord;
  opening: Opening;
  openingDigest: Bytes;
  scriptDigest: Bytes;
  isRehearsal: boolean;
}

const FORMAT = "tally-signing-file-1";

/** `SIGNING_FILE_MAX_BYTES` in support/ceremony/src/carried.rs. */
const FILE_MAX_BYTES = 3 * 1024 * 1024;

/** The only payload types that this page signs. A file cannot obtain an approval, a login or a bundle's signature. */
const SIGNABLE = /^application\/vnd\.tally\.(ceremony|rehearsal)\.(opening|exception|closing)\.v1\+json$/;

/** An error whose message is meant for the user. */
export class Refusal extends Error {}

/** Replaces invisible and bidirectional control characters, which could hide or reorder what a participant signs. */
const reveal = (_: string, value: unknown): unknown =>
  typeof value === "string" ? value.replace(/(?![\n\t])[\p{Cc}\p{Cf}]/gu, "\ufffd") : value;

async function decode({ payloadType, payload }: Envelope) {
  const [type, mode, kind] = SIGNABLE.exec(payloadType) ?? [];
  if (!type) throw new Refusal(t("notCeremonyRecord"));
  const bytes = fromBase64(payload);
  const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  const record = { kind, body: JSON.parse(text, reveal) } as CeremonyRecord;
  return { mode, record, text, digest: await contentDigest(type, bytes) };
}

/** Editors on Windows may save text as UTF-16, always with a byte-order mark. */
async function readText(blob: Blob): Promise<string> {
  const bytes = new Uint8Array(await blob.arrayBuffer());
  return new TextDecoder(bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8").decode(bytes);
}

/** Throws a `Refusal`, or any other error if the file is malformed. */
export async function openSigningFile(blob: Blob): Promise<OpenedFile> {
  const file: SigningFile | null = blob.size <= FILE_MAX_BYTES ? JSON.parse(await readText(blob)) : null;
  if (file?.format !== FORMAT) throw new Refusal(t("notSigningFile"));
  const { mode, record, digest } = await decode(file.record);
  const first = await decode(file.opening);
  const named = record.kind === "opening" ? toHex(digest) : record.body.opening;
  if (first.record.kind !== "opening" || first.mode !== mode || named !== toHex(first.digest))
    throw new Refusal(t("otherOpening"));
  if (file.assertions.some((assertion) => parseClientData(assertion).challenge !== toBase64(digest)))
    throw new Refusal(t("signedOtherRecord"));
  return {
    file,
    digest,
    record,
    opening: first.record.body,
    openingDigest: first.digest,
    scriptDigest: await sha256(utf8(JSON.parse(first.text).script)),
    isRehearsal: mode === "rehearsal",
  };
}

/** Everyone whom the file names. An exception does not name the newcomers of earlier exceptions. */
export function peopleOf({ opening, record }: OpenedFile): Person[] {
  const exceptions =
    record.kind === "closing" ? record.body.exceptions : record.kind === "exception" ? [record.body] : [];
  const newcomers = exceptions.flatMap(({ action }) =>
    action !== "abort" && "replace" in action ? [action.replace.with] : [],
  );
  return [...opening.people, ...newcomers];
}

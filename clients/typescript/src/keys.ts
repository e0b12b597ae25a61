// Creates and reads keys.

import { create, toBinary } from "@bufbuild/protobuf";
import { UsageError, WrongAnswer } from "./errors.js";
import type { CreateKeyResponse, Key as ProtoKey } from "./gen/tally/v1/key_pb.js";
import {
  HsmKeySpecBodySchema,
  IntentAction,
  IntentKind,
  KeyPurpose,
  KeySpecBodySchema,
} from "./gen/tally/v1/types_pb.js";
import type { IntentFields, Options } from "./intent.js";
import { CALL_MS, type Nodes } from "./nodes.js";
import type { Sender } from "./sender.js";

/** An HSM may need a minute to generate an RSA key. */
const CREATE_ATTEMPT_MS = 90_000;

/** The numbers of `KeySpecBody` and `HsmKeySpecBody` (types.proto). */
const THRESHOLD_SCHEMES = { "ecdsa-secp256k1": 1, ed25519: 2, "schnorr-secp256k1-taproot": 3 };
const HSM_SCHEMES = {
  "ecdsa-p256": 1,
  "ecdsa-secp256k1": 2,
  ed25519: 3,
  "rsa-3072": 4,
  "rsa-3072-pkcs1": 5,
  "ecdsa-p384": 6,
  "rsa-2048": 7,
  "rsa-2048-pkcs1": 8,
  "rsa-4096": 9,
  "rsa-4096-pkcs1": 10,
};
const THRESHOLD_PURPOSES = { transaction: 1, message: 2, raw: 3 };
const HSM_PURPOSES = { ...THRESHOLD_PURPOSES, jwt: 6 };

/** A key that all signers share. `threshold` of them sign together. */
export interface ThresholdKeySpec {
  scheme: keyof typeof THRESHOLD_SCHEMES;
  purpose: keyof typeof THRESHOLD_PURPOSES;
  threshold: number;
  hsm?: false;
}

/** A key in the HSM of the node `home`, which defaults to the first responding node with a full HSM. */
export interface HsmKeySpec {
  scheme: keyof typeof HSM_SCHEMES;
  purpose: keyof typeof HSM_PURPOSES;
  hsm: true;
  home?: string;
}

/** A key as one node describes it (`Key` in key.proto). A text that does not apply is empty. */
export interface KeyInfo {
  name: string;
  scheme: string;
  purpose: string;
  /** Such as "active", "frozen" or "retired". */
  state: string;
  /** "threshold" or "hsm". */
  backing: string;
  threshold: number;
  /** The nodes that hold a share. */
  participants: string[];
  home: string;
  /** For an HSM key, a SubjectPublicKeyInfo in DER. */
  publicKey: Uint8Array;
  pem: string;
  xpub: string;
  evmAddress: string;
  network: string;
  /** Whether the key has existed in one piece outside the cluster. Any copy of it can sign without the policy. */
  imported: boolean;
  /** Do not fund a key whose ceremony is "open" or "other-key". */
  ceremony: string;
}

export interface CreatedKey extends KeyInfo {
  requestId: string;
  rule: string;
}

function decodeKey(name: string, key: ProtoKey | undefined): KeyInfo {
  if (key?.name !== name) throw new WrongAnswer(`the node did not return the key ${name}`);
  const { state, backing, participants, home, publicKey, pem, xpub, evmAddress, network, imported, ceremony } = key;
  const scheme = key.exactScheme || key.scheme;
  const purpose = key.exactPurpose || key.purpose;
  const holders = { backing, threshold: key.t, participants, home };
  return { name, scheme, purpose, state, ...holders, publicKey, pem, xpub, evmAddress, network, imported, ceremony };
}

export async function getKey(nodes: Nodes, name: string): Promise<KeyInfo> {
  const { key } = await nodes.call(name, (service, call) => service.getKey({ name }, call), CALL_MS);
  return decodeKey(name, key);
}

function numberOf(what: string, numbers: Record<string, number>, name: string): number {
  const number = Object.hasOwn(numbers, name) ? numbers[name] : undefined;
  if (!number) throw new UsageError(`the ${what} must be one of: ${Object.keys(numbers).join(", ")}`);
  return number;
}

const status = (nodes: Nodes, key: string) => nodes.call(key, (service, call) => service.getStatus({}, call), CALL_MS);

/** Skips a node whose HSM only protects shares. If there is no other, that node's refusal says why. */
async function defaultHome(nodes: Nodes, key: string): Promise<string> {
  const { node, hsmLevel, peers } = await status(nodes, key);
  if (hsmLevel !== "shares") return node;
  return peers.find((peer) => peer.reachable && peer.role === "signer" && peer.hsmLevel === "full")?.node ?? node;
}

async function hsmFields(nodes: Nodes, key: string, spec: HsmKeySpec): Promise<IntentFields> {
  if ("threshold" in spec && spec.threshold !== undefined) throw new UsageError("an HSM key has no `threshold`");
  const scheme = numberOf("scheme of an HSM key", HSM_SCHEMES, spec.scheme);
  const purpose = numberOf("purpose of an HSM key", HSM_PURPOSES, spec.purpose);
  const home = spec.home ?? (await defaultHome(nodes, key));
  const content = toBinary(HsmKeySpecBodySchema, create(HsmKeySpecBodySchema, { scheme, purpose, home }));
  const category = spec.purpose === "jwt" ? KeyPurpose.MESSAGE : purpose;
  return { action: IntentAction.CREATE_HSM_KEY, key, kind: IntentKind.HSM_KEY_SPEC, content, purpose: category };
}

async function thresholdFields(nodes: Nodes, key: string, spec: ThresholdKeySpec): Promise<IntentFields> {
  if (!Number.isInteger(spec.threshold)) {
    throw new UsageError("give `threshold`, the number of nodes that sign together, or `hsm: true`");
  }
  const scheme = numberOf("scheme of a threshold key", THRESHOLD_SCHEMES, spec.scheme);
  const purpose = numberOf("purpose of a threshold key", THRESHOLD_PURPOSES, spec.purpose);
  const { role, peers } = await status(nodes, key);
  const t = spec.threshold;
  const n = [{ role }, ...peers].filter((node) => node.role === "signer").length;
  if (t < 2 || t > n) throw new UsageError(`\`threshold\` must be from 2 to ${n}, the number of signers`);
  const content = toBinary(KeySpecBodySchema, create(KeySpecBodySchema, { scheme, t, n, purpose }));
  return { action: IntentAction.CREATE_KEY, key, kind: IntentKind.KEY_SPEC, content, purpose };
}

export async function createKey(
  sender: Sender,
  name: string,
  spec: ThresholdKeySpec | HsmKeySpec,
  options: Options,
): Promise<CreatedKey> {
  const fields = await (spec.hsm ? hsmFields(sender.nodes, name, spec) : thresholdFields(sender.nodes, name, spec));
  return sender.send(options, () => ({
    fields,
    attemptMs: CREATE_ATTEMPT_MS,
    send: (service, intent, call) => service.createKey({ intent }, call),
    read(response: CreateKeyResponse, requestId) {
      const key = decodeKey(name, response.key);
      const isHeldAsAsked = spec.hsm
        ? key.backing === "hsm" && key.home === (spec.home ?? key.home)
        : key.backing === "threshold" && key.threshold === spec.threshold;
      if (key.scheme !== spec.scheme || key.purpose !== spec.purpose || !isHeldAsAsked || key.imported) {
        throw new WrongAnswer(`the key ${name} that the node returned is not the one that was requested`);
      }
      return { ...key, requestId, rule: response.rule };
    },
  }));
}

// Derives deposit addresses. One node's word is never enough, because funds that go to a false address are lost.

import { secp256k1 } from "@noble/curves/secp256k1.js";
import { ripemd160 } from "@noble/hashes/legacy.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import { base58, bech32, bech32m, createBase58check } from "@scure/base";
import { holds, Refused, Unavailable, UsageError, WrongAnswer } from "./errors.js";
import type { DeriveKeyResponse } from "./gen/tally/v1/key_pb.js";
import { checkPath } from "./intent.js";
import { ATTEMPT_MS, type Nodes } from "./nodes.js";
import { parsePublicKey, pointOf } from "./verify.js";
import { equal, hex, sha256 } from "./wire.js";
import { childrenOf, outputKey } from "./xpub.js";

/** The sizes of an Ed25519 or Taproot key, and of a compressed point. Anything longer is an HSM key's DER. */
const X_ONLY_BYTES = 32;
const COMPRESSED_BYTES = 33;

/** The start of each family's CAIP-2 IDs. */
const NAMESPACES = { evm: "eip155:", bitcoin: "bip122:", solana: "solana:", tron: "tron:" };

/** A Tron address is this byte and the 20 bytes of the key's EVM address, in Base58Check. */
export const TRON_PREFIX = 0x41;
export const base58check = createBase58check(sha256);

export interface AddressParams {
  chain: "evm" | "bitcoin" | "solana" | "tron";
  path?: number[];
  /** The key's root, from your own configuration (`tally key xpub`). Solana keys and HSM keys have none. */
  xpub?: string;
}

export interface Address {
  address: string;
  /** For Taproot, the output key. For an HSM key, a SubjectPublicKeyInfo in DER. */
  publicKey: Uint8Array;
}

/** The address prefix of a Bitcoin network, from its CAIP-2 ID. */
export function bech32Prefix(chain: string): string {
  if (chain === "bip122:000000000019d6689c085ae165831e93") return "bc";
  return chain === "bip122:0f9188f13cb7b2c71f2a335e3a4fc328" ? "bcrt" : "tb";
}

const accountOf = (key: Uint8Array) =>
  keccak_256(secp256k1.Point.fromBytes(key).toBytes(false).subarray(1)).subarray(-20);

const evmAddress = (key: Uint8Array) => withChecksum(hex(accountOf(key)));

export const tronAddress = (key: Uint8Array): string =>
  base58check.encode(Uint8Array.of(TRON_PREFIX, ...accountOf(key)));

/** Makes an EVM address with its EIP-55 checksum from 40 lower-case hex digits. */
export function withChecksum(digits: string): string {
  const checksum = hex(keccak_256(Buffer.from(digits)));
  return `0x${digits.replace(/[a-f]/g, (digit, at) => (checksum.charAt(at) >= "8" ? digit.toUpperCase() : digit))}`;
}

function bitcoinAddress(key: Uint8Array, prefix: string): string {
  if (key.length === X_ONLY_BYTES) return bech32m.encode(prefix, [1, ...bech32m.toWords(key)]);
  const hash = ripemd160(sha256(secp256k1.Point.fromBytes(key).toBytes(true)));
  return bech32.encode(prefix, [0, ...bech32.toWords(hash)]);
}

/** Returns the node's address on the chain, or "" if it has none. The address must follow from the public key. */
function checkedAddress(response: DeriveKeyResponse, { chain }: AddressParams, child?: Uint8Array): string {
  const listed = response.addresses.find((one) => one.chain.startsWith(NAMESPACES[chain]));
  const address = chain === "evm" ? response.evmAddress : (listed?.address ?? "");
  const isDerived = () => {
    const { publicKey } = response;
    const key = publicKey.length > COMPRESSED_BYTES ? pointOf(parsePublicKey(publicKey)) : publicKey;
    if (child && !equal(key, key.length === X_ONLY_BYTES ? outputKey(child) : child)) return false;
    if (chain === "solana") return key.length === X_ONLY_BYTES && address === base58.encode(key);
    if (chain === "tron") return address === tronAddress(key);
    return address === (chain === "evm" ? evmAddress(key) : bitcoinAddress(key, bech32Prefix(listed?.chain ?? "")));
  };
  if (address && !holds(isDerived)) {
    throw new WrongAnswer(`the node's address does not belong to ${child ? "the pinned xpub" : "its public key"}`);
  }
  return address;
}

export async function deriveAddress(nodes: Nodes, name: string, params: AddressParams): Promise<Address> {
  const { chain, xpub } = params;
  const path = checkPath(params.path);
  if (!Object.hasOwn(NAMESPACES, chain)) throw new UsageError('`chain` must be "evm", "bitcoin", "solana" or "tron"');
  if (chain === "solana" && xpub !== undefined) throw new UsageError("a Solana key has no xpub");
  const child = xpub === undefined ? undefined : childrenOf(xpub)(path);
  // An xpub names neither the Bitcoin address type nor the network.
  const wanted = child && chain !== "bitcoin" ? 1 : 2;
  const answers = [] as Address[];
  const errors = [] as Refused[];
  // A node that the profile lists twice must not agree with itself.
  const links = [...new Map(nodes.links.map((link) => [link.endpoint.replace(/\/+$/, ""), link])).values()];
  for (const link of links) {
    try {
      const response = await nodes.once(link, (service, call) => service.deriveKey({ name, path }, call), ATTEMPT_MS);
      if (answers.push({ address: checkedAddress(response, params, child), publicKey: response.publicKey }) === wanted)
        break;
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      errors.push(error);
    }
  }
  const failures = errors.filter(({ reason }) => reason !== "NOT_A_SIGNER");
  const [first] = answers;
  if (!first) throw failures.find((error) => !(error instanceof Unavailable)) ?? failures[0] ?? errors[0];
  if (answers.length < wanted && failures[0]) {
    const description = `Two nodes must confirm an address, but only one did. Another: ${failures[0].message}`;
    throw new Unavailable("SIGNERS", description, {}, failures[0].endpoint);
  }
  if (!answers.every(({ address, publicKey }) => address === first.address && equal(publicKey, first.publicKey))) {
    throw new WrongAnswer(`two nodes returned different addresses for the key ${name}`);
  }
  if (!first.address) throw new UsageError(`the key ${name} has no ${chain} address; see \`tally key show ${name}\``);
  return first;
}

// Code shared by the Ethereum calls and by the ethers and viem accounts.

import { secp256k1 } from "@noble/curves/secp256k1.js";
import { withChecksum } from "./addresses.js";
import type { Client } from "./client.js";
import { UsageError } from "./errors.js";
import { Kind, type TransactionOptions } from "./intent.js";
import type { Signed } from "./requests.js";
import { hex } from "./wire.js";

export type Hex = `0x${string}`;

/** Every signature is verified against `address`, so take it from your own configuration (`tally key show`). A key has
 * one purpose, so use one account for messages and another for transactions and typed data. */
export interface Key {
  key: string;
  address: string;
  path?: number[];
}

/** The key of an ethers signer or a viem account. */
export interface AccountKey extends Key {
  /** The paths of the key's other addresses, which are checksummed or in lower case. It can be a `Map`. A plain payment
   * or a token transfer to one of them gets its path as the receiving path. */
  ownAddresses?: { get(address: string): number[] | undefined };
}

/** The data of `transfer` and `transferFrom`, whose payee is the argument before the last. */
const TRANSFER = /^0x(?:a9059cbb|23b872dd[0-9a-f]{64})0{24}([0-9a-f]{40})[0-9a-f]{64}$/i;

/** Adds the receiving path of a transaction's payee, unless the options already name some. */
export function withPayeePath(
  { ownAddresses }: AccountKey,
  { to, data }: { to?: string | null; data?: string },
  options: TransactionOptions,
): TransactionOptions {
  const digits = (data && data !== "0x" ? TRANSFER.exec(data)?.[1] : to?.slice(2))?.toLowerCase();
  if (!ownAddresses || !digits || options.receivingPaths?.length) return options;
  const path = ownAddresses.get(withChecksum(digits)) ?? ownAddresses.get(`0x${digits}`);
  return path ? { ...options, receivingPaths: [path] } : options;
}

/** Encodes a signature as r, s, v. */
export const withV = ({ signature, recoveryId }: Signed): Hex => `0x${hex(signature)}${(27 + recoveryId).toString(16)}`;

/** Each signature has a twin with a high s. It recovers to the same address, but chains reject it. */
export const isCanonical = ({ signature, recoveryId }: Signed): boolean =>
  recoveryId <= 1 && !secp256k1.Signature.fromBytes(signature).hasHighS();

export const isSame = (one: string, other: string): boolean => one.toLowerCase() === other.toLowerCase();

/** Requests a signature and returns r, s, v if it recovers to the pinned address. Nothing else from the response is
 * used: the caller's library assembles the transaction. */
export async function signature(
  client: Client,
  { key, address, path }: Key,
  { kind, content, chainId }: { kind: Kind; content: Uint8Array; chainId?: unknown },
  recover: (signature: Hex) => string | Promise<string>,
  options: TransactionOptions,
): Promise<Hex> {
  if (kind !== Kind.PersonalMessage && !chainId) throw new UsageError("`chainId` is missing");
  const chain = chainId ? `eip155:${BigInt(`${chainId}`)}` : "";
  const isValid = async (signed: Signed) => isCanonical(signed) && isSame(await recover(withV(signed)), address);
  return withV(await client.sign({ key, kind, content, chain, path }, isValid, options));
}

/** Encodes typed data as JSON, with bigints as strings. */
export const json = (document: object): Uint8Array =>
  Buffer.from(JSON.stringify(document, (_, value) => (typeof value === "bigint" ? `${value}` : value)));

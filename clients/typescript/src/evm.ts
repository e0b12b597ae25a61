// What the accounts for ethers and viem share.

import type { Client, Signed } from "./client.js";
import { UsageError } from "./errors.js";
import { hex, Kind, type Options } from "./intent.js";

export type Hex = `0x${string}`;

/** `address` is from your own configuration (`tally key show`), and each result is checked against it. A key has one
 * purpose, so messages need another account than transactions and typed data. */
export interface Key {
  key: string;
  address: string;
  path?: number[];
}

/** r, s and v. */
const withV = ({ signature, recoveryId }: Signed): Hex => `0x${hex(signature)}${(27 + recoveryId).toString(16)}`;

export const isSame = (one: string, other: string): boolean => one.toLowerCase() === other.toLowerCase();

/** Has content signed, and gives r, s and v once `recover` has found the pinned address in them. Only these are taken
 * from the node: the caller's library puts the transaction together. */
export async function signature(
  client: Client,
  { key, address, path }: Key,
  { kind, content, chainId }: { kind: Kind; content: Uint8Array; chainId?: unknown },
  recover: (signature: Hex) => string | Promise<string>,
  options: Options,
): Promise<Hex> {
  if (kind !== Kind.PersonalMessage && !chainId) throw new UsageError("`chainId` is missing");
  const chain = chainId ? `eip155:${BigInt(`${chainId}`)}` : "";
  const isIt = async (signed: Signed) => isSame(await recover(withV(signed)), address);
  return withV(await client.sign({ key, kind, content, chain, path }, isIt, options));
}

/** Typed data as nodes read it: large numbers as text. */
export const json = (document: object): Uint8Array =>
  Buffer.from(JSON.stringify(document, (_, value) => (typeof value === "bigint" ? `${value}` : value)));

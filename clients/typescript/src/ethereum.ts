// Signs for EVM chains, and returns the request ID with each result. Needs the package `viem`.

import {
  concatHex,
  fromRlp,
  getAddress,
  getTypesForEIP712Domain,
  hashMessage,
  hashTypedData,
  keccak256,
  recoverAddress,
  toBytes,
  toHex,
  toRlp,
} from "viem";
import type { Client } from "./client.js";
import { parseArgument, UsageError } from "./errors.js";
import { type Hex, isCanonical, isSame, json, type Key, withV } from "./evm.js";
import { Kind, type Options, type RequestParams, type TransactionOptions } from "./intent.js";
import type { Signed } from "./requests.js";
import { equal, hex } from "./wire.js";

export type { Key };

/** The first byte of a legacy transaction is that of an RLP list. Other transactions start with their type. */
const RLP_LIST = 0xc0;

/** An unsigned legacy transaction ends with its chain ID and two zeros, and `v` is 35 + 2 * ID + parity (EIP-155). */
const LEGACY_FIELDS = 6;
const EIP155_V = 35n;

export interface SignedTransaction {
  requestId: string;
  rule: string;
  /** Ready for `eth_sendRawTransaction`. */
  signedTransaction: Hex;
  hash: Hex;
}

export interface SignedData {
  requestId: string;
  rule: string;
  /** r, s and v, which is 27 or 28. */
  signature: Hex;
}

/** Typed data as `eth_signTypedData_v4` takes it. */
export interface TypedData {
  domain: Record<string, unknown>;
  types: Record<string, readonly { name: string; type: string }[]>;
  primaryType: string;
  message: Record<string, unknown>;
}

/** Requests a signature that must recover to the pinned address. */
function signHash(
  client: Client,
  { key, address, path }: Key,
  params: Omit<RequestParams, "key" | "path">,
  hash: Hex,
  options: TransactionOptions,
  alsoHolds = (_: Signed) => true,
): Promise<Signed> {
  const pinned = parseArgument("`address` is not valid", () => getAddress(address));
  const check = async (signed: Signed) =>
    isCanonical(signed) &&
    isSame(await recoverAddress({ hash, signature: withV(signed) }), pinned) &&
    alsoHolds(signed);
  return client.sign({ ...params, key, path }, check, options);
}

const signedData = (signed: Signed): SignedData => ({
  requestId: signed.requestId,
  rule: signed.rule,
  signature: withV(signed),
});

/** RLP integers have no leading zeros. */
const quantity = (value: bigint): Hex => (value === 0n ? "0x" : toHex(toBytes(value)));

function withSignature(unsigned: Uint8Array, { signature, recoveryId }: Signed): Hex {
  const isLegacy = (unsigned[0] ?? 0) >= RLP_LIST;
  const fields = fromRlp(unsigned.subarray(isLegacy ? 0 : 1), "hex") as Hex[];
  const rs = [signature.subarray(0, 32), signature.subarray(32)].map((half) => quantity(BigInt(`0x${hex(half)}`)));
  if (!isLegacy)
    return concatHex([toHex(unsigned.subarray(0, 1)), toRlp([...fields, quantity(BigInt(recoveryId)), ...rs])]);
  const v = EIP155_V + 2n * BigInt(fields[LEGACY_FIELDS] ?? 0) + BigInt(recoveryId);
  return toRlp([...fields.slice(0, LEGACY_FIELDS), quantity(v), ...rs]);
}

/** Signs a serialized, unsigned transaction. `chain` is a CAIP-2 ID, such as "eip155:1". */
export async function signEvmTransaction(
  client: Client,
  key: Key,
  { chain, transaction }: { chain: string; transaction: Uint8Array | string },
  options: TransactionOptions = {},
): Promise<SignedTransaction> {
  if (!(transaction instanceof Uint8Array || /^0x(?:[0-9a-f]{2})+$/i.test(transaction))) {
    throw new UsageError("`transaction` must be a serialized, unsigned transaction: bytes, or hex with 0x");
  }
  const content = typeof transaction === "string" ? Buffer.from(transaction.slice(2), "hex") : transaction;
  const isAsked = (signed: Signed) => equal(signed.signedPayload, toBytes(withSignature(content, signed)));
  const params = { kind: Kind.EvmTransaction, chain, content };
  const { requestId, rule, signedPayload } = await signHash(client, key, params, keccak256(content), options, isAsked);
  return { requestId, rule, signedTransaction: toHex(signedPayload), hash: keccak256(signedPayload) };
}

/** Signs typed data (EIP-712) with a transaction key. */
export async function signTypedData(
  client: Client,
  key: Key,
  { chain, typedData }: { chain: string; typedData: TypedData },
  options: TransactionOptions = {},
): Promise<SignedData> {
  const [content, hash] = parseArgument("`typedData` is not valid", () => {
    const { domain: given, primaryType, message } = typedData;
    // viem overlooks a chain ID that is text, as JSON often has it.
    const domain = given.chainId === undefined ? given : { ...given, chainId: BigInt(`${given.chainId}`) };
    const data = {
      types: { EIP712Domain: getTypesForEIP712Domain({ domain }), ...typedData.types },
      primaryType,
      domain,
      message,
    };
    return [json(data), hashTypedData(data as Parameters<typeof hashTypedData>[0])] as const;
  });
  return signedData(await signHash(client, key, { kind: Kind.TypedData, chain, content }, hash, options));
}

/** Signs a message under the EIP-191 prefix with a message key. A string is signed as UTF-8, even if it looks like hex. */
export async function signPersonalMessage(
  client: Client,
  key: Key,
  message: Uint8Array | string,
  options: Options = {},
): Promise<SignedData> {
  const content = Buffer.from(message);
  return signedData(
    await signHash(client, key, { kind: Kind.PersonalMessage, content }, hashMessage({ raw: content }), options),
  );
}

// Signs Tron transactions. Needs no other package.

import { secp256k1 } from "@noble/curves/secp256k1.js";
import { base58check, TRON_PREFIX, tronAddress } from "./addresses.js";
import type { Client } from "./client.js";
import { holds, UsageError } from "./errors.js";
import { Kind, type TransactionOptions } from "./intent.js";
import type { Signed } from "./requests.js";
import { encodeFields, equal, hex, sha256 } from "./wire.js";

/** A signature is r, s and v, which is the recovery ID plus 27. */
const SIGNATURE_BYTES = 65;
const V_OFFSET = 27;

/** The size of an address with its prefix. */
const ADDRESS_BYTES = 21;

/** The key that signs. Take `address`, in Base58, from your own configuration (`tally key address`). */
export interface TronKey {
  key: string;
  address: string;
  path?: number[];
}

export interface TronParams {
  /** The CAIP-2 ID of the key's network, such as "tron:728126428". */
  chain: string;
  /** The transaction's `raw_data_hex`, or the same as bytes. */
  rawData: Uint8Array | string;
}

/** The ID, the signature and the transaction are in hex without 0x, as TronWeb has them. */
export interface SignedTronTransaction {
  requestId: string;
  rule: string;
  /** The `txID`. */
  transactionId: string;
  /** r, s and v, which is 27 or 28. */
  signature: string;
  /** Ready for `/wallet/broadcasthex`, which TronWeb calls in `trx.sendHexTransaction`. */
  signedTransaction: string;
}

function rawDataBytes(rawData: Uint8Array | string): Uint8Array {
  if (rawData instanceof Uint8Array && rawData.length > 0) return rawData;
  const digits = typeof rawData === "string" && /^(?:0x)?((?:[0-9a-f]{2})+)$/i.exec(rawData.trim())?.[1];
  if (!digits) throw new UsageError("`rawData` must be the transaction's `raw_data_hex`, or the same as bytes");
  return Buffer.from(digits, "hex");
}

function isAddress(address: string): boolean {
  const bytes = base58check.decode(address);
  return bytes.length === ADDRESS_BYTES && bytes[0] === TRON_PREFIX;
}

function isSignedBy(address: string, rawData: Uint8Array, transaction: Uint8Array): boolean {
  const encoded = transaction.subarray(-SIGNATURE_BYTES);
  const recoveryId = (encoded.at(-1) ?? 0) - V_OFFSET;
  const signature = secp256k1.Signature.fromBytes(encoded.subarray(0, -1)).addRecoveryBit(recoveryId);
  return (
    equal(transaction, encodeFields(rawData, encoded)) &&
    recoveryId <= 1 &&
    !signature.hasHighS() &&
    tronAddress(signature.recoverPublicKey(sha256(rawData)).toBytes()) === address
  );
}

/** Signs a transaction whose owner is the pinned address. */
export async function signTronTransaction(
  client: Client,
  { key, address, path }: TronKey,
  { chain, rawData }: TronParams,
  options: TransactionOptions = {},
): Promise<SignedTronTransaction> {
  if (!holds(() => isAddress(address))) throw new UsageError("`address` must be a Tron address in Base58");
  const content = rawDataBytes(rawData);
  const check = ({ signedPayload }: Signed) => isSignedBy(address, content, signedPayload);
  const params = { key, path, chain, kind: Kind.TronTransaction, content };
  const { requestId, rule, signedPayload } = await client.sign(params, check, options);
  const transactionId = hex(sha256(content));
  const signature = hex(signedPayload.subarray(-SIGNATURE_BYTES));
  return { requestId, rule, transactionId, signature, signedTransaction: hex(signedPayload) };
}

// Signs Solana transactions and off-chain messages. Needs no other package.

import { create, toBinary } from "@bufbuild/protobuf";
import { base58 } from "@scure/base";
import type { Client } from "./client.js";
import { holds, UsageError } from "./errors.js";
import { SolanaTransactionSchema } from "./gen/tally/v1/types_pb.js";
import { checkPath, Kind, type Options, type TransactionOptions } from "./intent.js";
import type { Signed } from "./requests.js";
import { ed25519Verifier } from "./verify.js";
import { equal } from "./wire.js";

const KEY_BYTES = 32;
const SIGNATURE_BYTES = 64;

/** A message's accounts follow three counts and their own number. A versioned message has one more byte in front. */
const ACCOUNTS_AT = 4;
const VERSIONED = 0x80;

/** The first byte of version 1, and where its accounts begin: after its counts, its settings' mask and the blockhash. */
const VERSION_ONE = 0x81;
const VERSION_ONE_ACCOUNTS_AT = 42;

/** The size of a network packet. A longer off-chain message has another format. */
const PACKET_BYTES = 1232;

/** The beginning of an off-chain message: the signing domain, version 0, and no application. */
const OFF_CHAIN = Buffer.concat([Buffer.from("\xffsolana offchain\0", "latin1"), Buffer.alloc(32)]);

/** The key that signs. Take `address`, in Base58, from your own configuration (`tally key address`). */
export interface SolanaKey {
  key: string;
  address: string;
  path?: number[];
}

export interface SolanaParams {
  /** The CAIP-2 ID of the key's network. */
  chain: string;
  /** A transaction with zeros for missing signatures, or only its message. */
  transaction: Uint8Array;
  /** The full paths of the child keys that sign, if there are several. One of them must have the pinned address. */
  signers?: number[][];
  /** The wallets that own token accounts which the transaction pays but does not create. */
  payees?: string[];
  /** The mints of transfers that do not name theirs. */
  mints?: string[];
}

export interface SignedSolanaTransaction {
  requestId: string;
  rule: string;
  /** Has zeros for the signatures that others have yet to add. */
  signedTransaction: Uint8Array;
  /** Set if the transaction has all its signatures. */
  transactionId?: string;
}

export interface SignedSolanaMessage {
  requestId: string;
  rule: string;
  signature: Uint8Array;
  /** The byte 1, the signature, and the message with its preamble. */
  signedMessage: Uint8Array;
}

function publicKeyOf(address: string): Uint8Array {
  if (!holds(() => base58.decode(address).length === KEY_BYTES))
    throw new UsageError("`address` must be 32 bytes in Base58");
  return base58.decode(address);
}

const isMissing = (signature: Uint8Array) => signature.every((byte) => byte === 0);

const chunks = (bytes: Uint8Array, from: number, count: number, size: number) =>
  Array.from({ length: count }, (_, index) => bytes.subarray(from + index * size, from + (index + 1) * size));

/** In version 1, the signatures follow the message. */
function splitVersionOne(transaction: Uint8Array) {
  const count = transaction[1] ?? 0;
  const end = Math.max(0, transaction.length - count * SIGNATURE_BYTES);
  const message = transaction.subarray(0, end);
  const signers = chunks(message, VERSION_ONE_ACCOUNTS_AT, count, KEY_BYTES);
  return { signatures: chunks(transaction, end, count, SIGNATURE_BYTES), message, signers };
}

/** Splits a transaction. Before version 1 it fits a packet, so each of its counts fits one byte. */
function split(transaction: Uint8Array) {
  if (transaction[0] === VERSION_ONE) return splitVersionOne(transaction);
  const count = transaction[0] ?? 0;
  const message = transaction.subarray(1 + count * SIGNATURE_BYTES);
  const body = message.subarray((message[0] ?? 0) >= VERSIONED ? 1 : 0);
  const signers = body[0] === count ? chunks(body, ACCOUNTS_AT, count, KEY_BYTES) : [];
  return { signatures: chunks(transaction, 1, count, SIGNATURE_BYTES), message, signers };
}

function isSignedAsAsked(asked: Uint8Array, result: Uint8Array, pinned: Uint8Array, signerCount: number): boolean {
  const { signatures, message, signers } = split(result);
  const before = equal(asked, message) ? { message, signatures: [] } : split(asked);
  const present = signers.filter((_, index) => !isMissing(signatures[index] ?? new Uint8Array()));
  const isValid = (signature: Uint8Array, index: number) =>
    isMissing(signature) || ed25519Verifier(signers[index] ?? new Uint8Array(), message)(signature);
  return (
    equal(before.message, message) &&
    before.signatures.every((signature, index) => isMissing(signature) || equal(signature, signatures[index])) &&
    signatures.every(isValid) &&
    present.length >= signerCount &&
    present.some((signer) => equal(signer, pinned))
  );
}

export async function signSolanaTransaction(
  client: Client,
  { key, address, path }: SolanaKey,
  { chain, transaction, signers = [], payees, mints }: SolanaParams,
  options: TransactionOptions = {},
): Promise<SignedSolanaTransaction> {
  if (!(transaction instanceof Uint8Array))
    throw new UsageError("`transaction` must be the serialized transaction's bytes");
  const pinned = publicKeyOf(address);
  const body = { transaction, signers: signers.map((steps) => ({ path: checkPath(steps) })), payees, mints };
  const content = toBinary(SolanaTransactionSchema, create(SolanaTransactionSchema, body));
  const check = ({ signedPayload }: Signed) => isSignedAsAsked(transaction, signedPayload, pinned, signers.length);
  const params = { key, path, chain, kind: Kind.SolanaTransaction, content };
  const { requestId, rule, signedPayload } = await client.sign(params, check, options);
  const { signatures } = split(signedPayload);
  const first = signatures.some(isMissing) ? undefined : signatures[0];
  return { requestId, rule, signedTransaction: signedPayload, transactionId: first && base58.encode(first) };
}

/** Signs a text as an off-chain message of version 0, which proves control of the address. */
export async function signSolanaMessage(
  client: Client,
  { key, address, path }: SolanaKey,
  { chain, message }: { chain: string; message: string },
  options: Options = {},
): Promise<SignedSolanaMessage> {
  const pinned = publicKeyOf(address);
  const content = Buffer.from(message);
  const length = Buffer.of(content.length & 0xff, content.length >> 8);
  const framed = (format: number) => Buffer.concat([OFF_CHAIN, Buffer.of(format, 1), pinned, length, content]);
  // The narrowest format that holds the text: printable ASCII, UTF-8 within a packet, or longer UTF-8.
  const whole = framed(framed(0).length > PACKET_BYTES ? 2 : Number(/[^ -~]/.test(message)));
  const verifies = ed25519Verifier(pinned, whole);
  const params = { key, path, chain, kind: Kind.SolanaMessage, content };
  const { requestId, rule, signature } = await client.sign(params, (signed) => verifies(signed.signature), options);
  return { requestId, rule, signature, signedMessage: Buffer.concat([Buffer.of(1), signature, whole]) };
}

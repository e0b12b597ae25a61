// An account for viem whose key is in the cluster.

import {
  BaseError,
  getAddress,
  getTypesForEIP712Domain,
  hashMessage,
  hashTypedData,
  keccak256,
  type LocalAccount,
  parseSignature,
  recoverAddress,
  serializeTransaction,
  stringToBytes,
  type TypedDataDefinition,
  toBytes,
} from "viem";
import { toAccount } from "viem/accounts";
import type { Client } from "./client.js";
import { TallyError } from "./errors.js";
import { type AccountKey, type Hex, json, signature, withPayeePath } from "./evm.js";
import { Kind, type TransactionOptions } from "./intent.js";

/** Creates an account. Errors are wrapped in viem's `BaseError`: use `error.walk((e) => e instanceof Denied)`. */
export function tallyAccount(client: Client, key: AccountKey, options: TransactionOptions = {}): LocalAccount {
  const sign = (kind: Kind, content: Uint8Array, hash: Hex, chainId?: unknown, callOptions = options) => {
    const recover = (signed: Hex) => recoverAddress({ hash, signature: signed });
    return signature(client, key, { kind, content, chainId }, recover, callOptions).catch((cause: unknown) => {
      throw cause instanceof TallyError ? new BaseError(cause.message, { cause }) : cause;
    });
  };
  return toAccount({
    address: getAddress(key.address),
    signMessage({ message }) {
      const raw = typeof message === "string" ? stringToBytes(message) : message.raw;
      return sign(Kind.PersonalMessage, typeof raw === "string" ? toBytes(raw) : raw, hashMessage(message));
    },
    async signTransaction(transaction, { serializer = serializeTransaction } = {}) {
      const unsigned = await serializer(transaction);
      const hash = keccak256(unsigned);
      const paying = withPayeePath(key, transaction, options);
      const signed = await sign(Kind.EvmTransaction, toBytes(unsigned), hash, transaction.chainId, paying);
      return await serializer(transaction, parseSignature(signed));
    },
    signTypedData(given) {
      const data = given as TypedDataDefinition;
      const types = { EIP712Domain: getTypesForEIP712Domain(data), ...data.types };
      const { domain, primaryType, message } = data;
      return sign(Kind.TypedData, json({ types, primaryType, domain, message }), hashTypedData(data), domain?.chainId);
    },
  });
}

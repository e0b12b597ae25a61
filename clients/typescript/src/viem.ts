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
import { type Hex, json, type Key, signature } from "./evm.js";
import { Kind, type Options } from "./intent.js";

/** Creates an account. Errors are wrapped in viem's `BaseError`: use `error.walk((e) => e instanceof Denied)`. */
export function tallyAccount(client: Client, key: Key, options: Options = {}): LocalAccount {
  const sign = (kind: Kind, content: Uint8Array, hash: Hex, chainId?: unknown) => {
    const recover = (signed: Hex) => recoverAddress({ hash, signature: signed });
    return signature(client, key, { kind, content, chainId }, recover, options).catch((cause: unknown) => {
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
      const signed = await sign(Kind.EvmTransaction, toBytes(unsigned), keccak256(unsigned), transaction.chainId);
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

// A signer for ethers 6 whose key is in the cluster.

import {
  AbstractSigner,
  copyRequest,
  getAddress,
  getBytes,
  type Provider,
  recoverAddress,
  resolveAddress,
  Transaction,
  type TransactionLike,
  type TransactionRequest,
  type TypedDataDomain,
  TypedDataEncoder,
  type TypedDataField,
  toUtf8Bytes,
  verifyMessage,
  verifyTypedData,
} from "ethers";
import type { Client } from "./client.js";
import { UsageError } from "./errors.js";
import { type AccountKey, type Hex, isSame, json, signature, withPayeePath } from "./evm.js";
import { Kind, type TransactionOptions } from "./intent.js";

export class TallySigner extends AbstractSigner {
  readonly address: string;

  constructor(
    readonly client: Client,
    readonly key: AccountKey,
    provider: Provider | null = null,
    readonly options: TransactionOptions = {},
  ) {
    super(provider);
    this.address = getAddress(key.address);
  }

  /** Returns a copy of this signer with extra options, such as the request ID or receiving paths of one payment. */
  with(options: TransactionOptions): TallySigner {
    return new TallySigner(this.client, this.key, this.provider, { ...this.options, ...options });
  }

  override connect(provider: Provider | null): TallySigner {
    return new TallySigner(this.client, this.key, provider, this.options);
  }

  override async getAddress(): Promise<string> {
    return this.address;
  }

  override async signTransaction(request: TransactionRequest): Promise<string> {
    const { from, to, ...rest } = copyRequest(request);
    if (from && !isSame(await resolveAddress(from, this.provider), this.address)) {
      throw new UsageError(`\`from\` is not ${this.address}, the address of ${this.key.key}`);
    }
    const tx = Transaction.from({ ...rest, to: to && (await resolveAddress(to, this.provider)) } as TransactionLike);
    const params = { kind: Kind.EvmTransaction, content: getBytes(tx.unsignedSerialized), chainId: tx.chainId };
    const recover = (signed: Hex) => recoverAddress(tx.unsignedHash, signed);
    tx.signature = await signature(this.client, this.key, params, recover, withPayeePath(this.key, tx, this.options));
    return tx.serialized;
  }

  override signMessage(message: string | Uint8Array): Promise<string> {
    const content = typeof message === "string" ? toUtf8Bytes(message) : message;
    const recover = (signed: Hex) => verifyMessage(content, signed);
    return signature(this.client, this.key, { kind: Kind.PersonalMessage, content }, recover, this.options);
  }

  override async signTypedData(
    domain: TypedDataDomain,
    types: Record<string, TypedDataField[]>,
    value: Record<string, unknown>,
  ): Promise<string> {
    const content = json(TypedDataEncoder.getPayload(domain, types, value));
    const params = { kind: Kind.TypedData, content, chainId: domain.chainId };
    const recover = (signed: Hex) => verifyTypedData(domain, types, value, signed);
    return signature(this.client, this.key, params, recover, this.options);
  }
}

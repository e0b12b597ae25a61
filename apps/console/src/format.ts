// Names of chains, checksummed addresses, and amounts with their unit.

import { keccak_256 } from "@noble/hashes/sha3.js";
import { utf8 } from "./bytes.js";
import { groupDigits, t } from "./i18n.js";

/** By CAIP-2 ID. Those of Bitcoin, Solana and Tron are from libs/domain/src/base/chain.rs. */
const MAIN_NETWORKS: Record<string, string> = {
  "eip155:1": "Ethereum",
  "eip155:10": "OP Mainnet",
  "eip155:56": "BNB Smart Chain",
  "eip155:100": "Gnosis",
  "eip155:130": "Unichain",
  "eip155:137": "Polygon",
  "eip155:324": "ZKsync Era",
  "eip155:5042": "Arc",
  "eip155:8453": "Base",
  "eip155:42161": "Arbitrum One",
  "eip155:42220": "Celo",
  "eip155:43114": "Avalanche C-Chain",
  "eip155:59144": "Linea",
  "eip155:534352": "Scroll",
  "bip122:000000000019d6689c085ae165831e93": "Bitcoin",
  "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp": "Solana",
  "tron:728126428": "Tron",
};

const TEST_NETWORKS: Record<string, string> = {
  "eip155:84532": "Base Sepolia",
  "eip155:421614": "Arbitrum Sepolia",
  "eip155:560048": "Hoodi",
  "eip155:11155111": "Sepolia",
  "eip155:11155420": "OP Sepolia",
  "bip122:000000000933ea01ad0ee984209779ba": "Bitcoin Testnet3",
  "bip122:00000000da84f2bafbbc53dee25a72ae": "Bitcoin Testnet4",
  "bip122:00000008819873e925422c1ff0f99f7c": "Bitcoin Signet",
  "bip122:0f9188f13cb7b2c71f2a335e3a4fc328": "Bitcoin Regtest",
  "solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1": "Solana Devnet",
  "solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z": "Solana Testnet",
  "tron:2494104990": "Tron Shasta",
  "tron:3448148188": "Tron Nile",
};

/** The usual name of a chain. An unknown chain keeps its number or ID, so that two chains never look alike. */
export function chainName(id: string): string {
  const [main, test] = [MAIN_NETWORKS, TEST_NETWORKS].map((all) => (Object.hasOwn(all, id) ? all[id] : undefined));
  const number = /^eip155:(\d+)$/.exec(id)?.[1];
  return main ?? (test ? t("testNetwork", test) : number ? t("evmChain", number) : id);
}

/** An EVM address in the mixed case of EIP-55. Any other text is returned as it is. */
export function checksummed(address: string): string {
  if (!/^0x[0-9a-fA-F]{40}$/.test(address)) return address;
  const digits = address.slice(2).toLowerCase();
  const hash = keccak_256(utf8(digits));
  const isUpper = (index: number) => ((hash[index >> 1] ?? 0) & (index % 2 ? 0x08 : 0x80)) !== 0;
  return `0x${Array.from(digits, (digit, index) => (isUpper(index) ? digit.toUpperCase() : digit)).join("")}`;
}

/** An exact decimal amount with its asset, such as "2 500 USDC". */
export const formatAmount = (amount: string, asset: string): string => `${groupDigits(amount)} ${asset}`;

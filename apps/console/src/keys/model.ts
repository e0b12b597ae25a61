// The responses of the calls `keys`, `key` and `derive` (apps/helper/src/console/keys.rs).

import type { BackupState, BackupSummary } from "./backups.js";

export interface Address {
  /** A CAIP-2 chain ID, or "eip155" for every EVM chain. */
  chain: string;
  kind: "" | "p2wpkh" | "p2sh-p2wpkh" | "p2pkh" | "p2tr";
  address: string;
  /** A Bitcoin wallet that watches the key would not find coins at this address. */
  unwatched: boolean;
}

export interface PathAddresses {
  path: string;
  role: "treasury" | "deposit" | "other";
  addresses: Address[];
}

/** One line of a client's summary. `amount` is null if the client could not read the chain. */
export interface Balance {
  client: string;
  reported_at: number;
  chain: string;
  asset: string;
  amount: string | null;
  block: number;
  block_time: number;
  addresses: number;
}

export interface Key {
  name: string;
  tenant: string;
  kind: "threshold" | "hsm" | "kek";
  scheme: string;
  purpose: "transaction" | "message" | "raw" | "wrap" | "jwt";
  threshold: [t: number, n: number] | null;
  home: string | null;
  imported: boolean;
  state: "pending" | "active" | "frozen" | "retired" | "destroying" | "destroyed";
  ceremony: "open" | "closed" | "other-key" | null;
  /** Null for a pending or retired key. */
  backup: BackupState | null;
  main: PathAddresses | null;
  /** The newest summary's balances come first. */
  balances: Balance[];
}

export interface KeyList {
  keys: Key[];
  matches: number;
  visible: number;
  page_size: number;
  backups: BackupSummary;
}

export interface Holder {
  node: string;
  url: string | null;
  share: "" | "opens" | "missing" | "unsealable" | "damaged" | "hollow";
  barred: "" | "fenced" | "banned" | "away" | "bundle";
  backup: BackupState | null;
}

export interface KekVersion {
  number: number;
  state: "enabled" | "disabled" | "pending-destruction" | "destroying" | "destroyed";
  created_at: number;
}

export interface KeyDetails {
  key: Key;
  details: { epoch?: number; shares_since?: number | null; versions?: KekVersion[]; version_count?: number };
  holders: Holder[];
  paths: PathAddresses[];
  has_children: boolean;
  /** The treasury paths and ranges in wallets.toml. */
  treasury: string[];
  network: string | null;
}

// The responses of the calls `cards` and `forwards` (apps/helper/src/console/cards.rs).

import type { BackupState } from "../keys/backups.js";

export interface KeyVersion {
  key: "kek" | "data" | "index";
  number: number;
  state: "filling" | "current" | "previous" | "destroyed";
  created_at: number;
  /** The number of cards that a data key encrypts. */
  cards: number | null;
}

export interface Rotation {
  key: "data" | "index";
  state: "running" | "paused" | "finished";
  to: number;
  done: number;
}

/** The details that only a token domain's home node knows. */
export interface Stored {
  mode: "strict" | "hybrid" | "one-way";
  reuse: "random" | "per-domain" | "per-subject";
  /** Null for a one-way domain, which keeps no count. */
  cards: number | null;
  versions: KeyVersion[];
  rotations: Rotation[];
}

export interface Route {
  name: string;
  processor: string;
  currencies: string[];
  sends_cvv: boolean;
  /** Null unless the user may read the policy. */
  host: string | null;
}

export interface Domain {
  name: string;
  tenant: string;
  home: string;
  home_url: string | null;
  is_home_reachable: boolean;
  /** Null if only the home node knows it. */
  state: "pending" | "active" | "suspended" | "deleted" | null;
  is_frozen: boolean;
  backup: BackupState | null;
  stored: Stored | null;
  routes: Route[];
}

export interface DomainList {
  domains: Domain[];
  matches: number;
  page_size: number;
}

export interface Outcome {
  result: "answered" | "in_doubt" | "no_response";
  /** The HTTP status of the processor's response. */
  status: number | null;
}

export interface Forward extends Outcome {
  id: string;
  time: number;
  /** Empty if the route has no amount. */
  amount: string;
  currency: string;
}

export interface RouteForwards {
  domain: string;
  route: string;
  counts: (Outcome & { count: number })[];
  latest: Forward[];
  in_doubt: Forward[];
}

export interface Forwards {
  routes: RouteForwards[];
  /** The number of audit log entries that have not been indexed yet. */
  behind: number;
}

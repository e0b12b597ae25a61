//! `tally reconcile`: matches the audit logs against EVM chains, Bitcoin and bank statements, and freezes a key that
//! has signed outside the cluster.
//!
//! Does: follows the nodes' logs as an auditor, scans blocks at the operator's RPC endpoints, reports outcomes and
//! balances as a client of the tenant, and keeps its progress in one SQLite file that can be rebuilt.
//!
//! Does not: run in a node, sign payments, or unfreeze.

mod bank;
mod bitcoin;
mod chain;
mod config;
mod evm;
mod logs;
mod model;
mod state;

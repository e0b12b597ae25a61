//! `tally reconcile`: matches the audit logs against EVM chains, Bitcoin and bank statements, and freezes a key that
//! has signed outside the cluster.
//!
//! Does: follows the nodes' logs as an auditor, scans blocks at the operator's RPC endpoints, reports outcomes and
//! balances as a client of the tenant, tells ledgers of deposits, and keeps its progress in one SQLite file that can be
//! rebuilt.
//!
//! Does not: run in a node, sign payments, or unfreeze.
//!
//! Each chain has a thread (`watcher`), so that a slow chain delays no other. The threads share the `guard`, which reads
//! the logs, judges what the chains show and freezes. The main thread (`run`) does everything that is not urgent:
//! alerts, bank statements, outcomes and the report.

mod acceptances;
mod alerts;
mod balances;
mod bank;
mod bitcoin;
mod chain;
mod command;
mod config;
mod declared;
mod deposits;
mod duplicates;
mod evm;
mod freeze;
mod guard;
mod judge;
mod model;
mod monitor;
mod outcomes;
mod report;
mod run;
mod settings;
mod state;
mod tenants;
mod triggers;
mod watcher;

pub use command::Reconcile;
use tally_log_follower as logs;

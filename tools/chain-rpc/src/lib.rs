//! JSON-RPC calls to EVM nodes and Bitcoin Core.
//!
//! Does: calls one [`Endpoint`], retries within bounds, obeys its rate limits, learns its limits on batches and log
//! queries, and tells the [`Kind`]s of failure apart. docs/reference/rpc-endpoints.md lists the behaviours.
//!
//! Does not: verify results, follow redirects, or take a proxy from the environment. No error contains a URL or a
//! credential.

mod account;
mod balances;
mod classify;
mod config;
mod endpoint;
mod error;
pub mod evm;
mod heads;
mod http;
mod numbers;
mod pace;
mod quorum;
mod redact;
mod reply;

pub use config::{ConfigError, EndpointConfig, read_secret, read_url};
pub use endpoint::Endpoint;
pub use error::{Kind, RpcError};
pub use heads::{Head, HeadError, HeadReader, TIP_BLOCKS};
pub use http::{Http, SendError};
pub use numbers::Satoshis;
pub use pace::Clock;
pub use quorum::{NoAgreement, Quorum};
pub use reply::read_response;

//! Connections to servers outside the cluster, and the process that calls payment processors.
//!
//! Does: checks addresses, tunnels through proxies and sets up TLS, for event sinks too. Sends a rendered request to a
//! processor from the *outbound process*, a child of the node that holds no key shares, so that no holder of shares
//! parses a processor's response. [`Outbound`] is the node's side, and [`serve`] is the child's.
//!
//! Does not: read configuration files, decide whether a request may be sent, or remember that it was. It never repeats
//! a request.

mod address_filter;
mod auth;
mod child;
mod dial;
mod handle;
mod link;
mod outcome;
mod processor;
mod proxy;
mod signature;
mod tls;
mod tls_files;
mod wire;

pub use address_filter::AddressFilter;
pub use auth::{Auth, KeyEncoding};
pub use child::{CHILD_FLAG, serve};
pub use dial::connect_directly;
pub use handle::{CONNECT_TIMEOUT, Connection, Outbound, RESPONSE_GRACE};
pub use outcome::{InDoubt, NotConfigured, NotSent, Response};
pub use processor::{Processor, ProcessorSecrets, ProcessorSettings};
pub use proxy::Proxy;
pub use tls::{ExpectedName, TlsSettings};
pub use tls_files::OutboundTls;

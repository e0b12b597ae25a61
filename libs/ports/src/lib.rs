//! Ports: the traits through which the pure crates and the node use the HSM and the store. They require no async
//! runtime. An implementation may complete a [`Pending`] immediately, as the simulation does, or from its own threads.

pub mod hsm;
pub mod store;

use std::future::Future;
use std::pin::Pin;

/// The future result of a call to a port.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;

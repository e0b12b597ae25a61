//! Reloads the certificates, tokens and configuration of the agent, the collector, the sender and the reconciler.
//!
//! Does: keeps what a program has built from its configuration in a [`Live`] value, which SIGHUP replaces as a whole.
//! Within it, each [`Part`] follows the content of its own files. A broken certificate or a half-edited configuration
//! therefore never keeps a replaced token valid.
//!
//! Does not: know any program's configuration, or interrupt work. A call keeps the values that it began with.

mod reloader;
pub mod tls;
mod watched;

pub use reloader::{Part, Reloader, Status};
pub use watched::{Live, Watched};

/// Refuses a new configuration that changes a setting which is fixed at startup.
///
/// # Errors
/// If the values differ.
pub fn unchanged<T: PartialEq>(setting: &str, old: T, new: T) -> anyhow::Result<()> {
    anyhow::ensure!(old == new, "a change of {setting} needs a restart");
    Ok(())
}

//! Confines a child process of a node.
//!
//! The child runs as the node's user. Landlock (landlock(7)) takes away that user's access to files, and seccomp
//! (seccomp(2)) every system call that the child does not need. Both need no privilege, and last across `exec`.

mod calls;
mod files;
mod process;
#[cfg(test)]
mod tests;

pub use files::{CA_VARIABLES, Inodes};
pub use process::harden;

use anyhow::Context as _;
use std::path::Path;

/// The kind of process, which decides what it may still do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// Accepts connections on the listeners that it was given, and opens none.
    Console,
    /// Resolves names, reads the system's CA certificates, and connects.
    Outgoing,
    /// Accepts connections, resolves names, and connects.
    Relay,
    /// Resolves names and connects, and keeps its memory locked.
    Processors,
}

/// The mechanisms that the kernel has applied.
#[derive(Debug, Clone, Copy)]
pub struct Confinement {
    /// Whether access to files is restricted.
    pub has_landlock: bool,
    /// Whether system calls are restricted.
    pub has_seccomp: bool,
}

impl Confinement {
    /// Names the mechanisms that are missing.
    pub fn missing(self) -> Option<&'static str> {
        match (self.has_landlock, self.has_seccomp) {
            (true, true) => None,
            (false, true) => Some("Landlock"),
            (true, false) => Some("seccomp"),
            (false, false) => Some("Landlock and seccomp"),
        }
    }
}

/// Confines the calling thread and those that it starts later. They may still execute `program`, and write in `folder`.
///
/// # Errors
/// When a mechanism is available but fails. The process must not continue then.
pub fn confine(profile: Profile, program: Option<&Path>, folder: Option<&Path>) -> anyhow::Result<Confinement> {
    let has_landlock = files::restrict(profile, program, folder).context("cannot give up access to files")?;
    process::drop_capabilities(profile).context("cannot give up capabilities")?;
    let has_seccomp = calls::restrict(profile).context("cannot build the system call filter")?;
    Ok(Confinement { has_landlock, has_seccomp })
}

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

/// How much of the Landlock rules the kernel enforces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Landlock {
    /// None of them.
    Absent,
    /// Those that an older kernel knows. The system call filter covers the rest, so nothing counts as missing.
    Partial,
    /// All of them.
    Complete,
}

/// The mechanisms that the kernel has applied.
#[derive(Debug, Clone, Copy)]
pub struct Confinement {
    /// How far access to files is restricted.
    pub landlock: Landlock,
    /// Whether system calls are restricted.
    pub has_seccomp: bool,
}

impl Confinement {
    /// Names the mechanisms that are missing.
    pub fn missing(self) -> Option<&'static str> {
        match (self.landlock != Landlock::Absent, self.has_seccomp) {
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
    let landlock = files::restrict(profile, program, folder).context("cannot give up access to files")?;
    process::drop_capabilities(profile).context("cannot give up capabilities")?;
    let has_seccomp = calls::restrict(profile).context("cannot build the system call filter")?;
    Ok(Confinement { landlock, has_seccomp })
}

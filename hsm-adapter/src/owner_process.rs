//! Detects that this process is a forked child. A fork copies the memory of a module and its users, but not their
//! threads. The child must initialize the module again (PKCS#11 2.20, section 6.6.1), but most modules do not notice a
//! fork and keep using the parent's sessions.
//!
//! A module is an HSM vendor's PKCS#11 library.

use tally_ports::hsm::HsmError;

/// The process that created an object.
#[derive(Clone, Copy)]
pub struct CreatorProcess(u32);

impl CreatorProcess {
    pub fn current() -> Self {
        Self(std::process::id())
    }

    /// Whether the current process is the owner, and not a fork of it.
    pub fn is_current(self) -> bool {
        self.0 == std::process::id()
    }

    /// Fails in a forked child. Call this before taking any lock, because the lock may be held by a thread that exists
    /// only in the parent.
    pub fn ensure_not_forked(self) -> Result<(), HsmError> {
        if self.is_current() {
            Ok(())
        } else {
            Err(HsmError::Down { detail: "the connection was opened before this process was forked".into() })
        }
    }
}

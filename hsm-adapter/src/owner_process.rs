//! Detects that this process is a forked child. A fork copies the memory of a module and its users, but not their
//! threads. The child must initialize the module again (PKCS#11 2.20, section 6.6.1), but most modules do not notice a
//! fork and keep using the parent's sessions.

use tally_ports::hsm::HsmError;

/// The process that created an object.
#[derive(Clone, Copy)]
pub struct OwnerProcess(u32);

impl OwnerProcess {
    /// This process.
    pub fn current() -> Self {
        Self(std::process::id())
    }

    /// Whether the current process is the owner, and not a fork of it.
    pub fn is_current(self) -> bool {
        self.0 == std::process::id()
    }

    /// Fails in a forked copy. Called before any lock is touched: its owner may be a thread that was not copied.
    pub fn check(self) -> Result<(), HsmError> {
        if self.is_current() {
            Ok(())
        } else {
            Err(HsmError::Down { detail: "the connection was opened before this process was forked".into() })
        }
    }
}

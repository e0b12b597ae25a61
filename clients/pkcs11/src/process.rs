//! The module's global state, and what a fork does to it.
//!
//! The child of a fork can go on using its copy of the parent's sessions. If it calls `C_Initialize`, as the standard
//! requires, it gets a new state with new locks, because a thread that no longer exists may hold the old ones.

use crate::agent::Agent;
use crate::failure::Result;
use crate::token::Token;
use cryptoki_sys::{CKR_CRYPTOKI_ALREADY_INITIALIZED, CKR_CRYPTOKI_NOT_INITIALIZED};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// The first process that initialised the module, followed by each descendant that did. The last one is in use.
static FIRST: OnceLock<Box<Process>> = OnceLock::new();

struct Process {
    id: u32,
    /// `None` after `C_Finalize`.
    token: Mutex<Option<Arc<Token>>>,
    child: OnceLock<Box<Process>>,
}

impl Process {
    fn lock(&self) -> MutexGuard<'_, Option<Arc<Token>>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn last() -> Option<&'static Process> {
    std::iter::successors(FIRST.get(), |process| process.child.get()).last().map(Box::as_ref)
}

pub fn initialize(agent: Agent) -> Result<()> {
    let id = std::process::id();
    let new = || Box::new(Process { id, token: Mutex::new(None), child: OnceLock::new() });
    let process = match last() {
        Some(process) if process.id == id => process,
        Some(ancestor) => ancestor.child.get_or_init(new),
        None => FIRST.get_or_init(new),
    };
    let mut token = process.lock();
    if token.is_some() {
        return Err(CKR_CRYPTOKI_ALREADY_INITIALIZED.into());
    }
    *token = Some(Arc::new(Token::new(agent)));
    Ok(())
}

pub fn finalize() -> Result<()> {
    last().and_then(|process| process.lock().take()).map(drop).ok_or(CKR_CRYPTOKI_NOT_INITIALIZED.into())
}

pub fn token() -> Result<Arc<Token>> {
    last().and_then(|process| process.lock().clone()).ok_or(CKR_CRYPTOKI_NOT_INITIALIZED.into())
}

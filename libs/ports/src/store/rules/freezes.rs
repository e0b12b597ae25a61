//! A freeze blocks its keys starting with the write batch that stores it. A lifted freeze never takes effect again.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{Edits, KeyBlockers, Tables, require, store_as_given, unchanged};
use crate::store::{Conflict, FreezeWrite, StoreError};
use tally_domain::{KeyName, Scope};

pub fn edits(tables: &dyn Tables, write: &FreezeWrite) -> Edits<'static> {
    match write {
        FreezeWrite::Put { name, .. } if tables.has_freeze(name)? => unchanged(),
        FreezeWrite::Put { .. } | FreezeWrite::Lift { .. } => store_as_given(),
        FreezeWrite::NotFrozen { key } => {
            let blockers = tables.key_blockers(key)?;
            require(!blockers.retired, Conflict::Retired)?;
            require_unfrozen(blockers, key)?;
            unchanged()
        }
    }
}

/// If several freezes cover the key, the conflict reports the one with the widest scope. Ties are broken by name.
pub fn require_unfrozen(blockers: KeyBlockers, key: &KeyName) -> Result<(), StoreError> {
    let covering = blockers.freezes.into_iter().filter(|(_, scope)| scope.covers(key));
    match covering.min_by_key(|(name, scope)| (*scope != Scope::All, name.clone())) {
        Some((name, scope)) => Err(Conflict::Frozen(name, scope).into()),
        None => Ok(()),
    }
}

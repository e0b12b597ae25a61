//! A freeze stops its keys from the step on that stores it, and a lifted one never freezes again.

use super::{Edits, Tables, store, unchanged};
use crate::ports::store::{Conflict, FreezeWrite, StoreError};
use crate::{KeyName, Scope};

pub fn edits(tables: &dyn Tables, write: &FreezeWrite) -> Edits<'static> {
    match write {
        FreezeWrite::Put { name, .. } if tables.has_freeze(name)? => unchanged(),
        FreezeWrite::Put { .. } | FreezeWrite::Lift { .. } => store(),
        FreezeWrite::Unfrozen { key } => {
            require_unfrozen(tables, key)?;
            unchanged()
        }
    }
}

/// Of several freezes the conflict names the widest, and among those the first by name.
pub fn require_unfrozen(tables: &dyn Tables, key: &KeyName) -> Result<(), StoreError> {
    let covering = tables.freezes_in_force(key)?.into_iter().filter(|(_, scope)| scope.covers(key));
    match covering.min_by_key(|(name, scope)| (*scope != Scope::All, name.clone())) {
        Some((name, scope)) => Err(Conflict::Frozen(name, scope).into()),
        None => Ok(()),
    }
}

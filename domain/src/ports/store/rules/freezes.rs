//! A freeze stops its keys from the step on that stores it, and a lifted one never freezes again.

use super::{Edits, Stops, Tables, require, store, unchanged};
use crate::ports::store::{Conflict, FreezeWrite, StoreError};
use crate::{KeyName, Scope};

pub fn edits(tables: &dyn Tables, write: &FreezeWrite) -> Edits<'static> {
    match write {
        FreezeWrite::Put { name, .. } if tables.has_freeze(name)? => unchanged(),
        FreezeWrite::Put { .. } | FreezeWrite::Lift { .. } => store(),
        FreezeWrite::Unfrozen { key } => {
            let stops = tables.stops(key)?;
            require(!stops.retired, Conflict::Retired)?;
            require_unfrozen(stops, key)?;
            unchanged()
        }
    }
}

/// Of several freezes the conflict names the widest, and among those the first by name.
pub fn require_unfrozen(stops: Stops, key: &KeyName) -> Result<(), StoreError> {
    let covering = stops.freezes.into_iter().filter(|(_, scope)| scope.covers(key));
    match covering.min_by_key(|(name, scope)| (*scope != Scope::All, name.clone())) {
        Some((name, scope)) => Err(Conflict::Frozen(name, scope).into()),
        None => Ok(()),
    }
}

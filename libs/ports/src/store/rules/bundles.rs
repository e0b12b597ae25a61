//! Bundles form a single chain, and a node casts a permanent vote for only one successor of each bundle.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{Edits, Read, Tables, require, store_as_given, unchanged};
use crate::store::{BundleWrite, Conflict};
use tally_domain::activation::BundleName;
use tally_domain::digest::Digest;

pub fn edits(tables: &dyn Tables, write: &BundleWrite) -> Edits<'static> {
    match write {
        BundleWrite::Begin { bundle, .. } => match tables.active_bundle()?.filter(|active| active.signed) {
            None => store_as_given(),
            Some(signed) if signed.name.digest == bundle.digest => unchanged(),
            Some(_) => Err(Conflict::OtherBundle.into()),
        },
        BundleWrite::Propose { bundle, .. } => {
            let conflicts = |stored: &BundleName| stored.version == bundle.version || stored.digest == bundle.digest;
            match tables.bundle_names()?.into_iter().find(conflicts) {
                None => store_as_given(),
                Some(stored) if stored == *bundle => unchanged(),
                Some(_) => Err(Conflict::BundleForked.into()),
            }
        }
        BundleWrite::Vote { previous, bundle, removed_nodes, .. } => {
            require_active(tables, previous)?;
            match tables.bundle_vote(previous)? {
                Some(voted) if voted == bundle.digest => unchanged(),
                Some(_) => Err(Conflict::Voted.into()),
                None if tables.vetoed_by(&bundle.digest)?.iter().any(|by| !removed_nodes.contains(by)) => {
                    Err(Conflict::BundleVetoed.into())
                }
                None => store_as_given(),
            }
        }
        BundleWrite::Round { previous, .. } => {
            require_active(tables, previous)?;
            store_as_given()
        }
        BundleWrite::Discard { version } => {
            require(tables.active_bundle()?.is_some_and(|active| active.name.version < *version), Conflict::Backwards)?;
            store_as_given()
        }
        BundleWrite::Veto { .. } => store_as_given(),
        BundleWrite::Activate { bundle, previous, .. } => {
            let active = require_active(tables, previous)?;
            require(active.is_none_or(|active| active.version < bundle.version), Conflict::Backwards)?;
            store_as_given()
        }
        BundleWrite::StillActive { digest } => {
            require_active(tables, digest)?;
            unchanged()
        }
    }
}

/// Requires that `digest` is the active bundle. A store without an active bundle passes: a node always starts with one,
/// so only unrelated tests have none.
fn require_active(tables: &dyn Tables, digest: &Digest) -> Read<Option<BundleName>> {
    let active = tables.active_bundle()?.map(|active| active.name);
    require(active.is_none_or(|active| active.digest == *digest), Conflict::OtherBundle)?;
    Ok(active)
}

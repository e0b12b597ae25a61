//! Describes a stored bundle for `tally policy history`: who signed it, and what it changed.

use crate::features::bundle::{self, BundleContext, encode};
use crate::telemetry::causes::tampered;
use tally_domain::{Reason, Refusal};
use tally_policy::{SignedBundle, changes};
use tally_proto::v1;

/// Compares a bundle with its predecessor. This loads both, so call it on a blocking thread. Returns `None` if the node
/// joined the cluster with this bundle, and does not have the predecessor.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`, `TAMPERED`.
pub fn details(ctx: &BundleContext, version: u64) -> Result<Option<v1::BundleDetails>, Refusal> {
    let digest = bundle::by_version(ctx, version)?.row.bundle.digest;
    let signed = SignedBundle::from_bytes(&bundle::bytes(ctx, &digest)?).map_err(tampered("a bundle"))?;
    // A cluster's first bundle is signed by its own admins.
    let previous = match bundle::load_stored(ctx, &signed.header().previous.unwrap_or(digest)) {
        Err(refusal) if refusal.reason == Reason::BundleNotFound => return Ok(None),
        previous => previous?,
    };
    let loaded = bundle::load_stored(ctx, &digest)?;
    Ok(Some(v1::BundleDetails {
        signed_by: signed.signers(previous.admins()).map_err(tampered("a bundle"))?.into_iter().collect(),
        changes: changes(&previous, &loaded).iter().map(encode::change_to_proto).collect(),
    }))
}

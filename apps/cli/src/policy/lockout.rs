//! Refuses a bundle that would lock the admins out, for the commands that are not given its predecessor.

use super::fetch::signed_path;
use anyhow::Context as _;
use std::path::Path;
use tally_cli_support::bundle::read;
use tally_client::Client;
use tally_domain::EditionRule;
use tally_policy::{Bundle, BundleVerifyError};

/// Checks a draft against the bundle that `tally policy fetch` wrote beside its directory, if there is one.
pub(super) fn check_draft(dir: &Path, draft: &Bundle) -> Result<(), BundleVerifyError> {
    let fetched = read::load(&signed_path(dir)).ok().map(|fetched| fetched.bundle);
    let previous = fetched.filter(|fetched| fetched.version() < draft.version());
    draft.check_admins_can_sign(previous.as_ref())
}

/// Checks a bundle that an older tool may have signed, unless its edition makes the nodes do so.
pub(super) async fn check_proposal(client: &Client, bundle: &Bundle) -> anyhow::Result<()> {
    if bundle.edition().has(EditionRule::AdminsCanSign) {
        return Ok(());
    }

    // A client that cannot read the active bundle may still propose.
    let bytes = client.once().signed_policy().await.ok().flatten();
    let active = bytes.and_then(|bytes| read::from_bytes(&bytes, "the node's bundle").ok()).map(|active| active.bundle);
    let previous = active.filter(|active| bundle.header().previous == Some(active.digest()));
    bundle.check_admins_can_sign(previous.as_ref()).context("nothing was proposed")
}

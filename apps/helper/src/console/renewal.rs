//! Prepares a renewal of the active bundle. Admins sign it like any other draft.

use super::drafts::stored_drafts;
use super::response::{ApiError, ApiResult, run_blocking, to_base64};
use super::sessions::ConsoleUser;
use crate::clock::now;
use crate::features::bundle::{self, BundleState, propose};
use crate::node::Node;
use serde_json::json;
use std::sync::Arc;
use tally_domain::{Reason, UnixMillis};
use tally_policy::{Bundle, Screen, SignedBundle, Validity, renewal};

/// How long the button continues a renewal that another admin has begun: a long weekend. An older one has lost too much
/// of its validity period, but admins can still open it as a draft.
const REUSE_MAX_MS: u64 = 4 * 24 * 3_600_000;

/// The parameters of a renewal.
#[derive(serde::Deserialize)]
pub struct Params {
    /// The start of a scheduled renewal, in Unix milliseconds.
    start: Option<u64>,
}

/// Returns the renewal to sign, or the version of a pending bundle that an immediate renewal would compete with.
pub async fn prepare(node: &Arc<Node>, user: ConsoleUser, Params { start }: Params) -> ApiResult {
    user.check_access(Screen::Rules)?;
    let node = node.clone();
    run_blocking(move || {
        let start = start.map(UnixMillis).filter(|start| *start > now());
        for known in bundle::all(&node.bundles)? {
            let competes = start.is_none() && matches!(known.state, BundleState::TimeLocked | BundleState::Ready);
            if competes && bundle::renewal::is_pending(&node.bundles, &known)? {
                return Ok(json!({ "pending": known.row.bundle.version }));
            }
        }
        let signed = find_or_pack(&node, &user.bundle, start)?;
        renewal::check_start(&user.bundle, &signed, now()).map_err(ApiError::invalid_parameter)?;
        let (header, validity) = (signed.header(), signed.header().validity.ok_or(Reason::Bug)?);
        Ok(json!({
            "file": to_base64(&signed.to_bytes()), "version": header.version, "delay": header.time_lock_ms,
            "not_before": validity.not_before.0, "not_after": validity.not_after.0,
            "limit_units": Vec::from_iter(&header.limit_decimals),
        }))
    })
    .await
}

/// Prefers a renewal that another admin has begun at this node, so that their signatures add up.
fn find_or_pack(node: &Node, active: &Bundle, start: Option<UnixMillis>) -> Result<SignedBundle, ApiError> {
    let version = bundle::next_version(&node.bundles)?;
    let is_same_renewal = |draft: &SignedBundle| {
        let is_same_period = |validity: Validity| {
            Some(validity.not_before).filter(|start| *start > now()) == start
                && now() < validity.not_before.plus(REUSE_MAX_MS.min(active.max_validity_ms() / 2))
                && validity.not_after == validity.not_before.plus(active.max_validity_ms())
        };
        draft.header().version == version
            && draft.header().validity.is_some_and(is_same_period)
            && draft.files_digest() == Ok(active.files_digest())
    };
    if let Some(draft) = stored_drafts(node, active).into_iter().find(is_same_renewal) {
        return Ok(draft);
    }
    let packed = SignedBundle::from_bytes(&bundle::bytes(&node.bundles, &active.digest())?).and_then(|signed| {
        let files = renewal::files(signed.files()?, version)?;
        let not_before = start.unwrap_or_else(|| now().minus(renewal::BACKDATE_MS));
        SignedBundle::pack(&files, Some(active), Validity::longest(&files, not_before))
    });
    Ok(packed.map_err(|error| propose::refusal(&error))?)
}

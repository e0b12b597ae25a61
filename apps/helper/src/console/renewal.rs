//! Prepares a renewal of the active bundle. Admins sign it like any other draft.

use super::Console;
use super::drafts::stored_drafts;
use super::response::{ApiError, ApiResult, to_base64};
use super::sessions::ConsoleUser;
use crate::clock::now;
use serde::Serialize;
use tally_channel::console::{ListBundles, ProposalState};
use tally_domain::{LimitId, Reason, UnixMillis};
use tally_policy::renewal::{BACKDATE_MS, check_start};
use tally_policy::{Bundle, BundleVerifyError, Screen, SignedBundle, Validity};
use tally_policy_tools::renewal;

/// How long the button continues a renewal that another admin has begun: a long weekend. An older one has lost too much
/// of its validity period, but admins can still open it as a draft.
const REUSE_MAX_MS: u64 = 4 * 24 * 3_600_000;

#[derive(serde::Deserialize)]
pub struct Params {
    /// The start of a scheduled renewal, in Unix milliseconds.
    start: Option<u64>,
}

#[derive(Serialize)]
#[serde(untagged)]
pub enum Renewal {
    Competing { pending: u64 },
    ToSign { file: String, version: u64, delay: u64, not_before: u64, not_after: u64, limit_units: Vec<(LimitId, u8)> },
}

/// Returns the renewal to sign, or the version of a pending bundle that an immediate renewal would compete with.
pub async fn prepare(console: &Console, user: &ConsoleUser, Params { start }: Params) -> ApiResult<Renewal> {
    user.check_access(Screen::Rules)?;
    let active = &user.bundle;
    crate::blocking::run(|| {
        let start = start.map(UnixMillis).filter(|start| *start > now());
        for known in console.node.call_blocking(ListBundles)? {
            let competes =
                start.is_none() && matches!(known.state, Some(ProposalState::Waiting | ProposalState::Ready));
            if competes && known.is_pending {
                return Ok(Renewal::Competing { pending: known.version });
            }
        }
        let signed = find_or_pack(console, active, start)?;
        check_start(active, &signed, now()).map_err(ApiError::invalid_parameter)?;
        let header = signed.header();
        let validity = signed.header().validity.ok_or(Reason::Bug)?;
        Ok(Renewal::ToSign {
            file: to_base64(&signed.to_bytes()),
            version: header.version,
            delay: header.time_lock_ms,
            not_before: validity.not_before.0,
            not_after: validity.not_after.0,
            limit_units: Vec::from_iter(header.limit_decimals.clone()),
        })
    })
}

/// Prefers a renewal that another admin has begun at this node, so that their signatures add up.
fn find_or_pack(console: &Console, active: &Bundle, start: Option<UnixMillis>) -> Result<SignedBundle, ApiError> {
    let version = console.bundles.next_version_blocking(active)?;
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
    if let Some(draft) = stored_drafts(active).into_iter().find(is_same_renewal) {
        return Ok(draft);
    }
    let files = console.bundles.signed_blocking(active.digest())?.files()?;
    let files = renewal::files(files, version).map_err(BundleVerifyError::from)?;
    let not_before = start.unwrap_or_else(|| now().minus(BACKDATE_MS));
    Ok(SignedBundle::pack(&files, Some(active), Validity::longest(&files, not_before))?)
}

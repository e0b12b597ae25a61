//! Decides when a renewal yields to another bundle, and reports the state of renewals
//! (docs/adr/0029-renewals-yield-to-changes.md).

use crate::clock::now;
use crate::features::bundle::{self, BundleContext, BundleState, KnownBundle};
use crate::telemetry::causes::tampered;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tally_domain::activation::BundleName;
use tally_domain::health::{Finding, FindingKind};
use tally_domain::{Digest, Reason, Refusal, UnixMillis};
use tally_policy::renewal::is_supported;
use tally_policy::{Bundle, SignedBundle, Validity};
use tally_ports::store::BundleRow;

/// The in-memory state of renewals. A node derives all of it again after a restart.
#[derive(Default)]
pub(super) struct Renewals {
    /// At most one small entry for each stored bundle. Reading it from the envelope takes milliseconds.
    outlines: Mutex<BTreeMap<Digest, Outline>>,
    /// Updated whenever the bundles are listed, which every round of gossip does.
    current: Mutex<Option<Renewal>>,
}

/// The properties of a stored bundle that its row lacks.
#[derive(Clone, Copy)]
struct Outline {
    validity: Validity,
    files_digest: Digest,
}

/// A renewal that is pending, or void and not made up for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewal {
    /// Its version and digest.
    pub name: BundleName,
    pub validity: Validity,
    /// `Scheduled`, `Held`, `Ready` or `Void`.
    pub state: BundleState,
    /// The version of a pending policy change, which makes the renewal void if it becomes active.
    pub pending_change: Option<u64>,
}

/// Whether a bundle was stored as a scheduled renewal. No other restrictive bundle has to wait.
pub(super) fn was_scheduled(row: &BundleRow) -> bool {
    row.restrictive && row.first_seen < row.vote_due_at
}

fn outline(ctx: &BundleContext, row: &BundleRow) -> Result<Outline, Refusal> {
    let digest = row.bundle.digest;
    if let Some(cached) = ctx.renewals.outlines.lock().get(&digest) {
        return Ok(*cached);
    }
    let signed = SignedBundle::from_bytes(&bundle::bytes(ctx, &digest)?).map_err(tampered("a bundle"))?;
    let validity = signed.header().validity.ok_or(Reason::Tampered)?;
    let outline = Outline { validity, files_digest: signed.files_digest().map_err(tampered("a bundle"))? };
    ctx.renewals.outlines.lock().insert(digest, outline);
    Ok(outline)
}

/// Whether a bundle can still become active. One that expires during its time lock cannot.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`, `TAMPERED`.
pub fn is_pending(ctx: &BundleContext, known: &KnownBundle) -> Result<bool, Refusal> {
    Ok(known.state.is_open() && now().max(known.row.vote_due_at) < outline(ctx, &known.row)?.validity.not_after)
}

/// Marks the renewals that must yield as `Held`, and updates [`current`]. `all` is ordered by version.
pub(super) fn review(
    ctx: &BundleContext,
    active: &Bundle,
    mut all: Vec<KnownBundle>,
) -> Result<Vec<KnownBundle>, Refusal> {
    let mut renewals = Vec::new();
    let mut preferred = None;
    for known in all.iter_mut().rev() {
        if is_pending(ctx, known)? {
            let Outline { validity, files_digest } = outline(ctx, &known.row)?;
            if files_digest == active.files_digest() {
                renewals.push((known, validity));
            } else {
                preferred = preferred.or(Some(known.row.bundle.version));
            }
        }
    }
    let pending_change = preferred;
    for (known, _) in renewals.iter_mut().filter(|(known, _)| known.state == BundleState::Ready) {
        let can_yield = is_supported(active) && !known.has_vote;
        match preferred {
            Some(by) if can_yield => known.state = BundleState::Held { by },
            // Among renewals that have started, all nodes prefer the highest version.
            _ => preferred = preferred.or(Some(known.row.bundle.version)),
        }
    }
    let at = now();
    let next = renewals.into_iter().min_by_key(|(known, _)| known.row.vote_due_at.max(at));
    let current = match next {
        Some((known, validity)) => {
            Some(Renewal { name: known.row.bundle, validity, state: known.state, pending_change })
        }
        None => void(ctx, active, &all)?,
    };
    *ctx.renewals.current.lock() = current;
    Ok(all)
}

/// The last scheduled renewal, if it is void and would have lasted longer than the active bundle.
fn void(ctx: &BundleContext, active: &Bundle, all: &[KnownBundle]) -> Result<Option<Renewal>, Refusal> {
    let last = all.iter().rfind(|known| was_scheduled(&known.row));
    let Some(known) = last.filter(|known| known.state == BundleState::Void) else { return Ok(None) };
    let validity = outline(ctx, &known.row)?.validity;
    let is_missed = active.header().validity.is_some_and(|active| active.not_after < validity.not_after);
    Ok(is_missed.then_some(Renewal { name: known.row.bundle, validity, state: known.state, pending_change: None }))
}

/// The next renewal, or else a void one that the admins should know of. Reads only memory.
pub fn current(ctx: &BundleContext) -> Option<Renewal> {
    let current = *ctx.renewals.current.lock();
    current.filter(|renewal| renewal.name.digest != ctx.bundle().digest())
}

/// The start and the end of the next scheduled renewal. Reads only memory.
pub fn scheduled_renewal(ctx: &BundleContext) -> Option<(UnixMillis, UnixMillis)> {
    let Validity { not_before, not_after } = current(ctx).filter(|next| next.state == BundleState::Scheduled)?.validity;
    Some((not_before, not_after))
}

/// Warns about a renewal that is or will be void, is held, or lacks an unreachable node's vote. Reads only memory.
pub fn findings(ctx: &BundleContext) -> Vec<Finding> {
    let Some(Renewal { name: BundleName { version, .. }, state, pending_change, .. }) = current(ctx) else {
        return Vec::new();
    };
    let warning = |kind, problem: String, remedy: String| {
        Finding::warning(kind, format!("version {version}"), format!("renewal version {version} {problem}"), remedy)
    };
    match state {
        BundleState::Void => vec![warning(
            FindingKind::RenewalVoid,
            "is void, because another policy bundle became active before it".into(),
            format!(
                "have the admins sign a new one with `tally policy renew --start DATE --key FILE`, or dismiss this \
                 warning with `tally policy veto {version}`"
            ),
        )],
        BundleState::Held { by } => vec![warning(
            FindingKind::RenewalAtRisk,
            format!("is held while version {by} is pending"),
            format!(
                "wait for version {by}, veto it, or have the admins run `tally policy renew --supersede --key FILE`"
            ),
        )],
        BundleState::Scheduled => {
            let voided_by = |change: u64| {
                warning(
                    FindingKind::RenewalAtRisk,
                    format!("will be void once the pending version {change} is active"),
                    "have the admins schedule a new one then, with `tally policy renew --start DATE --key FILE`".into(),
                )
            };
            pending_change.into_iter().map(voided_by).collect()
        }
        BundleState::Ready => {
            let unreachable =
                ctx.peers.by_reachability().into_iter().filter(|peer| bundle::gossip::is_silent(ctx, peer));
            let blocked_by = |peer| {
                let command = format!("{} --accept-node {peer}=none", ctx.config.peer_program());
                let remedy =
                    format!("have its operator start it; if it is lost, have each other operator run `{command}`");
                warning(FindingKind::RenewalAtRisk, format!("lacks the vote of {peer}, which is unreachable"), remedy)
            };
            unreachable.map(blocked_by).collect()
        }
        _ => Vec::new(),
    }
}

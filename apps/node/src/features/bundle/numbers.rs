//! Reports trouble with version numbers: few that are free, or one that two bundles share.

use crate::clock::now;
use crate::features::bundle::{BundleContext, KnownBundle, renewal};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tally_domain::health::{Finding, FindingKind};
use tally_domain::{Digest, Refusal};
use tally_policy::{Bundle, Header, versions};
use tally_ports::store::VetoRow;

/// The health warns when no more than this many versions are free: half of what the older editions allow.
const FEW_FREE: u64 = versions::VERSION_STEP_MAX / 2;

/// A node derives all of this again after a restart, because peers keep announcing a bundle that it has refused.
#[derive(Default)]
pub(super) struct Numbers {
    /// Bundles that the admins have signed and peers hold, but whose version belongs to another bundle here.
    twins: Mutex<BTreeMap<Digest, Header>>,
    /// Updated whenever the bundles are listed, which every round of gossip does.
    findings: Mutex<Vec<Finding>>,
}

/// Notes a peer's verified bundle that this node cannot store, because its version is taken.
pub(super) fn note_twin(ctx: &BundleContext, twin: &Bundle) {
    ctx.numbers.twins.lock().insert(twin.digest(), twin.header().clone());
}

/// Updates [`findings`]. `other_vetoes` are those of bundles that this node has not stored.
pub(super) fn review(
    ctx: &BundleContext,
    active: &Bundle,
    all: &[KnownBundle],
    other_vetoes: &BTreeMap<Digest, Vec<VetoRow>>,
) -> Result<(), Refusal> {
    let mut findings = Vec::from_iter(few_free(active, all));

    ctx.numbers.twins.lock().retain(|_, twin| twin.version > active.version());
    let twins = ctx.numbers.twins.lock().clone();
    for (digest, twin) in twins.iter().filter(|(_, twin)| twin.previous == Some(active.digest())) {
        let Some(own) = all.iter().find(|known| known.row.bundle.version == twin.version) else { continue };
        let has_expired = twin.validity.is_some_and(|validity| validity.not_after <= now());
        let is_twin_pending = !has_expired && !other_vetoes.contains_key(digest);
        if own.row.bundle.digest != *digest && (is_twin_pending || renewal::is_pending(ctx, own)?) {
            findings.push(open_fork(twin.version));
        }
    }

    *ctx.numbers.findings.lock() = findings;
    Ok(())
}

fn few_free(active: &Bundle, all: &[KnownBundle]) -> Option<Finding> {
    let allowed = versions::allowed(active.version(), active.edition());
    let taken = all.iter().filter(|known| allowed.contains(&known.row.bundle.version)).count();
    let free = (allowed.end() - active.version()).saturating_sub(taken as u64);

    (free <= FEW_FREE).then(|| {
        let message = format!(
            "failed or pending proposals leave {free} free version number(s) for a renewal or change of edition {}",
            active.edition()
        );
        Finding::warning(FindingKind::BundleVersions, "bundle", message, versions::remedy()).critical_if(free == 0)
    })
}

fn open_fork(version: u64) -> Finding {
    let message = format!("the nodes hold different bundles with version {version}, and one is still pending");
    let remedy = format!(
        "with a profile of all nodes, read `tally policy history` and run `tally policy veto {version}`; then sign the \
         right bundle with a free version"
    );
    Finding::critical(FindingKind::BundleForked, format!("version {version}"), message, remedy)
}

/// Reads only memory.
pub fn findings(ctx: &BundleContext) -> Vec<Finding> {
    ctx.numbers.findings.lock().clone()
}

//! Policy bundles, as nodes describe them.

use super::freeze::acknowledgements;
use super::{Acknowledgements, BadField, non_empty};
use tally_domain::activation::BundleName;
use tally_domain::{Digest, NodeName, UnixMillis};
use tally_proto::v1;

/// A signed bundle as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProposalInfo {
    /// Its version and digest.
    pub name: BundleName,
    /// The digest of the previous bundle. `None` for the first bundle.
    pub previous: Option<Digest>,
    /// `active`, `replaced`, `waiting` (time-locked), `ready`, `vetoed` or `overtaken` (another bundle has replaced its
    /// predecessor). A renewal can also be `scheduled`, `held` or `void`. Later versions may add states.
    pub state: String,
    /// When the node first saw it.
    pub first_seen: UnixMillis,
    /// When the node will vote for it. `None` for the first bundle.
    pub due: Option<UnixMillis>,
    /// When it became active on this node.
    pub activated: Option<UnixMillis>,
    /// Whether all its changes to the previous bundle are restrictive.
    pub tightens: bool,
    /// The nodes that have vetoed it.
    pub vetoed_by: Vec<NodeName>,
    /// The nodes whose votes have activated it.
    pub voted_by: Vec<NodeName>,
    /// The bundle's changes, listed while it is pending.
    pub changes: Vec<ChangeInfo>,
}

/// One change of a bundle.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct ChangeInfo {
    /// `tighter` (restrictive) or `looser` (permissive).
    pub direction: String,
    /// The file.
    pub file: String,
    /// The rule, limit or list. Empty if the change concerns the whole file.
    pub item: String,
    /// A description of the change.
    pub words: String,
}

/// A bundle that was proposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposed {
    /// The bundle and its state.
    pub proposal: ProposalInfo,
    /// The nodes that have and have not acknowledged the proposal.
    pub told: Acknowledgements,
    /// Why the bundle is not active although no time lock remains. The nodes keep trying to activate it.
    pub not_active: Option<NotActive>,
}

/// The reason why a bundle with no remaining time lock is not active.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct NotActive {
    /// The reason, such as `PARTICIPANTS`.
    pub reason: String,
    /// The number of votes needed. 0 if missing votes are not the reason.
    pub votes_needed: u32,
    /// The number of votes received. 0 if missing votes are not the reason.
    pub votes: u32,
    /// The nodes whose votes are missing, each with its reason, as text for display.
    pub waits_for: Vec<String>,
}

/// A bundle that was vetoed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VetoedBundle {
    /// The bundle and its state.
    pub proposal: ProposalInfo,
    /// The rule that permitted the veto; `None` if the same intent had vetoed it before.
    pub rule: Option<String>,
    /// The nodes that have and have not acknowledged the veto.
    pub told: Acknowledgements,
}

pub(crate) fn proposed(r: v1::ProposeResponse) -> Result<Proposed, BadField> {
    let votes_needed = r.votes_needed;
    let votes = r.votes;
    let not_active =
        non_empty(r.reason).map(|reason| NotActive { reason, votes_needed, votes, waits_for: r.waits_for });
    Ok(Proposed { proposal: proposal(r.proposal)?, told: acknowledgements(r.told)?, not_active })
}

pub(crate) fn vetoed(r: v1::VetoResponse) -> Result<VetoedBundle, BadField> {
    Ok(VetoedBundle { proposal: proposal(r.proposal)?, rule: non_empty(r.rule), told: acknowledgements(r.told)? })
}

pub(crate) fn history(r: v1::HistoryResponse) -> Result<Vec<ProposalInfo>, BadField> {
    r.proposals.into_iter().map(|p| proposal(Some(p))).collect()
}

pub(crate) fn proposal(p: Option<v1::Proposal>) -> Result<ProposalInfo, BadField> {
    let p = p.ok_or(BadField("proposal"))?;
    let previous = match p.previous.as_slice() {
        [] => None,
        bytes => Some(Digest::from_slice(bytes).ok_or(BadField("proposal.previous"))?),
    };
    let change = |c: v1::Change| ChangeInfo { direction: c.direction, file: c.file, item: c.item, words: c.words };
    Ok(ProposalInfo {
        name: name(p.version, &p.digest)?,
        previous,
        state: p.state,
        first_seen: UnixMillis(p.first_seen_ms),
        due: (p.due_ms > 0).then_some(UnixMillis(p.due_ms)),
        activated: (p.activated_ms > 0).then_some(UnixMillis(p.activated_ms)),
        tightens: p.tightens,
        vetoed_by: nodes(&p.vetoed_by)?,
        voted_by: nodes(&p.voted_by)?,
        changes: p.changes.into_iter().map(change).collect(),
    })
}

pub(super) fn name(version: u64, digest: &[u8]) -> Result<BundleName, BadField> {
    Ok(BundleName { version, digest: Digest::from_slice(digest).ok_or(BadField("digest"))? })
}

fn nodes(names: &[String]) -> Result<Vec<NodeName>, BadField> {
    names.iter().map(|n| NodeName::parse(n).map_err(|_| BadField("nodes"))).collect()
}

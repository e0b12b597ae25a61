//! Policy bundles that this node knows: the active one, former ones, and proposed ones with their state. Proposals are
//! in `propose`, this node's votes in `vote`, the collection of a quorum in `collect`, changes of nodes in `membership`,
//! renewals in `renewal`, and the exchange with peers in `gossip`.

mod cache;
mod collect;
pub mod consents;
pub mod details;
pub mod editions;
pub mod encode;
pub mod gossip;
pub mod leader_bundle;
mod membership;
pub mod newcomers;
pub mod numbers;
mod peer_vetoes;
mod polls;
mod position;
pub mod propose;
mod query;
pub mod renewal;
pub mod revote;
pub mod simulate;
mod stance;
mod state;
pub mod transfer;
pub mod veto;
mod vote;

use crate::clock::now;
use crate::features::freeze::FreezeContext;
use crate::features::shares::SharesContext;
use crate::net::tls::Tls;
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use state::{AnnouncedState, Proposals};
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::activation::rounds::VoteKind;
use tally_domain::{Digest, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, versions};
use tally_ports::store::{BundleRow, VetoRow};

pub use cache::load_stored;

/// The state and handles for policy bundles.
pub struct BundleContext {
    pipeline: Arc<Pipeline>,
    shares: Arc<SharesContext>,
    freeze: Arc<FreezeContext>,
    tls: Tls,
    proposals: Proposals,
    loaded: cache::LoadedBundles,
    transfers: transfer::Transfers,
    renewals: renewal::Renewals,
    numbers: numbers::Numbers,
    split: revote::Split,
    started_at: UnixMillis,
}

extends!(BundleContext, pipeline: Pipeline);

impl BundleContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        shares: &Arc<SharesContext>,
        freeze: &Arc<FreezeContext>,
        tls: Tls,
    ) -> Arc<Self> {
        Arc::new(Self {
            pipeline: pipeline.clone(),
            shares: shares.clone(),
            freeze: freeze.clone(),
            tls,
            proposals: Proposals::default(),
            loaded: cache::LoadedBundles::default(),
            transfers: transfer::Transfers::default(),
            renewals: renewal::Renewals::default(),
            numbers: numbers::Numbers::default(),
            split: revote::Split::default(),
            started_at: now(),
        })
    }

    /// The in-memory state of proposed bundles.
    pub fn proposals(&self) -> &Proposals {
        &self.proposals
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BundleState {
    /// The bundle decides requests.
    Active,
    /// The bundle was active, and another has replaced it.
    Replaced,
    /// The bundle is time-locked, so nodes may not vote for it yet.
    TimeLocked,
    /// No time lock remains, so this node may vote for the bundle.
    Ready,
    Vetoed,
    /// Another bundle has replaced this bundle's predecessor.
    Overtaken,
    /// A renewal whose validity period has not started.
    Scheduled,
    /// A renewal that gets no vote while another bundle is pending.
    Held {
        /// The version of the pending bundle.
        by: u64,
    },
    /// A scheduled renewal that has been overtaken.
    Void,
}

/// A bundle that this node knows.
pub struct KnownBundle {
    pub row: BundleRow,
    pub vetoes: Vec<VetoRow>,
    pub state: BundleState,
    /// Whether this node's latest vote for the active bundle's successor is for this bundle.
    pub has_vote: bool,
}

impl BundleState {
    /// The state's name in answers to clients.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Replaced => "replaced",
            Self::TimeLocked => "waiting",
            Self::Ready => "ready",
            Self::Vetoed => "vetoed",
            Self::Overtaken => "overtaken",
            Self::Scheduled => "scheduled",
            Self::Held { .. } => "held",
            Self::Void => "void",
        }
    }

    /// Whether it can still become the active one, or be vetoed.
    pub fn is_open(self) -> bool {
        matches!(self, Self::TimeLocked | Self::Ready | Self::Scheduled | Self::Held { .. })
    }
}

impl KnownBundle {
    /// The part of the bundle's state that is announced to peers.
    pub fn announced_state(&self) -> AnnouncedState {
        AnnouncedState { digest: self.row.bundle.digest, vetoes: self.vetoes.len() }
    }
}

/// All bundles that this node knows, ordered by version.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn all(ctx: &BundleContext) -> Result<Vec<KnownBundle>, Refusal> {
    let active = ctx.bundle();
    let rows = ctx.store.bundles()?;
    // As in the store and the audit, a veto counts by the digest alone.
    let mut vetoes = BTreeMap::<_, Vec<_>>::new();
    for veto in ctx.store.vetoes()? {
        vetoes.entry(veto.bundle.digest).or_default().push(veto);
    }

    let voter = position::Position::load(ctx, &active)?.voter;
    let known = rows.into_iter().map(|row| {
        let bundle_vetoes = vetoes.remove(&row.bundle.digest).unwrap_or_default();
        let has_vote = voter.has_voted_for(row.bundle);
        let is_too_late_to_veto = has_vote && voter.kind == VoteKind::Repeatable;
        let state = derive_state(ctx, &row, if is_too_late_to_veto { &[] } else { &bundle_vetoes }, &active);
        KnownBundle { row, vetoes: bundle_vetoes, state, has_vote }
    });

    let known = renewal::review(ctx, &active, known.collect())?;
    numbers::review(ctx, &active, &known, &vetoes)?;
    Ok(known)
}

fn derive_state(ctx: &BundleContext, row: &BundleRow, vetoes: &[VetoRow], active: &Bundle) -> BundleState {
    // An activation is committed to the store just before the active bundle in memory is replaced.
    let is_being_activated = row.activated.is_some() && row.bundle.version > active.version();
    // A stolen machine must not veto its own removal. The vote checks that the bundle removes this particular machine.
    let is_effective =
        |veto: &VetoRow| !changes_nodes(row) || consents::check_gone(ctx, active.roster(), &veto.vetoed_by).is_err();
    if row.bundle.digest == active.digest() || is_being_activated {
        BundleState::Active
    } else if row.activated.is_some() || row.previous.is_none() {
        BundleState::Replaced
    } else if vetoes.iter().any(is_effective) {
        BundleState::Vetoed
    } else if row.previous != Some(active.digest()) {
        if renewal::was_scheduled(row) { BundleState::Void } else { BundleState::Overtaken }
    } else if is_waiting(row) {
        if renewal::was_scheduled(row) { BundleState::Scheduled } else { BundleState::TimeLocked }
    } else {
        BundleState::Ready
    }
}

/// A membership change is the only kind that is neither restrictive nor time-locked.
fn changes_nodes(row: &BundleRow) -> bool {
    !row.restrictive && row.vote_due_at == row.first_seen
}

/// Whether a bundle's time lock or schedule is running. One that had neither gets none if the clock is set back.
fn is_waiting(row: &BundleRow) -> bool {
    now().max(row.first_seen) < row.vote_due_at
}

/// The lowest version number that is free at this node.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn next_version(ctx: &BundleContext) -> Result<u64, Refusal> {
    Ok(versions::lowest_free(ctx.bundle().version(), ctx.store.bundles()?.iter().map(|row| row.bundle.version)))
}

/// The bundle with a version number.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`, `TAMPERED`.
pub fn by_version(ctx: &BundleContext, version: u64) -> Result<KnownBundle, Refusal> {
    let known = all(ctx)?.into_iter().find(|known| known.row.bundle.version == version);
    known.ok_or_else(|| Refusal::new(Reason::BundleNotFound).with("version", version.to_string()))
}

/// The bundle with this version number and digest, if this node knows it.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn find(ctx: &BundleContext, name: BundleName) -> Result<Option<KnownBundle>, Refusal> {
    Ok(all(ctx)?.into_iter().find(|known| known.row.bundle == name))
}

/// Reads the encoded, signed bundle from the store.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`.
pub fn bytes(ctx: &BundleContext, digest: &Digest) -> Result<Vec<u8>, Refusal> {
    let bytes = ctx.store.bundle(digest)?;
    bytes.ok_or_else(|| Refusal::new(Reason::BundleNotFound).with("digest", digest.to_string()))
}

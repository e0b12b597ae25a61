//! Policy bundles that this node knows: the active one, former ones, and proposed ones with their state. Proposals are
//! in `propose`, votes in `vote`, changes of nodes in `membership`, the exchange with peers in `gossip`.

pub mod consents;
pub mod editions;
pub mod encode;
pub mod gossip;
pub mod leader_bundle;
mod membership;
pub mod propose;
pub mod simulate;
mod state;
pub mod veto;
mod vote;

use crate::clock::now;
use crate::features::freeze::FreezeContext;
use crate::features::shares::SharesContext;
use crate::net::tls::Tls;
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use state::{AnnouncedState, Proposals};
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::{Digest, Reason, Refusal};
use tally_policy::{Bundle, SignedBundle, Trust};
use tally_ports::store::{BundleRow, VetoRow};

/// Maximum size of a signed bundle. It fits into one audit log entry, and allows several lists of 10,000 entries.
pub const BUNDLE_MAX_BYTES: usize = 960 * 1024;

/// The state and handles for policy bundles.
pub struct BundleContext {
    pipeline: Arc<Pipeline>,
    shares: Arc<SharesContext>,
    freeze: Arc<FreezeContext>,
    tls: Tls,
    proposals: Proposals,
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
        })
    }

    /// The in-memory state of proposed bundles.
    pub fn proposals(&self) -> &Proposals {
        &self.proposals
    }
}

/// A bundle's state at this node.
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
    /// A node has vetoed it.
    Vetoed,
    /// Another bundle has replaced this bundle's predecessor.
    Overtaken,
}

/// A bundle that this node knows.
pub struct KnownBundle {
    /// The bundle.
    pub row: BundleRow,
    /// Its vetoes.
    pub vetoes: Vec<VetoRow>,
    /// Its state.
    pub state: BundleState,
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
        }
    }

    /// Whether it can still become the active one, or be vetoed.
    pub fn is_open(self) -> bool {
        matches!(self, Self::TimeLocked | Self::Ready)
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
    let mut vetoes = ctx.store.vetoes()?;
    let known = rows.into_iter().map(|row| {
        let (bundle_vetoes, others) = std::mem::take(&mut vetoes).into_iter().partition(|v| v.bundle == row.bundle);
        vetoes = others;
        let state = derive_state(ctx, &row, &bundle_vetoes, &active);
        KnownBundle { row, vetoes: bundle_vetoes, state }
    });
    Ok(known.collect())
}

fn derive_state(ctx: &BundleContext, row: &BundleRow, vetoes: &[VetoRow], active: &Bundle) -> BundleState {
    // An activation is committed to the store just before the active bundle in memory is replaced.
    let is_being_activated = row.activated.is_some() && row.bundle.version > active.version();
    // A stolen machine must not veto its own removal. A membership change is the only kind that is neither restrictive
    // nor time-locked. The vote checks that it removes this particular machine.
    let changes_nodes = !row.restrictive && row.vote_due_at == row.first_seen;
    let is_effective =
        |veto: &VetoRow| !changes_nodes || consents::check_gone(ctx, active.roster(), &veto.vetoed_by).is_err();
    if row.bundle.digest == active.digest() || is_being_activated {
        BundleState::Active
    } else if row.activated.is_some() || row.previous.is_none() {
        BundleState::Replaced
    } else if vetoes.iter().any(is_effective) {
        BundleState::Vetoed
    } else if row.previous != Some(active.digest()) {
        BundleState::Overtaken
    } else if now() < row.vote_due_at {
        BundleState::TimeLocked
    } else {
        BundleState::Ready
    }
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

/// Loads a stored bundle. Skips the signature check, which was done when the bundle was received.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`, `TAMPERED`.
pub fn load_stored(ctx: &BundleContext, digest: &Digest) -> Result<Arc<Bundle>, Refusal> {
    let active = ctx.bundle();
    let bytes = bytes(ctx, digest)?;
    if let Some(known) = ctx.proposals.successor(ctx.bundle().digest(), Digest::of(&bytes)) {
        return Ok(known);
    }
    let signed = SignedBundle::from_bytes(&bytes).map_err(|_| Reason::Tampered)?;
    let verified = signed.verify(Trust::PreviouslyVerified(*digest), now()).map_err(|_| Reason::Tampered)?;
    if verified.header().cluster == active.header().cluster {
        Ok(Arc::new(verified))
    } else {
        Err(Reason::Tampered.into())
    }
}

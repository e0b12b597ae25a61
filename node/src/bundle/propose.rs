//! Proposes and activates bundles for clients. Also holds each node's own steps: write down a proposed bundle,
//! vote for it, and make it active once a quorum has voted.

use crate::bundle;
use crate::bundle::editions;
use crate::bundle::gossip;
use crate::bundle::{BUNDLE_MAX_BYTES, BundleState, KnownBundle};
use crate::disk::commit;
use crate::node::{Node, now};
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::{BundleEvent, What};
use tally_domain::activation::{BundleCertificate, BundleName, BundleVote, enough};
use tally_domain::boot::Statement;
use tally_domain::ports::store::{BundleWrite, Step, Write};
use tally_domain::reason::Cause;
use tally_domain::{Digest, Quorum, Reason, Refusal};
use tally_policy::{Bundle, OpenError, SignedBundle, Trust, changes, tightened_for_0_1, tightens_only};
use tally_proto::v1;
use tally_signer::veto::Vetoed;

/// Longest description of a bundle's fault: it goes into an error's metadata, of which gRPC accepts 8 KiB.
const DETAIL_MAX_CHARS: usize = 1_000;

/// Sends a bundle to all nodes, and activates it if it need not wait.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose(node: &Arc<Node>, bytes: &[u8]) -> Result<v1::ProposeResponse, Refusal> {
    let name = store_proposal(node, bytes, true).await?;
    let told = gossip::tell_all(node, name).await?;
    let mut answer = v1::ProposeResponse { told: Some(told), ..Default::default() };
    if bundle::find(node, name)?.is_some_and(|known| known.state == BundleState::Ready) {
        // Without a quorum now, the nodes collect votes again in the background.
        if let Err(refusal) = collect(node, name).await {
            tracing::warn!(bundle = %name, reason = refusal.reason.as_str(), "the bundle is not active yet");
            if let Some(&Cause::TooFew { needed, available }) = refusal.cause.as_deref() {
                [answer.votes_needed, answer.votes] = [needed, available].map(|n| n.try_into().unwrap_or_default());
            }
            refusal.reason.as_str().clone_into(&mut answer.reason);
        }
    }
    answer.proposal = Some(proposal(node, name)?);
    Ok(answer)
}

/// Asks all nodes for their votes now, and activates the bundle.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `BUNDLE_WAITS`, `BUNDLE_VETOED`, `BUNDLE_SETTLED`; `PARTICIPANTS` when fewer than a quorum vote.
pub async fn activate(node: &Arc<Node>, version: u64) -> Result<v1::ActivateResponse, Refusal> {
    let known = bundle::of_version(node, version)?;
    if known.state != BundleState::Active {
        collect(node, known.row.bundle).await?;
    }
    Ok(v1::ActivateResponse { proposal: Some(proposal(node, known.row.bundle)?) })
}

/// Writes down a new bundle that may follow the active one, and from when this node votes for it.
///
/// # Errors
/// `OVERSIZED`, `BUNDLE_INVALID`, `BUNDLE_SIGNATURES`, `BUNDLE_EXPIRED`, `BUNDLE_FORKED`, `BUNDLE_DOWNGRADE`, `BUNDLE_CHAIN`,
/// `BUNDLE_ROSTER`, `STORAGE`.
pub async fn learn(node: &Arc<Node>, bytes: &[u8]) -> Result<BundleName, Refusal> {
    store_proposal(node, bytes, false).await
}

/// Like [`learn`]. A bundle that a client has `proposed` is refused while some node cannot read its edition; one that a
/// peer has sent is written down, but gets no vote until then.
async fn store_proposal(node: &Arc<Node>, bytes: &[u8], proposed: bool) -> Result<BundleName, Refusal> {
    if bytes.len() > BUNDLE_MAX_BYTES {
        return Err(Refusal::new(Reason::Oversized).with("limit", BUNDLE_MAX_BYTES.to_string()));
    }
    let signed = SignedBundle::from_bytes(bytes).map_err(|e| refusal(&e))?;
    let name = BundleName { version: signed.header().version, digest: signed.digest() };
    let _learning = node.bundles.learning().await;
    if bundle::find(node, name)?.is_some() {
        return Ok(name);
    }
    let active = node.bundle();
    if active.header().validity.is_none() {
        let detail = "the active bundle is a directory, which nothing follows; begin with a signed one";
        return Err(Refusal::new(Reason::BundleChain).with("detail", detail));
    }
    let opened = match opened(node, signed, &active).await {
        Err(forked) if forked.reason == Reason::BundleForked => return Err(note_fork(node, bytes, name, forked).await),
        opened => opened?,
    };
    opened.check_time(now()).map_err(|e| refusal(&e))?;
    check_roster(&active, &opened)?;
    if proposed {
        editions::check(node, &active, &opened)?;
    }
    let changes = changes(&active, &opened);
    let tightens = tightens_only(&changes) && (tightened_for_0_1(&changes) || editions::quorum_is_newer(node, &active));
    let at = now();
    let due = if tightens { at } else { at.plus(delay_ms(node, &active)) };
    let (envelope, previous) = (bytes.to_vec(), active.digest());
    let leaf = node.leaf(What::Bundle(BundleEvent::Seen { envelope: envelope.clone(), tightens }));
    let write = BundleWrite::Propose { bundle: name, previous, envelope, tightens, at, due };
    match commit(node, Step { writes: vec![Write::Bundle(write)], leaves: vec![leaf] }).await {
        Err(forked) if forked.reason == Reason::BundleForked => Err(note_fork(node, bytes, name, forked).await),
        outcome => {
            tracing::warn!(bundle = %name, tightens, due = due.0, "a new policy bundle is seen");
            outcome.map(|()| name)
        }
    }
}

/// How long a bundle that loosens rules waits at this node. Only a development configuration can shorten the active
/// bundle's delay.
fn delay_ms(node: &Node, active: &Bundle) -> u64 {
    let most = node.config.policy.as_ref().and_then(|policy| policy.delay_max.as_ref());
    let delay = active.header().loosening_delay_ms;
    most.map_or(delay, |most| delay.min(most.ms))
}

/// Opens a bundle and checks that the active one's admins have signed it as the successor. Its validity period is not
/// checked. Loading a bundle checks every rule, so it runs on a blocking thread, and once for each bundle.
async fn opened(node: &Arc<Node>, signed: SignedBundle, active: &Arc<Bundle>) -> Result<Arc<Bundle>, Refusal> {
    let envelope = Digest::of(&signed.to_bytes());
    if let Some(known) = node.bundles.follower(envelope) {
        return Ok(known);
    }
    let after = active.clone();
    let work = tokio::task::spawn_blocking(move || signed.open(Trust::Voted(&after), now()));
    let opened = work.await.map_err(|_| Refusal::from(Reason::Bug))?.map_err(|e| refusal(&e))?;
    let opened = Arc::new(opened);
    node.bundles.note_follower(active.digest(), envelope, opened.clone());
    Ok(opened)
}

/// Logs a fork, once, as evidence: the admins have signed two bundles with one version number.
async fn note_fork(node: &Arc<Node>, bytes: &[u8], name: BundleName, refusal: Refusal) -> Refusal {
    if node.bundles.is_new_fork(name.digest) {
        tracing::error!(bundle = %name, "the admins have signed another bundle of this number");
        let leaf = node.leaf(What::Bundle(BundleEvent::Forked { envelope: bytes.to_vec() }));
        if let Err(storage) = commit(node, Step { writes: Vec::new(), leaves: vec![leaf] }).await {
            return storage;
        }
    }
    let refusal = refusal.with("version", name.version.to_string()).with("theirs", name.digest.to_string());
    match bundle::of_version(node, name.version) {
        Ok(ours) => refusal.with("ours", ours.row.bundle.digest.to_string()),
        Err(_) => refusal,
    }
}

/// Refuses a bundle that changes the nodes: their links and certificates come from the roster with which a node starts.
fn check_roster(active: &Bundle, next: &Bundle) -> Result<(), Refusal> {
    let (old, new) = (active.roster(), next.roster());
    if (&old.nodes, old.tolerance) == (&new.nodes, new.tolerance) { Ok(()) } else { Err(Reason::BundleRoster.into()) }
}

/// Votes for a bundle whose wait is over. The vote is on the disk before it is returned.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `BUNDLE_WAITS`, `BUNDLE_VETOED`, `BUNDLE_SETTLED`, `BUNDLE_EDITION`, and as [`learn`].
pub async fn vote(node: &Arc<Node>, name: BundleName) -> Result<Statement, Refusal> {
    let _learning = node.bundles.learning().await;
    let active = node.bundle();
    let known = bundle::find(node, name)?.ok_or(Reason::BundleNotFound)?;
    // Repeat the vote even if the bundle is active by now: the asking node may not know that.
    if let Some(voted) = known.row.vote.as_deref() {
        return Statement::decode(voted).map_err(|_| Reason::Tampered.into());
    }
    may_vote(&known)?;
    // Check again: the active bundle or the time may have changed since the bundle was written down.
    let signed = SignedBundle::from_bytes(&bundle::bytes(node, &name.digest)?).map_err(|_| Reason::Tampered)?;
    let next = opened(node, signed, &active).await?;
    next.check_time(now()).map_err(|e| refusal(&e))?;
    editions::check(node, &active, &next)?;
    let vote = BundleVote { cluster: node.boot.cluster.clone(), previous: active.digest(), bundle: name };
    let statement = vote.sign(node.boot.key(), node.boot.cert());
    let write = BundleWrite::Vote { previous: vote.previous, bundle: name, statement: statement.encode_to_vec() };
    let leaf = node.leaf(What::Bundle(BundleEvent::Voted { statement: statement.clone() }));
    commit(node, Step { writes: vec![Write::Bundle(write)], leaves: vec![leaf] }).await?;
    Ok(statement)
}

fn may_vote(known: &KnownBundle) -> Result<(), Refusal> {
    match known.state {
        BundleState::Ready => Ok(()),
        BundleState::Waiting => Err(Refusal::new(Reason::BundleWaits).with("due_ms", known.row.due.0.to_string())),
        BundleState::Vetoed => {
            let by: Vec<_> = known.vetoes.iter().map(|v| v.by.as_str()).collect();
            Err(Refusal::new(Reason::BundleVetoed).with("vetoed_by", by.join(",")))
        }
        state @ (BundleState::Active | BundleState::Replaced | BundleState::Overtaken) => {
            Err(Refusal::new(Reason::BundleSettled).with("state", state.as_str()))
        }
    }
}

/// Collects votes, this node's first, and activates the bundle when there are enough.
///
/// # Errors
/// As [`vote`]; `PARTICIPANTS`.
pub async fn collect(node: &Arc<Node>, name: BundleName) -> Result<(), Refusal> {
    let outcome = collected(node, name).await;
    // Another node may have been faster.
    match bundle::find(node, name)?.map(|known| known.state) {
        Some(BundleState::Active) => Ok(()),
        _ => outcome,
    }
}

async fn collected(node: &Arc<Node>, name: BundleName) -> Result<(), Refusal> {
    let bundle = node.bundle();
    let own = vote(node, name).await?;
    let wanted = BundleVote { cluster: node.boot.cluster.clone(), previous: bundle.digest(), bundle: name };
    let roster = bundle.roster();
    let mut votes = std::collections::BTreeMap::from([(node.name().clone(), own)]);
    for (peer, statement) in gossip::ask_all(node, name).await? {
        if BundleVote::open(&statement, roster).is_ok_and(|(by, vote)| by == peer && vote == wanted) {
            votes.insert(peer, statement);
        }
    }
    let voters = votes.keys().cloned().collect();
    if !enough(&voters, roster) {
        let too_few = Cause::TooFew { needed: Quorum::of(roster).votes(), available: votes.len() };
        return Err(Refusal::new(Reason::Participants).because(too_few));
    }
    let certificate = BundleCertificate { votes: votes.into_values().collect() };
    activate_certified(node, &bundle::bytes(node, &name.digest)?, &certificate).await?;
    gossip::tell_all(node, name).await.map(drop)
}

/// Makes a bundle active by the certificate of a quorum's votes; gives whether that is news.
///
/// # Errors
/// `PROTOCOL_VIOLATION` when the certificate or the bundle is not valid, `BUNDLE_CHAIN` when the bundle follows another
/// than the active one, `STORAGE`.
pub async fn activate_certified(
    node: &Arc<Node>,
    bytes: &[u8],
    certificate: &BundleCertificate,
) -> Result<bool, Refusal> {
    let bad = || Refusal::new(Reason::ProtocolViolation).with("round", "bundle");
    let _learning = node.bundles.learning().await;
    let active = node.bundle();
    let vote = certificate.open(active.roster()).map_err(|_| bad())?;
    let (name, previous) = (vote.bundle, active.digest());
    if bundle::find(node, name)?.is_some_and(|known| known.row.activated.is_some()) {
        return Ok(false);
    }
    if vote.previous != previous {
        return Err(Reason::BundleChain.into());
    }
    let signed = SignedBundle::from_bytes(bytes).map_err(|_| bad())?;
    let next = opened(node, signed, &active).await.map_err(|_| bad())?;
    if (next.version(), next.digest()) != (name.version, name.digest) {
        return Err(bad());
    }
    check_roster(&active, &next)?;
    let seen = bundle::find(node, name)?.is_some();
    let envelope = if seen { Vec::new() } else { bytes.to_vec() };
    let leaf = node.leaf(What::Bundle(BundleEvent::Activated { certificate: certificate.clone(), envelope }));
    let write = BundleWrite::Activate {
        bundle: name,
        previous,
        envelope: bytes.to_vec(),
        certificate: certificate.encode_to_vec(),
        at: now(),
    };
    commit(node, Step { writes: vec![Write::Bundle(write)], leaves: vec![leaf] }).await?;
    tracing::warn!(bundle = %name, "a new policy bundle is active");
    node.bundles.swap(next);
    Ok(true)
}

/// Writes down a veto that any node of the roster has signed, whichever peer has sent it; gives whether it is news.
///
/// # Errors
/// `PROTOCOL_VIOLATION`, `STORAGE`.
pub async fn learn_veto(node: &Arc<Node>, name: BundleName, statement: Statement) -> Result<bool, Refusal> {
    let bad = || Refusal::new(Reason::ProtocolViolation).with("round", "veto");
    let (by, veto) =
        tally_domain::activation::BundleVeto::open(&statement, node.bundle().roster()).map_err(|_| bad())?;
    if veto.bundle != name {
        return Err(bad());
    }
    let _learning = node.bundles.learning().await;
    if bundle::find(node, name)?.is_some_and(|known| known.vetoes.iter().any(|v| v.by == by)) {
        return Ok(false);
    }
    let vetoed = Vetoed { by, veto, statement };
    commit(node, vetoed.step(&node.boot, now())).await?;
    tracing::warn!(bundle = %name, by = %vetoed.by, "the bundle is vetoed");
    Ok(true)
}

/// A bundle's state at this node, for clients.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`.
pub fn proposal(node: &Node, name: BundleName) -> Result<v1::Proposal, Refusal> {
    let known = bundle::find(node, name)?.ok_or(Reason::BundleNotFound)?;
    Ok(bundle::encode::proposal_out(node, &known))
}

/// The refusal for a bundle that cannot be opened.
pub fn refusal(e: &OpenError) -> Refusal {
    let reason = match e {
        OpenError::Oversized { .. } => Reason::Oversized,
        OpenError::Signature { .. } | OpenError::TooFewSignatures { .. } | OpenError::NoAdmins => {
            Reason::BundleSignatures
        }
        OpenError::Expired { .. } | OpenError::NotYetValid { .. } => Reason::BundleExpired,
        OpenError::Forked { .. } => Reason::BundleForked,
        OpenError::Downgraded { .. } => Reason::BundleDowngrade,
        OpenError::Known => Reason::BundleSettled,
        OpenError::BrokenChain { .. } | OpenError::OtherCluster { .. } | OpenError::OtherDigest { .. } => {
            Reason::BundleChain
        }
        _ => Reason::BundleInvalid,
    };
    Refusal::new(reason).with("detail", e.to_string().chars().take(DETAIL_MAX_CHARS).collect::<String>())
}

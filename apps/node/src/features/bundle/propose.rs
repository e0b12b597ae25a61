//! Proposes and activates bundles for clients. Also contains each node's local steps: storing a proposed bundle, and
//! activating it once a quorum has voted.

use crate::clock::now;
use crate::features::bundle::collect::collect;
use crate::features::bundle::query::NODE_SEPARATOR;
use crate::features::bundle::{self, BundleContext, BundleState, editions, membership, numbers, revote};
use crate::state::disk::commit;
use crate::telemetry::causes::log_cause;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::{BundleEvent, EventBody};
use tally_domain::activation::rounds::VoteKind;
use tally_domain::activation::{BundleCertificate, BundleName};
use tally_domain::reason::Cause;
use tally_domain::{Digest, Reason, Refusal};
use tally_policy::{Bundle, BundleVerifyError, SignedBundle, Trust, changes, is_restrictive, was_restrictive_in_0_1};
use tally_ports::store::{BundleWrite, Write, WriteBatch};
use tally_proto::v1;

pub use tally_policy::refusal;

/// Where a proposed bundle comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// Its bundle is refused while any node does not support the bundle's edition.
    Client,
    /// Its bundle is stored then, but gets no vote.
    Peer,
    /// A peer with a proof that a quorum was ready for this bundle. Nodes that have voted may need this one to finish,
    /// so the bundle is stored even if it has expired.
    Quorum { bundle: BundleName, kind: VoteKind },
}

/// Sends a bundle to all nodes, and activates it if it is not time-locked.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose(ctx: &Arc<BundleContext>, bytes: &[u8]) -> Result<v1::ProposeResponse, Refusal> {
    let name = store(ctx, bytes, Source::Client).await?;
    let acks = bundle::transfer::announce(ctx, name, bytes.len()).await?;
    let mut response = v1::ProposeResponse { told: Some(acks), ..Default::default() };
    if bundle::find(ctx, name)?.is_some_and(|known| known.state == BundleState::Ready) {
        // Without a quorum now, the nodes collect votes again in the background.
        if let Err(refusal) = collect(ctx, name).await {
            tracing::warn!(bundle = %name, reason = refusal.reason.as_str(), "the bundle is not active yet");
            if let Some(&Cause::TooFew { needed, available }) = refusal.cause.as_deref() {
                [response.votes_needed, response.votes] = [needed, available].map(|n| n.try_into().unwrap_or_default());
            }
            let waits_for = refusal.metadata.get("waits_for").or(refusal.metadata.get("detail"));
            response.waits_for = waits_for.iter().flat_map(|all| all.split(NODE_SEPARATOR)).map(Into::into).collect();
            refusal.reason.as_str().clone_into(&mut response.reason);
        }
    }
    response.proposal = Some(proposal(ctx, name)?);
    Ok(response)
}

/// Asks all nodes for their votes now, and activates the bundle.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `BUNDLE_WAITS`, `BUNDLE_VETOED`, `BUNDLE_SETTLED`; `PARTICIPANTS` when fewer than a quorum vote.
pub async fn activate(ctx: &Arc<BundleContext>, version: u64) -> Result<v1::ActivateResponse, Refusal> {
    let known = bundle::by_version(ctx, version)?;
    if known.state != BundleState::Active
        && let Err(error) = collect(ctx, known.row.bundle).await
    {
        // A bundle with a vote is finished even after its expiry, so the reason may not show that.
        let has_expired = known.state == BundleState::Ready && !super::renewal::is_pending(ctx, &known)?;
        return Err(if has_expired {
            error.with("expired", "only a vote that has already begun is finished")
        } else {
            error
        });
    }
    Ok(v1::ActivateResponse { proposal: Some(proposal(ctx, known.row.bundle)?) })
}

/// Stores a valid successor of the active bundle, with the earliest time at which this node votes for it.
///
/// # Errors
/// `OVERSIZED`, `BUNDLE_INVALID`, `BUNDLE_SIGNATURES`, `BUNDLE_EXPIRED`, `BUNDLE_FORKED`, `BUNDLE_DOWNGRADE`,
/// `BUNDLE_CHAIN`, `BUNDLE_ROSTER`, `STORAGE`.
pub(super) async fn store(ctx: &Arc<BundleContext>, bytes: &[u8], source: Source) -> Result<BundleName, Refusal> {
    check_size(bytes, &ctx.bundle())?;
    let signed = SignedBundle::from_bytes(bytes).map_err(|e| refusal(&e))?;
    let name = BundleName { version: signed.header().version, digest: signed.digest() };
    let _lock = ctx.proposals.write_lock().await;
    if bundle::find(ctx, name)?.is_some() {
        return Ok(name);
    }
    let active = ctx.bundle();
    if active.header().validity.is_none() {
        let detail = "the active bundle was loaded from a directory and cannot have a successor; start the cluster \
             with a signed bundle";
        return Err(Refusal::new(Reason::BundleChain).with("detail", detail));
    }
    let next_bundle = match verify_successor(ctx, signed.clone(), &active).await {
        Err(forked) if forked.reason == Reason::BundleForked => return Err(log_fork(ctx, bytes, name, forked).await),
        next_bundle => next_bundle?,
    };
    let is_proven = matches!(source, Source::Quorum { bundle, .. } if bundle == name);
    let scheduled_start = match tally_policy::renewal::check_start(&active, &signed, now()) {
        Err(BundleVerifyError::Expired { .. }) if is_proven => None,
        start => start.map_err(|e| refusal(&e))?,
    };
    check_size(bytes, &next_bundle)?;
    let change = membership::change(&active, &next_bundle)?;
    if source == Source::Client {
        editions::check(ctx, &active, next_bundle.edition(), &bundle::consents::declared_gone(ctx, active.roster()))?;
        membership::check(ctx, &active, &next_bundle, &change, &change.removed)?;
    }
    let changes = changes(&active, &next_bundle);
    let is_restrictive = is_restrictive(&changes)
        && (was_restrictive_in_0_1(&changes) || editions::quorum_is_newer_than_0_1(ctx, &active));
    let at = now();
    // A membership change needs the operators' consent instead of a time lock.
    let due = if is_restrictive || !change.is_empty() { at } else { at.plus(delay_ms(ctx, &active)) };
    let due = scheduled_start.map_or(due, |start| start.max(due));
    let envelope = bytes.to_vec();
    let previous = active.digest();
    let entry =
        ctx.log_entry(EventBody::Bundle(BundleEvent::Seen { envelope: envelope.clone(), restrictive: is_restrictive }));
    let write =
        BundleWrite::Propose { bundle: name, previous, envelope, restrictive: is_restrictive, at, vote_due_at: due };
    // A quorum has stored this bundle, so another with its version can never get a proof.
    let displaces_fork = source == Source::Quorum { bundle: name, kind: VoteKind::Repeatable };
    let discard = displaces_fork.then_some(BundleWrite::Discard { version: name.version });
    let writes = discard.into_iter().chain([write]).map(Write::Bundle).collect();
    match commit(ctx, WriteBatch { writes, log_entries: vec![entry] }).await {
        Err(forked) if forked.reason == Reason::BundleForked => {
            // A client's bundle is refused, and may be stored nowhere.
            if source != Source::Client {
                numbers::note_twin(ctx, &next_bundle);
            }
            Err(log_fork(ctx, bytes, name, forked).await)
        }
        outcome => {
            tracing::warn!(bundle = %name, tightens = is_restrictive, due = due.0, "a new policy bundle was proposed");
            outcome.map(|()| name)
        }
    }
}

/// Checks an encoded bundle against the size limit of a bundle's edition.
///
/// # Errors
/// `OVERSIZED`.
pub fn check_size(bytes: &[u8], under: &Bundle) -> Result<(), Refusal> {
    let limit = tally_policy::signed_bundle_max_bytes(under.edition());
    tally_policy::check_bundle_size(bytes.len(), under.edition())
        .map_err(|e| refusal(&e).with("limit", limit.to_string()))
}

/// The time lock for a permissive change on this node. Only a development configuration can shorten the active bundle's
/// delay.
fn delay_ms(ctx: &BundleContext, active: &Bundle) -> u64 {
    let max = ctx.config.policy.as_ref().and_then(|policy| policy.delay_max.as_ref());
    let delay = active.header().time_lock_ms;
    max.map_or(delay, |max| delay.min(max.ms))
}

/// Loads a bundle and checks that the active bundle's admins have signed it as the successor. Its validity period is
/// not checked. Loading a bundle checks every rule, so it runs on a blocking thread, and once for each bundle.
pub(super) async fn verify_successor(
    ctx: &Arc<BundleContext>,
    signed: SignedBundle,
    active: &Arc<Bundle>,
) -> Result<Arc<Bundle>, Refusal> {
    let envelope = Digest::of(&signed.to_bytes());
    if let Some(cached) = ctx.proposals.successor(ctx.bundle().digest(), envelope) {
        return Ok(cached);
    }
    let predecessor = active.clone();
    let work = tokio::task::spawn_blocking(move || {
        signed.verify(Trust::CertifiedSuccessorOf(&predecessor), now()).inspect(Bundle::prepare_for_decisions)
    });
    let next_bundle = work.await.map_err(|_| Refusal::from(Reason::Bug))?.map_err(|e| refusal(&e))?;
    let next_bundle = Arc::new(next_bundle);
    ctx.loaded.share(&next_bundle);
    ctx.proposals.cache_successor(active.digest(), envelope, next_bundle.clone());
    Ok(next_bundle)
}

/// Logs a fork, once, as evidence: the admins have signed two bundles with one version number.
async fn log_fork(ctx: &Arc<BundleContext>, bytes: &[u8], name: BundleName, refusal: Refusal) -> Refusal {
    if ctx.proposals.is_new_fork(name.digest) {
        tracing::error!(bundle = %name, "the admins have signed two different bundles with this version");
        let entry = ctx.log_entry(EventBody::Bundle(BundleEvent::Forked { envelope: bytes.to_vec() }));
        if let Err(storage) = commit(ctx, WriteBatch { writes: Vec::new(), log_entries: vec![entry] }).await {
            return storage;
        }
    }
    let refusal = refusal.with("version", name.version.to_string()).with("theirs", name.digest.to_string());
    let refusal = match bundle::next_version(ctx) {
        Ok(next) => refusal.with("next_version", next.to_string()),
        Err(_) => refusal,
    };
    match bundle::by_version(ctx, name.version) {
        Ok(local_bundle) => refusal.with("ours", local_bundle.row.bundle.digest.to_string()),
        Err(_) => refusal,
    }
}

/// Activates a bundle on the basis of a quorum certificate. Returns whether it was newly activated.
///
/// # Errors
/// `PROTOCOL_VIOLATION` when the certificate or the bundle is invalid; `BUNDLE_CHAIN` when the bundle's predecessor is
/// not the active one; `STORAGE`.
pub async fn activate_certified(
    ctx: &Arc<BundleContext>,
    bytes: &[u8],
    certificate: &BundleCertificate,
) -> Result<bool, Refusal> {
    let protocol_violation = || Refusal::new(Reason::ProtocolViolation).with("round", "bundle");
    let _lock = ctx.proposals.write_lock().await;
    let active = ctx.bundle();
    // Try earlier rosters too. An already active bundle may have replaced the voters that certified it.
    let vote = active
        .roster()
        .verify_with_history(|past_roster| certificate.verify(past_roster))
        .map_err(|_| protocol_violation())?;
    let name = vote.bundle;
    let previous = active.digest();
    if bundle::find(ctx, name)?.is_some_and(|known| known.row.activated.is_some() || known.row.previous.is_none()) {
        return Ok(false);
    }
    if vote.previous != previous {
        return Err(Reason::BundleChain.into());
    }
    certificate.verify(active.roster()).map_err(|_| protocol_violation())?;
    revote::check_certificate(ctx, &active, certificate, &vote)?;
    let signed = SignedBundle::from_bytes(bytes).map_err(|_| protocol_violation())?;
    let next = verify_successor(ctx, signed, &active).await.map_err(|refusal| {
        let cause = refusal.metadata.get("detail").map_or(refusal.reason.as_str(), String::as_str);
        log_cause("cannot load a certified bundle", &cause);
        protocol_violation()
    })?;
    if (next.version(), next.digest()) != (name.version, name.digest) {
        return Err(protocol_violation());
    }
    let change = membership::change(&active, &next)?;
    if !change.removed.is_subset(&vote.excluded) {
        return Err(protocol_violation());
    }
    let is_stored = bundle::find(ctx, name)?.is_some();
    let envelope = if is_stored { Vec::new() } else { bytes.to_vec() };
    let entry = ctx.log_entry(EventBody::Bundle(BundleEvent::Activated { certificate: certificate.clone(), envelope }));
    let write = BundleWrite::Activate {
        bundle: name,
        previous,
        envelope: bytes.to_vec(),
        certificate: certificate.encode_to_vec(),
        at: now(),
    };
    let batch = WriteBatch { writes: vec![Write::Bundle(write)], log_entries: vec![entry] };
    // Run in a separate task, because disk and memory must agree even if the caller disconnects.
    let ctx = ctx.clone();
    let work = tokio::spawn(async move {
        if !change.is_empty() {
            return membership::activate(&ctx, next, &change, batch).await;
        }
        commit(&ctx, batch).await?;
        ctx.set_bundle(next);
        Ok(())
    });
    work.await.map_err(|_| Reason::Bug)??;
    tracing::warn!(bundle = %name, "a new policy bundle is active");
    Ok(true)
}

/// A bundle's state at this node, for clients.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`.
pub fn proposal(ctx: &BundleContext, name: BundleName) -> Result<v1::Proposal, Refusal> {
    let known = bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?;
    Ok(bundle::encode::proposal_to_proto(ctx, &known))
}

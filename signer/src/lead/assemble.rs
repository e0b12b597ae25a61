//! Chooses the signer set S: picks peers, proposes to them, and dismisses those that agreed if another one refuses.

use super::attempt::AttemptError;
use super::partitions::collides_with_early_vote;
use super::{LeaderHost, is_ready};
use crate::checks;
use crate::host::SessionKey;
use crate::member::{Proposal, ProposalResponse, ProposedPresignature};
use crate::presign_pool::PoolScope;
use crate::reservations::BudgetSearch;
use crate::session::{Members, SessionError};
use crate::sign_permit::Permit;
use futures_util::future::join;
use rand_core::Rng as _;
use std::collections::BTreeSet;
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyRecord;
use tally_domain::reason::Cause;
use tally_domain::{Attempt, NodeName, Reason, Refusal, Reservations, SignerSet};
use tally_mpc::Presigned;

/// Peers to leave out, or to ask last, for the rest of this call.
#[derive(Default)]
pub(super) struct Exclusions {
    /// Peers that were blamed for a failed attempt, or that refused.
    pub(super) excluded: BTreeSet<NodeName>,
    /// Peers that took part in a failed attempt with no identified culprit. They are asked last.
    suspects: BTreeSet<NodeName>,
    /// The first storage error reported by a peer.
    storage_error: Option<Refusal>,
}

impl Exclusions {
    /// Remembers a peer's error if it is a storage failure.
    pub(super) fn note_refusal(&mut self, refusal: &Refusal) {
        if refusal.reason == Reason::Storage {
            self.storage_error.get_or_insert_with(|| refusal.clone());
        }
    }

    /// Chooses the error for the client. If signers or attempts have run out and a peer's store has failed, returns
    /// that failure, whichever peer was tried last. It tells the operator what to repair.
    pub(super) fn client_error(&mut self, refusal: Refusal) -> Refusal {
        let has_run_out = matches!(refusal.reason, Reason::Signers | Reason::SessionAborted);
        self.storage_error.take().filter(|_| has_run_out).unwrap_or(refusal)
    }

    /// Marks the members of a failed attempt with no identified culprit as suspects, to be asked last.
    pub(super) fn mark_suspects(&mut self, members: &[NodeName]) {
        self.suspects.extend(members.iter().cloned());
    }
}

/// The peers to ask, best first. Culprits and banned, blocked or fenced peers are left out; suspects and nodes in state
/// sync come last.
fn candidates(
    host: &impl LeaderHost,
    record: &KeyRecord,
    exclusions: &Exclusions,
    peers_needed: usize,
) -> Vec<NodeName> {
    let mut peers = host.peers();
    peers.retain(|p| {
        let is_excluded = exclusions.excluded.contains(p) || host.is_banned(&record.name, p) || host.is_fenced(p);
        record.party(p).is_some() && !is_excluded && checks::check_not_blocked(host, record, p).is_ok()
    });
    peers.sort_by_key(|p| (host.is_syncing(p), exclusions.suspects.contains(p)));
    peers.truncate(peers_needed);
    peers
}

/// Takes a stored presignature whose peers are all ready and neither excluded nor suspect. Returns it with those peers.
fn take_pooled_presignature(
    host: &impl LeaderHost,
    permit: &Permit,
    exclusions: &Exclusions,
) -> Option<(Presigned, Vec<NodeName>)> {
    let record = permit.subject().record();
    let usable = |peer: &NodeName| {
        !exclusions.excluded.contains(peer) && !exclusions.suspects.contains(peer) && is_ready(host, &record.name, peer)
    };
    let engine = host.bundle().ecdsa_engine();
    (permit.subject().jobs().count() == 1).then(|| host.pool().take_as_leader(record, engine, host.now(), usable))?
}

/// The attempt's number, and signers' promises never to release a partial signature in the earlier attempts.
pub(super) struct AttemptParams<'a> {
    pub(super) attempt: Attempt,
    pub(super) abandonments: &'a [SignedMessage],
}

/// The signer set S, every member of which has agreed to take part.
pub(super) struct AssembledSigners<Seat> {
    pub(super) inbox: Seat,
    pub(super) members: Members,
    pub(super) signers: SignerSet,
    /// The presignature that all have taken from their pools, if there is one.
    pub(super) presigned: Option<Presigned>,
}

/// Finds t - 1 peers that admit the request and will take part. Conflicting reservations that peers report go into
/// `budget_search`, the search for free ranges of the limit buckets.
pub(super) async fn assemble<H: LeaderHost>(
    host: &H,
    permit: &Permit,
    reservations: Option<&Reservations>,
    attempt: &AttemptParams<'_>,
    exclusions: &mut Exclusions,
    budget_search: &mut BudgetSearch,
) -> Result<AssembledSigners<H::Inbox>, AttemptError> {
    let record = permit.subject().record();
    let peers_needed = usize::from(record.threshold.t()) - 1;
    let mut peer_error: Option<Refusal> = None;
    // If too few signers are left because one is blocked after interrupted checks (see `crate::checks`), the client
    // must be told that a refresh helps.
    let refusal_detail = |refusal: &Refusal| refusal.metadata.get("detail").cloned();
    let mut detail = None;

    loop {
        let (presigned, peers) = take_pooled_presignature(host, permit, exclusions).unzip();
        let peers = peers.unwrap_or_else(|| candidates(host, record, exclusions, peers_needed));
        if peers.len() < peers_needed {
            let refusal = peer_error.filter(|r| r.reason != Reason::Signers).unwrap_or_else(|| {
                let too_few = Cause::TooFew { needed: peers_needed + 1, available: peers.len() + 1 };
                let local_detail = record
                    .participants
                    .iter()
                    .find_map(|p| refusal_detail(&checks::check_not_blocked(host, record, p).err()?));
                let refusal = Refusal::new(Reason::Signers).with_cause(too_few);
                local_detail.or(detail).into_iter().fold(refusal, |refusal, text| refusal.with("detail", text))
            });
            return Err(AttemptError::Refused(refusal));
        }

        let (members, signers) = signer_set(record, host.name(), &peers)?;
        let mut session = SessionKey::default();
        host.rng().fill_bytes(&mut session);
        let inbox = host.open_inbox(session, &members)?;
        let proposal = Proposal {
            session,
            attempt: attempt.attempt,
            signers: signers.to_bytes(),
            reservations: reservations.map(Reservations::to_bytes).unwrap_or_default(),
            abandonments: attempt.abandonments.to_vec(),
            pooled_presignature: presigned.as_ref().map(|presigned| ProposedPresignature {
                presignature: presigned.binding(),
                direct_signing_offer: None,
            }),
        };

        let check = collides_with_early_vote(host, permit, reservations, &peers);
        let (responses, collides) = join(host.propose(&peers, permit, &proposal), check).await;
        let gives_way = collides && budget_search.give_way();
        if !gives_way && responses.iter().all(|response| matches!(response, Ok(ProposalResponse::Joined(())))) {
            return Ok(AssembledSigners { inbox, members, signers, presigned });
        }

        let responses = peers.into_iter().zip(responses).collect();
        let refusals = call_off(host, record, (&proposal, &members), responses, exclusions, budget_search)?;
        if gives_way {
            // The other leader is about to ask for this node's vote. After a pause, the search avoids its ranges.
            return Err(AttemptError::Refused(Reason::Contention.into()));
        }

        detail = detail.or_else(|| refusals.iter().find_map(|(_, refusal)| refusal_detail(refusal)));
        exclude_peers(refusals, exclusions, &mut peer_error)?;
    }
}

/// Dismisses the peers that have joined a session that does not take place, and returns the refusals of the others.
/// Fails if a peer has the result or reports conflicting reservations.
fn call_off(
    host: &impl LeaderHost,
    record: &KeyRecord,
    (proposal, members): (&Proposal, &Members),
    responses: Vec<(NodeName, Result<ProposalResponse, Refusal>)>,
    exclusions: &mut Exclusions,
    budget_search: &mut BudgetSearch,
) -> Result<Vec<(NodeName, Refusal)>, AttemptError> {
    let mut refusals = Vec::new();
    let mut stored_result = None;
    let mut has_conflict = false;

    for (peer, response) in responses {
        match response {
            Ok(ProposalResponse::Joined(())) => {
                host.send(&peer, &record.name, proposal.session, members.me(), SessionError::dismissal());
            }
            Ok(ProposalResponse::Completed(result)) => stored_result = Some(result),
            Ok(ProposalResponse::Conflict(conflicts)) => {
                budget_search.note_conflicts(&conflicts);
                has_conflict = true;
            }
            Ok(ProposalResponse::PresignatureMissing) if proposal.pooled_presignature.is_some() => {
                host.pool().clear(&PoolScope::new(record, host.bundle().ecdsa_engine(), host.name(), members));
                exclusions.suspects.insert(peer);
            }
            // The answer does not match the proposal, so treat the peer as unreachable.
            Ok(ProposalResponse::PresignatureMissing | ProposalResponse::Signed(_) | ProposalResponse::Voted(_)) => {
                refusals.push((peer, Reason::Signers.into()));
            }
            Err(refusal) => refusals.push((peer, refusal)),
        }
    }

    match stored_result {
        Some(result) => Err(AttemptError::Completed(result)),
        None if has_conflict => Err(AttemptError::ReservationConflict),
        None => Ok(refusals),
    }
}

/// Excludes peers that cannot take part. A refusal that any other node would give too ends the call.
fn exclude_peers(
    refusals: Vec<(NodeName, Refusal)>,
    exclusions: &mut Exclusions,
    peer_error: &mut Option<Refusal>,
) -> Result<(), AttemptError> {
    for (peer, refusal) in refusals {
        match refusal.reason {
            Reason::InDoubt => return Err(AttemptError::CheckEarlierAttempts),
            reason if reason.is_of_the_node() => {
                exclusions.excluded.insert(peer);
                exclusions.note_refusal(&refusal);
                // For a single peer, `SIGNERS` means that it is unreachable or cannot sign now. Any other reason better
                // explains why there are too few signers.
                if peer_error.as_ref().is_none_or(|r| r.reason == Reason::Signers) {
                    *peer_error = Some(refusal);
                }
            }
            _ => return Err(AttemptError::Refused(refusal)),
        }
    }
    Ok(())
}

/// The signer set of a leader and the peers that it has chosen.
///
/// # Errors
/// `SIGNERS` if the leader has no share of the key; `BUG` unless they are t share-holders.
pub fn signer_set(record: &KeyRecord, leader: &NodeName, peers: &[NodeName]) -> Result<(Members, SignerSet), Refusal> {
    let me = record.party(leader).ok_or(Reason::Signers)?;
    let names = peers.iter().chain([leader]).filter_map(|n| Some((record.party(n)?, n.clone()))).collect();
    let members = Members::new(me, names);
    let parties: Vec<_> = members.pairs().into_iter().map(|(p, _)| p).collect();
    let signers = SignerSet::new(record.threshold, &parties).map_err(|_| Reason::Bug)?;
    Ok((members, signers))
}

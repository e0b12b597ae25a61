//! A node's answers to a leader. It joins a session (`join`), signs without one (`direct`), votes without signing
//! (`vote`), reports its attempts (`report`), says whether a request is signed (`outcome`), or stores a result. It
//! does not trust the leader, and admits each request independently.
//!
//! Every path to a vote first runs `admit_locally`, and checks the leader's reservations against the resulting charges.
//! The vote is on disk before it is sent. [`ballot`](crate::reservations::ballot) says why a signature needs the vote
//! of every member, and [`reservations`](crate::reservations) says why the votes enforce a limit.

mod direct;
mod join;
mod outcome;
mod report;
mod vote;

pub(crate) use direct::record_failure;
pub use direct::{ExchangedPartial, exchange_partials};
pub(crate) use join::read_signer_set;
pub use join::{JoinedSession, Proposal, ProposalResponse, ProposedPresignature, join};
pub use outcome::{Outcome, outcome};
pub(crate) use report::own_reports;
pub use report::{Reports, report};
pub use vote::{PendingVote, VoteOutcome, begin_vote, vote};

use crate::admit;
use crate::boot::BootIdentity;
use crate::host::{Host, KeyWithState};
use crate::intent::VerifiedIntent;
use crate::recovery::proves_abandoned;
use crate::result;
use crate::sign_permit::{Permit, SignRequest};
use tally_domain::boot::SignedMessage;
use tally_domain::roster::{NodeRole, Roster};
use tally_domain::{Attempt, Digest, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::WriteBatch;

/// Refuses operations that need a key share if this node is not a signer. The error names the signers.
///
/// # Errors
/// `NOT_A_SIGNER`.
pub fn check_signer(roster: &Roster, me: &NodeName) -> Result<(), Refusal> {
    if roster.node(me).is_some_and(|own| own.role == NodeRole::Signer) {
        return Ok(());
    }
    let signers: Vec<_> = roster.signers().map(|n| n.name.as_str()).collect();
    Err(Refusal::new(Reason::NotASigner).with("node", me.as_str()).with("signers", signers.join(",")))
}

/// Checks that a peer has the same active bundle: nodes with different rules do not sign together.
///
/// # Errors
/// `BUNDLE_MISMATCH` with both digests.
pub fn check_same_bundle(me: &NodeName, ours: Digest, peer: &NodeName, theirs: &[u8]) -> Result<(), Refusal> {
    if Digest::from_slice(theirs) == Some(ours) {
        return Ok(());
    }
    Err(Refusal::new(Reason::BundleMismatch)
        .with("node", me.as_str())
        .with("peer", peer.as_str())
        .with("ours", ours.to_string())
        .with("theirs", theirs.iter().map(|byte| format!("{byte:02x}")).collect::<String>()))
}

/// Refuses an attempt whose number no honest node reaches.
///
/// # Errors
/// `PARAMETER_RANGE`.
pub fn check_attempt_number(attempt: Attempt) -> Result<(), Refusal> {
    if attempt.is_possible() {
        return Ok(());
    }
    let detail = format!(
        "attempt {} is outside 1 to {}, so a faulty node has used up this request's attempts; cancel the request, and \
         send a new one only if that succeeds",
        attempt.0,
        Attempt::LAST.0
    );
    Err(Refusal::new(Reason::ParameterRange).with("field", "attempt").with("detail", detail))
}

/// Verifies a result that another node announces and adds it to `received`, the write batch that registers the request
/// ID and logs the intent. The signature exists, so neither policy nor a freeze stops this node from storing it.
///
/// # Errors
/// As [`admit::decode_sign_request`] and [`result::check`].
pub fn result_batch(
    mut received: WriteBatch,
    verified: &VerifiedIntent,
    key: Option<KeyWithState>,
    result: &[u8],
    roster: &Roster,
    boot: &BootIdentity,
    now: UnixMillis,
) -> Result<WriteBatch, Refusal> {
    let sign_request =
        admit::decode_sign_request(verified.clone(), key.as_ref().map(|(record, state)| (&**record, *state)))?;
    let completion = result::complete_batch(&sign_request, &result::check(result, &sign_request, roster)?, boot, now);
    received.writes.extend(completion.writes);
    received.log_entries.extend(completion.log_entries);
    Ok(received)
}

/// Decides on a request by this node's own freezes, clock and charges.
pub(crate) fn admit_locally(
    host: &impl Host,
    verified: VerifiedIntent,
    key: Option<&KeyWithState>,
    bundle: &Bundle,
) -> Result<Permit, Refusal> {
    let key = key.map(|(record, state)| (&**record, *state));
    admit::admit_sign(verified, key, &host.freezes(), bundle, host.now(), |sign_request| {
        host.charges(bundle, sign_request)
    })
}

/// Checks that the key's shares are still those that the request was admitted with. A node checks this after
/// registering the request ID. The request IDs that it sends to the new share-holders after an epoch change therefore
/// cover everything that the old shares can sign.
pub(crate) fn check_still_active(host: &impl Host, permit: &Permit) -> Result<(), Refusal> {
    let admitted = permit.subject().record();
    host.key(&admitted.name).map_or(Ok(()), |(active, _)| crate::shares::check_epoch(&active, admitted.epoch))
}

/// Checks that an attempt may follow those that this machine received in state sync. This machine cannot abandon those
/// attempts itself, because the machine that it replaced may have released a partial.
pub(crate) fn check_inherited_attempts(
    host: &impl Host,
    sign_request: &SignRequest,
    attempt: Attempt,
    abandonments: &[SignedMessage],
) -> Result<(), Refusal> {
    let Some(inherited) = host.inherited_request(sign_request.intent())? else { return Ok(()) };
    if inherited.intent != Some(sign_request.verified().digest()) {
        return Err(Reason::RequestIdConflict.into());
    }

    let attempts = Vec::from_iter(inherited.attempts.iter().cloned());
    if inherited.has_used_attempt(attempt)
        || !proves_abandoned(&attempts, attempt, sign_request, abandonments, host.bundle().roster())
    {
        return Err(Refusal::new(Reason::InDoubt)
            .with("detail", "other nodes started signing this request before this machine joined the cluster"));
    }
    Ok(())
}

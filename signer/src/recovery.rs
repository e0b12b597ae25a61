//! Recovery of a request that earlier attempts left unfinished. Among honest nodes, it gets at most one signature.
//!
//! At each member, an attempt ends in one of two mutually exclusive ways. Either the member releases its partial, which
//! is durable and can be resent byte for byte. Or it abandons the attempt with a durable, signed promise never to
//! release. All t partials are needed, so one promise ends an attempt and t partials complete it. While a member is
//! unreachable and no other has promised, the attempt is in doubt and no new one may start (G3, G4 in
//! `docs/internals/requirements.md`).

use crate::intent::VerifiedIntent;
use crate::sign_permit::SignRequest;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::boot::SignedMessage;
use tally_domain::roster::Roster;
use tally_domain::vote::{Abandonment, QuorumCertificate, VoteBody};
use tally_domain::{Attempt, NodeName, Reason, Refusal};
use tally_ports::store::{AttemptRow, AttemptState, RequestRow, RequestState};

/// The request's result, if the stored row with its id has one.
///
/// # Errors
/// `REQUEST_ID_CONFLICT` when the id names another intent.
pub fn stored_result(row: Option<RequestRow>, verified: &VerifiedIntent) -> Result<Option<Vec<u8>>, Refusal> {
    let Some(row) = row else { return Ok(None) };
    if row.reserved_id.intent_digest != verified.digest() {
        // The store checks this again when it registers the request ID.
        return if row.is_reusable_by(&verified.intent().client) {
            Ok(None)
        } else {
            Err(Reason::RequestIdConflict.into())
        };
    }
    match row.state {
        RequestState::Completed(bytes) => Ok(Some(bytes)),
        RequestState::Received | RequestState::Refused(_) => Ok(None),
    }
}

/// One node's report of its part in an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptReport {
    pub node: NodeName,
    /// The content of its vote.
    pub vote: VoteBody,
    /// How it ended there.
    pub outcome: AttemptOutcome,
}

/// How an attempt ended at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// A partial was released under a certificate.
    Released {
        /// Its bytes.
        partial: Vec<u8>,
        /// The quorum certificate that authorized the release.
        certificate: QuorumCertificate,
    },
    /// The node's signed promise never to release its partial signature for this attempt.
    Abandoned(SignedMessage),
}

/// This node's report of an attempt, if it has voted in it and then released or abandoned.
///
/// # Errors
/// `TAMPERED` if the row cannot be decoded.
pub fn own_report(me: &NodeName, row: &AttemptRow) -> Result<Option<AttemptReport>, Refusal> {
    let Some(body) = &row.vote_body else { return Ok(None) };
    let vote = VoteBody::from_bytes(body).map_err(|_| Reason::Tampered)?;
    let outcome = match &row.state {
        AttemptState::Voted(_) => return Ok(None),
        AttemptState::Released { partial, certificate } => AttemptOutcome::Released {
            partial: partial.clone(),
            certificate: QuorumCertificate::decode(certificate.as_slice()).map_err(|_| Reason::Tampered)?,
        },
        AttemptState::Abandoned(bytes) => {
            AttemptOutcome::Abandoned(SignedMessage::decode(bytes.as_slice()).map_err(|_| Reason::Tampered)?)
        }
    };
    Ok(Some(AttemptReport { node: me.clone(), vote, outcome }))
}

/// Whether a peer's report is about its own part in this request, and its signed promise or certificate proves it.
pub fn is_proved(report: &AttemptReport, peer: &NodeName, sign_request: &SignRequest, roster: &Roster) -> bool {
    let vote = &report.vote;
    let intent = sign_request.intent();
    let matches_request = report.node == *peer
        && vote.tenant == intent.tenant
        && vote.request_id == intent.request_id
        && vote.intent_digest == sign_request.verified().digest()
        && vote.attempt.is_possible()
        && vote.signers.contains(peer);
    matches_request
        && match &report.outcome {
            AttemptOutcome::Abandoned(message) => {
                Abandonment::verify(message, roster).is_ok_and(|(signer, abandonment)| {
                    signer == *peer
                        && abandonment.attempt == vote.attempt
                        && abandonment.request_id == vote.request_id
                        && abandonment.tenant == vote.tenant
                })
            }
            AttemptOutcome::Released { certificate, .. } => {
                roster.verify_with_history(|past_roster| certificate.open(past_roster)).as_ref() == Ok(vote)
            }
        }
}

/// The next recovery step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveryAction {
    /// All signers have released: combine the stored partials.
    Combine {
        /// The content of the votes.
        vote: Box<VoteBody>,
        /// The quorum certificate that authorized the releases.
        certificate: QuorumCertificate,
        partials: BTreeMap<NodeName, Vec<u8>>,
    },
    /// No earlier attempt can complete: start this one, with the promises as proof.
    Start {
        attempt: Attempt,
        /// For each earlier attempt, the promise of one of its signers never to release a partial signature.
        abandonments: Vec<SignedMessage>,
    },
    /// An attempt may still complete at nodes that did not answer.
    InDoubt {
        attempt: Attempt,
        /// The nodes that must answer.
        missing: Vec<NodeName>,
    },
}

/// Chooses the next step from the reports of this node and its peers. The caller must have verified every signed
/// message against the roster, and dropped reports that contradict a certificate.
///
/// Two leaders that were unaware of each other may have proposed the same attempt number to two signer sets. At most
/// one set has complete votes. A promise ends the attempt only for a set that includes its author.
pub fn next_action(reports: &[AttemptReport]) -> RecoveryAction {
    let mut attempts: BTreeMap<Attempt, Vec<&AttemptReport>> = BTreeMap::new();
    for report in reports {
        attempts.entry(report.vote.attempt).or_default().push(report);
    }

    // A new attempt may start only if a promise has ended every earlier one (section 10.3 of the specification).
    let mut abandonments: Vec<SignedMessage> = Vec::new();
    let mut last = Attempt(0);
    for (attempt, reports) in attempts {
        last = attempt;
        for (index, report) in reports.iter().enumerate() {
            let vote = &report.vote;
            if reports.iter().take(index).any(|r| r.vote == *vote) {
                continue;
            }
            match find_abandonment(vote, &reports) {
                Some(message) if abandonments.contains(message) => {}
                Some(message) => abandonments.push(message.clone()),
                None => return combine_or_in_doubt(vote, &reports),
            }
        }
    }

    RecoveryAction::Start { attempt: Attempt(last.0.saturating_add(1)), abandonments }
}

/// Like [`next_action`], but leaves out the `uncombinable` attempts, whose stored partials make no signature.
pub fn next_action_without(mut reports: Vec<AttemptReport>, uncombinable: &BTreeSet<Attempt>) -> RecoveryAction {
    let last_attempt = reports.iter().map(|r| r.vote.attempt).max();
    reports.retain(|r| !uncombinable.contains(&r.vote.attempt));
    match (next_action(&reports), last_attempt) {
        // The numbers of uncombinable attempts cannot be reused either.
        (RecoveryAction::Start { attempt, abandonments }, Some(last)) if attempt <= last => {
            RecoveryAction::Start { attempt: Attempt(last.0.saturating_add(1)), abandonments }
        }
        (action, _) => action,
    }
}

/// The promise of a node without which `vote` cannot complete.
fn find_abandonment<'a>(vote: &VoteBody, reports: &[&'a AttemptReport]) -> Option<&'a SignedMessage> {
    reports.iter().filter(|r| vote.signers.contains(&r.node)).find_map(|r| match &r.outcome {
        AttemptOutcome::Abandoned(message) => Some(message),
        AttemptOutcome::Released { .. } => None,
    })
}

/// Handles a vote that none of its signers has abandoned. Either all have released, or one has not reported.
fn combine_or_in_doubt(vote: &VoteBody, reports: &[&AttemptReport]) -> RecoveryAction {
    let mut release_certificate = None;
    let mut partials = BTreeMap::new();
    for report in reports.iter().filter(|r| r.vote == *vote) {
        if let AttemptOutcome::Released { partial, certificate } = &report.outcome {
            release_certificate.get_or_insert(certificate);
            partials.insert(report.node.clone(), partial.clone());
        }
    }
    let missing: Vec<_> = vote.signers.iter().filter(|s| !partials.contains_key(*s)).cloned().collect();
    match release_certificate {
        Some(certificate) if missing.is_empty() => {
            RecoveryAction::Combine { vote: Box::new(vote.clone()), certificate: certificate.clone(), partials }
        }
        _ => RecoveryAction::InDoubt { attempt: vote.attempt, missing },
    }
}

/// Checks that a proposed attempt may start at the member whose attempts are `rows`. The member must not have voted in
/// it or in a later one. Every earlier attempt that it voted in must have been proved abandoned.
///
/// # Errors
/// `IN_DOUBT`; `TAMPERED` if a row cannot be decoded.
pub fn check_attempt(
    rows: &[AttemptRow],
    attempt: Attempt,
    sign_request: &SignRequest,
    abandonments: &[SignedMessage],
    roster: &Roster,
) -> Result<(), Refusal> {
    if !attempt.is_possible() || rows.iter().any(|r| r.attempt >= attempt) {
        return Err(Reason::InDoubt.into());
    }

    let mut voted_attempts = Vec::new();
    for row in rows.iter().filter(|r| !matches!(r.state, AttemptState::Abandoned(_))) {
        let body = row.vote_body.as_deref().ok_or(Reason::Tampered)?;
        voted_attempts.push((row.attempt, VoteBody::from_bytes(body).map_err(|_| Reason::Tampered)?.signers));
    }

    if proves_abandoned(&voted_attempts, attempt, sign_request, abandonments, roster) {
        Ok(())
    } else {
        Err(Reason::InDoubt.into())
    }
}

/// Whether the promises shown with a proposal end every attempt that this node has voted for below `attempt`.
/// `voted_attempts` is this node's own record: attempts it voted for, with their signers.
pub fn proves_abandoned(
    voted_attempts: &[(Attempt, Vec<NodeName>)],
    attempt: Attempt,
    sign_request: &SignRequest,
    abandonments: &[SignedMessage],
    roster: &Roster,
) -> bool {
    let verified: Vec<(NodeName, Abandonment)> =
        abandonments.iter().filter_map(|s| Abandonment::verify(s, roster).ok()).collect();
    let intent = sign_request.intent();
    voted_attempts.iter().filter(|(a, _)| *a < attempt).all(|(a, signers)| {
        verified.iter().any(|(node, p)| {
            p.attempt == *a && p.tenant == intent.tenant && p.request_id == intent.request_id && signers.contains(node)
        })
    })
}

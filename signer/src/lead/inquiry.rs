//! Asks the other holders about a request before the leader denies it. The leader may have missed the signature, and a
//! client that believes the denial would pay again.

use super::LeaderHost;
use super::recover::{adopt, verify_result};
use crate::admit;
use crate::intent::VerifiedIntent;
use crate::member::{self, Outcome};
use crate::sign_permit::SignRequest;
use futures_util::future::select_all;
use std::collections::BTreeSet;
use tally_audit::event::IntentSender;
use tally_domain::key::change::join_names;
use tally_domain::reason::Class;
use tally_domain::{Action, Epoch, NodeName, Reason, Refusal};

/// Whether the leader has asked the other holders during this call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inquiry {
    /// It has not, and logs no denial yet.
    NotMade,
    /// It has, and got no result.
    Made,
}

impl Inquiry {
    /// Whether this refusal must not be logged yet. In the log, it would make events report a signed request as denied.
    pub fn defers(self, refusal: &Refusal) -> bool {
        self == Self::NotMade && is_denial(refusal)
    }
}

/// Whether a client could conclude from this refusal that its request was not signed, and will not be.
pub(super) fn is_denial(refusal: &Refusal) -> bool {
    match refusal.reason {
        Reason::ApprovalsRequired | Reason::AlreadySigned => false,
        Reason::VelocityLimit | Reason::RequestIdConflict => true,
        other => matches!(other.class(), Class::PermissionDenied | Class::FailedPrecondition | Class::InvalidArgument),
    }
}

/// What the holders' answers amount to.
pub(super) enum Finding {
    /// The verified result of the same intent.
    Signed(Vec<u8>),
    /// A signature cannot be ruled out, for this reason.
    Doubt(String),
    NotSigned,
}

/// Collects answers until one has the result, or until they include a member of every possible signer set.
pub(super) async fn ask_holders(
    host: &impl LeaderHost,
    verified: &VerifiedIntent,
    origin: &IntentSender,
) -> Result<Finding, Refusal> {
    let intent = verified.intent();
    // A client must learn nothing about another tenant's key.
    let key = host.key(&intent.key).filter(|(record, _)| record.tenant == intent.tenant);
    let Some((record, state)) = key.filter(|_| intent.action == Action::Sign) else { return Ok(Finding::NotSigned) };

    let mut missing: BTreeSet<NodeName> = record.participants.iter().cloned().collect();
    // Former holders do not count, but may be the only nodes that have the result.
    let mut peers = missing.clone();
    peers.extend(host.former_holders(intent)?.into_iter().flat_map(|former| former.participants));
    peers.retain(|peer| peer != host.name() && !host.is_fenced(peer));

    let mut calls = Vec::new();
    for node in std::iter::once(host.name().clone()).chain(peers) {
        calls.push(Box::pin(ask(host, node, verified, record.epoch)));
    }

    let mut doubters = BTreeSet::new();
    // Fewer than t holders cannot have signed by themselves.
    while missing.len() >= usize::from(record.threshold.t()) {
        if calls.is_empty() {
            return Ok(Finding::Doubt(format!("no conclusive answer came from {}", join_names(&missing))));
        }

        let ((node, answer), _, others) = select_all(calls).await;
        calls = others;
        match answer {
            Ok(Outcome::Signed(result)) => {
                if let Ok(request) = admit::decode_sign_request(verified.clone(), Some((&*record, state)))
                    && verify_result(host, &request, &result).is_ok()
                {
                    return store(host, &request, origin, result).await.map(Finding::Signed);
                }
                doubters.insert(node);
            }
            Ok(Outcome::MayBeSigned) => {
                missing.remove(&node);
                doubters.insert(node);
            }
            Ok(Outcome::NotSigned) => {
                missing.remove(&node);
            }
            Ok(Outcome::Unknown) | Err(_) => {}
        }
    }

    if doubters.is_empty() {
        return Ok(Finding::NotSigned);
    }
    Ok(Finding::Doubt(format!("the records of {} show an earlier use of its ID", join_names(&doubters))))
}

async fn ask(
    host: &impl LeaderHost,
    node: NodeName,
    verified: &VerifiedIntent,
    epoch: Epoch,
) -> (NodeName, Result<Outcome, Refusal>) {
    let answer = if node == *host.name() {
        member::outcome(host, verified, epoch)
    } else {
        host.request_outcome(&node, verified, epoch).await
    };
    (node, answer)
}

/// Stores a verified result, unless this node has a tombstone or another intent under the request ID.
async fn store(
    host: &impl LeaderHost,
    request: &SignRequest,
    origin: &IntentSender,
    result: Vec<u8>,
) -> Result<Vec<u8>, Refusal> {
    let _guard = host.lock(request.intent()).await;
    let registered = match host.stored_result(request.verified()) {
        Ok(Some(stored)) => return Ok(stored),
        Ok(None) => host.log_received(request.verified(), origin).await,
        Err(refusal) => Err(refusal),
    };

    match registered {
        Ok(()) => adopt(host, request, result).await,
        Err(refusal) if is_denial(&refusal) => Ok(result),
        Err(refusal) => Err(refusal),
    }
}

/// Whether a refusal must warn if its request may be signed. The message of a conflict already has a warning.
pub fn needs_warning(refusal: &Refusal) -> bool {
    is_denial(refusal) && refusal.reason != Reason::RequestIdConflict
}

/// Adds the warning to a denial.
pub(super) fn with_doubt(refusal: Refusal, doubt: Option<String>) -> Refusal {
    let Some(doubt) = doubt.filter(|_| needs_warning(&refusal)) else { return refusal };
    let warning = format!(
        "The request may have been signed, or may still be: {doubt}. Use a new request ID only after cancelling it \
         has succeeded."
    );
    refusal.with(Refusal::MAY_BE_SIGNED_KEY, warning)
}

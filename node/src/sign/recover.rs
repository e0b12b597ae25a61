//! Finds out what earlier attempts at a request left behind: abandons this node's unreleased votes, asks the peers, and
//! has `tally_signer::recovery` choose the next step.

use crate::disk::commit;
use crate::node::{Node, now};
use crate::wire;
use crate::wire::reply;
use futures_util::future::join_all;
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_domain::boot::Statement;
use tally_domain::ports::store::{AttemptRow, AttemptState};
use tally_domain::vote::{Abandonment, Certificate, VoteBody};
use tally_domain::{Attempt, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::{Opened, Subject};
use tally_signer::recovery::{AttemptEnd, AttemptReport, Next, next};
use tally_signer::result;
pub use tally_signer::result::combine;
use tally_signer::sign_session::abandon_step;

/// The state of a request after the peers have been asked.
pub enum Recovered {
    /// It is completed; these are the result's bytes.
    Completed(Vec<u8>),
    /// It is not; this is the next step.
    Next(Next),
}

/// This node's attempts as reports. Attempts with a vote but no released partial are abandoned first, durably.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn own_reports(node: &Arc<Node>, opened: &Opened) -> Result<Vec<AttemptReport>, Refusal> {
    let intent = opened.intent();
    let rows = node.store.attempts(&intent.tenant, &intent.request_id).map_err(|e| reply::of_store(&e))?;
    for row in &rows {
        if let AttemptState::Voted(_) = row.state {
            let promise =
                Abandonment { tenant: intent.tenant.clone(), request_id: intent.request_id, attempt: row.attempt };
            commit(node, abandon_step(&promise, &node.boot, now())).await?;
        }
    }
    let rows = node.store.attempts(&intent.tenant, &intent.request_id).map_err(|e| reply::of_store(&e))?;
    rows.iter().filter_map(|row| own_report(node.name(), row).transpose()).collect()
}

fn own_report(me: &NodeName, row: &AttemptRow) -> Result<Option<AttemptReport>, Refusal> {
    let Some(body) = &row.vote_body else { return Ok(None) };
    let vote = VoteBody::from_bytes(body).map_err(|_| Reason::Tampered)?;
    let end = match &row.state {
        AttemptState::Voted(_) => return Ok(None),
        AttemptState::Released { partial, certificate } => AttemptEnd::Released {
            partial: partial.clone(),
            certificate: Certificate::decode(certificate.as_slice()).map_err(|_| Reason::Tampered)?,
        },
        AttemptState::Abandoned(bytes) => {
            AttemptEnd::Abandoned(Statement::decode(bytes.as_slice()).map_err(|_| Reason::Tampered)?)
        }
    };
    Ok(Some(AttemptReport { node: me.clone(), vote, end }))
}

/// Asks every share-holder of the key, and decides on the next step. `hopeless` attempts, whose stored partials make no
/// signature, are left out.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn choose_next_step(
    node: &Arc<Node>,
    subject: &Subject,
    hopeless: &BTreeSet<Attempt>,
) -> Result<Recovered, Refusal> {
    let mut reports = own_reports(node, subject.opened()).await?;
    let others: Vec<&NodeName> = subject.record().participants.iter().filter(|p| *p != node.name()).collect();
    let answers = join_all(others.iter().map(|peer| {
        let request = v1::RecoverRequest { intent: Some(wire::envelope_out(subject.opened().envelope())) };
        node.peers.ask(peer, |mut p| async move { p.recover(request).await })
    }))
    .await;
    for (peer, answer) in others.iter().zip(answers) {
        let Ok(answer) = answer else { continue };
        node.fences.keep_leaf(peer, answer.leaf.map(wire::statement_in));
        if !answer.result.is_empty() && result::check(&answer.result, subject, node.bundle().roster()).is_ok() {
            return Ok(Recovered::Completed(answer.result));
        }
        reports.extend(answer.attempts.into_iter().filter_map(|a| believed(node, subject, peer, a)));
    }
    let known = reports.iter().map(|r| r.vote.attempt).max();
    reports.retain(|r| !hopeless.contains(&r.vote.attempt));
    Ok(Recovered::Next(match (next(&reports), known) {
        // Hopeless attempts have used up their numbers all the same.
        (Next::Start { attempt, abandonments }, Some(last)) if attempt <= last => {
            Next::Start { attempt: Attempt(last.0.saturating_add(1)), abandonments }
        }
        (decided, _) => decided,
    }))
}

/// A peer's report, if its signed promise or certificate proves it.
fn believed(node: &Node, subject: &Subject, peer: &NodeName, a: v1::RecoveredAttempt) -> Option<AttemptReport> {
    let bundle = node.bundle();
    let roster = bundle.roster();
    let vote = VoteBody::from_bytes(&a.vote).ok()?;
    let intent = subject.intent();
    let about_this = vote.tenant == intent.tenant
        && vote.request_id == intent.request_id
        && vote.intent_digest == subject.opened().digest()
        && vote.attempt.0 == a.attempt
        && vote.attempt.is_possible()
        && vote.signers.contains(peer);
    if !about_this {
        return None;
    }
    if let Some(statement) = a.abandonment {
        let statement = wire::statement_in(statement);
        let (who, promise) = Abandonment::open(&statement, roster).ok()?;
        let fits = who == *peer
            && promise.attempt == vote.attempt
            && promise.request_id == vote.request_id
            && promise.tenant == vote.tenant;
        return fits.then(|| AttemptReport { node: peer.clone(), vote, end: AttemptEnd::Abandoned(statement) });
    }
    let certificate = wire::certificate_in(a.certificate?);
    (certificate.open(roster).ok()? == vote).then(|| AttemptReport {
        node: peer.clone(),
        vote,
        end: AttemptEnd::Released { partial: a.partial, certificate },
    })
}

//! Checking other nodes' reports of earlier attempts, and combining their partials, as in `node/src/sign/recover.rs`.

use tally_domain::NodeName;
use tally_domain::roster::Roster;
use tally_domain::vote::Abandonment;
use tally_signer::admit::Subject;
use tally_signer::recovery::{AttemptEnd, AttemptReport};
pub(crate) use tally_signer::result::combine;

/// Whether a peer's report is proved by its statement or certificate.
pub(crate) fn believed(subject: &Subject, roster: &Roster, peer: &NodeName, report: &AttemptReport) -> bool {
    let (vote, intent) = (&report.vote, subject.intent());
    let about_this = report.node == *peer
        && vote.tenant == intent.tenant
        && vote.request_id == intent.request_id
        && vote.intent_digest == subject.opened().digest()
        && vote.signers.contains(peer);
    about_this
        && match &report.end {
            AttemptEnd::Abandoned(statement) => Abandonment::open(statement, roster).is_ok_and(|(who, promise)| {
                who == *peer
                    && promise.attempt == vote.attempt
                    && promise.request_id == vote.request_id
                    && promise.tenant == vote.tenant
            }),
            AttemptEnd::Released { certificate, .. } => certificate.open(roster).as_ref() == Ok(vote),
        }
}

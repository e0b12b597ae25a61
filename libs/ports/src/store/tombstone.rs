//! A tombstone is what a node keeps of an old request: enough to refuse its ID, and to find it in the archive.

use super::{Conflict, ReserveId};
use tally_domain::{Digest, Reason, Refusal, RequestId, Tenant, UnixMillis};

/// The remains of a request. The store refuses every further write for its ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tombstone {
    /// The intent that the ID is reserved for.
    pub reserved_id: ReserveId,
    /// How the request ended.
    pub outcome: TombstoneOutcome,
    /// Whether a peer sent it. Its content is then unverified, and this node's log has nothing about the request.
    pub inherited: bool,
    /// As [`super::RequestOrigin::first_entry`].
    pub first_entry: Option<u64>,
    /// The position of the result in this node's log, if the request's row recorded one.
    pub result_entry: Option<u64>,
}

/// Names a tombstone that can expire. A tombstone without such a row stays for ever.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExpiryRow {
    /// The start of its intent's validity.
    pub not_before: UnixMillis,
    pub request: RequestId,
    pub tenant: Tenant,
}

/// How a request ended, as far as one node knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TombstoneOutcome {
    /// It has a result.
    Completed,
    /// This node last refused it with this reason code, and released no partial signature.
    Refused(String),
    /// This node saw no end. For example, it only voted on the request's limits. Other nodes may have a result.
    Unknown,
}

impl Tombstone {
    /// The conflict for an intent that arrives under this ID.
    pub fn conflict_with(self, intent: Digest) -> Conflict {
        if intent == self.reserved_id.intent_digest {
            Conflict::Tombstoned(Box::new(self))
        } else {
            Conflict::RequestDigest
        }
    }

    /// Whether an error is the [answer](Self::refusal) of a tombstone.
    pub fn is_source_of(refusal: &Refusal) -> bool {
        refusal.metadata.contains_key("archived")
    }

    /// The answer to a repetition of the request.
    pub fn refusal(&self) -> Refusal {
        let id = self.reserved_id.request;
        let (reason, detail) = match &self.outcome {
            TombstoneOutcome::Completed => {
                let source = if self.inherited { "another node has reported that " } else { "" };
                let result = if self.reserved_id.action == tally_domain::Action::Sign {
                    format!("see `tally request proof {id}`")
                } else {
                    "the node no longer has its result".into()
                };
                let detail = format!(
                    "{source}the request was completed and has been archived; a new request ID would carry it out \
                     again; {result}"
                );
                (Reason::AlreadySigned, detail)
            }
            TombstoneOutcome::Refused(code) => {
                let permanent = [Reason::Rejected, Reason::Cancelled].into_iter().find(|r| r.as_str() == code);
                let detail = format!("this node refused the request with {code}, and has archived it");
                (permanent.unwrap_or(Reason::Expired), detail)
            }
            TombstoneOutcome::Unknown => {
                let detail = format!(
                    "this node has archived the request without knowing its outcome; ask the other nodes with `tally \
                     request proof {id}` before you use a new request ID"
                );
                (Reason::InDoubt, detail)
            }
        };
        Refusal::new(reason).with("archived", "true").with("detail", detail)
    }
}

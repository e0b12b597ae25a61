//! Checks and records one log's intents and decisions. A "permit" is a logged policy decision that allows a request.

use super::Walk;
use crate::verify::finding::Problem;
use crate::verify::ledger::RequestKey;
use crate::verify::machines::MachineId;
use crate::verify::prepare::Opened;
use crate::verify::report::{self, PermitLine, RefusalLine};
use crate::verify::state::{Field, Tag, codec};
use std::collections::VecDeque;
use std::rc::Rc;
use tally_audit::event::Verdict;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Digest, Intent, RequestId};

/// The number of a log's intents that stay decoded, because the next entries refer to them. They take at most 2 MiB.
const RECENT_MAX: usize = 32;

/// The intents that are valid in any log, by their digests.
const INTENTS: Field<Digest, (), Intent> = Field::new(Tag::Intent);
const STATUS: Field<Digest, MachineId, Status> = Field::new(Tag::IntentStatus);

/// The last valid intents of a log, newest first.
pub(super) type RecentIntents = VecDeque<(Digest, Rc<Intent>)>;

/// Whether a log has a valid envelope for an intent.
enum Status {
    Valid,
    NoContent {
        request: RequestId,
    },
    /// Verifying the envelope under this roster again gives the reason.
    Invalid {
        envelope: Envelope,
        roster: Option<Digest>,
    },
}
codec!(enum Status { 0 Valid {}, 1 NoContent { request }, 2 Invalid { envelope, roster } });

impl Walk<'_> {
    /// Anyone can send an intent, so an invalid one is reported only if the node permits it.
    pub(super) fn record_intent(&mut self, envelope: Envelope, digest: Digest, opened: Opened) -> Result<(), Problem> {
        self.state.counts.intents += 1;
        if !matches!(opened, Opened::Intent(_)) && content_digest(&envelope) != digest {
            return Err(Problem::IntentDigest);
        }
        // The digest does not cover the signatures. If several envelopes share a digest, one valid envelope is enough.
        let known = STATUS.get(&self.cx.db, &digest, &self.id);
        if matches!(known, Some(Status::Valid)) {
            return Ok(());
        }
        let verified = match opened {
            Opened::Intent(intent) => Ok(intent),
            _ => self.cx.preparer.intent(&envelope, &self.roster),
        };
        let status = match verified {
            Ok(intent) if self.has_content(&intent) => {
                INTENTS.set(&self.cx.db, &digest, &(), &intent);
                self.recent_intents.truncate(RECENT_MAX - 1);
                self.recent_intents.push_front((digest, Rc::new(intent)));
                Status::Valid
            }
            _ if known.is_some() => return Ok(()),
            Ok(intent) => Status::NoContent { request: intent.request_id },
            Err(_) => Status::Invalid { envelope, roster: self.roster.bundle() },
        };
        STATUS.set(&self.cx.db, &digest, &self.id, &status);
        Ok(())
    }

    /// Returns an intent for which this log has a valid envelope.
    pub(super) fn intent(&self, digest: Digest) -> Option<Rc<Intent>> {
        if let Some((_, intent)) = self.recent_intents.iter().find(|(recent, _)| *recent == digest) {
            return Some(Rc::clone(intent));
        }
        let Status::Valid = STATUS.get(&self.cx.db, &digest, &self.id)? else { return None };
        self.cx.db.require(INTENTS.get(&self.cx.db, &digest, &())).map(Rc::new)
    }

    /// Returns the reason that a logged intent is invalid.
    fn intent_problem(&self, digest: Digest) -> Option<Problem> {
        match STATUS.get(&self.cx.db, &digest, &self.id)? {
            Status::Valid => None,
            Status::NoContent { request } => Some(Problem::NoContent { request }),
            Status::Invalid { envelope, roster } => self.cx.preparer.intent(&envelope, &self.cx.roster(roster)).err(),
        }
    }

    pub(super) fn check_decision(
        &mut self,
        (tenant, request_id): RequestKey,
        intent_digest: Digest,
        verdict: Verdict,
        bundle: Digest,
        summary: String,
    ) -> Result<(), Problem> {
        let entry_index = self.size();
        self.check_active(request_id, bundle)?;
        match verdict {
            Verdict::Refused { reason, rule, condition } => {
                let line = RefusalLine { entry_index, tenant, request_id, reason, rule, condition, summary };
                match line.is_pending_approval() {
                    true => self.state.counts.needed_approval += 1,
                    false => self.state.counts.refusals += 1,
                }
                report::REFUSALS.push(&self.cx.db, &self.id, &line);
                Ok(())
            }
            Verdict::Permitted { rule } => {
                let intent = self.intent(intent_digest).ok_or_else(|| {
                    self.intent_problem(intent_digest).unwrap_or(Problem::PermitWithoutIntent { request: request_id })
                })?;
                if (&intent.tenant, intent.request_id) != (&tenant, request_id) {
                    return Err(Problem::IntentMismatch { request: request_id, field: "request_id" });
                }
                let checked = self.attestations(&intent, &rule, bundle);
                self.record_permit(&(tenant.clone(), request_id), intent_digest, &rule, bundle);
                self.add_permit(&intent, intent_digest, bundle);
                let attestations = checked.clone().unwrap_or_default();
                let line = PermitLine { entry_index, tenant, request_id, rule, summary, attestations };
                report::PERMITS.push(&self.cx.db, &self.id, &line);
                self.state.counts.permits += 1;
                checked.map(drop)
            }
        }
    }
}

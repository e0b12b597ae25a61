//! Requests the signatures of open versions, and stores the answers.

use super::admit::already_requested;
use super::replace::not_permitted;
use super::{CALLS_MAX, Driver, is_due};
use crate::cluster::Answer;
use crate::payment::{Notice, State};
use crate::slot::{Pace, Signature, Slot};
use crate::text::Text;
use futures_util::future::join_all;
use std::time::Instant;
use tally_cli_support::clock::now;
use tally_domain::Reason;

impl Driver<'_> {
    pub(super) fn sign(&mut self) -> anyhow::Result<()> {
        let mut due: Vec<_> = self.unmined().filter(|s| s.open_version().is_some() && is_due(s.pace.sign_at)).collect();
        // Retries and pending approvals take turns behind the new requests.
        due.sort_by_key(|slot| slot.pace.sign_at);
        let due: Vec<Slot> = due.into_iter().take(CALLS_MAX).cloned().collect();
        let calls = due.iter().filter_map(|slot| {
            Some(self.cluster.sign(slot.place.from.0, slot.open_version()?, slot.pace.sign_at.is_some()))
        });
        let answers = self.runtime.block_on(join_all(calls));
        if answers.iter().any(|answer| matches!(answer, Answer::Wait(_))) {
            // The fault may lie with the node that has answered.
            self.cluster.client = self.cluster.client.rotated(1);
        }
        due.into_iter().zip(answers).try_for_each(|(slot, answer)| self.record(slot, answer))
    }

    fn record(&mut self, mut slot: Slot, answer: Answer) -> anyhow::Result<()> {
        let Some((request, was_pending)) =
            slot.open_version().map(|version| (version.request_id(), version.signature == Signature::AwaitingApproval))
        else {
            return Ok(());
        };
        let is_first = slot.owner.is_some() && slot.signed().next().is_none();
        slot.pace.sign_at = Some(Instant::now() + self.config.interval);
        slot.pace.notice = None;
        match answer {
            Answer::Signed(raw) => {
                slot.set_signature(Signature::Signed { raw: Text(raw), at_ms: now().0, is_sent: false });
                slot.pace = Pace::default();
                self.has_advanced = true;
                return self.save("signed", slot, None);
            }
            Answer::Lapsed => return self.abandon(slot, None),
            Answer::Wait(notice) => slot.pace.notice = Some(notice),
            Answer::Pending if was_pending => (),
            Answer::Pending if !is_first => return self.keep_earlier_version(slot, None),
            Answer::Pending if slot.place.path == self.config.path => return self.withdraw(slot, None),
            Answer::Pending => {
                slot.set_signature(Signature::AwaitingApproval);
                return self.save("pending", slot, None);
            }
            Answer::Denied(notice) if !is_first => return self.keep_earlier_version(slot, Some(notice)),
            Answer::Denied(notice) => {
                let ending = match Reason::parse(&notice.reason) {
                    Some(Reason::RequestIdConflict) => already_requested(request).ending(State::Unknown),
                    Some(Reason::Cancelled) => notice.ending(State::Cancelled),
                    _ => notice.ending(State::Refused),
                };
                return self.withdraw(slot, Some(ending));
            }
        }
        self.slots.insert(slot.key(), slot);
        Ok(())
    }

    /// Gives up a higher fee or a filler for now.
    fn keep_earlier_version(&mut self, mut slot: Slot, cause: Option<Notice>) -> anyhow::Result<()> {
        slot.pace.notice = Some(not_permitted(&slot, cause));
        slot.pace.replace_at = Some(Instant::now() + self.config.bump_after);
        self.abandon(slot, None)
    }
}

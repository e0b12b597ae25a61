//! Stores why payments wait, and logs each wait when it begins.

use super::{Driver, waiting_notice};
use crate::chain::View;
use crate::outbox::Queued;
use crate::payment::{Notice, Payment, Progress, State};

/// The line for the log, if the payment has begun to wait for a new reason.
pub(super) fn new_wait(before: &Progress, payment: &Payment) -> Option<String> {
    let Notice { reason, detail } = wait(&payment.progress)?;
    let is_new = wait(before).is_none_or(|earlier| earlier.reason != reason);
    is_new.then(|| format!("{} waits ({reason}): {detail}", payment.terms.id).replace(char::is_control, " "))
}

fn wait(progress: &Progress) -> Option<Notice> {
    let approval = || Notice::new("AWAITING_APPROVAL", "Its approvers have not decided yet.");
    progress.notice.clone().or_else(|| (progress.state == State::AwaitingApproval).then(approval))
}

impl Driver<'_> {
    /// Stores what callers see of the payments that hold a nonce.
    pub(super) fn describe(&mut self) -> anyhow::Result<()> {
        let mut changes = Vec::new();
        for slot in self.observed().filter(|slot| !slot.pace.is_described || self.unsettled.contains_key(&slot.key())) {
            for row in slot.payments() {
                let mut payment = self.outbox.payment(row)?;
                let before = payment.progress.clone();
                slot.describe(&mut payment);
                if let Some(notice) = self.unsettled.get(&slot.key()) {
                    payment.progress.notice = Some(notice.clone());
                }
                changes.extend((payment.progress != before).then_some((before, payment)));
            }
        }

        for (key, slot) in self.slots.iter_mut().filter(|((from, _), _)| self.counts.contains_key(from)) {
            slot.pace.is_described = slot.mined.is_some() && !self.unsettled.contains_key(key);
        }
        self.store_changes(&changes)
    }

    /// Whether the main address cannot take a payment now. If so, those in its `queue` get the reason.
    pub(super) fn holds_up(&mut self, view: &View, queue: &[&Queued]) -> anyhow::Result<bool> {
        let path = self.config.path.clone();
        let notice = match self.place(view, &path) {
            Ok(Some(_)) => return Ok(false),
            Ok(None) => Notice::path_busy(&path),
            Err(error) => self.note_problem(error)?,
        };

        let mut changes = Vec::new();
        for queued in queue.iter().filter(|queued| queued.reason.as_ref() != Some(&notice.reason)) {
            let mut payment = self.outbox.payment(queued.row)?;
            let before = payment.progress.clone();
            payment.progress.notice = Some(notice.clone());
            changes.push((before, payment));
        }
        self.store_changes(&changes)?;
        Ok(true)
    }

    /// Each payment comes with its earlier progress.
    pub(super) fn store_changes(&mut self, changes: &[(Progress, Payment)]) -> anyhow::Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        self.warnings.extend(changes.iter().filter_map(|(before, payment)| new_wait(before, payment)));
        self.outbox.write("describe", |write| changes.iter().try_for_each(|(_, payment)| write.payment(payment)))
    }

    /// Like [`Self::tolerate`], for a problem that is also the reason why certain payments wait.
    pub(super) fn note_problem(&mut self, error: anyhow::Error) -> anyhow::Result<Notice> {
        let notice = waiting_notice(error)?;
        self.problem.get_or_insert_with(|| notice.detail.clone());
        Ok(notice)
    }

    /// Logs each endpoint that fails, lags or recovers, even if the others are enough.
    pub(super) fn warn_of_endpoints(&mut self) {
        let faults = self.chain.faults();
        let begun = faults.iter().filter(|(name, _)| !self.faults.contains_key(*name));
        self.warnings.extend(begun.map(|(_, fault)| fault.detail.clone()));

        let ended = self.faults.keys().filter(|name| !faults.contains_key(*name));
        self.warnings.extend(ended.map(|name| format!("endpoint `{name}` no longer fails or lags")));
        self.faults = faults;
    }
}

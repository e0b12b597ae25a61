//! Follows slots into blocks, closes those that are final, and reports the outcomes to the cluster.

use super::{CALLS_MAX, Driver, Key, UNMINED_MAX};
use crate::chain::View;
use crate::payment::{Payment, State};
use crate::slot::{Origin, Pace, Signature, Slot, Usage, Version};
use anyhow::Context as _;
use futures_util::future::join_all;
use tally_cli_support::clock::now;
use tally_client::{ClientError, Exit};
use tally_domain::outcome::Progress as Outcome;

/// The pause before a report is repeated for a node that was unavailable.
const REPORT_PAUSE_MS: u64 = 60_000;

impl Driver<'_> {
    /// Notes which versions have entered a block, and which a reorganisation has removed from one.
    pub(super) fn observe(&mut self, view: &View) -> anyhow::Result<()> {
        for from in self.take_turns(view) {
            view.resume();
            self.tolerate(|driver| driver.counts(view, from))?;
        }
        let stale: Vec<_> = self.observed().filter(|s| self.is_mined(s) != s.mined.is_some()).cloned().collect();
        for slot in stale {
            let mined =
                if self.is_mined(&slot) { self.tolerate(|_| Ok(view.inclusion(&slot)?))?.flatten() } else { None };
            if mined != slot.mined {
                self.save("mined", Slot { mined, pace: Pace::default(), ..slot }, None)?;
            }
        }
        Ok(())
    }

    pub(super) fn settle(&mut self, view: &View) -> anyhow::Result<()> {
        let may_be_final =
            |slot: &&Slot| self.is_mined(slot) && slot.mined.is_none_or(|mined| mined.block <= view.final_block);
        let candidates: Vec<_> = self.slots.values().filter(may_be_final).map(Slot::key).collect();
        let mut closed = 0;
        for of_address in candidates.chunk_by(|one, next| one.0 == next.0) {
            for (position, key) in of_address.iter().enumerate() {
                let Some(slot) = self.slots.get(key).filter(|_| closed < UNMINED_MAX).cloned() else { break };
                view.resume();
                match view.usage(&slot, &mut self.searches) {
                    Ok(Some(usage)) => match self.close(slot, &usage) {
                        Ok(()) => closed += 1,
                        Err(error) => self.leave_unsettled(&[*key], error)?,
                    },
                    // A nonce is not final before the ones below it.
                    Ok(None) => break,
                    Err(error) => {
                        self.leave_unsettled(of_address.split_at(position).1, error)?;
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn leave_unsettled(&mut self, keys: &[Key], error: anyhow::Error) -> anyhow::Result<()> {
        let notice = self.note_problem(error)?;
        self.unsettled.extend(keys.iter().map(|key| (*key, notice.clone())));
        Ok(())
    }

    /// Finds the request behind the transaction that has used a slot's nonce, among those of the slot's payments.
    fn origin(&self, slot: &Slot, payments: &[Payment], usage: &Usage) -> anyhow::Result<Option<Origin>> {
        let Usage::Transaction(executed) = usage else { return Ok(None) };
        let hash = executed.inclusion.hash.0;
        if let Some(origin) = slot.origin(hash) {
            return Ok(Some(origin));
        }
        for payment in payments.iter().filter(|payment| executed.resembles(&payment.transfer)) {
            let question = || format!("cannot tell yet whether transaction {hash} is payment {}", payment.terms.id);
            if let Some(request) =
                self.runtime.block_on(self.cluster.request_of(payment, hash)).with_context(question)?
            {
                return Ok(Some(Origin { payment: Some(payment.row), request }));
            }
        }
        Ok(None)
    }

    fn close(&mut self, mut slot: Slot, usage: &Usage) -> anyhow::Result<()> {
        let request = slot.open_version().map(Version::request_id);
        slot.set_signature(Signature::Abandoned);
        let mut payments =
            slot.payments().into_iter().map(|row| self.outbox.payment(row)).collect::<Result<Vec<_>, _>>()?;
        let origin = self.origin(&slot, &payments, usage)?;
        payments.iter_mut().for_each(|payment| slot.settle(payment, usage, origin));
        let mut outcomes = Vec::new();
        if let Usage::Transaction(executed) = usage {
            slot.mined = Some(executed.inclusion);
            for (version, hash) in slot.signed().filter_map(|version| Some((version, version.hash()?))) {
                let is_executed = hash == executed.inclusion.hash.0;
                match is_executed.then(|| executed.ending(&version.draft.transfer).state) {
                    Some(State::Paid) => outcomes.push((version, Outcome::Final, hash)),
                    Some(State::Unknown) => (),
                    _ => outcomes.push((version, Outcome::Failed, hash)),
                }
            }
        }
        self.outbox.write("settle", |write| {
            payments.iter().try_for_each(|payment| write.payment(payment))?;
            outcomes.iter().try_for_each(|(version, outcome, hash)| write.report(version, *outcome, *hash))?;
            write.close(&slot)
        })?;
        self.slots.remove(&slot.key());
        self.searches.remove(&slot.key());
        self.has_advanced = true;
        self.cancel_request(request);
        Ok(())
    }

    pub(super) fn report(&mut self) -> anyhow::Result<()> {
        let reports = self.outbox.due_reports(CALLS_MAX as u32)?;
        if reports.is_empty() {
            return Ok(());
        }
        let calls = reports.iter().map(|r| self.cluster.client.report_outcome(r.request, r.outcome, &r.hash, r.at));
        let results = self.runtime.block_on(join_all(calls));
        // A node that refuses a report, for example because it has missed the request, will always refuse it.
        let may_pass = |error: &ClientError| error.exit() != Exit::Other;
        self.has_advanced |= results.iter().any(Result::is_ok);
        self.outbox.write("report", |write| {
            reports.iter().zip(&results).try_for_each(|(report, result)| {
                let repeats = result.as_ref().map_or_else(may_pass, |failed| failed.iter().any(|(_, e)| may_pass(e)));
                write.reported(report.request, repeats.then(|| now().plus(REPORT_PAUSE_MS)))
            })
        })
    }
}

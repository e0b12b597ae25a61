//! Gives verdicts from what has been read of the logs. It never waits for a node.

#[cfg(test)]
mod tests;

use crate::learner::{Reading, Signed};
use crate::ledger::{HELD_PAYMENTS_MAX, Ledger};
use crate::payments;
use anyhow::Context as _;
use parking_lot::Mutex;
use rusqlite::Connection;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::approval::APPROVAL_WINDOW_MAX_MS;
use tally_domain::{Digest, Intent, KeyName, UnixMillis};
use tally_policy::Bundle;
use tally_risk::{Assessment, Settings, Verdict};

/// An older reading is stale. Two reads fit into this time, even if a node hangs.
const READING_AGE_MAX_MS: u64 = 30_000;

/// A request that is admitted just before its attestation expires is in the logs this much later, whatever the clocks.
const SIGNING_DELAY_MAX_MS: u64 = 2 * 60_000;

/// Callers get no details, because those may name another tenant's keys.
const DOUBTFUL: &str = "the recent outflow is unknown, because the audit logs are incomplete, stale or contradictory";
const UNREAD: &str = "the audit logs have not been read yet";

pub(crate) struct Assessor {
    reading: Mutex<Option<Arc<Reading>>>,
    /// One lock covers a verdict and its hold, so that parallel requests count together.
    books: Mutex<Books>,
}

struct Books {
    db: Connection,
    ledgers: BTreeMap<KeyName, Ledger>,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) verdict: Verdict,
    pub(crate) reason: String,
    pub(crate) expires_at: UnixMillis,
    /// Covers only the key, payees and amounts, so that repeated questions share it.
    pub(crate) payments: Digest,
}

#[derive(Debug)]
pub(crate) enum Refusal {
    /// The key does not exist, or is another tenant's.
    UnknownKey,
    Invalid(String),
    Unavailable(String),
    Failed(anyhow::Error),
}

impl Assessor {
    pub(crate) fn open(db: Connection, keys: &[KeyName], settings: &Settings) -> anyhow::Result<Self> {
        let ledgers = keys.iter().map(|key| Ok((key.clone(), Ledger::load(&db, key, settings)?)));
        let ledgers = ledgers.collect::<anyhow::Result<_>>().context("the state file is damaged")?;
        Ok(Self { reading: Mutex::default(), books: Mutex::new(Books { db, ledgers }) })
    }

    /// When this returns an answer, the request counts as outflow, also after a crash.
    pub(crate) fn assess(&self, intent: &Intent, now: UnixMillis) -> Result<Answer, Refusal> {
        let reading = self.reading.lock().clone().ok_or_else(|| Refusal::Unavailable(UNREAD.into()))?;
        let roster = reading.bundle.roster();
        let is_of_tenant = roster.cluster == intent.cluster
            && roster.client(&intent.client).is_some_and(|client| client.tenant == intent.tenant);
        let record = reading.records.get(&intent.key).filter(|key| is_of_tenant && *key.tenant() == intent.tenant);
        let request = payments::decode(&reading.bundle, record.ok_or(Refusal::UnknownKey)?, intent)
            .ok_or_else(|| Refusal::Invalid("the intent has no content that this key can sign".into()))?;
        let payments = Digest::of(serde_json::json!([intent.key, request.payments]).to_string().as_bytes());
        let expires_at = intent.expires_at.min(now.plus(APPROVAL_WINDOW_MAX_MS));

        let Books { db, ledgers } = &mut *self.books.lock();
        let ledger = ledgers.get_mut(&intent.key).ok_or(Refusal::UnknownKey)?;
        if ledger.is_full(&intent.client) {
            let cause = format!(
                "this client has {HELD_PAYMENTS_MAX} attested payments that are not signed yet; the provider's \
                 operator can drop them with `tally risk-provider drop-holds`"
            );
            return Err(Refusal::Unavailable(cause));
        }
        // The history's time never goes back, so it must not follow a clock that no node has confirmed.
        let time = if is_stale(&reading, now) { reading.began } else { now };
        let Assessment { verdict, reason } = match ledger.history.assess(&request, time) {
            Assessment { verdict: Verdict::Usual, .. }
                if is_stale(&reading, now) || reading.doubts.contains_key(&intent.key) =>
            {
                Assessment { verdict: Verdict::Burst, reason: DOUBTFUL.into() }
            }
            assessment => assessment,
        };
        ledger.hold(db, &intent.client, request, verdict.standing(), expires_at).map_err(Refusal::Failed)?;
        Ok(Answer { verdict, reason: payments::mask_cards(&reason), expires_at, payments })
    }

    /// Why some key cannot get the verdict `usual`. This is for the operator, not for callers.
    pub(crate) fn doubts(&self, now: UnixMillis) -> Vec<String> {
        match self.reading.lock().as_deref() {
            None => vec![UNREAD.into()],
            Some(reading) if is_stale(reading, now) => vec![format!("the logs were last read at {}", reading.began)],
            Some(reading) => reading.doubts.iter().map(|(key, doubt)| format!("key {key}: {doubt}")).collect(),
        }
    }

    pub(crate) fn bundle(&self) -> Option<Arc<Bundle>> {
        self.reading.lock().as_ref().map(|reading| reading.bundle.clone())
    }

    pub(crate) fn learn(&self, signed: &Signed) -> anyhow::Result<()> {
        let Books { db, ledgers } = &mut *self.books.lock();
        let Some(ledger) = ledgers.get_mut(&signed.key) else { return Ok(()) };
        ledger.history.record(&signed.request, signed.at, signed.standing);
        ledger.release_signed(db, &signed.request)
    }

    /// Answers from this reading from now on. All its requests must have been learned.
    pub(crate) fn publish(&self, reading: Reading) -> anyhow::Result<()> {
        let earliest = self.reading.lock().as_ref().map(|last| last.began.minus(READING_AGE_MAX_MS));
        anyhow::ensure!(Some(reading.began) >= earliest, "the clock has gone back; restart the provider");
        let Books { db, ledgers } = &mut *self.books.lock();
        for (key, ledger) in ledgers {
            ledger.history.advance(reading.began);
            // Only complete logs prove that an expired attestation was not used.
            if !reading.doubts.contains_key(key) {
                ledger.release_expired(db, reading.began.minus(SIGNING_DELAY_MAX_MS))?;
            }
        }
        *self.reading.lock() = Some(Arc::new(reading));
        Ok(())
    }
}

pub(crate) fn is_stale(reading: &Reading, now: UnixMillis) -> bool {
    now.0.abs_diff(reading.began.0) > READING_AGE_MAX_MS
}

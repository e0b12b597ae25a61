//! Submits each round's checkpoint to one log witness (c2sp.org/tlog-witness), and stores its cosignature.
//!
//! An unchanged checkpoint is submitted too. Only a recent cosignature shows an auditor that the log witness has seen
//! no longer log.

use super::rounds::Round;
use super::sink::Worker;
use crate::clock::now;
use crate::features::events::EventsContext;
use crate::features::events::http::HttpConnection;
use crate::features::events::publisher::{Failure, IDLE_MAX};
use anyhow::{Context as _, anyhow};
use std::convert::Infallible;
use tally_audit::witness::protocol::{self, Reply};
use tally_audit::witness::{SignedNote, VerifierKey};
use tally_domain::SinkName;
use tally_events::response;
use tally_ports::store::{EvidenceWrite, StoreError, WitnessAlarm};

/// Requests for one checkpoint: one to learn the size that the log witness knows, one with the proof, and one more in
/// case an earlier request arrives in between.
const REQUESTS_MAX: usize = 3;

/// Loads the sink's alarm, and returns the largest size for which a cosignature of its log witness is stored.
pub(super) fn load(ctx: &EventsContext, sink: &SinkName, key: &VerifierKey) -> Result<u64, StoreError> {
    ctx.witnessing.set_alarm(sink, ctx.sinks.outbox.witness_alarm(sink)?);
    let newest = stored(ctx)?.into_iter().find(|note| matches!(note.cosigned_at(key), Ok(Some(_))));
    Ok(newest.map_or(0, |note| note.unverified().size))
}

fn stored(ctx: &EventsContext) -> Result<Vec<SignedNote>, StoreError> {
    Ok(ctx.sinks.outbox.cosigned_checkpoints()?.iter().filter_map(|note| SignedNote::parse(note).ok()).collect())
}

/// Runs the sink until it fails.
pub(super) async fn run(worker: &Worker, key: &VerifierKey) -> Result<Infallible, Failure> {
    let (shared, sink) = (&worker.ctx.witnessing, &worker.sink);
    let mut session = Session { worker, key, connection: sink.http.connection(), known_size: 0 };
    loop {
        let round = shared.join(sink.interval, worker.checkpoint()).await?;
        session.submit(&round).await?;
        if sink.interval > IDLE_MAX {
            session.connection = sink.http.connection();
        }
        shared.wait_until_over(&round, sink.interval).await;
    }
}

struct Session<'a> {
    worker: &'a Worker,
    key: &'a VerifierKey,
    connection: HttpConnection<'a>,
    /// The size that the log witness is assumed to know. It corrects a wrong one.
    known_size: u64,
}

impl Session<'_> {
    async fn submit(&mut self, round: &Round) -> Result<(), Failure> {
        let (ctx, size) = (&self.worker.ctx, round.size());
        for _ in 0..REQUESTS_MAX {
            let old_size = self.known_size;
            let proof = if (1..size).contains(&old_size) {
                ctx.audit_log.consistency(old_size, size).context("cannot compute the consistency proof")?
            } else {
                Vec::new()
            };
            let request = protocol::request(old_size, &proof, &round.checkpoint);
            let reply = self.connection.call("text/plain; charset=utf-8", request.as_bytes()).await?;
            match Reply::read(reply.status().as_u16(), reply.body(), old_size, size) {
                Reply::Cosigned(lines) => return self.store(round, lines).await,
                Reply::KnownSize(known) => self.known_size = known,
                // Anyone may submit a checkpoint, and clients get newer ones with their proofs.
                Reply::Conflict(known) if known > size && known <= ctx.sinks.outbox.log_end()? => {
                    return Err(anyhow!("the log witness already has a newer checkpoint, of {known} entries").into());
                }
                Reply::Conflict(known) => return self.raise_alarm(round, known).await,
                Reply::NotRegistered => {
                    let failure = self.connection.failure(&reply, response::reason);
                    let advice = "check the URL, and register the key that `tally audit origin` prints";
                    return Err(Failure { fault: format!("{}; {advice}", failure.fault), ..failure });
                }
                Reply::Failed => return Err(self.connection.failure(&reply, response::reason)),
            }
        }
        Err(anyhow!("the log witness reports another size of the log after each request").into())
    }

    async fn store(&mut self, round: &Round, lines: &str) -> Result<(), Failure> {
        let (worker, name) = (self.worker, &self.worker.sink.name);
        let shared = &worker.ctx.witnessing;
        let added = round.cosigned.lock().add_cosignature(self.key, lines);
        added.context("the response has no valid cosignature (check `url` and `verifier_key`)")?;
        let _storing = shared.storing.lock().await;
        let cosigned = round.cosigned.lock().clone();
        let notes = protocol::keep(stored(&worker.ctx)?, cosigned);
        worker.store(EvidenceWrite::Cosigned(notes.iter().map(ToString::to_string).collect())).await?;
        if shared.alarm(name).is_some() {
            worker.store(EvidenceWrite::Alarm(name.clone(), None)).await?;
            shared.set_alarm(name, None);
            tracing::warn!(sink = %name, from_size = self.known_size, "the log witness cosigns again; its alarm ends");
        }
        self.known_size = round.size();
        worker.record_delivery(round.size());
        Ok(())
    }

    /// Always fails. The alarm describes the first refusal under the current origin.
    async fn raise_alarm(&self, round: &Round, witnessed_size: u64) -> Result<(), Failure> {
        let (ctx, sink) = (&self.worker.ctx, &self.worker.sink.name);
        let (origin, own_size) = (round.checkpoint.unverified().origin.clone(), round.size());
        if ctx.sinks.outbox.witness_alarm(sink)?.is_none_or(|alarm| alarm.origin != origin) {
            tracing::error!(%sink, origin, witnessed_size, own_size, "a log witness has seen another audit log");
            let alarm = WitnessAlarm { origin, since: now(), witnessed_size, own_size };
            let stored = self.worker.store(EvidenceWrite::Alarm(sink.clone(), Some(alarm.clone()))).await;
            // A full disk must not hide the alarm.
            ctx.witnessing.set_alarm(sink, Some(alarm));
            stored?;
        }
        let which = if witnessed_size > own_size { "longer" } else { "different" };
        Err(anyhow!("the log witness has seen a {which} log, of {witnessed_size} entries").into())
    }
}

//! Gives the outgoing process checkpoints and proofs, and checks the evidence that it returns.

use crate::blocking;
use crate::clock::now;
use crate::config::{Sink, SinkKind};
use crate::features::events::EventsContext;
use crate::features::events::sink::{ConfiguredSink, State};
use crate::features::log::public;
use crate::state::disk::commit;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::Checkpoint;
use tally_audit::witness::{SIGNED_NOTE_MAX_BYTES, SignedNote, TIMESTAMP_MAX_BYTES, VerifierKey, keep};
use tally_channel::sinks::{Evidence, GetCheckpoint, GetTimestampWait, ProveConsistency, SinkId, StoreEvidence};
use tally_domain::{Reason, Refusal};
use tally_events::Position;
use tally_ports::store::{EvidenceWrite, StoreError, TimestampRow, WitnessAlarm, Write, WriteBatch};

/// Loads a sink's alarm, and the size that its stored evidence covers.
pub(in crate::features::events) fn load(ctx: &EventsContext, sink: &Sink, state: &mut State) -> Result<(), StoreError> {
    let covered = if let Some(key) = witness_key(sink) {
        state.alarm = ctx.sinks.outbox.witness_alarm(&sink.name)?;
        let newest = stored(ctx)?.into_iter().find(|note| matches!(note.cosigned_at(&key), Ok(Some(_))));
        newest.map(|note| note.unverified().size)
    } else {
        ctx.sinks.outbox.last_timestamp(&sink.name)?.map(|last| last.size)
    };
    state.next = Position::at(covered.unwrap_or(0));
    Ok(())
}

/// Serves the calls, each only for a configured sink of the right kind.
pub fn register(ctx: &Arc<EventsContext>) {
    let handlers = ctx.helpers.outgoing.handlers();
    handlers.on(ctx, checkpoint);
    handlers.on_blocking(ctx, consistency);
    handlers.on_blocking(ctx, |ctx, GetTimestampWait(id)| timestamp_wait(ctx, id));
    handlers.on(ctx, store);
}

fn witness_key(sink: &Sink) -> Option<VerifierKey> {
    VerifierKey::parse_witness(sink.verifier_key.as_ref()?.trim()).ok()
}

fn stored(ctx: &EventsContext) -> Result<Vec<SignedNote>, StoreError> {
    Ok(ctx.sinks.outbox.cosigned_checkpoints()?.iter().filter_map(|note| SignedNote::parse(note).ok()).collect())
}

async fn checkpoint(ctx: Arc<EventsContext>, GetCheckpoint(id): GetCheckpoint) -> Result<String, Refusal> {
    ctx.sinks.get(id, |kind| !kind.delivers_events())?;
    let size = blocking::run(|| ctx.sinks.outbox.log_end())?;
    Ok(public::covering(&ctx.log, size).await?.to_string())
}

fn consistency(ctx: &Arc<EventsContext>, call: ProveConsistency) -> Result<Vec<[u8; 32]>, Refusal> {
    let ProveConsistency(id, added) = call;
    ctx.sinks.get(id, |kind| kind == SinkKind::Witness)?;
    if added.start == 0 || added.is_empty() || added.end > ctx.sinks.outbox.log_end()? {
        return Err(Refusal::malformed("size"));
    }
    Ok(ctx.audit_log.consistency(added.start, added.end)?.into_iter().map(|hash| hash.0).collect())
}

/// The schedule follows the store, so that restarts and reloads cause no further time stamps.
fn timestamp_wait(ctx: &EventsContext, id: SinkId) -> Result<Duration, Refusal> {
    let sink = ctx.sinks.get(id, |kind| kind == SinkKind::Timestamp)?;
    let interval = sink.config.checkpoint_interval().map_err(|_| Refusal::malformed("interval"))?;
    let Some(last) = ctx.sinks.outbox.last_timestamp(&sink.config.name)? else { return Ok(Duration::ZERO) };
    let left = interval.saturating_sub(Duration::from_millis(now().0.abs_diff(last.received_at.0)));
    Ok(if left.is_zero() && ctx.sinks.outbox.log_end()? == last.size { interval } else { left })
}

/// Accepts a checkpoint only as this node has issued it: with its signature under the current origin, and no other.
fn issued(text: &str, key: &VerifierKey) -> Option<SignedNote> {
    SignedNote::parse(text).ok().filter(|note| text.matches("\n— ").count() == 1 && note.verify(key).is_ok())
}

async fn store(ctx: Arc<EventsContext>, call: StoreEvidence) -> Result<(), Refusal> {
    let StoreEvidence { sink, checkpoint, evidence } = call;
    let sink = ctx.sinks.get(sink, |kind| !kind.delivers_events())?;
    let _storing = ctx.sinks.storing.lock().await;
    let key = blocking::run(|| public::verifier_key(&ctx.log))?;
    let note = issued(&checkpoint, &key).ok_or_else(|| Refusal::malformed("checkpoint"))?;
    let size = note.unverified().size;
    match (evidence, witness_key(&sink.config)) {
        (Evidence::Conflict(seen), Some(_)) => return raise_alarm(&ctx, &sink, note.unverified(), seen).await,
        (Evidence::Cosignatures { lines, from_size }, Some(key)) if lines.len() <= SIGNED_NOTE_MAX_BYTES => {
            write(&ctx, blocking::run(|| add_cosignatures(&ctx, note, &key, &lines))?).await?;
            end_alarm(&ctx, &sink, size, from_size).await?;
        }
        (Evidence::Timestamp(response), None) if response.len() <= TIMESTAMP_MAX_BYTES => {
            // A flood would push the real time stamps out of the store.
            if !blocking::run(|| timestamp_wait(&ctx, sink.id))?.is_zero() {
                return Err(Reason::Overloaded.into());
            }
            let row = TimestampRow { sink: sink.config.name.clone(), received_at: now(), size, checkpoint, response };
            write(&ctx, EvidenceWrite::Timestamp(row)).await?;
        }
        _ => return Err(Refusal::malformed("evidence")),
    }
    sink.state.lock().next = Position::at(size);
    Ok(())
}

/// Requires a valid cosignature by `key`, and also takes the valid ones of the other configured log witnesses.
fn add_cosignatures(
    ctx: &EventsContext,
    mut note: SignedNote,
    key: &VerifierKey,
    lines: &str,
) -> Result<EvidenceWrite, Refusal> {
    note.add_cosignature(key, lines).map_err(|_| Refusal::malformed("cosignature"))?;
    for other in ctx.sinks.all().iter().filter_map(|sink| witness_key(&sink.config)).filter(|other| other != key) {
        drop(note.add_cosignature(&other, lines));
    }
    Ok(EvidenceWrite::Cosigned(keep(stored(ctx)?, note).iter().map(ToString::to_string).collect()))
}

/// A cosignature of a shorter log than the refused one may be a replay, and ends nothing.
async fn end_alarm(ctx: &EventsContext, sink: &ConfiguredSink, size: u64, from_size: u64) -> Result<(), Refusal> {
    if sink.state.lock().alarm.as_ref().is_some_and(|alarm| size >= alarm.own_size) {
        write(ctx, EvidenceWrite::Alarm(sink.config.name.clone(), None)).await?;
        sink.state.lock().alarm = None;
        tracing::warn!(sink = %sink.config.name, from_size, "the log witness cosigns again; its alarm ends");
    }
    Ok(())
}

/// The alarm describes the first refusal under the current origin.
async fn raise_alarm(
    ctx: &EventsContext,
    sink: &ConfiguredSink,
    own: &Checkpoint,
    witnessed_size: u64,
) -> Result<(), Refusal> {
    let name = &sink.config.name;
    let Checkpoint { origin, size: own_size, .. } = own.clone();
    if blocking::run(|| ctx.sinks.outbox.witness_alarm(name))?.is_some_and(|alarm| alarm.origin == origin) {
        return Ok(());
    }
    tracing::error!(sink = %name, origin, witnessed_size, own_size, "a log witness has seen another audit log");
    let alarm = WitnessAlarm { origin, since: now(), witnessed_size, own_size };
    let stored = write(ctx, EvidenceWrite::Alarm(name.clone(), Some(alarm.clone()))).await;
    // A full disk must not hide the alarm.
    sink.state.lock().alarm = Some(alarm);
    stored
}

async fn write(ctx: &EventsContext, write: EvidenceWrite) -> Result<(), Refusal> {
    commit(ctx, WriteBatch { writes: vec![Write::Evidence(write)], log_entries: Vec::new() }).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::Digest;
    use tally_domain::dsse::SigningKey;

    #[test]
    fn a_checkpoint_is_accepted_only_as_it_was_issued() {
        let signer = SigningKey::ed25519(&[1; 32]);
        let key = VerifierKey::for_log("log", &signer.verifying_key());
        let text = Checkpoint { origin: "log".into(), size: 7, root: Digest([2; 32]) }.text();
        let note = format!("{text}\n{}", key.signature_line(&signer.sign(text.as_bytes())));
        assert!(issued(&note, &key).is_some());
        assert!(issued(&note.replace("\n7\n", "\n8\n"), &key).is_none());
        assert!(issued(&format!("{note}— witness AAAAAAAA\n"), &key).is_none());
        assert!(issued(&note, &VerifierKey::for_log("restored", &signer.verifying_key())).is_none());
    }
}

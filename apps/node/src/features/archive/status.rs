//! Reports the state of the archive: health findings, metrics and `GetArchive`. No report contacts the archive.

use super::retention::{Hold, expired_before, general_holds, holds, written_by};
use super::{ArchiveContext, setup};
use crate::clock::now;
use crate::config::archive::SEGMENT_ENTRIES;
use crate::state::fences::{Fences, UNCHECKED_HEARTBEATS_MAX};
use std::ops::Range;
use std::time::{Duration, Instant};
use tally_domain::health::{Finding, FindingKind};
use tally_domain::time::{INTENT_VALIDITY_MAX_MS, format_duration};
use tally_domain::{Digest, EditionRule, NodeName, Refusal, UnixMillis};
use tally_ports::store::ArchiveMarks;
use tally_proto::v1;

/// An ordinary segment takes seconds, and a request to S3 times out sooner by default.
const WAIT_MAX: Duration = Duration::from_secs(2 * 60);

/// A drop that is late by less than this costs little space, and its cause has a finding of its own.
const OVERDUE_MS: u64 = 24 * 60 * 60 * 1_000;

const RUNBOOK: &str = "docs/runbooks/archive-faults.md";

/// The task's state, for reports.
#[derive(Clone, Default)]
pub struct Status {
    /// The store's marks, as last read.
    pub marks: ArchiveMarks,
    /// The number of damaged segments that were written again since the start.
    pub rewritten: u64,
    /// The end of the last copy of an unfinished segment.
    pub(super) tail_end: u64,
    pub(super) recipients: Vec<Digest>,
    /// Whether a former recovery key of the node was a recipient, and the present one is not.
    pub(super) lacks_recovery_key: bool,
    /// The start of the running operation on the archive.
    pub(super) waiting_since: Option<Instant>,
    pub(super) damage: Option<Damage>,
    pub(super) held: Option<Held>,
    fault: Option<Fault>,
}

/// A segment that the node cannot repair.
#[derive(Clone)]
pub(super) struct Damage {
    pub entries: Range<u64>,
    pub detail: String,
}

/// Why the oldest segment is still in the store.
#[derive(Clone)]
pub(super) struct Held {
    pub holds: Vec<Hold>,
    pub expired_at: UnixMillis,
}

/// The last error, and the start of the consecutive failures.
#[derive(Clone)]
struct Fault {
    since: UnixMillis,
    detail: String,
}

impl Status {
    /// The number of entries that are known to be in the archive.
    pub fn copied(&self) -> u64 {
        self.marks.archived.max(self.tail_end)
    }

    /// Everything that is wrong with the archive, worst first.
    fn faults(&self, name: &NodeName, now: Instant) -> Vec<Finding> {
        let finding = |message: String, remedy: &str| {
            Finding::warning(FindingKind::Archive, name.as_str(), message, format!("{remedy}; see {RUNBOOK}"))
        };
        let damage = self.damage.as_ref().map(|Damage { entries, detail }| {
            let first = entries.start;
            let last = entries.end - 1;
            let message = format!("entries {first} to {last} are damaged in the archive of {name} ({detail})");
            finding(message, "restore the files from a copy of the archive").critical_if(true)
        });
        let fault = self.fault.as_ref().map(|Fault { since, detail }| {
            let message = format!("archiving at {name} has been failing since {since} ({detail})");
            finding(message, "fix the cause; until then the node keeps signing and drops nothing").with_date(*since)
        });
        let wait = self.waiting_since.map(|since| now.saturating_duration_since(since));
        let hang = wait.filter(|wait| *wait >= WAIT_MAX).map(|wait| {
            let message =
                format!("{name} has been waiting for its archive for {}", format_duration(wait.as_secs() * 1_000));
            finding(message, "check the archive's volume or service")
        });
        let recovery_key = self.lacks_recovery_key.then(|| {
            let message = format!("the new recovery key of {name} is not a recipient of its archive");
            let remedy = "keep the old recovery shares, add the new key to `recipients` under [archive], and restart \
                          the node";
            finding(message, remedy)
        });
        [damage, recovery_key, fault, hang].into_iter().flatten().collect()
    }

    /// Reports an expiry mark that refuses intents which are still valid. With correct clocks, it is days old.
    fn recent_mark(&self, name: &NodeName, now: UnixMillis) -> Option<Finding> {
        let mark = self.marks.expiry_mark.filter(|mark| now < mark.plus(INTENT_VALIDITY_MAX_MS))?;
        let message = format!("{name} refuses card, wrap and JWT intents that are dated up to {mark}, its expiry mark");
        let remedy = "check the clocks; see docs/runbooks/clock-errors.md".to_owned();
        Some(Finding::warning(FindingKind::Retention, "expiry_mark", message, remedy).critical_if(true))
    }

    /// The holds that need an operator. Limit windows and pending requests end by themselves.
    fn overdue(&self, now: UnixMillis) -> impl Iterator<Item = &Hold> {
        let overdue = self.held.iter().filter(move |held| held.expired_at.plus(OVERDUE_MS) <= now);
        overdue.flat_map(|held| &held.holds).filter(|hold| matches!(hold, Hold::Clock | Hold::Sink(_)))
    }
}

pub fn current(ctx: &ArchiveContext) -> Status {
    ctx.status.lock().clone()
}

/// Records the outcome of a round, and logs it if it differs from the last one.
pub(super) fn record(ctx: &ArchiveContext, error: Option<&anyhow::Error>) {
    let mut status = ctx.status.lock();
    let earlier = status.fault.take();
    if let Some(detail) = error.map(|error| format!("{error:#}")) {
        if earlier.as_ref().is_none_or(|earlier| earlier.detail != detail) {
            tracing::warn!(fault = detail, "cannot archive the audit log; nothing is dropped");
        }
        status.fault = Some(Fault { since: earlier.map_or_else(now, |earlier| earlier.since), detail });
    } else if earlier.is_some() {
        tracing::info!("archiving works again");
    }
}

fn configured_retention_ms(ctx: &ArchiveContext) -> Option<u64> {
    Some(ctx.config.archive.as_ref()?.retention?.ms)
}

fn tombstone_expiry_ms(ctx: &ArchiveContext) -> Option<u64> {
    Some(ctx.config.archive.as_ref()?.tombstone_expiry?.ms)
}

/// The health findings. They name files and sinks, so only auditors may see them.
pub fn findings(ctx: &ArchiveContext) -> Vec<Finding> {
    let name = ctx.name();
    let status = current(ctx);
    let lacks_edition = configured_retention_ms(ctx).is_some() && ctx.bundle().edition().lacks(EditionRule::Retention);
    let mut found = status.faults(name, Instant::now());
    found.extend(status.overdue(now()).chain(lacks_edition.then_some(&Hold::Edition)).map(|hold| {
        let message = format!("{name} keeps audit log entries beyond their retention, because {hold}");
        Finding::warning(FindingKind::Retention, hold.kind(), message, format!("follow {RUNBOOK}"))
    }));
    if tombstone_expiry_ms(ctx).is_some() && ctx.bundle().edition().lacks(EditionRule::TombstoneExpiry) {
        let message = format!("{name} keeps all tombstones, because `tombstone_expiry` needs bundle edition 4");
        let remedy = "upgrade all nodes, and raise `edition` in bundle.toml".to_owned();
        found.push(Finding::warning(FindingKind::Retention, "tombstone_expiry", message, remedy));
    }
    found.extend(status.recent_mark(name, now()));
    found.extend(deferred_checks(name, &ctx.fences));
    found
}

/// The rollback checks that stay unfinished. Both nodes report one, because the peer has another operator.
fn deferred_checks(name: &NodeName, fences: &Fences) -> Vec<Finding> {
    let mut found = Vec::new();
    for peer in fences.peers_where(|state| state.deferred_heartbeats >= UNCHECKED_HEARTBEATS_MAX) {
        let message =
            format!("the rollback check of {name} is deferred: it cannot read the log position that {peer} saw last");
        let remedy = format!("check the archive of {name}; see {RUNBOOK}");
        found.push(Finding::warning(FindingKind::Archive, name.as_str(), message, remedy));
    }
    for peer in fences.peers_where(|state| state.unproven_heartbeats >= UNCHECKED_HEARTBEATS_MAX) {
        let message =
            format!("the rollback check of {peer} is deferred: it has not proved that its log extends what {name} saw");
        let remedy = format!("ask the operator of {peer} to check its archive; see {RUNBOOK}");
        found.push(Finding::warning(FindingKind::Archive, peer.as_str(), message, remedy));
    }
    found
}

/// Answers `GetArchive`. `proposed_ms` is a retention to evaluate instead of the configured one.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn report(ctx: &ArchiveContext, proposed_ms: Option<u64>) -> Result<v1::GetArchiveResponse, Refusal> {
    let status = Status { marks: ctx.store.archive_marks()?, ..current(ctx) };
    let segment_entries = ctx.config.archive.as_ref().map_or(SEGMENT_ENTRIES, |settings| settings.segment_entries);
    let directory = |archive: std::sync::Arc<tally_archive::Archive>| archive.directory().to_owned();
    let mut report = v1::GetArchiveResponse {
        node: ctx.name().to_string(),
        location: setup::location(&ctx.config),
        directory: ctx.archive.get().map(directory).unwrap_or_default(),
        recipients: status.recipients.iter().map(ToString::to_string).collect(),
        log_size: ctx.store.log_size()?,
        archived_entries: status.copied(),
        dropped_entries: status.marks.first_stored,
        retention_ms: configured_retention_ms(ctx),
        tombstone_expiry_ms: tombstone_expiry_ms(ctx),
        expiry_mark_ms: status.marks.expiry_mark.map(|time| time.0),
        oldest_expirable_ms: status.marks.oldest_expirable.map(|time| time.0),
        faults: status.faults(ctx.name(), Instant::now()).iter().map(ToString::to_string).collect(),
        ..Default::default()
    };
    let has_archive_fault = !report.faults.is_empty();
    report.faults.extend(status.recent_mark(ctx.name(), now()).map(|finding| finding.to_string()));
    let Some(retention_ms) = proposed_ms.or(report.retention_ms) else { return Ok(report) };
    let end = expired_before(ctx, retention_ms, segment_entries)?;
    report.expired_entries = end - report.dropped_entries;
    let mut all = general_holds(ctx)?;
    if report.expired_entries > 0 {
        report.expired_until_ms = Some(written_by(ctx, end)?.0);
        all = holds(ctx, end, retention_ms)?;
    }
    if has_archive_fault && !all.contains(&Hold::Archive) {
        all.push(Hold::Archive);
    }
    report.holds =
        all.iter().map(|hold| v1::RetentionHold { kind: hold.kind().into(), message: hold.to_string() }).collect();
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archive_that_never_responds_is_reported_without_an_outage() {
        let name = NodeName::parse("node-1").unwrap();
        let start = Instant::now();
        let status = Status { waiting_since: Some(start), ..Status::default() };
        assert_eq!(status.faults(&name, start + WAIT_MAX / 2), []);
        let finding = status.faults(&name, start + WAIT_MAX).remove(0);
        assert_eq!((finding.kind, finding.outage()), (FindingKind::Archive, None));
    }

    #[test]
    fn rollback_check_that_stays_deferred_is_reported_at_both_nodes() {
        let [name, peer] = ["node-1", "node-2"].map(|name| NodeName::parse(name).unwrap());
        let fences = Fences::default();
        let limit = UNCHECKED_HEARTBEATS_MAX;
        let after = |deferred: u64, unproven: u64| {
            fences.with_peer(&peer, |state| {
                state.deferred_heartbeats = deferred;
                state.unproven_heartbeats = unproven;
            });
            deferred_checks(&name, &fences)
        };
        assert_eq!(after(limit - 1, limit - 1), []);
        assert!(after(limit, 0).remove(0).message.contains("check of node-1 is deferred"));
        assert!(after(0, limit).remove(0).message.contains("check of node-2 is deferred"));
    }

    #[test]
    fn only_lasting_holds_that_need_an_operator_are_overdue() {
        let holds = vec![Hold::Limit { id: "monthly".into(), window_ms: 1 }, Hold::Clock];
        let status = Status { held: Some(Held { holds, expired_at: UnixMillis(1) }), ..Status::default() };
        assert_eq!(status.overdue(UnixMillis(OVERDUE_MS)).count(), 0);
        assert_eq!(status.overdue(UnixMillis(OVERDUE_MS + 1)).collect::<Vec<_>>(), [&Hold::Clock]);
    }
}

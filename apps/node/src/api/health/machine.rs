//! Findings about this node's disk, process and event sinks.

use crate::api::visibility::Visibility;
use crate::clock::now;
use crate::features::events::evidence;
use crate::features::events::state::{SinkFailure, SinkProgress};
use crate::lifecycle;
use crate::node::Node;
use crate::state::disk_monitor::DiskStatus;
use crate::telemetry::metrics::recent::Recent;
use crate::timings::Task;
use std::time::{Duration, Instant};
use tally_domain::NodeName;
use tally_domain::health::{self, Finding, FindingKind};
use tally_domain::time::format_duration;
use tally_hsm_adapter::log_queue;
use tally_ports::store::WitnessAlarm;

/// A signature needs several commits in sequence, so at this latency it takes about a second.
const SLOW_WRITE: Duration = Duration::from_millis(250);

/// An append to the replicas' journal normally takes milliseconds.
const JOURNAL_WAIT_MAX: Duration = Duration::from_secs(2);

/// A round normally takes seconds, and every call within it times out much sooner than this.
const ROUND_MAX: Duration = Duration::from_secs(10 * 60);

/// How long lost log lines are reported, so that an alert has time to fire.
const LOG_LOSS_REPORTED_FOR: Duration = Duration::from_secs(60 * 60);

/// A sink that fails for less time than this is probably being restarted.
const SINK_FAILURE_MIN_MS: u64 = 60_000;

/// The tasks that run on every node.
const TASKS: [Task; 7] =
    [Task::Housekeeping, Task::Vault, Task::HsmBackup, Task::Erase, Task::Epochs, Task::Shares, Task::Presign];

fn format_time(time: Duration) -> String {
    format_duration(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

pub fn disk(node: &Node, visibility: &Visibility) -> Vec<Finding> {
    let status = node.disk.status();
    let measured = node.health.measurements();
    let mut found = store(node.name(), &status, measured.read_error.as_ref(), visibility);
    found.extend(measured.space.and_then(|space| space.finding(node.name(), now())));
    found
}

fn store(name: &NodeName, status: &DiskStatus, read_error: Option<&String>, visibility: &Visibility) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |kind, message: String, remedy| found.push(Finding::critical(kind, name.as_str(), message, remedy));
    if status.is_data_dir_lost {
        let remedy = "do not stop the node yet, because its open files can be saved; see docs/operate/disk-faults.md";
        add(FindingKind::DataDeleted, format!("the data directory of {name} was deleted, moved or replaced"), remedy);
    }
    if let Some(age) = status.oldest_operation.filter(|_| status.is_unresponsive || status.is_hung) {
        let message = format!("the data disk of {name} has not responded for {}", format_time(age));
        add(FindingKind::DiskHung, message, "check the volume and the kernel log; the node resumes when it responds");
    }
    if let Some(age) = status.journal_wait.filter(|age| *age >= JOURNAL_WAIT_MAX) {
        let message = format!("the database of {name} has not confirmed a write for {}", format_time(age));
        add(FindingKind::DiskHung, message, "check PostgreSQL and its synchronous standby");
    }
    for (verb, error) in [("write to", status.write_error.as_ref()), ("read from", read_error)] {
        let Some(error) = error else { continue };
        // An error can name files on the node's machine.
        let cause = if visibility.sees_all() { format!(" ({error})") } else { String::new() };
        add(FindingKind::StoreFailing, format!("{name} cannot {verb} its store{cause}"), "check its disk and its log");
    }
    found
}

pub fn process(node: &Node) -> Vec<Finding> {
    let name = node.name();
    let recent = node.metrics.recent();
    let now = Instant::now();
    let tasks = TASKS.into_iter().chain(node.backup.backups().target().map(|_| Task::Backup));
    let mut found: Vec<_> = tasks.filter_map(|task| stalled(name, task, recent, node.health.started(), now)).collect();
    found.extend(slow_writes(name, recent, now));
    found.extend(lifecycle::crashed_task().map(|task| {
        let message = format!("{name} is stopping, because its background task `{task}` crashed");
        Finding::critical(FindingKind::TaskCrashed, task, message, "start the node again, and report the bug")
    }));
    found.extend(log_queue::dropped().filter(|lost| lost.last_at.elapsed() < LOG_LOSS_REPORTED_FOR).map(|lost| {
        let message = format!("{name} has dropped {} lines of its operational log", lost.lines);
        let remedy = "check the program or disk that receives its standard error; the audit log is not affected";
        Finding::warning(FindingKind::LogDropped, name.as_str(), message, remedy)
    }));
    found.extend(node.reload.get().and_then(|last| last.fault).map(|_| health::reload_failed(name)));
    found
}

fn slow_writes(name: &NodeName, recent: &Recent, now: Instant) -> Option<Finding> {
    let latency = recent.write_latency(now).filter(|latency| *latency >= SLOW_WRITE)?;
    let message = format!("writes to the store of {name} take {}", format_time(latency));
    Some(Finding::warning(FindingKind::DiskSlow, name.as_str(), message, "check the load on its disk or database"))
}

/// Only housekeeping is critical: it spreads freezes and bundles, whereas the others can have long rounds of bulk work.
fn stalled(name: &NodeName, task: Task, recent: &Recent, started: Instant, now: Instant) -> Option<Finding> {
    let idle = now.saturating_duration_since(recent.last_round(task).unwrap_or(started));
    (idle > ROUND_MAX).then(|| {
        let label = task.label();
        let idle = format_time(idle);
        let message = format!("the background task `{label}` of {name} has not finished a round for {idle}");
        let remedy = "check its HSM, disks and log, and restart the node if the task makes no progress";
        Finding::warning(FindingKind::TaskStalled, label, message, remedy).critical_if(task == Task::Housekeeping)
    })
}

pub fn sinks(node: &Node) -> Vec<Finding> {
    let judge = |sink: SinkProgress| {
        let SinkFailure { since, next_try, .. } = sink.failure?;
        if next_try.is_none() {
            return Some(health::sink_paused(node.name(), sink.name.as_str()));
        }
        (since.plus(SINK_FAILURE_MIN_MS) <= now()).then(|| {
            let message = format!("sink {} of {} has been failing since {since}", sink.name, node.name());
            let remedy = "fix the receiver; the node keeps retrying and loses no events";
            Finding::warning(FindingKind::Sink, sink.name.as_str(), message, remedy).with_date(since)
        })
    };
    let alarms = evidence::alarms(&node.events).into_iter().map(|(sink, alarm)| {
        let WitnessAlarm { since, witnessed_size, own_size, .. } = alarm;
        let which = if witnessed_size > own_size { "longer" } else { "different" };
        let message = format!(
            "log witness {sink} refused the audit log of {} at {since}, when it had {own_size} entries, because it has \
             seen a {which} log of {witnessed_size} entries",
            node.name()
        );
        let remedy = "find out whether the node was restored or its log rewritten (docs/runbooks/log-witness-alarm.md)";
        Finding::critical(FindingKind::LogWitness, sink.as_str(), message, remedy).with_date(since)
    });
    node.events.sinks().progress().into_iter().filter_map(judge).chain(alarms).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::{Metrics, names};
    use tally_domain::health::Outage;

    fn name() -> NodeName {
        NodeName::parse("node-1").unwrap()
    }

    #[test]
    fn each_fault_of_the_store_is_an_outage_and_tenants_see_no_paths() {
        let busy = DiskStatus { oldest_operation: Some(SLOW_WRITE), ..DiskStatus::default() };
        let judge = |status: &DiskStatus| store(&name(), status, None, &Visibility::NO_TENANT);
        assert_eq!(judge(&busy), []);
        for (status, kind) in [
            (DiskStatus { is_unresponsive: true, ..busy.clone() }, FindingKind::DiskHung),
            (DiskStatus { journal_wait: Some(JOURNAL_WAIT_MAX), ..busy.clone() }, FindingKind::DiskHung),
            (DiskStatus { is_data_dir_lost: true, ..busy.clone() }, FindingKind::DataDeleted),
            (DiskStatus { write_error: Some("/srv/data".into()), ..busy.clone() }, FindingKind::StoreFailing),
        ] {
            let found = judge(&status).remove(0);
            assert_eq!((found.kind, found.outage()), (kind, Some(Outage::Store)));
            assert!(found.message.contains("node-1") && !found.message.contains("/srv"), "{found}");
        }
    }

    #[test]
    fn only_consistently_slow_writes_are_reported_and_the_warning_ends() {
        let metrics = Metrics::default();
        let now = Instant::now();
        let commit = |count, ms| {
            (0..count).for_each(|_| metrics.observe(&names::COMMIT_SECONDS, &[], Duration::from_millis(ms)));
            slow_writes(&name(), metrics.recent(), now)
        };
        assert_eq!((commit(1, 3_000), commit(9, 2)), (None, None));
        assert!(commit(20, 400).unwrap().message.ends_with("take 400 ms"));
        assert_eq!(slow_writes(&name(), metrics.recent(), Instant::now() + ROUND_MAX), None);
    }

    #[test]
    fn task_that_stops_finishing_rounds_or_never_finishes_one_is_reported() {
        let metrics = Metrics::default();
        let started = Instant::now();
        metrics.count_round(Task::Housekeeping);
        let judge = |task, now| stalled(&name(), task, metrics.recent(), started, now).map(|one| one.is_critical());
        let early = started + ROUND_MAX;
        let late = Instant::now() + 2 * ROUND_MAX;
        assert_eq!((judge(Task::Housekeeping, early), judge(Task::Backup, early)), (None, None));
        assert_eq!((judge(Task::Housekeeping, late), judge(Task::Backup, late)), (Some(true), Some(false)));
    }
}

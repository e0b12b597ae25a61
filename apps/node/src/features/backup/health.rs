//! The health findings about backups and recovery drills. They are warnings, because the node keeps serving.

use super::state::BackupItemState;
use super::{BackupContext, peers, status};
use crate::clock::now;
use tally_backup_format::drill::{Outcome, Receipt};
use tally_domain::health::{Finding, FindingKind};
use tally_domain::{NodeName, UnixMillis};

const HOUR_MS: u64 = 60 * 60 * 1_000;

/// A drill is due every quarter.
pub const DRILL_INTERVAL_MS: u64 = 92 * 24 * HOUR_MS;

/// Two weeks are enough to gather the custodians.
const DRILL_WARNING_MS: u64 = 14 * 24 * HOUR_MS;

/// A drill that has been unfinished for longer than this was interrupted.
const DRILL_DURATION_MAX_MS: u64 = 2 * HOUR_MS;

/// Wakes the backup task if a backup is about to be written, and returns whether one is.
pub fn write_due_backups(ctx: &BackupContext) -> bool {
    let is_due = status::items(ctx).iter().any(|(_, item)| matches!(item.state, BackupItemState::Due { .. }));
    if is_due {
        ctx.wake.notify_one();
    }
    is_due
}

/// Reads only memory. A backup that is merely due is not reported: if writing it fails, it becomes missing.
pub fn findings(ctx: &BackupContext) -> Vec<Finding> {
    let name = ctx.name();
    let items = status::items(ctx);
    let same_key = peers::with_same_recovery_key(ctx);
    let missing = items.iter().filter(|(_, item)| matches!(item.state, BackupItemState::Missing { .. })).count();
    let inventory = ctx.backups.inventory();
    let is_faulty = inventory.fault.is_some()
        || inventory.hsm_backup_fault.is_some()
        || inventory.files.values().any(|(_, stored)| stored.is_err());
    let messages = [
        (missing > 0).then(|| format!("{name} has no backup of {missing} of its shares and keys")),
        is_faulty.then(|| format!("the backup directory of {name} has a fault")),
        (!same_key.is_empty()).then(|| format!("{name} uses the same recovery key as {}", same_key.join(", "))),
    ];
    let warn = |message| Finding::warning(FindingKind::Backup, name.as_str(), message, "run `tally recovery status`");
    let drill = inventory.drill.1.as_ref().and_then(|receipt| drill(name, receipt, now()));
    messages.into_iter().flatten().map(warn).chain(drill).collect()
}

fn drill(name: &NodeName, receipt: &Receipt, now: UnixMillis) -> Option<Finding> {
    let started = UnixMillis(receipt.started_ms);
    let due = UnixMillis(receipt.passed_ms).plus(DRILL_INTERVAL_MS);
    let (message, date) = match receipt.outcome {
        Outcome::Passed if now.plus(DRILL_WARNING_MS) < due => return None,
        Outcome::Passed => (format!("the next recovery drill of {name} is due by {due}"), due),
        Outcome::Failed => (format!("the recovery drill of {name} at {started} FAILED"), started),
        _ if now < started.plus(DRILL_DURATION_MAX_MS) => return None,
        _ => (format!("the recovery drill of {name} at {started} was interrupted"), started),
    };
    let remedy = "run `tally recovery drill` with its custodians, and fix any fault that it reports";
    Some(Finding::warning(FindingKind::Drill, name.as_str(), message, remedy).with_date(date))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_drill_is_reported_immediately_and_the_next_one_over_a_week_before_it_is_due() {
        let judge = |outcome, days: u64| {
            let receipt = Receipt { outcome, started_ms: 1, passed_ms: 1, ..Receipt::default() };
            drill(&NodeName::parse("node-1").unwrap(), &receipt, UnixMillis(days * 24 * HOUR_MS))
        };
        assert!(judge(Outcome::Failed, 0).unwrap().message.contains("FAILED"));
        assert_eq!(judge(Outcome::Passed, 70), None);
        assert_eq!(judge(Outcome::Passed, 80).unwrap().date, Some(UnixMillis(1 + DRILL_INTERVAL_MS)));
    }
}

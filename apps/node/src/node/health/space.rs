//! Judges the free space of the data disk, and estimates when it will be full.

use std::collections::VecDeque;
use std::time::Duration;
use tally_domain::health::{Finding, FindingKind};
use tally_domain::time::format_duration;
use tally_domain::{NodeName, UnixMillis};

const MIB: u64 = 1024 * 1024;
const HOUR: u64 = 60 * 60;

/// Below this, one group of write batches may not fit.
const FULL_BYTES: u64 = MIB;

/// A disk is low on space if less than a tenth is free, unless that is still enough for a million signatures.
const LOW_BYTES_MAX: u64 = 10 * 1024 * MIB;

/// The estimate is rough, so the warning comes well over a week early.
const WARNING_BEFORE: Duration = Duration::from_secs(14 * 24 * HOUR);

/// A disk that is low on space and fills within this time cannot wait for the next working day.
const CRITICAL_BEFORE: Duration = Duration::from_secs(24 * HOUR);

/// Each half of the history covers a full day of traffic. With [`SAMPLE_INTERVAL`], it takes under 1 MiB.
const HISTORY: Duration = Duration::from_secs(48 * HOUR);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// The periods over which growth is measured. The short ones notice a new load quickly.
const WINDOWS: [Duration; 4] =
    [Duration::from_secs(30), Duration::from_secs(600), Duration::from_secs(4 * HOUR), HISTORY];

/// Growth is extrapolated to at most this multiple of its window: a busy minute says nothing about next week.
const EXTRAPOLATION_MAX: u32 = 100;

/// One measurement of the data disk.
#[derive(Debug, Clone, Copy)]
pub struct DiskSpace {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// The estimated time until the disk is full, if free space is shrinking steadily.
    pub full_in: Option<Duration>,
}

impl DiskSpace {
    pub fn full_in_ms(&self) -> Option<u64> {
        self.full_in.and_then(|time| u64::try_from(time.as_millis()).ok())
    }

    pub fn finding(&self, node: &NodeName, now: UnixMillis) -> Option<Finding> {
        let remedy = "enlarge the disk or remove other files from it, but never delete the store's files";
        if self.free_bytes < FULL_BYTES {
            let message = format!("the data disk of {node} is full");
            return Some(Finding::critical(FindingKind::DiskFull, node.as_str(), message, remedy));
        }
        let is_low = self.free_bytes < (self.total_bytes / 10).min(LOW_BYTES_MAX);
        let fills_within = |limit| self.full_in.is_some_and(|time| time <= limit);
        if !is_low && !fills_within(WARNING_BEFORE) {
            return None;
        }
        let forecast = self.full_in_ms().map(|ms| format!(", and will be full in about {}", format_duration(ms)));
        let free = self.free_bytes / MIB;
        let total = self.total_bytes / MIB;
        let message = format!("the data disk of {node} has {free} of {total} MiB free{}", forecast.unwrap_or_default());
        let mut finding = Finding::warning(FindingKind::DiskSpace, node.as_str(), message, remedy);
        finding.date = self.full_in_ms().map(|ms| now.plus(ms));
        Some(finding.critical_if(is_low && fills_within(CRITICAL_BEFORE)))
    }
}

/// Free bytes by uptime, which a change of the system clock does not affect.
#[derive(Default)]
pub struct SpaceHistory(VecDeque<(Duration, u64)>);

impl SpaceHistory {
    pub fn record(&mut self, at: Duration, free_bytes: u64, total_bytes: u64) -> DiskSpace {
        if self.0.back().is_none_or(|(last, _)| at >= *last + SAMPLE_INTERVAL) {
            self.0.push_back((at, free_bytes));
        }
        while self.0.get(1).is_some_and(|(second, _)| at >= *second + HISTORY) {
            self.0.pop_front();
        }
        let full_in = WINDOWS.into_iter().filter_map(|window| self.forecast(at, free_bytes, window)).min();
        DiskSpace { free_bytes, total_bytes, full_in }
    }

    /// Uses the slower half of the window, so that a single large file does not count as growth.
    fn forecast(&self, at: Duration, free_bytes: u64, window: Duration) -> Option<Duration> {
        let sample = |age| {
            let time = at.checked_sub(age)?;
            self.0.get(self.0.partition_point(|(taken, _)| *taken <= time).checked_sub(1)?).copied()
        };
        let seconds_left = |(from, before): (Duration, u64), (to, after): (Duration, u64)| {
            let used = u128::from(before.checked_sub(after)?);
            (u128::from(free_bytes) * to.saturating_sub(from).as_millis()).checked_div(used * 1_000)
        };
        let first = sample(window)?;
        let middle = sample(window / 2)?;
        let seconds = seconds_left(first, middle)?.max(seconds_left(middle, (at, free_bytes))?);
        Some(Duration::from_secs(u64::try_from(seconds).ok()?)).filter(|time| *time <= window * EXTRAPOLATION_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTAL: u64 = 100 * 1024 * MIB;
    const DAY: u64 = 24 * HOUR;

    /// Measures a disk every minute for 30 days. Returns each second of uptime with its finding.
    fn watch(used: impl Fn(u64) -> u64) -> Vec<(u64, Option<Finding>)> {
        let mut history = SpaceHistory::default();
        let node = NodeName::parse("node-1").unwrap();
        let measure = |second| {
            let space = history.record(Duration::from_secs(second), TOTAL.saturating_sub(used(second)), TOTAL);
            assert!(history.0.len() <= 48 * 60 + 1);
            (second, space.finding(&node, UnixMillis(second * 1_000)))
        };
        (0..=30 * DAY).step_by(60).map(measure).collect()
    }

    #[test]
    fn steady_growth_is_reported_with_its_date_and_becomes_critical_before_the_disk_is_full() {
        let seen = watch(|second| TOTAL * second / (30 * DAY));
        let at = |hours: usize| seen[hours * 60].1.clone();
        assert_eq!(at(15 * 24), None);
        let warning = at(17 * 24).unwrap();
        assert!(!warning.is_critical() && warning.date.unwrap().0.abs_diff(30 * DAY * 1_000) < 60_000, "{warning:?}");
        let urgent = at(29 * 24 + 1).unwrap();
        assert!(urgent.is_critical() && urgent.outage().is_none(), "{urgent:?}");
        assert_eq!(at(30 * 24).unwrap().kind, FindingKind::DiskFull);
    }

    #[test]
    fn traffic_in_office_hours_is_reported_throughout_the_last_week() {
        let busy = |second: u64| second / DAY * 8 * HOUR + (second % DAY).min(8 * HOUR);
        let seen = watch(|second| TOTAL * busy(second) / busy(30 * DAY));
        assert!(seen.iter().all(|(second, finding)| *second < 21 * DAY || finding.is_some()));
    }

    #[test]
    fn one_large_file_is_not_growth_but_little_space_is_a_warning() {
        let seen = watch(|second| second + if second > 3 * DAY { TOTAL / 2 } else { 0 });
        assert!(seen.iter().all(|(_, finding)| finding.is_none()));
        let low = watch(|_| TOTAL - 500 * MIB).pop().unwrap().1.unwrap();
        assert_eq!((low.kind, low.is_critical(), low.date), (FindingKind::DiskSpace, false, None));
    }
}

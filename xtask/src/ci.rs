//! Chooses and runs the groups and long runs that continuous integration has time for after the gate.

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::command::{git, git_paths};
use crate::stages::Stages;
use crate::tiers::Tiers;
use crate::{gate, long};

/// A run is stopped after 90 minutes. The difference is the margin for a part that takes longer than recorded.
const BUDGET: Duration = Duration::from_mins(75);

/// The group with the linters and type checkers of the other languages. It always runs, so that no change escapes them.
const LINT_GROUP: &str = "lint";

/// A group, or one part of a long run.
pub struct Part {
    kind: Kind,
    name: String,
    recorded: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    RequiredGroup,
    TouchedGroup,
    OtherGroup,
    LongRun,
}

impl Part {
    /// Whether the part may start after this much time.
    pub fn may_start(&self, used: Duration) -> bool {
        self.kind == Kind::RequiredGroup || used + self.recorded < BUDGET
    }

    fn run(&self, root: &Path) -> anyhow::Result<()> {
        if self.kind == Kind::LongRun { long::run(root, Some(&self.name)) } else { gate::group(root, &self.name) }
    }
}

/// The command that runs the part.
impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let command = if self.kind == Kind::LongRun { "long RUN" } else { "test GROUP" };
        write!(f, "make {command}={}", self.name)
    }
}

/// All parts in their order: the linters, the groups that the commits of the last day touch, and the rest. The last
/// two lists rotate with the number of commits, so that each part is sometimes first.
pub fn plan(root: &Path) -> anyhow::Result<Vec<Part>> {
    let tiers = Tiers::read(root)?;
    tiers.group(LINT_GROUP)?;
    let changed = git_paths(root, &["log", "-z", "--since=24 hours ago", "--name-only", "--no-renames", "--format="])?;
    let touched = tiers.touched_by(&changed);
    let mut parts = Vec::new();
    for (name, group) in &tiers.groups {
        let kind = match name.as_str() {
            LINT_GROUP => Kind::RequiredGroup,
            name if touched.contains(name) => Kind::TouchedGroup,
            _ => Kind::OtherGroup,
        };
        parts.push(Part { kind, name: name.clone(), recorded: Duration::from_mins(group.minutes) });
    }
    // A machine of continuous integration may forbid containers.
    for part in long::PARTS.iter().filter(|part| part.name != long::SYSTEMD) {
        let recorded = Duration::from_mins(part.minutes);
        parts.push(Part { kind: Kind::LongRun, name: part.name.to_owned(), recorded });
    }
    parts.sort_by_key(|part| part.kind);
    let commits: usize = git(root, &["rev-list", "--count", "HEAD"])?.trim().parse().context("git gave no number")?;
    for list in parts.chunk_by_mut(|a, b| a.kind == b.kind || a.kind == Kind::OtherGroup) {
        list.rotate_left(commits % list.len());
    }
    Ok(parts)
}

/// Runs every part that still fits. `used` is the time that the gate has taken.
pub fn run(root: &Path, used: Duration) -> anyhow::Result<()> {
    let start = Instant::now();
    let mut stages = Stages::default();
    let mut left_out = Vec::new();
    for part in plan(root)? {
        if part.may_start(used + start.elapsed()) {
            stages.run(&part.to_string(), || part.run(root));
        } else {
            left_out.push(part);
        }
    }
    let result = stages.finish(root, "ci");
    println!("\nThere was no time for these parts:");
    left_out.iter().for_each(|part| println!("  {part}"));
    result
}

/// Prints what [`run`] would do if each part took its recorded time.
pub fn dry_run(root: &Path, mut used: Duration) -> anyhow::Result<()> {
    for part in plan(root)? {
        let starts = part.may_start(used);
        println!("{:<9}{:>4} min  {part}", if starts { "runs" } else { "left out" }, part.recorded.as_secs() / 60);
        if starts {
            used += part.recorded;
        }
    }
    Ok(())
}

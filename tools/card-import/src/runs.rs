//! The file beside an import's output file that lists the runs which wrote its tokens.

use anyhow::{Context as _, ensure};
use std::path::{Path, PathBuf};
use tally_cli_support::disk;
use tally_cli_support::output::UsageError;
use tally_domain::RequestId;
use zeroize::Zeroizing;

const HEADING_START: &str = "runs,";

/// One run of the command. The node records each run's progress separately.
#[derive(Debug, Clone, Copy)]
pub struct Run {
    pub id: RequestId,
    /// The run has sent only input lines after this one.
    pub after_line: u64,
}

pub fn path(out: &Path) -> PathBuf {
    disk::with_suffix(out, ".runs")
}

fn heading(import: RequestId) -> String {
    format!("{HEADING_START}{import}")
}

/// The runs of this import that are listed beside the file `out`, oldest first.
pub fn read(out: &Path, import: RequestId) -> anyhow::Result<Vec<Run>> {
    let path = path(out);
    if !path.try_exists()? {
        return Ok(Vec::new());
    }
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    // An unrelated file may contain card numbers, and must not be replaced.
    let text = Zeroizing::new(text);
    ensure!(
        text.is_empty() || text.starts_with(HEADING_START),
        UsageError(format!("{} was edited, or is no list of runs; choose new result files", path.display()))
    );
    let mut lines = text.lines();
    if lines.next() != Some(&heading(import)) {
        return Ok(Vec::new());
    }
    let runs = lines.map(|line| {
        let (after_line, id) = line.split_once(',')?;
        Some(Run { id: RequestId::from_hex(id)?, after_line: after_line.parse().ok()? })
    });
    runs.collect::<Option<_>>().ok_or_else(|| UsageError(format!("{} was edited", path.display())).into())
}

/// Replaces the list. The caller holds the lock of the file `out`.
pub fn write(out: &Path, import: RequestId, runs: &[Run]) -> anyhow::Result<()> {
    let lines: String = runs.iter().map(|run| format!("{},{}\n", run.after_line, run.id)).collect();
    let text = format!("{}\n{lines}", heading(import));
    let path = path(out);
    if path.try_exists()? { disk::replace(&path, text) } else { disk::create(&path, text, disk::Mode::Secret) }
}

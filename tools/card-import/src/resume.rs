//! Finds where an import continues: after the last line that both the output file and the home node have. The node has
//! fewer lines if it was restored from a backup.

use super::result_files::{ResultFile, input_line};
use super::runs::{self, Run};
use anyhow::ensure;
use std::fs::File;
use std::path::{Path, PathBuf};
use tally_cli_support::disk;
use tally_cli_support::output::UsageError;
use tally_domain::RequestId;

/// The IDs by which result files name an import.
#[derive(Clone, Copy)]
pub struct ImportIds {
    /// The ID of new files. It shows that their runs must be listed beside them.
    pub current: RequestId,
    /// The ID of release 0.3.0.
    pub salted: RequestId,
    /// The ID of releases up to 0.2.0, if they could read the input file.
    pub unsalted: Option<RequestId>,
}

/// The result files, ready for the entries of a new run.
pub struct Resumed {
    pub import_id: RequestId,
    pub out: File,
    pub rejects: File,
    pub last_done_line: u64,
    pub rejected_before: u64,
    /// The node was not asked about the lines up to this one.
    pub last_unchecked_line: u64,
    pub void: Option<VoidTokens>,
}

/// The entries that were removed from the output file, because the node has lost their cards.
#[derive(serde::Serialize)]
pub struct VoidTokens {
    first_line: u64,
    last_line: u64,
    file: String,
}

impl VoidTokens {
    /// Saves the entries, if there are any. The user needs them to find the tokens in their own database.
    fn save(entries: &str, path: PathBuf) -> anyhow::Result<Option<Self>> {
        let mut lines = entries.lines().filter_map(input_line);
        let Some(first_line) = lines.next() else { return Ok(None) };
        disk::create(&path, entries, disk::Mode::Secret)?;
        let last_line = lines.next_back().unwrap_or(first_line);
        Ok(Some(Self { first_line, last_line, file: path.display().to_string() }))
    }

    pub fn warning(&self) -> String {
        let Self { first_line, last_line, file } = self;
        format!(
            "the earlier tokens of lines {first_line} to {last_line} are void, because the home node has lost their \
             cards. They were moved to {file}; replace them with the new tokens wherever you have stored them"
        )
    }
}

/// Cuts the result files back to what the node has, and adds the run `new_run`. `node_progress` returns the last line
/// that the node has of a run.
pub async fn resume(
    (out_path, rejects_path): (&Path, &Path),
    ids: ImportIds,
    new_run: RequestId,
    node_progress: impl AsyncFn(RequestId) -> anyhow::Result<u64>,
) -> anyhow::Result<Resumed> {
    let former_ids: Vec<_> = ids.unsalted.into_iter().chain([ids.salted]).collect();
    let mut out = ResultFile::open(out_path, ids.current, &former_ids)?;
    let import_id = out.import;
    let mut rejects = ResultFile::open(rejects_path, import_id, &former_ids)?;
    ensure!(
        rejects.count() == 0 || runs::read(rejects_path, rejects.import)?.is_empty(),
        UsageError(format!("{} has card tokens; are --out and --rejects swapped?", rejects_path.display()))
    );
    let mut runs = earlier_runs(out_path, &out, ids)?;
    let removed = out.cut_after(last_stored_line(out.last_line(), &runs, node_progress).await?);
    let void = VoidTokens::save(&removed, disk::with_suffix(out_path, &format!(".void-{new_run}")))?;
    let last_done_line = out.last_line();
    rejects.cut_after(last_done_line);
    runs.retain(|run| run.after_line < last_done_line);
    runs.push(Run { id: new_run, after_line: last_done_line });
    let resumed = Resumed {
        import_id,
        last_done_line,
        rejected_before: rejects.count(),
        last_unchecked_line: runs.first().map_or(0, |run| run.after_line),
        void,
        out: out.save()?,
        rejects: rejects.save()?,
    };
    // A run may leave the list only after its tokens have left the output file.
    runs::write(out_path, import_id, &runs)?;
    Ok(resumed)
}

fn earlier_runs(out_path: &Path, out: &ResultFile, ids: ImportIds) -> anyhow::Result<Vec<Run>> {
    let listed = runs::read(out_path, out.import)?;
    if !listed.is_empty() || out.count() == 0 {
        return Ok(listed);
    }
    ensure!(
        out.import != ids.current,
        UsageError(format!(
            "{} is missing or was edited, so the tokens in {} cannot be checked; put it back, or choose new files",
            runs::path(out_path).display(),
            out_path.display()
        ))
    );
    // Release 0.3.0 used the salted ID for every run, so it is in the audit log already. The unsalted ID is never sent,
    // because anyone could test a guess of the file against it.
    Ok(Vec::from_iter((out.import == ids.salted).then_some(Run { id: out.import, after_line: 0 })))
}

/// One count for the whole import would not do: a line whose response was lost is sent again and may get another token,
/// and a backup may have only the first.
async fn last_stored_line(
    mut last_line: u64,
    runs: &[Run],
    node_progress: impl AsyncFn(RequestId) -> anyhow::Result<u64>,
) -> anyhow::Result<u64> {
    for run in runs.iter().rev() {
        if run.after_line >= last_line {
            continue;
        }
        let stored_line = node_progress(run.id).await?;
        // This run checked the earlier ones before it stored anything, so a node that has a part of it has them too.
        if stored_line > run.after_line {
            return Ok(stored_line.min(last_line));
        }
        last_line = run.after_line;
    }
    Ok(last_line)
}

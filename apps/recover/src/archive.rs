//! `archive`: decrypts archived audit logs into the export folder that `tally audit verify` reads.

use crate::custody::Custody;
use crate::output::{CommandOutput, error_text, progress};
use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tally_archive_tools::export::{self, LogExport};
use tally_archive_tools::offline::{Extraction, History, LockedArchive, Problem};
use tally_backup_format::Decryptor;
use tally_domain::next_step::{Actor, NextStep, shell_quote};

/// Keeps the progress lines of a long run from flooding the terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// `tally-recover archive`
#[derive(Debug, clap::Args)]
pub struct Archive {
    /// An archive folder, a downloaded bucket, or one node's subdirectory in either.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// The export folder. If it already has a node's log, only the new entries are added.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Write the log to `NODE@LABEL` instead of `NODE`. Use this for a machine that was replaced.
    #[arg(long, value_name = "LABEL")]
    former: Option<String>,
    /// The version of the log to export, if a node was restored and its archive has several.
    ///
    /// Without this option, the command lists them. Repeat it if several nodes were restored.
    #[arg(long, value_name = "ID")]
    history: Vec<String>,
    #[command(flatten)]
    custody: Custody,
}

impl Archive {
    /// Exports every archive that it can, and reports the others.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        let archives = self.find()?;
        // Find what can fail before the custodians type their recovery shares.
        let mut keys = BTreeMap::new();
        let mut opened = Vec::new();
        export::prepare(&self.out)?;
        for (name, archive) in &archives {
            let key =
                self.custody.choose_key(&archive.recipients()).with_context(|| archive.dir.display().to_string())?;
            opened.push((name, archive, key.id(), LogExport::open(&self.out, name)?));
            keys.insert(key.id(), (archive.node.clone(), key));
        }
        let decryptors = self.custody.unlock_keys(&keys.into_values().collect::<Vec<_>>())?;
        let mut success = true;
        let mut lines = Vec::new();
        let mut logs = Vec::<Value>::new();
        for (name, archive, key, export) in opened {
            let decryptor = decryptors.iter().find(|it| it.id() == key).context("no recovery key was unlocked")?;
            let log = self.extract(archive, &**decryptor, export).unwrap_or_else(|error| CommandOutput {
                success: false,
                text: format!("NOT EXPORTED: {}", error_text(&error)),
                json: json!({ "node": archive.node, "error": format!("{error:#}") }),
            });
            success &= log.success;
            lines.push(format!("{name}: {}", log.text));
            logs.push(log.json);
        }
        let output = CommandOutput { success, text: lines.join("\n"), json: json!({ "ok": success, "logs": logs }) };
        // By default, each node archives its newest entries every ten minutes.
        let verify = format!("tally audit verify {} --bundle BUNDLE --end-tolerance 15m", shell_quote(&self.out));
        Ok(output.next_steps(&[NextStep::new(Actor::You, "verify the logs and their signatures").command(verify)]))
    }

    /// The archives, by the name of their directory in the export folder.
    fn find(&self) -> anyhow::Result<BTreeMap<String, LockedArchive>> {
        let label = self.former.as_ref().map(|label| format!("@{label}")).unwrap_or_default();
        let mut archives = BTreeMap::<String, LockedArchive>::new();
        for dir in &self.dirs {
            for archive in LockedArchive::find(dir)? {
                for other in archives.values().filter(|other| other.dir != archive.dir) {
                    let both = format!("{} and {}", other.dir.display(), archive.dir.display());
                    ensure!(
                        other.cluster == archive.cluster,
                        "{both} belong to different clusters: specify one cluster's subdirectories"
                    );
                    ensure!(
                        other.node != archive.node,
                        "{both} are both archives of {}: specify one subdirectory at a time, and add `--former old` \
                         for a machine that was replaced",
                        archive.node
                    );
                }
                archives.insert(format!("{}{label}", archive.node), archive);
            }
        }
        Ok(archives)
    }

    fn extract(&self, locked: &LockedArchive, key: &dyn Decryptor, export: LogExport) -> anyhow::Result<CommandOutput> {
        let node = &locked.node;
        let archive = locked.unlock(key).context("cannot decrypt the archive's key file")?;
        progress(&format!("{node}: listing the segments"));
        let catalog = archive.catalog()?;
        if let ([], [problem, ..]) = (catalog.histories.as_slice(), catalog.problems.as_slice()) {
            bail!("{problem}");
        }
        let history = self.choose(&catalog.histories)?;
        let mut shown = Instant::now();
        let Extraction { exported, problem } = archive.extract(history, export, |done| {
            if shown.elapsed() >= PROGRESS_INTERVAL {
                progress(&format!("{node}: {done} of {} entries", history.size));
                shown = Instant::now();
            }
        })?;
        // A damaged seal loses no entries if other segments, or an earlier export, have them.
        let mut problems = Vec::new();
        let mut warnings = Vec::new();
        for problem in catalog.problems.iter().chain(&problem) {
            let is_covered = matches!(problem, Problem::Unreadable { entries, .. } if entries.end <= exported.entries);
            if is_covered { &mut warnings } else { &mut problems }.push(problem.to_string());
        }
        warnings.extend(catalog.unsealed.iter().map(|entries| {
            let first = entries.start;
            let last = entries.end - 1;
            format!("entries {first} to {last} have no valid seal: the node was still writing them, or it was lost")
        }));
        let entries = exported.entries;
        let added = exported.added;
        let archived_at = history.written_at;
        if problems.is_empty() {
            // An export from the node may be ahead of the archive.
            exported.finish((entries == history.size).then_some(archived_at))?;
        }
        let verdict = if problems.is_empty() { "" } else { "INCOMPLETE: " };
        let mut lines = vec![format!("{verdict}{entries} entries ({added} new), last archived at {archived_at}")];
        lines.extend(problems.iter().cloned().chain(warnings.iter().map(|warning| format!("warning: {warning}"))));
        let json = json!({
            "node": node, "entries": entries, "added": added, "history": history.id, "archived_ms": archived_at.0,
            "problems": problems, "warnings": warnings,
        });
        Ok(CommandOutput { success: problems.is_empty(), text: lines.join("\n  "), json })
    }

    /// Never guesses between histories: a fork is something that the auditor must see.
    fn choose<'a>(&self, histories: &'a [History]) -> anyhow::Result<&'a History> {
        let chosen: Vec<_> = histories.iter().filter(|history| self.history.contains(&history.id)).collect();
        let line =
            |it: &History| format!("\n  --history {}  {} entries, last archived at {}", it.id, it.size, it.written_at);
        match (histories, chosen.as_slice()) {
            ([], _) => bail!("the archive has no segments yet"),
            ([only], _) | (_, &[only]) => Ok(only),
            _ => bail!(
                "the archive has {} versions of the log, so the node was restored from a backup or its log was \
                 rewritten. Choose one:{}",
                histories.len(),
                histories.iter().map(line).collect::<String>()
            ),
        }
    }
}

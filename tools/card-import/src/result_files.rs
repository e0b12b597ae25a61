//! The files that an import writes: card tokens, rejected lines and updates. In each, the first line identifies the
//! import, and the last line shows its progress.

use anyhow::{Context as _, ensure};
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tally_cli_support::output::UsageError;
use tally_domain::RequestId;
use zeroize::Zeroizing;

/// Quotes text as a CSV cell, and prevents spreadsheets from treating it as a formula.
pub fn csv_cell(text: &str) -> String {
    let text: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let guard = if text.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

fn heading(import: RequestId) -> String {
    format!("import,{import}\n")
}

/// A locked result file. Changes reach the disk only in [`ResultFile::save`].
pub struct ResultFile {
    path: PathBuf,
    file: File,
    pub import: RequestId,
    /// Complete lines, in the order of their input lines.
    pub entries: String,
    /// The input line of a last entry that was not completed.
    pub incomplete_line: Option<u64>,
}

impl ResultFile {
    /// Reads or creates a file of the import `import`, which earlier releases knew by `former_ids`.
    pub fn open(path: &Path, mut import: RequestId, former_ids: &[RequestId]) -> anyhow::Result<Self> {
        // An unrelated file may contain card numbers, so neither change it nor show its content.
        let unrelated_file = || {
            UsageError(format!(
                "{} was edited, or does not belong to an import of this file into this domain with these options and \
                 this client's intent key; choose a new file",
                path.display()
            ))
        };
        let unreadable = |error: io::Error| match error.kind() {
            io::ErrorKind::InvalidData => unrelated_file(),
            _ => UsageError(format!("cannot read {}: {error}", path.display())),
        };
        let file = open_locked(path)?;
        // A larger buffer would keep a copy of unrelated content.
        let mut reader = BufReader::with_capacity(1, &file);
        let mut first_line = Zeroizing::new(String::new());
        let expected = heading(import);
        (&mut reader).take(expected.len() as u64).read_line(&mut first_line).map_err(unreadable)?;
        let found = first_line.strip_prefix("import,").and_then(|id| RequestId::from_hex(id.strip_suffix('\n')?));
        ensure!(found.is_some() || expected.starts_with(first_line.as_str()), unrelated_file());
        let mut entries = String::new();
        reader.read_to_string(&mut entries).map_err(unreadable)?;
        // An import that failed immediately leaves only a heading. The next one may reuse the file with other options.
        if let Some(found) = found.filter(|_| !entries.is_empty()) {
            ensure!(found == import || former_ids.contains(&found), unrelated_file());
            import = found;
        }
        // A crash can leave an incomplete final line.
        let incomplete_line = input_line(&entries.split_off(entries.rfind('\n').map_or(0, |end| end + 1)));
        let lines: Option<Vec<u64>> = entries.lines().map(input_line).collect();
        ensure!(lines.is_some_and(|lines| lines.is_sorted()), unrelated_file());
        Ok(Self { path: path.into(), file, import, entries, incomplete_line })
    }

    pub fn count(&self) -> u64 {
        self.entries.lines().count() as u64
    }

    /// The input line of the last entry, or 0.
    pub fn last_line(&self) -> u64 {
        self.entries.lines().next_back().and_then(input_line).unwrap_or(0)
    }

    /// Removes and returns the entries for input lines after `line`.
    pub fn cut_after(&mut self, line: u64) -> String {
        let kept = self.entries.split_inclusive('\n').take_while(|entry| input_line(entry) <= Some(line));
        let kept_bytes = kept.map(str::len).sum();
        self.entries.split_off(kept_bytes)
    }

    /// Cuts the file back to its remaining entries, and returns it for appending.
    pub fn save(mut self) -> anyhow::Result<File> {
        let heading = heading(self.import);
        let written = match self.entries.len() {
            0 => self.file.set_len(0).and_then(|()| self.file.write_all(heading.as_bytes())),
            bytes => self.file.set_len((heading.len() + bytes) as u64),
        };
        written.and_then(|()| self.file.sync_all()).with_context(|| format!("cannot write {}", self.path.display()))?;
        Ok(self.file)
    }
}

/// The number of the input line that an entry is about.
pub fn input_line(entry: &str) -> Option<u64> {
    entry.split_once(',')?.0.parse().ok()
}

fn open_locked(path: &Path) -> anyhow::Result<File> {
    let path_text = path.display();
    let file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path);
    let file = file.with_context(|| format!("cannot write {path_text}"))?;
    // Two runs at once would send each card twice, and mix their lines.
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(UsageError(format!("another import is writing {path_text}")).into()),
        locked => locked.map(|()| file).with_context(|| format!("cannot lock {path_text}")),
    }
}

//! The two files that an import writes: card tokens and rejected lines. In each, the first line identifies the import,
//! and the last line shows its progress. The output file's first line also lists the runs that wrote its tokens.

use anyhow::{Context as _, ensure};
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tally_cli_support::disk;
use tally_cli_support::output::UsageError;
use tally_domain::RequestId;
use zeroize::Zeroizing;

/// Enough for a heading with 20,000 runs. The bound keeps a large unrelated file from being read.
const HEADING_MAX_BYTES: u64 = 1 << 20;

const HEADING_START: &str = "import,";

/// Quotes text as a CSV cell, and prevents spreadsheets from treating it as a formula.
pub fn csv_cell(text: &str) -> String {
    let text: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let guard = if text.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

/// One run of the command. The node records each run's progress separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    pub id: RequestId,
    /// The run has sent only input lines after this one.
    pub after_line: u64,
}

/// The first line of a result file. It has two cells, like an entry, for the sake of strict CSV readers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heading {
    pub import: RequestId,
    /// Oldest first. Releases up to 0.3.0 listed none.
    pub runs: Vec<Run>,
}

impl Heading {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.strip_prefix(HEADING_START)?.strip_suffix('\n')?.split(' ');
        let import = RequestId::from_hex(words.next()?)?;
        let runs = words.map(|word| {
            let (after_line, id) = word.split_once(':')?;
            Some(Run { id: RequestId::from_hex(id)?, after_line: after_line.parse().ok()? })
        });
        Some(Self { import, runs: runs.collect::<Option<_>>()? })
    }

    fn to_line(&self) -> String {
        let runs: String = self.runs.iter().map(|run| format!(" {}:{}", run.after_line, run.id)).collect();
        format!("{HEADING_START}{}{runs}\n", self.import)
    }
}

/// A locked result file. Changes reach the disk only in [`ResultFile::save`].
pub struct ResultFile {
    path: PathBuf,
    file: File,
    pub heading: Heading,
    /// Complete lines, in the order of their input lines.
    entries: String,
}

impl ResultFile {
    /// Reads or creates a file of the import `import`, which an earlier release may have named `former_id`.
    pub fn open(path: &Path, import: RequestId, former_id: Option<RequestId>) -> anyhow::Result<Self> {
        // An unrelated file may contain card numbers, so neither change it nor show its content.
        let unrelated_file = || {
            UsageError(format!(
                "{} was edited, or does not belong to an import of this file into this domain with these options and \
                 this client's intent key; choose a new file",
                path.display()
            ))
        };
        let file = open_locked(path)?;
        // A larger buffer would keep a copy of unrelated content.
        let mut reader = BufReader::with_capacity(1, &file);
        let mut first_line = Zeroizing::new(String::new());
        (&mut reader).take(HEADING_MAX_BYTES).read_line(&mut first_line).map_err(|_| unrelated_file())?;
        let mut heading = Heading { import, runs: Vec::new() };
        let found = Heading::parse(&first_line);
        ensure!(found.is_some() || heading.to_line().starts_with(first_line.as_str()), unrelated_file());
        let mut entries = String::new();
        reader.read_to_string(&mut entries).map_err(|_| unrelated_file())?;
        // An import that failed immediately leaves only a heading. The next one may reuse the file with other options.
        if let Some(found) = found.filter(|_| !entries.is_empty()) {
            ensure!(found.import == import || Some(found.import) == former_id, unrelated_file());
            heading = found;
        }
        // A crash can leave an incomplete final line.
        entries.truncate(entries.rfind('\n').map_or(0, |end| end + 1));
        let lines: Option<Vec<u64>> = entries.lines().map(input_line).collect();
        ensure!(lines.is_some_and(|lines| lines.is_sorted()), unrelated_file());
        Ok(Self { path: path.into(), file, heading, entries })
    }

    /// The input line of the last entry, or 0.
    pub fn last_line(&self) -> u64 {
        self.entries.lines().next_back().and_then(input_line).unwrap_or(0)
    }

    /// The number of entries.
    pub fn count(&self) -> u64 {
        self.entries.lines().count() as u64
    }

    /// Removes and returns the entries for input lines after `line`. Also removes the runs that have no entry left.
    pub fn cut_after(&mut self, line: u64) -> String {
        let kept = self.entries.split_inclusive('\n').take_while(|entry| input_line(entry) <= Some(line));
        let kept_bytes = kept.map(str::len).sum();
        let removed = self.entries.split_off(kept_bytes);
        let last_line = self.last_line();
        self.heading.runs.retain(|run| run.after_line < last_line);
        removed
    }

    /// Writes the file, and returns it for appending.
    pub fn save(mut self) -> anyhow::Result<File> {
        let text = self.heading.to_line() + &self.entries;
        if self.entries.is_empty() {
            let written = self.file.set_len(0).and_then(|()| self.file.write_all(text.as_bytes()));
            written.with_context(|| format!("cannot write {}", self.path.display()))?;
            return Ok(self.file);
        }
        // A crash while the heading grows must not damage the entries.
        disk::replace(&self.path, text)?;
        open_locked(&self.path)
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

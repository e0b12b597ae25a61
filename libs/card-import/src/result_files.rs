//! The two files that an import writes: card tokens and rejected lines. In each, the first line identifies the import,
//! and the last line shows its progress.

use anyhow::Context as _;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use tally_cli_support::output::UsageError;
use zeroize::Zeroizing;

/// Quotes text as a CSV cell, and prevents spreadsheets from treating it as a formula.
pub fn csv_cell(text: &str) -> String {
    let text: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let guard = if text.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

/// Whether a file exists and begins with `heading`.
pub fn has_heading(path: &Path, heading: &str) -> bool {
    let mut start = Zeroizing::new(vec![0; heading.len()]);
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && *start == heading.as_bytes()
}

/// Opens a result file that begins with `heading`, to append to it. Returns the file, the last input line that it
/// covers, and its number of entries. Removes an incomplete final line, and all entries for input lines after `last`.
pub fn open_for_resume(path: &Path, heading: &str, last: Option<u64>) -> anyhow::Result<(File, u64, u64)> {
    let path_text = path.display();
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
        .with_context(|| format!("cannot write {path_text}"))?;
    // Two runs at once would send each card twice, and mix their lines.
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            return Err(UsageError(format!("another import is writing {path_text}")).into());
        }
        locked => locked.with_context(|| format!("cannot lock {path_text}"))?,
    }
    let mut text = Zeroizing::new(String::new());
    // An unrelated file may contain card numbers, so neither change it nor show its content.
    let unrelated_file = || {
        UsageError(format!(
            "{path_text} does not belong to an import of this file into this domain with these options and this client's intent key; choose a new file"
        ))
    };
    // Check the heading first, so that a large unrelated file is not read.
    (&file).take(heading.len() as u64).read_to_string(&mut text).map_err(|_| unrelated_file())?;
    let rest_bytes = if *text == heading { u64::MAX } else { 1 };
    (&file).take(rest_bytes).read_to_string(&mut text).map_err(|_| unrelated_file())?;
    let Some(lines) = text.strip_prefix(heading) else {
        // An import that failed immediately leaves only a heading. The next import may reuse the file with other
        // options.
        let has_only_heading =
            text.starts_with("import,") && text.len() == heading.len() && text.find('\n') == Some(text.len() - 1);
        if !heading.starts_with(text.as_str()) && !has_only_heading {
            return Err(unrelated_file().into());
        }
        file.set_len(0)?;
        file.seek(SeekFrom::Start(0))?;
        file.write_all(heading.as_bytes()).with_context(|| format!("cannot write {path_text}"))?;
        return Ok((file, 0, 0));
    };
    let (mut valid_bytes, mut last_line, mut count) = (heading.len(), 0, 0);
    for line in lines.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let number = line.split(',').next().and_then(|number| number.parse::<u64>().ok()).ok_or_else(unrelated_file)?;
        if last.is_some_and(|last| number > last) {
            break;
        }
        (valid_bytes, last_line, count) = (valid_bytes + line.len(), number, count + 1);
    }
    file.set_len(valid_bytes as u64)?;
    file.seek(SeekFrom::End(0))?;
    Ok((file, last_line, count))
}

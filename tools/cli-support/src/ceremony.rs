//! The folder of a ceremony's run, and the instructions that `tally ceremony next` prints.

use crate::disk::{self, Mode};
use crate::input;
use crate::output::UsageError;
use anyhow::{Context as _, anyhow, ensure};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::{Path, PathBuf};
use tally_ceremony::file::{FILE_MAX_BYTES, FILES_MAX, FOLDER_MAX_BYTES, Files};
use tally_ceremony::text::SOURCE_MAX_BYTES;
use tally_ceremony::{Invalid, Run, Script};

pub struct Folder {
    /// The folder, as the user named it.
    pub dir: PathBuf,
    pub run: Run,
    /// The names that begin with a dot, such as `.git` or an interrupted write. They are not part of the transcript.
    pub ignored: Vec<String>,
    files: Files,
}

impl Folder {
    /// Reads and verifies all files.
    pub fn read(dir: &Path) -> anyhow::Result<Self> {
        let (files, ignored) = read_files(dir)?;
        let run = Run::load(&files).map_err(|error| anyhow!("{}: {error}", dir.display()))?;
        Ok(Self { dir: dir.into(), run, ignored, files })
    }

    /// Whether the files have changed since they were read. It verifies no signature.
    pub fn has_changed(&self) -> anyhow::Result<bool> {
        Ok(read_files(&self.dir)?.0 != self.files)
    }

    /// Reads the files again, which must be of the same run.
    pub fn reread(&mut self) -> anyhow::Result<()> {
        let fresh = Self::read(&self.dir)?;
        ensure!(fresh.run.opening.digest == self.run.opening.digest, "{} now holds another run", self.dir.display());
        *self = fresh;
        Ok(())
    }

    /// Whether the folder is missing, or has no file of a transcript.
    pub fn is_unused(dir: &Path) -> anyhow::Result<bool> {
        Ok(!dir.exists() || read_files(dir)?.0.is_empty())
    }

    /// Starts a folder with its first file.
    pub fn create(dir: &Path, (name, bytes): (String, Vec<u8>)) -> anyhow::Result<Self> {
        let files = Files::from([(name.clone(), bytes.clone())]);
        let run = Run::load(&files)?;
        std::fs::create_dir_all(dir)
            .and_then(|()| disk::sync_parent_dir(dir))
            .with_context(|| format!("cannot create {}", dir.display()))?;
        disk::create(&dir.join(name), bytes, Mode::Public)?;
        Ok(Self { dir: dir.into(), run, ignored: Vec::new(), files })
    }

    /// Writes a file whole and durably, unless the run would reject it. A file that exists is left as it is.
    pub fn add(&mut self, (name, bytes): (String, Vec<u8>)) -> anyhow::Result<()> {
        if self.files.contains_key(&name) {
            return Ok(());
        }
        let mut files = self.files.clone();
        files.insert(name.clone(), bytes.clone());
        let run = Run::load(&files).context("nothing was written")?;
        disk::create(&self.dir.join(name), bytes, Mode::Public)?;
        self.files = files;
        self.run = run;
        Ok(())
    }
}

fn read_files(dir: &Path) -> anyhow::Result<(Files, Vec<String>)> {
    let unreadable = |error| UsageError(format!("cannot read the folder {}: {error}", dir.display()));
    let mut files = Files::new();
    let mut ignored = Vec::new();
    let mut total_bytes = 0;
    for (count, entry) in std::fs::read_dir(dir).map_err(unreadable)?.enumerate() {
        ensure!(count < FILES_MAX, "{} has more than {FILES_MAX} files", dir.display());
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().escape_debug().to_string();
        if name.starts_with('.') {
            ignored.push(name);
            continue;
        }
        // Opening a pipe or a device could block.
        ensure!(
            entry.path().is_file(),
            "{}: {name} is not a record of a ceremony; move it out of the folder",
            dir.display()
        );
        let bytes = input::file(&entry.path(), FILE_MAX_BYTES as u64)?;
        total_bytes += bytes.len();
        ensure!(total_bytes <= FOLDER_MAX_BYTES, "{} is larger than {FOLDER_MAX_BYTES} bytes", dir.display());
        files.insert(name, bytes);
    }
    ignored.sort();
    Ok((files, ignored))
}

/// Reads a script or a participants file.
pub fn read_source<T>(path: &Path, parse: fn(&[u8]) -> Result<T, Invalid>) -> anyhow::Result<T> {
    // One byte more than any encoding needs, so that the parser reports the limit.
    let bytes = input::read_prefix(path, 4 * SOURCE_MAX_BYTES as u64 + 1)?;
    Ok(parse(&bytes).map_err(|error| UsageError(format!("{}: {error}", path.display())))?)
}

pub fn read_script(path: &Path) -> anyhow::Result<Script> {
    read_source(path, Script::parse)
}

/// One participant's next action. It has the same text and JSON as the next steps of other commands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cue {
    /// The participant and their role.
    pub who: String,
    /// The instruction.
    pub action: String,
    /// The shell commands, in order.
    pub commands: Vec<String>,
}

impl fmt::Display for Cue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A script's text must not be able to add a line that looks like a command.
        let one_line = |text: &str| text.replace(char::is_control, " ");
        write!(f, "Next ({}): {}", self.who, one_line(&self.action))?;
        self.commands.iter().try_for_each(|command| write!(f, "\n    {}", one_line(command)))
    }
}

//! Programs that must not compile, for example one that copies a presignature or prints a card number.
//!
//! Each `tests/ui/NAME.rs` of a crate is compiled against the workspace's libraries, and rustc must print the errors in
//! `NAME.stderr`. The libraries are those that the tests use, so nothing is compiled again.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use cargo_metadata::Message;

use crate::build;
use crate::command::target_dir;

/// The folder of such programs, below a crate's folder.
const FOLDER: &str = "tests/ui";

/// What to do with the errors that rustc prints.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ErrorMode {
    /// Fail if they differ from the `.stderr` file.
    Compare,
    /// Write them to the `.stderr` file.
    Record,
}

/// Compiles every such program of the workspace.
pub fn run(root: &Path, errors: ErrorMode) -> anyhow::Result<()> {
    let programs = programs(root)?;
    let externs = externs(root)?;
    ensure!(!programs.is_empty(), "no crate has programs in {FOLDER}");
    let mut mismatches = Vec::new();
    for program in &programs {
        let actual_errors = compile(root, program, &externs)?;
        let file = root.join(program).with_extension("stderr");
        if errors == ErrorMode::Record {
            fs::write(&file, actual_errors).with_context(|| format!("cannot write {}", file.display()))?;
        } else if actual_errors
            != fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?
        {
            mismatches.push(format!("{} fails with other errors than expected:\n{actual_errors}", program.display()));
        }
    }
    ensure!(
        mismatches.is_empty(),
        "{}If the new errors are correct, record them: cargo xtask compile-fail --record",
        mismatches.concat()
    );
    println!("{} programs fail to compile, as they must", programs.len());
    Ok(())
}

/// The programs' paths, relative to the root.
fn programs(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let metadata = cargo_metadata::MetadataCommand::new().current_dir(root).no_deps().exec()?;
    let mut programs = Vec::new();
    for folder in metadata.packages.iter().map(|package| package.manifest_path.with_file_name(FOLDER)) {
        if folder.is_dir() {
            for entry in fs::read_dir(folder)? {
                programs.push(entry?.path().strip_prefix(&metadata.workspace_root)?.to_owned());
            }
        }
    }
    programs.retain(|path| path.extension().is_some_and(|extension| extension == "rs"));
    programs.sort();
    Ok(programs)
}

/// rustc's arguments for the libraries of the workspace. Only cargo knows which files in its folder are the current
/// ones.
fn externs(root: &Path) -> anyhow::Result<Vec<OsString>> {
    let mut arguments = vec!["-L".into(), target_dir(root).join("debug/deps").into()];
    for message in build::messages(root, build::TESTS)? {
        if let Message::CompilerArtifact(artifact) = message
            && artifact.target.name.starts_with("tally_")
            && let Some(library) = artifact.filenames.iter().find(|file| file.extension() == Some("rlib"))
        {
            arguments.push(format!("--extern={}={library}", artifact.target.name).into());
        }
    }
    Ok(arguments)
}

/// The errors that rustc prints for a program, one on each line. It is an error if the program compiles.
fn compile(root: &Path, program: &Path, externs: &[OsString]) -> anyhow::Result<String> {
    let out = tempfile::tempdir()?;
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "--emit=metadata", "--error-format=short", "--allow=warnings", "--out-dir"]);
    let output = rustc.arg(out.path()).args(externs).arg(program).current_dir(root).output();
    let output = output.context("cannot start rustc")?;
    ensure!(!output.status.success(), "{} compiles, and must not", program.display());
    let printed = String::from_utf8_lossy(&output.stderr);
    let prefix = format!("{}:", program.display());
    let errors: String = printed.split_inclusive('\n').filter_map(|line| line.strip_prefix(&prefix)).collect();
    ensure!(!errors.is_empty(), "rustc failed, but not because of {}:\n{printed}", program.display());
    Ok(errors)
}

//! The quick check: formatting and the project's own rules (`tidy`), then clippy and the tests of the edited crates. It
//! starts no cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::command::{execute, git_paths};
use crate::gate;
use crate::stages::Stages;
use crate::tools::Tool;

/// Checks these packages or, if none is named, the edited ones.
pub fn run(root: &Path, requested_packages: &[String]) -> anyhow::Result<()> {
    let packages = if requested_packages.is_empty() {
        edited_packages(root)?
    } else {
        requested_packages.iter().cloned().collect()
    };
    let mut stages = Stages::default();
    gate::check_style(root, &mut stages);
    if packages.is_empty() {
        println!("\nNo crate was edited. To check one anyway: make check CRATES=tally-policy");
    } else {
        stages.run("clippy and tests", || {
            let mut tests = Command::new(Tool::NEXTEST.install(root)?);
            // Skip the optimisation that the gate uses, because compiling takes longer here than the tests do.
            tests.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env("CLIPPY_ARGS", "-Dwarnings");
            tests.args(["nextest", "run", "--locked", "--profile", "check", "--no-tests", "warn"]);
            execute(root, tests.args(packages.iter().flat_map(|name| ["--package", name])))
        });
    }
    stages.finish(root, "check")
}

/// The packages that have uncommitted changes or, if nothing is uncommitted, that the last commit changed.
pub fn edited_packages(root: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut files = git_paths(root, &["diff", "-z", "--name-only", "--no-renames", "HEAD"])?;
    files.extend(git_paths(root, &["ls-files", "-z", "--others", "--exclude-standard"])?);
    if files.is_empty() {
        files = git_paths(root, &["show", "-z", "--name-only", "--no-renames", "--format=", "HEAD"])?;
    }
    let metadata = cargo_metadata::MetadataCommand::new().current_dir(root).no_deps().exec()?;
    let workspace = metadata.workspace_root.as_std_path();
    let is_edited = |package: &&cargo_metadata::Package| {
        let folder = package.manifest_path.parent();
        folder.is_some_and(|folder| files.iter().any(|file| workspace.join(file).starts_with(folder)))
    };
    Ok(metadata.packages.iter().filter(is_edited).map(|package| package.name.to_string()).collect())
}

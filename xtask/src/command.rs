//! Starts cargo, git and other programs in the checkout.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, ensure};

pub(crate) fn target_dir(root: &Path) -> PathBuf {
    root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Runs a command under a headline, and prints its time.
pub(crate) fn run_step(root: &Path, headline: &str, command: &mut Command) -> anyhow::Result<()> {
    println!("\n==> {headline}");
    let start = Instant::now();
    execute(root, command).with_context(|| format!("\n==> {headline} FAILED after {:.1?}", start.elapsed()))?;
    println!("==> {headline}: {:.1?}", start.elapsed());
    Ok(())
}

/// Runs a command in `root`. The error shows the command line.
pub(crate) fn execute(root: &Path, command: &mut Command) -> anyhow::Result<()> {
    let status =
        command.current_dir(root).status().with_context(|| format!("cannot start: {}", command_line(command)))?;
    ensure!(status.success(), "the command was: {}", command_line(command));
    Ok(())
}

/// Runs git in `root`, and returns its output.
pub(crate) fn git(root: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    output(root, Command::new("git").args(arguments))
}

/// Runs a command in `root`, and returns its output.
pub(crate) fn output(root: &Path, command: &mut Command) -> anyhow::Result<String> {
    let line = command_line(command);
    let output = command.current_dir(root).output().with_context(|| format!("cannot start: {line}"))?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The paths that git prints. The arguments must include `-z`.
pub(crate) fn git_paths(root: &Path, arguments: &[&str]) -> anyhow::Result<Vec<PathBuf>> {
    Ok(git(root, arguments)?.split_terminator('\0').map(PathBuf::from).collect())
}

fn command_line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

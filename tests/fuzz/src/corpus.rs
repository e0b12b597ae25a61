//! The files of `corpus/`: one directory for each target.

use crate::target::Target;
use std::io;
use std::path::PathBuf;

fn directory(target: &Target) -> PathBuf {
    tally_checkout::path("tests/fuzz/corpus").join(target.name)
}

/// Returns the seed inputs, and how many of them are the target's own examples. Those come first and must be accepted.
/// The corpus files follow, and may contain anything.
pub fn examples(target: &Target) -> (Vec<Vec<u8>>, usize) {
    let mut all = (target.examples)();
    let builtin_count = all.len();
    let Ok(entries) = std::fs::read_dir(directory(target)) else { return (all, builtin_count) };
    let mut paths: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    // The file system's order differs between machines.
    paths.sort();
    all.extend(
        paths.into_iter().map(|path| std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))),
    );
    (all, builtin_count)
}

/// Writes all examples of a target to a directory, for a fuzzer that reads its seeds from files.
///
/// # Errors
/// Any file system error.
pub fn write_examples(target: &Target, into: &std::path::Path) -> io::Result<()> {
    std::fs::create_dir_all(into)?;
    examples(target)
        .0
        .iter()
        .enumerate()
        .try_for_each(|(i, bytes)| std::fs::write(into.join(format!("example-{i}")), bytes))
}

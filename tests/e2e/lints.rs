//! The linters and type checkers of other languages. Git lists the files, so a new file needs no entry here.

mod go;
mod python;
mod typescript;

use std::path::{Path, PathBuf};

/// Tests get the linter, but no type checker.
fn is_test(file: &Path) -> bool {
    file.iter().any(|part| part == "test" || part == "tests")
}

/// Removes the files below `folder` from the list, and returns them.
fn take(files: &mut Vec<PathBuf>, folder: &str) -> Vec<PathBuf> {
    files.extract_if(.., |file| file.starts_with(folder)).collect()
}

/// The nearest folder above `file` that has a file called `name`. Both paths are relative to the checkout.
fn folder_with<'a>(name: &str, file: &'a Path) -> Option<&'a Path> {
    file.ancestors().skip(1).find(|folder| tally_checkout::path(folder.join(name)).is_file())
}

//! Finds the checkout and its programs at run time, for tests, benchmarks and `xtask`.
//!
//! Checkouts share compiled crates through the build cache. A crate that had a path compiled in could not be shared.
#![expect(clippy::expect_used, reason = "no test or development tool can continue without its checkout")]

use std::path::{Path, PathBuf};

/// A file that only the top folder of a checkout has.
const MARKER: &str = "xtask/Cargo.toml";

/// The top folder of the checkout that contains the working directory. Cargo starts a test in its crate's folder.
pub fn root() -> PathBuf {
    let current = std::env::current_dir().expect("cannot read the working directory");
    let root = current.ancestors().find(|folder| folder.join(MARKER).is_file());
    root.expect("the working directory is not in a checkout of Tigertally").to_owned()
}

/// The absolute path of a file or folder of the checkout, such as `policy/examples`.
pub fn path(relative: impl AsRef<Path>) -> PathBuf {
    root().join(relative)
}

/// The folder with the workspace's programs. Cargo puts the running test or benchmark into its subfolder `deps`.
pub fn programs() -> PathBuf {
    let test = std::env::current_exe().expect("cannot find the running program");
    test.ancestors().nth(2).expect("the running program is not in cargo's target directory").to_owned()
}

/// The path of one of the workspace's programs, such as `tallyd`.
pub fn program(name: &str) -> PathBuf {
    let path = programs().join(name);
    assert!(path.is_file(), "{} is missing; `cargo xtask test` builds it", path.display());
    path
}

/// A folder for the files of tests, on the same file system as the programs. It outlasts a run.
pub fn scratch() -> PathBuf {
    let folder = programs().with_file_name("tmp");
    std::fs::create_dir_all(&folder).expect("cannot create `tmp` in cargo's target directory");
    folder
}

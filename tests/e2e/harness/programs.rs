//! Finds the workspace's programs. Cargo does not build them for this package; `cargo xtask test` does.

use std::path::PathBuf;

/// The output directory of the current profile. Cargo puts tests and benchmarks into its `deps` folder.
pub fn directory() -> PathBuf {
    std::env::current_exe().unwrap().ancestors().nth(2).unwrap().to_owned()
}

/// The path of a program, such as `tallyd`.
pub fn path(name: &str) -> PathBuf {
    let path = directory().join(name);
    assert!(path.is_file(), "{} is missing; to build it: cargo build --workspace --bins", path.display());
    path
}

//! Finds the workspace's programs, and the digest of `tallyd`. Cargo does not build them for this package;
//! `cargo xtask test` does.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use tally_domain::Digest;

pub use tally_checkout::program as path;

/// A debug node logs this variable's value as the digest of its executable file.
pub const DIGEST_VARIABLE: &str = "TALLY_TEST_PROGRAM_SHA256";

/// The environment that gives nodes the true digest of the current `tallyd`. Computing it is most of a node's start.
///
/// Pass it to `Command::envs` of a node, or of any program or script that starts nodes.
pub fn digest_env() -> [(&'static str, String); 1] {
    [(DIGEST_VARIABLE, memoized_digest(&path("tallyd"), &tally_checkout::scratch().join("tallyd.sha256")))]
}

/// Hashes `program` only if it has changed. The memo is a file, because each test is a process of its own.
fn memoized_digest(program: &Path, memo: &Path) -> String {
    let lock = File::options().create(true).append(true).open(memo).unwrap();
    lock.lock().unwrap();
    let file = program.metadata().unwrap();
    // Unlike the modification time, the change time cannot be copied from another file.
    let identity = format!(" {} {} {} {}.{}\n", file.dev(), file.ino(), file.len(), file.ctime(), file.ctime_nsec());
    if let Some(digest) = std::fs::read_to_string(memo).unwrap().strip_suffix(&identity) {
        return digest.to_owned();
    }
    let digest = Digest::of(&std::fs::read(program).unwrap()).to_string();
    std::fs::write(memo, format!("{digest}{identity}")).unwrap();
    digest
}

/// The library that shifts the clock of a program.
pub fn libfaketime() -> PathBuf {
    let folders = std::fs::read_dir("/usr/lib").unwrap().map(|entry| entry.unwrap().path());
    let folders = folders.chain(["/usr/lib".into(), "/usr/lib64".into()]);
    let found = folders.map(|folder| folder.join("faketime/libfaketimeMT.so.1")).find(|file| file.is_file());
    found.expect("libfaketime is missing; `make setup` installs it")
}

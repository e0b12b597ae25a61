//! Folders of the build cache that are made from files of the checkout.

use std::path::{Path, PathBuf};
use tally_domain::Digest;

/// The environments that the running tier has installed, separated by spaces. If it is not set, tests may use any.
const LISTED: &str = "TALLY_PACKAGES";

/// The top folder of the build cache.
pub fn directory() -> PathBuf {
    let named = std::env::var_os("TALLY_CACHE").filter(|path| !path.is_empty());
    named.map_or_else(|| tally_checkout::scratch().with_file_name("cache"), tally_checkout::path)
}

/// Like [`folder`], but fails unless the tier lists `name`. A full cache would otherwise hide the missing entry.
pub(super) fn environment(name: &str, sources: &[PathBuf], make: impl FnOnce(&Path)) -> PathBuf {
    if let Ok(listed) = std::env::var(LISTED) {
        assert!(
            listed.split_whitespace().any(|one| one == name),
            "this test needs the environment `{name}`: add it to `packages` in tests/groups.toml"
        );
    }
    folder(name, sources, make)
}

/// Returns a folder that is made again when the names or contents of `sources` change. Concurrent tests wait for it.
pub fn folder(name: &str, sources: &[PathBuf], make: impl FnOnce(&Path)) -> PathBuf {
    let stock = directory().join("stock");
    std::fs::create_dir_all(&stock).unwrap();
    let dir = stock.join(format!("{name}-{}", digest(sources).to_string().split_at(16).0));
    let lock = std::fs::File::create(stock.join(format!("{name}.lock"))).unwrap();
    lock.lock().unwrap();
    if !dir.join("ready").exists() {
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir(&dir).unwrap();
        make(&dir);
        std::fs::write(dir.join("ready"), "").unwrap();
    }
    dir
}

/// The digest is the same in every checkout. Each path is absolute, or relative to the checkout.
fn digest(sources: &[PathBuf]) -> Digest {
    let root = tally_checkout::root();
    let line = |source: &PathBuf| {
        let content = Digest::of(&std::fs::read(root.join(source)).unwrap());
        format!("{content} {}\n", source.strip_prefix(&root).unwrap_or(source).display())
    };
    Digest::of(sources.iter().map(line).collect::<String>().as_bytes())
}

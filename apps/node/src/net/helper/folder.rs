//! The console process's folder in the data directory. A hostile helper controls its content, so the node opens nothing
//! in it and follows no link.

use anyhow::Context as _;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// Creates the folder, and moves into it what releases up to 0.3.0 keep in the data directory itself.
pub fn prepare(data_dir: &Path) -> anyhow::Result<PathBuf> {
    let folder = data_dir.join("console");
    ignoring(ErrorKind::AlreadyExists, DirBuilder::new().mode(0o700).create(&folder))
        .and_then(|()| adopt(data_dir, &folder, "activity.db", &["activity.db-shm", "activity.db-wal"]))
        .and_then(|()| adopt(data_dir, &folder, "drafts", &[]))
        .with_context(|| format!("cannot prepare {}", folder.display()))?;
    Ok(folder)
}

/// Moves `name` after its companions. If `to` has them too, they date from before a downgrade, and are replaced.
fn adopt(from: &Path, to: &Path, name: &str, companions: &[&str]) -> io::Result<()> {
    if !from.join(name).exists() {
        return Ok(());
    }
    companions.iter().chain([&name]).try_for_each(|name| {
        let target = to.join(name);
        ignoring(ErrorKind::NotFound, fs::remove_file(&target).or_else(|_| fs::remove_dir_all(&target)))?;
        ignoring(ErrorKind::NotFound, fs::rename(from.join(name), target))
    })
}

fn ignoring(kind: ErrorKind, result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn old_files_replace_what_a_helper_has_left_and_no_link_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for name in ["drafts", "console/activity.db-wal"] {
            fs::create_dir_all(path(name)).unwrap();
        }
        for name in ["tally.db", "activity.db", "drafts/one"] {
            fs::write(path(name), name).unwrap();
        }
        symlink(path("tally.db"), path("console/activity.db")).unwrap();
        symlink(dir.path(), path("console/drafts")).unwrap();
        symlink(dir.path(), path("console/activity.db-wal/link")).unwrap();
        for _ in 0..2 {
            prepare(dir.path()).unwrap();
            let found = ["tally.db", "console/activity.db", "console/drafts/one"].map(path).map(fs::read_to_string);
            assert_eq!(found.map(Result::unwrap), ["tally.db", "activity.db", "drafts/one"]);
            assert!(["activity.db", "drafts", "console/activity.db-wal"].iter().all(|name| !path(name).exists()));
        }
    }
}

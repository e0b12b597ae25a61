//! The cleanup of files that a crash left in the backup directory.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::fs;
use tally_backup_dir::BackupDir;

#[test]
fn a_leftover_is_overwritten_unless_a_snapshot_shares_its_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let [shared, single, snapshot] =
        [".a.backup.partial", ".b.backup.partial", "snapshot"].map(|name| dir.path().join(name));
    fs::write(&shared, "kept").unwrap();
    fs::hard_link(&shared, &snapshot).unwrap();
    fs::write(&single, "gone").unwrap();
    let still_open = fs::File::open(&single).unwrap();

    BackupDir::at(dir.path()).destroy_partial_files().unwrap();

    assert!(!shared.exists() && !single.exists());
    assert_eq!(fs::read_to_string(snapshot).unwrap(), "kept");
    assert_eq!(std::io::read_to_string(still_open).unwrap().as_bytes(), [0; 4]);
}

//! Reading an archive without its node.

use crate::export::{assert_holds, export, stage};
use crate::{edit, files, new_archive};
use std::ops::Range;
use std::path::Path;
use tally_archive::Archive;
use tally_archive::testing::Log;
use tally_archive_tools::export::{ExportError, LogExport};
use tally_archive_tools::offline::{Extraction, LockedArchive, OfflineArchive, Problem};
use tally_backup_format::{KeyBits, PrivateKey};
use tempfile::{TempDir, tempdir};

/// The recipient is added last, so these tests also show that a new auditor can read earlier segments.
fn archived(log: &Log, segments: &[Range<usize>]) -> (TempDir, Archive, OfflineArchive) {
    let (dir, archive) = new_archive();
    let key = PrivateKey::generate(KeyBits::Development).unwrap();
    for entries in segments {
        log.write(&archive, entries.clone()).unwrap();
    }
    archive.add_recipient(key.public()).unwrap();
    let offline = LockedArchive::find(dir.path()).unwrap()[0].unlock(&key).unwrap();
    (dir, archive, offline)
}

fn extract(offline: &OfflineArchive, history: usize, out: &Path) -> Result<Extraction, ExportError> {
    offline.extract(&offline.catalog()?.histories[history], LogExport::open(out, "node-1")?, |_| ())
}

#[test]
fn overlapping_segments_form_one_history_that_extends_any_export() {
    let log = Log::new(60);
    let (_dir, _, offline) = archived(&log, &[0..3, 3..9, 0..12, 0..16, 16..20, 20..32, 16..32, 32..35, 35..41]);
    let catalog = offline.catalog().unwrap();
    assert!(catalog.histories.len() == 1 && catalog.problems.is_empty() && catalog.unsealed.is_none(), "{catalog:?}");
    for before in [0, 7, 16, 41, 60] {
        let out = tempdir().unwrap();
        export(out.path(), &log, before).unwrap();
        assert_eq!(extract(&offline, 0, out.path()).unwrap().problem, None);
        assert_holds(out.path(), &log, before.max(41));
        assert_eq!(files(&out.path().join("node-1/stamps"), "").len(), 8);
    }
    for staged in [&log, &Log::rewritten(60, 2)] {
        let out = tempdir().unwrap();
        drop(stage(out.path(), staged, 25));
        assert_eq!(extract(&offline, 0, out.path()).unwrap().problem, None);
        assert_holds(out.path(), &log, 41);
    }
}

#[test]
fn changed_missing_or_reordered_segment_is_named_and_ends_the_export() {
    let log = Log::new(64);
    let (dir, _, offline) = archived(&log, &[0..16, 16..32, 32..48, 48..64]);
    let damages: [fn(&Path, &Path); 3] = [
        |second, _| edit(second, |bytes| bytes[40] ^= 1),
        |second, _| std::fs::remove_file(second).unwrap(),
        |second, third| edit(second, |a| edit(third, |b| std::mem::swap(a, b))),
    ];
    for (suffix, damage) in [".data", ".index", ".seal"].into_iter().flat_map(|suffix| damages.map(|d| (suffix, d))) {
        let out = tempdir().unwrap();
        let objects = files(dir.path(), suffix);
        let intact: Vec<_> = objects.iter().map(|file| std::fs::read(file).unwrap()).collect();
        damage(&objects[1], &objects[2]);
        let mut problems = offline.catalog().unwrap().problems;
        problems.push(extract(&offline, 0, out.path()).unwrap().problem.unwrap());
        let is_named = problems[0].to_string().contains(objects[1].file_name().unwrap().to_str().unwrap());
        assert!(is_named || problems == [Problem::Gap { entries: 16..32 }], "{problems:?}");
        assert_holds(out.path(), &log, 16);

        objects.iter().zip(intact).for_each(|(file, bytes)| std::fs::write(file, bytes).unwrap());
        assert_eq!(extract(&offline, 0, out.path()).unwrap().exported.added, 48);
        assert_holds(out.path(), &log, 64);
    }
    let out = tempdir().unwrap();
    let seals = files(dir.path(), ".seal");
    std::fs::remove_file(&seals[3]).unwrap();
    assert_eq!(offline.catalog().unwrap().unsealed, Some(48..64));
    std::fs::remove_file(&seals[0]).unwrap();
    assert_eq!(extract(&offline, 0, out.path()).unwrap().problem, Some(Problem::Gap { entries: 0..16 }));
    assert!(files(out.path(), "").is_empty());
}

#[test]
fn restored_log_is_a_second_history_that_cannot_be_mixed_with_the_first() {
    let log = Log::new(28);
    let restored = Log::rewritten(40, 22);
    let (_dir, archive, offline) = archived(&log, &[0..16, 16..20, 20..25, 25..28]);
    for entries in [20..25, 16..32, 32..40] {
        restored.write(&archive, entries).unwrap();
    }
    assert_eq!(offline.catalog().unwrap().histories.iter().map(|history| history.size).collect::<Vec<_>>(), [40, 28]);
    for (history, log) in [restored, log].iter().enumerate() {
        let out = tempdir().unwrap();
        extract(&offline, history, out.path()).unwrap();
        assert!(matches!(extract(&offline, 1 - history, out.path()), Err(ExportError::Conflict { .. })));
        assert_holds(out.path(), log, log.0.len());
    }
}

#[test]
fn key_file_is_written_once_is_repaired_and_opens_only_for_its_recipient() {
    let (dir, archive) = new_archive();
    let [key, stranger] = [(); 2].map(|()| PrivateKey::generate(KeyBits::Development).unwrap());
    let opens = |key: &PrivateKey| LockedArchive::find(dir.path()).unwrap()[0].unlock(key).is_ok();
    archive.add_recipient(key.public()).unwrap();
    archive.add_recipient(key.public()).unwrap();
    assert_eq!(files(dir.path(), "").len(), 2);
    assert!(opens(&key) && !opens(&stranger));
    edit(&files(dir.path(), ".pem")[0], |bytes| *bytes.iter_mut().nth_back(150).unwrap() ^= 1);
    assert!(!opens(&key));
    archive.add_recipient(key.public()).unwrap();
    assert!(opens(&key));
}

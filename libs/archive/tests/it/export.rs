//! Appending to an export folder.

use crate::{edit, files};
use std::fs::{File, read, read_to_string, write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use tally_archive::Attachment;
use tally_archive::testing::Log;
use tally_archive_tools::export::{Conflict, ExportError, ExportRecord, Exported, LogExport, begin_all, prepare};
use tally_domain::UnixMillis;

pub fn stage(out: &Path, log: &Log, size: usize) -> LogExport {
    let mut export = LogExport::open(out, "node-1").unwrap();
    export.resume(size as u64).unwrap();
    log.0[..size].iter().skip(export.next_entry() as usize).for_each(|entry| export.push(entry).unwrap());
    export
}

pub fn export(out: &Path, log: &Log, size: usize) -> Result<Exported, ExportError> {
    stage(out, log, size).commit(&log.checkpoint(size))
}

#[track_caller]
pub fn assert_holds(out: &Path, log: &Log, size: usize) {
    assert_eq!(read_to_string(out.join("node-1/checkpoint.txt")).unwrap(), log.checkpoint(size));
    assert!(read(out.join("node-1/entries.bin")).unwrap() == log.exported(size));
    assert!(!out.join("node-1/export.unfinished").exists());
}

#[test]
fn appended_export_equals_a_full_one_and_is_private() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::new(40);
    let out = &dir.path().join("logs");
    prepare(out).unwrap();
    for (size, added) in [(0, 0), (10, 10), (10, 0), (25, 15)] {
        assert_eq!(export(out, &log, size).unwrap().added, added);
        assert_holds(out, &log, size);
    }
    // The releases write no state file.
    std::fs::remove_file(out.join("node-1/export.state")).unwrap();
    assert_eq!(export(out, &log, 40).unwrap().added, 15);
    assert_holds(out, &log, 40);
    let earlier = read_to_string(out.join("node-1/earlier-checkpoints.txt")).unwrap();
    assert_eq!(earlier, [0, 10, 25].map(|size| log.checkpoint(size)).concat());
    assert_eq!(std::fs::read_dir(out).unwrap().count(), 1);
    for path in files(out, "").into_iter().chain([out.clone(), out.join("node-1")]) {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
}

#[test]
fn interrupted_download_leaves_the_log_intact_and_continues_after_the_last_whole_entry() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::new(40);
    let out = dir.path();
    export(out, &log, 10).unwrap();
    drop(stage(out, &log, 30));
    edit(&out.join(".node-1.partial"), |bytes| bytes.truncate(bytes.len() - 3));
    assert_holds(out, &log, 10);
    let mut resumed = LogExport::open(out, "node-1").unwrap();
    resumed.resume(40).unwrap();
    assert_eq!(resumed.next_entry(), 29);
    drop(resumed);
    export(out, &log, 40).unwrap();
    assert_holds(out, &log, 40);
}

#[test]
fn interrupted_append_is_cut_back_to_its_checkpoint_without_the_node() {
    let log = Log::new(40);
    let whole = log.exported(30);
    for (written, checkpoint) in [(whole.len() - 5, 10), (whole.len(), 10), (whole.len(), 30)] {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path();
        export(out, &log, 10).unwrap();
        write(out.join("node-1/export.unfinished"), "").unwrap();
        write(out.join("node-1/entries.bin"), &whole[..written]).unwrap();
        write(out.join("node-1/checkpoint.txt"), log.checkpoint(checkpoint)).unwrap();
        prepare(out).unwrap();
        assert_holds(out, &log, checkpoint);
        export(out, &log, 40).unwrap();
        assert_holds(out, &log, 40);
    }
}

#[test]
fn log_that_does_not_extend_the_export_changes_no_evidence() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::new(40);
    let rewritten = Log::rewritten(40, 15);
    let out = dir.path();
    export(out, &log, 20).unwrap();
    for (size, expected) in [(18, Conflict::Shorter { size: 18 }), (20, Conflict::Different), (40, Conflict::Different)]
    {
        let error = export(out, &rewritten, size).unwrap_err();
        assert!(matches!(error, ExportError::Conflict { conflict, .. } if conflict == expected), "{error}");
    }
    assert_eq!(read_to_string(out.join("node-1/conflicting-checkpoint.txt")).unwrap(), rewritten.checkpoint(18));
    let commit = |from: &str, to: &str| stage(out, &log, 40).commit(&log.checkpoint(40).replace(from, to));
    assert!(matches!(commit("machine1", "another2"), Err(ExportError::OtherMachine { .. })));
    assert!(matches!(commit("/test/", "/prod/"), Err(ExportError::OtherLog { .. })));
    assert!(matches!(commit("\n\n", "\n"), Err(ExportError::BadCheckpoint)));
    assert_holds(out, &log, 20);

    for size in [19, 21] {
        write(out.join("node-1/entries.bin"), log.exported(size)).unwrap();
        assert!(matches!(LogExport::open(out, "node-1"), Err(ExportError::Damaged { .. })));
        assert_eq!(read(out.join("node-1/entries.bin")).unwrap(), log.exported(size));
    }
}

#[test]
fn running_export_or_audit_excludes_another_export() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::new(20);
    let out = dir.path();
    let running = stage(out, &log, 10);
    assert!(matches!(LogExport::open(out, "node-1"), Err(ExportError::Busy { .. })));
    running.commit(&log.checkpoint(10)).unwrap();
    let running = stage(out, &log, 20);
    let audit = File::open(out.join("node-1/entries.bin")).unwrap();
    audit.try_lock_shared().unwrap();
    assert!(matches!(running.commit(&log.checkpoint(20)), Err(ExportError::Busy { .. })));
    assert_holds(out, &log, 10);
}

#[test]
fn names_from_a_node_stay_in_the_folder_and_overwrite_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path();
    assert!(matches!(LogExport::open(out, "."), Err(ExportError::BadName { .. })));
    let exported = export(out, &Log::new(5), 5).unwrap();
    let attach =
        |name: &str, log_size, byte| exported.attach(&Attachment { name: name.into(), log_size, content: vec![byte] });
    for name in ["../x", "a/../../x", "a/", "a/..", "checkpoint.txt", "export.unfinished/x"] {
        assert!(matches!(attach(name, 5, 0), Err(ExportError::BadName { .. })), "{name}");
    }
    for (log_size, byte) in [(6, 1), (5, 2), (5, 3)] {
        attach("stamps/a", log_size, byte).unwrap();
    }
    assert_eq!(read(out.join("node-1/stamps/a")).unwrap(), [2]);
}

#[test]
fn export_is_incomplete_until_it_finishes_and_a_conflict_outlasts_a_later_success() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path();
    let log = Log::new(20);
    let record = |name: &str| ExportRecord::read(&out.join(name)).unwrap();
    let time = Some(UnixMillis(7));
    let first = export(out, &log, 10).unwrap();
    assert_eq!(record("node-1"), ExportRecord { time: None, is_incomplete: true, conflict: None });
    first.finish(time).unwrap();
    assert_eq!(record("node-1"), ExportRecord { time, is_incomplete: false, conflict: None });
    drop(stage(out, &log, 15));
    assert_eq!(record("node-1"), ExportRecord { time, is_incomplete: true, conflict: None });

    export(out, &log, 5).unwrap_err();
    export(out, &log, 20).unwrap().finish(None).unwrap();
    let conflict = Some(out.join("node-1/conflicting-checkpoint.txt"));
    assert_eq!(record("node-1"), ExportRecord { time, is_incomplete: false, conflict });

    std::fs::rename(out.join("node-1"), out.join("node-1@old")).unwrap();
    std::fs::create_dir(out.join("notes")).unwrap();
    export(out, &log, 5).unwrap().finish(time).unwrap();
    begin_all(out);
    assert_eq!(["node-1", "node-1@old", "notes"].map(|name| record(name).is_incomplete), [true, false, false]);
}

//! `tally-recover archive`. The two recovery keys in `format-1` serve as an operator's and an auditor's.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use tally_archive::testing::{self, Log};
use tally_archive::{Archive, Folder};
use tally_archive_tools::export::ExportRecord;

fn fixture(name: &str) -> PathBuf {
    tally_checkout::path("apps/recover/tests").join(name)
}

fn archive(dir: &Path, machine: u8) -> Archive {
    let archive = testing::archive(Arc::new(Folder::at(dir)), machine);
    archive.create().unwrap();
    for id in ["4cfcd951", "ff524817"] {
        let key = tally_backup_dir::read_key(&fixture(&format!("format-1/recovery-key.{id}.pem"))).unwrap();
        archive.add_recipient(&key).unwrap();
    }
    archive
}

#[track_caller]
fn run(dir: &Path, key: u8, arguments: &str, code: i32, expected: &str) -> String {
    recover(dir, key, &format!("archive {arguments}"), code, expected)
}

/// Runs a command with the recovery shares of key 1 or 2, checks its exit code and output, and returns the output.
#[track_caller]
fn recover(dir: &Path, key: u8, arguments: &str, code: i32, expected: &str) -> String {
    let mut command = Command::new(tally_checkout::program("tally-recover"));
    command.current_dir(dir).stdin(Stdio::null()).args(arguments.split(' '));
    for share in [1, 2] {
        command.arg("--recovery-share").arg(fixture(&format!("format-1/node-{key}.part-{share}")));
    }
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(expected), "{text}");
    text
}

#[test]
fn either_recipient_appends_to_an_export_and_a_missing_segment_is_named() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let log = Log::new(40);
    run(dir, 1, ". --out logs", 1, "there is no archive in .");
    let archive = archive(dir, 1);
    run(dir, 1, ". --out logs", 1, "no segments yet");
    log.write(&archive, 0..16).unwrap();
    run(dir, 1, ". --out logs", 0, "node-1: 16 entries (16 new)");
    log.write(&archive, 32..40).unwrap();
    run(dir, 2, ". --out logs", 1, "the segment with entries 16 to 31 is missing");
    let record = || ExportRecord::read(&dir.join("logs/node-1")).unwrap();
    assert!(record().is_incomplete);
    log.write(&archive, 16..32).unwrap();
    std::fs::rename(dir.join(archive.directory()), dir.join("download")).unwrap();
    run(dir, 2, "download --out logs --json", 0, "\"added\": 24");
    assert_eq!(std::fs::read(dir.join("logs/node-1/entries.bin")).unwrap(), log.exported(40));
    assert_eq!(record(), ExportRecord { time: Some(log.seal(40).written_at), is_incomplete: false, conflict: None });
}

#[test]
fn old_recovery_shares_add_a_recipient_to_a_former_machines_archive() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let former = testing::archive(Arc::new(Folder::at(dir)), 1);
    former.create().unwrap();
    former.add_recipient(&tally_backup_dir::read_key(&fixture("format-1/recovery-key.4cfcd951.pem")).unwrap()).unwrap();
    Log::new(16).write(&former, 0..16).unwrap();
    std::fs::copy(fixture("format-1/recovery-key.ff524817.pem"), dir.join("new.pem")).unwrap();
    archive(dir, 2);
    let add = format!("add-recipient {} --recipient new.pem", former.directory());
    let export = format!("{} --out logs", former.directory());

    recover(dir, 1, "add-recipient . --recipient new.pem", 1, "has several archives");
    recover(dir, 2, &add, 1, "node-2.part-1");
    run(dir, 2, &export, 1, "node-2.part-1");
    for _ in 0..2 {
        recover(dir, 1, &add, 0, "is a recipient of");
    }
    assert_eq!(dir.join(former.directory()).join("keys").read_dir().unwrap().count(), 2);
    run(dir, 2, &export, 0, "16 entries (16 new)");
    run(dir, 1, &export, 0, "16 entries (0 new)");
}

#[test]
fn user_chooses_between_histories_and_between_machines() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let restored = Log::rewritten(12, 8);
    let old = archive(dir, 1);
    Log::new(16).write(&old, 0..16).unwrap();
    restored.write(&old, 0..12).unwrap();
    let listing = run(dir, 1, ". --out logs", 1, "has 2 versions of the log");
    let option = listing.lines().last().unwrap().trim().split("  ").next().unwrap();
    archive(dir, 2);
    run(dir, 1, ". --out logs", 1, "are both archives of node-1");
    run(dir, 1, &format!("{} --out logs --former old {option}", old.directory()), 0, "node-1@old: 12 entries");
    assert_eq!(std::fs::read(dir.join("logs/node-1@old/entries.bin")).unwrap(), restored.exported(12));
}

/// Archives are kept for years, so format 1 must always be readable. The fixture was written by a separate program that
/// follows `docs/reference/archive-format.md`.
#[test]
fn archive_of_format_1_stays_readable() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    std::os::unix::fs::symlink(fixture("archive-1"), dir.join("kept")).unwrap();
    run(dir, 1, "kept --out logs", 0, "node-1: 112 entries");
    assert_eq!(std::fs::read(dir.join("logs/node-1/entries.bin")).unwrap(), Log::new(112).exported(112));
    assert_eq!(std::fs::read(dir.join("logs/node-1/stamps/112")).unwrap(), b"stamp");
}

#[test]
fn auditors_key_is_for_the_recipients_and_not_for_a_node() {
    let temp = tempfile::tempdir().unwrap();
    let mut command = Command::new(tally_checkout::program("tally-recover"));
    command.args("keygen --archive-only --development --node auditor --out key.pem --threshold 2".split(' '));
    command.args([1, 2, 3].map(|share| format!("--recovery-share=share-{share}")));
    let output = command.current_dir(temp.path()).stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && text.contains("`recipients`"), "{text}");
    assert!(!text.contains("[recovery]") && !text.contains("node init"), "{text}");
}

//! Writing and reading segments, as a node does.

use crate::{edit, files, new_archive};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tally_archive::ArchiveError::{Changed, Invalid, Missing, Unavailable};
use tally_archive::testing::{self, Log};
use tally_archive::{ArchiveError, Folder, Storage};
use tally_audit::event::ENTRY_MAX_BYTES;

/// A stored frame: nonce, ciphertext and tag.
const FRAME: usize = 12 + 16_384 + 16;

/// A folder that counts the bytes read, and fails after a number of calls.
#[derive(Debug)]
struct Metered {
    folder: Folder,
    calls_left: AtomicUsize,
    bytes_read: AtomicUsize,
}

impl Metered {
    fn at(dir: &Path, calls: usize) -> Arc<Self> {
        Arc::new(Self { folder: Folder::at(dir), calls_left: calls.into(), bytes_read: 0.into() })
    }

    fn call(&self) -> Result<(), ArchiveError> {
        if self.calls_left.fetch_sub(1, SeqCst) == 0 { Err(Unavailable { detail: "stopped".into() }) } else { Ok(()) }
    }
}

impl Storage for Metered {
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), ArchiveError> {
        self.call()?;
        self.folder.put(name, bytes)
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, ArchiveError> {
        self.call()?;
        let bytes = self.folder.get(name, range)?;
        self.bytes_read.fetch_add(bytes.len(), SeqCst);
        Ok(bytes)
    }
}

#[test]
fn entry_is_read_with_two_small_reads_and_checked_against_the_block_hash() {
    let (dir, archive) = new_archive();
    let log = Log::new(2048);
    let id = log.write(&archive, 1024..2048).unwrap();
    assert_eq!(id.root, log.root(1024..2048));
    let storage = Metered::at(dir.path(), 2);
    let reader = testing::archive(storage.clone(), 1);
    let block = reader.block(&id, 5, &log.root(1280..1536)).unwrap();
    assert_eq!(reader.entries(&block, 1300..1400, 0).unwrap(), log.0[1300..1301]);
    assert!(storage.bytes_read.load(SeqCst) <= 3 * FRAME);

    assert_eq!(archive.entries(&block, 0..9999, usize::MAX).unwrap(), log.0[1280..1536]);
    assert!(matches!(archive.block(&id, 6, &log.root(1280..1536)), Err(Changed { .. })));
    assert!(matches!(archive.block(&id, 8, &id.root), Err(Invalid { .. })));
    for file in files(dir.path(), "") {
        assert!(!String::from_utf8_lossy(&std::fs::read(file).unwrap()).contains("payment"));
    }
}

#[test]
fn largest_entries_are_stored_in_bounded_parts() {
    let (dir, archive) = new_archive();
    let mut log = Log::new(256);
    log.0[0] = vec![1; (4 << 20) - 1];
    log.0[1] = vec![2; ENTRY_MAX_BYTES];
    log.0[255] = Vec::new();
    let id = log.write(&archive, 0..256).unwrap();
    archive.verify(&id).unwrap();
    assert_eq!(files(dir.path(), ".data").len(), 2);
    let block = archive.block(&id, 0, &id.root).unwrap();
    let mut read = Vec::new();
    while read.len() < 256 {
        read.extend(archive.entries(&block, read.len() as u64..256, 1 << 20).unwrap());
    }
    assert!(read == log.0);
    log.0[1].push(0);
    assert!(matches!(log.write(&archive, 0..256), Err(Invalid { .. })));
}

#[test]
fn damage_to_any_object_is_named_and_repaired_without_overwriting() {
    let log = Log::new(512);
    let damages: [fn(&mut Vec<u8>); 5] = [
        |bytes| bytes[20] ^= 1,
        |bytes| bytes.push(0),
        |bytes| bytes.truncate(bytes.len() / FRAME * FRAME),
        |bytes| match bytes.get_mut(..2 * FRAME) {
            Some(frames) => frames.rotate_left(FRAME),
            None => bytes.reverse(),
        },
        Vec::clear,
    ];
    for suffix in [".data", ".index", ".seal"] {
        let (dir, archive) = new_archive();
        let id = log.write(&archive, 0..512).unwrap();
        let file = files(dir.path(), suffix).remove(0);
        let object = file.strip_prefix(dir.path()).unwrap().to_str().unwrap().to_owned();
        std::fs::remove_file(&file).unwrap();
        assert_eq!(archive.verify(&id), Err(Missing { object: object.clone() }));
        log.write(&archive, 0..512).unwrap();
        let intact = std::fs::read(&file).unwrap();
        for damage in damages {
            std::fs::write(&file, &intact).unwrap();
            edit(&file, damage);
            assert_eq!(archive.verify(&id), Err(Changed { object: object.clone() }));
        }
        log.write(&archive, 0..512).unwrap();
        archive.verify(&id).unwrap();
        assert!(std::fs::read(&file).unwrap().is_empty());
        assert_ne!(std::fs::read(&files(dir.path(), ".1")[0]).unwrap()[..12], intact[..12], "the nonce is new");
        std::fs::remove_file(&file).unwrap();
        archive.verify(&id).unwrap();
    }
}

#[test]
fn write_that_stopped_at_any_call_is_repeated_without_leftovers() {
    let log = Log::new(10);
    for calls in 0.. {
        let (dir, archive) = new_archive();
        let first = log.write(&testing::archive(Metered::at(dir.path(), calls), 1), 0..10);
        archive.verify(&log.write(&archive, 0..10).unwrap()).unwrap();
        assert_eq!(files(dir.path(), "").len(), 4);
        if first.is_ok() {
            break;
        }
    }
}

#[test]
fn replicas_share_objects_but_restored_logs_and_other_machines_do_not() {
    let (dir, archive) = new_archive();
    let other = testing::archive(Arc::new(Folder::at(dir.path())), 2);
    other.create().unwrap();
    let log = Log::new(256);
    let restored = Log::rewritten(256, 200);
    std::thread::scope(|scope| {
        for (log, archive) in [(&log, &archive), (&log, &archive), (&restored, &archive), (&log, &other)] {
            scope.spawn(move || archive.verify(&log.write(archive, 0..256).unwrap()).unwrap());
        }
    });
    assert_eq!(files(dir.path(), "").len(), 2 + 3 * 3);
}

#[test]
fn empty_or_absent_mount_point_is_unavailable_and_stays_untouched() {
    let (_dir, archive) = new_archive();
    let log = Log::new(256);
    let empty = tempfile::tempdir().unwrap();
    let id = log.write(&archive, 0..256).unwrap();
    let at = |dir: &Path| testing::archive(Arc::new(Folder::at(dir)), 1);
    let absent = at(&empty.path().join("absent"));
    assert!(matches!(absent.create(), Err(Unavailable { .. })));
    for archive in [at(empty.path()), absent] {
        assert!(matches!(archive.block(&id, 0, &id.root), Err(Unavailable { .. })));
        assert!(matches!(log.write(&archive, 0..256), Err(Unavailable { .. })));
    }
    assert_eq!(std::fs::read_dir(empty.path()).unwrap().count(), 0);
}

#[test]
fn segment_is_not_sealed_with_a_checkpoint_of_other_entries() {
    let (dir, archive) = new_archive();
    let log = Log::new(2);
    for seal in [log.seal(2), Log::rewritten(1, 0).seal(1)] {
        let mut writer = archive.writer(log.frontier(0)).unwrap();
        writer.push(&log.0[0]).unwrap();
        assert!(matches!(writer.finish(seal), Err(Invalid { .. })));
    }
    assert!(files(dir.path(), ".seal").is_empty());
}

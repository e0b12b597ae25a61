//! The reader of the audit log, over a real store and an archive in a folder.
#![allow(clippy::indexing_slicing, reason = "tests fail loudly")]

use crate::state::archive::ArchiveHandle;
use crate::state::audit_log::{AuditLog, ReadError, backfill};
use crate::state::disk::commit_direct;
use parking_lot::RwLock;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tally_archive::{Archive, ArchiveError, ArchiveKey, Folder, Seal, Storage};
use tally_audit::Checkpoint;
use tally_audit::merkle::{self, Frontier, leaf_hash};
use tally_domain::{Digest, ExactReason, Reason, Refusal, UnixMillis};
use tally_ports::store::{ArchiveWrite, SegmentRow, TreeHash, TreeHashes as _, Write, WriteBatch};
use tally_store::SqliteStore;

#[derive(Debug, Clone, Copy)]
enum Fault {
    None,
    Unreachable,
    LostSegments,
    FlippedBit,
}

#[derive(Debug)]
struct FaultyFolder {
    folder: Folder,
    /// Reads hang while a test holds the write lock.
    fault: RwLock<Fault>,
    reads: AtomicUsize,
}

impl Storage for FaultyFolder {
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), ArchiveError> {
        self.folder.put(name, bytes)
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, ArchiveError> {
        let fault = *self.fault.read();
        self.reads.fetch_add(1, Ordering::Relaxed);
        let mut bytes = self.folder.get(name, range)?;
        match fault {
            Fault::Unreachable => return Err(ArchiveError::Unavailable { detail: "unreachable".into() }),
            _ if bytes.starts_with(b"tally-archive:") => {}
            Fault::LostSegments => return Err(ArchiveError::Missing { object: name.into() }),
            Fault::FlippedBit => bytes[40] ^= 1,
            Fault::None => {}
        }
        Ok(bytes)
    }
}

struct Fixture {
    store: Arc<SqliteStore>,
    storage: Arc<FaultyFolder>,
    archive: Arc<ArchiveHandle>,
    frontier: Frontier,
    _folder: tempfile::TempDir,
}

/// Three entries are so large that their block takes several reads.
fn entries(indexes: Range<u64>) -> Vec<Vec<u8>> {
    indexes.map(|n| format!("entry {n}").repeat(if (300..303).contains(&n) { 70_000 } else { 1 }).into()).collect()
}

fn leaves(size: u64) -> Vec<Digest> {
    entries(0..size).iter().map(|entry| leaf_hash(entry)).collect()
}

impl Fixture {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let storage = FaultyFolder { folder: Folder::at(folder.path()), fault: Fault::None.into(), reads: 0.into() };
        let storage = Arc::new(storage);
        let archive = Arc::<ArchiveHandle>::default();
        let cluster = "c".parse().unwrap();
        let node = "n".parse().unwrap();
        let key = ArchiveKey::generate().unwrap();
        archive.set(Archive::new(storage.clone(), &cluster, &node, key));
        archive.get().unwrap().create().unwrap();
        let store = Arc::new(SqliteStore::open(&folder.path().join("store")).unwrap());
        Self { store, storage, archive, frontier: Frontier::new(), _folder: folder }
    }

    /// A log of 1,100 entries, with two segments of 512 in the archive.
    fn archived() -> Self {
        let mut this = Self::new();
        let hashes = this.grow_to(1_100);
        this.commit(Write::TreeHashes(hashes), Vec::new());
        let archive = this.archive.get().unwrap();
        for start in [0, 512] {
            let mut writer = archive.writer(this.reader().frontier(start).unwrap()).unwrap();
            entries(start..start + 512).iter().for_each(|entry| writer.push(entry).unwrap());
            let checkpoint = Checkpoint::from_frontier(&"c".parse().unwrap(), &"n".parse().unwrap(), writer.frontier());
            let checkpoint = String::from_utf8(checkpoint.unsigned_note()).unwrap() + "\n— n AAAAAAAA\n";
            let id = writer.finish(Seal { checkpoint, attachments: Vec::new(), written_at: UnixMillis(0) }).unwrap();
            let row = SegmentRow { entries: id.entries, root: id.root, newest_at: UnixMillis(0) };
            this.commit(Write::Archive(ArchiveWrite::Mark(row)), Vec::new());
        }
        this
    }

    /// A reader with empty caches.
    fn reader(&self) -> Arc<AuditLog> {
        AuditLog::new(self.store.clone(), self.archive.clone())
    }

    fn commit(&self, write: Write, log_entries: Vec<Vec<u8>>) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(commit_direct(&*self.store, WriteBatch { writes: vec![write], log_entries })).unwrap();
    }

    /// Appends entries and a checkpoint. Returns the new tree hashes without storing them.
    fn grow_to(&mut self, size: u64) -> Vec<TreeHash> {
        let new = entries(self.frontier.size()..size);
        let hashes =
            self.reader().tail().append(&mut self.frontier, new.iter().map(|entry| leaf_hash(entry)).collect());
        self.commit(Write::Checkpoint { size, note: String::new(), frontier: self.frontier.to_bytes() }, new);
        hashes
    }

    fn drop_segments(&self) {
        for before in (64..=1_024).step_by(64) {
            self.commit(Write::Archive(ArchiveWrite::Drop { before, announced_by: 1_099 }), Vec::new());
        }
    }
}

#[test]
fn entries_and_proofs_are_the_same_before_during_and_after_a_drop() {
    let fixture = Fixture::archived();
    let all = leaves(1_100);
    let is_dropped = AtomicBool::new(false);
    let compare = || {
        let log = fixture.reader();
        for (from, limit) in [(302, 3), (255, 2), (1_020, 8), (0, 2_000), (1_100, 1), (5, 0)] {
            assert!(log.entries(from, limit).unwrap() == entries(from..1_100.min(from + u64::from(limit))), "{from}");
        }
        for position in [1, 256, 700, 1_023, 1_050] {
            assert_eq!(log.inclusion(position, 1_100).unwrap(), merkle::inclusion_proof(&all, position).unwrap());
            assert_eq!(log.consistency(position, 1_100).unwrap(), merkle::consistency_proof(&all, position).unwrap());
        }
    };
    compare();
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            while !is_dropped.load(Ordering::Relaxed) {
                compare();
            }
        });
        let dropped = scope.spawn(|| fixture.drop_segments()).join();
        is_dropped.store(true, Ordering::Relaxed);
        dropped.and(reading.join()).unwrap();
    });
    compare();
    let log = fixture.reader();
    let reads = fixture.storage.reads.load(Ordering::Relaxed);
    (512..768).rev().for_each(|index| drop(log.entry(index).unwrap()));
    assert_eq!(fixture.storage.reads.load(Ordering::Relaxed) - reads, 2, "a block's index and its entries");
}

#[test]
fn a_faulty_archive_has_its_own_error_and_affects_only_dropped_entries() {
    let fixture = Fixture::archived();
    fixture.drop_segments();
    let log = fixture.reader();
    for (fault, state) in
        [(Fault::Unreachable, "unavailable"), (Fault::LostSegments, "missing"), (Fault::FlippedBit, "changed")]
    {
        *fixture.storage.fault.write() = fault;
        for error in [log.entry(7).unwrap_err(), log.frontier(7).unwrap_err()] {
            assert_eq!(Refusal::from(error), Refusal::from(ExactReason::ARCHIVE_UNAVAILABLE).with("archive", state));
        }
        assert_eq!(fixture.archive.take_suspect().is_some(), state != "unavailable");
        assert_eq!(log.inclusion(1_024, 1_100).unwrap(), merkle::inclusion_proof(&leaves(1_100), 1_024).unwrap());
        assert_eq!(log.frontier(768).unwrap().root(), merkle::root(&leaves(768)));
    }
    *fixture.storage.fault.write() = Fault::None;
    assert_eq!(log.entries(7, 1).unwrap(), entries(7..8));
}

#[test]
fn heartbeats_do_not_wait_for_a_hung_archive_and_get_their_answer_later() {
    let fixture = Fixture::archived();
    fixture.drop_segments();
    let log = fixture.reader();
    let hung = fixture.storage.fault.write();
    for _ in 0..100 {
        assert_eq!(log.root_without_waiting(700).unwrap(), None);
        assert_eq!(log.consistency_without_waiting(700, 1_100).unwrap(), None);
        assert_eq!(log.leaf_hash_without_waiting(700).unwrap(), None);
    }
    drop(hung);
    let root = std::iter::repeat_with(|| log.root_without_waiting(700).unwrap()).flatten().next();
    assert_eq!(root, Some(merkle::root(&leaves(700))));
}

#[test]
fn a_block_hash_that_the_checkpoint_does_not_cover_is_not_used() {
    let mut fixture = Fixture::new();
    let mut hashes = fixture.grow_to(768);
    hashes[1].hash.0[0] ^= 1;
    fixture.commit(Write::TreeHashes(hashes), Vec::new());
    assert_eq!(Refusal::from(fixture.reader().block_hashes(256..512).unwrap_err()).reason, Reason::Tampered);
    assert_eq!(fixture.reader().block_hashes(512..768).unwrap().len(), 1);
}

#[test]
fn an_upgraded_store_gets_the_same_hashes_as_a_new_one_and_proves_recent_entries_meanwhile() {
    let mut fixture = Fixture::new();
    let all = leaves(67_000);
    let old = fixture.grow_to(66_000);
    let new = fixture.grow_to(67_000);
    fixture.commit(Write::TreeHashes(new), Vec::new());
    let log = fixture.reader();
    assert_eq!(log.consistency(66_100, 67_000).unwrap(), merkle::consistency_proof(&all, 66_100).unwrap());
    assert_eq!(log.consistency_without_waiting(5, 67_000).unwrap(), None);
    assert!(matches!(log.block_hashes(0..256), Err(ReadError::HashesPending)));
    while let Some(batch) = Some(backfill::next_batch(&fixture.store).unwrap()).filter(|batch| !batch.is_empty()) {
        fixture.commit(Write::TreeHashes(batch), Vec::new());
    }
    for TreeHash { level, index, hash } in old {
        assert_eq!(fixture.store.tree_hashes(level, index..index + 1).unwrap(), Some(vec![hash]));
    }
    assert_eq!(log.consistency(5, 67_000).unwrap(), merkle::consistency_proof(&all, 5).unwrap());
}

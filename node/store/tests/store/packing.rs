//! Rows that refer to the log read back as written, fail closed, and outlive the entries.

use crate::helpers::replay::{self, ReplayedDir};
use crate::helpers::*;
use proptest::collection::vec;
use proptest::prelude::*;
use rusqlite::Connection;
use tally_domain::{Digest, UnixMillis};
use tally_ports::store::{
    ArchiveWrite, AttemptState, Conflict, RequestState, SegmentRow, Store as _, StoreError, Write, WriteBatch,
};
use tally_store::SqliteStore;
use tally_store::testing::{pack, unpack};

/// Bytes without repetitions.
fn noise(seed: &str, digests: usize) -> Vec<u8> {
    (0..digests).flat_map(|i| Digest::of(format!("{seed} {i}").as_bytes()).0).collect()
}

fn field(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::bytes::encode(number, &bytes.to_vec(), &mut encoded);
    encoded
}

/// What a member stores for one signature, with the field numbers of the real messages.
struct Signature {
    n: u64,
    vote: Vec<u8>,
    certificate: Vec<u8>,
    result: Vec<u8>,
    voted: Vec<u8>,
    released: Vec<u8>,
    completed: Vec<u8>,
}

impl Signature {
    fn new(n: u64) -> Self {
        let id = [field(1, b"acme"), field(2, &request(n).0)].concat();
        let body = [id.clone(), field(3, &noise(&format!("body {n}"), 6))].concat();
        let vote_of = |node: &str| {
            let boot = [field(1, &noise(node, 7)), field(2, b"application/vnd.tally.boot.v1+protobuf")].concat();
            let signed = [field(1, &body), field(3, &noise(&format!("{node} {n}"), 2))].concat();
            [field(1, &signed), field(2, &boot)].concat()
        };
        let vote = vote_of("node-1");
        let signature = noise(&format!("signature {n}"), 2);
        let certificate = [field(1, &vote), field(1, &vote_of("node-2"))].concat();
        Self {
            n,
            result: [field(1, &signature), field(5, &certificate)].concat(),
            voted: field(13, &vote),
            released: field(14, &[id.clone(), field(4, &certificate)].concat()),
            completed: field(16, &[id, field(5, &signature)].concat()),
            vote,
            certificate,
        }
    }

    /// Votes and releases in one batch, as the direct path does.
    fn release(&self, s: &SqliteStore) {
        let release =
            Write::Release { attempt: attempt(self.n), partial: vec![1], certificate: self.certificate.clone() };
        let writes = vec![reserve_id(self.n), vote(self.n, &self.vote), release];
        wait(s.commit(WriteBatch { writes, log_entries: vec![self.voted.clone(), self.released.clone()] })).unwrap();
    }

    fn complete(&self, s: &SqliteStore) -> u64 {
        let writes = vec![complete(self.n, &self.result)];
        wait(s.commit(WriteBatch { writes, log_entries: vec![self.completed.clone()] })).unwrap().first_entry
    }

    fn assert_released(&self, s: &SqliteStore) {
        let released = AttemptState::Released { partial: vec![1], certificate: self.certificate.clone() };
        assert_eq!(s.attempts(&tenant(), &request(self.n)).unwrap()[0].state, released);
        assert_commits(s, vote(self.n, &self.vote));
        assert_conflicts(s, vote(self.n, b"another"), Conflict::Voted);
    }

    fn assert_completed(&self, s: &SqliteStore, entry: u64) {
        let state = s.request(&tenant(), &request(self.n)).unwrap().unwrap().state;
        assert_eq!(state, RequestState::Completed(self.result.clone()));
        assert_eq!(s.result_entry(&tenant(), &request(self.n)), Ok(Some(entry)));
        assert_commits(s, complete(self.n, &self.result));
        assert_conflicts(s, complete(self.n, b"another"), Conflict::Completed);
    }
}

fn number(dir: &ReplayedDir, sql: &str) -> i64 {
    Connection::open(dir.path().join("node.db")).unwrap().query_row(sql, [], |row| row.get(0)).unwrap()
}

#[test]
fn rows_refer_to_the_log_and_outlive_its_entries() {
    let (dir, s) = replay::store();
    let signed = Signature::new(1);
    let in_doubt = Signature::new(2);
    signed.release(&s);
    let entry = signed.complete(&s);
    in_doubt.release(&s);
    signed.assert_completed(&s, entry);
    in_doubt.assert_released(&s);
    assert_eq!(s.log_entries(0, 2).unwrap(), [signed.voted.clone(), signed.released.clone()]);
    assert!(number(&dir, "SELECT MAX(length(statement) + length(certificate)) FROM attempt") < 100);
    assert!(number(&dir, "SELECT MAX(length(result)) FROM request") < 100);
    assert_eq!(number(&dir, "SELECT COUNT(*) FROM boot_certificate"), 2);

    wait(s.commit(WriteBatch { writes: vec![], log_entries: vec![vec![1]; 256] })).unwrap();
    let segment = SegmentRow { entries: 0..256, root: Digest([0; 32]), newest_at: UnixMillis(1) };
    assert_commits(&s, Write::Archive(ArchiveWrite::Mark(segment)));
    // The first drop ends inside the block, and a result then refers to what is left of it.
    assert_commits(&s, Write::Archive(ArchiveWrite::Drop { before: 2, announced_by: 256 }));
    in_doubt.assert_released(&s);
    let late_entry = in_doubt.complete(&s);
    assert_commits(&s, Write::Archive(ArchiveWrite::Drop { before: 256, announced_by: 256 }));
    signed.assert_released(&s);
    signed.assert_completed(&s, entry);
    in_doubt.assert_released(&s);
    in_doubt.assert_completed(&s, late_entry);
    assert_eq!(number(&dir, "SELECT COUNT(*) FROM log_reference WHERE block = 0"), 0);
}

#[test]
fn a_source_cannot_be_removed_and_a_changed_one_is_reported_as_damage() {
    for (trigger, change) in [
        ("log_keeps_referenced_entries", "DELETE FROM log WHERE idx = 1"),
        ("log_is_never_changed", "UPDATE log SET leaf = zeroblob(2000) WHERE idx = 1"),
        ("boot_certificate_is_never_deleted", "DELETE FROM boot_certificate WHERE id = 2"),
        ("boot_certificate_is_never_changed", "UPDATE boot_certificate SET envelope = zeroblob(400) WHERE id = 2"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let s = SqliteStore::open(&dir.path().join("node.db")).unwrap();
        let signature = Signature::new(1);
        signature.release(&s);
        signature.complete(&s);
        s.with_writer(|c| {
            c.execute_batch("DROP TRIGGER log_is_never_cut").unwrap();
            assert!(c.execute_batch(change).is_err(), "{change}");
            c.execute_batch(&format!("DROP TRIGGER {trigger}; {change}")).unwrap();
        });
        assert!(matches!(s.request(&tenant(), &request(1)), Err(StoreError::Damaged { .. })), "{change}");
        assert!(matches!(s.attempts(&tenant(), &request(1)), Err(StoreError::Damaged { .. })), "{change}");
        assert!(matches!(commit(&s, vec![vote(1, b"another")]), Err(StoreError::Damaged { .. })), "{change}");
    }
}

#[test]
fn bytes_that_look_like_a_packed_cell_are_returned_as_written() {
    let (_dir, s) = replay::store();
    let cell = pack(&[7; 500], &[]);
    assert!(cell.len() < 100);
    wait(s.commit(WriteBatch { writes: vec![reserve_id(1), complete(1, &cell)], log_entries: vec![cell.clone()] }))
        .unwrap();
    assert_eq!(s.log_entries(0, 1).unwrap()[0], cell);
    assert_eq!(s.request(&tenant(), &request(1)).unwrap().unwrap().state, RequestState::Completed(cell));
}

#[test]
fn a_thousand_signatures_in_another_layout_are_stored_once() {
    let parts =
        |i| [noise(&format!("signature {i}"), 2), noise(&format!("key {i}"), 1), noise(&format!("hash {i}"), 1)];
    let layout = |order: [usize; 3], number| -> Vec<u8> {
        (0..1_000).map(parts).flat_map(|parts| order.map(|part| field(number, &parts[part])).concat()).collect()
    };
    let entry = layout([2, 1, 0], 1);
    let result = layout([0, 1, 2], 2);
    let cell = pack(&result, &entry);
    assert!(cell.len() < result.len() / 4, "{}", cell.len());
    assert_eq!(unpack(&cell, &entry).unwrap(), result);
}

proptest! {
    #[test]
    fn any_value_survives_packing_and_no_changed_byte_gives_another(
        pieces in vec((0..500_usize, 0..140_usize, vec(any::<u8>(), 0..20), 1..8_usize), 0..8),
        changed in any::<prop::sample::Index>(),
        mask in 1..=u8::MAX,
    ) {
        let entry = noise("entry", 20);
        let mut value = entry[..200].to_vec();
        for (offset, length, literal, times) in pieces {
            value.extend([&entry[offset..offset + length], &literal.repeat(times)].concat());
        }
        let mut cell = pack(&value, &entry);
        prop_assert!(cell.len() < value.len());
        prop_assert_eq!(&unpack(&cell, &entry).unwrap(), &value);
        *changed.get_mut(&mut cell) ^= mask;
        prop_assert!(unpack(&cell, &entry).ok().is_none_or(|unpacked| unpacked == value));
    }
}

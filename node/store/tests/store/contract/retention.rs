//! Only archived entries leave the log, only finished requests shrink, and a tombstone closes its request ID.
//! SQLite's writes are also replayed on a follower, whose tables must then be equal.

use super::approvals::{not_rejected, put_verdict, wait_for};
use super::engines;
use super::reservations::{in_bucket, reserve};
use crate::helpers::*;
use rusqlite::Connection;
use std::ops::Range;
use tally_domain::approval::Verdict;
use tally_domain::detached::ContentId;
use tally_domain::*;
use tally_ports::store::TombstoneOutcome::{Completed, Refused, Unknown};
use tally_ports::store::rules::UNFINISHED_KEPT_MS;
use tally_ports::store::*;

const SOON: UnixMillis = UnixMillis(UNFINISHED_KEPT_MS);
const LATE: UnixMillis = UnixMillis(2 * UNFINISHED_KEPT_MS);

fn log(s: &dyn Store, writes: Vec<Write>, entries: u64) {
    let size = s.log_size().unwrap();
    let log_entries = (size..size + entries).map(|index| format!("entry {index}").into_bytes()).collect();
    wait(s.commit(WriteBatch { writes, log_entries })).unwrap();
}

fn mark(entries: Range<u64>) -> Write {
    Write::Archive(ArchiveWrite::Mark(SegmentRow { entries, root: Digest([1; 32]), newest_at: UnixMillis(1) }))
}

fn drop_before(before: u64, announced_by: u64) -> Write {
    Write::Archive(ArchiveWrite::Drop { before, announced_by })
}

fn cancel(n: u64) -> Write {
    let row = CancellationRow { tenant: tenant(), request: request(n), envelope: b"no".to_vec(), at: UnixMillis(7) };
    Write::Approval(ApprovalWrite::Cancel(row))
}

pub fn inherit(reserved_id: ReserveId, outcome: TombstoneOutcome) -> Write {
    let tombstone = Tombstone { reserved_id, outcome, inherited: false, first_entry: Some(1), result_entry: Some(2) };
    Write::Archive(ArchiveWrite::Inherit(Box::new(tombstone)))
}

pub fn tombstone(s: &dyn Store, n: u64) -> Option<Tombstone> {
    s.tombstone((&tenant(), &request(n))).unwrap()
}

/// Archives, shrinks and drops everything so far.
pub fn apply_retention(s: &dyn Store, now: UnixMillis) {
    let end = s.log_size().unwrap() + 1;
    log(s, vec![], 2);
    assert_commits(s, mark(s.archive_marks().unwrap().archived..end));
    let mut pass = ShrinkPass::new(Cutoff { before_entry: end, now });
    while let Some(batch) = pass.next_batch(s).unwrap() {
        wait(s.commit(batch)).unwrap();
    }
    assert_commits(s, drop_before(end, end));
}

#[test]
fn only_marked_entries_are_dropped_and_the_log_keeps_its_size() {
    for mut engine in engines() {
        let s = engine.store();
        let content = ContentId(Digest([3; 32]));
        let put_key = |key: &[u8]| Write::Archive(ArchiveWrite::PutKey(key.to_vec()));
        log(s, vec![Write::IndexContent(content), put_key(b"key"), put_key(b"key")], 600);
        assert_conflicts(s, put_key(b"other"), Conflict::KeyExists);
        for write in [drop_before(1, 599), mark(1..2), mark(0..0), mark(0..601)] {
            assert_conflicts(s, write, Conflict::Backwards);
        }
        commit(s, vec![mark(0..256), mark(256..512), mark(0..256)]).unwrap();
        for write in [mark(0..512), drop_before(257, 599), drop_before(256, 255), drop_before(256, 600)] {
            assert_conflicts(s, write, Conflict::Backwards);
        }
        commit(s, vec![drop_before(256, 599), drop_before(300, 599), drop_before(256, 598)]).unwrap();
        assert_conflicts(s, drop_before(513, 599), Conflict::Backwards);

        let s = engine.restart();
        assert_eq!(
            s.archive_marks(),
            Ok(ArchiveMarks { archived: 512, first_stored: 300, announced_by: Some(599), ..ArchiveMarks::default() })
        );
        let segments = [255, 256, 512].map(|entry| s.segment_containing(entry).unwrap().map(|row| row.entries));
        assert_eq!(segments, [Some(0..256), Some(256..512), None]);
        assert_eq!(s.log_entries(299, 5), Err(StoreError::Dropped { first_stored: 300 }));
        assert_eq!(s.log_entries(300, 1).unwrap(), [b"entry 300"]);
        assert_eq!(s.content_entry(&content), Ok(Some(0)));
        (0..2).for_each(|_| log(s, vec![Write::IndexContent(content)], 1));
        assert_eq!((s.content_entry(&content), s.log_size()), (Ok(Some(600)), Ok(602)));
        if let Some(file) = engine.file() {
            for sql in ["DELETE FROM log WHERE idx = 300", "DELETE FROM log", "INSERT INTO log VALUES (0, x'01')"] {
                assert!(Connection::open(&file).unwrap().execute(sql, []).is_err(), "{sql}");
            }
        }
    }
}

#[test]
fn finished_requests_shrink_and_open_ones_outlive_their_log_entries() {
    for engine in engines() {
        let s = engine.store();
        let end = ApprovalWrite::End { tenant: tenant(), request: request(4), at: UnixMillis(4_000) };
        let admin = Write::ReserveId(ReserveId { action: Action::RetireKey, ..id_reservation(8, b"intent") });
        let refused = |code: &str| Some(Refused(code.into()));
        let cases = [
            (vec![vote(0, b"yes"), release(0, b"partial"), complete(0, b"result")], Some(Completed)),
            (vec![refuse(1, "POLICY_DENIED")], refused("POLICY_DENIED")),
            (vec![put_verdict(2, "alice", Verdict::Reject, b"no")], refused("REJECTED")),
            (vec![cancel(3)], refused("CANCELLED")),
            (vec![wait_for(4, 1), Write::Approval(end), refuse(4, "EXPIRED")], refused("EXPIRED")),
            (vec![vote(5, b"yes")], Some(Unknown)),
            (vec![vote(6, b"yes"), release(6, b"partial"), refuse(6, "EXPIRED")], None),
            (vec![wait_for(7, 1)], None),
            (vec![admin, complete(8, b"result")], None),
        ];
        log(s, (0..8).map(reserve_id).chain(cases.iter().flat_map(|(writes, _)| writes.clone())).collect(), 1);
        let cutoff = Cutoff { before_entry: 1, now: LATE };
        let shrink = |n| Write::Archive(ArchiveWrite::Shrink { tenant: tenant(), request: request(n), cutoff });
        assert_conflicts(s, shrink(0), Conflict::Backwards);
        apply_retention(s, SOON);
        assert_eq!(s.list_tombstones(None, 9).unwrap(), [tombstone(s, 0).unwrap()], "other intents may be valid");
        apply_retention(s, LATE);
        for (n, (_, outcome)) in (0..).zip(cases) {
            assert_commits(s, shrink(n));
            assert_eq!(s.request(&tenant(), &request(n)).unwrap().is_none(), outcome.is_some(), "{n}");
            assert_eq!(tombstone(s, n).map(|tombstone| tombstone.outcome), outcome, "{n}");
        }
        let answers = [0, 1, 2, 3, 5].map(|n| tombstone(s, n).unwrap().refusal().reason.as_str());
        assert_eq!(answers, ["ALREADY_SIGNED", "EXPIRED", "REJECTED", "CANCELLED", "IN_DOUBT"]);
        assert!(s.expired_approvals(&tenant()).unwrap().is_empty());
        commit(s, vec![release(6, b"partial"), complete(6, b"late"), vote(7, b"yes")]).unwrap();
        commit(s, vec![reserve_id(9), complete(9, b"new"), shrink(9)]).unwrap();
        assert_eq!(tombstone(s, 9), None);
    }
}

#[test]
fn unsent_forward_shrinks_although_it_has_its_limits_certificate() {
    for engine in engines() {
        let s = engine.store();
        let forward = Write::ReserveId(ReserveId { action: Action::Reveal, ..id_reservation(1, b"intent") });
        log(s, vec![forward, vote(1, b"yes"), release(1, b"certified"), refuse(1, "CONTENTION")], 1);
        apply_retention(s, SOON);
        assert_eq!(tombstone(s, 1), None);
        apply_retention(s, LATE);
        assert_eq!(tombstone(s, 1).unwrap().outcome, Refused("CONTENTION".into()));
    }
}

#[test]
fn tombstone_refuses_every_write_for_its_id() {
    for mut engine in engines() {
        log(engine.store(), vec![reserve_id(1), vote(1, b"yes"), release(1, b"partial"), complete(1, b"result")], 1);
        apply_retention(engine.store(), SOON);
        assert_commits(engine.store(), inherit(id_reservation(2, b"intent"), Unknown));
        let s = engine.restart();
        for n in [1, 2] {
            assert_commits(s, Write::FreeId { tenant: tenant(), request: request(n) });
            let writes = [
                reserve_id(n),
                vote(n, b"yes"),
                release(n, b"partial"),
                abandon(n, b"never"),
                complete(n, b"result"),
                refuse(n, "EXPIRED"),
                reserve(n, LATE, vec![in_bucket(1, &[(0, 1)])]),
                cancel(n),
                wait_for(n, 1),
                not_rejected(n),
                put_verdict(n, "alice", Verdict::Approve, b"yes"),
            ];
            for write in writes {
                assert_conflicts(s, write, Conflict::Tombstoned(Box::new(tombstone(s, n).unwrap())));
            }
            assert_conflicts(s, Write::ReserveId(id_reservation(n, b"other")), Conflict::RequestDigest);
            let other = ReserveId { tenant: Tenant::parse("other").unwrap(), ..id_reservation(n, b"other") };
            assert_commits(s, Write::ReserveId(other));
        }
    }
}

#[test]
fn copied_tombstone_only_adds_to_what_a_node_knows() {
    for engine in engines() {
        let s = engine.store();
        let other = Tenant::parse("other").unwrap();
        log(s, vec![reserve_id(1), refuse(1, "POLICY_DENIED"), reserve_id(2), complete(2, b"result")], 1);
        apply_retention(s, LATE);
        commit(s, vec![reserve_id(4), inherit(id_reservation(3, b"intent"), Refused("REJECTED".into()))]).unwrap();
        assert_commits(s, inherit(ReserveId { tenant: other.clone(), ..id_reservation(1, b"own") }, Completed));
        assert_eq!(tombstone(s, 3).unwrap().outcome, Unknown);
        for outcome in [Completed, Unknown] {
            (1..=4).for_each(|n| assert_commits(s, inherit(id_reservation(n, b"peer's"), outcome.clone())));
        }
        let mut listed: Vec<Tombstone> = Vec::new();
        for _ in 0..5 {
            let after = listed.last().map(|last| (&last.reserved_id.tenant, &last.reserved_id.request));
            let page = s.list_tombstones(after, 1).unwrap();
            listed.extend(page);
        }
        let listed: Vec<_> = listed.into_iter().map(|row| (row.reserved_id, row.outcome, row.first_entry)).collect();
        let expected = [
            (id_reservation(1, b"intent"), Unknown, Some(0)),
            (ReserveId { tenant: other, ..id_reservation(1, b"own") }, Completed, None),
            (id_reservation(2, b"intent"), Completed, Some(0)),
            (id_reservation(3, b"peer's"), Completed, None),
        ];
        assert_eq!(listed, expected);
        assert!(s.inherited_request((&tenant(), &request(4))).unwrap().unwrap().completed);
    }
}

#[test]
fn indexing_a_large_file_causes_no_daily_snapshot_but_a_drop_does() {
    let (dir, s) = replay::store();
    assert!(!dir.erases_secrets(|| log(&s, vec![Write::IndexContent(ContentId(Digest([3; 32])))], 1)));
    assert!(dir.erases_secrets(|| apply_retention(&s, SOON)));
}

#[test]
fn store_grows_by_at_most_100_bytes_for_each_shrunk_request() {
    const REQUESTS: u64 = 1_500;
    let (dir, s) = replay::store();
    let used_after_round = |round: u64| {
        let writes = (0..REQUESTS).flat_map(|i| {
            let random = Digest::of(&(round * REQUESTS + i).to_be_bytes());
            let n = u64::from_be_bytes(random.0[..8].try_into().unwrap()) / 2;
            let key = key(&"k".repeat(40));
            let at = UnixMillis(1_800_000_000_000);
            [
                Write::ReserveId(ReserveId { key, at, ..id_reservation(n, b"intent") }),
                put_verdict(n, "alice", Verdict::Approve, &[1; 100]),
                Write::SpendPresignature(random),
                vote(n, &[2; 100]),
                release(n, &[3; 64]),
                complete(n, &[4; 100]),
            ]
        });
        log(&s, writes.collect(), 200);
        apply_retention(&s, SOON);
        let sql = "SELECT (page_count - freelist_count) * 4096 FROM pragma_page_count, pragma_freelist_count";
        let file = Connection::open(dir.path().join("node.db")).unwrap();
        file.query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap().cast_unsigned()
    };
    let [first, second] = [0, 1].map(used_after_round);
    let bytes = (second - first) / REQUESTS;
    println!("{bytes} bytes for each tombstone");
    assert!((48..=100).contains(&bytes), "{bytes}");
}

#[test]
fn a_resumed_pass_skips_many_open_requests_and_misses_no_newer_one() {
    const OPEN: u64 = 1_100;
    for engine in engines() {
        let s = engine.store();
        let count_pages = |pass: &mut ShrinkPass| {
            std::iter::from_fn(|| pass.next_batch(s).unwrap().map(|batch| wait(s.commit(batch)).unwrap())).count()
        };
        log(s, (0..OPEN).map(reserve_id).collect(), 1);
        log(s, vec![reserve_id(OPEN), complete(OPEN, b"result")], 2);
        assert_commits(s, mark(0..3));
        let mut first = ShrinkPass::new(Cutoff { before_entry: 1, now: SOON });
        assert_eq!((count_pages(&mut first), tombstone(s, OPEN)), (18, None));
        let mut second = first.resume(Cutoff { before_entry: 3, now: SOON }).unwrap();
        assert_eq!(count_pages(&mut second), 1);
        assert!(tombstone(s, OPEN).is_some());
    }
}

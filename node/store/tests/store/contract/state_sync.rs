//! State sync: a new machine casts no vote until enough sources have completed, and then none that conflicts with their
//! data.

use super::engines;
use crate::helpers::*;
use tally_domain::inherited::{InheritedRequest, RejectionOrCancellation};
use tally_domain::reservation::{Claimant, ReservationConflict, VotedReservation};
use tally_domain::*;
use tally_ports::store::StateSyncWrite::{AdoptHsmKey, Begin, Finish, Name, Progress, PrunedBefore, Request};
use tally_ports::store::Write::StateSync;
use tally_ports::store::*;

const NOW: UnixMillis = UnixMillis(1_795_298_460_000);
const BUCKET: BucketId = BucketId(Digest([1; 32]));

fn page(source: &str, pages: u64, next: Option<&[u8]>) -> Write {
    StateSync(Progress(SyncSourceRow { pages, next_cursor: next.map(Vec::from), ..SyncSourceRow::new(node(source)) }))
}

/// Runs a complete state sync with this data.
fn sync(s: &dyn Store, synced: impl IntoIterator<Item = StateSyncWrite>) {
    let synced = [Begin { sources_needed: 1 }].into_iter().chain(synced).map(StateSync);
    commit(s, synced.chain([page("n1", 1, None), StateSync(Finish)]).collect()).unwrap();
}

fn bound(n: u64, intent: &[u8]) -> InheritedRequest {
    InheritedRequest::new(tenant(), request(n), Digest::of(intent))
}

fn voted(n: u64, ranges: &[(u128, u128)]) -> VotedReservation {
    let intervals = ranges.iter().map(|(from, to)| Interval::new(*from, *to).unwrap()).collect();
    VotedReservation {
        claimant: Claimant::of_intent(&tenant(), request(n), &Digest([0; 32])),
        sequence: 1,
        intervals,
        first_issued_at: NOW,
        last_issued_at: NOW,
    }
}

fn reserve(bucket: BucketId, max: u128, voted: VotedReservation) -> Write {
    let charge =
        Charge { limit: LimitId::parse("day").unwrap(), bucket, max, window_ms: 60_000, amount: voted.units() };
    let reservations = Reservations::new(NOW, vec![BucketReservation::new(&charge, voted.intervals).unwrap()]).unwrap();
    Write::ReserveBudget { tenant: tenant(), claimant: voted.claimant, reservations }
}

fn in_hsm(name: &str, record: &[u8]) -> Write {
    Write::PutHsmKey { name: key(name), record: record.into(), intent: vec![1], at: NOW }
}

fn share(name: &str) -> Write {
    Write::PutPendingKey { name: key(name), request: request(1), record: vec![1], sealed_share: vec![2], at: NOW }
}

fn adopt(name: &str, record: &[u8]) -> Write {
    let row = HsmKeyRow { record: record.into(), intent: vec![1], certificate: Some(vec![2]) };
    StateSync(AdoptHsmKey { name: key(name), row, at: NOW })
}

fn named(name: &str, source: &str, record: &[u8]) -> StateSyncWrite {
    Name(SyncedKeyName {
        name: key(name),
        sync_source: node(source),
        record: record.into(),
        certificate: vec![],
        intent: vec![],
    })
}

#[test]
fn new_machine_makes_binding_writes_only_after_enough_sync_sources_finish() {
    let usable = Write::Freeze(FreezeWrite::NotFrozen { key: key("hot") });
    let unit = reserve(BUCKET, 9, voted(1, &[(0, 1)]));
    let binding =
        [reserve_id(1), vote(1, b"yes"), abandon(1, b"never"), unit, in_hsm("jwt", b"a"), share("hot"), usable];
    for mut engine in engines() {
        commit(
            engine.store(),
            vec![StateSync(Begin { sources_needed: 2 }), page("n1", 1, None), page("n2", 1, Some(b"on"))],
        )
        .unwrap();
        let s = engine.restart();
        assert_commits(s, StateSync(Begin { sources_needed: 1 }));
        binding
            .iter()
            .chain([&StateSync(Finish)])
            .for_each(|write| assert_conflicts(s, write.clone(), Conflict::Syncing));
        assert_commits(s, Write::ReserveId(ReserveId { action: Action::Freeze, ..id_reservation(2, b"stop") }));
        assert_commits(s, adopt("restored", b"a"));

        assert_eq!(s.sync_sources().unwrap()[1].next_cursor.as_deref(), Some(&b"on"[..]));
        for wrong in [page("n1", 2, None), page("n2", 1, None), page("n2", 3, None), page("n3", 2, None)] {
            assert_conflicts(s, wrong, Conflict::Backwards);
        }
        commit(s, vec![page("n2", 2, None), StateSync(Finish)]).unwrap();
        let s = engine.restart();
        assert_commits(s, StateSync(Begin { sources_needed: 2 }));
        commit(s, binding.to_vec()).unwrap();
        assert_conflicts(s, page("n3", 1, None), Conflict::Backwards);
    }
}

#[test]
fn synced_request_ids_attempts_and_objections_are_permanent() {
    let alice = ApproverName::parse("alice").unwrap();
    let objection = |rejected_by| Some(RejectionOrCancellation { rejected_by, envelope: vec![1] });
    let first = [
        bound(2, b"other"),
        InheritedRequest { attempts: [(Attempt(1), vec![node("n1"), node("n3")])].into(), ..bound(3, b"intent") },
        InheritedRequest { completed: true, ..bound(4, b"intent") },
        InheritedRequest { objection: objection(Some(alice.clone())), ..bound(5, b"intent") },
        InheritedRequest { objection: objection(None), ..bound(6, b"intent") },
    ];
    let second_try =
        |n| Write::Vote { attempt: AttemptId { attempt: Attempt(2), ..attempt(n) }, message: vec![1], body: vec![1] };
    for mut engine in engines() {
        // A second sync source knows less, which must not undo anything.
        sync(engine.store(), first.iter().cloned().chain((1..=6).map(|n| bound(n, b"intent"))).map(Request));
        let s = engine.restart();
        commit(s, vec![reserve_id(1), Write::FreeId { tenant: tenant(), request: request(1) }]).unwrap();
        for taken in [id_reservation(1, b"other"), id_reservation(2, b"other"), id_reservation(2, b"intent")] {
            assert_conflicts(s, Write::ReserveId(taken), Conflict::RequestDigest);
        }
        assert_conflicts(s, vote(3, b"yes"), Conflict::Voted);
        assert_conflicts(s, abandon(3, b"never"), Conflict::Released);
        assert_eq!(s.attempts(&tenant(), &request(3)).unwrap(), []);
        assert_commits(s, second_try(3));
        assert_conflicts(s, second_try(4), Conflict::Voted);
        commit(s, vec![reserve_id(4), complete(4, b"of others")]).unwrap();
        assert_conflicts(s, vote(5, b"yes"), Conflict::Rejected(alice.clone()));
        assert_conflicts(s, reserve(BUCKET, 9, voted(6, &[(0, 1)])), Conflict::Cancelled);
    }
}

#[test]
fn synced_reservations_conflict_like_local_ones_and_count_once() {
    let closed = BucketId(Digest([2; 32]));
    let later = VotedReservation { last_issued_at: NOW.plus(5), ..voted(1, &[(90, 95)]) };
    let synced = [later.clone(), voted(1, &[(90, 95)]), voted(1, &[(0, 5)]), voted(2, &[(3, 6)])];
    for engine in engines() {
        let s = engine.store();
        let reservations = synced.iter().map(|voted| StateSyncWrite::Reservation(BUCKET, voted.clone()));
        sync(s, reservations.chain([PrunedBefore(closed, NOW), PrunedBefore(closed, UnixMillis(0))]));
        let memory = s.bucket(&BUCKET).unwrap();
        assert_eq!(
            Vec::from_iter(memory.claimant_reservations(&later.claimant)),
            [&later, &VotedReservation { sequence: 2, ..synced[2].clone() }]
        );
        let refuses = |bucket, max, range, why| {
            assert_conflicts(s, reserve(bucket, max, voted(3, &[range])), Conflict::Reservation { bucket, cause: why })
        };
        refuses(BUCKET, 100, (5, 7), ReservationConflict::Overlap(Interval::new(3, 6).unwrap()));
        refuses(closed, 100, (5, 7), ReservationConflict::Pruned);
        // The two requests hold 5 and 3 of a limit that is lowered to 10.
        refuses(BUCKET, 10, (6, 9), ReservationConflict::LimitLowered);
        assert_commits(s, reserve(BUCKET, 10, voted(3, &[(6, 8)])));
        assert_commits(s, reserve(BUCKET, 100, synced[1].clone()));
    }
}

#[test]
fn synced_key_name_cannot_be_reused_and_a_restored_key_keeps_its_name() {
    for engine in engines() {
        let s = engine.store();
        sync(s, [named("jwt", "n1", b"a"), named("kek", "n1", b"a"), named("kek", "n2", b"b")]);
        for other in [in_hsm("jwt", b"b"), share("jwt"), in_hsm("kek", b"a")] {
            assert_conflicts(s, other, Conflict::KeyExists);
        }
        commit(s, vec![in_hsm("jwt", b"a"), adopt("jwt", b"a"), adopt("kek", b"a"), adopt("kek", b"a"), share("hot")])
            .unwrap();
        assert!(s.hsm_keys().unwrap().iter().all(|row| row.certificate.is_some()));
        assert_conflicts(s, adopt("kek", b"b"), Conflict::KeyExists);
        assert_conflicts(s, adopt("hot", b"a"), Conflict::KeyExists);
    }
}

/// Returns all rows of a list, and checks that different page sizes return the same rows.
fn paged<T: PartialEq + std::fmt::Debug>(list: impl Fn(Option<&T>, u32) -> Result<Vec<T>, StoreError>) -> Vec<T> {
    let whole = list(None, 1_000).unwrap();
    for limit in 1..4 {
        let mut last = None;
        for expected in whole.chunks(limit as usize).chain([&[][..]]) {
            assert_eq!(list(last, limit).unwrap(), expected);
            last = expected.last();
        }
    }
    whole
}

#[test]
fn pagination_returns_each_row_once_and_complete() {
    let [sqlite, journal] = engines().map(|engine| {
        let s = engine.store();
        sync(s, (10..15).map(|n| Request(bound(n, b"told"))).chain([named("b", "n1", b"a"), named("d", "n1", b"a")]));
        let of_other =
            Write::ReserveId(ReserveId { tenant: Tenant::parse("globex").unwrap(), ..id_reservation(0, b"x") });
        commit(s, vec![of_other, reserve_id(9), complete(9, b"done"), share("a"), in_hsm("b", b"a"), share("c")])
            .unwrap();
        for (n, bucket, nth) in (1..=8).flat_map(|n| [(n, 1, 0), (n, 1, 1), (n, 2, 0)]) {
            let ranges: Vec<_> =
                (0..n).map(|i| 1_000 * n + 500 * nth + 50 * i).map(|at| (at, at + 1 + at % 40)).collect();
            let reservation = reserve(BucketId(Digest([bucket; 32])), 10_000, voted(n as u64, &ranges));
            commit(s, vec![reserve_id(n as u64), reservation]).unwrap();
        }
        let by = vec![("key".into(), "hot".into())];
        assert_commits(s, Write::NameBucket(NamedBucket { bucket: BUCKET, limit: LimitId::parse("day").unwrap(), by }));
        (
            paged::<RequestIdRow>(|last, n| s.list_request_ids(last.map(|row| (&row.tenant, &row.request)), n)),
            paged::<InheritedRequest>(|last, n| {
                s.list_inherited_requests(last.map(|row| (&row.tenant, &row.request)), n)
            }),
            paged::<(BucketId, VotedReservation)>(|last, n| {
                s.list_reservations(last.map(|(bucket, voted)| reservation_key(*bucket, voted)), n)
            }),
            paged::<BucketRow>(|last, n| s.list_buckets(last.map(|row| row.bucket), n)),
            paged(|last, n| s.list_names(last, n)),
        )
    });
    assert_eq!(sqlite, journal);
    let (ids, synced, reservations, buckets, names) = sqlite;
    assert_eq!([ids.len(), synced.len(), reservations.len(), buckets.len(), names.len()], [10, 5, 24, 2, 4]);
}

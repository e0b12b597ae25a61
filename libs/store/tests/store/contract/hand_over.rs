//! State sync: a new machine casts no vote until enough sources have completed, and then none that conflicts with their
//! data.

use super::engines;
use crate::helpers::*;
use tally_domain::bound::{BoundRequest, Objection};
use tally_domain::claim::{Claimant, Excluded, Voted};
use tally_domain::ports::store::HandOverWrite::{AdoptHsmKey, Begin, Finish, Forgotten, Name, Progress, Request};
use tally_domain::ports::store::Write::HandOver;
use tally_domain::ports::store::*;
use tally_domain::*;

const NOW: UnixMillis = UnixMillis(1_795_298_460_000);
const LINE: LineId = LineId(Digest([1; 32]));

fn page(teller: &str, pages: u64, next: Option<&[u8]>) -> Write {
    HandOver(Progress(TellerRow { pages, next: next.map(Vec::from), ..TellerRow::new(node(teller)) }))
}

/// Runs a complete state sync with this data.
fn learn(s: &dyn Store, told: impl IntoIterator<Item = HandOverWrite>) {
    let told = [Begin { needed: 1 }].into_iter().chain(told).map(HandOver);
    commit(s, told.chain([page("n1", 1, None), HandOver(Finish)]).collect()).unwrap();
}

fn bound(n: u64, intent: &[u8]) -> BoundRequest {
    BoundRequest::new(tenant(), request(n), Digest::of(intent))
}

fn voted(n: u64, pieces: &[(u128, u128)]) -> Voted {
    let intervals = pieces.iter().map(|(from, to)| Interval::new(*from, *to).unwrap()).collect();
    Voted { by: Claimant::of_intent(&tenant(), request(n), &Digest([0; 32])), nth: 1, intervals, first: NOW, last: NOW }
}

fn take(line: LineId, max: u128, voted: Voted) -> Write {
    let charge = Charge { limit: LimitId::parse("day").unwrap(), line, max, window_ms: 60_000, amount: voted.units() };
    let claims = Claims::new(NOW, vec![LineClaim::new(&charge, voted.intervals).unwrap()]).unwrap();
    Write::Claim { tenant: tenant(), by: voted.by, claims }
}

fn in_hsm(name: &str, record: &[u8]) -> Write {
    Write::PutHsmKey { name: key(name), record: record.into(), intent: vec![1], at: NOW }
}

fn share(name: &str) -> Write {
    Write::PutPendingKey { name: key(name), request: request(1), record: vec![1], sealed_share: vec![2], at: NOW }
}

fn adopt(name: &str, record: &[u8]) -> Write {
    let row = HsmKeyRow { record: record.into(), intent: vec![1], certificate: Some(vec![2]) };
    HandOver(AdoptHsmKey { name: key(name), row, at: NOW })
}

fn named(name: &str, teller: &str, record: &[u8]) -> HandOverWrite {
    Name(ToldName { name: key(name), teller: node(teller), record: record.into(), certificate: vec![], intent: vec![] })
}

#[test]
fn new_machine_makes_binding_writes_only_after_enough_sync_sources_finish() {
    let (usable, unit) = (Write::Freeze(FreezeWrite::Unfrozen { key: key("hot") }), take(LINE, 9, voted(1, &[(0, 1)])));
    let binding = [claim(1), vote(1, b"yes"), abandon(1, b"never"), unit, in_hsm("jwt", b"a"), share("hot"), usable];
    for mut engine in engines() {
        commit(engine.store(), vec![HandOver(Begin { needed: 2 }), page("n1", 1, None), page("n2", 1, Some(b"on"))])
            .unwrap();
        let s = engine.restart();
        fits(s, HandOver(Begin { needed: 1 }));
        binding.iter().chain([&HandOver(Finish)]).for_each(|write| clashes(s, write.clone(), Conflict::Learning));
        fits(s, Write::ReserveId(ReserveId { action: Action::Freeze, ..claim_of(2, b"stop") }));
        fits(s, adopt("restored", b"a"));

        assert_eq!(s.tellers().unwrap()[1].next.as_deref(), Some(&b"on"[..]));
        for wrong in [page("n1", 2, None), page("n2", 1, None), page("n2", 3, None), page("n3", 2, None)] {
            clashes(s, wrong, Conflict::Backwards);
        }
        commit(s, vec![page("n2", 2, None), HandOver(Finish)]).unwrap();
        let s = engine.restart();
        fits(s, HandOver(Begin { needed: 2 }));
        commit(s, binding.to_vec()).unwrap();
        clashes(s, page("n3", 1, None), Conflict::Backwards);
    }
}

#[test]
fn synced_request_ids_attempts_and_objections_are_permanent() {
    let alice = PersonName::parse("alice").unwrap();
    let objection = |rejected_by| Some(Objection { rejected_by, envelope: vec![1] });
    let first = [
        bound(2, b"other"),
        BoundRequest { attempts: [(Attempt(1), vec![node("n1"), node("n3")])].into(), ..bound(3, b"intent") },
        BoundRequest { completed: true, ..bound(4, b"intent") },
        BoundRequest { objection: objection(Some(alice.clone())), ..bound(5, b"intent") },
        BoundRequest { objection: objection(None), ..bound(6, b"intent") },
    ];
    let second_try =
        |n| Write::Vote { attempt: AttemptId { attempt: Attempt(2), ..attempt(n) }, statement: vec![1], body: vec![1] };
    for mut engine in engines() {
        // A second sync source knows less, which must not undo anything.
        learn(engine.store(), first.iter().cloned().chain((1..=6).map(|n| bound(n, b"intent"))).map(Request));
        let s = engine.restart();
        commit(s, vec![claim(1), Write::Unclaim { tenant: tenant(), request: request(1) }]).unwrap();
        for taken in [claim_of(1, b"other"), claim_of(2, b"other"), claim_of(2, b"intent")] {
            clashes(s, Write::ReserveId(taken), Conflict::RequestDigest);
        }
        clashes(s, vote(3, b"yes"), Conflict::Voted);
        clashes(s, abandon(3, b"never"), Conflict::Released);
        assert_eq!(s.attempts(&tenant(), &request(3)).unwrap(), []);
        fits(s, second_try(3));
        clashes(s, second_try(4), Conflict::Voted);
        commit(s, vec![claim(4), complete(4, b"of others")]).unwrap();
        clashes(s, vote(5, b"yes"), Conflict::Rejected(alice.clone()));
        clashes(s, take(LINE, 9, voted(6, &[(0, 1)])), Conflict::Cancelled);
    }
}

#[test]
fn synced_reservations_conflict_like_local_ones_and_count_once() {
    let (closed, later) = (LineId(Digest([2; 32])), Voted { last: NOW.plus(5), ..voted(1, &[(90, 95)]) });
    let told = [later.clone(), voted(1, &[(90, 95)]), voted(1, &[(0, 5)]), voted(2, &[(3, 6)])];
    for engine in engines() {
        let s = engine.store();
        let claims = told.iter().map(|voted| HandOverWrite::Claim(LINE, voted.clone()));
        learn(s, claims.chain([Forgotten(closed, NOW), Forgotten(closed, UnixMillis(0))]));
        let memory = s.line(&LINE).unwrap();
        assert_eq!(Vec::from_iter(memory.own(&later.by)), [&later, &Voted { nth: 2, ..told[2].clone() }]);
        let refuses =
            |line, max, piece, why| clashes(s, take(line, max, voted(3, &[piece])), Conflict::Claim { line, why });
        refuses(LINE, 100, (5, 7), Excluded::Taken(Interval::new(3, 6).unwrap()));
        refuses(closed, 100, (5, 7), Excluded::Forgotten);
        // The two requests hold 5 and 3 of a limit that is lowered to 10.
        refuses(LINE, 10, (6, 9), Excluded::Lowered);
        fits(s, take(LINE, 10, voted(3, &[(6, 8)])));
        fits(s, take(LINE, 100, told[1].clone()));
    }
}

#[test]
fn synced_key_name_cannot_be_reused_and_a_restored_key_keeps_its_name() {
    for engine in engines() {
        let s = engine.store();
        learn(s, [named("jwt", "n1", b"a"), named("kek", "n1", b"a"), named("kek", "n2", b"b")]);
        for other in [in_hsm("jwt", b"b"), share("jwt"), in_hsm("kek", b"a")] {
            clashes(s, other, Conflict::KeyExists);
        }
        commit(s, vec![in_hsm("jwt", b"a"), adopt("jwt", b"a"), adopt("kek", b"a"), adopt("kek", b"a"), share("hot")])
            .unwrap();
        assert!(s.hsm_keys().unwrap().iter().all(|row| row.certificate.is_some()));
        clashes(s, adopt("kek", b"b"), Conflict::KeyExists);
        clashes(s, adopt("hot", b"a"), Conflict::KeyExists);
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
        learn(s, (10..15).map(|n| Request(bound(n, b"told"))).chain([named("b", "n1", b"a"), named("d", "n1", b"a")]));
        let of_other = Write::ReserveId(ReserveId { tenant: Tenant::parse("globex").unwrap(), ..claim_of(0, b"x") });
        commit(s, vec![of_other, claim(9), complete(9, b"done"), share("a"), in_hsm("b", b"a"), share("c")]).unwrap();
        for (n, line, nth) in (1..=8).flat_map(|n| [(n, 1, 0), (n, 1, 1), (n, 2, 0)]) {
            let pieces: Vec<_> =
                (0..n).map(|i| 1_000 * n + 500 * nth + 50 * i).map(|at| (at, at + 1 + at % 40)).collect();
            let claimed = take(LineId(Digest([line; 32])), 10_000, voted(n as u64, &pieces));
            commit(s, vec![claim(n as u64), claimed]).unwrap();
        }
        let by = vec![("key".into(), "hot".into())];
        fits(s, Write::NameLine(NamedLine { line: LINE, limit: LimitId::parse("day").unwrap(), by }));
        (
            paged::<RequestIdRow>(|last, n| s.list_request_ids(last.map(|row| (&row.tenant, &row.request)), n)),
            paged::<BoundRequest>(|last, n| s.list_bound_requests(last.map(|row| (&row.tenant, &row.request)), n)),
            paged::<(LineId, Voted)>(|last, n| s.list_claims(last.map(|(line, voted)| claim_place(*line, voted)), n)),
            paged::<LineRow>(|last, n| s.list_lines(last.map(|row| row.line), n)),
            paged(|last, n| s.list_names(last, n)),
        )
    });
    assert_eq!(sqlite, journal);
    let (ids, told, claims, lines, names) = sqlite;
    assert_eq!([ids.len(), told.len(), claims.len(), lines.len(), names.len()], [10, 5, 24, 2, 4]);
}

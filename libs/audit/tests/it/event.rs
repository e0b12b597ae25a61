//! Audit log entries and events map one to one.

use crate::support::world::*;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::LazyLock;
use tally_audit::event::{BadLogEntry, BucketSnapshot, ENTRY_MAX_BYTES, Event, EventBody, LossAccepted, Lost, Verdict};
use tally_audit::export::{BadEntries, EntryTooLarge, append_entry, encode_entries, parse_entries};
use tally_domain::restored::Acceptance;
use tally_domain::*;

const FROZEN_FAILED: &str = "080112066e6f64652d31180320e0828281a034a2012e0a1004040404040404040404040404040404121250524f544f434f4c5f56494f4c4154494f4e1a066e6f64652d32";
const FROZEN_DECIDED: &str = "080112066e6f64652d31180320e0828281a03462780a0461636d651210050505050505050505050505050505051a200606060606060606060606060606060606060606060606060606060606060606222007070707070707070707070707070707070707070707070707070707070707072a063120555344433a120a0d504f4c4943595f44454e494544120172";

fn all_kinds() -> Vec<Event> {
    static ONCE: LazyLock<Vec<Event>> = LazyLock::new(build_all_kinds);
    ONCE.clone()
}

fn build_all_kinds() -> Vec<Event> {
    let w = World::new();
    let mut log = w.honest(0);
    let banned = EventBody::Banned {
        key: key_name(HOT),
        epoch: Epoch(1),
        peer: node_name(1),
        failed_check: "check of OT failed".into(),
    };
    log.push(banned);
    let accepted = Acceptance { node: node_name(0), entries_seen: 9, starts: Vec::new(), accepted_at: UnixMillis(7) };
    log.push(EventBody::RestoreAccepted { message: accepted.sign(&w.boots[1].0, &w.boots[1].1) });
    for lost in [Lost::Key(key_name(HOT)), Lost::Changes { store_generation: 3, backup_generation: 8 }] {
        log.push(EventBody::LossAccepted(LossAccepted { accepted_at: UnixMillis(7), lost }));
    }
    log.push(EventBody::BanLifted { key: key_name(HOT), peer: node_name(1) });
    log.push(EventBody::Archived { entries: 256..512, root: tally_domain::Digest::of(b"segment") });
    let jwt = w.hsm_record("jwt", 0, 7);
    log.push(EventBody::HsmKeyPending { record: jwt.to_bytes() });
    log.push(w.hsm_active(&jwt, &[0, 1]));
    log.push(w.hsm_completed(&w.intent(6, "jwt"), 7));
    log.push(EventBody::Certified { certificate: w.certificate(&w.vote_body(&w.intent(9, HOT), 1, &[0, 1]), &[0, 1]) });
    log.extend(w.kek_lifecycle(0));
    log.push(w.frozen(0, 7, &Scope::All));
    let lift = w.unfreeze_intent(8, &Scope::All, &[crate::support::freezes::freeze_name(0, 7)]);
    log.push(w.unfreeze_voted(0, &lift));
    log.push(w.unfrozen(&lift, &[0, 1]));
    let pending = w.intent(9, NOTES);
    log.push(crate::support::approvals::approval_pending(&pending));
    log.push(w.approver_decided(&pending, "alice", approval::Verdict::Approve));
    log.push(w.cancelled(&pending, None));
    log.push(denied_by_full_bucket(&pending));
    log.push(EventBody::SessionFailed {
        request_id: None,
        reason: "DEADLINE".into(),
        culprit: Some(node_name(2)),
        missing: vec![node_name(1)],
    });
    w.events(0, log)
}

fn denied_by_full_bucket(intent: &Intent) -> EventBody {
    let refused = Verdict::Refused { reason: "VELOCITY_LIMIT".into(), rule: String::new(), condition: String::new() };
    let snapshot = BucketSnapshot {
        limit: LimitId::parse("notes-hour").unwrap(),
        bucket: BucketId(Digest([3; 32])),
        max: u128::MAX,
        window_ms: 3_600_000,
        amount: 7,
        used: u128::MAX - 6,
        available_at: Some(UnixMillis(1_795_298_460_000)),
    };
    let free = BucketSnapshot { available_at: None, ..snapshot.clone() };
    let mut body = decided(intent, refused);
    if let EventBody::Decided { limits, .. } = &mut body {
        *limits = vec![snapshot, free];
    }
    body
}

#[test]
fn every_event_kind_round_trips() {
    let events = all_kinds();
    let kinds: BTreeSet<_> = events.iter().map(Event::kind).collect();
    assert_eq!(kinds.len(), 27);
    for event in events {
        assert_eq!(Event::from_entry(&event.to_entry()).as_ref(), Ok(&event));
    }
}

#[test]
fn s_2_0_every_bit_flip_in_an_entry_is_rejected_or_decodes_differently() {
    for event in all_kinds() {
        let entry = event.to_entry();
        for i in 0..entry.len() {
            for bit in 0..8 {
                let mut bad = entry.clone();
                bad[i] ^= 1 << bit;
                if let Ok(read) = Event::from_entry(&bad) {
                    assert_ne!(read, event, "{} byte {i} bit {bit}", event.kind());
                    assert_eq!(read.to_entry(), bad, "{} byte {i} bit {bit}", event.kind());
                }
            }
        }
    }
}

#[test]
fn unknown_fields_versions_kinds_and_sizes_are_refused() {
    let entry = all_kinds().pop().unwrap().to_entry();
    let unknown = [&entry[..], &[0xf8, 0x01, 1]].concat(); // field 31, varint 1
    assert_eq!(Event::from_entry(&unknown), Err(BadLogEntry::NotCanonical));
    assert_eq!(entry[..2], [0x08, 1]);
    let newer = [&[0x08, 2], &entry[2..]].concat();
    assert_eq!(Event::from_entry(&newer), Err(BadLogEntry::Version(2)));
    assert_eq!(Event::from_entry(&entry[2..]), Err(BadLogEntry::Version(0)));
    assert_eq!(Event::from_entry(&[]), Err(BadLogEntry::Version(0)));
    assert_eq!(Event::from_entry(b"\x08\x01\x12\x01n"), Err(BadLogEntry::Field("what")));
    assert_eq!(Event::from_entry(&vec![0; ENTRY_MAX_BYTES + 1]), Err(BadLogEntry::Oversized));
}

/// Written by the first version; every later one must read them.
#[test]
fn entries_written_by_the_first_version_still_decode() {
    let at =
        |body| Event { node: node_name(0), incarnation: Incarnation(3), time: UnixMillis(1_795_298_460_000), body };
    let failed = at(EventBody::SessionFailed {
        request_id: Some(request(4)),
        reason: "PROTOCOL_VIOLATION".into(),
        culprit: Some(node_name(1)),
        missing: Vec::new(),
    });
    let decided = at(EventBody::Decided {
        tenant: tenant(),
        request_id: request(5),
        intent_digest: Digest([6; 32]),
        verdict: Verdict::Refused { reason: "POLICY_DENIED".into(), rule: "r".into(), condition: String::new() },
        bundle: Digest([7; 32]),
        summary: "1 USDC".into(),
        limits: Vec::new(),
    });
    for (event, frozen) in [(failed, FROZEN_FAILED), (decided, FROZEN_DECIDED)] {
        assert_eq!(hex::encode(event.to_entry()), frozen);
        assert_eq!(Event::from_entry(&hex::decode(frozen).unwrap()), Ok(event));
    }
}

#[test]
fn entries_are_read_within_their_limits() {
    let entries: Vec<Vec<u8>> = vec![vec![1, 2, 3], vec![], vec![9; 300]];
    let bytes = encode_entries(entries.iter().map(Vec::as_slice)).unwrap();
    assert_eq!(parse_entries(&bytes).unwrap(), entries);
    assert_eq!(parse_entries(&[]), Ok(vec![]));
    for cut in 1..bytes.len() {
        let whole_entries = [7, 11].contains(&cut);
        assert_eq!(parse_entries(&bytes[..cut]).is_ok(), whole_entries, "{cut}");
    }
    assert_eq!(parse_entries(&bytes[..bytes.len() - 1]), Err(BadEntries::Truncated { offset: 11 }));
    let huge = [&bytes[..7], &[1, 0x10, 0, 1]].concat();
    assert_eq!(parse_entries(&huge), Err(BadEntries::Oversized { offset: 7, length: 0x0110_0001 }));
    let mut out = Vec::new();
    append_entry(&mut out, &vec![0; ENTRY_MAX_BYTES]).unwrap();
    let length = ENTRY_MAX_BYTES + 1;
    assert_eq!(append_entry(&mut out, &vec![0; length]), Err(EntryTooLarge { length }));
    assert_eq!(out.len(), 4 + ENTRY_MAX_BYTES);
}

proptest! {
    #[test]
    fn decoding_never_panics_and_is_strict(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(event) = Event::from_entry(&bytes) {
            prop_assert_eq!(event.to_entry(), bytes.clone());
        }
        if let Ok(entries) = parse_entries(&bytes) {
            prop_assert_eq!(encode_entries(entries.iter().map(Vec::as_slice)).unwrap(), bytes);
        }
    }

    #[test]
    fn decoding_corrupted_entries_never_panics_and_is_strict(
        which in 0usize..60, at in any::<prop::sample::Index>(), cut in any::<prop::sample::Index>(),
        put in proptest::collection::vec(any::<u8>(), 0..6),
    ) {
        let entry = all_kinds()[which % all_kinds().len()].to_entry();
        let a = at.index(entry.len());
        let b = cut.index(entry.len());
        let bad = [&entry[..a.min(b)], &put[..], &entry[a.max(b)..]].concat();
        if let Ok(event) = Event::from_entry(&bad) {
            prop_assert_eq!(event.to_entry(), bad);
        }
    }
}

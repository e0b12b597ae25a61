//! What the streaming verifier adds: its bounds, its storage, and the check of archived segments.

use crate::support::resumed::{conclude, run, verify_partial};
use crate::support::world::*;
use std::cell::Cell;
use tally_audit::event::{Event, EventBody, Verdict};
use tally_audit::merkle::{leaf_hash, root};
use tally_audit_verify::verify::*;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{Digest, Reason, UnixMillis};

fn problems(w: &World, log: Vec<EventBody>) -> Vec<Problem> {
    verify_partial(&w.roster, &[w.export(0, log)]).err().into_iter().flatten().map(|found| found.problem).collect()
}

#[test]
fn an_archived_segment_must_be_an_aligned_earlier_part_of_the_log() {
    let w = World::new();
    let mut log = vec![w.boot(0)];
    log.resize(800, EventBody::StateSynced { sync_sources: vec![node_name(1)] });
    let hashes: Vec<_> = w.export(0, log.clone()).entries.iter().map(|entry| leaf_hash(entry)).collect();
    let archived = |(start, end): (u64, u64)| {
        let root = root(hashes.get(start as usize..end as usize).unwrap_or_default());
        EventBody::Archived { entries: start..end, root }
    };
    let bad = [(0, 0), (0, 128), (0, 768), (256, 768), (512, 256), (768, 1_024), (0, 1 << 63)];
    log.extend([(512, 768), (0, 512), (0, 512)].into_iter().chain(bad).map(archived));
    log.push(EventBody::Archived { entries: 0..256, root: Digest([0; 32]) });
    let expected = bad.into_iter().chain([(0, 256)]).map(|(start, end)| Problem::Archived { start, end });
    assert_eq!(problems(&w, log), expected.collect::<Vec<_>>());
}

#[test]
fn an_entry_that_would_decode_to_too_much_memory_is_a_finding() {
    let w = World::new();
    let certificate = QuorumCertificate { votes: vec![Default::default(); 210_000] };
    let found = problems(&w, vec![w.boot(0), EventBody::Certified { certificate }]);
    assert!(matches!(found.as_slice(), [Problem::TooManyFields { .. }]), "{found:?}");
}

#[test]
fn requests_pending_approval_are_counted_separately_from_denials() {
    let w = World::new();
    let storage = MemoryStorage::default();
    let refused = [Reason::ApprovalsRequired, Reason::PolicyDenied, Reason::ApprovalsRequired].map(|reason| {
        let verdict =
            Verdict::Refused { reason: reason.as_str().into(), rule: String::new(), condition: String::new() };
        decided(&w.intent(1, HOT), verdict)
    });
    let trusted = (&w.roster).into();
    let logs = [w.export(0, [&[w.boot(0)], &refused[..]].concat())];
    let verified = run(&trusted, &storage, &logs, usize::MAX).conclude(Coverage::Partial, 0, &|_, _| None);
    assert_eq!(
        verified.unwrap().unwrap().logs[0].counts,
        Counts { refusals: 1, needed_approval: 2, ..Counts::default() }
    );
}

#[test]
fn a_log_that_ends_early_is_a_finding_only_beyond_the_tolerance_and_until_it_catches_up() {
    let w = World::new();
    let storage = MemoryStorage::default();
    let mut events = w.events(0, w.honest(0));
    events.last_mut().unwrap().time = UnixMillis(5 * EXPORT_SLACK_MS);
    let trusted = (&w.roster).into();
    let first = w.sign_log(0, events.iter().map(Event::to_entry).collect());
    let uneven = [first.clone(), w.export(1, vec![w.boot(1)])];
    run(&trusted, &storage, &uneven, usize::MAX);
    let audit = |logs: &[ExportedLog], tolerance| {
        let copy = storage.clone();
        conclude(run(&trusted, &copy, logs, usize::MAX), logs, Coverage::Partial, tolerance)
    };
    assert!(matches!(audit(&uneven, EXPORT_SLACK_MS).unwrap_err()[0].problem, Problem::EndsEarly { .. }));
    assert_eq!(audit(&uneven, 10 * EXPORT_SLACK_MS).unwrap()[0].warnings.len(), 2);
    assert_eq!(audit(&[first, w.export(1, w.honest(1))], EXPORT_SLACK_MS).unwrap()[0].warnings, []);
}

/// A storage in which one operation fails.
struct Failing {
    storage: MemoryStorage,
    operations_left: Cell<i64>,
}

impl Failing {
    fn operate(&self) -> Result<&MemoryStorage, StateError> {
        let left = self.operations_left.replace(self.operations_left.get() - 1);
        if left == 0 { Err(StateError::Storage("disk full".into())) } else { Ok(&self.storage) }
    }
}

impl Storage for Failing {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StateError> {
        self.operate()?.get(key)
    }

    fn set(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), StateError> {
        self.operate()?.set(key, value)
    }

    fn first_from(&self, from: &[u8]) -> Result<Option<Row>, StateError> {
        self.operate()?.first_from(from)
    }
}

#[test]
fn any_failure_of_the_storage_is_an_error_and_never_a_result() {
    let w = World::new();
    let trusted = TrustedInputs::from(&w.roster);
    let log = w.export(0, w.honest(0));
    for operations in 0.. {
        let storage = Failing { storage: MemoryStorage::default(), operations_left: Cell::new(operations) };
        let mut verifier = Verifier::new(&trusted, &storage);
        verifier.add_log(&log.node, Some(&log.entries[0]), &log.checkpoint);
        for entry in &log.entries {
            verifier.apply(0, verifier.preparer().prepare(entry, &verifier.roster(0)));
        }
        let outcome = verifier.finish().and_then(|finished| finished.conclude(Coverage::Partial, 0, &|_, _| None));
        let reports = outcome.and_then(|outcome| outcome.unwrap().reports());
        assert_eq!(reports.is_ok(), storage.operations_left.get() >= 0, "operation {operations}");
        if reports.is_ok() {
            break;
        }
    }
}

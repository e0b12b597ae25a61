//! An exhaustive search of the attempts, votes and promises for one request ID, with three nodes and a 2-of-3 key.
//!
//! Any node leads, messages are lost, repeated and reordered, and nodes crash between any two steps. One node may be
//! malicious. The [`model`] supplies the steps, and the [`shipped`] code makes each decision of an honest node, on real
//! signed messages. The [`invariants`] are checked after every step. `cargo xtask long rosters` searches larger cases.
//!
//! The model has no threshold arithmetic, limits, approvals, freezes, tombstones, state sync or restored stores. It does
//! not run the sessions or the pool themselves, and so assumes that they send nothing before it is durable.
//! `tests/sim` runs those, on random schedules.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "tests fail loudly, and the search reports its size"
)]

mod invariants;
mod memo;
mod model;
mod recover;
mod shipped;
mod state;
mod store;
#[expect(dead_code, reason = "the model needs only a part of the fixture")]
#[path = "../it/world.rs"]
mod world;

use invariants::{ALL, Invariant, Invariant::*};
use model::{Model, Schedule, Transition};
use shipped::Shipped;
use state::{Bounds, MALICIOUS, Nonce, Rule, Step};

const HONEST: Bounds =
    Bounds { has_malicious_node: false, attempts: 2, intents: 1, presignature: None, may_cancel: false };
const ONE_MALICIOUS: Bounds = Bounds { has_malicious_node: true, ..HONEST };
const POOLED: Bounds = Bounds { presignature: Some((MALICIOUS, 0)), ..ONE_MALICIOUS };

/// Whether to search the largest cases too, which take minutes even when they are optimised.
fn searches_all() -> bool {
    std::env::var_os("TALLY_SEARCH_ALL").is_some()
}

fn assert_safe(shipped: &Shipped, bounds: Bounds) {
    let model = Model::new(shipped, bounds, &[]);
    let mut violated = None;
    let found = model.search(|transition| {
        violated = model.violated(&ALL, transition);
        violated.is_some()
    });
    let states = found.unwrap_or_else(|schedule| panic!("{violated:?} fails within {bounds:?}: {schedule:#?}"));
    println!("{bounds:?}: {states} states");
}

#[test]
fn invariants_hold_with_three_honest_nodes() {
    let shipped = Shipped::new();
    let presignature = Some((0, 1));
    assert_safe(&shipped, Bounds { attempts: 1, presignature, ..HONEST });
    if searches_all() {
        assert_safe(&shipped, Bounds { intents: 2, ..HONEST });
        assert_safe(&shipped, Bounds { presignature, ..HONEST });
    }
}

#[test]
fn invariants_hold_with_a_malicious_node_across_attempts() {
    assert_safe(&Shipped::new(), Bounds { attempts: if searches_all() { 3 } else { 2 }, ..ONE_MALICIOUS });
}

#[test]
fn invariants_hold_with_a_malicious_node_two_intents_a_presignature_and_a_cancellation() {
    let shipped = Shipped::new();
    let everything = |presignature| Bounds { intents: 2, presignature, may_cancel: true, ..ONE_MALICIOUS };
    assert_safe(&shipped, Bounds { attempts: 1, ..everything(Some((MALICIOUS, 0))) });
    if searches_all() {
        // The presignature belongs to two honest nodes, has a malicious member, or has a malicious leader.
        for presignature in [(0, 1), (0, MALICIOUS), (MALICIOUS, 0)] {
            assert_safe(&shipped, everything(Some(presignature)));
        }
    }
}

fn find_violation(shipped: &Shipped, bounds: Bounds, disabled: &[Rule], invariant: Invariant) -> Option<Schedule> {
    let model = Model::new(shipped, bounds, disabled);
    model.search(|transition| model.violated(&[invariant], transition).is_some()).err()
}

#[test]
fn each_rule_that_is_switched_off_lets_an_invariant_fail() {
    let shipped = Shipped::new();
    let two_intents = Bounds { intents: 2, ..ONE_MALICIOUS };
    let cases: &[(&[Rule], Bounds, Invariant)] = &[
        (&[Rule::StoreFreeId], two_intents, OneIntent),
        (&[Rule::StoreFreeId], two_intents, TwoDigestsAreEvidence),
        (&[Rule::StoreRelease], ONE_MALICIOUS, PromisesOrReleases),
        (&[Rule::StorePromise], ONE_MALICIOUS, PromisesOrReleases),
        (&[Rule::StoreCancelled], Bounds { may_cancel: true, ..ONE_MALICIOUS }, CancellationIsFinal),
        (&[Rule::CheckAttempt], ONE_MALICIOUS, HonestSignatureIsLast),
        (&[Rule::ProvesAbandoned], ONE_MALICIOUS, HonestSignatureIsLast),
        (&[Rule::Ballot], ONE_MALICIOUS, ReleasesWithCertificate),
        (&[Rule::IsProved], ONE_MALICIOUS, HonestSignatureIsLast),
        (&[Rule::NextAction], ONE_MALICIOUS, HonestSignatureIsLast),
        (&[Rule::Pool], POOLED, OpensOnce),
        (&[Rule::Durability], ONE_MALICIOUS, VotesOnce),
    ];
    for &(disabled, bounds, invariant) in cases {
        let schedule = find_violation(&shipped, bounds, disabled, invariant);
        println!("without {disabled:?}, {invariant:?} fails: {schedule:?}");
        assert!(schedule.is_some(), "{invariant:?} holds without {disabled:?}");
    }
}

/// The store repeats these checks in the transaction of the write.
#[test]
fn invariant_with_two_safeguards_fails_only_without_both() {
    let shipped = Shipped::new();
    let one_attempt = Bounds { attempts: 1, ..ONE_MALICIOUS };
    let cases = [
        ([Rule::CheckAttempt, Rule::StoreVote], one_attempt, VotesOnce),
        ([Rule::StoredResult, Rule::StoreReserveId], Bounds { intents: 2, ..ONE_MALICIOUS }, OneIntent),
        ([Rule::Pool, Rule::StoreSpend], POOLED, SpendsOnce),
    ];
    for (both, bounds, invariant) in cases {
        assert!(find_violation(&shipped, bounds, &both, invariant).is_some(), "{invariant:?} holds without {both:?}");
        // Showing that there is no violation takes a whole search.
        for rule in both.into_iter().filter(|_| bounds.attempts == 1 || searches_all()) {
            assert_eq!(find_violation(&shipped, bounds, &[rule], invariant), None, "without {rule:?}");
        }
    }
}

#[test]
fn request_completes_on_every_path() {
    let shipped = Shipped::new();
    let model = Model::new(&shipped, Bounds { attempts: 1, presignature: Some((0, 1)), ..HONEST }, &[]);
    for nonce in [Nonce::Fresh, Nonce::Pooled, Nonce::OneCall] {
        let found = model.search(|t| matches!(t.step, Step::Completes(vote) if vote.nonce == nonce));
        assert!(found.is_err(), "no signature with {nonce:?}");
    }
    assert!(model.search(|t| matches!(t.step, Step::Combines(_))).is_err(), "no leader recovers a signature");
    // A leader starts a second attempt after its first, and signs with an honest node.
    let model = Model::new(&shipped, ONE_MALICIOUS, &[]);
    let retries = |t: &Transition| {
        matches!(t.step, Step::Completes(vote) if vote.attempt == 2 && !vote.has_signer(MALICIOUS))
            && t.after.sent[0].is_some()
    };
    assert!(model.search(retries).is_err(), "no second attempt completes");
}

/// These are limits of the protocol, which `SECURITY.md` states. A signer set with the malicious node has only one
/// honest member, and two such sets need not share it.
#[test]
fn malicious_signer_can_get_a_second_signature() {
    let shipped = Shipped::new();
    let model = Model::new(&shipped, Bounds { intents: 2, ..ONE_MALICIOUS }, &[]);
    let two_digests = model.search(|t| model.signature_pairs(t.state).iter().any(|(a, b)| a.intent != b.intent));
    println!("two digests: {:?}", two_digests.unwrap_err());
    // Two signatures of one digest need no contradicting votes: votes in different attempts are what a retry looks like.
    let model = Model::new(&shipped, ONE_MALICIOUS, &[]);
    let unproved = model.search(|t| model.signature_pairs(t.state).iter().any(|(a, b)| !model.is_evidence(*a, *b)));
    println!("one digest twice, without evidence: {:?}", unproved.unwrap_err());
}

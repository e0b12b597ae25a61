//! The counterexamples of the model in `signer/tests/claims/roster_change.rs`, run against the production code. Node 1
//! is malicious, and the limit has budget for only one of the requests A and B.

use super::{activate, ask, finish_learning, limited, n, only, replace, with_liar};
use crate::TWO_OF_THREE;
use tally_domain::activation::{BundleCertificate, BundleName, BundleVote};
use tally_domain::dsse::Envelope;
use tally_domain::quorum::BadChange;
use tally_domain::{Attempt, Digest, Incarnation, Reason, RequestId, Tenant};
use tally_signer::boot::Uncertified;
use tally_sim::world::identity;
use tally_sim::{Cluster, Faults, Genesis, Guard};

/// Runs a schedule and returns the invariant violations.
fn found(witnesses: u8, off: Option<Guard>, play: impl Fn(&mut Cluster, &Genesis, &[Envelope; 2])) -> String {
    let genesis = limited(witnesses, 9);
    let (mut cluster, requests) = (with_liar(&genesis, 1), [1, 2].map(|id| genesis.world.note(id, "nine byte")));
    off.into_iter().for_each(|guard| cluster.switch_off(guard));
    play(&mut cluster, &genesis, &requests);
    cluster.verify(&genesis, &requests, |name| *name != n(1));
    cluster.history.violations.join("\n")
}

const TWICE: &str = "I5: 18 of 9";

fn is_needed(guard: Guard, witnesses: u8, play: impl Fn(&mut Cluster, &Genesis, &[Envelope; 2])) {
    assert_eq!(found(witnesses, None, &play), "");
    let without = found(witnesses, Some(guard), &play);
    assert!(without.contains(TWICE), "without {guard:?}: {without}");
}

/// The witness misses A. Node 3 is replaced while node 2, the only honest node that knows of A, is unreachable.
#[test]
fn skipping_state_sync_or_using_too_few_sources_spends_a_unit_twice() {
    for guard in [Guard::Learning, Guard::EveryTeller] {
        is_needed(guard, 1, |cluster, genesis, [a, b]| {
            ask(cluster, &[2, 1, 3], a).unwrap();
            cluster.seat(&n(3)).unwrap();
            cluster.give_share(&n(3), genesis);
            activate(cluster);
            only(cluster, &[1, 3, 4]);
            if !cluster.learn(&n(3)) {
                assert_eq!(ask(cluster, &[1, 3, 4], b), Err(Reason::Learning));
                finish_learning(cluster, 3);
            }
            let _ = ask(cluster, &[1, 3, 4], b);
        });
    }
}

/// The second new machine does sync state, but the first has nothing to pass on.
#[test]
fn skipping_state_sync_among_three_nodes_breaks_the_next_replacement() {
    is_needed(Guard::Learning, 0, |cluster, genesis, [a, b]| {
        ask(cluster, &[2, 1, 3], a).unwrap();
        replace(cluster, 2);
        cluster.give_share(&n(2), genesis);
        cluster.switch_on();
        replace(cluster, 3);
        cluster.give_share(&n(3), genesis);
        let _ = ask(cluster, &[1, 2, 3], b);
    });
}

/// Node 2 reports no commitments in state sync, and then votes together with the supposedly lost machine.
#[test]
fn serving_state_sync_under_the_old_bundle_spends_a_unit_twice() {
    is_needed(Guard::TellAfterChange, 1, |cluster, genesis, [a, b]| {
        cluster.seat(&n(3)).unwrap();
        only(cluster, &[2, 3]);
        assert!(!cluster.learn(&n(3)));
        cluster.swap_machines(&n(3));
        ask(cluster, &[2, 1, 3], b).unwrap();
        cluster.swap_machines(&n(3));
        finish_learning(cluster, 3);
        cluster.give_share(&n(3), genesis);
        let _ = ask(cluster, &[1, 3, 4], a);
    });
}

/// No guard can help, because with three nodes no honest one is left that knows of A.
#[test]
fn rollback_with_a_lost_node_and_a_malicious_node_breaks_three_nodes_but_not_five() {
    let play = |cluster: &mut Cluster, genesis: &Genesis, [a, b]: &[Envelope; 2]| {
        let copy = cluster.copy_of(&n(2));
        ask(cluster, &[2, 1, 3, 4], a).unwrap();
        cluster.restore(&n(2), copy);
        replace(cluster, 3);
        cluster.give_share(&n(3), genesis);
        let _ = ask(cluster, &[1, 2, 3, 5], b);
    };
    assert!(found(0, None, play).contains(TWICE));
    assert_eq!(found(2, None, play), "");
}

/// Whether these votes certify a bundle that replaces a node. The simulator activates bundles without votes, so they are cast here.
fn unseats(genesis: &Genesis, gone: u8, voters: &[u8]) -> bool {
    let active = &genesis.world.bundle;
    let (cluster, bundle) = (&active.roster().cluster, BundleName { version: 2, digest: Digest([gone; 32]) });
    let vote = BundleVote { cluster: cluster.clone(), previous: active.digest(), bundle, without: [n(gone)].into() };
    let cast = |voter: &u8| {
        let (boot, token) =
            (Uncertified::new(cluster.clone(), n(*voter), Incarnation(1), &[1; 32]), identity(&n(*voter)));
        let signature = token.sign(&boot.to_sign());
        let boot = boot.certified(token.verifying_key().to_string(), signature);
        vote.sign(boot.key(), boot.cert())
    };
    BundleCertificate { votes: voters.iter().map(cast).collect() }.open(active.roster()).is_ok()
}

/// The malicious node votes with node 2 against node 3, and with node 3 against node 2. A witness votes only once.
#[test]
fn two_nodes_replace_each_other_unless_there_is_a_witness() {
    let (three, four) = (limited(0, 9), limited(1, 9));
    assert!(unseats(&three, 3, &[1, 2]) && unseats(&three, 2, &[1, 3]));
    assert!(unseats(&four, 3, &[1, 2, 4]));
    assert!(!unseats(&four, 2, &[1, 3]) && !unseats(&four, 2, &[1, 2, 3]));
}

/// The witness misses A, node 3 leaves, and node 2 is lost.
#[test]
fn shrunken_roster_must_not_lose_the_last_node_that_knows_a_request() {
    is_needed(Guard::MayFollow, 1, |cluster, genesis, [a, b]| {
        ask(cluster, &[2, 1, 3], a).unwrap();
        cluster.unseat(&n(3)).unwrap();
        match cluster.seat(&n(2)) {
            Ok(()) => cluster.give_share(&n(2), genesis),
            Err(refused) => assert_eq!(refused, BadChange::TooFewStay { stay: 2, needed: 3 }),
        }
        finish_learning(cluster, 2);
        let _ = ask(cluster, &[1, 2, 4], b);
    });
}

/// All nodes are honest here. Nodes 3 and 1 release their partials. Node 3 answers the client and is replaced. Node 1
/// has the result, or crashed just before storing it. Also returns the first answer to the client.
fn signed_by_the_lost(request: &Envelope, has_result: bool, off: Option<Guard>) -> (Cluster, Vec<u8>) {
    let key = (Tenant::parse("acme").unwrap(), RequestId([1; 16]));
    let played = (0..500).find_map(|seed| {
        let mut cluster = Cluster::new(&TWO_OF_THREE, seed, Faults { crash_at_write: 0.1, ..Faults::NONE });
        let first = ask(&mut cluster, &[3, 1], request).ok()?;
        let other = cluster.journal(&n(1));
        other.released(&key, Attempt(1))?;
        let completed = other.results().any(|(of, _)| *of == key);
        (completed == has_result).then_some((cluster, first))
    });
    let (mut cluster, first) = played.unwrap();
    off.into_iter().for_each(|guard| cluster.switch_off(guard));
    replace(&mut cluster, 3);
    cluster.give_share(&n(3), &TWO_OF_THREE);
    (cluster, first)
}

#[test]
fn abandoning_on_behalf_of_the_lost_machine_allows_a_second_signature() {
    let request = TWO_OF_THREE.world.note(1, "once");
    let (mut with, _) = signed_by_the_lost(&request, false, None);
    for up in [&[1, 2, 3][..], &[3, 1, 2], &[2, 3], &[3, 2]] {
        assert!(ask(&mut with, up, &request).is_err(), "{up:?}");
    }
    assert_eq!(with.history.violations, [""; 0]);
    let (mut without, first) = signed_by_the_lost(&request, false, Some(Guard::ToldAttempts));
    assert_ne!(ask(&mut without, &[1, 2, 3], &request).unwrap(), first);
    assert_eq!(without.history.violations[0], "node-3 promises to abandon what it released");
}

#[test]
fn new_machine_that_ignores_a_result_signs_again_with_the_node_that_missed_it() {
    let request = TWO_OF_THREE.world.note(1, "once");
    let (mut with, first) = signed_by_the_lost(&request, true, None);
    assert_eq!(ask(&mut with, &[3, 2], &TWO_OF_THREE.world.note(1, "other")), Err(Reason::RequestIdConflict));
    assert!(ask(&mut with, &[2, 3], &request).is_err());
    assert_eq!(ask(&mut with, &[3, 2], &request), Err(Reason::InDoubt));
    // The result is the same for ever, also when the intent has expired.
    with.skip_to(with.now().plus(3_600_000));
    assert_eq!(ask(&mut with, &[3, 1], &request), Ok(first));
    assert_eq!(with.history.violations, [""; 0]);
    let (mut without, first) = signed_by_the_lost(&request, true, Some(Guard::ToldAttempts));
    assert_ne!(ask(&mut without, &[2, 3], &request).unwrap(), first);
    assert!(without.history.violations[0].starts_with("I2:"));
}

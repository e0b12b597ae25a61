//! The counterexamples of the model in `signer/tests/claims/roster_change.rs`, run against the production code. Node 1
//! is malicious, and the limit has budget for only one of the requests A and B.

use super::{activate, finish_sync, limited, n, replace, run_only, submit, with_malicious_node};
use crate::TWO_OF_THREE;
use tally_domain::activation::{BundleCertificate, BundleName, BundleVote};
use tally_domain::dsse::Envelope;
use tally_domain::quorum::BadRosterChange;
use tally_domain::{Attempt, Digest, Incarnation, Reason, RequestId, Tenant};
use tally_signer::boot::UncertifiedBootKey;
use tally_sim::world::identity;
use tally_sim::{Cluster, Faults, Genesis, Guard};

/// Runs a schedule and returns the invariant violations.
fn violations(
    witnesses: u8,
    disabled: Option<Guard>,
    schedule: impl Fn(&mut Cluster, &Genesis, &[Envelope; 2]),
) -> String {
    let genesis = limited(witnesses, 9);
    let mut cluster = with_malicious_node(&genesis, 1);
    let requests = [1, 2].map(|id| genesis.world.message_request(id, "nine byte"));
    disabled.into_iter().for_each(|guard| cluster.switch_off(guard));
    schedule(&mut cluster, &genesis, &requests);
    cluster.verify(&genesis, &requests, |name| *name != n(1));
    cluster.history.violations.join("\n")
}

const TWICE: &str = "I5: 18 of 9";

fn assert_guard_needed(guard: Guard, witnesses: u8, schedule: impl Fn(&mut Cluster, &Genesis, &[Envelope; 2])) {
    assert_eq!(violations(witnesses, None, &schedule), "");
    let without = violations(witnesses, Some(guard), &schedule);
    assert!(without.contains(TWICE), "without {guard:?}: {without}");
}

/// The witness misses A. Node 3 is replaced while node 2, the only honest node that knows of A, is unreachable.
#[test]
fn skipping_state_sync_or_using_too_few_sources_spends_a_unit_twice() {
    for guard in [Guard::StateSync, Guard::EverySyncSource] {
        assert_guard_needed(guard, 1, |cluster, genesis, [a, b]| {
            submit(cluster, &[2, 1, 3], a).unwrap();
            cluster.assign_machine(&n(3)).unwrap();
            cluster.install_share(&n(3), genesis);
            activate(cluster);
            run_only(cluster, &[1, 3, 4]);
            if !cluster.sync_state(&n(3)) {
                assert_eq!(submit(cluster, &[1, 3, 4], b), Err(Reason::Learning));
                finish_sync(cluster, 3);
            }
            let _ = submit(cluster, &[1, 3, 4], b);
        });
    }
}

/// The second new machine does sync state, but the first has nothing to pass on.
#[test]
fn skipping_state_sync_among_three_nodes_breaks_the_next_replacement() {
    assert_guard_needed(Guard::StateSync, 0, |cluster, genesis, [a, b]| {
        submit(cluster, &[2, 1, 3], a).unwrap();
        replace(cluster, 2);
        cluster.install_share(&n(2), genesis);
        cluster.switch_on();
        replace(cluster, 3);
        cluster.install_share(&n(3), genesis);
        let _ = submit(cluster, &[1, 2, 3], b);
    });
}

/// Node 2 reports no commitments in state sync, and then votes together with the supposedly lost machine.
#[test]
fn serving_state_sync_under_the_old_bundle_spends_a_unit_twice() {
    assert_guard_needed(Guard::SyncAfterActivation, 1, |cluster, genesis, [a, b]| {
        cluster.assign_machine(&n(3)).unwrap();
        run_only(cluster, &[2, 3]);
        assert!(!cluster.sync_state(&n(3)));
        cluster.swap_machines(&n(3));
        submit(cluster, &[2, 1, 3], b).unwrap();
        cluster.swap_machines(&n(3));
        finish_sync(cluster, 3);
        cluster.install_share(&n(3), genesis);
        let _ = submit(cluster, &[1, 3, 4], a);
    });
}

/// No guard can help, because with three nodes no honest one is left that knows of A.
#[test]
fn rollback_with_a_lost_node_and_a_malicious_node_breaks_three_nodes_but_not_five() {
    let schedule = |cluster: &mut Cluster, genesis: &Genesis, [a, b]: &[Envelope; 2]| {
        let copy = cluster.copy_disk(&n(2));
        submit(cluster, &[2, 1, 3, 4], a).unwrap();
        cluster.restore(&n(2), copy);
        replace(cluster, 3);
        cluster.install_share(&n(3), genesis);
        let _ = submit(cluster, &[1, 2, 3, 5], b);
    };
    assert!(violations(0, None, schedule).contains(TWICE));
    assert_eq!(violations(2, None, schedule), "");
}

/// Whether these votes certify a bundle that replaces a node. The simulator activates bundles without votes, so they
/// are cast here.
fn certifies_removal(genesis: &Genesis, gone: u8, voters: &[u8]) -> bool {
    let active = &genesis.world.bundle;
    let cluster = &active.roster().cluster;
    let bundle = BundleName { version: 2, digest: Digest([gone; 32]) };
    let vote = BundleVote {
        cluster: cluster.clone(),
        previous: active.digest(),
        bundle,
        excluded: [n(gone)].into(),
        round: 0,
    };
    let cast = |voter: &u8| {
        let boot = UncertifiedBootKey::new(cluster.clone(), n(*voter), Incarnation(1), &[1; 32]);
        let identity_key = identity(&n(*voter));
        let signature = identity_key.sign(&boot.to_sign());
        let boot = boot.certify(identity_key.verifying_key().to_string(), signature);
        vote.sign(boot.key(), boot.cert())
    };
    BundleCertificate { votes: voters.iter().map(cast).collect() }.verify(active.roster()).is_ok()
}

/// The malicious node votes with node 2 against node 3, and with node 3 against node 2. A witness votes only once.
#[test]
fn two_nodes_replace_each_other_unless_there_is_a_witness() {
    let three = limited(0, 9);
    let four = limited(1, 9);
    assert!(certifies_removal(&three, 3, &[1, 2]) && certifies_removal(&three, 2, &[1, 3]));
    assert!(certifies_removal(&four, 3, &[1, 2, 4]));
    assert!(!certifies_removal(&four, 2, &[1, 3]) && !certifies_removal(&four, 2, &[1, 2, 3]));
}

/// The witness misses A, node 3 leaves, and node 2 is lost.
#[test]
fn shrunken_roster_must_not_lose_the_last_node_that_knows_a_request() {
    assert_guard_needed(Guard::RosterSuccession, 1, |cluster, genesis, [a, b]| {
        submit(cluster, &[2, 1, 3], a).unwrap();
        cluster.remove_node(&n(3)).unwrap();
        match cluster.assign_machine(&n(2)) {
            Ok(()) => cluster.install_share(&n(2), genesis),
            Err(refused) => assert_eq!(refused, BadRosterChange::TooFewStay { stay: 2, needed: 3 }),
        }
        finish_sync(cluster, 2);
        let _ = submit(cluster, &[1, 2, 4], b);
    });
}

/// All nodes are honest here. Nodes 3 and 1 release their partials. Node 3 answers the client and is replaced. Node 1
/// has the result, or crashed just before storing it. Also returns the first answer to the client.
fn signed_by_lost_machine(request: &Envelope, has_result: bool, disabled: Option<Guard>) -> (Cluster, Vec<u8>) {
    let key = (Tenant::parse("acme").unwrap(), RequestId([1; 16]));
    let outcome = (0..500).find_map(|seed| {
        let mut cluster = Cluster::new(&TWO_OF_THREE, seed, Faults { crash_at_write: 0.1, ..Faults::NONE });
        let first = submit(&mut cluster, &[3, 1], request).ok()?;
        let other = cluster.journal(&n(1));
        other.released(&key, Attempt(1))?;
        let completed = other.results().any(|(of, _)| *of == key);
        (completed == has_result).then_some((cluster, first))
    });
    let (mut cluster, first) = outcome.unwrap();
    disabled.into_iter().for_each(|guard| cluster.switch_off(guard));
    replace(&mut cluster, 3);
    cluster.install_share(&n(3), &TWO_OF_THREE);
    (cluster, first)
}

#[test]
fn abandoning_on_behalf_of_the_lost_machine_allows_a_second_signature() {
    let request = TWO_OF_THREE.world.message_request(1, "once");
    let (mut with, _) = signed_by_lost_machine(&request, false, None);
    for up in [&[1, 2, 3][..], &[3, 1, 2], &[2, 3], &[3, 2]] {
        assert!(submit(&mut with, up, &request).is_err(), "{up:?}");
    }
    assert_eq!(with.history.violations, [""; 0]);
    let (mut without, first) = signed_by_lost_machine(&request, false, Some(Guard::InheritedAttempts));
    assert_ne!(submit(&mut without, &[1, 2, 3], &request).unwrap(), first);
    assert_eq!(without.history.violations[0], "node-3 promises to abandon what it released");
}

#[test]
fn new_machine_that_ignores_a_result_signs_again_with_the_node_that_missed_it() {
    let request = TWO_OF_THREE.world.message_request(1, "once");
    let (mut with, first) = signed_by_lost_machine(&request, true, None);
    assert_eq!(
        submit(&mut with, &[3, 2], &TWO_OF_THREE.world.message_request(1, "other")),
        Err(Reason::RequestIdConflict)
    );
    assert!(submit(&mut with, &[2, 3], &request).is_err());
    assert_eq!(submit(&mut with, &[3, 2], &request), Err(Reason::InDoubt));
    // The result is the same for ever, also when the intent has expired.
    with.skip_to(with.now().plus(3_600_000));
    assert_eq!(submit(&mut with, &[3, 1], &request), Ok(first));
    assert_eq!(with.history.violations, [""; 0]);
    let (mut without, first) = signed_by_lost_machine(&request, true, Some(Guard::InheritedAttempts));
    assert_ne!(submit(&mut without, &[2, 3], &request).unwrap(), first);
    assert!(without.history.violations[0].starts_with("I2:"));
}

//! A request ID gets no second signature, and no healthy node is fenced, while nodes drop logs and shrink requests.

use crate::rosters::{activate, finish_sync, submit};
use crate::{THREE_OF_FIVE, TWO_OF_THREE, assert_no_violations, cluster_of, seeds};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tally_domain::dsse::Envelope;
use tally_domain::time::TOMBSTONE_EXPIRY_MIN_MS;
use tally_domain::{Reason, RequestId, Scheme, Tenant, UnixMillis};
use tally_ports::store::rules::UNFINISHED_KEPT_MS;
use tally_sim::journal::RequestKey;
use tally_sim::shares::ShareChangeRun;
use tally_sim::world::{Limit, node_name as n};
use tally_sim::{Attack, Cluster, Faults, Genesis, World};

fn name(id: u8) -> RequestKey {
    (Tenant::parse("acme").unwrap(), RequestId([id; 16]))
}

/// Two intents under one ID.
fn twins(genesis: &Genesis, id: u8) -> [Envelope; 2] {
    ["this", "that"].map(|text| genesis.world.message_request(id, text))
}

/// Each round has a new request, and repeats earlier IDs with either intent. Every third run replaces a machine.
fn run_schedules(genesis: &Genesis, runs: u64) {
    let mut drops = 0;
    let mut final_answers = 0;
    for seed in seeds(runs) {
        println!("SIM_SEED={seed}");
        let mut cluster = cluster_of(genesis, seed, Faults::NONE);
        let mut rng = StdRng::seed_from_u64(!seed);
        let mut requests = Vec::new();
        let mut calls = Vec::new();
        cluster.enable_retention();
        cluster.enable_catch_up();
        for id in 1..=4 {
            let replaces = id == 3 && seed % 3 == 0;
            if replaces {
                cluster.assign_machine(&n(2)).unwrap();
            }
            cluster.set_faults(Faults::random(&mut rng));
            requests.extend(twins(genesis, id));
            for call in 0..6 {
                let (id, twin) = if call < 2 { (id, false) } else { (rng.random_range(1..=id), rng.random_bool(0.2)) };
                let leader = genesis.world.names.choose(&mut rng).unwrap();
                calls.push((id, cluster.call(leader, &twins(genesis, id)[usize::from(twin)])));
            }
            cluster.run();
            if replaces {
                finish_sync(&mut cluster, 2);
                cluster.install_share(&n(2), genesis);
            }
        }
        for id in 1..=4 {
            let responses = calls.iter().filter(|(of, _)| *of == id).filter_map(|(_, call)| cluster.response(*call));
            let mut results: Vec<_> = responses.clone().flatten().collect();
            results.dedup();
            assert!(results.len() <= 1, "request {id} has two results");
            final_answers += responses.filter(|r| r.as_ref().is_err_and(|r| r.reason == Reason::AlreadySigned)).count();
        }
        cluster.set_faults(Faults::NONE);
        requests.push(genesis.world.message_request(200, "at last"));
        submit(&mut cluster, &[1, 2, 3, 4, 5], requests.last().unwrap()).unwrap();
        cluster.verify(genesis, &requests, |_| true);
        assert_no_violations(&cluster, seed);
        drops += cluster.history.counts.get("drop").unwrap_or(&0);
    }
    assert!(drops > 0 && final_answers > 0, "{drops} drops, {final_answers} answers from tombstones");
}

#[test]
fn i1_i14_repeated_ids_race_with_retention_faults_and_replacements() {
    run_schedules(&TWO_OF_THREE, 24);
    run_schedules(&THREE_OF_FIVE, 6);
    let limit = Limit { max: 1_000, window_ms: 60_000 };
    run_schedules(&Genesis::from_world(World::new(3, 0, Some(limit)), Scheme::Ed25519, 2, 7), 6);
}

/// Nodes 1 and 2 have signed request 1 and shrunk it. Node 3 knows nothing of it.
fn shrunk_at_two(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(&TWO_OF_THREE, seed, Faults::NONE);
    submit(&mut cluster, &[1, 2], &twins(&TWO_OF_THREE, 1)[0]).unwrap();
    cluster.apply_retention();
    assert!([1, 2].iter().all(|i| cluster.journal(&n(*i)).tombstone(&name(1)).is_some()));
    cluster
}

#[test]
fn malicious_leader_gets_no_vote_and_no_promise_for_a_tombstone() {
    use Attack::{AttemptAgain, AttemptFarAhead, PromiseBroken, TwoSets};
    let requests = twins(&TWO_OF_THREE, 1);
    for (seed, attack) in (0..).zip([Attack::None, AttemptAgain, AttemptFarAhead, PromiseBroken, TwoSets]) {
        for request in &requests {
            let mut cluster = shrunk_at_two(seed);
            let sent =
                |cluster: &Cluster| ["vote", "partial", "promise"].map(|c| cluster.history.counts.get(c).copied());
            let before = sent(&cluster);
            cluster.heal(None);
            cluster.corrupt_leader(&n(3), requests.to_vec());
            cluster.set_attack(Some(attack));
            assert!(submit(&mut cluster, &[3, 1, 2], request).is_err());
            assert!(!cluster.honest_responses().is_empty());
            assert_eq!(sent(&cluster), before, "{attack:?}");
        }
    }
}

#[test]
fn request_in_doubt_stays_whole_and_in_doubt_after_the_other_signer_has_shrunk_it() {
    let [request, _] = twins(&TWO_OF_THREE, 1);
    let one_sided = (0..200).find_map(|seed| {
        let mut cluster = Cluster::new(&TWO_OF_THREE, seed, Faults { drop: 0.1, drop_partial: 0.5, ..Faults::NONE });
        submit(&mut cluster, &[1, 2], &request).ok()?;
        let lacks_result = cluster.journal(&n(2)).results().all(|(key, _)| *key != name(1));
        lacks_result.then_some(cluster)
    });
    let mut cluster = one_sided.unwrap();
    cluster.set_faults(Faults::NONE);
    for wait_ms in [0, 2 * UNFINISHED_KEPT_MS] {
        cluster.skip_to(cluster.now().plus(wait_ms));
        cluster.apply_retention();
        assert!(!cluster.journal(&n(2)).attempts(&name(1)).is_empty());
        assert_eq!(submit(&mut cluster, &[2, 1, 3], &request), Err(Reason::InDoubt));
        assert_eq!(submit(&mut cluster, &[1, 2, 3], &request), Err(Reason::AlreadySigned));
    }
}

#[test]
fn new_machines_pass_tombstones_on_and_would_sign_again_without_them() {
    let [this, that] = twins(&TWO_OF_THREE, 1);
    for is_copied in [true, false] {
        let mut cluster = shrunk_at_two(0);
        if !is_copied {
            cluster.falsify_pages(&n(2), |page| page.tombstones.clear());
        }
        for i in [1, 2] {
            cluster.assign_machine(&n(i)).unwrap();
            finish_sync(&mut cluster, i);
            cluster.install_share(&n(i), &TWO_OF_THREE);
        }
        assert_eq!(submit(&mut cluster, &[3, 2], &that).err(), is_copied.then_some(Reason::RequestIdConflict));
        assert_eq!(submit(&mut cluster, &[2, 3], &this) == Err(Reason::AlreadySigned), is_copied);
    }
}

/// Replaces node 3, whose two sources report these marks, in a cluster that has tombstones.
fn synced_with_marks(genesis: &Genesis, marks: [u64; 2]) -> Cluster {
    let mut cluster = Cluster::new(genesis, 0, Faults::NONE);
    for id in 1..=3 {
        submit(&mut cluster, &[1, 2, 3], &twins(genesis, id)[0]).unwrap();
    }
    cluster.apply_retention();
    for (source, mark) in (1..).zip(marks) {
        cluster.falsify_pages(&n(source), move |page| page.expiry_mark_ms = Some(mark));
    }
    cluster.assign_machine(&n(3)).unwrap();
    activate(&mut cluster);
    cluster.sync_state(&n(3));
    cluster
}

fn edition_four() -> Genesis {
    Genesis::from_world(World::new(3, 0, None).with_newest_edition(), Scheme::Ed25519, 2, 7)
}

#[test]
fn a_new_machine_takes_the_highest_expiry_mark_and_sends_it_after_its_last_tombstone() {
    let genesis = edition_four();
    for marks in [[5, 9], [9, 5]] {
        let mut cluster = synced_with_marks(&genesis, marks);
        let sent = std::rc::Rc::new(std::cell::Cell::new(0));
        cluster.falsify_pages(&n(2), |_| {});
        cluster.falsify_pages(&n(3), move |page| {
            assert!(page.expiry_mark_ms.is_none() || sent.get() == 3);
            sent.set(sent.get() + page.tombstones.len());
        });
        cluster.assign_machine(&n(1)).unwrap();
        finish_sync(&mut cluster, 1);
        assert_eq!(cluster.journal(&n(1)).archive_marks().expiry_mark, Some(UnixMillis(9)));
    }
}

#[test]
fn a_false_expiry_mark_is_capped_under_any_edition() {
    for genesis in [&edition_four(), &*TWO_OF_THREE] {
        let start = Cluster::new(genesis, 0, Faults::NONE).now();
        let cluster = synced_with_marks(genesis, [u64::MAX, 5]);
        let mark = cluster.journal(&n(3)).archive_marks().expiry_mark.unwrap();
        assert!((start..=cluster.now()).contains(&mark.plus(TOMBSTONE_EXPIRY_MIN_MS)));
        assert!(!cluster.journal(&n(3)).is_syncing());
    }
}

#[test]
fn a_sync_source_with_endless_tombstones_is_stopped() {
    let mut cluster = shrunk_at_two(0);
    let tombstone = tally_signer::tombstones::encode(cluster.journal(&n(2)).tombstone(&name(1)).unwrap());
    let pages = std::rc::Rc::new(std::cell::Cell::new(0));
    let sent = pages.clone();
    cluster.falsify_pages(&n(2), move |page| {
        sent.set(sent.get() + 1);
        assert!(sent.get() < 20, "the new machine accepts more than its disk can spare");
        page.tombstones = vec![tombstone.clone(); 1_024];
        page.next = Some(Vec::new());
    });
    cluster.assign_machine(&n(1)).unwrap();
    activate(&mut cluster);
    assert!(!cluster.sync_state(&n(1)));
    assert!(pages.get() > 8, "the pages that fit are accepted");
}

#[test]
fn new_holders_refuse_copied_tombstones_and_would_sign_again_without_them() {
    let genesis = Genesis::from_world(World::new(5, 0, None).with_new_shares(), Scheme::Ed25519, 3, 2);
    let mut cluster = Cluster::new(&genesis, 0, Faults::NONE);
    for id in 1..=3 {
        submit(&mut cluster, &[1, 2, 3], &twins(&genesis, id)[0]).unwrap();
    }
    cluster.apply_retention();
    let reshared = ShareChangeRun::reshare(&genesis, &cluster, 2, &[3, 4, 5].map(n));
    for is_copied in [true, false] {
        let mut cluster = Cluster::new(&reshared, 1, Faults::NONE);
        if is_copied {
            cluster.copy_tombstones(&genesis.created.record, &n(1), &n(5));
        }
        for id in 1..=3 {
            let outcome = submit(&mut cluster, &[4, 5], &twins(&genesis, id)[0]);
            assert_eq!(outcome.err(), is_copied.then_some(Reason::AlreadySigned));
        }
    }
}

#[test]
fn unavailable_archive_is_no_rollback_and_a_restore_after_a_drop_is_one() {
    let mut cluster = Cluster::new(&TWO_OF_THREE, 0, Faults::NONE);
    let sign = |cluster: &mut Cluster, up: &[u8], id| submit(cluster, up, &twins(&TWO_OF_THREE, id)[0]);
    cluster.enable_heartbeats();
    sign(&mut cluster, &[3, 2], 1).unwrap();
    // Node 3 is away, so it remembers a position of node 2 that is then dropped.
    sign(&mut cluster, &[1, 2], 2).unwrap();
    cluster.apply_retention();
    cluster.set_archive_available(&n(2), false);
    cluster.heal(None);
    cluster.enable_heartbeats();
    assert!((1..=3).all(|i| cluster.may_take_part(&n(i))));
    let copy = cluster.copy_disk(&n(2));
    sign(&mut cluster, &[3, 2], 3).unwrap();
    cluster.apply_retention();
    cluster.restore(&n(2), copy);
    cluster.heal(None);
    cluster.enable_heartbeats();
    assert!(!cluster.may_take_part(&n(2)));
    assert!(sign(&mut cluster, &[1, 2, 3], 3).is_err());
}

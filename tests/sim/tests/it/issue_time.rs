//! Slow requests under a limit, whose leader issues the reservations again after the offline rounds.

use crate::limits::{Faulty, LIMIT, run_schedules};
use tally_domain::reservation::{CERTIFICATE_TTL_MS, ISSUED_AT_TOLERANCE_MS};
use tally_domain::{Reason, Scheme};
use tally_sim::world::{Limit, World};
use tally_sim::{Behaviour, Cluster, Faults, Genesis};

/// A cluster whose limit has room for about four lists of digests.
fn genesis(world: World, t: u32) -> Genesis {
    let mut world = world;
    world.limit = Some(Limit { max: 640, ..LIMIT });
    Genesis::from_world(world, Scheme::Taproot, t, 7)
}

fn third_edition(signers: u8, t: u32) -> Genesis {
    genesis(World::with_digest_lists(signers).with_native_engine(), t)
}

/// Has the first node lead one request.
fn sign(cluster: &mut Cluster, genesis: &Genesis) -> Result<(), Reason> {
    let request = genesis.world.message_request(1, "inputs");
    let call = cluster.call(&genesis.world.names[0], &request);
    cluster.run();
    cluster.response(call).expect("an answer").as_ref().map(drop).map_err(|refusal| refusal.reason)
}

#[test]
fn offline_rounds_may_outlast_the_lifetime_of_a_certificate_only_from_edition_three() {
    for (genesis, is_signed) in [(third_edition(3, 2), true), (genesis(World::with_digest_lists(3), 2), false)] {
        let mut cluster = Cluster::new(&genesis, 1, Faults::NONE);
        cluster.offline_message_ms = CERTIFICATE_TTL_MS * 2 / 3;
        assert_eq!(sign(&mut cluster, &genesis).is_ok(), is_signed, "{:#?}", cluster.history.failures);
        cluster.verify(&genesis, &[genesis.world.message_request(1, "inputs")], |_| true);
        cluster.verify_logs(|_| true);
        assert_eq!(cluster.history.violations, [""; 0]);
    }
}

#[test]
fn one_slow_signature_finds_its_voters_only_from_edition_four() {
    let world = || World::new(3, 2, None);
    for (world, expected) in
        [(world().with_newest_edition(), Ok(())), (world().with_native_engine(), Err(Reason::Voters))]
    {
        let genesis = genesis(world, 2);
        let mut cluster = Cluster::new(&genesis, 1, Faults::NONE);
        cluster.offline_message_ms = ISSUED_AT_TOLERANCE_MS + 1;
        assert_eq!(sign(&mut cluster, &genesis), expected, "{:#?}", cluster.history.failures);
        cluster.verify(&genesis, &[genesis.world.message_request(1, "inputs")], |_| true);
        cluster.verify_logs(|_| true);
        assert_eq!(cluster.history.violations, [""; 0]);
    }
}

#[test]
fn members_vote_only_for_an_issue_time_near_their_own_clocks() {
    let genesis = third_edition(3, 2);
    for shift_ms in [-60_000, 60_000] {
        let mut cluster = Cluster::new(&genesis, 1, Faults::NONE);
        let leader = &genesis.world.names[0];
        cluster.corrupt(leader);
        cluster.misbehave(Behaviour::ShiftIssueTime(shift_ms));
        assert!(sign(&mut cluster, &genesis).is_err());
        let at_members = cluster.history.failures.iter().filter(|failure| failure.node != *leader);
        let reasons: Vec<_> = at_members.map(|failure| failure.refusal.reason).collect();
        assert!(!reasons.is_empty() && reasons.iter().all(|reason| *reason == Reason::ClockSkew), "{reasons:?}");
        assert_eq!(cluster.history.counts.get("partial"), None);
    }
}

#[test]
fn i4_i5_three_leaders_share_a_limit_with_reissued_reservations() {
    run_schedules(&third_edition(3, 2), Faulty::Nobody, 6);
}

//! No two conflicting quorum certificates can form while machines are replaced, join and leave. The [`model`] does the
//! search. The production code supplies the allowed roster changes, the quorums and the required sync sources. `cargo
//! xtask long rosters` searches all cases.
#![allow(clippy::print_stdout, reason = "the long search reports its size")]

mod model;

use model::{Joiner, MACHINES, Model, QuorumSet, Set, has, members};
use std::collections::BTreeSet;
use tally_domain::dsse::SigningKey;
use tally_domain::quorum::{Quorum, RosterChange, Tolerance, check_successor, quorum_without, sync_sources};
use tally_domain::roster::{NodeRole, Roster, RosterNode};
use tally_domain::{ClusterId, NodeName};

/// Two intents under one request id, or two requests for one unit.
const ONE_UNIT: &[Set] = &[0b10, 0b01];
/// Requests for the first unit of a limit bucket, for the second, and for both.
const TWO_UNITS: &[Set] = &[0b100, 0b100, 0b011];

/// A fault injected into state sync.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    VotesAtOnce,
    OneTellerTooFew,
    ToldTooEarly,
}

fn name(machine: usize) -> NodeName {
    NodeName::parse(&format!("machine-{machine}")).unwrap()
}

fn node(machine: usize) -> RosterNode {
    let identity = SigningKey::ed25519(&[machine as u8; 32]).verifying_key();
    RosterNode { tls_spki_sha256: machine.to_string(), ..RosterNode::voter(name(machine), NodeRole::Signer, identity) }
}

/// A roster of `n` machines and those after it. In each step the first `gone` leave, and `come` new ones join.
fn rosters(n: usize, (faulty, restored): (u8, u8), steps: &[(usize, usize)]) -> Vec<Roster> {
    let tolerance = Tolerance { faulty, restored };
    let mut unused = n..MACHINES;
    let mut all = vec![Roster::from_voters(ClusterId::parse("model").unwrap(), (0..n).map(node).collect(), tolerance)];
    for &(gone, come) in steps.iter().filter(|step| **step != (0, 0)) {
        let last = all.last().unwrap();
        let nodes = last.nodes.iter().skip(gone).cloned().chain(unused.by_ref().take(come).map(node));
        all.push(last.successor(nodes.collect(), tolerance));
    }
    all
}

fn is_allowed(rosters: &[Roster]) -> bool {
    rosters.windows(2).all(|pair| check_successor(&pair[0], &pair[1]).is_ok())
}

fn quorum_set(quorum: &Quorum) -> QuorumSet {
    let of = (0..MACHINES).filter(|m| quorum.voters().contains(&name(*m))).map(|m| 1 << m).sum();
    QuorumSet { of, needed: quorum.votes() as u32 }
}

fn joiners(rosters: &[Roster], fault: Fault) -> Vec<Joiner> {
    let mut joiners = Vec::new();
    for (bundle, pair) in (1..).zip(rosters.windows(2)) {
        let RosterChange { removed: gone, added: come, .. } = RosterChange::between(&pair[0], &pair[1]);
        let stay = quorum_without(&pair[0], &gone);
        for machine in (0..MACHINES).filter(|m| come.contains(&name(*m))) {
            if is_allowed(rosters) {
                assert_eq!(sync_sources(&pair[1], &name(machine)).as_ref(), Some(&stay));
            }
            // A change that the rules refuse gets the best possible state sync.
            let QuorumSet { of, needed } = quorum_set(&stay);
            let needed = match fault {
                Fault::VotesAtOnce => 0,
                Fault::OneTellerTooFew => needed - 1,
                Fault::None | Fault::ToldTooEarly => needed.min(of.count_ones()),
            };
            joiners.push(Joiner { machine, bundle, sync_sources: QuorumSet { of, needed } });
        }
    }
    joiners
}

/// Searches every placement of the malicious machines and the restored one. Returns the number of states, or a
/// counterexample. Across two changes, the restored machine is modelled as another malicious one, which covers all its
/// behaviours.
fn search(rosters: &[Roster], excludes: &'static [Set], fault: Fault) -> Result<usize, String> {
    let quorums: Vec<_> = rosters.iter().map(|roster| quorum_set(&Quorum::for_roster(roster))).collect();
    let joiners = joiners(rosters, fault);
    let sync_early = fault == Fault::ToldTooEarly;
    let model = Model { quorums: quorums.clone(), joiners, excludes, malicious: 0, restored: None, sync_early };
    let Tolerance { faulty, restored } = rosters[0].tolerance;
    let (malicious_max, restores) = if rosters.len() > 2 { (faulty + restored, false) } else { (faulty, restored > 0) };
    let all = quorums.iter().fold(0, |all, quorum| all | quorum.of);
    // Use as many malicious machines as each roster tolerates. A replaced machine and its replacement may both be
    // malicious.
    let fits =
        |malicious: Set| quorums.iter().all(|quorum| (quorum.of & malicious).count_ones() <= malicious_max.into());
    let is_maximal = |malicious: &Set| fits(*malicious) && members(all & !malicious).all(|m| !fits(malicious | 1 << m));
    // Machines that the same bundles list are alike.
    let kind = |machine| quorums.iter().map(|quorum| has(quorum.of, machine)).collect::<Vec<_>>();
    let mut placements = BTreeSet::new();
    let mut states = 0;
    for malicious in (0..=all).filter(is_maximal) {
        for restored in members(all & !malicious).map(|machine| restores.then_some(machine)) {
            if placements.insert((members(malicious).map(kind).collect::<Vec<_>>(), restored.map(kind))) {
                let found = Model { malicious, restored, ..model.clone() }.search();
                states += found.map_err(|trace| format!("{:?} lie: {trace:?}", Vec::from_iter(members(malicious))))?;
            }
        }
    }
    Ok(states)
}

/// Replaces `times` machines in turn, and checks that the rules hold and that each fault breaks them. Returns the
/// number of states.
fn replace(n: usize, tolerance: (u8, u8), times: usize, reservations: &[&'static [Set]]) -> usize {
    let rosters = rosters(n, tolerance, &vec![(1, 1); times]);
    assert!(is_allowed(&rosters));
    for fault in [Fault::VotesAtOnce, Fault::OneTellerTooFew, Fault::ToldTooEarly] {
        // With three nodes, a quorum certificate needs both other nodes, so one replacement breaks nothing.
        assert_eq!(search(&rosters, ONE_UNIT, fault).is_ok(), (n, times) == (3, 1), "{n}, {times} times, {fault:?}");
    }
    reservations.iter().map(|reservations| search(&rosters, reservations, Fault::None).unwrap()).sum()
}

/// Searches every change in which up to `at_once` machines leave and join, followed by every change of one machine, for
/// rosters of 2 to `nodes_max` nodes. Allowed sequences must be safe, and each refused one must be breakable. Returns
/// the numbers of allowed sequences, refused sequences and states.
fn join_and_leave(first: &[(usize, u8)], at_once: usize, nodes_max: usize) -> [usize; 3] {
    let steps = |most: usize| (0..=most).flat_map(move |gone| (0..=most).map(move |come| (gone, come)));
    let [mut allowed, mut refused, mut states] = [0; 3];
    for &(n, faulty) in first {
        for steps in steps(at_once).flat_map(|one| steps(1).map(move |two| [one, two])) {
            let rosters = rosters(n, (faulty, 0), &steps);
            if !rosters
                .iter()
                .all(|r| (2..=nodes_max).contains(&r.nodes.len()) && Quorum::for_roster(r).spare_voters().is_some())
            {
                continue;
            }
            let found = search(&rosters, ONE_UNIT, Fault::None);
            assert_eq!(is_allowed(&rosters), found.is_ok(), "{n} nodes, f = {faulty}, {steps:?}: {found:?}");
            *if found.is_ok() { &mut allowed } else { &mut refused } += 1;
            states += found.unwrap_or(0);
        }
    }
    [allowed, refused, states]
}

/// Whether to search the largest cases too, which take minutes unless they are optimised.
fn searches_all() -> bool {
    std::env::var_os("TALLY_SEARCH_ALL").is_some()
}

#[test]
fn s_2_5_node_replacement_is_safe_only_with_full_state_sync() {
    let small = [(3, (1, 0), 1), (3, (1, 0), 2), (4, (1, 0), 1), (4, (1, 0), 2), (5, (2, 0), 1)];
    let large = [(5, (2, 0), 2), (5, (1, 1), 1), (5, (1, 1), 2)];
    for (n, tolerance, times) in small.into_iter().chain(large.into_iter().filter(|_| searches_all())) {
        let reservations: &[_] = if times == 1 || searches_all() { &[ONE_UNIT, TWO_UNITS] } else { &[ONE_UNIT] };
        let states = replace(n, tolerance, times, reservations);
        println!("{n} nodes, (f, r) = {tolerance:?}, {times} replaced: {states} states");
    }
}

#[test]
fn s_2_5_exactly_the_safe_roster_changes_are_allowed() {
    let [allowed, refused, states] = match searches_all() {
        true => join_and_leave(&[(3, 0), (2, 1), (3, 1), (4, 1), (5, 1), (4, 2), (5, 2)], 2, 5),
        false => join_and_leave(&[(2, 1), (3, 1)], 1, 3),
    };
    println!("{allowed} sequences may follow and hold ({states} states); {refused} may not, and each can be broken");
    assert!(allowed > 5 && refused > 2);
    // Four nodes shrink to three, and lose one: the node that the four could spare is one of the two that are left.
    let shrunk = rosters(4, (1, 0), &[(1, 0), (1, 1)]);
    assert!(is_allowed(&shrunk[..2]) && !is_allowed(&shrunk));
    assert!(search(&shrunk, ONE_UNIT, Fault::None).is_err());
}

#[test]
fn three_nodes_do_not_tolerate_a_rollback_plus_a_lost_and_a_malicious_node() {
    let trace = search(&rosters(3, (1, 1), &[(1, 1)]), ONE_UNIT, Fault::None).unwrap_err();
    assert!(trace.contains("IsRestored"), "{trace}");
}

/// Whether two bundles that remove these machines can both reach a quorum, if malicious and restored nodes vote twice.
fn both_follow(n: usize, tolerance: (u8, u8), gone: [Set; 2]) -> bool {
    let roster = &rosters(n, tolerance, &[])[0];
    let names = |set| members(set).map(name).collect();
    let [one, other] = gone.map(|gone| {
        (0..1 << n)
            .filter(|voted| quorum_without(roster, &names(gone)).is_reached_by(&names(*voted)))
            .collect::<Vec<Set>>()
    });
    one.iter().any(|a| other.iter().any(|b| (a & b).count_ones() <= (tolerance.0 + tolerance.1).into()))
}

/// Where the votes do not prevent this, only the admins and the operators' consent do.
#[test]
fn mutual_replacement_is_possible_only_with_three_nodes_or_two_replaced_together() {
    for (n, tolerance) in [(3, (1, 0)), (4, (1, 0)), (5, (2, 0)), (5, (1, 1))] {
        assert!(!both_follow(n, tolerance, [0, 0b01]), "{n}");
        assert_eq!(both_follow(n, tolerance, [0b01, 0b10]), n == 3, "{n}");
    }
    assert!(both_follow(5, (1, 1), [0b0011, 0b1100]));
}

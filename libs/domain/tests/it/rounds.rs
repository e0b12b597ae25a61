//! Searches every state of the voting rounds for two rival bundles, calling the shipped rules.
//!
//! Any node can be asked for any step at any time, with any proof that exists. That covers lost, late and repeated
//! messages, and crashes, because a node stores its state before it answers. Malicious nodes sign everything.

use std::collections::HashSet;
use tally_domain::activation::BundleName;
use tally_domain::activation::rounds::{Round, Stance, VoteKind, Voter, is_valid_number, is_veto_final};
use tally_domain::quorum::Tolerance;
use tally_domain::{Digest, NodeName, Quorum, UnixMillis};

const fn bundle(version: u64) -> BundleName {
    BundleName { version, digest: Digest([0; 32]) }
}

const RIVALS: [BundleName; 2] = [bundle(2), bundle(3)];

/// The bundle that the admins sign after the faults have ended.
const FRESH: BundleName = bundle(4);

/// The rounds in their order. They alternate between the rivals.
fn round(index: u8) -> Round {
    Round { number: u64::from(index / 2 + 1), bundle: RIVALS[usize::from(index % 2)] }
}

/// A rule is removed by hiding from it what it looks at.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Rule {
    RoundsRise,
    VoteNeedsProof,
    VoteBinds,
    OnlyLaterProofReleases,
    LaterProofReleases,
    ProofOverridesObjection,
    VetoStopsReady,
    VotersKeepCollecting,
    LiarsAreDiscounted,
}

#[derive(Debug, PartialEq)]
enum Violation {
    TwoSuccessors,
    Stuck,
    FinalVetoLost,
}

/// An honest node. Bit `i` of a set stands for `round(i)`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Node {
    answered: Option<u8>,
    voted: Option<u8>,
    signed_ready: u8,
    signed_votes: u8,
    /// It has had a veto of the first rival since before it signed anything for that bundle.
    blocks: bool,
    is_restored: bool,
}

#[derive(Debug, Clone, Copy)]
struct Model {
    kind: VoteKind,
    honest: usize,
    malicious: usize,
    rounds: u8,
    blockers: usize,
    may_restore: bool,
    without: Option<Rule>,
}

const THREE: Model = Model {
    kind: VoteKind::Repeatable,
    honest: 3,
    malicious: 0,
    rounds: 4,
    blockers: 0,
    may_restore: false,
    without: None,
};
const FIVE: Model = Model { honest: 5, rounds: 3, ..THREE };
const FIVE_WITH_LIAR: Model = Model { honest: 4, malicious: 1, ..FIVE };

/// The default for three signers, alone or with two witnesses.
const TOLERANCE: Tolerance = Tolerance { faulty: 1, restored: 1 };

impl Model {
    fn needed(self) -> usize {
        TOLERANCE.votes_needed(self.honest + self.malicious)
    }

    fn has_quorum(self, nodes: &[Node], signed: impl Fn(&Node) -> u8, rounds: u8) -> bool {
        nodes.iter().filter(|node| signed(node) & rounds != 0).count() + self.malicious >= self.needed()
    }

    fn voter(self, node: Node) -> Voter {
        Voter { kind: self.kind, answered: node.answered.map(round), voted: node.voted.map(round) }
    }

    fn step(
        self,
        mut voter: Voter,
        is_vote: bool,
        asked: Round,
        mut proof: Option<Round>,
        mut stance: Stance,
    ) -> Option<Voter> {
        let is_bound = voter.voted.is_some_and(|voted| voted.bundle != asked.bundle);
        match self.without {
            Some(Rule::RoundsRise) => voter.answered = None,
            Some(Rule::VoteNeedsProof) if is_vote && !is_bound => proof = Some(asked),
            Some(Rule::VoteBinds) if !is_vote && is_bound => voter.voted = None,
            Some(Rule::OnlyLaterProofReleases) if !is_vote && proof.is_some() => proof = Some(asked),
            Some(Rule::LaterProofReleases) if is_bound => proof = None,
            Some(Rule::ProofOverridesObjection) if stance != Stance::Willing => proof = None,
            Some(Rule::VetoStopsReady) => stance = Stance::Willing,
            _ => {}
        }
        if is_vote { voter.vote(asked, proof, stance).ok() } else { voter.ready(asked, proof, stance).ok() }
    }

    /// The states that one node can reach in one step. An objection only removes steps, so only blockers have one here.
    fn moves(self, node: Node, proven: &[u8]) -> Vec<Node> {
        let index_of = |of: Option<Round>| (0..self.rounds).find(|i| Some(round(*i)) == of);
        let mut moves = Vec::new();
        for i in 0..self.rounds {
            let stance = if node.blocks && i % 2 == 0 { Stance::Vetoed } else { Stance::Willing };
            for proof in proven.iter().filter(|p| **p % 2 == i % 2).map(|p| Some(round(*p))).chain([None]) {
                if let Some(next) = self.step(self.voter(node), false, round(i), proof, stance) {
                    moves.push(Node {
                        answered: index_of(next.answered),
                        signed_ready: node.signed_ready | 1 << i,
                        ..node
                    });
                }
                if let Some(next) = self.step(self.voter(node), true, round(i), proof, stance) {
                    let answered = index_of(next.answered);
                    let voted = index_of(next.voted);
                    moves.push(Node { answered, voted, signed_votes: node.signed_votes | 1 << i, ..node });
                }
            }
        }
        moves
    }

    fn certified(self, nodes: &[Node]) -> HashSet<BundleName> {
        let adds_rounds = self.kind == VoteKind::Permanent;
        let rounds = |i: u8| if adds_rounds { 0b0101_0101 << (i % 2) } else { 1 << i };
        (0..self.rounds)
            .filter(|i| self.has_quorum(nodes, |node| node.signed_votes, rounds(*i)))
            .map(|i| round(i).bundle)
            .collect()
    }

    /// The bundles that an undisturbed round could activate, if all other nodes are gone and all object to both rivals.
    fn finishable(self, remaining: &[Node], proven: &[u8]) -> Vec<BundleName> {
        let objection = if self.kind == VoteKind::Repeatable { Stance::Vetoed } else { Stance::Unwilling };
        let votes =
            remaining.iter().filter_map(|node| node.voted).filter(|_| self.without != Some(Rule::VotersKeepCollecting));
        let attempts = votes.map(|i| (round(i).bundle, proven.contains(&i).then(|| round(i)), objection));
        let succeeds = |&(bundle, proof, stance): &(BundleName, Option<Round>, Stance)| {
            let voters = || remaining.iter().map(|node| self.voter(*node));
            let asked = Round { number: voters().map(|voter| voter.next_number(bundle)).max().unwrap(), bundle };
            let ready = voters().filter_map(|voter| self.step(voter, false, asked, proof, stance));
            ready.filter_map(|voter| self.step(voter, true, asked, Some(asked), stance)).count()
                >= self.needed().min(remaining.len())
        };
        attempts.chain([(FRESH, None, Stance::Willing)]).filter(succeeds).map(|(bundle, ..)| bundle).collect()
    }

    /// Whether a node would report the veto as final, with the malicious nodes claiming to block too.
    fn reports_final_veto(self) -> bool {
        let names = (0..self.honest + self.malicious).map(|i| NodeName::parse(&format!("node-{i}")).unwrap());
        let faulty = if self.without == Some(Rule::LiarsAreDiscounted) { 0 } else { TOLERANCE.faulty };
        is_veto_final(&Quorum::new(names.collect(), TOLERANCE), faulty, self.blockers + self.malicious)
    }

    fn check(self, nodes: &[Node], proven: &[u8], is_veto_final: bool) -> Result<(), Violation> {
        let certified = self.certified(nodes);
        if is_veto_final && certified.contains(&RIVALS[0]) {
            return Err(Violation::FinalVetoLost);
        }
        let mut survivors = vec![nodes.to_vec()];
        if self.kind == VoteKind::Repeatable && self.malicious == 0 {
            survivors.extend((0..nodes.len()).map(|lost| [&nodes[..lost], &nodes[lost + 1..]].concat()));
        }
        for remaining in survivors {
            let finishable = self.finishable(&remaining, proven);
            if certified.iter().any(|one| certified.iter().chain(&finishable).any(|other| other != one)) {
                return Err(Violation::TwoSuccessors);
            }
            if finishable.is_empty() {
                return Err(Violation::Stuck);
            }
        }
        Ok(())
    }

    /// Returns the number of states. Nodes are interchangeable, so a state is their sorted list.
    fn search(self) -> Result<usize, Violation> {
        let first: Vec<_> =
            (0..self.honest).rev().map(|i| Node { blocks: i < self.blockers, ..Node::default() }).collect();
        let mut seen = HashSet::from([first.clone()]);
        let mut open = vec![first];
        let is_veto_final = self.reports_final_veto();
        while let Some(nodes) = open.pop() {
            let proven: Vec<_> =
                (0..self.rounds).filter(|i| self.has_quorum(&nodes, |node| node.signed_ready, 1 << i)).collect();
            self.check(&nodes, &proven, is_veto_final)?;
            let may_restore = self.may_restore && !nodes.iter().any(|node| node.is_restored);
            for (i, node) in nodes.iter().enumerate() {
                let restored = may_restore.then_some(Node { answered: None, voted: None, is_restored: true, ..*node });
                for moved in self.moves(*node, &proven).into_iter().chain(restored).filter(|moved| moved != node) {
                    let mut next = nodes.clone();
                    next[i] = moved;
                    next.sort_unstable();
                    if seen.insert(next.clone()) {
                        open.push(next);
                    }
                }
            }
        }
        Ok(seen.len())
    }

    fn assert_holds(self) {
        let outcome = self.search();
        assert!(outcome.as_ref().is_ok_and(|states| *states > 1), "{self:?}: {outcome:?}");
    }
}

#[test]
fn s_2_3_repeatable_votes_always_leave_exactly_one_successor() {
    for model in [THREE, Model { honest: 2, malicious: 1, rounds: 6, ..THREE }, FIVE, FIVE_WITH_LIAR] {
        model.assert_holds();
    }
}

#[test]
fn s_2_3_that_holds_with_a_malicious_and_a_restored_node_and_in_more_rounds() {
    Model { honest: 2, malicious: 1, may_restore: true, ..THREE }.assert_holds();
    Model { may_restore: true, ..FIVE_WITH_LIAR }.assert_holds();
    Model { rounds: 4, ..FIVE_WITH_LIAR }.assert_holds();
}

#[test]
fn rivals_cannot_split_permanent_votes_unless_a_node_is_malicious() {
    let permanent = |model| Model { kind: VoteKind::Permanent, ..model };
    permanent(THREE).assert_holds();
    permanent(FIVE).assert_holds();
    assert_eq!(permanent(FIVE_WITH_LIAR).search(), Err(Violation::Stuck));
}

#[test]
fn a_veto_that_is_reported_as_final_holds() {
    for (model, blockers, is_final) in
        [(THREE, 1, false), (THREE, 2, true), (FIVE, 3, true), (FIVE_WITH_LIAR, 2, true), (FIVE_WITH_LIAR, 1, false)]
    {
        let model = Model { blockers, ..model };
        assert_eq!(model.reports_final_veto(), is_final, "{model:?}");
        model.assert_holds();
    }
}

#[test]
fn removing_any_rule_gives_a_counterexample() {
    for (rule, model) in [
        (Rule::RoundsRise, THREE),
        (Rule::VoteNeedsProof, THREE),
        (Rule::VoteBinds, THREE),
        (Rule::OnlyLaterProofReleases, THREE),
        (Rule::LaterProofReleases, FIVE_WITH_LIAR),
        (Rule::ProofOverridesObjection, THREE),
        (Rule::VetoStopsReady, Model { blockers: 2, ..THREE }),
        (Rule::VotersKeepCollecting, THREE),
        (Rule::LiarsAreDiscounted, Model { blockers: 1, ..FIVE_WITH_LIAR }),
    ] {
        assert!(Model { without: Some(rule), ..model }.search().is_err(), "{rule:?} is not needed");
    }
}

#[test]
fn round_numbers_cannot_be_used_up() {
    let now = UnixMillis(1_800_000_000_000);
    assert_eq!(
        [0, 1, now.0, now.0 + 1, u64::MAX].map(|number| is_valid_number(number, now)),
        [false, true, true, false, false]
    );
    assert!(is_valid_number(now.0 + 1, now.plus(1)));
}

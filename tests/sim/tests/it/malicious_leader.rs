//! A malicious leader, with up to f - 1 colluding nodes and one voter that loses state. No invariant breaks, no honest
//! node is blamed, and honest nodes respond as the table says. `SIM_SEED=n` replays one schedule of each case, and
//! `SIM_RUNS=n` runs n schedules.

use std::sync::LazyLock;
use tally_audit::event::{Event, EventBody, IntentSender, Verdict};
use tally_domain::dsse::Envelope;
use tally_domain::{KeyName, NodeName, Reason, RequestId, Scheme, Scope, Tenant};
use tally_sim::world::{Limit, NOTES};
use tally_sim::{Attack, Behaviour, Cluster, Faults, Genesis, World};

const LIMIT: Limit = Limit { max: 80, window_ms: 60_000 };

/// A different message that the client also signs under the second request's ID.
const TWIN: &str = "nine else";

/// Two of three, and no limit.
static UNLIMITED: LazyLock<Genesis> = LazyLock::new(|| Genesis::new(Scheme::Ed25519, 2, 3, 1));
/// Two of three with a limit: all three vote.
static PLAIN: LazyLock<Genesis> = LazyLock::new(|| limited(3, 0, 2));
/// Two of three and two witnesses. Four of five vote, which tolerates one malicious and one restored node.
static WITNESSED: LazyLock<Genesis> = LazyLock::new(|| limited(3, 2, 2));
/// Three of five and a witness. Five of six vote, which tolerates two malicious nodes and one restored node.
static COLLUDING: LazyLock<Genesis> = LazyLock::new(|| limited(5, 1, 3));

fn limited(signers: u8, witnesses: u8, t: u32) -> Genesis {
    Genesis::from_world(World::new(signers, witnesses, Some(LIMIT)), Scheme::Ed25519, t, 7)
}

/// The expected reaction of the honest nodes.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Reaction {
    /// An error with this code and text. A clock or another leader might have caused it.
    No(Reason, &'static str),
    /// The same error, also recorded in the audit log with the leader as the request's origin.
    Logged(Reason, &'static str),
    /// The leader is blamed for a protocol violation.
    Named(&'static str),
    /// The leader is reported as unresponsive. This is indistinguishable from a network fault.
    Missing(&'static str),
    /// The first node to time out reports some node as unresponsive. This too is indistinguishable from a network
    /// fault.
    Stalled,
    /// The members disagree, and any of them could be the cause.
    Differs(&'static str),
    /// The announced result fails verification, and its receivers store nothing.
    Unbelieved,
    /// The honest logs together prove it.
    Proved(&'static str),
    /// Nothing: it is allowed, and the request is signed.
    Nothing,
}
use Reaction::*;

const VIOLATION: Reason = Reason::ProtocolViolation;

const ATTACKS: [(Attack, Reaction); 64] = [
    (Attack::None, Nothing),
    (Attack::IntentToMember, Differs("Mismatch")),
    (Attack::IntentToVoter, Logged(VIOLATION, "does not match this node's own decision")),
    (Attack::IntentForged, No(Reason::IntentSignature, "")),
    (Attack::IntentsWithSameId, No(Reason::RequestIdConflict, "")),
    (Attack::SignersWithoutLeader, Logged(Reason::ParameterRange, "")),
    (Attack::SignersWithoutMember, Logged(Reason::ParameterRange, "")),
    (Attack::SignersDiffer, Differs("Mismatch")),
    (Attack::TwoSets, Proved("signed two different votes")),
    (Attack::TwoSessions, No(Reason::Contention, "")),
    (Attack::Vanish, Missing("offline")),
    (Attack::AttemptZero, No(Reason::ParameterRange, "attempt 0 is outside")),
    (Attack::AttemptFarAhead, Nothing),
    (Attack::AttemptAgain, No(Reason::InDoubt, "")),
    (Attack::PromiseOmitted, No(Reason::InDoubt, "")),
    (Attack::PromiseForged, No(Reason::InDoubt, "")),
    (Attack::PromiseOfAnotherRequest, No(Reason::InDoubt, "")),
    (Attack::PromiseBroken, Nothing),
    (Attack::BundleStale, No(Reason::BundleMismatch, "")),
    (Attack::BundleInVote, Logged(VIOLATION, "does not match this node's own decision")),
    (Attack::ReservationsOmitted, Logged(VIOLATION, "applies but has no reservation")),
    (Attack::ReservationsInWrongBucket, Logged(VIOLATION, "applies but has no reservation")),
    (Attack::ReservationsTooSmall, Logged(VIOLATION, "does not match this node's charge")),
    (Attack::ReservationsTooLarge, Logged(VIOLATION, "does not match this node's charge")),
    (Attack::ReservationsOverstateBudget, Logged(VIOLATION, "does not match this node's charge")),
    (Attack::ReservationsWithShorterWindow, Logged(VIOLATION, "does not match this node's charge")),
    (Attack::ReservationsInExtraBucket, Logged(VIOLATION, "cover more limit buckets")),
    (Attack::ReservationsOutsideBucket, Logged(Reason::Malformed, "claims")),
    (Attack::ReservationsInNineRanges, Logged(Reason::Malformed, "claims")),
    (Attack::ReservationsOverlap, Logged(Reason::Malformed, "claims")),
    (Attack::ReservationsRepeatBucket, Logged(Reason::Malformed, "claims")),
    (Attack::ReservationsMalformed, Logged(Reason::Malformed, "claims")),
    (Attack::ReservationsBackdated, Logged(Reason::ClockSkew, "away from this node's clock")),
    (Attack::ReservationsPostdated, Logged(Reason::ClockSkew, "away from this node's clock")),
    (Attack::ReservationsAtClockTolerance, Nothing),
    (Attack::ReservationsOfAnEarlierRequest, No(Reason::Contention, "")),
    (Attack::ReservationsWithOneUnitTaken, No(Reason::Contention, "")),
    (Attack::ReservationsAtFourPositions, No(Reason::VelocityLimit, "three times")),
    (Attack::ReservationsDifferForMembers, Differs("Mismatch")),
    (Attack::ReservationsDifferForVoters, Named("differs from this node's vote")),
    (Attack::OwnVoteWithheld, Missing("vote")),
    (Attack::VotesWithheld, Missing("quorum")),
    (Attack::VotesWithheldFromOne, Stalled),
    (Attack::VotesTooFew, Named("too few votes")),
    (Attack::VotesDuplicateVoter, Named("too few votes")),
    (Attack::VotesForged, Named("signature does not verify")),
    (Attack::VotesOfUnknownNode, Named("not in the roster")),
    (Attack::VotesOfAnotherRequest, Named("differs from this node's vote")),
    (Attack::VotesOfAnotherAttempt, Named("differs from this node's vote")),
    (Attack::VotesMalformed, Named("malformed vote")),
    (Attack::VotesUnsolicited, Named("Violation")),
    (Attack::VotesTwice, Named("Violation")),
    (Attack::VoteOfMember, Logged(VIOLATION, "a signer may vote only inside the signing session")),
    (Attack::VoteForOtherSigners, Logged(VIOLATION, "signer set is not valid for this key")),
    (Attack::VoteWithoutReservations, Logged(VIOLATION, "applies but has no reservation")),
    (Attack::PartialWithheld, Missing("combine")),
    (Attack::ResultOfAnother, Unbelieved),
    (Attack::ResultFabricated, Unbelieved),
    (Attack::ResultChanged, Unbelieved),
    (Attack::ResultByAnotherRule, Unbelieved),
    (Attack::Frozen, Logged(Reason::Frozen, "")),
    (Attack::UnfreezeByOneNode, Logged(Reason::Frozen, "")),
    (Attack::UnfreezeForged, Logged(Reason::Frozen, "")),
    (Attack::FreezeForged, Nothing),
];

/// Whether a deviation applies to this cluster.
fn applies(attack: Attack, genesis: &Genesis) -> bool {
    let limit = genesis.world.limit.is_some();
    let t = genesis.created.record.threshold.t();
    let witnesses = genesis.world.names.len() > genesis.world.signers;
    match attack {
        Attack::SignersDiffer | Attack::ReservationsDifferForMembers | Attack::VotesWithheldFromOne => t > 2,
        // A request without a limit needs only two signers, so each intent could get its own votes. `SECURITY.md`
        // documents this.
        Attack::IntentsWithSameId => limit,
        Attack::VotesUnsolicited => !limit,
        // These need two votes from outside the signer set.
        Attack::VotesDuplicateVoter | Attack::ReservationsDifferForVoters => limit && witnesses,
        Attack::IntentToVoter | Attack::BundleInVote => limit,
        Attack::OwnVoteWithheld => true,
        attack => limit || !["Reservations", "Vote"].iter().any(|of| format!("{attack:?}").starts_with(of)),
    }
}

/// The expected reaction to a deviation in this cluster.
fn expected_reaction(attack: Attack, expected: Reaction, genesis: &Genesis) -> Reaction {
    let to_spare = genesis.world.limit.is_none() || genesis.world.names.len() == genesis.world.signers + 2;
    match attack {
        // While one signer set signs, its votes are unavailable for the other set's quorum.
        Attack::TwoSets | Attack::IntentsWithSameId if !to_spare => No(Reason::Contention, ""),
        _ => expected,
    }
}

struct Run<'a> {
    genesis: &'a Genesis,
    cluster: Cluster,
    leader: NodeName,
    /// The node that colludes with the leader. `forgets` is the voter that loses state.
    accomplice: Option<NodeName>,
    restored: Option<NodeName>,
    requests: Vec<Envelope>,
    /// Whether the attacked request was signed.
    signed: bool,
    /// The number of failures before the attack.
    before: usize,
    attack: Attack,
    what: String,
}

impl<'a> Run<'a> {
    /// The first request succeeds. The leader then misbehaves on the second, with more of the client's intents
    /// available.
    fn new(genesis: &'a Genesis, attack: Attack, seed: u64) -> Self {
        let names = &genesis.world.names;
        let leader = names[seed as usize % 3].clone();
        let colluding = genesis.created.record.threshold.t() > 2;
        let accomplice = colluding.then(|| names[4].clone());
        let restored = (names.len() > genesis.world.signers).then(|| names.last().unwrap().clone());
        let requests: Vec<_> = (1..=3).map(|id| genesis.world.message_request(id, "nine byte")).collect();
        let twin = genesis.world.message_request(2, TWIN);
        let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
        if let Some(accomplice) = &accomplice {
            cluster.corrupt(accomplice);
            cluster.misbehave(Behaviour::VoteForAll);
        }
        cluster.corrupt_leader(&leader, vec![requests[2].clone(), twin]);
        let what = format!("{attack:?} of {leader}, SIM_SEED={seed}");
        let mut this =
            Self { genesis, cluster, leader, accomplice, restored, requests, signed: false, before: 0, attack, what };
        this.run_attack(attack);
        this
    }

    fn run_attack(&mut self, attack: Attack) {
        let copy = self.restored.as_ref().map(|name| (name.clone(), self.cluster.copy_disk(name)));
        assert!(self.lead(Attack::None, 0), "{}: the leader can lead", self.what);
        if attack == Attack::PromiseOfAnotherRequest {
            self.lead(Attack::OwnVoteWithheld, 2);
        }
        if let Some(before) = attack.prerequisite() {
            self.lead(before, 1);
        }
        if let Some((name, copy)) = copy {
            self.cluster.restore(&name, copy);
        }
        if matches!(attack, Attack::Frozen | Attack::UnfreezeByOneNode | Attack::UnfreezeForged) {
            let key = Scope::Key(KeyName::parse(NOTES).unwrap());
            let at = self.honest_nodes().remove(0);
            self.cluster.freeze(&at, &self.genesis.world.freeze(100, &key));
            self.cluster.run();
        }
        self.before = self.cluster.history.failures.len();
        self.signed = self.lead(attack, 1);
    }

    /// Calls the leader with a request and makes it misbehave. Returns whether the request was signed.
    fn lead(&mut self, attack: Attack, request: usize) -> bool {
        self.cluster.set_attack(Some(attack));
        let call = self.cluster.call(&self.leader.clone(), &self.requests[request]);
        self.cluster.run();
        matches!(self.cluster.response(call), Some(Ok(_)))
    }

    /// Selects the honest nodes, whose disks and responses are checked.
    fn honest(&self) -> impl Fn(&NodeName) -> bool + use<> {
        let bad = [Some(self.leader.clone()), self.accomplice.clone(), self.restored.clone()];
        move |name| !bad.contains(&Some(name.clone()))
    }

    fn honest_nodes(&self) -> Vec<NodeName> {
        self.genesis.world.names.iter().filter(|n| self.honest()(n)).cloned().collect()
    }

    fn log(&self, name: &NodeName) -> Vec<EventBody> {
        self.cluster.journal(name).entries().iter().map(|entry| Event::from_entry(entry).unwrap().body).collect()
    }

    /// Whether some honest node has logged its refusal of a request from the leader.
    fn logged(&self, reason: Reason) -> bool {
        let by_leader = |what: &EventBody| matches!(what, EventBody::IntentReceived { sender: IntentSender::Peer(p), .. } if *p == self.leader);
        let refused = |what: &EventBody| matches!(what, EventBody::Decided { verdict: Verdict::Refused { reason: r, .. }, .. } if r == reason.as_str());
        self.honest_nodes().iter().any(|n| self.log(n).windows(2).any(|pair| by_leader(&pair[0]) && refused(&pair[1])))
    }

    /// Whether some honest node's audit log blames the leader for a failed session or, with `silent`, lists it as
    /// unresponsive.
    fn logs_name_leader(&self, silent: bool) -> bool {
        let names_leader = |what: &EventBody| match what {
            EventBody::SessionFailed { missing, .. } if silent => missing.contains(&self.leader),
            EventBody::SessionFailed { culprit, .. } => culprit.as_ref() == Some(&self.leader),
            _ => false,
        };
        self.honest_nodes().iter().any(|n| self.log(n).iter().any(names_leader))
    }

    /// Checks that the honest nodes respond as the table says, and blame nobody but the leader.
    fn assert_reaction(&mut self, expected: Reaction) {
        let honest = self.honest();
        let failures = self.cluster.history.failures[self.before..].iter();
        let failures: Vec<_> = failures.filter(|f| honest(&f.node)).cloned().collect();
        let what = &self.what;
        assert!(failures.iter().flat_map(|f| &f.culprits).all(|c| *c == self.leader), "{what}: {failures:#?}");
        let has_text = |text: &str| failures.iter().any(|f| f.error.contains(text));
        let refused = |reason: Reason, text: &str| {
            let refusals =
                self.cluster.honest_responses().iter().filter(|h| honest(&h.from)).filter_map(|h| h.refusal.as_ref());
            let mut matching = refusals.filter(|refusal| refusal.reason == reason);
            matching.any(|refusal| text.is_empty() || refusal.metadata.values().any(|v| v.contains(text)))
        };
        let holds = match expected {
            No(reason, text) => refused(reason, text),
            Logged(reason, text) => refused(reason, text) && self.logged(reason),
            Named(text) => {
                let mut of_leader = failures.iter().filter(|f| f.culprits.contains(&self.leader));
                of_leader.any(|f| f.error.contains(text)) && self.logs_name_leader(false)
            }
            // A node that the leader prevented from responding is also reported as unresponsive, but nobody is blamed.
            Missing(text) => {
                let mut of_leader = failures.iter().filter(|f| f.missing.contains(&self.leader));
                let blamed = failures.iter().any(|f| !f.culprits.is_empty());
                of_leader.any(|f| f.error.contains(text)) && self.logs_name_leader(true) && !blamed
            }
            Stalled => {
                let silent = failures.iter().any(|f| f.error.contains("Silent"));
                silent && failures.iter().all(|f| f.culprits.is_empty())
            }
            Differs(text) => has_text(text) && failures.iter().all(|f| !f.culprits.contains(&self.leader)),
            Unbelieved => self.signed && self.only_signers_have_result(),
            Nothing => self.signed && failures.is_empty(),
            Proved(_) => self.signed,
        };
        // A surplus message may arrive after the session has ended.
        let more = matches!(self.attack, Attack::VotesTwice | Attack::VotesUnsolicited | Attack::TwoSessions);
        let holds = holds || more && self.signed && failures.is_empty();
        assert!(holds, "{what}: {expected:?}, {failures:#?}\n{:#?}", self.cluster.honest_responses());
    }

    /// Whether only those who took part have a result of the request.
    fn only_signers_have_result(&self) -> bool {
        let key = (Tenant::parse("acme").unwrap(), RequestId([2; 16]));
        let has_result = |n: &NodeName| self.cluster.journal(n).results().any(|(request, _)| *request == key);
        let took_part = |n: &NodeName| !self.cluster.journal(n).attempts(&key).is_empty();
        self.honest_nodes().iter().all(|n| took_part(n) || !has_result(n))
    }

    /// Checks the invariants now, and again after the leader stops misbehaving and other requests have used up the
    /// limit.
    fn assert_invariants(mut self, expected: Reaction) {
        self.check();
        if self.frozen() {
            return self.check_logs(expected);
        }
        self.cluster.set_attack(None);
        self.cluster.misbehave(Behaviour::Watch);
        // More than is left of the limit, where there is one.
        self.requests.extend((4..=6).map(|id| self.genesis.world.message_request(id, "of twenty characters")));
        let mut due = self.requests.clone();
        if self.attack == Attack::IntentsWithSameId {
            // A client that signs two intents under one id deserves no answer.
            due.remove(1);
        }
        self.cluster.settle(&due, None);
        self.check();
        self.check_logs(expected);
    }

    /// Checks that the honest nodes' audit logs agree, or prove who misbehaved.
    fn check_logs(&mut self, expected: Reaction) {
        let before = self.cluster.history.violations.len();
        self.cluster.verify_logs(self.honest());
        let found = &self.cluster.history.violations[before..];
        let holds = match expected {
            Proved(text) => found.iter().any(|f| f.contains(text) && f.contains(self.leader.as_str())),
            _ => found.is_empty(),
        };
        assert!(holds, "{}:\n{}", self.what, found.join("\n"));
    }

    fn frozen(&self) -> bool {
        self.honest_nodes().iter().any(|n| self.cluster.journal(n).freezes().in_force().count() > 0)
    }

    fn check(&mut self) {
        let honest = self.honest();
        let mut requests = self.requests.clone();
        requests.push(self.genesis.world.message_request(2, TWIN));
        self.cluster.verify(self.genesis, &requests, &honest);
        // A leader that votes twice, or breaks its promise, can have a second signature over the same digest (ADR 2).
        let is_unexpected = |v: &&String| match self.attack {
            Attack::TwoSets => !v.starts_with("I14"),
            Attack::PromiseBroken => !v.starts_with("G4") && !v.starts_with("I14"),
            _ => true,
        };
        let violations: Vec<_> = self.cluster.history.violations.iter().filter(is_unexpected).cloned().collect();
        assert!(violations.is_empty(), "{}:\n{}", self.what, violations.join("\n"));
    }
}

/// Starts from a different seed for each deviation, so that different nodes lead.
fn seeds(from: usize, runs: u64) -> Box<dyn Iterator<Item = u64>> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let from = from as u64;
    match number("SIM_SEED") {
        Some(seed) => Box::new(std::iter::once(seed)),
        None => Box::new(from..from + number("SIM_RUNS").unwrap_or(runs)),
    }
}

/// Runs every deviation, then reports those that broke an invariant or drew the wrong reaction.
fn run_attacks(genesis: &Genesis, runs: u64) {
    let mut failed = Vec::new();
    for (from, (attack, expected)) in
        ATTACKS.into_iter().enumerate().filter(|(_, (attack, _))| applies(*attack, genesis))
    {
        let expected = expected_reaction(attack, expected, genesis);
        let run_seed = |seed| {
            let mut run = Run::new(genesis, attack, seed);
            run.assert_reaction(expected);
            run.assert_invariants(expected);
        };
        failed.extend(
            seeds(from, runs)
                .filter(|seed| std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run_seed(*seed))).is_err())
                .map(|seed| (attack, seed)),
        );
    }
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn s_2_1_malicious_leader_of_an_unlimited_key_does_no_harm_and_is_named_where_possible() {
    run_attacks(&UNLIMITED, 1);
}

#[test]
fn i4_i5_limit_holds_with_a_malicious_leader_among_three_voters() {
    run_attacks(&PLAIN, 1);
}

#[test]
fn i4_i5_limit_holds_with_a_malicious_leader_and_a_witness_that_loses_state() {
    run_attacks(&WITNESSED, 1);
}

#[test]
fn i4_i5_limit_holds_with_a_malicious_leader_an_accomplice_and_a_witness_that_loses_state() {
    run_attacks(&COLLUDING, 1);
}

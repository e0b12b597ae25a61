//! Approvals under faults. Nothing is voted for or released without enough approvals, the requester's own approval
//! never counts, and a rejection is final. `SIM_SEED=n` replays one schedule, and `SIM_RUNS=n` runs n schedules.

use crate::{THREE_OF_FIVE, TWO_OF_THREE, assert_no_violations, seeds};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tally_domain::approval::Verdict::{self, Approve, Reject};
use tally_domain::dsse::Envelope;
use tally_domain::{Approval, Intent, NodeName, Reason, RequestId, Scheme, Tenant};
use tally_sim::world::Limit;
use tally_sim::{Attack, Cluster, Faults, Genesis, World};

const LIMIT: Limit = Limit { max: 80, window_ms: 60_000 };

/// Two of three and two witnesses, four of whom vote where the limit applies.
static WITNESSED: LazyLock<Genesis> =
    LazyLock::new(|| Genesis::from_world(World::new(3, 2, Some(LIMIT)), Scheme::Ed25519, 2, 7));

fn sign_verdict(genesis: &Genesis, request: &Envelope, approver: &str, verdict: Verdict) -> Envelope {
    genesis.world.sign_verdict(&genesis.created.record, request, (approver, verdict), approver)
}

/// The approvers' decisions on three requests. The first has enough approvals, and the second also has a rejection. The
/// third never has enough, despite approvals from the requester, from an ineligible approver, and from one approver
/// twice.
fn verdicts(genesis: &Genesis, requests: &[Envelope]) -> Vec<(usize, Envelope)> {
    let by = |nth: usize, approver, verdict| (nth, sign_verdict(genesis, &requests[nth], approver, verdict));
    let again = genesis.world.sign_verdict(&genesis.created.record, &requests[2], ("alice", Approve), "alice-2");
    let forged = genesis.world.sign_verdict(&genesis.created.record, &requests[2], ("bob", Approve), "mallory");
    vec![
        by(0, "alice", Approve),
        by(0, "bob", Approve),
        by(1, "alice", Approve),
        by(1, "bob", Approve),
        by(1, "alice", Reject),
        by(2, "alice", Approve),
        by(2, "carol", Approve),
        by(2, "dora", Approve),
        (2, again),
        (2, forged),
    ]
}

/// Whether any node has a result of a request.
fn done_anywhere(cluster: &Cluster, id: u8) -> bool {
    let key = (Tenant::parse("acme").unwrap(), RequestId([id; 16]));
    cluster.world.names.iter().any(|name| cluster.journal(name).results().any(|(request, _)| *request == key))
}

/// Returns each running signer's response to a request: the error code, or `None` on success.
fn responses(cluster: &mut Cluster, request: &Envelope) -> Vec<Option<Reason>> {
    let signers = cluster.world.names[..cluster.world.signers].to_vec();
    let calls: Vec<_> = signers.iter().map(|at| cluster.call(at, request)).collect();
    cluster.run();
    calls.iter().map(|call| cluster.response(*call).unwrap().as_ref().err().map(|refusal| refusal.reason)).collect()
}

/// Delivers requests and approvals to random nodes at random times. Then stops the faults and delivers everything to
/// every node.
fn run_schedule(genesis: &Genesis, seed: u64, counts: &mut BTreeMap<&'static str, u64>) {
    let mut rng = StdRng::seed_from_u64(seed ^ 0xa55e);
    let mut cluster = crate::cluster_of(genesis, seed, Faults::random(&mut rng));
    let names = genesis.world.names.clone();
    let any = |rng: &mut StdRng, of: usize| names[rng.random_range(0..of)].clone();
    let requests: Vec<_> =
        (1..=3).map(|id| genesis.world.message_request_needing_approval(id, &format!("asked {id}"))).collect();
    let verdicts = verdicts(genesis, &requests);
    for request in &requests {
        for _ in 0..rng.random_range(1..3) {
            let at = any(&mut rng, genesis.world.signers);
            cluster.call(&at, request);
        }
    }
    for (nth, verdict) in &verdicts {
        for _ in 0..rng.random_range(1..3) {
            let at = any(&mut rng, names.len());
            cluster.submit_verdict(&at, &requests[*nth], verdict);
        }
    }
    cluster.run();
    cluster.verify(genesis, &requests, |_| true);
    assert_no_violations(&cluster, seed);

    // The client retries, and the approvers submit every decision to every node.
    cluster.sync_verdicts(&requests);
    for request in &requests {
        responses(&mut cluster, request);
    }
    for (nth, verdict) in &verdicts {
        names.iter().for_each(|at| cluster.submit_verdict(at, &requests[*nth], verdict));
    }
    cluster.sync_verdicts(&requests);
    cluster.settle(&requests[..1], None);
    assert!(done_anywhere(&cluster, 1), "SIM_SEED={seed}");
    // A rejection that came after the signature changes nothing; one that came before it is final, at every node.
    let too_late = done_anywhere(&cluster, 2);
    if !too_late {
        let refusal = Some(Reason::Rejected);
        assert!(responses(&mut cluster, &requests[1]).iter().all(|a| *a == refusal), "SIM_SEED={seed}");
        assert!(!done_anywhere(&cluster, 2), "SIM_SEED={seed}");
    }
    let refusal = Some(Reason::ApprovalsRequired);
    assert!(responses(&mut cluster, &requests[2]).iter().all(|a| *a == refusal), "SIM_SEED={seed}");
    cluster.verify(genesis, &requests, |_| true);
    cluster.verify_logs(|_| true);
    assert_no_violations(&cluster, seed);
    *counts.entry(if too_late { "too late" } else { "rejected" }).or_default() += 1;
    for (what, n) in &cluster.history.counts {
        *counts.entry(what).or_default() += n;
    }
}

fn run_schedules(genesis: &Genesis, runs: u64, too_late: u64) {
    let mut counts = BTreeMap::new();
    for seed in seeds(runs) {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let mut of_run = BTreeMap::new();
            run_schedule(genesis, seed, &mut of_run);
            of_run
        }));
        match outcome {
            Ok(of_run) => of_run.into_iter().for_each(|(what, n)| *counts.entry(what).or_insert(0) += n),
            Err(panic) => {
                println!("SIM_SEED={seed}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    println!("{counts:?}");
    if std::env::var("SIM_SEED").is_err() {
        let seen = |what| counts.get(what).copied().unwrap_or(0);
        assert!(seen("rejected") > runs / 8 && seen("too late") >= too_late, "{counts:?}");
        assert!(seen("approved vote or release") > runs && seen("approver verdict") > runs, "{counts:?}");
    }
}

#[test]
fn s_2_2_13_two_of_three_sign_only_requests_with_enough_approvals() {
    run_schedules(&TWO_OF_THREE, 60, 6);
}

#[test]
fn s_2_2_13_three_of_five_sign_only_requests_with_enough_approvals() {
    run_schedules(&THREE_OF_FIVE, 16, 1);
}

#[test]
fn s_2_2_13_non_signing_voters_also_check_approvals_against_their_own_stores() {
    run_schedules(&WITNESSED, 16, 0);
}

#[test]
fn leader_that_holds_back_approvals_gets_no_more_than_a_day_to_sign() {
    const DAY: u64 = 24 * 60 * 60 * 1_000;
    let genesis = Genesis::from_world(World::new(3, 0, None).with_approval_window(), Scheme::Ed25519, 2, 7);
    let request = genesis.world.request_waiting_for(1, 7 * DAY);
    let start = Intent::read_unverified(&request).unwrap().not_before;
    let until = |approver: &str, ms: u64| {
        let approval = Approval::read_unverified(&sign_verdict(&genesis, &request, approver, Approve)).unwrap();
        Approval { expires_at: start.plus(ms), ..approval }.sign(&tally_sim::approvers::approver_key(approver))
    };
    // Bob's approval is final unless it lasts for all 7 days. The leader proposes at noon of the given day.
    for (bobs_expiry, day, is_signed) in [(4, 3, true), (4, 4, false), (4, 2, false), (7, 3, false), (7, 6, false)] {
        for seed in seeds(3) {
            let leader = genesis.world.names[seed as usize % 3].clone();
            let mut cluster = Cluster::new(&genesis, seed, Faults::NONE);
            cluster.skip_to(start.plus(day * DAY + DAY / 2));
            cluster.corrupt_leader(&leader, vec![request.clone()]);
            let with_bob_until = |ms| vec![until("alice", 7 * DAY), until("bob", ms)];
            // The first set only gets the request past the leader's own checks. Its peers see the second.
            cluster.set_approvals(with_bob_until((day + 1) * DAY - 1), with_bob_until(bobs_expiry * DAY));
            cluster.set_attack(Some(if is_signed { Attack::None } else { Attack::WrongApprovalsToMembers }));
            cluster.call(&leader, &request);
            cluster.run();
            assert_eq!(done_anywhere(&cluster, 1), is_signed, "SIM_SEED={seed}: {bobs_expiry} {day}");
            let expected = if bobs_expiry == 7 { Reason::ApprovalsRequired } else { Reason::ApprovalExpired };
            let responses = cluster.honest_responses();
            let is_refused = responses.iter().filter_map(|one| one.refusal.as_ref()).any(|r| r.reason == expected);
            assert_eq!(is_refused, !is_signed, "SIM_SEED={seed}: {responses:?}");
        }
    }
}

/// A malicious leader that has valid approvals for the second request, but shows other nodes different ones.
struct MaliciousRun<'a> {
    genesis: &'a Genesis,
    cluster: Cluster,
    leader: NodeName,
    first: Envelope,
    second: Envelope,
    seed: u64,
}

impl<'a> MaliciousRun<'a> {
    /// Sets up a run in which the first request has succeeded.
    fn new(genesis: &'a Genesis, seed: u64) -> Self {
        let first = genesis.world.message_request_needing_approval(1, "the first");
        let second = genesis.world.message_request_needing_approval(2, "the second");
        let leader = genesis.world.names[seed as usize % 3].clone();
        let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
        cluster.corrupt_leader(&leader, vec![first.clone()]);
        cluster.set_approvals(
            ["alice", "bob"].map(|approver| sign_verdict(genesis, &first, approver, Approve)).to_vec(),
            Vec::new(),
        );
        cluster.call(&leader, &first);
        cluster.run();
        assert!(done_anywhere(&cluster, 1), "the leader can lead: {:?}", cluster.honest_responses());
        Self { genesis, cluster, leader, first, second, seed }
    }

    fn valid_approvals(&self) -> Vec<Envelope> {
        ["alice", "bob"].map(|approver| sign_verdict(self.genesis, &self.second, approver, Approve)).to_vec()
    }

    /// Leads the second request, and returns the honest nodes' error codes.
    fn lead(&mut self, attack: Attack, false_approvals: Vec<Envelope>) -> Vec<Reason> {
        self.cluster.set_approvals(self.valid_approvals(), false_approvals);
        self.cluster.set_attack(Some(attack));
        self.cluster.call(&self.leader, &self.second);
        self.cluster.run();
        self.cluster
            .honest_responses()
            .iter()
            .filter_map(|reasons| reasons.refusal.as_ref().map(|refusal| refusal.reason))
            .collect()
    }

    /// The leader becomes honest again, and the approvers submit their approvals to every node.
    fn heal(&mut self) {
        self.cluster.set_attack(None);
        responses(&mut self.cluster, &self.second);
        for verdict in self.valid_approvals() {
            let names = self.genesis.world.names.clone();
            names.iter().for_each(|at| self.cluster.submit_verdict(at, &self.second, &verdict));
        }
        self.cluster.sync_verdicts(std::slice::from_ref(&self.second));
    }

    fn check(&mut self) {
        let leader = self.leader.clone();
        let both = [self.first.clone(), self.second.clone()];
        self.cluster.verify(self.genesis, &both, |name| *name != leader);
        self.cluster.verify_logs(|name| *name != leader);
        assert_no_violations(&self.cluster, self.seed);
    }
}

/// The invalid approval sets that a leader presents, each with the error that honest nodes return.
fn invalid_approvals(genesis: &Genesis, run: &MaliciousRun<'_>) -> Vec<(&'static str, Vec<Envelope>, Reason)> {
    let valid = run.valid_approvals();
    let record = &genesis.created.record;
    let alice = valid[0].clone();
    let bob = valid[1].clone();
    let by = |approver, verdict, with| genesis.world.sign_verdict(record, &run.second, (approver, verdict), with);
    let of_first = |approver| sign_verdict(genesis, &run.first, approver, Approve);
    let mut moved = bob.clone();
    moved.payload = of_first("bob").payload;
    use Reason::*;
    vec![
        ("nobody", vec![], ApprovalsRequired),
        ("one of two", vec![alice.clone()], ApprovalsRequired),
        ("one approver twice", vec![alice.clone(), alice.clone()], AlreadyApproved),
        ("one approver with both keys", vec![alice.clone(), by("alice", Approve, "alice-2")], AlreadyApproved),
        ("the requester", vec![alice.clone(), by("carol", Approve, "carol")], ApprovalInitiator),
        ("an ineligible approver", vec![alice.clone(), by("dora", Approve, "dora")], ApprovalsRequired),
        (
            "an approver's name and a stranger's key",
            vec![alice.clone(), by("bob", Approve, "mallory")],
            ApprovalSignature,
        ),
        ("an approver's name and another's key", vec![alice.clone(), by("bob", Approve, "alice")], ApprovalSignature),
        ("approvals of another request", vec![of_first("alice"), of_first("bob")], ApprovalMismatch),
        ("a signature under another text", vec![alice.clone(), moved], ApprovalSignature),
        ("a rejection for an approval", vec![alice.clone(), by("bob", Reject, "bob")], Rejected),
        ("them in another order", vec![bob, alice], AlreadyApproved),
    ]
}

#[test]
fn s_2_2_13_leader_that_forges_replays_or_withholds_approvals_gets_no_signature() {
    for genesis in [&*TWO_OF_THREE, &*WITNESSED] {
        for seed in seeds(2) {
            for nth in 0..invalid_approvals(genesis, &MaliciousRun::new(genesis, seed)).len() {
                let mut run = MaliciousRun::new(genesis, seed);
                let (what, false_approvals, expected) = invalid_approvals(genesis, &run).swap_remove(nth);
                let mut attacks = vec![Attack::WrongApprovalsToMembers];
                attacks.extend(genesis.world.limit.is_some().then_some(Attack::WrongApprovalsToVoters));
                let attack = attacks[seed as usize % attacks.len()];
                let reasons = run.lead(attack, false_approvals);
                assert!(reasons.contains(&expected), "{attack:?} {what}, SIM_SEED={seed}: {reasons:?}");
                assert!(!done_anywhere(&run.cluster, 2), "{attack:?} {what}, SIM_SEED={seed}");
                run.check();
                run.heal();
                assert!(done_anywhere(&run.cluster, 2), "{attack:?} {what}, SIM_SEED={seed}");
                run.check();
            }
        }
    }
}

#[test]
fn s_2_2_13_leader_with_valid_approvals_signs_only_with_nodes_unaware_of_a_rejection() {
    for seed in seeds(6) {
        let genesis = &*TWO_OF_THREE;
        let mut run = MaliciousRun::new(genesis, seed);
        let honest: Vec<_> = genesis.world.names.iter().filter(|n| **n != run.leader).cloned().collect();
        // The request is pending at every node. One honest node receives the rejection and gossips it.
        run.cluster.call(&honest[0], &run.second);
        run.cluster.run();
        run.cluster.submit_verdict(&honest[0], &run.second, &sign_verdict(genesis, &run.second, "bob", Reject));
        run.cluster.run();
        let reasons = run.lead(Attack::None, Vec::new());
        assert_eq!(reasons, [Reason::Rejected], "SIM_SEED={seed}");
        run.check();
        // It stays rejected at every node, whatever the approvers sign afterwards.
        run.heal();
        assert!(!done_anywhere(&run.cluster, 2), "SIM_SEED={seed}");
        assert!(
            responses(&mut run.cluster, &run.second).iter().all(|a| *a == Some(Reason::Rejected)),
            "SIM_SEED={seed}"
        );
        run.check();
    }
}

#[test]
fn node_that_withholds_approvals_cannot_block_requests_to_other_nodes() {
    for seed in seeds(6) {
        let genesis = &*TWO_OF_THREE;
        let mut run = MaliciousRun::new(genesis, seed);
        let honest: Vec<_> = genesis.world.names.iter().filter(|n| **n != run.leader).cloned().collect();
        run.cluster.call(&honest[0], &run.second);
        run.cluster.run();
        let submit = |run: &mut MaliciousRun<'_>, at: &NodeName| {
            run.valid_approvals().iter().for_each(|valid| run.cluster.submit_verdict(at, &run.second, valid));
            run.cluster.run();
        };
        let leader = run.leader.clone();
        submit(&mut run, &leader);
        assert!(!done_anywhere(&run.cluster, 2), "SIM_SEED={seed}");
        // The owner signs with the other honest node, without the client.
        submit(&mut run, &honest[1]);
        assert!(done_anywhere(&run.cluster, 2), "SIM_SEED={seed}");
        run.check();
    }
}

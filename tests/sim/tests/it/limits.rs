//! A velocity limit with concurrent leaders, under faults. No unit is certified twice within a horizon (I4), no window
//! exceeds the limit (I5), and unused budget stays available. `SIM_SEED=n` replays one schedule, and `SIM_RUNS=n` runs
//! n schedules.

use crate::seeds;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tally_domain::dsse::Envelope;
use tally_domain::reservation::horizon_ms;
use tally_domain::{NodeName, Reason, Scheme};
use tally_sim::world::Limit;
use tally_sim::{Behaviour, Cluster, Faults, Genesis, World};

pub const LIMIT: Limit = Limit { max: 60, window_ms: 60_000 };

/// Three signers: a quorum is all of them.
static PLAIN: LazyLock<Genesis> = LazyLock::new(|| genesis(3, 0, 2));
/// Three signers and two witnesses. A quorum is four of five, which tolerates one malicious and one restored node.
static WITNESSED: LazyLock<Genesis> = LazyLock::new(|| genesis(3, 2, 2));

fn genesis(signers: u8, witnesses: u8, t: u32) -> Genesis {
    Genesis::from_world(World::new(signers, witnesses, Some(LIMIT)), Scheme::Ed25519, t, 7)
}

/// The faulty nodes in a run.
#[derive(Clone, Copy, PartialEq)]
pub enum Faulty {
    Nobody,
    /// A signer votes for everything and remembers nothing of it, and a witness is restored from an older copy of its
    /// disk, again and again: one bad and one restored voter, which is what four votes of five withstand.
    SignerAndWitness,
}

struct Run<'a> {
    genesis: &'a Genesis,
    cluster: Cluster,
    faulty: Faulty,
    seed: u64,
}

impl Run<'_> {
    fn honest(&self) -> impl Fn(&NodeName) -> bool + use<> {
        let names = match self.faulty {
            Faulty::Nobody => Vec::new(),
            Faulty::SignerAndWitness => [1, 4].map(|i| self.genesis.world.names[i].clone()).to_vec(),
        };
        move |name| !names.contains(name)
    }

    fn check(&mut self, requests: &[Envelope]) {
        let honest = self.honest();
        self.cluster.verify(self.genesis, requests, honest);
        let violations = &self.cluster.history.violations;
        assert!(
            violations.is_empty(),
            "SIM_SEED={}:\n{}\n{:#?}",
            self.seed,
            violations.join("\n"),
            self.cluster.history.failures
        );
    }

    /// Sends each request to one or more signers, under faults.
    fn send_requests(&mut self, requests: &[Envelope], rng: &mut StdRng) {
        for request in requests {
            for _ in 0..rng.random_range(1..3) {
                let leader = self.genesis.world.names[rng.random_range(0..self.genesis.world.signers)].clone();
                self.cluster.call(&leader, request);
            }
        }
        self.cluster.run();
    }
}

/// How many requests are done.
fn count_completed(cluster: &mut Cluster, requests: &[Envelope], at: &NodeName) -> usize {
    let calls: Vec<_> = requests.iter().map(|request| cluster.call(at, request)).collect();
    cluster.run();
    let responses = calls.iter().map(|call| cluster.response(*call));
    responses.filter(|response| matches!(response, Some(Ok(_)))).count()
}

pub fn run_schedule(genesis: &Genesis, faulty: Faulty, seed: u64, counts: &mut BTreeMap<&'static str, u64>) {
    let mut rng = StdRng::seed_from_u64(seed ^ 0x11a1);
    let mut run = Run { genesis, cluster: crate::cluster_of(genesis, seed, Faults::random(&mut rng)), faulty, seed };
    let last = genesis.world.names.last().unwrap();
    let copy = run.cluster.copy_disk(last);
    if faulty == Faulty::SignerAndWitness {
        run.cluster.corrupt(&genesis.world.names[1]);
        run.cluster.misbehave(Behaviour::VoteForAll);
    }
    let requests: Vec<_> =
        (1..=9).map(|id| genesis.world.message_request(id, &"x".repeat(rng.random_range(6..20)))).collect();
    for some in requests.chunks(3) {
        run.send_requests(some, &mut rng);
        run.check(&requests);
        if faulty == Faulty::SignerAndWitness {
            run.cluster.restore(last, copy.clone());
        }
    }
    run.cluster.settle(&requests, None);
    run.check(&requests);
    let first = &genesis.world.names[0];
    let before = count_completed(&mut run.cluster, &requests, first);
    // One horizon later, the limit bucket has budget again for the requests that did not fit.
    run.cluster.skip_to(run.cluster.now().plus(horizon_ms(LIMIT.window_ms)));
    run.cluster.settle(&requests, None);
    run.check(&requests);
    let after = count_completed(&mut run.cluster, &requests, first);
    let honest = run.honest();
    run.cluster.verify_logs(honest);
    run.check(&requests);
    assert!(before < requests.len(), "SIM_SEED={seed}: the limit was never reached");
    assert!(after > before, "SIM_SEED={seed}: {before} done before, {after} after");
    for (what, n) in &run.cluster.history.counts {
        *counts.entry(what).or_default() += n;
    }
}

pub fn run_schedules(genesis: &Genesis, faulty: Faulty, runs: u64) {
    let mut counts = BTreeMap::new();
    for seed in seeds(runs) {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let mut of_run = BTreeMap::new();
            run_schedule(genesis, faulty, seed, &mut of_run);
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
    let seen = |what| counts.get(what).copied().unwrap_or(0);
    assert!(seen("limited release") > runs && seen("collision") > 0 && seen("vote request") > runs);
}

#[test]
fn i4_i5_three_leaders_share_a_limit_among_three_signers() {
    run_schedules(&PLAIN, Faulty::Nobody, 16);
}

#[test]
fn i4_i5_three_leaders_share_a_limit_with_two_witnesses() {
    run_schedules(&WITNESSED, Faulty::Nobody, 16);
}

#[test]
fn i4_i5_limit_holds_with_a_malicious_signer_and_a_witness_that_loses_state() {
    run_schedules(&WITNESSED, Faulty::SignerAndWitness, 24);
}

/// The limit still works with one of five voters unreachable. With two it does not, and the error says so.
#[test]
fn quorum_tolerates_one_unreachable_witness_but_not_two() {
    let genesis = &WITNESSED;
    let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
    let names = &genesis.world.names;
    let requests = [1, 2].map(|id| genesis.world.message_request(id, "nine byte"));
    let submit = |cluster: &mut Cluster, request: usize| {
        let call = cluster.call(&names[0], &requests[request]);
        cluster.run();
        cluster.response(call).cloned().unwrap()
    };
    cluster.crash(&names[4]);
    assert!(submit(&mut cluster, 0).is_ok());
    cluster.crash(&names[3]);
    assert_eq!(submit(&mut cluster, 1).map_err(|refusal| refusal.reason), Err(Reason::Voters));
    cluster.verify(genesis, &requests, |_| true);
    assert!(cluster.history.violations.is_empty());
    cluster.heal(None);
    assert!(submit(&mut cluster, 1).is_ok(), "the same request goes through once they are back");
}

//! One member is malicious. No invariant breaks, no honest member is blamed, and the malicious one is identified where
//! possible.

use crate::{ECDSA, LEGACY_ECDSA, TAPROOT, THREE_OF_FIVE, TWO_OF_THREE};
use tally_domain::dsse::Envelope;
use tally_domain::{Attempt, NodeName, Reason, RequestId, Scheme, Tenant};
use tally_sim::byzantine::Stage;
use tally_sim::{Behaviour, Cluster, Faults, Genesis, Part};

/// The conclusion that honest members can draw afterwards.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Blame {
    /// The malicious member is identified.
    Named,
    /// The malicious member is identified and banned.
    Banned,
    /// The malicious member is unresponsive, which could be a network fault.
    Missing,
    /// Members disagree, and any of them could be the cause.
    Nobody,
}
use Blame::*;

const STAGES: [Stage; 4] = [Stage::Hello, Stage::Offline, Stage::Vote, Stage::Combine];

const BEHAVIOURS: [(Behaviour, Blame, &str); 21] = [
    (Behaviour::EquivocateHello, Nobody, "Mismatch"),
    (Behaviour::WrongSessionParams, Nobody, "Mismatch"),
    (Behaviour::FlipEcho, Nobody, "Mismatch"),
    (Behaviour::Malformed, Named, "malformed message"),
    (Behaviour::Oversized, Named, "Oversized"),
    (Behaviour::FlipProtocol, Named, "Malformed"),
    (Behaviour::HelloForVote, Named, "message of an earlier stage"),
    (Behaviour::PartialForHello, Missing, "Silent"),
    (Behaviour::Twice, Named, ""),
    (Behaviour::Flood, Named, "too many messages for later stages"),
    (Behaviour::Replay, Named, "OtherSession"),
    (Behaviour::VoteDigest, Named, "the vote differs from this node's vote"),
    (Behaviour::VoteAttempt, Named, "the vote differs from this node's vote"),
    (Behaviour::VoteSigners, Named, "the vote differs from this node's vote"),
    (Behaviour::VoteBundle, Named, "the vote differs from this node's vote"),
    (Behaviour::VoteNonce, Nobody, "Mismatch"),
    (Behaviour::VoteOfOtherMember, Named, "not signed by its sender"),
    (Behaviour::VoteForgedBoot, Named, "signature does not verify"),
    (Behaviour::VoteOtherType, Named, "signature does not verify"),
    (Behaviour::FlipPartial, Banned, "Partial"),
    (Behaviour::ReplayedPartial, Nobody, "Mismatch"),
];

struct Run<'a> {
    genesis: &'a Genesis,
    cluster: Cluster,
    behaviour: Behaviour,
    malicious: NodeName,
    requests: Vec<Envelope>,
    label: String,
}

impl<'a> Run<'a> {
    /// The first request succeeds, so that the malicious member can record honest messages. It misbehaves on the
    /// second.
    fn new(genesis: &'a Genesis, behaviour: Behaviour, seed: u64) -> Self {
        let malicious = genesis.world.names[1 + usize::try_from(seed).unwrap() % 2].clone();
        let requests: Vec<_> = (1..=2)
            .map(|id| match genesis.created.record.scheme {
                Scheme::Ed25519 | Scheme::Taproot => genesis.world.message_request(id, "text"),
                Scheme::EcdsaSecp256k1 => genesis.world.payout(id, 0),
            })
            .collect();
        let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
        cluster.corrupt(&malicious);
        let label = format!("{behaviour:?} of {malicious}, seed {seed}");
        for (request, behaviour) in requests.iter().zip([Behaviour::Watch, behaviour]) {
            cluster.misbehave(behaviour);
            let leader = if seed % 5 == 4 { &malicious } else { &genesis.world.names[0] };
            cluster.call(leader, request);
            cluster.run();
        }
        Self { genesis, cluster, behaviour, malicious, requests, label }
    }

    fn honest(&self) -> impl Fn(&NodeName) -> bool + use<> {
        let malicious = self.malicious.clone();
        move |name| *name != malicious
    }

    /// Checks the invariants, who is blamed, and that the cluster recovers once the misbehaviour stops.
    fn assert_outcome(mut self, blame: Blame, expected_text: &str) {
        let honest = self.honest();
        let requests = self.requests.clone();
        self.cluster.verify(self.genesis, &requests, &honest);
        self.cluster.verify_logs(&honest);
        let failures: Vec<_> = self.cluster.history.failures.iter().filter(|f| honest(&f.node)).cloned().collect();
        // A duplicate message may arrive after the session has ended.
        let harmless = self.behaviour == Behaviour::Twice && failures.is_empty();
        assert!(harmless || !failures.is_empty(), "{}: nobody noticed", self.label);
        for failure in &failures {
            assert!(failure.culprits.iter().all(|c| *c == self.malicious), "{}: {failure:?}", self.label);
        }
        let named = failures.iter().any(|f| !f.culprits.is_empty());
        assert_eq!(named, matches!(blame, Named | Banned) && !harmless, "{}: {failures:#?}", self.label);
        let missed = failures.iter().any(|f| f.missing.contains(&self.malicious));
        assert!(missed || blame != Missing, "{}: {failures:#?}", self.label);
        // The malicious node's inner, correct state machine may be the first to see that the handshakes differ. The
        // others then see only its abort.
        let aborted = self.behaviour == Behaviour::EquivocateHello
            && failures.iter().all(|f| f.error.contains("PeerAborted") && f.error.contains("SESSION_ABORTED"));
        let has_text = aborted || failures.iter().any(|f| f.error.contains(expected_text));
        assert!(harmless || has_text, "{}: {failures:#?}", self.label);
        let banned = self.genesis.world.names.iter().any(|n| honest(n) && self.cluster.journal(n).bans().count() > 0);
        assert_eq!(banned, blame == Banned, "{}: {failures:#?}", self.label);

        self.cluster.misbehave(Behaviour::Watch);
        self.cluster.settle(&requests, None);
        self.cluster.verify(self.genesis, &requests, &honest);
        self.cluster.verify_logs(&honest);
        let violations = &self.cluster.history.violations;
        assert!(violations.is_empty(), "{}:\n{}", self.label, violations.join("\n"));
    }
}

/// The number of seeds for each behaviour. With five, the malicious node leads in one. `SIM_RUNS=n` runs more.
fn runs(usual: u64) -> u64 {
    std::env::var("SIM_RUNS").map_or(usual, |text| text.parse().expect("a number"))
}

fn behaviours() -> Vec<(Behaviour, Blame, &'static str)> {
    let mut all = BEHAVIOURS.to_vec();
    for stage in STAGES {
        all.push((Behaviour::SilentAt(stage), Missing, "Silent"));
        all.push((Behaviour::AbortAt(stage), Nobody, "PeerAborted"));
        all.push((Behaviour::InvalidAbortAt(stage), Named, "PeerAborted"));
    }
    all
}

#[test]
fn malicious_signer_of_two_breaks_no_invariant_and_is_identified_where_possible() {
    for (behaviour, blame, expected_text) in behaviours() {
        for seed in 0..runs(5) {
            Run::new(&TWO_OF_THREE, behaviour, seed).assert_outcome(blame, expected_text);
        }
    }
}

#[test]
fn malicious_signer_of_three_breaks_no_invariant_and_is_identified_where_possible() {
    for (behaviour, blame, expected_text) in behaviours() {
        // The malicious node leads with the last seed.
        for seed in 3..3 + runs(2) {
            Run::new(&THREE_OF_FIVE, behaviour, seed).assert_outcome(blame, expected_text);
        }
    }
}

#[test]
fn malicious_ecdsa_signer_breaks_no_invariant_and_is_identified_where_possible() {
    // Every run sets up pairings, so this leaves out the behaviours that never reach the engine.
    let reaches_engine = |behaviour: &Behaviour| !format!("{behaviour:?}").contains("Vote");
    let of_ecdsa = |(behaviour, blame, expected_text)| match behaviour {
        Behaviour::FlipProtocol => (behaviour, Banned, "Ecdsa(Extension)"),
        Behaviour::ReplayedPartial => (behaviour, Named, "OtherSession"),
        _ => (behaviour, blame, expected_text),
    };
    for (behaviour, blame, expected_text) in BEHAVIOURS.into_iter().filter(|(b, ..)| reaches_engine(b)).map(of_ecdsa) {
        Run::new(&ECDSA, behaviour, 0).assert_outcome(blame, expected_text);
    }
}

#[test]
fn malicious_ecdsa_signer_of_three_is_banned_for_a_product_and_not_identified_by_its_partial() {
    let genesis = Genesis::new(Scheme::EcdsaSecp256k1, 3, 4, 2);
    Run::new(&genesis, Behaviour::Corrupt(Part::Product), 0).assert_outcome(Banned, "Ecdsa(Multiplication)");
    Run::new(&genesis, Behaviour::FlipPartial, 0).assert_outcome(Nobody, "Signature");
}

#[test]
fn malicious_legacy_ecdsa_signer_breaks_no_invariant_and_is_identified_where_possible() {
    // A flipped bit in an OT message is a failed check, not a parse error. A bad partial signature cannot be attributed
    // to a signer.
    let of_ecdsa = |(behaviour, blame, expected_text)| match behaviour {
        Behaviour::FlipPartial => (behaviour, Nobody, "Signature"),
        Behaviour::FlipProtocol => (behaviour, Banned, "Malicious"),
        _ => (behaviour, blame, expected_text),
    };
    for (behaviour, blame, expected_text) in behaviours().into_iter().map(of_ecdsa) {
        Run::new(&LEGACY_ECDSA, behaviour, 0).assert_outcome(blame, expected_text);
    }
}

#[test]
fn malicious_taproot_signer_breaks_no_invariant_and_is_identified_where_possible() {
    for (behaviour, blame, expected_text) in behaviours() {
        Run::new(&TAPROOT, behaviour, 0).assert_outcome(blame, expected_text);
    }
}

/// Runs a malicious member in eight concurrent sessions, each of which could leak one bit of a long-lived secret of
/// the legacy engine. Returns the number of sessions that a ban ended, and the violations.
fn attack_concurrent_sessions(seed: u64, lax_bans: bool) -> (usize, Vec<String>) {
    let genesis = &*LEGACY_ECDSA;
    let [first, malicious, third] = genesis.world.names.as_slice() else { panic!("three nodes") };
    let mut cluster = Cluster::new(genesis, seed, Faults { lax_bans, ..Faults::NONE });
    // Take the third node down, so that the malicious one is in every signer set.
    cluster.heal(Some(third));
    cluster.corrupt(malicious);
    cluster.misbehave(Behaviour::FlipProtocol);
    for id in 1..=8 {
        cluster.call(first, &genesis.world.payout(id, 0));
    }
    cluster.run();
    assert!(cluster.journal(first).bans().eq([malicious]), "seed {seed}");
    let ended = cluster.history.failures.iter().filter(|f| f.error.starts_with("Banned")).count();
    (ended, cluster.history.violations.clone())
}

#[test]
fn s_3_15_ban_aborts_every_open_session_and_disabling_that_is_detected() {
    let mut ended = 0;
    let mut found = 0;
    for seed in 0..runs(5) {
        let (sessions, violations) = attack_concurrent_sessions(seed, false);
        assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
        ended += sessions;
        let (_, violations) = attack_concurrent_sessions(seed, true);
        found += violations.iter().filter(|label| label.starts_with("S-3.15")).count();
    }
    assert!(ended > 0 && found > 0, "{ended} sessions were ended, {found} faults found");
}

/// G4: only a promise to abandon an attempt ends it, whatever a leader says.
#[test]
fn leader_that_retries_without_an_abandonment_gets_no_second_partial() {
    let genesis = &*TWO_OF_THREE;
    let [malicious, second, third] = genesis.world.names.as_slice() else { panic!("three nodes") };
    let mut hung = 0;
    for seed in 0..200 {
        let mut cluster = Cluster::new(genesis, seed, Faults { drop: 0.3, drop_partial: 1.0, ..Faults::NONE });
        let requests = [genesis.world.message_request(1, "once")];
        cluster.heal(Some(malicious));
        cluster.call(second, &requests[0]);
        cluster.run();
        let key = (Tenant::parse("acme").unwrap(), RequestId([1; 16]));
        let hangs = |name| {
            let journal = cluster.journal(name);
            journal.released(&key, Attempt(1)).is_some() && journal.results().all(|(request, _)| *request != key)
        };
        if ![second, third].into_iter().all(hangs) {
            continue;
        }
        hung += 1;
        cluster.set_faults(Faults::NONE);
        cluster.heal(None);
        cluster.corrupt(malicious);
        cluster.misbehave(Behaviour::RestartWithoutAbandoning);
        let call = cluster.call(malicious, &requests[0]);
        cluster.run();
        let refusal = cluster.response(call).unwrap().as_ref().unwrap_err();
        assert_eq!(refusal.reason, Reason::SessionAborted, "seed {seed}");
        cluster.misbehave(Behaviour::Watch);
        cluster.settle(&requests, None);
        cluster.verify(genesis, &requests, |name| name != malicious);
        cluster.verify_logs(|name| name != malicious);
        let violations = &cluster.history.violations;
        assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
    }
    assert!(hung > 0, "no attempt stalled between releasing its partials and storing a result");
}

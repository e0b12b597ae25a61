//! Offline verification of policy bundles: activations need a quorum, decisions use the active bundle, and nodes vote
//! by the rules.

use crate::support::resumed::verify_partial;
use crate::support::world::*;
use prost::Message as _;
use tally_audit::event::{BundleEvent, Event, EventBody};
use tally_audit_verify::verify::{
    BundleFacts, BundleProblem, Bundles, ExportedLog, Problem, TrustedInputs, WarningKind,
};
use tally_domain::activation::rounds::VoteKind;
use tally_domain::activation::{BundleCertificate, BundleName, BundleVeto, BundleVote};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Digest, Edition, UnixMillis};

const DAY_MS: u64 = 86_400_000;

/// A dummy bundle envelope. This crate does not parse its contents.
fn envelope(n: u8) -> Vec<u8> {
    Envelope { payload: vec![n], payload_type: "bundle".into(), signatures: Vec::new() }.encode_to_vec()
}

fn name(n: u8) -> BundleName {
    let envelope = Envelope::decode(envelope(n).as_slice()).unwrap();
    BundleName { version: n.into(), digest: content_digest(&envelope) }
}

fn facts(w: &World, n: u8, restrictive: bool) -> BundleFacts {
    BundleFacts {
        name: name(n),
        edition: Edition::Three,
        roster: w.roster.clone(),
        time_lock_ms: DAY_MS,
        restrictive,
        validity: None,
        files_digest: None,
    }
}

fn signed_bundles(w: &World) -> Bundles {
    Bundles::from_pinned(name(1).digest, [facts(w, 1, true), facts(w, 2, true), facts(w, 3, false)])
}

fn vote(w: &World, i: usize, previous: u8, n: u8) -> SignedMessage {
    let (key, cert) = &w.boots[i];
    BundleVote {
        round: 0,
        cluster: w.roster.cluster.clone(),
        previous: name(previous).digest,
        bundle: name(n),
        excluded: [].into(),
    }
    .sign(key, cert)
}

fn veto(w: &World, i: usize, n: u8) -> SignedMessage {
    let (key, cert) = &w.boots[i];
    let cluster = w.roster.cluster.clone();
    let intent = Digest::of(b"intent");
    BundleVeto { cluster, bundle: name(n), intent, time: UnixMillis(1) }.sign(key, cert)
}

fn certificate(w: &World, voters: &[usize], previous: u8, n: u8) -> BundleCertificate {
    BundleCertificate { votes: voters.iter().map(|i| vote(w, *i, previous, n)).collect() }
}

fn initial_events(w: &World, i: usize) -> Vec<EventBody> {
    let boot = EventBody::Boot {
        boot_cert: w.boots[i].1.clone(),
        bundle: name(1).digest,
        version: "0.1.0".into(),
        machine: None,
    };
    vec![boot, EventBody::Bundle(BundleEvent::Pinned { envelope: envelope(1) })]
}

fn seen(n: u8, restrictive: bool) -> EventBody {
    EventBody::Bundle(BundleEvent::Seen { envelope: envelope(n), restrictive })
}

fn voted(w: &World, i: usize, previous: u8, n: u8) -> EventBody {
    EventBody::Bundle(BundleEvent::Voted { message: vote(w, i, previous, n) })
}

fn activated(w: &World, voters: &[usize], previous: u8, n: u8) -> EventBody {
    EventBody::Bundle(BundleEvent::Activated { certificate: certificate(w, voters, previous, n), envelope: Vec::new() })
}

/// Returns the faults of a log that has these events after its initial entries.
fn problems(w: &World, i: usize, more: Vec<EventBody>) -> Vec<BundleProblem> {
    problems_of(w, &[(i, more)])
}

fn problems_of(w: &World, logs: &[(usize, Vec<EventBody>)]) -> Vec<BundleProblem> {
    let logs: Vec<ExportedLog> =
        logs.iter().map(|(i, more)| log(w, *i, [initial_events(w, *i), more.clone()].concat())).collect();
    let findings = match verify_partial(TrustedInputs::from(&w.roster).with_bundles(&signed_bundles(w)), &logs) {
        Ok(_) => return Vec::new(),
        Err(findings) => findings,
    };
    let bundle = |problem: Problem| match problem {
        Problem::Bundle(problem) => problem,
        other => panic!("{other}"),
    };
    findings.into_iter().map(|f| bundle(f.problem)).collect()
}

fn log(w: &World, i: usize, bodies: Vec<EventBody>) -> ExportedLog {
    w.export(i, bodies)
}

fn refused_under(bundle: u8) -> EventBody {
    use tally_audit::event::Verdict;
    EventBody::Decided {
        tenant: tenant(),
        request_id: request(1),
        intent_digest: Digest::of(b"nobody asked"),
        verdict: Verdict::Refused { reason: "POLICY_DENIED".into(), rule: String::new(), condition: String::new() },
        bundle: name(bundle).digest,
        summary: String::new(),
        limits: Vec::new(),
    }
}

#[test]
fn unanimous_bundle_chain_verifies_and_decisions_follow_it() {
    let w = World::new();
    let good =
        vec![refused_under(1), seen(2, true), voted(&w, 0, 1, 2), activated(&w, &[0, 1, 2], 1, 2), refused_under(2)];
    assert_eq!(problems(&w, 0, good.clone()), []);
    let late = [good, vec![refused_under(1)]].concat();
    let bundle = name(1).digest;
    let active = name(2).digest;
    assert_eq!(problems(&w, 0, late), [BundleProblem::DecidedUnderInactive { request: request(1), bundle, active }]);
    let early = vec![refused_under(2)];
    assert!(matches!(problems(&w, 0, early)[..], [BundleProblem::DecidedUnderInactive { .. }]));
}

#[test]
fn s_2_3_an_activation_needs_a_quorum_signatures_and_the_bundle_before_it() {
    let w = World::new();
    // In a plain 2-of-3 cluster, the quorum is all three nodes.
    let few = problems(&w, 0, vec![activated(&w, &[0, 1], 1, 2)]);
    assert!(matches!(few[..], [BundleProblem::NoQuorum(_)]), "{few:?}");
    let unsigned = problems(&w, 0, vec![activated(&w, &[0, 1, 2], 1, 4)]);
    assert_eq!(unsigned, [BundleProblem::NotSigned { digest: name(4).digest }]);
    let broken = problems(&w, 0, vec![activated(&w, &[0, 1, 2], 2, 3)]);
    assert_eq!(broken, [BundleProblem::BrokenChain { bundle: name(3), active: name(1).digest }]);
    let back = vec![activated(&w, &[0, 1, 2], 1, 3), activated(&w, &[0, 1, 2], 3, 2)];
    assert_eq!(problems(&w, 0, back), [BundleProblem::Rollback { bundle: name(2), previous_version: 3 }]);
}

#[test]
fn s_2_4_a_start_under_another_bundle_is_found() {
    let w = World::new();
    let (EventBody::Boot { boot_cert, version, .. }, ..) = w.second_boot(0) else { panic!("a boot") };
    let again = |bundle: u8| EventBody::Boot {
        boot_cert: boot_cert.clone(),
        bundle: name(bundle).digest,
        version: version.clone(),
        machine: None,
    };
    let up = vec![activated(&w, &[0, 1, 2], 1, 2)];
    let bodies = |last| [initial_events(&w, 0), up.clone(), vec![last]].concat();
    let check = |last| {
        let log = w.export(0, bodies(last));
        verify_partial(TrustedInputs::from(&w.roster).with_bundles(&signed_bundles(&w)), &[log])
            .map(drop)
            .map_err(|f| f[0].problem.clone())
    };
    assert_eq!(check(again(2)), Ok(()));
    let before = name(2).digest;
    let now = name(1).digest;
    assert_eq!(check(again(1)), Err(Problem::Bundle(BundleProblem::ChangedAtStart { at_stop: before, at_start: now })));
}

#[test]
fn bundle_votes_are_cast_once_by_the_node_itself_and_never_for_a_vetoed_bundle() {
    let w = World::new();
    let foreign = problems(&w, 0, vec![voted(&w, 1, 1, 2)]);
    assert_eq!(foreign, [BundleProblem::ForeignVote { voter: node_name(1) }]);
    let vetoed = vec![EventBody::Bundle(BundleEvent::Vetoed { message: veto(&w, 1, 3) }), voted(&w, 0, 1, 3)];
    assert_eq!(problems(&w, 0, vetoed), [BundleProblem::VotedVetoed { bundle: name(3) }]);
    let own = vec![EventBody::Bundle(BundleEvent::Vetoed { message: veto(&w, 0, 3) })];
    assert_eq!(problems(&w, 0, own), [BundleProblem::VetoNotPermitted]);
    let twice = vec![voted(&w, 0, 1, 2), voted(&w, 0, 1, 3)];
    let two = BundleProblem::TwoVotes { voter: node_name(0), previous: name(1).digest };
    assert_eq!(problems(&w, 0, twice), std::slice::from_ref(&two));
    // A double vote is also found across logs, between a certificate and the voter's own entry.
    let split = [(0, vec![voted(&w, 0, 1, 3)]), (1, vec![activated(&w, &[0, 1, 2], 1, 2)])];
    assert_eq!(problems_of(&w, &split), [two]);
    let apart = [(0, vec![activated(&w, &[0, 1, 2], 1, 2)]), (1, vec![activated(&w, &[0, 1, 2], 1, 3)])];
    let found = problems_of(&w, &apart);
    let expected = BundleProblem::TwoActive { previous: name(1).digest, other: node_name(0) };
    assert!(found.contains(&expected), "{found:?}");
}

#[test]
fn permissive_change_logged_as_restrictive_and_early_vote_are_reported() {
    let w = World::new();
    let misclassified = problems(&w, 0, vec![seen(3, true)]);
    assert_eq!(misclassified, [BundleProblem::FalselyRestrictive { bundle: name(3) }]);
    let early = log(&w, 0, [initial_events(&w, 0), vec![seen(3, false), voted(&w, 0, 1, 3)]].concat());
    let reports = verify_partial(TrustedInputs::from(&w.roster).with_bundles(&signed_bundles(&w)), &[early]).unwrap();
    assert!(reports[0].warnings.iter().any(|warning| warning.kind == WarningKind::VotedEarly { version: 3 }));
    let other = [
        EventBody::Boot {
            boot_cert: w.boots[0].1.clone(),
            bundle: name(2).digest,
            version: "0.1.0".into(),
            machine: None,
        },
        EventBody::Bundle(BundleEvent::Pinned { envelope: envelope(2) }),
    ];
    let findings =
        verify_partial(TrustedInputs::from(&w.roster).with_bundles(&signed_bundles(&w)), &[log(&w, 0, other.to_vec())])
            .unwrap_err();
    let expected = BundleProblem::NotPinned { pinned: name(1).digest, found: name(2).digest };
    assert_eq!(findings[0].problem, Problem::Bundle(expected));
    let entry = Event {
        node: node_name(0),
        incarnation: tally_domain::Incarnation(1),
        time: UnixMillis(1),
        body: other[1].clone(),
    };
    assert_eq!(Event::from_entry(&entry.to_entry()).unwrap(), entry);
}

#[test]
fn a_renewal_gets_no_vote_before_its_start_or_while_a_change_is_pending() {
    let w = World::new();
    // Version 2 renews version 1, and version 3 changes it.
    let verify = |start: u64, before_vote: Vec<EventBody>| {
        let all = [(1, 0, b"same"), (2, start, b"same"), (3, 0, b"edit")].map(|(n, start, files)| BundleFacts {
            validity: Some(UnixMillis(start)..UnixMillis(30 * DAY_MS)),
            files_digest: Some(Digest::of(files)),
            ..facts(&w, n, n < 3)
        });
        let events = [initial_events(&w, 0), vec![seen(2, true)], before_vote, vec![voted(&w, 0, 1, 2)]].concat();
        let bundles = Bundles::from_pinned(name(1).digest, all);
        let reports = verify_partial(TrustedInputs::from(&w.roster).with_bundles(&bundles), &[log(&w, 0, events)]);
        reports.map(|reports| reports[0].warnings.iter().map(|warning| warning.kind.clone()).collect::<Vec<_>>())
    };
    assert_eq!(verify(0, vec![]).unwrap(), []);
    let early = Problem::Bundle(BundleProblem::VotedBeforeStart { bundle: name(2) });
    assert_eq!(verify(DAY_MS, vec![]).unwrap_err()[0].problem, early);
    assert_eq!(
        verify(0, vec![seen(3, false)]).unwrap(),
        [WarningKind::RenewalDisplacedChange { version: 2, pending: 3 }]
    );
    let vetoed = EventBody::Bundle(BundleEvent::Vetoed { message: veto(&w, 1, 3) });
    assert_eq!(verify(0, vec![seen(3, false), vetoed]).unwrap(), []);
}

#[test]
fn a_state_is_outdated_once_a_bundle_that_it_lacked_is_known() {
    use crate::support::resumed::{open, run};
    let w = World::new();
    let storage = tally_audit_verify::verify::MemoryStorage::default();
    let logs = [w.export(0, [initial_events(&w, 0), vec![seen(3, false)]].concat())];
    assert!(tally_audit_verify::verify::EntryHead::of(&logs[0].entries[2]).is_bundle_event);
    let chains = [1, 2, 3].map(|last| Bundles::from_pinned(name(1).digest, (1..=last).map(|n| facts(&w, n, true))));
    let [one, two, three] = chains.each_ref().map(|chain| TrustedInputs::from(&w.roster).with_bundles(chain));
    run(&one, &storage, &logs, usize::MAX);
    assert!(!open(&two, &storage, &logs).is_outdated());
    assert!(open(&three, &storage, &logs).is_outdated());
    assert!(open(&one, &storage, &[]).is_outdated(), "a log is missing");
}

fn in_round(w: &World, round: u64, n: u8) -> BundleVote {
    BundleVote {
        cluster: w.roster.cluster.clone(),
        previous: name(1).digest,
        bundle: name(n),
        excluded: [].into(),
        round,
    }
}

fn proof(w: &World, kind: VoteKind, round: u64, n: u8) -> Vec<SignedMessage> {
    w.boots.iter().map(|(key, cert)| in_round(w, round, n).sign_ready(kind, key, cert)).collect()
}

fn ready(w: &World, round: u64, n: u8, shown: Vec<SignedMessage>) -> EventBody {
    EventBody::Bundle(BundleEvent::Ready { message: proof(w, VoteKind::Repeatable, round, n).remove(0), proof: shown })
}

fn voted_in_round(w: &World, round: u64, n: u8, proof: Vec<SignedMessage>) -> EventBody {
    let (key, cert) = &w.boots[0];
    EventBody::Bundle(BundleEvent::VotedInRound { message: in_round(w, round, n).sign(key, cert), proof })
}

#[test]
fn the_rules_of_the_voting_rounds_are_replayed() {
    let w = World::new();
    let of = |round, n| proof(&w, VoteKind::Repeatable, round, n);
    let vote = |round, n| voted_in_round(&w, round, n, of(round, n));
    let vetoed = || EventBody::Bundle(BundleEvent::Vetoed { message: veto(&w, 1, 3) });
    assert_eq!(
        problems(&w, 0, vec![ready(&w, 1, 2, vec![]), vote(1, 2), vetoed(), ready(&w, 3, 3, of(2, 3)), vote(3, 3)]),
        []
    );
    assert_eq!(
        problems(&w, 0, vec![vetoed(), ready(&w, 1, 3, vec![])]),
        [BundleProblem::VotedVetoed { bundle: name(3) }]
    );
    for broken in [
        vec![voted_in_round(&w, 1, 3, of(1, 3)[..2].to_vec())],
        vec![voted_in_round(&w, 2, 3, of(1, 3))],
        vec![voted_in_round(&w, 1, 3, proof(&w, VoteKind::Permanent, 1, 3))],
        vec![ready(&w, 2, 2, vec![]), vote(1, 3)],
        vec![vote(2, 2), ready(&w, 3, 3, of(1, 3))],
    ] {
        assert_eq!(problems(&w, 0, broken), [BundleProblem::BrokeRound { bundle: name(3) }]);
    }
}

#[test]
fn a_revote_must_annul_the_permanent_votes_and_never_use_them_again() {
    let w = World::new();
    let annulled = || EventBody::Bundle(BundleEvent::VotesAnnulled { previous: name(1).digest });
    let again = || voted_in_round(&w, 1, 3, proof(&w, VoteKind::Repeatable, 1, 3));
    assert_eq!(problems(&w, 0, vec![voted(&w, 0, 1, 2), annulled(), again()]), []);
    for mixed in [
        vec![voted(&w, 0, 1, 2), again()],
        vec![annulled(), voted(&w, 0, 1, 3)],
        vec![annulled(), activated(&w, &[0, 1, 2], 1, 3)],
    ] {
        assert_eq!(problems(&w, 0, mixed), [BundleProblem::MixedVotes { bundle: name(3) }]);
    }
}

#[test]
fn the_edition_decides_which_votes_activate_a_bundle() {
    let mut w = World::new();
    w.roster.tolerance = tally_domain::quorum::Tolerance { faulty: 0, restored: 0 };
    let audit = |edition, round, voters: usize| {
        let votes = w.boots[..voters].iter().map(|(key, cert)| in_round(&w, round, 2).sign(key, cert)).collect();
        let event = BundleEvent::Activated { certificate: BundleCertificate { votes }, envelope: Vec::new() };
        let mut events = initial_events(&w, 0);
        events.extend((round > 0).then(|| voted_in_round(&w, round, 2, proof(&w, VoteKind::Repeatable, round, 2))));
        events.push(EventBody::Bundle(event));
        let logs = [w.export(0, events)];
        let bundles =
            Bundles::from_pinned(name(1).digest, [1, 2].map(|n| BundleFacts { edition, ..facts(&w, n, true) }));
        match verify_partial(TrustedInputs::from(&w.roster).with_bundles(&bundles), &logs) {
            Ok(reports) => Ok(Vec::from_iter(reports[0].warnings.iter().map(|warning| warning.kind.clone()))),
            Err(findings) => Err(findings[0].problem.clone()),
        }
    };
    let wrong = Err(BundleProblem::WrongKindOfVotes { bundle: name(2) }.into());
    assert_eq!(audit(Edition::Three, 0, 2), Ok(vec![]));
    assert_eq!(audit(Edition::Three, 1, 2), wrong);
    assert_eq!(audit(Edition::Three, 1, 3), Ok(vec![WarningKind::Revote { version: 2 }]));
    assert_eq!(audit(Edition::Four, 0, 3), wrong);
    assert_eq!(audit(Edition::Four, 1, 2), Ok(vec![]));
}

/// The node's vote is in the certificate, but its log has neither that vote nor the annulment.
#[test]
fn a_revote_is_in_the_log_of_each_voter() {
    let w = World::new();
    let votes = w.boots.iter().map(|(key, cert)| in_round(&w, 1, 3).sign(key, cert)).collect();
    let revote = BundleEvent::Activated { certificate: BundleCertificate { votes }, envelope: Vec::new() };
    let found = problems(&w, 0, vec![voted(&w, 0, 1, 2), EventBody::Bundle(revote)]);
    assert_eq!(found, [BundleProblem::BrokeRound { bundle: name(3) }]);
}

#[test]
fn a_log_under_an_unsigned_policy_does_not_pass_as_one_under_the_trusted_bundle() {
    let w = World::new();
    let bundles = signed_bundles(&w);
    let audit = |events| verify_partial(TrustedInputs::from(&w.roster).with_bundles(&bundles), &[w.export(0, events)]);
    let never_active = BundleProblem::NotPinned { pinned: name(1).digest, found: bundle() };
    assert_eq!(audit(vec![w.boot(0)]).unwrap_err()[0].problem, Problem::Bundle(never_active));

    let (.., boot_cert) = w.second_boot(0);
    let restart = EventBody::Boot { boot_cert, bundle: name(1).digest, version: "0.1.0".into(), machine: None };
    let pinned = EventBody::Bundle(BundleEvent::Pinned { envelope: envelope(1) });
    let reports = audit(vec![w.boot(0), restart, pinned]).unwrap();
    assert_eq!(reports[0].warnings[0].kind, WarningKind::UnsignedPolicy { bundle: bundle() });
}

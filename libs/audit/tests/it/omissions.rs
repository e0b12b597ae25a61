//! If a node shortens its log and signs a new checkpoint, the other nodes' logs expose it.

use crate::support::resumed::{verify_log, verify_partial, verify_together};
use crate::support::world::*;
use tally_audit::event::EventBody;
use tally_audit_verify::verify::*;
use tally_domain::boot::{BadSignedMessage, BootCert};
use tally_domain::restored::{Acceptance, Start};
use tally_domain::*;

/// A node's events, each with its time in seconds.
type Timeline = Vec<(u64, EventBody)>;

/// Requests 1 and 2, at seconds 100 and 200, by nodes 1 and 2; node 3 only learns the signatures.
fn timeline(w: &World, i: usize) -> Timeline {
    let mut timeline = vec![(0, w.boot(i)), (1, w.key_active(HOT))];
    for n in [1, 2] {
        let at = 100 * u64::from(n);
        let intent = w.intent(n, HOT);
        if i < 2 {
            timeline.extend(w.request_at(i, &intent, &[0, 1]).into_iter().map(|body| (at, body)));
        }
        timeline.push((at + 1, w.completed(&intent)));
    }
    timeline
}

/// An event that involves no other node.
fn local_event(at: u64) -> (u64, EventBody) {
    (at, EventBody::SessionFailed { request_id: None, reason: "SIGNERS".into(), culprit: None, missing: Vec::new() })
}

fn before(second: u64, mut timeline: Timeline) -> Timeline {
    timeline.retain(|(at, _)| *at < second);
    timeline
}

/// The log, with a checkpoint by the node itself; it verifies as long as nobody looks at other logs.
fn export(w: &World, i: usize, timeline: Timeline) -> ExportedLog {
    let (times, bodies): (Vec<_>, Vec<_>) = timeline.into_iter().unzip();
    let mut events = w.events(i, bodies);
    events.iter_mut().zip(times).for_each(|(event, at)| event.time = UnixMillis(at * 1_000));
    let log = w.sign_log(i, events.iter().map(|event| event.to_entry()).collect());
    verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint).unwrap();
    log
}

/// All logs, with one node's replaced.
fn logs_with(w: &World, i: usize, replaced: Timeline) -> Vec<ExportedLog> {
    let timeline = |n| if n == i { replaced.clone() } else { timeline(w, n) };
    (0..3).map(|n| export(w, n, timeline(n))).collect()
}

fn findings(w: &World, logs: &[ExportedLog]) -> Vec<Finding> {
    verify_together(&w.roster, logs).unwrap_err()
}

/// The finding for a vote by node 2 that is in node 1's log but missing from node 2's.
fn vote_removed(n: u8) -> Finding {
    let evidence_at = EntryRef { node: node_name(0), entry_index: if n == 1 { 5 } else { 10 } };
    let problem = Problem::VoteRemoved { voter: node_name(1), request: request(n), attempt: Attempt(1), evidence_at };
    Finding { node: node_name(1), entry_index: None, problem }
}

#[test]
fn s_5_1_an_emptied_log_is_found() {
    let w = World::new();
    assert!(
        verify_together(&w.roster, &logs_with(&w, 1, timeline(&w, 1))).unwrap().iter().all(|r| r.warnings.is_empty())
    );
    for emptied in [vec![], vec![(300, w.boot(1))]] {
        assert_eq!(findings(&w, &logs_with(&w, 1, emptied)), [vote_removed(1), vote_removed(2)]);
    }
    let text = vote_removed(2).to_string();
    let id = request(2);
    assert_eq!(
        text,
        format!(
            "log of node-2: node-2 voted for request {id}, attempt 1, as node-1's log entry 10 shows, but its own \
             log does not contain the vote; entries were removed"
        )
    );
}

#[test]
fn s_5_1_log_that_was_truncated_and_then_continued_is_detected() {
    let w = World::new();
    let mut cut = before(200, timeline(&w, 1));
    cut.push(local_event(300));
    assert_eq!(findings(&w, &logs_with(&w, 1, cut)), [vote_removed(2)]);
    // Within the allowed clock skew, the omission is not proven yet.
    let mut soon = before(200, timeline(&w, 1));
    soon.push(local_event(205));
    verify_together(&w.roster, &logs_with(&w, 1, soon)).unwrap();
}

/// Node 1's operator accepts a node, of which node 1 had seen the first start.
pub fn acceptance(w: &World, of: usize) -> EventBody {
    acceptance_under(w, of, &w.boots[0].0, &w.boots[0].1)
}

fn acceptance_under(w: &World, of: usize, boot_key: &dsse::SigningKey, boot_cert: &dsse::Envelope) -> EventBody {
    let cert = BootCert::verify(&w.boots[of].1, &w.roster).unwrap();
    let accepted = Acceptance {
        node: node_name(of),
        entries_seen: 11,
        starts: vec![Start::from_boot_cert(&cert)],
        accepted_at: UnixMillis(310_000),
    };
    EventBody::RestoreAccepted { message: accepted.sign(boot_key, boot_cert) }
}

#[test]
fn entries_lost_in_an_accepted_restore_are_reported_as_forgotten_not_removed() {
    let w = World::new();
    let mut restored = before(200, timeline(&w, 1));
    restored.extend([local_event(150), (300, w.second_boot(1).0), local_event(301)]);
    assert_eq!(findings(&w, &logs_with(&w, 1, restored.clone())), [vote_removed(2)]);

    let last = restored.len();
    restored.push((311, acceptance(&w, 1)));
    restored.push(local_event(400));
    let reports = verify_together(&w.roster, &logs_with(&w, 1, restored.clone())).unwrap();
    let forgotten = WarningKind::LostInRestore { node: node_name(1), request: request(2), attempt: Attempt(1) };
    assert_eq!(reports[0].warnings, [Warning { node: node_name(0), entry_index: 10, kind: forgotten }]);
    let warning = WarningKind::Restored { resumes_at: last as u64 - 2, accepted_by: node_name(0), entries_seen: 11 };
    assert_eq!(reports[1].warnings, [Warning { node: node_name(1), entry_index: last as u64, kind: warning }]);

    // An entry from before the copy gets a warning of its own.
    let mut cut = restored.clone();
    cut.retain(|(at, body)| *at != 100 || !matches!(body, EventBody::Voted { .. } | EventBody::Released { .. }));
    let reports = verify_together(&w.roster, &logs_with(&w, 1, cut)).unwrap();
    assert_eq!(reports[0].warnings[0].kind, WarningKind::MissingBeforeRestore { node: node_name(1) });
    // A node cannot accept itself, or use an acceptance of another node.
    for (accepted, problem) in [
        (acceptance(&w, 2), RestoreProblem::OtherNode { claimed: node_name(2) }),
        (acceptance(&w, 0), RestoreProblem::InvalidMessage(BadSignedMessage::Malformed)),
    ] {
        let mut other = restored.clone();
        other[last].1 = accepted;
        let (times, bodies): (Vec<_>, Vec<_>) = other.into_iter().unzip();
        let mut events = w.events(1, bodies);
        events.iter_mut().zip(times).for_each(|(event, at)| event.time = UnixMillis(at * 1_000));
        let log = w.sign_log(1, events.iter().map(|event| event.to_entry()).collect());
        let found = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint).unwrap_err();
        assert_eq!(found, [Finding { node: node_name(1), entry_index: Some(last as u64), problem: problem.into() }]);
    }
}

/// The peer was down during the start that the restore has erased, so it saw nothing wrong with the next one.
#[test]
fn the_acceptance_of_a_peer_that_has_seen_the_restored_start_counts() {
    let w = World::new();
    let (restart, _, second) = w.second_boot(1);
    let starts =
        [&w.boots[1].1, &second].map(|cert| Start::from_boot_cert(&BootCert::verify(cert, &w.roster).unwrap()));
    let accepted =
        Acceptance { node: node_name(1), entries_seen: 11, starts: starts.into(), accepted_at: UnixMillis(310_000) };
    let message = accepted.sign(&w.boots[0].0, &w.boots[0].1);
    let mut restored = before(200, timeline(&w, 1));
    restored.extend([local_event(150), (300, restart), (311, EventBody::RestoreAccepted { message })]);
    let reports = verify_together(&w.roster, &logs_with(&w, 1, restored)).unwrap();
    let forgotten = WarningKind::LostInRestore { node: node_name(1), request: request(2), attempt: Attempt(1) };
    assert_eq!(reports[0].warnings, [Warning { node: node_name(0), entry_index: 10, kind: forgotten }]);
}

#[test]
fn whatever_the_clocks_say_an_acceptance_covers_only_what_the_peer_had_logged_before_it() {
    let w = World::new();
    let (restart, key, cert) = w.second_boot(0);
    // The restored node's clock was ahead in the copy, or behind at its start.
    for (copied_at, started_at) in [(3_750, 300), (150, 160)] {
        let mut restored = before(200, timeline(&w, 1));
        restored.extend([local_event(copied_at), (started_at, w.second_boot(1).0)]);
        restored.push((311, acceptance_under(&w, 1, &key, &cert)));
        let mut logs = logs_with(&w, 1, restored);
        // The peer's clock was ahead too, until shortly before its operator accepted.
        let ahead = timeline(&w, 0).into_iter().map(|(at, body)| (if at < 200 { at } else { at + 200 }, body));
        logs[0] = export(&w, 0, ahead.chain([local_event(305), (310, restart.clone())]).collect());
        let kind = WarningKind::MissingBeforeRestore { node: node_name(1) };
        let reports = verify_together(&w.roster, &logs).unwrap();
        let warnings = Vec::from_iter(reports[0].warnings.iter().map(|warning| warning.kind.clone()));
        assert_eq!(warnings, [WarningKind::ClockWentBack { ms: 96_000 }, kind]);
    }

    // A start that is dated in the future excuses nothing after the acceptance.
    let mut restored = before(200, timeline(&w, 1));
    restored.extend([(9_000, w.second_boot(1).0), (9_001, acceptance(&w, 1))]);
    let delayed =
        |i| timeline(&w, i).into_iter().map(|(at, body)| (if at < 200 { at } else { at + 200 }, body)).collect();
    let logs = [export(&w, 0, delayed(0)), export(&w, 1, restored), export(&w, 2, delayed(2))];
    assert_eq!(findings(&w, &logs), [vote_removed(2)]);
}

#[test]
fn s_5_1_removed_release_entry_is_detected() {
    let w = World::new();
    let mut without = timeline(&w, 1);
    without.retain(|(at, body)| !(*at == 200 && matches!(body, EventBody::Released { .. })));
    without.push(local_event(300));
    let evidence_at = EntryRef { node: node_name(0), entry_index: 11 };
    let problem =
        Problem::ReleaseRemoved { signer: node_name(1), request: request(2), attempt: Attempt(1), evidence_at };
    assert_eq!(findings(&w, &logs_with(&w, 1, without)), [Finding { node: node_name(1), entry_index: None, problem }]);
}

#[test]
fn s_5_1_stale_export_is_detected_and_lag_between_live_exports_is_tolerated() {
    let w = World::new();
    let older = before(200, timeline(&w, 1));
    let live = verify_together(&w.roster, &logs_with(&w, 1, older.clone())).unwrap();
    let not_yet = WarningKind::NotYetInOwnLog { node: node_name(1), request: request(2), attempt: Attempt(1) };
    assert_eq!(live[0].warnings, [Warning { node: node_name(0), entry_index: 10, kind: not_yet }]);

    let mut logs = logs_with(&w, 1, older);
    let mut third = timeline(&w, 2);
    third.push(local_event(200 + EXPORT_SLACK_MS / 1_000));
    logs[2] = export(&w, 2, third.clone());
    verify_together(&w.roster, &logs).unwrap();
    third.push(local_event(201 + EXPORT_SLACK_MS / 1_000));
    logs[2] = export(&w, 2, third);
    let evidence_at = EntryRef { node: node_name(0), entry_index: 10 };
    let problem = Problem::EndsEarly { node: node_name(1), request: request(2), attempt: Attempt(1), evidence_at };
    assert_eq!(findings(&w, &logs), [Finding { node: node_name(1), entry_index: None, problem }]);
}

#[test]
fn s_5_1_a_missing_log_is_found_unless_the_check_is_partial() {
    let w = World::new();
    let logs = logs_with(&w, 1, timeline(&w, 1));
    for (i, node) in [(0, 2), (1, 0), (2, 1)] {
        let two = [logs[i].clone(), logs[(i + 1) % 3].clone()];
        let missing = Finding { node: node_name(node), entry_index: None, problem: Problem::LogMissing };
        assert_eq!(findings(&w, &two), [missing]);
        verify_partial(&w.roster, &two).unwrap();
    }
    // Other faults are reported as well.
    let emptied = logs_with(&w, 1, vec![(300, w.boot(1))]);
    let missing = Finding { node: node_name(2), entry_index: None, problem: Problem::LogMissing };
    assert_eq!(findings(&w, &emptied[..2]), [missing, vote_removed(1), vote_removed(2)]);
}

#[test]
fn signer_crash_between_vote_and_release_is_not_reported_as_a_removed_entry() {
    let w = World::new();
    let intent = w.intent(1, HOT);
    let attempt = |i: usize, attempt: u32, signers: [usize; 2], at: u64| {
        let body = w.vote_body(&intent, attempt, &signers);
        let partial = format!("partial {attempt}");
        let vote = EventBody::Voted { vote: w.vote(i, &body) };
        vec![(at, vote), (at, w.released(&body, &signers, partial.as_bytes()))]
    };
    let begin =
        |i: usize| vec![(0, w.boot(i)), (1, w.key_active(HOT)), (2, w.received(&intent)), (2, w.permitted(&intent))];
    let end = |i: usize| vec![(200, w.completed(&intent)), local_event(300 + i as u64)];
    // The second node votes in the first attempt and never receives the certificate.
    let died = attempt(1, 1, [0, 1], 3).into_iter().take(1).collect();
    let logs = [
        [begin(0), attempt(0, 1, [0, 1], 3), attempt(0, 2, [0, 2], 100), end(0)].concat(),
        [begin(1), died, end(1)].concat(),
        [begin(2), attempt(2, 2, [0, 2], 100), end(2)].concat(),
    ];
    let logs: Vec<_> = logs.into_iter().enumerate().map(|(i, timeline)| export(&w, i, timeline)).collect();
    verify_together(&w.roster, &logs).unwrap();
}

#[test]
fn own_messages_that_come_back_after_a_restore_pass_only_with_an_acceptance() {
    use tally_domain::activation::{BundleName, BundleVeto};
    let w = World::new();
    let lift = w.unfreeze_intent(21, &Scope::All, &[crate::support::freezes::freeze_name(1, 20)]);
    let bundle = BundleName { version: 2, digest: Digest([2; 32]) };
    let veto = BundleVeto { cluster: w.roster.cluster.clone(), bundle, intent: Digest([3; 32]), time: UnixMillis(1) };
    let vetoed = tally_audit::event::BundleEvent::Vetoed { message: veto.sign(&w.boots[1].0, &w.boots[1].1) };
    for entry in [w.frozen(1, 20, &Scope::All), w.unfrozen(&lift, &[0, 1]), EventBody::Bundle(vetoed)] {
        let mut peer = timeline(&w, 0);
        peer.extend(
            [w.received(&lift), w.permitted(&lift), w.unfreeze_voted(0, &lift), entry.clone()].map(|body| (250, body)),
        );
        let mut restored = timeline(&w, 1);
        restored.extend([(300, w.second_boot(1).0), (320, entry)]);
        let logs = |restored| {
            let mut logs = logs_with(&w, 1, restored);
            logs[0] = logs_with(&w, 0, peer.clone()).remove(0);
            logs
        };
        let found = findings(&w, &logs(restored.clone()));
        assert!(
            matches!(found[..], [Finding { problem: Problem::Freeze(FreezeProblem::MessageRemoved { .. }), .. }]),
            "{found:?}"
        );
        restored.push((321, acceptance(&w, 1)));
        verify_together(&w.roster, &logs(restored)).unwrap();
    }
}

/// The peer signs its acceptance of second 310 again in each start, until the restored node acknowledges it.
#[test]
fn an_acceptance_that_is_signed_again_covers_nothing_more() {
    let w = World::new();
    let (restart, key, cert) = w.second_boot(0);
    let delayed = |i| -> Timeline {
        timeline(&w, i).into_iter().map(|(at, body)| (if at < 200 { at } else { at + 5_000 }, body)).collect()
    };
    let mut restored = before(200, timeline(&w, 1));
    restored.extend([(300, w.second_boot(1).0), (311, acceptance(&w, 1))]);
    restored.push((9_001, acceptance_under(&w, 1, &key, &cert)));
    let peer = [delayed(0), vec![(9_000, restart)]].concat();
    let logs = [export(&w, 0, peer), export(&w, 1, restored), export(&w, 2, delayed(2))];
    assert_eq!(findings(&w, &logs), [vote_removed(2)]);
}

/// A freeze without a permit, made at second 900 with the boot key of an earlier start.
#[test]
fn a_node_cannot_date_its_own_evidence_into_its_lost_period() {
    let w = World::new();
    let freeze = w.frozen(1, 20, &Scope::All);
    let mut restored = timeline(&w, 1);
    restored.extend([(300, w.second_boot(1).0), (311, acceptance(&w, 1)), (250, freeze.clone()), local_event(1_000)]);
    let mut logs = logs_with(&w, 1, restored);
    logs[0] = export(&w, 0, [timeline(&w, 0), vec![(900, freeze)]].concat());
    assert!(verify_together(&w.roster, &logs).is_err());
}

/// Node 3's acceptance makes the majority, but the evidence is in node 1's log.
#[test]
fn a_wrong_clock_is_excused_whichever_peer_has_the_evidence() {
    let w = World::new();
    let (restart, key, cert) = w.second_boot(2);
    let mut restored = before(200, timeline(&w, 1));
    restored.extend([local_event(3_750), (300, w.second_boot(1).0), (311, acceptance_under(&w, 1, &key, &cert))]);
    let mut logs = logs_with(&w, 1, restored);
    logs[2] = export(&w, 2, [timeline(&w, 2), vec![(310, restart)]].concat());
    verify_together(&w.roster, &logs).unwrap();
}

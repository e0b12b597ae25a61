//! Verification detects any change to a transcript, and any difference from the logs.

use crate::world::*;
use tally_audit::EventBody;
use tally_ceremony::Run;
use tally_ceremony::file::{Body, Files, Mode};
use tally_ceremony::record::{HexBytes, Outcome, Seat};
use tally_ceremony::run::{Phase, Proposal};
use tally_ceremony::verify::{Status, check_entry, entry_lines};
use tally_domain::key::end::{KeyRetirement, RetirementCertificate, RetirementVote};
use tally_domain::key::epoch::{EpochCertificate, EpochVote};
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::{Digest, Epoch};

#[test]
fn a_report_separates_evidence_from_statements() {
    let world = World::closed(Mode::Real, 1);
    let report = world.verify(&world.logs());
    assert!(report.passed(), "{report:#?}");
    for (subject, count) in
        [("key", 3), ("program", 3), ("HSM", 3), ("backup", 3), ("drill", 3), ("trial", 1), ("script", 1)]
    {
        let verified =
            report.checks.iter().filter(|check| check.subject == subject && check.status == Status::Verified);
        assert_eq!(verified.count(), count, "{subject}");
    }
    let statements = texts(&report, Status::Statement);
    for expected in ["step begin took place", "each custodian has the recovery share", "each drill took place"] {
        assert!(statements.contains(expected), "{statements}");
    }
    let outsiders: Vec<_> = report.outsiders.iter().map(|name| name.as_str()).collect();
    assert_eq!(outsiders, PEOPLE.map(|(name, _)| name)[1..]);
}

#[test]
fn removing_changing_or_adding_any_one_file_is_detected() {
    let mut world = World::open(Mode::Real, 1);
    world.perform_until("seal");
    let seal = world.task("seal", "carl");
    let unused = world.record(seal, Outcome::Attested, NOW.plus(1));
    world.propose(Proposal::Skip("seal".into(), Some("cora".parse().unwrap()))).unwrap();
    world.perform_until("trial");
    world.add([world.record(world.task("trial", "ada"), Outcome::Started { intent: HexBytes(vec![1]) }, NOW)]);
    world.perform_until("");
    let logs = world.logs();
    let bundle = load(&world.bundle);
    let other_closing = forge(&world.run.draft_closing(heads(&logs), NOW.plus(1)).unwrap(), Mode::Real, "ada");
    world.close(&logs);
    assert!(world.verify(&logs).passed());
    let assert_detected = |what: &str, change: &dyn Fn(&mut Files)| {
        let mut files = world.files.clone();
        change(&mut files);
        let Ok(run) = Run::load(&files) else { return };
        assert!(run.phase() != Phase::Closed && !verify_run(&run, &bundle, &logs).passed(), "{what}");
    };
    for (name, bytes) in &world.files {
        assert_detected(&format!("removing {name}"), &|files| drop(files.remove(name)));
        // One byte of the payload, and one of the signature.
        for at in [bytes.len() / 2, bytes.len() - 20] {
            assert_detected(&format!("changing {name} at {at}"), &|files| files.get_mut(name).unwrap()[at] ^= 1);
        }
    }
    let (name, bytes) = world.files.first_key_value().unwrap();
    assert_detected("a line break", &|files| files.get_mut(name).unwrap().push(b'\n'));
    let exception = Body::Exception(Box::new(world.run.exceptions[0].record.body.clone()));
    for file in [
        unused,
        other_closing,
        forge(&exception, Mode::Real, "olga"),
        forge(&exception, Mode::Real, "stranger"),
        (format!("copy of {name}"), bytes.clone()),
        ("notes.txt".into(), b"hello".into()),
    ] {
        assert_detected(&format!("adding {}", file.0), &|files| files.extend([file.clone()]));
    }
}

#[test]
fn records_of_a_rehearsal_or_of_another_run_are_refused() {
    let real = World::closed(Mode::Real, 1);
    let rehearsal = World::closed(Mode::Rehearsal, 1);
    assert_eq!(real.run.opening.body, rehearsal.run.opening.body);
    assert_eq!(texts(&rehearsal.verify(&rehearsal.logs()), Status::Failed), "these are the records of a rehearsal\n");
    for (other, expected) in
        [(rehearsal, "a record of a rehearsal"), (World::closed(Mode::Real, 2), "a record of another run")]
    {
        for kind in ["opening", "step-drill", "closing"] {
            let (name, bytes) = other.files.iter().find(|(name, _)| name.starts_with(kind)).unwrap();
            let files = real.files.clone().into_iter().chain([(name.clone(), bytes.clone())]).collect();
            assert_error(Run::load(&files), &format!("{name}: it is {expected}"));
        }
    }
}

#[test]
fn signed_records_that_break_the_rules_are_refused() {
    let world = World::closed(Mode::Real, 1);
    let seat = |role: &str, person: &str| Seat {
        role: role.into(),
        node: Some(nodes()[1].clone()),
        person: person.parse().unwrap(),
    };
    for (extra, expected) in [(seat("operator", "ada"), "exclusive"), (seat("operator", "olga"), "2 nodes can sign")] {
        let mut opening = world.run.opening.body.clone();
        opening.seats.push(extra);
        let opening = Body::Opening(Box::new(opening));
        assert_error(Run::load(&PEOPLE.map(|(name, _)| forge(&opening, Mode::Real, name)).into()), expected);
    }
    let mut closing = world.run.closing.clone().unwrap().body;
    closing.key.as_mut().unwrap().addresses.insert("solana".into(), "the-thief".into());
    let mut files = world.files;
    files.retain(|name, _| !name.starts_with("closing"));
    files.extend([forge(&Body::Closing(Box::new(closing)), Mode::Real, "ada")]);
    assert_error(Run::load(&files), "contradicts the records");
}

#[test]
fn logs_of_another_cluster_or_with_other_facts_fail() {
    let mut finished = World::open(Mode::Real, 1);
    finished.perform_until("");
    let mut closed = finished.clone();
    closed.close(&finished.logs());
    let failures = texts(&closed.verify(&World::open(Mode::Real, 2).logs()), Status::Failed);
    assert_eq!(failures.matches("the logs are of another cluster").count(), 3, "{failures}");

    // The participants sign checkpoints of these logs, so only the comparison of the facts can fail.
    let verify_with = |change: &dyn Fn(&mut Vec<EventBody>)| {
        let mut world = finished.clone();
        let mut logs = finished.logs();
        logs.values_mut().for_each(change);
        world.close(&logs);
        texts(&world.verify(&logs), Status::Failed)
    };
    let other = Digest([9; 32]);
    let boot = |log: &[EventBody], program, serial: Option<&str>| {
        let mut boot = log[0].clone();
        let EventBody::Boot { machine: Some(machine), .. } = &mut boot else { panic!() };
        machine.program = program;
        machine.hsm_serial = serial.map_or(machine.hsm_serial.clone(), Into::into);
        boot
    };
    let assert_fails = |expected: &str, change: &dyn Fn(&mut Vec<EventBody>)| {
        let failures = verify_with(change);
        assert!(failures.contains(expected), "{expected}: {failures}");
    };
    assert_eq!(verify_with(&|log| log.push(boot(log, other, Some("new")))), "", "an upgrade after the key step");
    assert_fails("not the file that the operator hashed", &|log| log.insert(2, boot(log, other, None)));
    assert_fails("the node used \"spare\"", &|log| log.insert(2, boot(log, Digest::of(b"tallyd"), Some("spare"))));
    for (index, expected) in [
        (0, "which program ran"),
        (1, "no active bundle"),
        (2, "no backup"),
        (3, "no certificate"),
        (4, "no log has the trial"),
    ] {
        assert_fails(expected, &|log| drop(log.remove(index)));
    }
    for (is_file, expected) in [(true, "does not list the backup file"), (false, "not the one in the transcript")] {
        assert_fails(expected, &|log| {
            let EventBody::BackedUp { file_digest, recovery_key, .. } = &mut log[2] else { panic!() };
            *(if is_file { file_digest } else { recovery_key }) = other;
        });
    }
}

/// A refresh and a retirement of a key, each with its text in a report.
fn changes_of(key: KeyRecord) -> [(EventBody, &'static str); 2] {
    let boot = key_of("boot");
    let boot_cert = boot.seal("type", vec![1]);
    let retirement = RetirementVote {
        cluster: key.cluster.clone(),
        key: key.name.clone(),
        record: Digest([6; 32]),
        stage: KeyRetirement::Retire,
        tenant: key.tenant.clone(),
        request_id: key.request_id,
        intent: Digest([7; 32]),
    };
    let retired = RetirementCertificate { votes: vec![retirement.sign(&boot, &boot_cert)] };
    let refresh =
        EpochVote { request_id: key.request_id, record: KeyRecord { epoch: Epoch(2), ..key }, intent: Digest([8; 32]) };
    let refreshed =
        EpochCertificate { holders: KeyCertificate::default(), votes: vec![refresh.sign(&boot, &boot_cert)] };
    [
        (
            EventBody::EpochActive { certificate: refreshed },
            "the key got new shares (epoch 2, 2 of node-1, node-2, node-3)",
        ),
        (EventBody::RetirementCertified { certificate: retired }, "the key was retired"),
    ]
}

#[test]
fn a_change_of_the_key_fails_before_the_closing_and_is_named_after_it() {
    let mut finished = World::open(Mode::Real, 1);
    finished.perform_until("");
    // Every node logs the change, the last `early` of them before the closing.
    let verify_with = |change: &EventBody, early: usize| {
        let mut world = finished.clone();
        let mut logs = finished.logs();
        logs.values_mut().rev().take(early).for_each(|log| log.push(change.clone()));
        world.close(&logs);
        logs.values_mut().rev().skip(early).for_each(|log| log.push(change.clone()));
        world.verify(&logs)
    };
    for (change, text) in changes_of(finished.key_record()) {
        let before = verify_with(&change, 1);
        assert!(texts(&before, Status::Failed).starts_with(&format!("before the closing, {text}")), "{before:#?}");
        let after = verify_with(&change, 0);
        assert!(after.passed(), "{after:#?}");
        assert_eq!(texts(&after, Status::Note).matches(&format!("after the closing, {text}")).count(), 1);
    }
    for (change, _) in changes_of(KeyRecord { name: "other".parse().unwrap(), ..finished.key_record() }) {
        assert!(verify_with(&change, 3).passed());
    }
}

#[test]
fn the_bundle_must_name_this_script_transcript_and_key() {
    let world = World::closed(Mode::Real, 1);
    let run = &world.run;
    let entry = entry_lines(&world.run).unwrap();
    check_entry(run, &load(&bundle_with(&entry, &["ada"]))).unwrap();
    assert_error(check_entry(run, &load(&world.bundle)), "names no transcript");
    for (digest, expected) in [
        (run.script.digest, "names the script"),
        (run.transcript().unwrap(), "names another transcript"),
        (run.key().unwrap().identity(), "another identity"),
    ] {
        let bundle = load(&bundle_with(&entry.replace(&digest.to_string(), &"ab".repeat(32)), &["ada"]));
        assert_error(check_entry(run, &bundle), expected);
        assert!(texts(&verify_run(run, &bundle, &world.logs()), Status::Failed).contains(expected));
    }
    let rehearsal = World::closed(Mode::Rehearsal, 1).run;
    assert_error(
        check_entry(&rehearsal, &load(&bundle_with(&entry_lines(&rehearsal).unwrap(), &["ada"]))),
        "rehearsal",
    );
}

//! The state of a run: merging, conflicts and exceptions.

use crate::world::*;
use tally_ceremony::file::{Body, Files, Mode};
use tally_ceremony::record::{Action, Exception, HexBytes, HexDigest, KeyText, Outcome};
use tally_ceremony::run::{Phase, Proposal, TaskState};
use tally_ceremony::script::SHIPPED;
use tally_ceremony::verify::{Status, check_entry, entry_lines};
use tally_ceremony::{Run, Script};
use tally_domain::{Digest, RequestId};

fn repeat(step: &str) -> Proposal {
    Proposal::Repeat(step.into(), None)
}

fn until(step: &str) -> World {
    let mut world = World::open(Mode::Real, 1);
    world.perform_until(step);
    world
}

#[track_caller]
fn assert_blocked(world: &World, step: &str, holder: &str, expected: &str) {
    let state = &world.task(step, holder).state;
    assert!(matches!(state, TaskState::Blocked(why) if why.contains(expected)), "{state:?}");
}

#[test]
fn sites_work_apart_and_their_files_may_arrive_in_any_order() {
    let mut merged = until("program");
    let start = merged.clone();
    for (operator, custodian) in [("olga", "carl"), ("omar", "cleo"), ("otto", "cora")] {
        let mut site = start.clone();
        for (step, holder) in
            [("program", operator), ("hsm", operator), ("recovery-key", operator), ("recovery-share", custodian)]
        {
            site.add([site.record(site.task(step, holder), site.outcome(site.task(step, holder)), NOW)]);
        }
        assert_eq!(site.task("create", "ada").state, TaskState::Waiting);
        merged.add(site.files);
    }
    assert_eq!(merged.task("create", "ada").state, TaskState::Ready);

    // A folder with any part of the files is waiting for the others. It is neither invalid nor blocked.
    let closed = World::closed(Mode::Real, 1);
    let mut shuffled: Vec<_> = closed.files.clone().into_iter().collect();
    shuffled.sort_by_key(|(name, _)| Digest::of(name.as_bytes()));
    let mut files = World::open(Mode::Real, 1).files;
    for file in shuffled {
        files.extend([file]);
        let run = Run::load(&files).unwrap();
        assert!(run.tasks.iter().all(|task| !matches!(task.state, TaskState::Blocked(_))));
        assert_eq!(run.phase() == Phase::Closed, files.len() == closed.files.len());
    }
}

#[test]
fn a_failed_or_doubled_step_needs_an_exception_that_a_witness_signs() {
    let mut world = until("hsm");
    let olga = world.task("hsm", "olga");
    let omar = world.task("hsm", "omar");
    let failed = world.record(olga, Outcome::Failed { reason: "No power".into() }, NOW);
    let twice = [NOW, NOW.plus(1)].map(|now| world.record(omar, world.outcome(omar), now));
    world.add(twice.into_iter().chain([failed.clone()]));
    world.perform_until("");
    assert_blocked(&world, "hsm", "olga", "it failed: No power");
    assert_blocked(&world, "hsm", "omar", "it has 2 records");

    world.propose(repeat("hsm")).unwrap();
    world.propose(repeat("hsm")).unwrap();
    assert_eq!(world.run.exceptions.len(), 1, "an interrupted command can be run again");
    assert_blocked(&world, "hsm", "olga", "No power");
    world.sign_pending();
    assert!(world.task("hsm", "otto").done().is_some());
    for holder in ["olga", "omar"] {
        world.add([world.record(world.task("hsm", holder), world.outcome(world.task("hsm", holder)), NOW.plus(2))]);
    }
    world.perform_until("");
    assert_error(world.propose(repeat("hsm")), "the key exists");
    world.close(&world.logs());
    let closing = &world.run.closing.as_ref().unwrap().body;
    assert!(closing.exceptions.len() == 1 && closing.files.iter().any(|file| file.name == failed.0));
    assert!(
        texts(&world.verify(&world.logs()), Status::Note)
            .contains("1: repeat step hsm (olga, operator of node-1; omar")
    );
    assert_error(world.propose(Proposal::Abort), "the run is closed");
}

#[test]
fn a_repetition_sets_aside_what_depends_on_the_step() {
    let mut world = until("recovery-share");
    let late =
        world.record(world.task("recovery-share", "carl"), world.outcome(world.task("recovery-share", "carl")), NOW);
    world.propose(Proposal::Repeat("hsm".into(), Some("olga".parse().unwrap()))).unwrap();
    world.sign_pending();
    assert_eq!(world.task("recovery-key", "olga").set_aside.len(), 1);
    assert!(world.task("recovery-key", "omar").done().is_some());
    for step in ["hsm", "recovery-key"] {
        world.add([world.record(world.task(step, "olga"), world.outcome(world.task(step, "olga")), NOW.plus(1))]);
    }
    world.add([late]);
    assert_blocked(&world, "recovery-share", "carl", "depends on other records");
}

#[test]
fn skipping_replacing_and_aborting_follow_their_rules() {
    let mut world = until("recovery-share");
    for step in ["create", "drill"] {
        assert_error(world.propose(Proposal::Skip(step.into(), None)), "cannot be skipped");
    }
    let opening = HexDigest(world.run.opening.digest);
    let seats = vec![world.task("drill", "olga").seat.clone()];
    let action = Action::Skip { step: "drill".into(), seats };
    let forged =
        Body::Exception(Box::new(Exception { opening, number: 1, time_ms: 0, reason: "Haste".into(), action }));
    world.add(["ada", "wendy"].map(|signer| forge(&forged, Mode::Real, signer)));
    assert!(world.run.exceptions[0].void.as_ref().unwrap().contains("cannot be skipped"));

    let replace = |with| Proposal::Replace("olga".parse().unwrap(), Box::new(person(with)));
    assert_error(world.propose(replace("omar")), "two participants are named omar");
    assert_error(world.propose(replace("walt")), "needs a key file");
    world.propose(replace("nina")).unwrap();
    let missing: Vec<_> = world.run.pending()[0].missing.iter().map(|person| person.name.to_string()).collect();
    assert_eq!(missing, ["wendy", "nina"]);
    world.sign_pending();
    world.propose(Proposal::Skip("recovery-share".into(), Some("cora".parse().unwrap()))).unwrap();
    world.perform_until("drill");
    assert!(world.task("hsm", "nina").done().is_some(), "olga's earlier records still count");

    let mut by_former = world.clone();
    let drill = world.task("drill", "nina");
    by_former.add([forge(&world.draft(drill, world.outcome(drill), NOW).unwrap(), Mode::Real, "olga")]);
    assert_blocked(&by_former, "drill", "nina", "not signed by nina");

    let mut aborted = world.clone();
    assert_error(aborted.run.draft_closing(Vec::new(), NOW), "only after its last step");
    aborted.propose(Proposal::Abort).unwrap();
    aborted.sign_pending();
    aborted.close(&aborted.logs());
    let failures = texts(&aborted.verify(&aborted.logs()), Status::Failed);
    assert!(failures.contains("the run was aborted") && failures.contains("was not retired"), "{failures}");
    assert_eq!(entry_lines(&aborted.run), None);

    world.perform_until("");
    world.close(&world.logs());
    assert!(world.verify(&world.logs()).passed());
    let closing = Body::Closing(Box::new(world.run.closing.clone().unwrap().body));
    let files: Files = world.files.into_iter().chain([forge(&closing, Mode::Real, "olga")]).collect();
    assert_error(Run::load(&files), "olga may not sign");
}

#[test]
fn an_outcome_that_contradicts_the_run_is_refused_and_does_not_count() {
    let other = HexDigest(Digest([9; 32]));
    let key = |world: &World, change: fn(&mut tally_domain::key::KeyRecord)| {
        let mut record = world.key_record();
        change(&mut record);
        Outcome::Key { record: KeyText(Box::new(record)) }
    };
    let sample = World::open(Mode::Real, 1);
    for (step, holder, outcome, expected) in [
        ("program", "olga", Outcome::Program { sha256: other }, "does not list"),
        ("recovery-key", "olga", Outcome::RecoveryKey { id: other, shares_needed: Some(2) }, "drill cannot succeed"),
        ("recovery-share", "carl", Outcome::RecoveryShare { recovery_key: other, number: 1 }, "another step has"),
        ("create", "ada", key(&sample, |key| key.request_id = RequestId([7; 16])), "not made by this run"),
        ("create", "ada", key(&sample, |key| key.imported = true), "not made by this run"),
        ("create", "ada", key(&sample, |key| key.tenant = "other".parse().unwrap()), "not the one that the opening"),
        ("create", "ada", key(&sample, |key| key.purpose = tally_domain::Purpose::Message), "the script is for"),
        ("trial", "ada", Outcome::Trial { signature: HexBytes(key_of("cold").sign(b"other")) }, "does not verify"),
    ] {
        let mut world = until(step);
        let task = world.task(step, holder);
        assert_error(world.draft(task, outcome.clone(), NOW), expected);
        let Ok(Body::Step(mut record)) = world.draft(task, world.outcome(task), NOW) else { panic!() };
        record.outcome = outcome;
        world.add([forge(&Body::Step(record), Mode::Real, holder)]);
        assert_blocked(&world, step, holder, expected);
    }
}

fn replacement(leaving: &str) -> Proposal {
    Proposal::Replace(leaving.parse().unwrap(), Box::new(person("nina")))
}

fn except(world: &mut World, proposal: Proposal, signers: &[&str]) {
    let body = world.run.draft_exception(proposal, "A key is lost", NOW).unwrap();
    world.add(signers.iter().map(|signer| forge(&body, Mode::Real, signer)));
}

#[test]
fn repeating_the_key_step_does_not_reopen_the_steps_before_it() {
    let mut world = until("drill");
    except(&mut world, repeat("create"), &["ada", "wendy"]);
    assert_eq!(world.task("create", "ada").state, TaskState::Ready);
    assert_error(world.propose(repeat("hsm")), "the key exists");
}

#[test]
fn a_replacement_keeps_only_the_records_of_its_own_seats() {
    let mut world = until("hsm");
    let task = world.task("hsm", "omar");
    world.add([forge(&world.draft(task, world.outcome(task), NOW).unwrap(), Mode::Real, "olga")]);
    let mut body = world.run.draft_exception(replacement("olga"), "A key is lost", NOW).unwrap();
    let Body::Exception(exception) = &mut body else { panic!() };
    let Action::Replace { keeps, .. } = &mut exception.action else { panic!() };
    keeps.push(HexDigest(world.task("hsm", "omar").records[0].digest));
    world.add(["ada", "wendy", "nina"].map(|signer| forge(&body, Mode::Real, signer)));
    assert_blocked(&world, "hsm", "omar", "not signed by omar");

    except(&mut world, Proposal::Replace("nina".parse().unwrap(), Box::new(person("nora"))), &["ada", "wendy", "nora"]);
    assert!(world.task("program", "nora").done().is_some());
}

#[test]
fn a_witness_and_another_participant_can_replace_a_third_or_abort() {
    let start = until("program");
    for (proposal, signers, takes_effect) in [
        (replacement("ada"), &["olga", "wendy", "nina"][..], true),
        (replacement("ada"), &["ada", "wendy", "nina"], true),
        (replacement("ada"), &["olga", "wendy"], false),
        (replacement("ada"), &["wendy", "nina"], false),
        (replacement("ada"), &["olga", "omar", "nina"], false),
        (replacement("olga"), &["carl", "wendy", "nina"], true),
        (replacement("olga"), &["olga", "wendy", "nina"], false),
        (replacement("wendy"), &["ada", "wendy", "nina"], true),
        (replacement("wendy"), &["olga", "wendy", "nina"], false),
        (Proposal::Abort, &["olga", "wendy"], true),
        (Proposal::Abort, &["wendy"], false),
        (Proposal::Abort, &["ada", "olga"], false),
        (repeat("begin"), &["olga", "wendy"], false),
        (Proposal::Skip("hsm".into(), None), &["olga", "wendy"], false),
    ] {
        let mut world = start.clone();
        except(&mut world, proposal.clone(), signers);
        assert_eq!(world.run.exceptions[0].void.is_none(), takes_effect, "{proposal:?} by {signers:?}");
    }
}

#[test]
fn a_run_is_closed_without_its_first_administrator() {
    let mut world = World::open(Mode::Real, 1);
    except(&mut world, replacement("ada"), &["olga", "wendy", "nina"]);
    assert_eq!(world.run.administrator(), Some(&person("ada")), "the opening record comes first");
    world.perform_until("");
    assert_eq!(world.run.administrator(), Some(&person("nina")));
    except(&mut world, Proposal::Abort, &["ada", "wendy"]);
    assert!(!world.run.is_aborted(), "whoever finds the lost key is no participant");
    world.close(&world.logs());
    assert!(world.verify(&world.logs()).passed());
}

#[test]
fn a_run_adopts_only_a_key_whose_entry_is_open_and_says_so() {
    let script = Script::parse(SHIPPED[3].1.replace("ecdsa-secp256k1", "ed25519").as_bytes()).unwrap();
    let adopt_under = |ceremonies: &str| {
        let mut world = World::open_with(&script, bundle_with(ceremonies, &["ada"]), Mode::Real, 2);
        world.perform_until("");
        world.close(&world.logs());
        (world.verify(&world.logs()), world.run)
    };
    let (report, run) = adopt_under(&format!("[[key]]\nname = 'cold'\nscript = '{}'\n", script.digest));
    assert!(report.passed() && texts(&report, Status::Note).contains("the key is adopted"), "{report:?}");
    let closed_entry = entry_lines(&run).unwrap();
    check_entry(&run, &load(&bundle_with(&closed_entry, &["ada"]))).unwrap();
    for ceremonies in ["", &closed_entry] {
        assert!(texts(&adopt_under(ceremonies).0, Status::Failed).contains("can be adopted only while"));
    }
}

//! Offline verification of HSM keys, within the home node's log and across logs.

use crate::support::resumed::{verify_log, verify_together};
use crate::support::world::*;
use tally_audit::event::EventBody;
use tally_audit_verify::verify::{ExportedLog, Problem};
use tally_domain::boot::BadSignedMessage;
use tally_domain::*;

const JWT: &str = "jwt";

fn problems(w: &World, i: usize, log: Vec<EventBody>) -> Vec<Problem> {
    let log = w.export(i, log);
    let checked = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint);
    checked.map(|_| vec![]).unwrap_or_else(|findings| findings.into_iter().map(|f| f.problem).collect())
}

fn together(w: &World, logs: Vec<(usize, Vec<EventBody>)>) -> Vec<Problem> {
    let logs: Vec<ExportedLog> = logs.into_iter().map(|(i, log)| w.export(i, log)).collect();
    let checked = verify_together(&w.roster, &logs);
    checked.map(|_| vec![]).unwrap_or_else(|findings| findings.into_iter().map(|f| f.problem).collect())
}

fn message(w: &World, n: u8) -> Intent {
    Intent { path: DerivationPath::default(), ..w.intent(n, JWT) }
}

/// The events that every node logs about node 1's HSM key.
fn key_events(w: &World, i: usize) -> Vec<EventBody> {
    let record = w.hsm_record(JWT, 0, 7);
    [w.hsm_pending(i, &record), vec![w.hsm_active(&record, &[0, 2])]].concat()
}

/// The events that the home node logs for one signature.
fn signed(w: &World, n: u8) -> Vec<EventBody> {
    let intent = message(w, n);
    vec![w.received(&intent), w.permitted(&intent), w.hsm_completed(&intent, 7)]
}

#[test]
fn home_node_signs_permitted_requests_without_a_quorum_certificate() {
    let w = World::new();
    let home = [key_events(&w, 0), signed(&w, 1), signed(&w, 2)].concat();
    assert_eq!(problems(&w, 0, home.clone()), []);
    assert_eq!(together(&w, vec![(0, home.clone()), (1, key_events(&w, 1)), (2, key_events(&w, 2))]), []);
    // An HSM with deterministic nonces returns the same signature for two requests with the same content.
    let first = message(&w, 1);
    let mut again = message(&w, 3);
    again.content = first.content;
    let same = vec![w.received(&again), w.permitted(&again), w.hsm_completed(&again, 7)];
    assert_eq!(problems(&w, 0, [home.clone(), same].concat()), []);
    let log = w.export(0, home);
    let report = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint).unwrap();
    assert_eq!((report.keys, report.signatures, report.permits.len()), (1, 2, 3));
}

#[test]
fn hsm_signature_needs_a_permit_the_right_key_and_its_home_node() {
    let w = World::new();
    let intent = message(&w, 1);
    let unpermitted = [key_events(&w, 0), vec![w.received(&intent), w.hsm_completed(&intent, 7)]].concat();
    assert_eq!(problems(&w, 0, unpermitted), [Problem::SignatureNotPermitted { request: request(1) }]);

    let key = key_name(JWT);
    let keyless = [vec![w.boot(0)], signed(&w, 1)].concat();
    assert_eq!(problems(&w, 0, keyless), [Problem::NoKey { request: request(1), key: key.clone() }]);

    let of_another = vec![w.received(&intent), w.permitted(&intent), w.hsm_completed(&intent, 9)];
    let of_another = [key_events(&w, 0), of_another].concat();
    assert_eq!(problems(&w, 0, of_another), [Problem::OtherKey { request: request(1), key: key.clone() }]);

    let elsewhere = [key_events(&w, 1), signed(&w, 1)].concat();
    assert_eq!(problems(&w, 1, elsewhere), [Problem::NotHome { request: request(1), key, home: node_name(0) }]);

    let mut damaged = w.hsm_completed(&intent, 7);
    let EventBody::Completed { signatures, .. } = &mut damaged else { panic!("unexpected event") };
    signatures[0].signature[5] ^= 1;
    let damaged = [key_events(&w, 0), vec![w.received(&intent), w.permitted(&intent), damaged]].concat();
    assert_eq!(problems(&w, 0, damaged), [Problem::Signature { request: request(1) }]);
}

#[test]
fn a_name_belongs_to_one_key() {
    let w = World::new();
    let first = w.hsm_record(JWT, 0, 7);
    let second = w.hsm_record(JWT, 1, 8);
    let key = key_name(JWT);
    let pending = |record: &HsmKeyRecord| EventBody::HsmKeyPending { record: record.to_bytes() };

    // Two nodes reserved the name concurrently. One gets no majority, which is not a fault.
    let race = vec![
        (0, key_events(&w, 0)),
        (1, w.hsm_pending(1, &second)),
        (2, vec![w.boot(2), pending(&first), w.hsm_active(&first, &[0, 2])]),
    ];
    assert_eq!(together(&w, race), []);

    // The third node gave the name twice.
    let twice = vec![(0, key_events(&w, 0)), (1, vec![w.boot(1), pending(&second), w.hsm_active(&second, &[1, 2])])];
    let found = together(&w, twice);
    assert!(found.contains(&Problem::NameAssignedTwice { voter: node_name(2), key: key.clone() }), "{found:?}");
    assert!(found.contains(&Problem::TwoKeys { key: key.clone(), other: node_name(0) }), "{found:?}");
    let alone = vec![w.boot(2), pending(&first), pending(&second)];
    assert_eq!(problems(&w, 2, alone), [Problem::NameAssignedTwice { voter: node_name(2), key }]);

    // A name of a threshold key, in either order.
    let hot = w.hsm_record(HOT, 0, 7);
    let both = [Problem::TwoKeys { key: key_name(HOT), other: node_name(0) }];
    assert_eq!(problems(&w, 0, vec![w.boot(0), w.key_active(HOT), w.hsm_active(&hot, &[0, 1])]), both);
    assert_eq!(problems(&w, 0, vec![w.boot(0), w.hsm_active(&hot, &[0, 1]), w.key_active(HOT)]), both);
}

#[test]
fn records_and_certificates_are_checked() {
    let w = World::new();
    let record = w.hsm_record(JWT, 0, 7);
    let malformed = [Problem::Key(BadSignedMessage::Malformed)];
    assert_eq!(problems(&w, 0, vec![w.boot(0), EventBody::HsmKeyPending { record: vec![1, 2, 3] }]), malformed);
    assert_eq!(problems(&w, 0, vec![w.boot(0), w.hsm_active(&record, &[0])]), malformed);
    assert_eq!(problems(&w, 0, vec![w.boot(0), w.hsm_active(&record, &[1, 2])]), malformed);
    let elsewhere = HsmKeyRecord { cluster: ClusterId::parse("prod").unwrap(), ..record };
    assert_eq!(problems(&w, 0, w.hsm_pending(0, &elsewhere)), [Problem::OtherCluster { key: key_name(JWT) }]);
}

#[test]
fn detached_content_is_in_the_log_before_its_intent_is_permitted() {
    let w = World::new();
    let detached = detached::ContentRef::of(b"a payroll");
    let intent = Intent { kind: ContentKind::Iso20022, detached, ..message(&w, 1) };
    let with = |chunks: &[&str]| {
        let chunk =
            |chunk: &&str| EventBody::Content { id: intent.content_id().unwrap(), chunk: chunk.as_bytes().into() };
        let decided = vec![w.received(&intent), w.permitted(&intent)];
        problems(&w, 0, [key_events(&w, 0), chunks.iter().map(chunk).collect(), decided].concat())
    };
    assert_eq!(with(&["a pay", "roll"]), []);
    assert_eq!(with(&["a pay", "roll", "a pay", "roll"]), [], "content may be logged again");
    for chunks in [&[][..], &["a pay"], &["a pay", "mole"], &["roll", "a pay"]] {
        assert_eq!(with(chunks), [Problem::NoContent { request: request(1) }]);
    }
}

#[test]
fn jwt_signature_must_cover_the_digest_in_the_intent() {
    let w = World::new();
    let input = jwt::signing_input(("ES256", "kid"), "{}", (1, 300), &[7; 16]).unwrap();
    let content = ExactAction::SIGN_JWT.encode(jwt::JwtContent::of_signing_input(input.expose()).unwrap().to_bytes());
    let intent = Intent { kind: ExactAction::KIND, content, ..message(&w, 1) };
    let after_signing = |signed: &[u8]| {
        let mut completed = w.hsm_completed(&Intent { content: signed.to_vec(), ..intent.clone() }, 7);
        let EventBody::Completed { intent_digest, .. } = &mut completed else { panic!("unexpected event") };
        *intent_digest = intent.digest();
        problems(&w, 0, [key_events(&w, 0), vec![w.received(&intent), w.permitted(&intent), completed]].concat())
    };
    assert_eq!(after_signing(input.expose()), []);
    assert_eq!(after_signing(b"another token"), [Problem::IntentMismatch { request: request(1), field: "content" }]);
}

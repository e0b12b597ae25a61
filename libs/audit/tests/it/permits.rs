//! The permits that new keys and new shares need. `tests/e2e/releases_folder/permits.rs` covers real logs.

use crate::support::resumed::verify_log;
use crate::support::world::*;
use tally_audit::event::EventBody;
use tally_audit_verify::verify::Problem;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::key::import::HsmImportParams;
use tally_domain::*;

/// The problems of a log in which node 1 permits these intents, and then logs the entries.
fn problems(w: &World, permitted: &[Intent], entries: &[EventBody]) -> Vec<Problem> {
    let mut log = vec![w.boot(0)];
    log.extend(permitted.iter().flat_map(|intent| [w.received(intent), w.permitted(intent)]));
    log.extend_from_slice(entries);
    let log = w.export(0, log);
    let findings = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint).err().unwrap_or_default();
    findings.into_iter().map(|finding| finding.problem).collect()
}

#[test]
fn a_new_key_needs_a_permit_for_its_request_action_and_name() {
    let w = World::new();
    let unpermitted = [Problem::KeyNotPermitted { key: key_name(HOT) }];
    for (action, entry) in [
        (Action::CreateKey, [EventBody::KeyPending { record: w.record(HOT).to_bytes() }]),
        (Action::CreateHsmKey, [EventBody::HsmKeyPending { record: w.hsm_record(HOT, 0, 200).to_bytes() }]),
    ] {
        let create = |n, key| Intent { action, ..w.intent(n, key) };
        assert_eq!(problems(&w, &[create(200, HOT)], &entry), []);
        assert_eq!(problems(&w, &[], &entry), unpermitted);
        for other in [create(201, HOT), create(200, NOTES), w.intent(200, HOT)] {
            assert_eq!(problems(&w, &[other], &entry), unpermitted);
        }
    }
}

#[test]
fn a_new_share_needs_a_permit_to_replace_the_active_epoch() {
    let w = World::new();
    let record = |epoch| KeyRecord { epoch: Epoch(epoch), ..w.record(HOT) };
    let refresh = |key, from| {
        let content = ShareChangeParams { from: Epoch(from), change: ShareChange::Refresh }.to_bytes();
        Intent { action: Action::RefreshKey, content, ..w.intent(1, key) }
    };
    // A failed attempt has used up epoch 3.
    let entries = [
        EventBody::KeyActive { certificate: w.key_certificate(&record(2)) },
        EventBody::KeyPending { record: record(4).to_bytes() },
    ];
    assert_eq!(problems(&w, &[refresh(HOT, 2)], &entries), []);
    for other in [refresh(HOT, 1), refresh(NOTES, 2)] {
        assert_eq!(problems(&w, &[other], &entries), [Problem::KeyNotPermitted { key: key_name(HOT) }]);
    }
    assert_eq!(problems(&w, &[refresh(HOT, 1)], &entries[1..]), [], "the node has missed the first certificate");
}

#[test]
fn a_node_that_only_learns_of_a_key_needs_no_permit() {
    let w = World::new();
    let own = w.hsm_record("own", 0, 7);
    let peers = w.hsm_record("peers", 1, 8);
    let entries = [
        w.key_active(HOT),
        w.hsm_active(&own, &[0, 1]),
        EventBody::HsmKeyPending { record: peers.to_bytes() },
        w.hsm_active(&peers, &[0, 1]),
    ];
    assert_eq!(problems(&w, &[], &entries), []);
}

#[test]
fn an_hsm_key_is_marked_as_imported_exactly_if_its_import_was_permitted() {
    let w = World::new();
    let generated = w.hsm_record(HOT, 0, 200);
    let imported = HsmKeyRecord { imported: true, ..generated.clone() };
    let spec = ExactHsmKeySpec::new(ExactHsmScheme::EcdsaP256, imported.purpose, imported.home.clone()).unwrap();
    let params = HsmImportParams { spec, public_key: imported.public_key().unwrap().clone() };
    let create = Intent { action: Action::CreateHsmKey, ..w.intent(200, HOT) };
    let import = Intent {
        kind: ExactAction::KIND,
        content: HsmImportParams::ACTION.encode(params.to_bytes()),
        path: DerivationPath::default(),
        chain: String::new(),
        ..create.clone()
    };
    let check = |intent: &Intent, record: &HsmKeyRecord| {
        problems(&w, std::slice::from_ref(intent), &[EventBody::HsmKeyPending { record: record.to_bytes() }])
    };
    assert_eq!(check(&import, &imported), []);
    let unpermitted = Problem::KeyNotPermitted { key: key_name(HOT) };
    assert!(check(&create, &imported).contains(&unpermitted));
    assert!(check(&import, &generated).contains(&unpermitted));
    let other_key = HsmKeyRecord { material: w.hsm_record(HOT, 0, 7).material, ..imported };
    assert_eq!(check(&import, &other_key), [Problem::ImportMismatch { key: key_name(HOT) }]);
}

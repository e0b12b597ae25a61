//! A key that `ceremonies.toml` names signs only its trial message until its ceremony is closed.

use crate::world::*;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::*;
use tally_signer::evaluate::{ApprovalInput, KeyView, evaluate};

const RULE: &str = r#"@id("trials") permit (principal, action == Action::"sign_trial", resource);"#;

fn world(identity: Option<Digest>, rules: &str) -> World {
    let digest = Digest([1; 32]);
    let closed = identity.map(|identity| format!("transcript = '{digest}'\nidentity = '{identity}'"));
    World::with_ceremonies(
        &format!("[[key]]\nname = 'hot'\nscript = '{digest}'\n{}", closed.unwrap_or_default()),
        rules,
    )
}

fn trial(w: &World) -> Intent {
    let content = ExactAction::SIGN_TRIAL.encode(b"4242424242424242 is not a card  ".to_vec());
    Intent { key: w.payout().key, kind: ExactAction::KIND, content, ..w.note() }
}

#[test]
fn key_signs_only_its_trial_until_the_bundle_has_its_identity() {
    let open = world(None, RULE);
    let record = open.record(&open.payout().key);
    let other = KeyRecord { request_id: RequestId([9; 16]), ..record.clone() };
    for (w, why) in [(open, "no transcript"), (world(Some(other.identity()), RULE), "identity")] {
        let refusal = w.admit(&w.payout()).unwrap_err();
        assert_eq!(refusal.exact(), Some(ExactReason::CEREMONY_OPEN));
        assert!(refusal.metadata["detail"].contains(why), "{refusal:?}");
        let simulated = evaluate(&w.payout(), KeyView::Threshold(&record), ApprovalInput::None, &w.bundle, NOW);
        assert_eq!(simulated.unwrap_err(), refusal);
        assert_eq!(w.admit(&trial(&w)).unwrap().rule(), "trials");
        assert_eq!(w.admit(&w.note()).unwrap().rule(), "notes");
        // Another tenant learns nothing about the key or its ceremony.
        let client = ClientId::parse("stranger").unwrap();
        let tenant = Tenant::parse("other").unwrap();
        for intent in [w.payout(), trial(&w)] {
            let intent = Intent { client: client.clone(), tenant: tenant.clone(), ..intent };
            assert_eq!(w.admit(&intent).unwrap_err(), Reason::KeyNotFound.into());
            let simulated = evaluate(&intent, KeyView::Threshold(&record), ApprovalInput::None, &w.bundle, NOW);
            assert_eq!(simulated.unwrap_err(), Reason::KeyNotFound.into());
        }
    }
    let closed = world(Some(record.identity()), RULE);
    let refreshed = KeyRecord { epoch: Epoch(2), ..record };
    assert_eq!(
        closed.admit_with(&closed.payout(), Some((&refreshed, KeyState::Active)), NOW).unwrap().rule(),
        "payouts"
    );
}

#[test]
fn trial_needs_a_rule_and_edition_three_and_fits_every_purpose() {
    let w = world(None, RULE);
    for purpose in [Purpose::Transaction, Purpose::Message, Purpose::Raw] {
        let record = KeyRecord { purpose, scheme: Scheme::Taproot, ..w.record(&w.payout().key) };
        assert_eq!(w.admit_with(&trial(&w), Some((&record, KeyState::Active)), NOW).unwrap().rule(), "trials");
    }
    let child = Intent { path: DerivationPath::parse("m/0").unwrap(), ..trial(&w) };
    let longer = Intent { content: ExactAction::SIGN_TRIAL.encode(vec![1; 33]), ..trial(&w) };
    assert_eq!([child, longer].map(|intent| w.admit(&intent).unwrap_err().reason), [Reason::Malformed; 2]);
    assert_eq!(world(None, "").admit(&trial(&w)).unwrap_err().metadata["action"], "sign_trial");
    assert_eq!(World::of_edition_two("").admit(&trial(&w)).unwrap_err().exact(), Some(ExactReason::EDITION_TOO_OLD));
}

//! Offline verification of the approvals for creating keys, changing KEKs and token domains, and unfreezing.

use super::*;
use crate::support::freezes::freeze_name;
use crate::support::keks::{causing_request, kek_created};
use tally_audit::event::DomainChanged;

/// Verifies a log in which a node takes a step after these verdicts.
fn check_step(w: &World, intent: &Intent, verdicts: Vec<EventBody>, step: &EventBody) -> Vec<Finding> {
    let mut log = vec![w.boot(0)];
    if intent.action == Action::ChangeKek {
        log.extend(w.kek_creation(0));
    }
    log.extend([w.received(intent), approval_pending(intent)]);
    log.extend(verdicts);
    log.extend([permitted(intent), step.clone()]);
    let export = w.export(0, log);
    let basis = TrustedInputs::from(&w.roster).with_rules(&[&StubRules(Edition::Three)]);
    verify_log(basis, &export.node, &export.entries, &export.checkpoint).err().unwrap_or_default()
}

#[test]
fn every_administrative_step_needs_the_approvals_of_its_rule() {
    let w = World::new();
    let create = Intent { action: Action::CreateKey, ..w.intent(200, NOTES) };
    let name = Intent { action: Action::CreateHsmKey, ..w.intent(7, "jwt") };
    let rotate = w.kek_spec_intent(1, &KekSpec::Change(KekChange::Rotate));
    let delete = Intent { action: Action::ChangeDomain, ..w.intent(2, "cards") };
    let deleted = DomainChanged {
        cause: Some(causing_request(&delete)),
        domain: key_name("cards"),
        description: "delete".into(),
    };
    let unfreeze = w.unfreeze_intent(3, &Scope::All, &[freeze_name(1, 9)]);
    for (intent, step) in [
        (&create, EventBody::KeyPending { record: w.record(NOTES).to_bytes() }),
        (&name, w.hsm_active(&w.hsm_record("jwt", 1, 7), &[0, 1])),
        (&rotate, kek_created(&rotate, 2, 2)),
        (&delete, EventBody::DomainChanged(deleted)),
        (&unfreeze, w.unfreeze_voted(0, &unfreeze)),
    ] {
        let request = intent.request_id;
        let action = intent.action;
        let mut verdicts = approve(&w, intent, &["alice", "bob"]);
        assert_eq!(check_step(&w, intent, verdicts.clone(), &step), [], "{action:?}");
        let found = check_step(&w, intent, approve(&w, intent, &["alice", "carol"]), &step);
        assert_eq!(only(found), ApprovalProblem::NotEnough { request, rule: LARGE.into() }, "{action:?}");
        // A certificate can arrive after a rejection that the other voters had not seen.
        if action != Action::CreateHsmKey {
            verdicts.push(w.approver_decided(intent, "bob", Verdict::Reject));
            let found = check_step(&w, intent, verdicts, &step);
            assert_eq!(only(found), ApprovalProblem::AfterRejection { request, approver: approver("bob") });
        }
    }
    // A node that did not vote for the name needs no approvals to store its certificate.
    assert_eq!(check_step(&w, &name, Vec::new(), &w.hsm_active(&w.hsm_record("jwt", 1, 7), &[1, 2])), []);
}

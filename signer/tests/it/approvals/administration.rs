//! Tests how long an administrative request and its approvals are valid, with an unfreeze as the example.

use super::*;
use crate::frozen::{freezes_of, frozen};
use tally_domain::freeze::UnfreezeSpec;
use tally_signer::freeze::admit_unfreeze;

const RULES: &str = r#"
@id("stop-all") permit (principal, action == Action::"freeze", resource == Key::"*");
@id("lift-all") @approvals("2 of treasury") permit (principal, action == Action::"unfreeze", resource == Key::"*");
"#;

fn unfreeze(w: &World, valid_ms: u64) -> (Intent, UnfreezeSpec, Freezes) {
    let freeze = frozen(w, 1, 7, &Scope::All);
    let spec = UnfreezeSpec { scope: Scope::All, lifts: [freeze.name()].into() };
    let intent = Intent {
        action: Action::Unfreeze,
        kind: ContentKind::UnfreezeSpec,
        key: Scope::All.intent_key().unwrap(),
        content: spec.to_bytes(),
        not_before: NOW,
        expires_at: NOW.plus(valid_ms),
        ..w.note()
    };
    (intent, spec, freezes_of(&[&freeze]))
}

/// Decides an unfreeze that is valid for `valid_ms`, with the approvals of these approvers, `after_ms` later.
fn decide(w: &World, valid_ms: u64, approvers: &[&str], after_ms: u64) -> Result<usize, Reason> {
    let (intent, spec, freezes) = unfreeze(w, valid_ms);
    let unapproved = verified(w, &intent, &[]);
    let summary_digest = ApprovalQuery::for_operation(&unapproved, &spec).summary(&w.bundle).digest;
    let approve = |name: &&str| {
        let intent_digest = unapproved.digest();
        let expires_at = intent.expires_at;
        let request_id = intent.request_id;
        let payment = approval_of(w, &large(w), name);
        Approval { request_id, intent_digest, summary_digest, expires_at, ..payment }.sign(&approver_key(name))
    };
    let approved = verified(w, &intent, &approvers.iter().map(approve).collect::<Vec<_>>());
    let permit = admit_unfreeze(approved, None, &freezes, &w.boots[0].node, &w.bundle, NOW.plus(after_ms));
    permit.map(|permit| permit.approvals().len()).map_err(|refusal| refusal.reason)
}

#[test]
fn administrative_request_waits_for_at_most_a_day_and_only_if_it_needs_approval() {
    let w = World::of_edition_three(r#"@approvals("2 of treasury")"#, RULES);
    let day = APPROVED_INTENT_VALIDITY_MAX_MS;
    let both = ["alice", "bob"];
    assert_eq!(decide(&w, day, &["alice"], 0), Err(Reason::ApprovalsRequired));
    assert_eq!(decide(&w, day, &both, day - MINUTE), Ok(2));
    assert_eq!(decide(&w, day, &both, day + CLOCK_TOLERANCE_MS), Err(Reason::Expired));
    assert_eq!(decide(&w, day + 1, &both, 0), Err(Reason::ValidityTooLong));

    let open = RULES.replace(r#"@approvals("2 of treasury")"#, "");
    for w in [World::of_edition_two(&open), World::of_edition_three(r#"@approvals("2 of treasury")"#, &open)] {
        assert_eq!(decide(&w, MINUTE, &[], 0), Ok(0));
        assert_eq!(decide(&w, HOUR, &[], 0), Err(Reason::ValidityTooLong));
    }
}

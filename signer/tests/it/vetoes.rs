//! Tests vetoes, which any one node can issue, and write batches that require the deciding bundle to be active.

use crate::world::*;
use tally_domain::activation::{BundleName, BundleVeto, VetoParams};
use tally_domain::*;
use tally_ports::store::{BundleWrite, Write, WriteBatch};
use tally_signer::admit::verify_intent;
use tally_signer::evaluate::{ApprovalInput, KeyView, evaluate};
use tally_signer::request::Permit;
use tally_signer::veto::{admit_veto, while_bundle_active};

fn vetoed() -> BundleName {
    BundleName { version: 7, digest: Digest::of(b"bundle") }
}

fn veto_intent(w: &World) -> Intent {
    Intent {
        action: Action::VetoPolicy,
        key: VetoParams::intent_key().unwrap(),
        kind: ContentKind::VetoSpec,
        purpose: Purpose::Message,
        content: VetoParams { bundle: vetoed() }.to_bytes(),
        ..w.note()
    }
}

fn admitted(w: &World, change: impl FnOnce(&mut Intent)) -> Result<Permit<VetoParams>, Reason> {
    let mut intent = veto_intent(w);
    change(&mut intent);
    let verified = verify_intent(&w.bundle, w.sign_intent(&intent)).unwrap();
    admit_veto(verified, &w.boots[0].node, &w.bundle, NOW).map_err(|r| r.reason)
}

#[test]
fn permitted_veto_is_signed_by_the_node() {
    let w = World::new();
    let permit = admitted(&w, |_| {}).unwrap();
    assert_eq!((permit.rule(), permit.operation().bundle), ("veto", vetoed()));
    let signed = permit.start_uncharged().unwrap().veto(&w.boots[0], NOW);
    let (by, veto) = BundleVeto::verify(&signed.message, w.bundle.roster()).unwrap();
    assert_eq!((by, veto.bundle, veto.intent), (w.boots[0].node.clone(), vetoed(), veto_intent(&w).digest()));
    let batch = signed.batch(&w.boots[0], NOW);
    assert!(matches!(&*batch.writes, [Write::Bundle(BundleWrite::Veto { bundle, .. })] if *bundle == vetoed()));
    assert_eq!(batch.log_entries.len(), 1);
}

#[test]
fn malformed_or_untimely_veto_is_refused() {
    let w = World::new();
    let refused = |change: fn(&mut Intent)| admitted(&w, change).map(drop).unwrap_err();
    assert_eq!(refused(|i| i.kind = ContentKind::FreezeSpec), Reason::Malformed);
    assert_eq!(refused(|i| i.purpose = Purpose::Raw), Reason::Malformed);
    assert_eq!(refused(|i| i.key = KeyName::parse("notes").unwrap()), Reason::Malformed);
    assert_eq!(refused(|i| i.content.push(0)), Reason::Malformed);
    assert_eq!(refused(|i| i.action = Action::Freeze), Reason::Malformed);
    assert_eq!(refused(|i| i.min_bundle_version = 99), Reason::StalePolicy);
    // The test policy permits vetoes only of versions below 100.
    assert_eq!(
        refused(|i| {
            let bundle = BundleName { version: 100, ..vetoed() };
            i.content = VetoParams { bundle }.to_bytes();
        }),
        Reason::PolicyDenied
    );
}

#[test]
fn write_batch_first_checks_that_its_bundle_is_still_active() {
    let digest = Digest::of(b"bundle");
    let batch = while_bundle_active(
        WriteBatch { writes: vec![Write::Incarnation(Incarnation(1))], log_entries: vec![] },
        digest,
    );
    let expected = Write::Bundle(BundleWrite::StillActive { digest });
    assert_eq!(batch.writes, [expected, Write::Incarnation(Incarnation(1))]);
}

#[test]
fn judge_returns_the_policy_decision_without_issuing_a_permit() {
    let w = World::new();
    let evaluation = evaluate(&veto_intent(&w), KeyView::None, ApprovalInput::None, &w.bundle, NOW).unwrap().unwrap();
    assert_eq!(evaluation.decision, tally_policy::Decision::Permit { rule: "veto".into() });
    assert!(evaluation.summary.contains("veto version 7"), "{}", evaluation.summary);
    // An unknown key, and an unknown client.
    let refused =
        |intent: &Intent| evaluate(intent, KeyView::None, ApprovalInput::None, &w.bundle, NOW).unwrap_err().reason;
    assert_eq!(refused(&w.note()), Reason::KeyNotFound);
    let stranger = Intent { client: ClientId::parse("nobody").unwrap(), ..veto_intent(&w) };
    assert_eq!(refused(&stranger), Reason::UnknownClient);
    let wrap = Intent { action: Action::Wrap, ..veto_intent(&w) };
    assert!(evaluate(&wrap, KeyView::None, ApprovalInput::None, &w.bundle, NOW).unwrap().is_none());
}

//! Tests freezes: who may impose them, what they block before the policy is evaluated, and how a majority lifts them.

use crate::world::*;
use std::collections::BTreeSet;
use tally_audit::event::{Event, EventBody};
use tally_domain::freeze::{FreezeSpec, IN_FORCE_MAX, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::key::KeyState;
use tally_domain::time::{CLOCK_TOLERANCE_MS, INTENT_VALIDITY_MAX_MS};
use tally_domain::*;
use tally_ports::store::{FreezeWrite, Write, WriteBatch};
use tally_signer::admit::{admit_create, admit_sign, verify_intent};
use tally_signer::freeze::{Freezes, SignedFreeze, admit_freeze, admit_unfreeze, unfreeze_batch, unless_frozen};
use tally_signer::hsm_key::admit_create_hsm;
use tally_signer::hsm_sign::admit_hsm_sign;
use tally_signer::request::Permit;

pub fn notes() -> Scope {
    Scope::Key(KeyName::parse("notes").unwrap())
}

fn freeze_intent(w: &World, scope: &Scope) -> Intent {
    Intent {
        action: Action::Freeze,
        kind: ContentKind::FreezeSpec,
        key: scope.intent_key().unwrap(),
        content: FreezeSpec { scope: scope.clone() }.to_bytes(),
        ..w.note()
    }
}

fn unfreeze_intent(w: &World, scope: &Scope, lifts: &[&FreezeName]) -> Intent {
    let lifts: BTreeSet<_> = lifts.iter().map(|n| (*n).clone()).collect();
    Intent {
        action: Action::Unfreeze,
        kind: ContentKind::UnfreezeSpec,
        content: UnfreezeSpec { scope: scope.clone(), lifts }.to_bytes(),
        ..freeze_intent(w, scope)
    }
}

fn acme() -> Tenant {
    Tenant::parse("acme").unwrap()
}

fn admit(w: &World, intent: &Intent) -> Result<Permit<FreezeSpec>, Refusal> {
    verify_intent(&w.bundle, w.sign_intent(intent))
        .and_then(|verified| admit_freeze(verified, Some(&acme()), &w.boots[0].node, &w.bundle, NOW))
}

fn lift(w: &World, intent: &Intent, freezes: &Freezes) -> Result<Permit<UnfreezeSpec>, Refusal> {
    let verified = verify_intent(&w.bundle, w.sign_intent(intent))?;
    admit_unfreeze(verified, Some(&acme()), freezes, &w.boots[0].node, &w.bundle, NOW)
}

/// A freeze by node `i`.
pub fn frozen(w: &World, i: usize, id: u8, scope: &Scope) -> SignedFreeze {
    admit(w, &freeze_intent(w, scope)).unwrap().start_uncharged().unwrap().freeze(FreezeId([id; 16]), &w.boots[i], NOW)
}

pub fn freezes_of(frozen: &[&SignedFreeze]) -> Freezes {
    let mut freezes = Freezes::default();
    frozen.iter().for_each(|f| freezes.note_freeze((*f).clone()));
    freezes
}

#[test]
fn every_use_of_a_frozen_key_is_refused_before_policy_evaluation() {
    let w = World::new();
    let one = freezes_of(&[&frozen(&w, 1, 7, &notes())]);
    // Policy would deny it: the note is too long.
    let denied = Intent { content: vec![b'x'; 17], ..w.note() };
    let sign = |intent: &Intent, freezes: &Freezes| {
        let record = w.record(&intent.key);
        let verified = verify_intent(&w.bundle, w.sign_intent(intent))?;
        admit_sign(verified, Some((&record, KeyState::Active)), freezes, &w.bundle, NOW, |_| Ok(Vec::new()))
    };
    for intent in [w.note(), denied] {
        let refusal = sign(&intent, &one).unwrap_err();
        assert_eq!(refusal.reason, Reason::Frozen);
        let facts = ["scope", "key", "frozen_by", "freeze"].map(|name| refusal.metadata[name].clone());
        assert_eq!(facts, ["key", "notes", "node-2", &"07".repeat(16)]);
    }
    // Another key is left alone, until everything is frozen.
    assert!(sign(&w.payout(), &one).is_ok());
    let all = freezes_of(&[&frozen(&w, 2, 8, &Scope::All)]);
    let refusal = sign(&w.payout(), &all).unwrap_err();
    assert_eq!((refusal.reason, &*refusal.metadata["scope"]), (Reason::Frozen, "all"));
    assert!(!refusal.metadata.contains_key("key"));

    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let create = Intent {
        action: Action::CreateKey,
        kind: ContentKind::KeySpec,
        key: KeyName::parse("new").unwrap(),
        content: spec.to_bytes(),
        ..w.note()
    };
    let creates = |freezes: &Freezes| {
        verify_intent(&w.bundle, w.sign_intent(&create))
            .and_then(|o| admit_create(o, None, freezes, &w.boots[0].node, &w.bundle, NOW))
            .map(drop)
    };
    assert_eq!(creates(&one), Ok(()));
    assert_eq!(creates(&all).unwrap_err().reason, Reason::Frozen);

    let spec = HsmKeySpec { scheme: HsmScheme::EcdsaP256, purpose: Purpose::Message, home: name(0) };
    let create =
        Intent { action: Action::CreateHsmKey, kind: ContentKind::HsmKeySpec, content: spec.to_bytes(), ..create };
    let verified = verify_intent(&w.bundle, w.sign_intent(&create)).unwrap();
    let refusal = admit_create_hsm(verified, None, &name(0), &all, &w.bundle, NOW).unwrap_err();
    assert_eq!(refusal.reason, Reason::Frozen);

    let signing = p256::ecdsa::SigningKey::from_slice(&[5; 32]).unwrap();
    let record = HsmKeyRecord {
        cluster: ClusterId::parse("test").unwrap(),
        name: KeyName::parse("jwt").unwrap(),
        tenant: acme(),
        request_id: RequestId([200; 16]),
        purpose: ExactPurpose::Message,
        home: name(0),
        material: Material::Signing(PublicKey::P256(*signing.verifying_key()).into()),
        imported: false,
    };
    let token = Intent { key: record.name.clone(), ..w.note() };
    let signs = |freezes: &Freezes| {
        let verified = verify_intent(&w.bundle, w.sign_intent(&token)).unwrap();
        admit_hsm_sign(verified, (&record, KeyState::Active), &name(0), freezes, &w.bundle, NOW).map(drop)
    };
    assert_eq!(signs(&one), Ok(()));
    assert_eq!(signs(&all).unwrap_err().reason, Reason::Frozen);
}

#[test]
fn freeze_request_passes_the_usual_admission_checks() {
    let w = World::new();
    for scope in [Scope::All, notes()] {
        let permit = admit(&w, &freeze_intent(&w, &scope)).unwrap();
        assert_eq!((&permit.operation().scope, permit.rule()), (&scope, "stop"));
    }
    let refused = |change: fn(&mut Intent)| {
        let mut intent = freeze_intent(&w, &notes());
        change(&mut intent);
        admit(&w, &intent).unwrap_err().reason
    };
    assert_eq!(refused(|i| i.action = Action::Unfreeze), Reason::Malformed);
    assert_eq!(refused(|i| i.kind = ContentKind::UnfreezeSpec), Reason::Malformed);
    assert_eq!(refused(|i| i.content = vec![]), Reason::Malformed);
    assert_eq!(refused(|i| i.chain = "eip155:1".into()), Reason::Malformed);
    assert_eq!(refused(|i| i.path = DerivationPath::parse("m/0").unwrap()), Reason::Malformed);
    assert_eq!(refused(|i| i.purpose = Purpose::Raw), Reason::Malformed);
    // The scope in the content must match the intent's key field.
    assert_eq!(refused(|i| i.key = KeyName::parse("hot").unwrap()), Reason::Malformed);
    assert_eq!(refused(|i| i.content = FreezeSpec { scope: Scope::All }.to_bytes()), Reason::Malformed);
    assert_eq!(refused(|i| i.expires_at = i.not_before.plus(INTENT_VALIDITY_MAX_MS + 1)), Reason::ValidityTooLong);
    assert_eq!(refused(|i| i.expires_at = NOW.minus(CLOCK_TOLERANCE_MS)), Reason::Expired);
    assert_eq!(refused(|i| i.not_before = NOW.plus(CLOCK_TOLERANCE_MS + 1)), Reason::TooEarly);
    assert_eq!(refused(|i| i.min_bundle_version = 4), Reason::StalePolicy);
    // The policy decides who may freeze which scope.
    let hot = Scope::Key(KeyName::parse("hot").unwrap());
    assert_eq!(admit(&w, &freeze_intent(&w, &hot)).unwrap_err().reason, Reason::PolicyDenied);
    // A key that this node does not know, and one of another tenant, are the same to the caller.
    for owner in [None, Some(Tenant::parse("other").unwrap())] {
        let verified = verify_intent(&w.bundle, w.sign_intent(&freeze_intent(&w, &notes()))).unwrap();
        let refusal = admit_freeze(verified, owner.as_ref(), &w.boots[0].node, &w.bundle, NOW).unwrap_err();
        assert_eq!(refusal.reason, Reason::KeyNotFound);
    }
    let verified = verify_intent(&w.bundle, w.sign_intent(&freeze_intent(&w, &Scope::All))).unwrap();
    assert!(
        admit_freeze(verified, None, &w.boots[0].node, &w.bundle, NOW).is_ok(),
        "a cluster freeze needs no key owner"
    );
}

#[test]
fn freeze_is_stored_with_its_signed_message_and_audit_log_entry() {
    let w = World::new();
    let frozen = frozen(&w, 0, 7, &notes());
    assert_eq!(Freeze::verify(&frozen.message, w.bundle.roster()), Ok((name(0), frozen.freeze.clone())));
    assert_eq!(frozen.freeze.intent, freeze_intent(&w, &notes()).digest());
    let batch = frozen.batch(&w.boots[1], NOW);
    let [Write::Freeze(FreezeWrite::Put { name: written, scope, .. })] = &*batch.writes else { panic!("{batch:?}") };
    assert_eq!((written, scope), (&FreezeName { by: name(0), id: FreezeId([7; 16]) }, &notes()));
    let [entry] = &*batch.log_entries else { panic!("{batch:?}") };
    assert_eq!(Event::from_entry(entry).unwrap().body, EventBody::Frozen { message: frozen.message });

    let guarded = unless_frozen(WriteBatch::default(), &KeyName::parse("notes").unwrap());
    assert!(matches!(&*guarded.writes, [Write::Freeze(FreezeWrite::NotFrozen { key })] if key.as_str() == "notes"));
}

#[test]
fn node_votes_to_unfreeze_only_known_freezes_of_the_requested_scope() {
    let w = World::new();
    let one = frozen(&w, 1, 7, &notes());
    let all = frozen(&w, 1, 8, &Scope::All);
    let mut freezes = freezes_of(&[&one, &all]);
    let permit = lift(&w, &unfreeze_intent(&w, &notes(), &[&one.name()]), &freezes).unwrap();
    assert_eq!((permit.rule(), &permit.operation().scope), ("go-on", &notes()));
    let refused = |lifts: &[&FreezeName], freezes: &Freezes| {
        lift(&w, &unfreeze_intent(&w, &notes(), lifts), freezes).unwrap_err()
    };
    // Permission to unfreeze one key cannot be used to lift a cluster-wide freeze.
    let refusal = refused(&[&one.name(), &all.name()], &freezes);
    assert_eq!(refusal.reason, Reason::FreezeNotFound);
    let facts = (&*refusal.metadata["frozen_by"], &refusal.metadata["freeze"]);
    assert_eq!(facts, ("node-2", &"08".repeat(16)));
    let everything = unfreeze_intent(&w, &Scope::All, &[&all.name()]);
    assert_eq!(lift(&w, &everything, &freezes).unwrap_err().reason, Reason::PolicyDenied);
    // The same id of another node is another freeze.
    let unknown = FreezeName { by: name(2), id: one.freeze.id };
    assert_eq!(refused(&[&unknown], &freezes).reason, Reason::FreezeNotFound);
    // Naming a freeze that is already lifted is not an error.
    freezes.note_lifted(unknown.clone());
    assert!(lift(&w, &unfreeze_intent(&w, &notes(), &[&unknown, &one.name()]), &freezes).is_ok());

    let mut intent = unfreeze_intent(&w, &notes(), &[&one.name()]);
    intent.action = Action::Freeze;
    assert_eq!(lift(&w, &intent, &freezes).unwrap_err().reason, Reason::Malformed);
    let empty = Intent { content: FreezeSpec { scope: notes() }.to_bytes(), ..unfreeze_intent(&w, &notes(), &[]) };
    assert_eq!(lift(&w, &empty, &freezes).unwrap_err().reason, Reason::Malformed);
    let late = Intent { expires_at: NOW.minus(MINUTE / 2), ..unfreeze_intent(&w, &notes(), &[&one.name()]) };
    assert_eq!(lift(&w, &late, &freezes).unwrap_err().reason, Reason::Expired);
}

#[test]
fn majority_of_unfreeze_votes_permanently_lifts_only_the_named_freezes() {
    let w = World::new();
    let key = KeyName::parse("notes").unwrap();
    let first = frozen(&w, 1, 7, &notes());
    let second = frozen(&w, 1, 8, &notes());
    let mut freezes = freezes_of(&[&first, &second]);
    let intent = unfreeze_intent(&w, &notes(), &[&first.name()]);
    let permit = lift(&w, &intent, &freezes).unwrap().start_uncharged().unwrap();
    let (messages, steps): (Vec<_>, Vec<WriteBatch>) =
        w.boots.iter().take(2).map(|boot| permit.sign_vote(boot, NOW)).unzip();
    assert!(steps.iter().all(|batch| batch.writes.is_empty() && batch.log_entries.len() == 1));
    let certificate = UnfreezeCertificate { votes: messages };
    let unfreeze: Unfreeze = certificate.verify(w.bundle.roster()).unwrap();
    assert!(permit.matches(&unfreeze));
    let other = lift(&w, &unfreeze_intent(&w, &notes(), &[&first.name(), &second.name()]), &freezes).unwrap();
    assert!(!other.start_uncharged().unwrap().matches(&unfreeze));
    let batch = unfreeze_batch(&unfreeze, &certificate, &w.boots[2], NOW);
    assert!(matches!(&*batch.writes, [Write::Freeze(FreezeWrite::Lift { lifts, .. })] if *lifts == unfreeze.lifts));

    freezes.lift(&unfreeze);
    assert_eq!(freezes.check(&key).unwrap_err().metadata["freeze"], "08".repeat(16));
    freezes.note_lifted(second.name());
    assert_eq!(freezes.check(&key), Ok(()));
    // Replaying the old signed freezes has no effect, but a new freeze does.
    freezes.note_freeze(first.clone());
    freezes.note_freeze(second);
    assert_eq!(freezes.check(&key), Ok(()));
    assert!(
        freezes.is_lifted(&first.name()) && freezes.contains(&first.name()) && freezes.scope(&first.name()).is_none()
    );
    freezes.note_freeze(frozen(&w, 1, 9, &notes()));
    assert!(freezes.check(&key).is_err());
}

#[test]
fn one_node_cannot_flood_its_peers_with_freezes() {
    let w = World::new();
    let all = frozen(&w, 0, 200, &Scope::All);
    let mut freezes = Freezes::default();
    for id in 0..u8::try_from(IN_FORCE_MAX).unwrap() {
        freezes.check_quota(&name(0), &notes(), w.bundle.roster(), false).unwrap();
        freezes.note_freeze(frozen(&w, 0, id, &notes()));
    }
    assert_eq!(
        freezes.check_quota(&name(0), &notes(), w.bundle.roster(), false).unwrap_err().reason,
        Reason::Overloaded
    );
    // That blocks neither another node's freezes nor a cluster-wide freeze.
    let mut replaced = w.bundle.roster().clone();
    replaced.nodes[0].identity = tally_domain::dsse::SigningKey::ed25519(&[91; 32]).verifying_key();
    freezes.check_quota(&name(0), &notes(), &replaced, false).unwrap();
    freezes.check_quota(&name(0), &notes(), &replaced, true).unwrap_err();
    freezes.check_quota(&name(1), &notes(), w.bundle.roster(), false).unwrap();
    freezes.check_quota(&name(0), &Scope::All, w.bundle.roster(), false).unwrap();
    freezes.note_freeze(all);
    freezes.note_lifted(FreezeName { by: name(0), id: FreezeId([0; 16]) });
    freezes.check_quota(&name(0), &notes(), w.bundle.roster(), false).unwrap();
}

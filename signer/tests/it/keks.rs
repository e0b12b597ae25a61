//! Tests KEKs: every admission error, the choice of version, and the handling of the HSM's output.

use crate::world::*;
use tally_audit::event::{Event, EventBody};
use tally_domain::key::KeyState;
use tally_domain::time::{CLOCK_TOLERANCE_MS, INTENT_VALIDITY_MAX_MS};
use tally_domain::wrap::{PLAINTEXT_MAX_BYTES, commitment};
use tally_domain::*;
use tally_ports::hsm::{GeneratedKek, KekId, KeyCheckValue};
use tally_ports::store::{KekWrite, Write};
use tally_signer::admit::{VerifiedIntent, verify_intent};
use tally_signer::freeze::Freezes;
use tally_signer::hsm_key::{RequestedKey, admit_create_hsm, check_announcement};
use tally_signer::kek::{KekPlan, KekView, PlannedKekChange, admit_change_kek, destroy_batch, new_version};
use tally_signer::request::Permit;
use tally_signer::wrap::{AttachedData, Job, WrapInProgress, WrapOperation, admit_wrap, describe};

pub const HOUR: u64 = 3_600_000;
const SALT: [u8; 32] = [4; 32];

pub fn vault() -> HsmKeyRecord {
    HsmKeyRecord {
        cluster: ClusterId::parse("test").unwrap(),
        name: KeyName::parse("vault").unwrap(),
        tenant: Tenant::parse("acme").unwrap(),
        request_id: RequestId([200; 16]),
        purpose: ExactPurpose::Wrap,
        home: name(0),
        material: Material::Kek { id: KekId([1; 16]), check_value: KeyCheckValue([1; 3]) },
        imported: false,
    }
}

pub fn version(n: u8, state: KekState) -> KekVersion {
    let id = KekId([n; 16]);
    let check_value = KeyCheckValue([n; 3]);
    KekVersion { number: KekNumber(n.into()), id, check_value, state, created_at: UnixMillis(1) }
}

pub fn two_versions() -> Vec<KekVersion> {
    vec![version(1, KekState::Enabled), version(2, KekState::Enabled)]
}

fn context() -> EncryptionContext {
    EncryptionContext::from_pairs([("app".to_owned(), "ledger".to_owned())]).unwrap()
}

pub fn wrap_intent(w: &World, call: WrapCall) -> Intent {
    let spec = WrapSpec { context: context(), call };
    Intent {
        action: spec.call.kind().action(),
        key: KeyName::parse("vault").unwrap(),
        kind: ContentKind::WrapSpec,
        content: spec.to_bytes(),
        purpose: Purpose::Wrap,
        ..w.note()
    }
}

pub fn verified(w: &World, intent: &Intent) -> VerifiedIntent {
    verify_intent(&w.bundle, w.sign_intent(intent)).unwrap()
}

fn admit(
    w: &World,
    intent: &Intent,
    versions: &[KekVersion],
    attached: AttachedData,
) -> Result<Permit<WrapOperation>, Refusal> {
    let record = vault();
    let freezes = Freezes::default();
    let kek = KekView { record: &record, state: KeyState::Active, versions, freezes: &freezes };
    admit_wrap(verified(w, intent), kek, attached, None, &name(0), &w.bundle, NOW)
}

/// Starts work to which no limit applies.
pub fn started(permit: Permit<WrapOperation>) -> (Job, WrapInProgress) {
    let clearance = permit.work().uncharged().unwrap();
    permit.start(clearance).unwrap().into_job()
}

pub fn generate(version: Option<u32>) -> WrapCall {
    WrapCall::GenerateDataKey { bytes: 32, plaintext: false, version: version.map(KekNumber) }
}

pub fn wrapping(plaintext: &[u8]) -> (WrapCall, AttachedData) {
    let call = WrapCall::Wrap { commitment: commitment(&SALT, plaintext), version: None };
    (call, AttachedData::Plaintext { salt: SALT.to_vec(), plaintext: SecretBytes::new(plaintext.to_vec()) })
}

pub fn label(n: u8) -> WrapLabel {
    WrapLabel { kek: KeyName::parse("vault").unwrap(), number: KekNumber(n.into()), id: KekId([n; 16]), bytes: 32 }
}

pub fn blob(label: WrapLabel) -> Vec<u8> {
    WrappedKey { label, sealed: vec![7; 109] }.to_bytes()
}

fn unwrap_blob(w: &World, versions: &[KekVersion], bytes: Vec<u8>) -> Result<Permit<WrapOperation>, Refusal> {
    let intent = wrap_intent(w, WrapCall::Unwrap { blob: Digest::of(&bytes) });
    admit(w, &intent, versions, AttachedData::Wrapped(bytes))
}

pub fn reason<T>(outcome: Result<T, Refusal>) -> Reason {
    outcome.map(drop).unwrap_err().reason
}

#[test]
fn kek_admission_fails_with_the_same_reasons_as_signing() {
    let w = World::new();
    let refused = |change: fn(&mut Intent)| {
        let mut intent = wrap_intent(&w, generate(None));
        change(&mut intent);
        reason(admit(&w, &intent, &two_versions(), AttachedData::Nothing))
    };
    assert_eq!(refused(|i| i.expires_at = i.not_before.plus(INTENT_VALIDITY_MAX_MS + 1)), Reason::ValidityTooLong);
    assert_eq!(refused(|i| i.not_before = NOW.plus(CLOCK_TOLERANCE_MS + 1)), Reason::TooEarly);
    assert_eq!(refused(|i| i.expires_at = NOW.minus(CLOCK_TOLERANCE_MS)), Reason::Expired);
    assert_eq!(refused(|i| i.min_bundle_version = 4), Reason::StalePolicy);
    assert_eq!(refused(|i| i.action = Action::Sign), Reason::Malformed);
    assert_eq!(refused(|i| i.action = Action::Wrap), Reason::Malformed);
    assert_eq!(refused(|i| i.kind = ContentKind::Message), Reason::Malformed);
    assert_eq!(refused(|i| i.chain = "eip155:1".into()), Reason::Malformed);
    assert_eq!(refused(|i| i.path = DerivationPath::parse("m/1").unwrap()), Reason::Malformed);
    assert_eq!(refused(|i| i.content.push(0)), Reason::Malformed);
    assert_eq!(refused(|i| i.purpose = Purpose::Message), Reason::KeyPurpose);
    assert_eq!(refused(|i| i.key = KeyName::parse("other").unwrap()), Reason::KeyNotFound);
    // The length is the last field.
    let mut content = wrap_intent(&w, generate(None)).content;
    *content.last_mut().unwrap() = 65;
    let too_long = Intent { content, ..wrap_intent(&w, generate(None)) };
    let refusal = admit(&w, &too_long, &two_versions(), AttachedData::Nothing).map(drop).unwrap_err();
    assert_eq!(refusal.reason, Reason::ParameterRange);
    assert!(refusal.metadata["detail"].contains("16 to 64 bytes"), "{refusal:?}");

    let with = |change: fn(&mut HsmKeyRecord), state| {
        let mut record = vault();
        change(&mut record);
        let kek = KekView { record: &record, state, versions: &two_versions(), freezes: &Freezes::default() };
        reason(admit_wrap(
            verified(&w, &wrap_intent(&w, generate(None))),
            kek,
            AttachedData::Nothing,
            None,
            &name(0),
            &w.bundle,
            NOW,
        ))
    };
    assert_eq!(with(|r| r.tenant = Tenant::parse("other").unwrap(), KeyState::Active), Reason::KeyNotFound);
    assert_eq!(with(|r| r.home = name(1), KeyState::Active), Reason::HomeNode);
    assert_eq!(with(|_| {}, KeyState::Pending), Reason::KeyNotActive);
    let signing = |r: &mut HsmKeyRecord| {
        let key = p256::ecdsa::SigningKey::from_slice(&[5; 32]).unwrap();
        r.purpose = ExactPurpose::Message;
        r.material = Material::Signing(PublicKey::P256(*key.verifying_key()).into());
    };
    assert_eq!(with(signing, KeyState::Active), Reason::KeyPurpose);
}

#[test]
fn newest_enabled_version_wraps_and_any_enabled_version_unwraps() {
    let w = World::new();
    let pending = KekState::PendingDestruction { at: NOW };
    let number = |versions: &[KekVersion], wanted| match admit(
        &w,
        &wrap_intent(&w, generate(wanted)),
        versions,
        AttachedData::Nothing,
    ) {
        Ok(permit) => match started(permit) {
            (Job::Generate { bytes: 32, params: under, plaintext: false }, _) => Ok(under.kek.0[0]),
            _ => panic!("another job"),
        },
        Err(refusal) => Err(refusal.reason),
    };
    let opens = |versions: &[KekVersion], n| unwrap_blob(&w, versions, blob(label(n))).map(drop).map_err(|r| r.reason);
    assert_eq!(number(&two_versions(), None), Ok(2));
    assert_eq!(number(&two_versions(), Some(1)), Ok(1));
    assert_eq!(number(&two_versions(), Some(3)), Err(Reason::KekVersionUnknown));
    assert_eq!(number(&[], None), Err(Reason::KekVersionUnknown));
    assert_eq!(opens(&two_versions(), 1), Ok(()));
    for (state, why) in [
        (KekState::Disabled, Reason::KekDisabled),
        (pending, Reason::KekDisabled),
        (KekState::Destroying, Reason::KekDestroyed),
        (KekState::Destroyed, Reason::KekDestroyed),
    ] {
        let versions = [version(1, KekState::Enabled), version(2, state)];
        assert_eq!((number(&versions, None), number(&versions, Some(2))), (Ok(1), Err(why)));
        assert_eq!(number(&versions[1..], None), Err(why));
        assert_eq!((opens(&versions, 1), opens(&versions, 2)), (Ok(()), Err(why)));
    }
}

#[test]
fn tampered_wrapped_data_is_never_reported_as_an_unknown_version() {
    let w = World::new();
    let opens = |label| reason(unwrap_blob(&w, &two_versions(), blob(label)));
    assert_eq!(opens(WrapLabel { number: KekNumber(2), ..label(1) }), Reason::BlobTampered);
    assert_eq!(opens(WrapLabel { number: KekNumber(9), ..label(1) }), Reason::BlobTampered);
    assert_eq!(opens(WrapLabel { id: KekId([8; 16]), ..label(1) }), Reason::BlobTampered);
    assert_eq!(opens(WrapLabel { kek: KeyName::parse("other").unwrap(), ..label(1) }), Reason::BlobTampered);
    assert_eq!(opens(label(9)), Reason::KekVersionUnknown);
    for bytes in [vec![], b"tlyw".to_vec(), vec![0; 9_000]] {
        assert_eq!(reason(unwrap_blob(&w, &two_versions(), bytes)), Reason::BlobTampered);
    }
}

#[test]
fn detached_payload_must_match_the_intent() {
    let w = World::new();
    let (call, attached) = wrapping(&[9; 32]);
    let intent = wrap_intent(&w, call);
    let permit = admit(&w, &intent, &two_versions(), attached).unwrap();
    assert_eq!((permit.rule(), permit.bundle()), ("wrap-ledger", w.bundle.digest()));
    let (Job::Encrypt { plaintext, params: under }, _) = started(permit) else { panic!("another job") };
    assert_eq!((plaintext.expose(), under.kek), (&[9; 32][..], KekId([2; 16])));
    assert_eq!(under.aad, label(2).aad(&intent.cluster, &intent.tenant, &context()).0);

    let with = |attached| reason(admit(&w, &intent, &two_versions(), attached));
    let (_, other) = wrapping(&[8; 32]);
    assert_eq!(with(other), Reason::Malformed);
    let salted =
        |salt: &[u8]| AttachedData::Plaintext { salt: salt.to_vec(), plaintext: SecretBytes::new(vec![9; 32]) };
    assert_eq!(with(salted(&[5; 32])), Reason::Malformed);
    assert_eq!(with(salted(&[])), Reason::Malformed);
    assert_eq!(with(AttachedData::Nothing), Reason::Malformed);
    assert_eq!(with(AttachedData::Wrapped(blob(label(1)))), Reason::Malformed);
    let unwrap = wrap_intent(&w, WrapCall::Unwrap { blob: Digest([1; 32]) });
    assert_eq!(reason(admit(&w, &unwrap, &two_versions(), AttachedData::Wrapped(blob(label(1))))), Reason::Malformed);
    assert_eq!(
        reason(admit(&w, &wrap_intent(&w, generate(None)), &two_versions(), wrapping(&[9; 32]).1)),
        Reason::Malformed
    );

    for length in [0, PLAINTEXT_MAX_BYTES + 1] {
        let (call, attached) = wrapping(&vec![1; length]);
        assert_eq!(reason(admit(&w, &wrap_intent(&w, call), &two_versions(), attached)), Reason::ParameterRange);
    }
    // The length is valid, but larger than the rules permit.
    let (call, attached) = wrapping(&[1; 65]);
    let denied = admit(&w, &wrap_intent(&w, call), &two_versions(), attached).map(drop).unwrap_err();
    assert_eq!((denied.reason, &*denied.metadata["condition"]), (Reason::PolicyDenied, "context.wrap.bytes <= 64"));
    let long = WrapLabel { bytes: 65, ..label(1) };
    assert_eq!(reason(unwrap_blob(&w, &two_versions(), blob(long))), Reason::PolicyDenied);
    let elsewhere = WrapSpec { context: EncryptionContext::default(), call: generate(None) }.to_bytes();
    let elsewhere = Intent { content: elsewhere, ..wrap_intent(&w, generate(None)) };
    assert_eq!(reason(admit(&w, &elsewhere, &two_versions(), AttachedData::Nothing)), Reason::PolicyDenied);
}

#[test]
fn one_write_batch_holds_usage_result_and_log_entry_but_no_plaintext() {
    let w = World::new();
    let (call, attached) = wrapping(&[0xc5; 32]);
    let (_, in_progress) = started(admit(&w, &wrap_intent(&w, call), &two_versions(), attached).unwrap());
    let outcome = in_progress.with_ciphertext(vec![7; 109]);
    let batch = outcome.batch(&w.boots[0], NOW);
    let wrapped = WrappedKey { label: label(2), sealed: vec![7; 109] };
    let kek = KeyName::parse("vault").unwrap();
    let used = |number, wrapped| Write::Kek(KekWrite::Use { kek: kek.clone(), number: KekNumber(number), wrapped });
    assert_eq!(batch.writes[1], used(2, true));
    assert!(matches!(&batch.writes[2], Write::Complete { result, .. } if *result == outcome.to_bytes()));
    let what = Event::from_entry(&batch.log_entries[0]).unwrap().body;
    let EventBody::Wrapped(entry) = what else { panic!("another leaf") };
    assert_eq!(
        (entry.kind, entry.blob_digest, entry.number),
        (WrapKind::Wrap, Digest::of(&wrapped.to_bytes()), KekNumber(2))
    );
    let everything = format!("{batch:?}");
    assert!(!everything.contains("197, 197, 197") && !outcome.to_bytes().windows(3).any(|b| b == [0xc5; 3]));

    let old = blob(label(1));
    let call = WrapCall::Rewrap { blob: Digest::of(&old), version: None };
    let permit = admit(&w, &wrap_intent(&w, call), &two_versions(), AttachedData::Wrapped(old.clone())).unwrap();
    let (Job::Reencrypt { from, to, .. }, in_progress) = started(permit) else { panic!("another job") };
    assert_eq!((from.kek, to.kek), (KekId([1; 16]), KekId([2; 16])));
    let batch = in_progress.with_ciphertext(vec![6; 109]).batch(&w.boots[0], NOW);
    assert_eq!(batch.writes[1..3], [used(2, true), used(1, false)]);

    let (Job::Decrypt { sealed, .. }, in_progress) = started(unwrap_blob(&w, &two_versions(), old).unwrap()) else {
        panic!("another job")
    };
    assert_eq!(sealed, vec![7; 109]);
    // The policy was evaluated for 32 bytes.
    assert_eq!(in_progress.check(&SecretBytes::new(vec![1; 31])).unwrap_err().reason, Reason::Bug);
    let batch = in_progress.verified(&SecretBytes::new(vec![0xc5; 32])).unwrap().batch(&w.boots[0], NOW);
    assert_eq!(batch.writes[1], used(1, false));
}

/// A repeated request returns its plaintext again only if that is still permitted.
#[test]
fn retry_returns_the_plaintext_data_key_only_if_still_permitted() {
    let w = World::new();
    let intent = wrap_intent(&w, WrapCall::GenerateDataKey { bytes: 32, plaintext: true, version: None });
    let record = vault();
    let before = blob(label(1));
    let again = |versions: &[KekVersion], before: &[u8], now| {
        let kek = KekView { record: &record, state: KeyState::Active, versions, freezes: &Freezes::default() };
        admit_wrap(verified(&w, &intent), kek, AttachedData::Nothing, Some(before), &name(0), &w.bundle, now)
    };
    let (Job::Decrypt { params: under, .. }, _) = started(again(&two_versions(), &before, NOW).unwrap()) else {
        panic!("another job")
    };
    assert_eq!(under.kek, KekId([1; 16]));
    assert_eq!(reason(again(&two_versions(), &before, intent.expires_at.plus(MINUTE))), Reason::Expired);
    let off = [version(1, KekState::Disabled), version(2, KekState::Enabled)];
    assert_eq!(reason(again(&off, &before, NOW)), Reason::KekDisabled);
    assert_eq!(reason(again(&two_versions(), b"no blob", NOW)), Reason::Tampered);
}

fn change(w: &World, change: KekChange, versions: &[KekVersion]) -> Result<Permit<PlannedKekChange>, Refusal> {
    let intent = change_intent(w, &KekSpec::Change(change));
    let record = vault();
    let freezes = Freezes::default();
    let kek = KekView { record: &record, state: KeyState::Active, versions, freezes: &freezes };
    admit_change_kek(verified(w, &intent), kek, HOUR, &name(0), &w.bundle, NOW)
}

pub fn change_intent(w: &World, spec: &KekSpec) -> Intent {
    let action = if matches!(spec, KekSpec::Create { .. }) { Action::CreateKek } else { Action::ChangeKek };
    Intent { action, kind: ContentKind::KekSpec, content: spec.to_bytes(), ..wrap_intent(w, generate(None)) }
}

#[test]
fn kek_changes_respect_version_states_and_the_minimum_delay() {
    let w = World::new();
    let n = KekNumber(1);
    let KekPlan::Generate(next) = change(&w, KekChange::Rotate, &two_versions()).unwrap().operation().plan else {
        panic!("no rotation")
    };
    assert_eq!(next, KekNumber(3));
    let to = |c, state| match change(&w, c, &[version(1, state)]).map(|p| p.operation().plan) {
        Ok(KekPlan::Transition { to, .. }) => Ok(to),
        Ok(KekPlan::Replicate(version)) => Ok(version.state),
        Ok(KekPlan::Generate(_)) => panic!("a rotation"),
        Err(refusal) => Err(refusal.reason),
    };
    let at = NOW.plus(HOUR);
    let pending = KekState::PendingDestruction { at };
    assert_eq!(to(KekChange::Disable(n), KekState::Enabled), Ok(KekState::Disabled));
    assert_eq!(to(KekChange::Enable(n), KekState::Disabled), Ok(KekState::Enabled));
    assert_eq!(to(KekChange::Destroy(n, 3_600), KekState::Disabled), Ok(pending));
    assert_eq!(to(KekChange::Cancel(n), pending), Ok(KekState::Disabled));
    assert_eq!(to(KekChange::Enable(n), KekState::Enabled), Err(Reason::KekState));
    assert_eq!(to(KekChange::Enable(n), pending), Err(Reason::KekState));
    assert_eq!(to(KekChange::Cancel(n), KekState::Enabled), Err(Reason::KekState));
    // Replication does not change a version's state.
    for state in [KekState::Enabled, KekState::Disabled, pending] {
        assert_eq!(to(KekChange::Replicate(n), state), Ok(state));
    }
    for gone in [KekState::Destroying, KekState::Destroyed] {
        for c in [KekChange::Enable(n), KekChange::Cancel(n), KekChange::Replicate(n), KekChange::Destroy(n, 3_600)] {
            assert_eq!(to(c, gone), Err(Reason::KekDestroyed));
        }
    }
    assert_eq!(to(KekChange::Destroy(n, 3_599), KekState::Enabled), Err(Reason::ParameterRange));
    assert_eq!(to(KekChange::Destroy(n, 30 * 24 * 3_600 + 1), KekState::Enabled), Err(Reason::ParameterRange));
    assert_eq!(to(KekChange::Disable(KekNumber(2)), KekState::Enabled), Err(Reason::KekVersionUnknown));
    assert_eq!(reason(change(&w, KekChange::Disable(KekNumber(2)), &two_versions())), Reason::PolicyDenied);

    let permit = change(&w, KekChange::Rotate, &two_versions()).unwrap();
    let made = GeneratedKek { check_value: KeyCheckValue([3; 3]), wrapped_for_standby: None };
    let third = new_version(next, KekId([3; 16]), &made, NOW);
    let batch = permit.start_uncharged().unwrap().batch(&third, Some(vec![1]), &w.boots[0], NOW);
    assert!(matches!(&batch.writes[1], Write::Kek(KekWrite::Put { version, .. }) if *version == third));
    assert!(matches!(&batch.writes[2], Write::Complete { .. }));
}

#[test]
fn kek_version_is_destroyed_in_two_steps_and_never_early() {
    let w = World::new();
    let kek = KeyName::parse("vault").unwrap();
    let pending = version(1, KekState::PendingDestruction { at: NOW });
    let end =
        |version: &KekVersion, event, now| destroy_batch(&kek, version, event, &w.boots[0], now).map(|(_, v)| v.state);
    assert_eq!(end(&pending, KekEvent::Destroying, NOW.minus(1)), None);
    assert_eq!(end(&pending, KekEvent::Destroyed, NOW), None);
    assert_eq!(end(&pending, KekEvent::Destroying, NOW), Some(KekState::Destroying));
    let destroying = version(1, KekState::Destroying);
    assert_eq!(end(&destroying, KekEvent::Destroyed, NOW), Some(KekState::Destroyed));
    assert_eq!(end(&version(1, KekState::Enabled), KekEvent::Destroying, NOW), None);
}

#[test]
fn kek_is_created_and_announced_like_a_signing_key() {
    let w = World::new();
    let intent = change_intent(&w, &KekSpec::Create { home: name(0) });
    let permit = admit_create_hsm(verified(&w, &intent), None, &name(0), &Freezes::default(), &w.bundle, NOW).unwrap();
    assert_eq!((permit.operation(), permit.rule()), (&RequestedKey::Kek { home: name(0) }, "make-keks"));
    let record = permit.start_uncharged().unwrap().record(vault().material, &w.boots[0]).unwrap();
    let message = record.sign(w.boots[0].key(), w.boots[0].cert());
    let announced = check_announcement(&verified(&w, &intent), &message, &name(0), w.bundle.roster()).unwrap();
    assert_eq!((&announced, announced.purpose), (&record, ExactPurpose::Wrap));
    // An intent to change a KEK cannot create one.
    let rotate = change_intent(&w, &KekSpec::Change(KekChange::Rotate));
    let as_creation = Intent { action: Action::CreateKek, ..rotate.clone() };
    assert_eq!(
        reason(admit_create_hsm(verified(&w, &as_creation), None, &name(0), &Freezes::default(), &w.bundle, NOW)),
        Reason::Malformed
    );
    let elsewhere = change_intent(&w, &KekSpec::Create { home: name(1) });
    assert_eq!(
        reason(admit_create_hsm(verified(&w, &elsewhere), None, &name(0), &Freezes::default(), &w.bundle, NOW)),
        Reason::HomeNode
    );
    let as_change = Intent { action: Action::ChangeKek, ..intent };
    let record = vault();
    let versions = two_versions();
    let freezes = Freezes::default();
    let kek = KekView { record: &record, state: KeyState::Active, versions: &versions, freezes: &freezes };
    let outcome = admit_change_kek(verified(&w, &as_change), kek, HOUR, &name(0), &w.bundle, NOW);
    assert_eq!(reason(outcome), Reason::Malformed);
    assert_eq!(describe(&rotate).unwrap(), "rotate");
    assert_eq!(describe(&wrap_intent(&w, generate(None))).unwrap(), "data key of 32 bytes for app=ledger");
}

#[test]
fn last_version_of_a_kek_still_wraps_and_its_rotation_advises_a_new_kek() {
    let w = World::new();
    let up_to = |number| {
        [version(1, KekState::Enabled), KekVersion { number: KekNumber(number), ..version(2, KekState::Enabled) }]
    };
    assert!(change(&w, KekChange::Rotate, &up_to(4_095)).is_ok());

    let refusal = change(&w, KekChange::Rotate, &up_to(4_096)).map(drop).unwrap_err();
    assert!(refusal.metadata.get("detail").unwrap().ends_with("create a new KEK"));

    let (call, attached) = wrapping(b"secret");
    assert!(admit(&w, &wrap_intent(&w, call), &up_to(4_096), attached).is_ok());
}

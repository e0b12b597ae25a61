//! KEKs of the cluster of [`World`].

use super::world::*;
use tally_audit::event::{CausingRequest, EventBody, KekChanged, KekCreated, KekUsed};
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::*;

pub const VAULT: &str = "vault";

/// Key and check value of a version.
pub fn kek_key(n: u8) -> (KekId, KeyCheckValue) {
    (KekId([n; 16]), KeyCheckValue([n, 0, n]))
}

pub fn causing_request(intent: &Intent) -> CausingRequest {
    CausingRequest { tenant: intent.tenant.clone(), request_id: intent.request_id, intent_digest: intent.digest() }
}

impl World {
    /// The record of `vault`, made at a node; its first version has key 1.
    pub fn kek_record(&self, home: usize) -> HsmKeyRecord {
        let (id, check_value) = kek_key(1);
        HsmKeyRecord {
            cluster: self.roster.cluster.clone(),
            name: key_name(VAULT),
            tenant: tenant(),
            request_id: request(100),
            purpose: ExactPurpose::Wrap,
            home: node_name(home),
            material: Material::Kek { id, check_value },
            imported: false,
        }
    }

    fn kek_intent(&self, n: u8, action: Action, kind: ContentKind, content: Vec<u8>) -> Intent {
        let purpose = Purpose::Wrap;
        Intent { action, kind, content, purpose, path: DerivationPath::default(), ..self.intent(n, VAULT) }
    }

    pub fn kek_spec_intent(&self, n: u8, spec: &KekSpec) -> Intent {
        let action = if matches!(spec, KekSpec::Create { .. }) { Action::CreateKek } else { Action::ChangeKek };
        self.kek_intent(n, action, ContentKind::KekSpec, spec.to_bytes())
    }

    pub fn wrap_intent(&self, n: u8, call: WrapCall) -> Intent {
        let spec = WrapSpec { context: EncryptionContext::default(), call };
        self.kek_intent(n, spec.call.kind().action(), ContentKind::WrapSpec, spec.to_bytes())
    }

    /// The events that a node logs when it creates `vault`.
    pub fn kek_creation(&self, i: usize) -> Vec<EventBody> {
        let intent = self.kek_spec_intent(100, &KekSpec::Create { home: node_name(i) });
        let record = self.kek_record(i);
        let named = EventBody::HsmKeyPending { record: record.to_bytes() };
        let created = kek_created(&intent, 1, 1);
        vec![self.received(&intent), self.permitted(&intent), named, created, self.hsm_active(&record, &[0, 1])]
    }

    /// The events that a node logs when it changes `vault`.
    pub fn kek_change(&self, n: u8, change: KekChange, event: KekEvent) -> Vec<EventBody> {
        let intent = self.kek_spec_intent(n, &KekSpec::Change(change));
        let number = change.version().unwrap();
        let changed = KekChanged { cause: Some(causing_request(&intent)), kek: key_name(VAULT), number, event };
        vec![self.received(&intent), self.permitted(&intent), EventBody::KekChanged(changed)]
    }

    pub fn kek_rotation(&self, n: u8, number: u32) -> Vec<EventBody> {
        let intent = self.kek_spec_intent(n, &KekSpec::Change(KekChange::Rotate));
        let created = kek_created(&intent, number, u8::try_from(number).unwrap());
        vec![self.received(&intent), self.permitted(&intent), created]
    }

    /// The events that a node logs when it wraps or unwraps with a version.
    pub fn kek_call(&self, n: u8, call: WrapCall, number: u32, from: Option<u32>) -> Vec<EventBody> {
        let intent = self.wrap_intent(n, call);
        vec![self.received(&intent), self.permitted(&intent), wrapped(&intent, number, from)]
    }

    /// A full KEK lifecycle: creation, use, rotation, further use, and destruction of the first version.
    pub fn kek_lifecycle(&self, i: usize) -> Vec<EventBody> {
        let first = KekNumber(1);
        let at = UnixMillis(1);
        [
            self.kek_creation(i),
            self.kek_call(101, generate_data_key(), 1, None),
            self.kek_rotation(102, 2),
            self.kek_call(103, rewrap(), 2, Some(1)),
            self.kek_change(104, KekChange::Disable(first), KekEvent::Disabled),
            self.kek_change(105, KekChange::Enable(first), KekEvent::Enabled),
            self.kek_change(106, KekChange::Destroy(first, 0), KekEvent::DestructionScheduled { at }),
            self.kek_change(107, KekChange::Cancel(first), KekEvent::DestructionCancelled),
            self.kek_change(108, KekChange::Destroy(first, 0), KekEvent::DestructionScheduled { at }),
            vec![due(KekEvent::Destroying), due(KekEvent::Destroyed)],
            self.kek_call(109, WrapCall::Unwrap { blob: blob() }, 2, None),
        ]
        .concat()
    }
}

/// A change to version 1 that happens without a request.
pub fn due(event: KekEvent) -> EventBody {
    EventBody::KekChanged(KekChanged { cause: None, kek: key_name(VAULT), number: KekNumber(1), event })
}

pub fn kek_created(intent: &Intent, number: u32, key: u8) -> EventBody {
    let (id, check_value) = kek_key(key);
    EventBody::KekCreated(KekCreated {
        cause: causing_request(intent),
        kek: key_name(VAULT),
        number: KekNumber(number),
        id,
        check_value,
    })
}

pub fn wrapped(intent: &Intent, number: u32, from: Option<u32>) -> EventBody {
    let kind = WrapKind::of(intent.action).unwrap();
    let number = KekNumber(number);
    let from = from.map(KekNumber);
    EventBody::Wrapped(KekUsed {
        cause: causing_request(intent),
        kind,
        kek: key_name(VAULT),
        number,
        source_version: from,
        blob_digest: blob(),
    })
}

pub fn blob() -> Digest {
    Digest([0xb1; 32])
}

pub fn generate_data_key() -> WrapCall {
    WrapCall::GenerateDataKey { bytes: 32, plaintext: false, version: None }
}

pub fn rewrap() -> WrapCall {
    WrapCall::Rewrap { blob: Digest([0xb0; 32]), version: None }
}

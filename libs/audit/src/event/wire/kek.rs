//! The protobuf form of audit log entries about KEKs.

use super::{BadLogEntry, digest, key, request_id, tenant};
use crate::event::{CausingRequest, HsmKeyRestored, KekChanged, KekCreated, Wrapped};
use crate::schema::{CausingRequestBody, HsmKeyRestoredBody, KekChangedBody, KekCreatedBody, WrappedBody};
use tally_domain::backup_image::VersionImage;
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::{Action, KekEvent, KekNumber, KekVersion, UnixMillis, WrapKind};

impl From<&HsmKeyRestored> for HsmKeyRestoredBody {
    fn from(r: &HsmKeyRestored) -> Self {
        let image = |v: &KekVersion| VersionImage {
            number: v.number.0,
            object: v.id.0.to_vec(),
            check_value: v.check_value.0.to_vec(),
            state: v.state.as_str().into(),
            destroy_at: v.state.destroy_at().map(|at| at.0.cast_signed()),
            created_at: v.created_at.0.cast_signed(),
            wraps: 0,
        };
        Self { key: r.key.as_str().into(), file: r.file.0.to_vec(), versions: r.versions.iter().map(image).collect() }
    }
}

impl TryFrom<HsmKeyRestoredBody> for HsmKeyRestored {
    type Error = BadLogEntry;

    fn try_from(b: HsmKeyRestoredBody) -> Result<Self, BadLogEntry> {
        let versions: Option<_> = b.versions.iter().map(|v| v.read().filter(|_| v.wraps == 0)).collect();
        Ok(Self {
            key: key(&b.key)?,
            file: digest("file", &b.file)?,
            versions: versions.ok_or(BadLogEntry::Field("versions"))?,
        })
    }
}

impl From<&CausingRequest> for CausingRequestBody {
    fn from(a: &CausingRequest) -> Self {
        Self {
            tenant: a.tenant.as_str().into(),
            request_id: a.request_id.0.to_vec(),
            intent_digest: a.intent_digest.0.to_vec(),
        }
    }
}

impl From<&KekCreated> for KekCreatedBody {
    fn from(m: &KekCreated) -> Self {
        Self {
            cause: Some((&m.cause).into()),
            kek: m.kek.as_str().into(),
            number: m.number.0,
            id: m.id.0.to_vec(),
            check_value: m.check_value.0.to_vec(),
        }
    }
}

impl From<&KekChanged> for KekChangedBody {
    fn from(c: &KekChanged) -> Self {
        let destroy_at_ms = match c.event {
            KekEvent::DestructionScheduled { at } => Some(at.0),
            _ => None,
        };
        Self {
            cause: c.cause.as_ref().map(Into::into),
            kek: c.kek.as_str().into(),
            number: c.number.0,
            event: c.event.as_str().into(),
            destroy_at_ms,
        }
    }
}

impl From<&Wrapped> for WrappedBody {
    fn from(w: &Wrapped) -> Self {
        Self {
            cause: Some((&w.cause).into()),
            call: w.kind.action().number(),
            kek: w.kek.as_str().into(),
            number: w.number.0,
            from: w.from.map(|n| n.0),
            blob: w.blob.0.to_vec(),
        }
    }
}

impl TryFrom<CausingRequestBody> for CausingRequest {
    type Error = BadLogEntry;

    fn try_from(b: CausingRequestBody) -> Result<Self, BadLogEntry> {
        Ok(Self {
            tenant: tenant(&b.tenant)?,
            request_id: request_id(&b.request_id)?,
            intent_digest: digest("intent_digest", &b.intent_digest)?,
        })
    }
}

impl TryFrom<KekCreatedBody> for KekCreated {
    type Error = BadLogEntry;

    fn try_from(b: KekCreatedBody) -> Result<Self, BadLogEntry> {
        let bad = |field| move |_| BadLogEntry::Field(field);
        Ok(Self {
            cause: b.cause.ok_or(BadLogEntry::Field("by"))?.try_into()?,
            kek: key(&b.kek)?,
            number: number(b.number)?,
            id: KekId(b.id.as_slice().try_into().map_err(bad("id"))?),
            check_value: KeyCheckValue(b.check_value.as_slice().try_into().map_err(bad("check_value"))?),
        })
    }
}

impl TryFrom<KekChangedBody> for KekChanged {
    type Error = BadLogEntry;

    fn try_from(b: KekChangedBody) -> Result<Self, BadLogEntry> {
        let event = match (b.event.as_str(), b.destroy_at_ms) {
            ("disabled", None) => KekEvent::Disabled,
            ("enabled", None) => KekEvent::Enabled,
            ("destruction-scheduled", Some(at)) => KekEvent::DestructionScheduled { at: UnixMillis(at) },
            ("destruction-cancelled", None) => KekEvent::DestructionCancelled,
            ("destroying", None) => KekEvent::Destroying,
            ("destroyed", None) => KekEvent::Destroyed,
            ("replicated", None) => KekEvent::Replicated,
            _ => return Err(BadLogEntry::Field("event")),
        };
        let cause = b.cause.map(TryInto::try_into).transpose()?;
        Ok(Self { cause, kek: key(&b.kek)?, number: number(b.number)?, event })
    }
}

impl TryFrom<WrappedBody> for Wrapped {
    type Error = BadLogEntry;

    fn try_from(b: WrappedBody) -> Result<Self, BadLogEntry> {
        let kind = Action::from_number(b.call).and_then(WrapKind::of);
        Ok(Self {
            cause: b.cause.ok_or(BadLogEntry::Field("by"))?.try_into()?,
            kind: kind.ok_or(BadLogEntry::Field("call"))?,
            kek: key(&b.kek)?,
            number: number(b.number)?,
            from: b.from.map(number).transpose()?,
            blob: digest("blob", &b.blob)?,
        })
    }
}

fn number(n: u32) -> Result<KekNumber, BadLogEntry> {
    if n == 0 { Err(BadLogEntry::Field("number")) } else { Ok(KekNumber(n)) }
}

//! The protobuf form of audit log entries about KEKs.

use super::{BadLogEntry, parse_digest, parse_key, parse_request_id, parse_tenant};
use crate::event::{CausingRequest, HsmKeyRestored, KekChanged, KekCreated, KekUsed};
use crate::schema::{CausingRequestBody, HsmKeyRestoredBody, KekChangedBody, KekCreatedBody, WrappedBody};
use tally_domain::backup_image::VersionImage;
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::{Action, KekEvent, KekNumber, KekVersion, UnixMillis, WrapKind};

impl From<&HsmKeyRestored> for HsmKeyRestoredBody {
    fn from(restored: &HsmKeyRestored) -> Self {
        let image = |v: &KekVersion| VersionImage {
            number: v.number.0,
            object: v.id.0.to_vec(),
            check_value: v.check_value.0.to_vec(),
            state: v.state.as_str().into(),
            destroy_at: v.state.destroy_at().map(|at| at.0.cast_signed()),
            created_at: v.created_at.0.cast_signed(),
            wraps: 0,
        };
        Self {
            key: restored.key.as_str().into(),
            file: restored.file_digest.0.to_vec(),
            versions: restored.versions.iter().map(image).collect(),
        }
    }
}

impl TryFrom<HsmKeyRestoredBody> for HsmKeyRestored {
    type Error = BadLogEntry;

    fn try_from(body: HsmKeyRestoredBody) -> Result<Self, BadLogEntry> {
        let versions: Option<_> = body.versions.iter().map(|v| v.read().filter(|_| v.wraps == 0)).collect();
        Ok(Self {
            key: parse_key(&body.key)?,
            file_digest: parse_digest("file", &body.file)?,
            versions: versions.ok_or(BadLogEntry::Field("versions"))?,
        })
    }
}

impl From<&CausingRequest> for CausingRequestBody {
    fn from(cause: &CausingRequest) -> Self {
        Self {
            tenant: cause.tenant.as_str().into(),
            request_id: cause.request_id.0.to_vec(),
            intent_digest: cause.intent_digest.0.to_vec(),
        }
    }
}

impl From<&KekCreated> for KekCreatedBody {
    fn from(created: &KekCreated) -> Self {
        Self {
            cause: Some((&created.cause).into()),
            kek: created.kek.as_str().into(),
            number: created.number.0,
            id: created.id.0.to_vec(),
            check_value: created.check_value.0.to_vec(),
        }
    }
}

impl From<&KekChanged> for KekChangedBody {
    fn from(change: &KekChanged) -> Self {
        let destroy_at_ms = match change.event {
            KekEvent::DestructionScheduled { at } => Some(at.0),
            _ => None,
        };
        Self {
            cause: change.cause.as_ref().map(Into::into),
            kek: change.kek.as_str().into(),
            number: change.number.0,
            event: change.event.as_str().into(),
            destroy_at_ms,
        }
    }
}

impl From<&KekUsed> for WrappedBody {
    fn from(w: &KekUsed) -> Self {
        Self {
            cause: Some((&w.cause).into()),
            call: w.kind.action().number(),
            kek: w.kek.as_str().into(),
            number: w.number.0,
            from: w.source_version.map(|n| n.0),
            blob: w.blob_digest.0.to_vec(),
        }
    }
}

impl TryFrom<CausingRequestBody> for CausingRequest {
    type Error = BadLogEntry;

    fn try_from(body: CausingRequestBody) -> Result<Self, BadLogEntry> {
        Ok(Self {
            tenant: parse_tenant(&body.tenant)?,
            request_id: parse_request_id(&body.request_id)?,
            intent_digest: parse_digest("intent_digest", &body.intent_digest)?,
        })
    }
}

impl TryFrom<KekCreatedBody> for KekCreated {
    type Error = BadLogEntry;

    fn try_from(body: KekCreatedBody) -> Result<Self, BadLogEntry> {
        let invalid_field = |field| move |_| BadLogEntry::Field(field);
        Ok(Self {
            cause: body.cause.ok_or(BadLogEntry::Field("by"))?.try_into()?,
            kek: parse_key(&body.kek)?,
            number: number(body.number)?,
            id: KekId(body.id.as_slice().try_into().map_err(invalid_field("id"))?),
            check_value: KeyCheckValue(body.check_value.as_slice().try_into().map_err(invalid_field("check_value"))?),
        })
    }
}

impl TryFrom<KekChangedBody> for KekChanged {
    type Error = BadLogEntry;

    fn try_from(body: KekChangedBody) -> Result<Self, BadLogEntry> {
        let event = match (body.event.as_str(), body.destroy_at_ms) {
            ("disabled", None) => KekEvent::Disabled,
            ("enabled", None) => KekEvent::Enabled,
            ("destruction-scheduled", Some(at)) => KekEvent::DestructionScheduled { at: UnixMillis(at) },
            ("destruction-cancelled", None) => KekEvent::DestructionCancelled,
            ("destroying", None) => KekEvent::Destroying,
            ("destroyed", None) => KekEvent::Destroyed,
            ("replicated", None) => KekEvent::Replicated,
            _ => return Err(BadLogEntry::Field("event")),
        };
        let cause = body.cause.map(TryInto::try_into).transpose()?;
        Ok(Self { cause, kek: parse_key(&body.kek)?, number: number(body.number)?, event })
    }
}

impl TryFrom<WrappedBody> for KekUsed {
    type Error = BadLogEntry;

    fn try_from(body: WrappedBody) -> Result<Self, BadLogEntry> {
        let kind = Action::from_number(body.call).and_then(WrapKind::of);
        Ok(Self {
            cause: body.cause.ok_or(BadLogEntry::Field("by"))?.try_into()?,
            kind: kind.ok_or(BadLogEntry::Field("call"))?,
            kek: parse_key(&body.kek)?,
            number: number(body.number)?,
            source_version: body.from.map(number).transpose()?,
            blob_digest: parse_digest("blob", &body.blob)?,
        })
    }
}

fn number(n: u32) -> Result<KekNumber, BadLogEntry> {
    if n == 0 { Err(BadLogEntry::Field("number")) } else { Ok(KekNumber(n)) }
}

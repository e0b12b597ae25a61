//! The audit log entry of a completed request. The first signature has its own fields, so a request with one signature
//! is encoded identically in every software version.

use super::fields::{parse_digest, parse_key, parse_request_id, parse_tenant};
use crate::event::{BadLogEntry, EventBody, LoggedSignature};
use crate::schema::{CompletedBody, SignatureBody};
use tally_domain::signatures::SWEEP_SIGNATURES_MAX;
use tally_domain::{DerivationPath, Digest, KeyName, RequestId, Tenant};

impl CompletedBody {
    pub(super) fn new(
        tenant: &Tenant,
        request_id: &RequestId,
        intent_digest: &Digest,
        key: &KeyName,
        signatures: &[LoggedSignature],
    ) -> Self {
        let mut bodies = signatures.iter().cloned().map(|LoggedSignature { path, signature, public_key, to_sign }| {
            SignatureBody { path: path.steps().to_vec(), signature, public_key, to_sign }
        });
        // An event without signatures is encoded with one empty signature, which the audit reports.
        let SignatureBody { path, signature, public_key, to_sign } = bodies.next().unwrap_or_default();
        Self {
            tenant: tenant.as_str().into(),
            request_id: request_id.0.to_vec(),
            intent_digest: intent_digest.0.to_vec(),
            key: key.as_str().into(),
            path,
            signature,
            public_key,
            to_sign,
            additional: bodies.collect(),
        }
    }
}

impl TryFrom<CompletedBody> for EventBody {
    type Error = BadLogEntry;

    fn try_from(body: CompletedBody) -> Result<Self, BadLogEntry> {
        let CompletedBody { path, signature, public_key, to_sign, additional, .. } = body;
        if additional.len() >= SWEEP_SIGNATURES_MAX {
            return Err(BadLogEntry::Field("signatures"));
        }
        let read = |SignatureBody { path, signature, public_key, to_sign }| {
            let path = DerivationPath::new(path).map_err(|_| BadLogEntry::Field("path"))?;
            Ok(LoggedSignature { path, signature, public_key, to_sign })
        };
        let all = std::iter::once(SignatureBody { path, signature, public_key, to_sign }).chain(additional);
        Ok(Self::Completed {
            tenant: parse_tenant(&body.tenant)?,
            request_id: parse_request_id(&body.request_id)?,
            intent_digest: parse_digest("intent_digest", &body.intent_digest)?,
            key: parse_key(&body.key)?,
            signatures: all.map(read).collect::<Result<_, _>>()?,
        })
    }
}

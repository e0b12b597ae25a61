//! Approvals. An approver signs the request, the summary they were shown, and the policy bundle. The signature is valid
//! for no other purpose.

mod window;

pub use window::{APPROVAL_WINDOW_MAX_MS, ExtendedWindow};

use crate::base::digest::Digest;
use crate::base::ids::{ApproverName, ClusterId, RequestId, Tenant};
use crate::base::time::UnixMillis;
use crate::crypto::dsse::{Envelope, SigningKey};
use crate::request::intent::decode_canonical;
use crate::request::passkey::{ApproverKey, SignatureWeight};
use prost::Message as _;
use tally_formats::ApprovalBody;

/// DSSE payload type of an approval.
pub const APPROVAL_TYPE: &str = "application/vnd.tally.approval.v1+protobuf";

/// Maximum length of a rejection reason. Like a client's note, it is written to every audit log.
pub const REASON_MAX_BYTES: usize = 256;

/// An approver's decision on a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The request may be done.
    Approve,
    /// The request may not be done; this is final.
    Reject,
}

/// The content of an approval, which the approver signs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Approval {
    pub cluster: ClusterId,
    pub tenant: Tenant,
    pub request_id: RequestId,
    pub intent_digest: Digest,
    /// Digest of the summary that the approver was shown (S-2.2 step 14).
    pub summary_digest: Digest,
    /// Digest of the bundle under which the summary was made.
    pub bundle: Digest,
    pub verdict: Verdict,
    pub approver: ApproverName,
    /// The time from which the approval is no longer valid.
    pub expires_at: UnixMillis,
}

/// Why bytes are not an approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadApproval {
    #[error("the approval is not canonical protobuf of known, valid fields")]
    NotCanonical,
    /// The signature is not by one of the approver's keys.
    #[error(
        "the approval's signature does not verify under any of the approver's keys; check that the key file or \
         passkey belongs to this approver"
    )]
    Signature,
}

impl Approval {
    /// The canonical bytes that an approver signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.to_bytes_with_reason("")
    }

    /// The canonical bytes of a rejection with a reason, supported from edition 2 on. See
    /// [`Approval::is_valid_reason`].
    pub fn to_bytes_with_reason(&self, reason: &str) -> Vec<u8> {
        ApprovalBody {
            cluster: self.cluster.as_str().into(),
            tenant: self.tenant.as_str().into(),
            request_id: self.request_id.0.to_vec(),
            intent_digest: self.intent_digest.0.to_vec(),
            summary_digest: self.summary_digest.0.to_vec(),
            bundle: self.bundle.0.to_vec(),
            verdict: self.verdict.number(),
            approver: self.approver.as_str().into(),
            expires_at_ms: self.expires_at.0,
            reason: reason.into(),
        }
        .encode_to_vec()
    }

    /// Whether a text can be a reason: one line of at most [`REASON_MAX_BYTES`].
    pub fn is_valid_reason(text: &str) -> bool {
        text.len() <= REASON_MAX_BYTES && !text.chars().any(char::is_control)
    }

    /// Returns the reason in an already validated rejection, or an empty string if it has none.
    pub fn reason(envelope: &Envelope) -> String {
        ApprovalBody::decode(envelope.payload.as_slice()).map(|body| body.reason).unwrap_or_default()
    }

    pub fn sign(&self, key: &SigningKey) -> Envelope {
        key.seal(APPROVAL_TYPE, self.to_bytes())
    }

    /// The approver that the payload names, unverified. Use it only to look up the keys that verify the signature.
    ///
    /// # Errors
    /// [`BadApproval::NotCanonical`].
    pub fn claimed_approver(envelope: &Envelope) -> Result<ApproverName, BadApproval> {
        Self::read(&envelope.payload).map(|approval| approval.approver)
    }

    /// The request that the payload names, unverified. Use it only to look up the request.
    ///
    /// # Errors
    /// [`BadApproval::NotCanonical`].
    pub fn claimed_request(envelope: &Envelope) -> Result<(Tenant, RequestId), BadApproval> {
        Self::read(&envelope.payload).map(|approval| (approval.tenant, approval.request_id))
    }

    /// Decodes an approval without verifying its signature. Rely on the result only if the signature is verified
    /// separately.
    ///
    /// # Errors
    /// [`BadApproval::NotCanonical`].
    pub fn read_unverified(envelope: &Envelope) -> Result<Self, BadApproval> {
        Self::read(&envelope.payload)
    }

    /// Verifies the signature over the received payload before decoding it.
    ///
    /// The envelope's key ID must match the signing key, because the signature does not cover it. A passkey approval
    /// must be signed at as many consoles as the bundle requires. A rejection needs only one.
    ///
    /// # Errors
    /// [`BadApproval`].
    pub fn verify<K: Clone + Into<ApproverKey>>(envelope: &Envelope, keys: &[K]) -> Result<Self, BadApproval> {
        let ([sole_signature], APPROVAL_TYPE) = (envelope.signatures.as_slice(), envelope.payload_type.as_str()) else {
            return Err(BadApproval::Signature);
        };
        let key = keys.iter().cloned().map(K::into).find(|key| key.to_string() == sole_signature.key_id);
        let weight =
            key.and_then(|key| key.verify(envelope, &sole_signature.signature)).ok_or(BadApproval::Signature)?;
        let approval = Self::read(&envelope.payload)?;
        let is_sufficient = weight == SignatureWeight::Full || approval.verdict == Verdict::Reject;
        if is_sufficient { Ok(approval) } else { Err(BadApproval::Signature) }
    }

    fn read(payload: &[u8]) -> Result<Self, BadApproval> {
        let body: ApprovalBody = decode_canonical(payload).map_err(|_| BadApproval::NotCanonical)?;
        Self::from_body(&body).ok_or(BadApproval::NotCanonical)
    }

    fn from_body(b: &ApprovalBody) -> Option<Self> {
        let reason_allowed = b.reason.is_empty() || b.verdict == Verdict::Reject.number();
        (reason_allowed && Self::is_valid_reason(&b.reason)).then_some(())?;
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            tenant: Tenant::parse(&b.tenant).ok()?,
            request_id: RequestId::from_slice(&b.request_id)?,
            intent_digest: Digest::from_slice(&b.intent_digest)?,
            summary_digest: Digest::from_slice(&b.summary_digest)?,
            bundle: Digest::from_slice(&b.bundle)?,
            verdict: Verdict::from_number(b.verdict)?,
            approver: ApproverName::parse(&b.approver).ok()?,
            expires_at: UnixMillis(b.expires_at_ms),
        })
    }
}

impl Verdict {
    /// The verdict's number in signed and stored bytes.
    pub fn number(self) -> u32 {
        match self {
            Self::Approve => 1,
            Self::Reject => 2,
        }
    }

    pub fn from_number(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::Approve),
            2 => Some(Self::Reject),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Approval {
        Approval {
            cluster: ClusterId::parse("prod").unwrap(),
            tenant: Tenant::parse("acme").unwrap(),
            request_id: RequestId([3; 16]),
            intent_digest: Digest([4; 32]),
            summary_digest: Digest([5; 32]),
            bundle: Digest([6; 32]),
            verdict: Verdict::Approve,
            approver: ApproverName::parse("alice").unwrap(),
            expires_at: UnixMillis(7),
        }
    }

    #[test]
    fn s_2_0_every_flipped_bit_of_an_approval_is_refused() {
        let key = SigningKey::ed25519(&[1; 32]);
        let keys = [SigningKey::ed25519(&[2; 32]).verifying_key(), key.verifying_key()];
        let good = sample().sign(&key);
        assert_eq!(Approval::verify(&good, &keys), Ok(sample()));
        let bytes = good.encode_to_vec();
        for i in 0..bytes.len() {
            for bit in 0..8 {
                let mut bad = bytes.clone();
                bad[i] ^= 1 << bit;
                let verified = Envelope::decode(bad.as_slice()).map(|e| Approval::verify(&e, &keys));
                assert!(!matches!(verified, Ok(Ok(_))), "byte {i} bit {bit}");
            }
        }
    }

    #[test]
    fn foreign_keys_and_non_canonical_encodings_are_rejected_even_if_signed() {
        let key = SigningKey::ed25519(&[1; 32]);
        let keys = [key.verifying_key()];
        assert_eq!(
            Approval::verify(&sample().sign(&SigningKey::ed25519(&[2; 32])), &keys),
            Err(BadApproval::Signature)
        );
        let mut unknown = sample().to_bytes();
        unknown.extend_from_slice(&[0x98, 0x06, 0x01]); // field 99, varint 1
        for payload in [unknown, vec![], vec![0xff]] {
            let envelope = key.seal(APPROVAL_TYPE, payload);
            assert_eq!(Approval::verify(&envelope, &keys), Err(BadApproval::NotCanonical));
        }
        let other_type = key.seal(crate::request::intent::PAYLOAD_TYPE, sample().to_bytes());
        assert_eq!(Approval::verify(&other_type, &keys), Err(BadApproval::Signature));
    }
}

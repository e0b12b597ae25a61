//! Release of partial signatures. A partial is computed under a quorum certificate, made durable, and only then sent.
//! If a request has several signatures, their partials are one value here, and one write releases them all.
//!
//! A signature needs the partials of all t members of the signer set, and a node computes its own only in [`compute`].
//! That function takes a [`CertifiedVote`], so an honest member contributes nothing until
//! [every member has voted](crate::reservations::ballot) (invariant 4, and section 10.2 of the specification).
//!
//! The store accepts either a partial or a promise never to release one, but not both. Writing before sending therefore
//! ensures that a node cannot make that promise about a partial that a peer has, even after a crash (invariant 5).

use crate::boot::BootIdentity;
use crate::reservations::CertifiedVote;
use crate::sign_permit::SignRequest;
use prost::Message as _;
use tally_audit::event::EventBody;
use tally_domain::digest::TaggedHash;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{Digest, PartyIndex, UnixMillis};
use tally_mpc::{BatchCombiner, Fault, KeyShare, Presignatures, SignInput, Signature, batch};
use tally_ports::store::{AttemptId, Write, WriteBatch};

/// A partial signature that is not durable yet. Its bytes cannot be read. They go into the write batch and, once that
/// is durable, into [`ReleasedPartial`].
#[must_use]
pub struct UnreleasedPartial {
    combiner: BatchCombiner,
    partial: Vec<u8>,
    certified: CertifiedVote,
}

/// A partial signature that is on disk and may be sent. A session gets one only after the commit is confirmed.
#[must_use]
pub struct ReleasedPartial {
    /// Collects the other partials.
    pub(crate) combiner: BatchCombiner,
    /// The bytes to send.
    pub(crate) partial: Vec<u8>,
    /// The certificate that allowed it.
    pub(crate) certificate: QuorumCertificate,
}

/// Returns the public input of each signing equation. All members derive the same inputs. The entropy comes from the
/// session's fresh nonces and from the one-time material (S-3.11).
///
/// INVARIANT: the entropy must not be computable before the digest and path are fixed, or signatures can be forged
/// (RUSTSEC-2025-0127). `tests/sim/tests/it/schedules.rs` tests this. A stored presignature is older than the digest.
/// In that case the invariant rests only on the members' seeds, which the presignature mixes in itself.
pub fn sign_inputs(sign_request: &SignRequest, session: &Digest, nonce_binding: &Digest) -> Vec<SignInput> {
    let jobs = sign_request.jobs();
    let inputs = jobs.iter().zip(0..).map(|(job, index)| {
        let entropy = TaggedHash::new("tally/v1/entropy").field(&session.0).field(&nonce_binding.0);
        let entropy = if jobs.count() == 1 { entropy } else { entropy.number(index) }.finish();
        let message = job.to_sign.message().to_vec();
        let merkle_root = job.to_sign.merkle_root();
        SignInput { message, path: job.path.clone(), merkle_root, entropy }
    });
    inputs.collect()
}

/// Computes this node's partial signature. Consumes the certificate and the one-time material. Two partials from one
/// presignature could reveal the key, so [`Presignatures`] cannot be cloned (invariant 6).
///
/// # Errors
/// A [`Fault`] of the protocol; the one-time material is gone either way.
pub fn compute(
    certified: CertifiedVote,
    presignatures: Presignatures,
    share: &KeyShare,
    sign_request: &SignRequest,
) -> Result<UnreleasedPartial, Fault> {
    let inputs = sign_inputs(sign_request, &certified.body().session, &certified.body().nonce_binding);
    let (combiner, partial) = batch::partials(presignatures, share, &sign_request.record().chain_code, &inputs)?;
    Ok(UnreleasedPartial { combiner, partial, certified })
}

impl UnreleasedPartial {
    /// Returns the write batch that must be durable before the partial is sent.
    pub fn batch(&self, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let body = self.certified.body();
        let entry = boot.log_entry(
            now,
            EventBody::Released {
                tenant: body.tenant.clone(),
                request_id: body.request_id,
                attempt: body.attempt,
                certificate: self.certified.certificate().clone(),
                partial_digest: Digest::of(&self.partial),
            },
        );

        let write = Write::Release {
            attempt: AttemptId { tenant: body.tenant.clone(), request: body.request_id, attempt: body.attempt },
            partial: self.partial.clone(),
            certificate: self.certified.certificate().encode_to_vec(),
        };
        WriteBatch { writes: vec![write], log_entries: vec![entry] }
    }

    /// Combines with the only other partial. The signatures reveal this node's partial, so they must not be sent before
    /// [`UnreleasedPartial::batch`] is durable.
    pub(crate) fn combine(
        &mut self,
        from: PartyIndex,
        partial: &[u8],
    ) -> Result<(Vec<Signature>, QuorumCertificate), Fault> {
        let signatures = self.combiner.add(from, partial)?.ok_or(Fault::Bug { what: "more than two signers" })?;
        Ok((signatures, self.certified.certificate().clone()))
    }

    /// Exposes the bytes. Call this only after the write batch is durable.
    pub(crate) fn persisted(self) -> ReleasedPartial {
        ReleasedPartial {
            combiner: self.combiner,
            partial: self.partial,
            certificate: self.certified.into_certificate(),
        }
    }
}

//! Turns the HSM's output into one durable write batch, and only then into a response to the client.

use crate::boot::BootIdentity;
use crate::freeze::unless_frozen;
use crate::intent::VerifiedIntent;
use crate::kek::request_ref;
use crate::request::complete;
use crate::reservations::HomeWork;
use prost::Message as _;
use tally_audit::event::{EventBody, KekUsed};
use tally_domain::{
    Digest, KekNumber, Reason, Refusal, SecretBytes, UnixMillis, WrapCall, WrapKind, WrapLabel, WrappedKey,
};
use tally_ports::store::{KekWrite, Write, WriteBatch};

/// The stored response, which omits the plaintext. Field numbers match `UnwrapResponse` and similar messages in
/// `proto/`.
#[derive(Clone, PartialEq, prost::Message)]
struct WrapResult {
    #[prost(bytes = "vec", tag = "1")]
    wrapped: Vec<u8>,
    #[prost(uint32, tag = "2")]
    version: u32,
    #[prost(string, tag = "3")]
    rule: String,
    #[prost(string, tag = "4")]
    home: String,
}

/// A permitted call that the HSM is working on.
#[derive(Debug)]
#[must_use]
pub struct WrapInProgress {
    pub(super) verified: VerifiedIntent,
    pub(super) work: HomeWork,
    pub(super) call: WrapCall,
    pub(super) label: WrapLabel,
    pub(super) from: Option<KekNumber>,
}

impl WrapInProgress {
    /// Accepts the ciphertext from the HSM.
    pub fn with_ciphertext(self, sealed: Vec<u8>) -> WrapOutcome {
        let wrapped = WrappedKey { label: self.label.clone(), sealed }.to_bytes();
        let wrapped_digest = Digest::of(&wrapped);
        self.finish(wrapped, wrapped_digest)
    }

    /// Checks the plaintext that the HSM has decrypted. A repeated call needs only this check, because its outcome is
    /// already durable.
    ///
    /// # Errors
    /// `INTERNAL` if the plaintext's length differs from that in the wrapped data's label (its header), which the HSM
    /// authenticated and the rules evaluated.
    pub fn check(&self, plaintext: &SecretBytes) -> Result<(), Refusal> {
        if plaintext.len() == usize::from(self.label.bytes) { Ok(()) } else { Err(Reason::Bug.into()) }
    }

    /// Accepts the plaintext from the HSM. Successful decryption has authenticated the label.
    ///
    /// # Errors
    /// As [`WrapInProgress::check`].
    pub fn verified(self, plaintext: &SecretBytes) -> Result<WrapOutcome, Refusal> {
        self.check(plaintext)?;
        let WrapCall::Unwrap { blob: wrapped_digest } = self.call else { return Err(Reason::Bug.into()) };
        Ok(self.finish(Vec::new(), wrapped_digest))
    }

    fn finish(self, wrapped: Vec<u8>, wrapped_digest: Digest) -> WrapOutcome {
        let task = self.work.task();
        let version = self.label.number.0;
        let result = WrapResult { wrapped, version, rule: task.rule.clone(), home: task.home.to_string() };
        WrapOutcome { result: result.encode_to_vec(), wrapped_digest, in_progress: self }
    }
}

/// A call that the HSM has completed. Its output may be sent only after [`WrapOutcome::batch`] is durable.
#[derive(Debug)]
#[must_use]
pub struct WrapOutcome {
    in_progress: WrapInProgress,
    result: Vec<u8>,
    wrapped_digest: Digest,
}

impl WrapOutcome {
    /// Returns the write batch that stores and logs the outcome. The batch fails if, at commit time, the KEK is frozen
    /// or a version is no longer enabled.
    pub fn batch(&self, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let WrapInProgress { verified, call, label, from, .. } = &self.in_progress;
        let used = |number, wrapped| Write::Kek(KekWrite::Use { kek: label.kek.clone(), number, wrapped });
        let mut writes = vec![used(label.number, call.kind() != WrapKind::Unwrap)];
        writes.extend(from.filter(|from| *from != label.number).map(|from| used(from, false)));
        writes.push(complete(verified.intent(), self.to_bytes(), now));
        let event = EventBody::Wrapped(KekUsed {
            cause: request_ref(verified),
            kind: call.kind(),
            kek: label.kek.clone(),
            number: label.number,
            source_version: *from,
            blob_digest: self.wrapped_digest,
        });
        unless_frozen(WriteBatch { writes, log_entries: vec![boot.log_entry(now, event)] }, &label.kek)
    }

    /// The answer without its plaintext, byte for byte as it is stored.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.result.clone()
    }
}

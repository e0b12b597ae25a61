//! Turns the HSM's output into one durable write batch, and only then into a response to the client.

use crate::admit::Opened;
use crate::boot::BootIdentity;
use crate::claims::HomeWork;
use crate::freeze::unless_frozen;
use crate::kek::asked;
use crate::request::complete;
use prost::Message as _;
use tally_audit::event::{What, Wrapped};
use tally_domain::ports::store::{KekWrite, Step, Write};
use tally_domain::{
    Digest, KekNumber, Reason, Refusal, SecretBytes, UnixMillis, WrapCall, WrapKind, WrapLabel, WrappedKey,
};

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
    pub(super) opened: Opened,
    pub(super) work: HomeWork,
    pub(super) call: WrapCall,
    pub(super) label: WrapLabel,
    pub(super) from: Option<KekNumber>,
}

impl WrapInProgress {
    /// Accepts the ciphertext from the HSM.
    pub fn sealed(self, sealed: Vec<u8>) -> WrapDone {
        let wrapped = WrappedKey { label: self.label.clone(), sealed }.to_bytes();
        let blob = Digest::of(&wrapped);
        self.done(wrapped, blob)
    }

    /// Checks the plaintext that the HSM has decrypted. A repeated call needs only this check, because its outcome is
    /// already durable.
    ///
    /// # Errors
    /// `INTERNAL` if the plaintext's length differs from that in the label, which the HSM authenticated and the rules
    /// evaluated.
    pub fn check(&self, plaintext: &SecretBytes) -> Result<(), Refusal> {
        if plaintext.len() == usize::from(self.label.bytes) { Ok(()) } else { Err(Reason::Bug.into()) }
    }

    /// Accepts the plaintext from the HSM. Successful decryption has authenticated the label.
    ///
    /// # Errors
    /// As [`WrapInProgress::check`].
    pub fn opened(self, plaintext: &SecretBytes) -> Result<WrapDone, Refusal> {
        self.check(plaintext)?;
        let WrapCall::Unwrap { blob } = self.call else { return Err(Reason::Bug.into()) };
        Ok(self.done(Vec::new(), blob))
    }

    fn done(self, wrapped: Vec<u8>, blob: Digest) -> WrapDone {
        let (task, version) = (self.work.task(), self.label.number.0);
        let result = WrapResult { wrapped, version, rule: task.rule.clone(), home: task.home.to_string() };
        WrapDone { result: result.encode_to_vec(), blob, in_progress: self }
    }
}

/// A call that the HSM has completed. Its output may be sent only after [`WrapDone::step`] is durable.
#[derive(Debug)]
#[must_use]
pub struct WrapDone {
    in_progress: WrapInProgress,
    result: Vec<u8>,
    blob: Digest,
}

impl WrapDone {
    /// Returns the write batch that stores and logs the outcome. The batch fails if, at commit time, the KEK is frozen
    /// or a version is no longer enabled.
    pub fn step(&self, boot: &BootIdentity, now: UnixMillis) -> Step {
        let WrapInProgress { opened, call, label, from, .. } = &self.in_progress;
        let used = |number, wrapped| Write::Kek(KekWrite::Use { kek: label.kek.clone(), number, wrapped });
        let mut writes = vec![used(label.number, call.kind() != WrapKind::Unwrap)];
        writes.extend(from.filter(|from| *from != label.number).map(|from| used(from, false)));
        writes.push(complete(opened.intent(), self.to_bytes(), now));
        let leaf = What::Wrapped(Wrapped {
            by: asked(opened),
            kind: call.kind(),
            kek: label.kek.clone(),
            number: label.number,
            from: *from,
            blob: self.blob,
        });
        unless_frozen(Step { writes, leaves: vec![boot.leaf(now, leaf)] }, &label.kek)
    }

    /// The answer without its plaintext, byte for byte as it is stored.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.result.clone()
    }
}

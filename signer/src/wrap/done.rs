//! Turns the token's answer into one durable step, and only then into an answer to the client.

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

/// The answer without its plaintext: what is stored. Field numbers are those of `UnwrapResponse` and the like in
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

/// A call that was permitted, while the token works on it.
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
    /// Takes the data that the token has sealed.
    pub fn sealed(self, sealed: Vec<u8>) -> WrapDone {
        let wrapped = WrappedKey { label: self.label.clone(), sealed }.to_bytes();
        let blob = Digest::of(&wrapped);
        self.done(wrapped, blob)
    }

    /// Checks the plaintext that the token has opened. A repeated call needs only this check: its outcome is durable.
    ///
    /// # Errors
    /// `INTERNAL` when the plaintext has another length than the label, which the token had bound and the rules decided
    /// on.
    pub fn check(&self, plaintext: &SecretBytes) -> Result<(), Refusal> {
        if plaintext.len() == usize::from(self.label.bytes) { Ok(()) } else { Err(Reason::Bug.into()) }
    }

    /// Takes the plaintext that the token has opened. By opening the wrapped data the token has proved its label.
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

/// A call that the token has done. The token's output leaves only after [`WrapDone::step`] is durable.
#[derive(Debug)]
#[must_use]
pub struct WrapDone {
    in_progress: WrapInProgress,
    result: Vec<u8>,
    blob: Digest,
}

impl WrapDone {
    /// The step that makes the outcome durable, with its leaf. It is refused if the KEK is frozen by then, or a version
    /// is not enabled any more.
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

//! The first stage of a signing session, in which the members exchange hellos.
//!
//! With a presignature from the pool, a hello reveals the member's seed and opens its nonce point. Without one, it
//! carries fresh randomness for the session ID, and offers a pairing. Only the native ECDSA engine has openings and
//! pairings.

use super::attempt::{SignInputs, context, context_digest};
use super::stage::ReadyToVote;
use super::{SignSession, Stage};
use crate::pairing;
use crate::result::SignResult;
use crate::session::{Action, SessionError};
use crate::wire::{self, Message};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use tally_domain::{Digest, NodeName, PartyIndex, UnixMillis};
use tally_mpc::{BatchOffline, Handshake, Presigned, batch};

/// The hellos so far.
pub(super) struct Hellos {
    expected_context: Digest,
    /// Each member's nonce or seed, including this node's.
    pub(super) nonces: BTreeMap<PartyIndex, [u8; 32]>,
    pub(super) source: Source,
}

/// Where the session's presignatures come from.
pub(super) enum Source {
    Pool { presigned: Presigned, nonce_openings: BTreeMap<PartyIndex, Vec<u8>> },
    Session { handshake: Option<Handshake> },
}

/// A peer's hello.
pub(super) struct Hello {
    pub(super) nonce: [u8; 32],
    pub(super) context: Digest,
    pub(super) attachment: Vec<u8>,
}

type Actions = Vec<Action<SignResult>>;

impl Hellos {
    /// Begins a session that makes its own presignatures, and returns this node's hellos.
    pub(super) fn fresh<R: CryptoRng>(inputs: &SignInputs, now: UnixMillis, rng: &mut R) -> (Self, Actions) {
        let mut nonce = [0; 32];
        rng.fill_bytes(&mut nonce);
        let key = (inputs.reserved.permit().subject().record(), inputs.bundle.ecdsa_engine());
        let handshake = pairing::handshake(&inputs.pairings, key, &inputs.members, now, rng);
        Self::send(inputs, nonce, context_digest(inputs, None), Source::Session { handshake })
    }

    /// Begins a session with a presignature from the pool, and returns this node's hellos.
    pub(super) fn pooled(inputs: &SignInputs, presigned: Presigned) -> (Self, Actions) {
        let seed = presigned.opening();
        let context = context_digest(inputs, Some(presigned.binding()));
        Self::send(inputs, seed, context, Source::Pool { presigned, nonce_openings: BTreeMap::new() })
    }

    fn send(inputs: &SignInputs, nonce: [u8; 32], expected_context: Digest, source: Source) -> (Self, Actions) {
        let attachment = |to| match &source {
            Source::Pool { presigned, .. } => presigned.nonce_opening(to),
            Source::Session { handshake } => {
                handshake.as_ref().map(|handshake| handshake.offer(to)).unwrap_or_default()
            }
        };

        let actions = inputs.members.send_each(|to| Message::hello(nonce, expected_context, attachment(to)));
        (Self { expected_context, nonces: BTreeMap::from([(inputs.members.me(), nonce)]), source }, actions)
    }

    fn add(&mut self, party: PartyIndex, from: &NodeName, hello: Hello) -> Result<(), SessionError> {
        // Members that disagree about the session stop here, before they use a share (section 4.4 of the
        // specification).
        if hello.context != self.expected_context {
            return Err(SessionError::Mismatch { stage: "hello" });
        }

        if self.nonces.insert(party, hello.nonce).is_some() {
            let what = "duplicate hello message".into();
            return Err(SessionError::Violation { from: from.clone(), stage: "hello", what });
        }

        match &mut self.source {
            Source::Pool { nonce_openings, .. } => _ = nonce_openings.insert(party, hello.attachment),
            Source::Session { handshake } => {
                batch::receive_offer(handshake.as_mut(), party, &hello.attachment).map_err(SessionError::Fault)?;
            }
        }
        Ok(())
    }
}

impl SignSession {
    pub(super) fn on_hello<R: CryptoRng>(
        &mut self,
        (party, from): (PartyIndex, &NodeName),
        hello: Hello,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Actions, SessionError> {
        let Stage::Hello(hellos) = &mut self.stage else { return Ok(Vec::new()) };
        hellos.add(party, from, hello)?;
        if hellos.nonces.len() < self.start.signers.len() {
            return Ok(Vec::new());
        }

        // This node computes the session ID itself, and its own nonce makes the ID fresh (section 4.1 of the
        // specification).
        let echo = wire::echo(&hellos.nonces);
        let session = context(&self.start, hellos.nonces.clone()).id().under(self.start.bundle.edition());

        match std::mem::replace(&mut hellos.source, Source::Session { handshake: None }) {
            Source::Pool { presigned, nonce_openings } => {
                // Members need not compare the hellos that they received, because only one seed and one nonce point
                // match each commitment.
                let presignatures = presigned.open(&hellos.nonces, &nonce_openings).map_err(SessionError::Fault)?;
                self.on_presignatures(ReadyToVote { presignatures, session: session.digest(), from_pool: true }, now)
            }
            Source::Session { handshake } => {
                let SignInputs { reserved, share, signers, members, .. } = &self.start;
                let count = reserved.permit().subject().jobs().count();
                let started = BatchOffline::start(share, signers, session, count, handshake, rng);
                let (machine, out) = started.map_err(SessionError::Fault)?;
                self.stage = Stage::Offline { session, echo, machine };
                Ok(members.wrap_protocol_messages(&echo, out))
            }
        }
    }
}

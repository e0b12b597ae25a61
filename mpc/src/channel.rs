//! Encrypts the frames of a session that deals shares, under keys that end with the session (section 4.2).
//!
//! TLS hides frames from outsiders, but its buffers and those of gRPC are never wiped. The values that a node has dealt
//! would stay there, and t of them give the share that a refresh was meant to end.

use crate::fault::{BadMessage, Fault, Misuse};
use crate::machine::Outgoing;
use crate::wire::HEADER_BYTES;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use curve25519_dalek_4::MontgomeryPoint;
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::{Edition, EditionRule, PartyIndex};
use tally_ecdsa::on_wiped_stack;
use zeroize::Zeroizing;

/// One party's end of its channels to the other parties.
pub struct Channel {
    /// The session's X25519 key. Before edition 4 there is none, and frames are not encrypted.
    secret: Option<Box<Zeroizing<[u8; 32]>>>,
    /// The nonces of the parties' hellos. With encryption, each is the party's public key.
    nonces: BTreeMap<PartyIndex, [u8; 32]>,
}

impl Channel {
    /// Returns a channel, and the nonce for this party's hello.
    pub fn new<R: CryptoRng + ?Sized>(edition: Edition, rng: &mut R) -> (Self, [u8; 32]) {
        let mut random = Box::new(Zeroizing::new([0; 32]));
        rng.fill_bytes(random.as_mut_slice());
        if edition.lacks(EditionRule::EncryptedFrames) {
            return (Self { secret: None, nonces: BTreeMap::new() }, **random);
        }

        let public = on_wiped_stack(|| MontgomeryPoint::mul_base_clamped(**random));
        (Self { secret: Some(random), nonces: BTreeMap::new() }, public.0)
    }

    /// Takes the nonces of all hellos. The session ID of the frames must cover them.
    pub fn connect(&mut self, nonces: &BTreeMap<PartyIndex, [u8; 32]>) {
        self.nonces.clone_from(nonces);
    }

    /// Encrypts the bodies of frames in place.
    ///
    /// # Errors
    /// [`Misuse::NotAMember`] for a receiver without a hello.
    pub fn encrypt(&self, mut frames: Vec<Outgoing>) -> Result<Vec<Outgoing>, Fault> {
        let Some(secret) = &self.secret else { return Ok(frames) };

        let bug = Fault::Bug { what: "encrypting a frame" };
        for Outgoing { to, bytes } in &mut frames {
            let (header, body) = bytes.split_at_mut_checked(HEADER_BYTES).ok_or(bug)?;
            let tag = on_wiped_stack(|| {
                self.key(secret, *to, header)?.seal_in_place_separate_tag(nonce(), Aad::empty(), body).map_err(|_| bug)
            })?;
            bytes.extend_from_slice(tag.as_ref());
        }

        Ok(frames)
    }

    /// Decrypts a frame.
    ///
    /// # Errors
    /// [`Fault::Violation`] if `from` has not encrypted it for this party.
    pub fn decrypt(&self, from: PartyIndex, frame: &[u8]) -> Result<Zeroizing<Vec<u8>>, Fault> {
        let mut frame = Zeroizing::new(frame.to_vec());
        let Some(secret) = &self.secret else { return Ok(frame) };

        let round = frame.get(1).copied().unwrap_or_default();
        let malformed = Fault::Violation { culprit: from, round, what: BadMessage::Malformed };
        let (header, body) = frame.split_at_mut_checked(HEADER_BYTES).ok_or(malformed)?;

        // The key depends on the header, so a changed header fails here too. `Machine` checks whose header it is.
        let length = on_wiped_stack(|| {
            let opened = self.key(secret, from, header)?.open_in_place(nonce(), Aad::empty(), body);
            opened.map(|body| body.len()).map_err(|_| malformed)
        })?;

        frame.truncate(HEADER_BYTES + length);
        Ok(frame)
    }

    /// A peer with a weak public key exposes only what it knows anyway, so the key is not checked.
    fn key(&self, secret: &[u8; 32], peer: PartyIndex, header: &[u8]) -> Result<LessSafeKey, Fault> {
        let public = self.nonces.get(&peer).ok_or(Fault::caller(Misuse::NotAMember(peer)))?;
        let shared = MontgomeryPoint(*public).mul_clamped(*secret);
        let key = TaggedHash::new("tally/v1/frame-key").field(shared.as_bytes()).field(header).finish();

        UnboundKey::new(&AES_256_GCM, key.as_bytes())
            .map(LessSafeKey::new)
            .map_err(|_| Fault::Bug { what: "frame key" })
    }
}

/// The header names the session, round, sender and receiver, so each key encrypts one frame.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

//! The nodes' one-time encryption keys, and the request file that carries them to the offline machine.
//!
//! Whoever replaces t of these keys can decrypt the wallet. Shares are therefore encrypted only to a
//! [`ConfirmedRequest`], for which the operator of each node has named the ID of that node's key.

use super::{BadImport, ImportTarget, armor};
use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::NodeName;
use crate::base::time::UnixMillis;
use crate::cluster::boot::SignedMessage;
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
use crate::request::intent::decode_canonical;
use prost::Message as _;
use tally_formats::{ImportRequestBody, OneTimeKeyBody};

/// DSSE payload type of a node's one-time key.
pub const ONE_TIME_KEY_TYPE: &str = "application/vnd.tally.one-time-key.v1+protobuf";

/// Fewest hexadecimal digits that confirm an ID. Finding another key with the same 128 bits is infeasible.
const ID_DIGITS_MIN: usize = 32;

/// The public half of the encryption key that a node has generated for one import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OneTimeKey {
    pub target: ImportTarget,
    pub node: NodeName,
    /// An RSA public key, as a SubjectPublicKeyInfo in DER.
    pub public_key: Vec<u8>,
    /// The time at which the node erases the private key.
    pub expires_at: UnixMillis,
    signed: SignedMessage,
}

impl OneTimeKey {
    /// Signs a public key with a node's boot key.
    pub fn sign(
        target: ImportTarget,
        node: NodeName,
        public_key: Vec<u8>,
        expires_at: UnixMillis,
        boot_key: &SigningKey,
        boot_cert: &Envelope,
    ) -> Self {
        let mut key = Self { target, node, public_key, expires_at, signed: SignedMessage::default() };
        key.signed = SignedMessage::sign(ONE_TIME_KEY_TYPE, key.to_bytes(), boot_key, boot_cert);
        key
    }

    /// Reads a node's message without verifying its signature.
    ///
    /// # Errors
    /// [`BadImport::Damaged`].
    pub fn from_signed(signed: SignedMessage) -> Result<Self, BadImport> {
        let read = || {
            let body: OneTimeKeyBody = decode_canonical(&signed.signed.as_ref()?.payload).ok()?;
            Some(Self {
                target: ImportTarget::from_body(body.target.as_ref()?)?,
                node: NodeName::parse(&body.node).ok()?,
                public_key: body.public_key,
                expires_at: UnixMillis(body.expires_at_ms),
                signed,
            })
        };
        read().ok_or(BadImport::Damaged)
    }

    /// The ID that the node's operator confirms. It covers the key, the node, the expiry and the whole target.
    pub fn id(&self) -> Digest {
        TaggedHash::new("tally/v1/one-time-key").field(&self.to_bytes()).finish()
    }

    /// The node's signed message.
    pub fn signed(&self) -> &SignedMessage {
        &self.signed
    }

    /// Checks that the node has signed this key, on its current machine or an earlier one.
    ///
    /// # Errors
    /// [`BadImport::Signature`].
    pub fn verify(&self, roster: &Roster) -> Result<(), BadImport> {
        let is_signed = self.signed.open_past(ONE_TIME_KEY_TYPE, roster).is_ok_and(|(boot, body)| {
            (&boot.node, &boot.cluster) == (&self.node, &self.target.cluster) && body == self.to_bytes()
        });
        if is_signed { Ok(()) } else { Err(BadImport::Signature { node: self.node.clone() }) }
    }

    fn to_bytes(&self) -> Vec<u8> {
        OneTimeKeyBody {
            target: Some(self.target.body()),
            node: self.node.to_string(),
            public_key: self.public_key.clone(),
            expires_at_ms: self.expires_at.0,
        }
        .encode_to_vec()
    }
}

/// The one-time keys of all holders for one import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportRequest {
    target: ImportTarget,
    keys: Vec<OneTimeKey>,
}

impl ImportRequest {
    /// Collects one key of each holder, given in any order.
    ///
    /// # Errors
    /// [`BadImport::MissingKey`], [`BadImport::MixedKeys`]; [`BadImport::Holders`] without any key.
    pub fn new(mut keys: Vec<OneTimeKey>) -> Result<Self, BadImport> {
        let target = keys.first().ok_or(BadImport::Holders)?.target.clone();

        // If every holder has a key and there are as many keys as holders, each has exactly one.
        if let Some(node) = target.holders.iter().find(|node| keys.iter().all(|key| key.node != **node)) {
            return Err(BadImport::MissingKey { node: node.clone() });
        }
        if keys.len() != target.holders.len() || keys.iter().any(|key| key.target != target) {
            return Err(BadImport::MixedKeys);
        }

        keys.sort_by_key(|key| target.position(&key.node));
        Ok(Self { target, keys })
    }

    /// Reads a request file without verifying its signatures.
    ///
    /// # Errors
    /// [`BadImport`].
    pub fn parse(file: &[u8]) -> Result<Self, BadImport> {
        let body: ImportRequestBody = armor::REQUEST.read(file)?;
        let read = |bytes: &Vec<u8>| OneTimeKey::from_signed(decode_canonical(bytes).map_err(|_| BadImport::Damaged)?);
        Self::new(body.one_time_keys.iter().map(read).collect::<Result<_, _>>()?)
    }

    /// The text of the request file.
    pub fn to_text(&self) -> String {
        let one_time_keys = self.keys.iter().map(|key| key.signed.encode_to_vec()).collect();
        armor::REQUEST.write(&ImportRequestBody { one_time_keys })
    }

    /// The name, parameters and holders of the key.
    pub fn target(&self) -> &ImportTarget {
        &self.target
    }

    /// The keys, in the order of the holders.
    pub fn keys(&self) -> &[OneTimeKey] {
        &self.keys
    }

    /// The time at which the first key expires.
    pub fn expires_at(&self) -> UnixMillis {
        self.keys.iter().map(|key| key.expires_at).min().unwrap_or(UnixMillis(0))
    }

    /// Checks every node's signature.
    ///
    /// # Errors
    /// [`BadImport::Signature`].
    pub fn verify(&self, roster: &Roster) -> Result<(), BadImport> {
        self.keys.iter().try_for_each(|key| key.verify(roster))
    }

    /// Compares the keys with the IDs that the nodes' operators have given, in any order. An ID is hexadecimal, and may
    /// be cut off after 32 digits. Letter case, spaces and dashes are ignored.
    ///
    /// # Errors
    /// [`BadImport::NotAnId`], [`BadImport::UnknownId`], [`BadImport::Unconfirmed`]. None repeats what was typed, which
    /// may be a private key that was pasted in the wrong place.
    pub fn confirm(&self, ids: &[String]) -> Result<ConfirmedRequest<'_>, BadImport> {
        let mut unconfirmed: Vec<&OneTimeKey> = self.keys.iter().collect();
        for (position, id) in (1..).zip(ids) {
            let digits = id_digits(id).ok_or(BadImport::NotAnId { position })?;
            let has_this_id = |key: &OneTimeKey| key.id().to_string().starts_with(&digits);
            if !self.keys.iter().any(has_this_id) {
                return Err(BadImport::UnknownId { position });
            }
            unconfirmed.retain(|key| !has_this_id(key));
        }

        // Counting the IDs would not do, because the same ID can be given twice.
        match unconfirmed.first() {
            Some(key) => Err(BadImport::Unconfirmed { node: key.node.clone() }),
            None => Ok(ConfirmedRequest(self)),
        }
    }
}

/// The digits of a typed ID in lower case, if they are enough to confirm it.
pub(super) fn id_digits(typed: &str) -> Option<String> {
    let digits = typed.replace(|c: char| c.is_whitespace() || c == '-', "").to_ascii_lowercase();
    (digits.len() >= ID_DIGITS_MIN && digits.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(digits)
}

/// A request whose one-time keys have all been confirmed. Only [`ImportRequest::confirm`] returns one.
#[derive(Debug, Clone, Copy)]
pub struct ConfirmedRequest<'a>(&'a ImportRequest);

impl ConfirmedRequest<'_> {
    pub fn request(&self) -> &ImportRequest {
        self.0
    }
}

//! Session messages between members: a version byte, then postcard. gRPC carries them as opaque bytes.

use tally_domain::Digest;

/// Version of the session messages; another one is refused.
const VERSION: u8 = 1;

/// The messages between members. They contain seeds and dealt shares, so only tests can print them.
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(test, derive(Debug, PartialEq, Eq))]
pub(crate) enum Message {
    /// The first message of a session. `nonce` is fresh randomness, and `about` is the digest of the session's
    /// parameters as the sender sees them. A disagreement is thus detected before the threshold protocol starts.
    Hello { nonce: [u8; 32], about: [u8; 32] },
    /// A message of the threshold protocol. `echo` is the hash of all hellos as the sender received them. It exposes a
    /// member that sent different hellos to different members (S-3.17).
    Protocol {
        echo: [u8; 32],
        /// Up to 200 KiB, which serde would otherwise visit byte by byte. The encoding is the same.
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// An encoded signed message: a vote, or a key record's signature.
    Statement(Vec<u8>),
    /// A released partial signature.
    Partial(Vec<u8>),
    /// The sender has aborted with this error code.
    Abort(String),
    /// Encoded votes of nodes outside the signer set, which the leader has collected and now forwards.
    Votes(Vec<Vec<u8>>),
    /// Begins a session that makes presignatures: the sender's commitment to its seed for each, and `about` as in a
    /// hello.
    Commitments { about: [u8; 32], list: Vec<[u8; 32]> },
    /// The sender has the presignatures in its pool, or its share of a new key on disk.
    Stocked,
    /// A hello of the native ECDSA engine. `attachment` is for this receiver alone: the opening of a presignature from
    /// the pool, or else the offer of a pairing.
    EcdsaHello { nonce: [u8; 32], about: [u8; 32], attachment: Vec<u8> },
    /// The commitments of the native ECDSA engine, with the offer of a pairing for this receiver.
    EcdsaCommitments { about: [u8; 32], list: Vec<[u8; 32]>, offer: Vec<u8> },
    /// The leader's time, in Unix milliseconds, at which it issues the proposed limit reservations again.
    IssuedAt(u64),
}

impl Message {
    /// The hello of a signing session. Without an attachment, it has the form that every release understands.
    pub(crate) fn hello(nonce: [u8; 32], about: Digest, attachment: Vec<u8>) -> Self {
        match attachment.is_empty() {
            true => Self::Hello { nonce, about: about.0 },
            false => Self::EcdsaHello { nonce, about: about.0, attachment },
        }
    }

    /// The first message of a presigning session. Without an offer, it has the form that every release understands.
    pub(crate) fn commitments(about: Digest, list: Vec<[u8; 32]>, offer: Vec<u8>) -> Self {
        match offer.is_empty() {
            true => Self::Commitments { about: about.0, list },
            false => Self::EcdsaCommitments { about: about.0, list, offer },
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // Encoding to memory of types without maps, floats or unsized sequences cannot fail; an empty message would
        // be refused by the receiver.
        postcard::to_stdvec(&(VERSION, self)).unwrap_or_default()
    }

    /// Reads exactly one message; `None` for anything else, trailing bytes included.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (version, rest) = bytes.split_first()?;
        if *version != VERSION {
            return None;
        }
        match postcard::take_from_bytes(rest) {
            Ok((message, [])) => Some(message),
            _ => None,
        }
    }
}

/// Hash of all hellos in the order of their party index.
pub(crate) fn echo(hellos: &std::collections::BTreeMap<tally_domain::PartyIndex, [u8; 32]>) -> Digest {
    hellos
        .iter()
        .fold(tally_domain::digest::TaggedHash::new("tally/v1/echo"), |h, (p, nonce)| h.field(&[p.get()]).field(nonce))
        .finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protocol_message_has_the_bytes_that_every_release_sends() {
        let message = Message::Protocol { echo: [7; 32], bytes: vec![0xff; 300] };
        let bytes = [&[1, 1][..], &[7; 32], &[0xac, 2], &[0xff; 300]].concat();
        assert_eq!(message.encode(), bytes);
        assert_eq!(Message::decode(&bytes), Some(message));
    }

    #[test]
    fn trailing_bytes_other_versions_and_garbage_are_refused() {
        let good = Message::Partial(vec![1, 2, 3]).encode();
        assert_eq!(Message::decode(&good), Some(Message::Partial(vec![1, 2, 3])));
        let mut trailing = good.clone();
        trailing.push(0);
        assert_eq!(Message::decode(&trailing), None);
        let mut version = good.clone();
        version[0] = 2;
        assert_eq!(Message::decode(&version), None);
        assert_eq!(Message::decode(&good[..good.len() - 1]), None);
        assert_eq!(Message::decode(&[]), None);
    }
}

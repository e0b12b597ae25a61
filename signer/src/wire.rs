//! Session messages between members: a version byte, then postcard. gRPC carries them as opaque bytes.

use tally_domain::Digest;

/// Version of the session messages; another one is refused.
const VERSION: u8 = 1;

/// The messages between members.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Message {
    /// The first message of a session. `nonce` is fresh randomness, and `about` is the digest of the session's
    /// parameters as the sender sees them. A disagreement is thus detected before the threshold protocol starts.
    Hello { nonce: [u8; 32], about: [u8; 32] },
    /// A message of the threshold protocol. `echo` is the hash of all hellos as the sender received them. It exposes a
    /// member that sent different hellos to different members (S-3.17).
    Protocol { echo: [u8; 32], bytes: Vec<u8> },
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
    /// The sender has the presignatures in its pool.
    Stocked,
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        // Encoding to memory of types without maps, floats or unsized sequences cannot fail; an empty message would
        // be refused by the receiver.
        out.extend(postcard::to_stdvec(self).unwrap_or_default());
        out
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

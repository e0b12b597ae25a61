//! Early warnings: which nodes can still sign with a key, and which certificates are expiring.

use super::BadField;
use tally_domain::share::ShareState;
use tally_domain::{KeyName, NodeName, PartyIndex, UnixMillis};
use tally_proto::v1;

/// Threshold keys whose share-holders are in the same state, as one node sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySigners {
    /// The key names. A very long list is truncated.
    pub keys: Vec<KeyName>,
    /// The total number of keys in the group.
    pub count: u32,
    /// Signers needed.
    pub t: u32,
    /// All nodes that were given shares.
    pub signers: Vec<KeySigner>,
}

/// A share-holder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySigner {
    /// The node.
    pub node: NodeName,
    /// The state of its share, by its own report; `None` while that is not known. Nodes of older versions do not report
    /// it.
    pub share: Option<ShareState>,
    /// Why the reporting node does not currently sign with it: `away` (unreachable), `fenced`, `banned` or `bundle` (it
    /// has a different active policy bundle). Later versions may add reasons.
    pub barred: Option<String>,
}

/// The expiry of a TLS certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The certificate's holder: `node` (the reporting node), `authority` (the CA), `peer` or `client`.
    pub whose: String,
    /// The peer's or client's name.
    pub name: Option<String>,
    /// The expiry time.
    pub not_after: UnixMillis,
}

pub(super) fn key_signers(wire: Vec<v1::KeySigners>) -> Result<Vec<KeySigners>, BadField> {
    let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    let signer = |s: v1::KeySigner| {
        let node = NodeName::parse(&s.node).map_err(|_| BadField("key_signers.node"))?;
        Ok(KeySigner { node, share: ShareState::parse(&s.share), barred: non_empty(s.barred) })
    };
    let group = |k: v1::KeySigners| {
        if k.signers.len() > usize::from(PartyIndex::MAX) {
            return Err(BadField("key_signers.signers"));
        }
        let keys = k.keys.iter().map(|name| KeyName::parse(name)).collect::<Result<_, _>>();
        Ok(KeySigners {
            keys: keys.map_err(|_| BadField("key_signers.keys"))?,
            count: k.count,
            t: k.t,
            signers: k.signers.into_iter().map(signer).collect::<Result<_, _>>()?,
        })
    };
    wire.into_iter().map(group).collect()
}

pub(super) fn certificate(wire: v1::CertificateEnd) -> CertificateInfo {
    let name = Some(wire.name).filter(|name| !name.is_empty());
    CertificateInfo { whose: wire.whose, name, not_after: UnixMillis(wire.not_after_ms) }
}

//! The origin of a node's public checkpoint, which identifies one history of its log to outsiders.
//!
//! The origin that peers use ([`crate::checkpoint::origin`]) is not unique: other firms have clusters of the same name,
//! a new machine starts a new log, and a restore rewrites the end of one. A log witness would refuse such a log
//! permanently.

use crate::merkle::leaf_hash;
use std::fmt;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{ClusterId, Digest, NodeName};

/// The longest domain name and the longest label (RFC 1035).
const DOMAIN_MAX_BYTES: usize = 253;
const LABEL_MAX_BYTES: usize = 63;

/// `[DOMAIN/]tally/CLUSTER/node/NODE/FINGERPRINT/RESTORES`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicOrigin {
    /// The domain name that the operator has configured. Nothing verifies that the operator owns it.
    pub domain: Option<OriginDomain>,
    pub cluster: ClusterId,
    pub node: NodeName,
    /// Distinguishes the machines that have had this node's name.
    pub fingerprint: IdentityFingerprint,
    /// The last accepted restore. `None` is written as `0`.
    pub restore: Option<RestoreMark>,
}

impl PublicOrigin {
    /// Reads an origin. Displaying the result gives the same text.
    pub fn parse(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.splitn(7, '/').collect();
        let [domain @ .., "tally", cluster, "node", node, fingerprint, restore] = parts.as_slice() else { return None };
        let origin = Self {
            domain: domain.first().and_then(|domain| OriginDomain::parse(domain)),
            cluster: ClusterId::parse(cluster).ok()?,
            node: NodeName::parse(node).ok()?,
            fingerprint: IdentityFingerprint(u128::from_str_radix(fingerprint, 16).ok()?),
            restore: RestoreMark::parse(restore),
        };
        // The comparison also rejects an invalid domain name or restore mark.
        (origin.to_string() == text).then_some(origin)
    }
}

impl fmt::Display for PublicOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(OriginDomain(domain)) = &self.domain {
            write!(f, "{domain}/")?;
        }
        write!(f, "tally/{}/node/{}/{}/", self.cluster, self.node, self.fingerprint)?;
        match self.restore {
            Some(restore) => write!(f, "{restore}"),
            None => f.write_str("0"),
        }
    }
}

/// A domain name in lower case, with at least two labels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OriginDomain(String);

impl OriginDomain {
    /// Reads a name such as `custody.example.com`.
    pub fn parse(text: &str) -> Option<Self> {
        let is_label = |label: &str| {
            (1..=LABEL_MAX_BYTES).contains(&label.len())
                && label.trim_matches('-') == label
                && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        };
        (text.len() <= DOMAIN_MAX_BYTES && text.contains('.') && text.split('.').all(is_label))
            .then(|| Self(text.to_owned()))
    }
}

/// The first 16 bytes of the SHA-256 hash of an identity key, in the text form that a roster uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdentityFingerprint(u128);

impl IdentityFingerprint {
    pub fn of(identity: &VerifyingKey) -> Self {
        Self(u128::from_be_bytes(prefix(Digest::of(identity.to_string().as_bytes()))))
    }
}

impl fmt::Display for IdentityFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Identifies an accepted restore, as `COUNT-HASH`.
///
/// The count is restored with the store, so it repeats if the same copy is restored twice. The hash does not repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreMark {
    /// The number of accepted restores that the store has counted, including this one.
    pub count: u32,
    /// The first 8 bytes of the leaf hash of the restore's first `restore-accepted` entry.
    hash: u64,
}

impl RestoreMark {
    /// The mark that follows `previous` when the node logs this `restore-accepted` entry.
    pub fn next(previous: Option<Self>, entry: &[u8]) -> Self {
        let count = previous.map_or(1, |previous| previous.count.saturating_add(1));
        Self { count, hash: u64::from_be_bytes(prefix(leaf_hash(entry))) }
    }

    /// Whether the `restore-accepted` entry with this leaf hash explains the mark.
    pub fn is_of_entry(&self, leaf_hash: &Digest) -> bool {
        leaf_hash.0.starts_with(&self.hash.to_be_bytes())
    }

    /// Reads the displayed form.
    pub fn parse(text: &str) -> Option<Self> {
        let (count, hash) = text.split_once('-')?;
        let mark = Self { count: count.parse().ok()?, hash: u64::from_str_radix(hash, 16).ok()? };
        (mark.count > 0 && mark.to_string() == text).then_some(mark)
    }
}

impl fmt::Display for RestoreMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", self.count, self.hash)
    }
}

fn prefix<const N: usize>(digest: Digest) -> [u8; N] {
    digest.0.first_chunk().copied().unwrap_or([0; N])
}

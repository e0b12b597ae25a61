//! The label that identifies a backup's content and determines its file name.

use tally_domain::digest::TaggedHash;
use tally_domain::{ClusterId, Digest, NodeName};

/// The suffix of every backup's file name.
pub const FILE_SUFFIX: &str = ".backup";

/// The maximum number of files in a backup directory: ten for each of 100,000 keys, which is more than any cluster has.
pub const FILES_MAX: usize = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BackupKind {
    /// A share of a threshold key, with the key's record.
    Share,
    /// The certificate of a key's record, signed by every participant. It has no secret.
    Certificate,
    /// The quorum certificate of a key's retirement or destruction, so that a restore does not revive the key. It has
    /// no secret.
    Retirement,
    /// The keys that one new machine needs to decrypt the files of a backup directory.
    Grant,
    Kek,
    Domain,
    /// Rows of a token domain.
    Cards,
    HsmSigningKey,
    /// A manifest: a machine's signed list of its files of the previous four kinds. It has no secret.
    Manifest,
}

impl BackupKind {
    const ALL: [Self; 9] = [
        Self::Share,
        Self::Certificate,
        Self::Retirement,
        Self::Grant,
        Self::Kek,
        Self::Domain,
        Self::Cards,
        Self::HsmSigningKey,
        Self::Manifest,
    ];

    /// The name used in files and responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Share => "share",
            Self::Certificate => "certificate",
            Self::Retirement => "end",
            Self::Grant => "grant",
            Self::Kek => "kek",
            Self::Domain => "domain",
            Self::Cards => "cards",
            Self::HsmSigningKey => "resident",
            Self::Manifest => "home",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }
}

/// Identifies the item that a backup contains.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Label {
    pub kind: BackupKind,
    pub cluster: ClusterId,
    pub node: NodeName,
    pub name: String,
    /// A share's epoch, or another key's version.
    pub version: u64,
    /// Distinguishes backups of the same version. For a share, it is the SHA-256 of the record.
    pub id: Digest,
}

impl Label {
    /// Returns a file name that is unique per label and recovery key, even on a case-insensitive file system.
    pub fn file_name(&self, recovery_key: Digest) -> String {
        let Self { kind, cluster, node, name, version, id } = self;
        let fields = [cluster.as_str().as_bytes(), node.as_str().as_bytes(), name.as_bytes(), &id.0, &recovery_key.0];
        let hash = fields.into_iter().fold(TaggedHash::new("tally/v1/backup-file"), TaggedHash::field).finish();
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
        format!("{}.{name:.64}.{version}.{node}.{:.16}{FILE_SUFFIX}", kind.as_str(), hash.to_string())
    }
}

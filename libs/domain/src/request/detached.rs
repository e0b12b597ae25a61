//! Detached content: a payload that is too large for an intent travels beside it, and the intent holds its hash.

use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::{ClientId, Tenant};

/// Largest detached content. A transfer with addresses and indentation takes about 1 KB of a payment file, so a payroll
/// of 10,000 fits with room to spare.
pub const CONTENT_MAX_BYTES: usize = 16 * 1024 * 1024;

/// Maximum content per upload call: a quarter of the default message limit of gRPC libraries and proxies.
pub const UPLOAD_CHUNK_BYTES: usize = 1024 * 1024;

/// An intent's reference to its detached content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContentRef {
    sha256: Digest,
    size: usize,
}

/// Identifies detached content at nodes and in audit logs. The ID includes the client, so another client cannot obtain
/// a file by knowing its hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContentId(pub Digest);

impl ContentRef {
    /// The reference to content of this hash and size; `None` if it is empty or larger than [`CONTENT_MAX_BYTES`].
    pub fn new(sha256: Digest, size: u64) -> Option<Self> {
        let size = usize::try_from(size).ok().filter(|size| (1..=CONTENT_MAX_BYTES).contains(size))?;
        Some(Self { sha256, size })
    }

    /// The reference to `content`; `None` as for [`ContentRef::new`].
    pub fn of(content: &[u8]) -> Option<Self> {
        Self::new(Digest::of(content), content.len() as u64)
    }

    /// SHA-256 of the content.
    pub fn sha256(&self) -> Digest {
        self.sha256
    }

    /// Length of the content in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Whether this refers to `content`.
    pub fn matches(&self, content: &[u8]) -> bool {
        content.len() == self.size && Digest::of(content) == self.sha256
    }

    /// The id of the content when this client sends it.
    pub fn id(&self, tenant: &Tenant, client: &ClientId) -> ContentId {
        let hash = TaggedHash::new("tally/v1/content").field(tenant.as_str().as_bytes());
        ContentId(hash.field(client.as_str().as_bytes()).field(&self.sha256.0).number(self.size as u64).finish())
    }
}

//! The log's side of `add-checkpoint` (c2sp.org/tlog-witness).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tally_audit::witness::SignedNote;
use tally_domain::Digest;

/// The body of a request. `proof` shows that the checkpoint extends the log's first `old_size` entries.
pub fn request(old_size: u64, proof: &[Digest], checkpoint: &SignedNote) -> String {
    let proof: String = proof.iter().map(|hash| STANDARD.encode(hash.0) + "\n").collect();
    format!("old {old_size}\n{proof}\n{checkpoint}")
}

/// The meaning of a log witness's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply<'a> {
    /// Signature lines, which are not yet verified.
    Cosigned(&'a str),
    /// It knows the log at this size, and needs a proof from there.
    KnownSize(u64),
    /// It has seen a log of this size, which the checkpoint does not extend.
    Conflict(u64),
    /// It does not know the origin or the key.
    NotRegistered,
    Failed,
}

impl<'a> Reply<'a> {
    /// Interprets the response to a request with `old_size`, for a checkpoint of `size` entries.
    pub fn read(status: u16, body: &'a [u8], old_size: u64, size: u64) -> Self {
        let text = std::str::from_utf8(body).unwrap_or_default();
        match (status, text.trim_end().parse::<u64>().ok()) {
            (200, _) => Self::Cosigned(text),
            // The specification has 404 for an unknown origin. litewitness answers 403, as for an unknown key.
            (403 | 404, _) => Self::NotRegistered,
            (409, Some(known)) if known > size => Self::Conflict(known),
            (409, Some(known)) if known != old_size => Self::KnownSize(known),
            // For equal sizes with different roots, the specification has 422. Its earlier versions had 409.
            (409, Some(_)) if old_size == size => Self::Conflict(size),
            (409, None) if old_size == size && !text.starts_with('<') => Self::Conflict(size),
            (422, _) if old_size > 0 => Self::Conflict(old_size),
            _ => Self::Failed,
        }
    }
}

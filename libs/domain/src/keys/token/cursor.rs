//! The progress of key rotations and card imports.
//!
//! A rotation processes a token domain's card tokens in sorted order, one batch ("page") at a time. Its cursor is the
//! last card token processed.

use super::{CardToken, TokenDomain};
use crate::base::ids::RequestId;
use crate::base::time::UnixMillis;

/// The kind of key that a rotation replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RotationKind {
    /// The data key: rows are re-encrypted.
    DataKey,
    /// The blind-index key: fingerprints are computed again.
    IndexKey,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RotationState {
    /// The rotation is in progress, and continues after a restart.
    Running,
    /// It waits to be resumed.
    Paused,
    /// All tokens are done.
    Finished,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RotationRow {
    /// The kind of key that it replaces.
    pub kind: RotationKind,
    pub target_version: u32,
    pub state: RotationState,
    /// The last token that is done; none before the first.
    pub last_token: Option<CardToken>,
    /// How many tokens are done.
    pub tokens_done: u64,
    /// Whether the old key is destroyed when the rotation ends.
    pub shred: bool,
    /// The time of the last change.
    pub updated_at: UnixMillis,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportRow {
    pub domain: TokenDomain,
    /// The ID of the request that started the import, which identifies it.
    pub import: RequestId,
    /// A value of the client, which every later stream of the import must repeat.
    pub file_digest: [u8; 32],
    /// The number of input lines processed so far.
    pub lines: u64,
    /// How many of them were rejected.
    pub rejected: u64,
    /// The time of the last change.
    pub updated_at: UnixMillis,
}

/// Progress of a rotation or an import. It belongs in the same write batch as the work it records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CursorWrite {
    /// Records that a rotation has processed another page of card tokens. Fails with `VaultConflict::Cursor` unless
    /// the rotation is running and the page comes after the previous one.
    Rotated {
        domain: TokenDomain,
        /// The kind of key being rotated.
        kind: RotationKind,
        last_token: CardToken,
        /// How many tokens the page had.
        tokens: u32,
        at: UnixMillis,
    },
    /// A rotation is paused, resumed or finished. If its present state does not allow that: `VaultConflict::Cursor`.
    SetRotation {
        domain: TokenDomain,
        /// The kind of key being rotated.
        kind: RotationKind,
        state: RotationState,
        at: UnixMillis,
    },
    /// Records the line that an import has reached. Fails with `VaultConflict::Import` if the import would move
    /// backwards or change its source file.
    Imported(ImportRow),
}

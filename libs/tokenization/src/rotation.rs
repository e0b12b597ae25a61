//! Key rotations, which move all card tokens of a domain to a new key, in order. A rotation can be paused. After a
//! crash, it resumes from the last page stored with its cursor. The card tokens themselves never change.
//!
//! A "page" is one batch of card tokens, and the "cursor" is the last card token processed.

use tally_domain::UnixMillis;
use tally_domain::token::{CardToken, TokenDomain};
use tally_domain::token::{CursorWrite, RotationRow, RotationState};

/// Tokens in a page: enough to share an fsync, and few enough that a pause or a stop takes effect within a second.
pub const PAGE_TOKENS: u32 = 256;

#[derive(Debug, PartialEq, Eq)]
pub enum Rotation {
    Running(Running),
    Paused(Paused),
    /// All tokens are done.
    Finished(Finished),
}

#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Running(Position);

#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Paused(Position);

/// A finished rotation. Any rows left under the old key can now be counted, and the key retired.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Finished(Position);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Position {
    domain: TokenDomain,
    row: RotationRow,
}

/// A page does not follow the previous one, which indicates a bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a key rotation's page of records does not continue from the previous page")]
pub struct PageOutOfOrder;

impl Rotation {
    /// The rotation that a stored row describes.
    pub fn from_row(domain: TokenDomain, row: RotationRow) -> Self {
        let state = row.state;
        let position = Position { domain, row };
        match state {
            RotationState::Running => Self::Running(Running(position)),
            RotationState::Paused => Self::Paused(Paused(position)),
            RotationState::Finished => Self::Finished(Finished(position)),
        }
    }

    pub fn row(&self) -> &RotationRow {
        match self {
            Self::Running(Running(position)) | Self::Paused(Paused(position)) | Self::Finished(Finished(position)) => {
                &position.row
            }
        }
    }
}

impl Running {
    /// The token after which the next page starts.
    pub fn after(&self) -> Option<&CardToken> {
        self.0.row.last_token.as_ref()
    }

    /// Records a finished page, up to its last card token. The write must go in the write batch that stores the page.
    ///
    /// # Errors
    /// [`PageOutOfOrder`] if `last` does not sort after the cursor.
    pub fn finish_page(
        mut self,
        last: CardToken,
        tokens: u32,
        at: UnixMillis,
    ) -> Result<(Self, CursorWrite), PageOutOfOrder> {
        if self.after().is_some_and(|after| last <= *after) {
            return Err(PageOutOfOrder);
        }
        let Position { domain, row } = &mut self.0;
        row.tokens_done = row.tokens_done.saturating_add(u64::from(tokens));
        row.last_token = Some(last.clone());
        row.updated_at = at;
        let write = CursorWrite::Rotated { domain: domain.clone(), kind: row.kind, last_token: last, tokens, at };
        Ok((self, write))
    }

    pub fn pause(self, at: UnixMillis) -> (Paused, CursorWrite) {
        let (position, write) = self.0.transition(RotationState::Paused, at);
        (Paused(position), write)
    }

    /// Finishes the rotation, because no card token follows the cursor.
    pub fn finish(self, at: UnixMillis) -> (Finished, CursorWrite) {
        let (position, write) = self.0.transition(RotationState::Finished, at);
        (Finished(position), write)
    }
}

impl Paused {
    pub fn resume(self, at: UnixMillis) -> (Running, CursorWrite) {
        let (position, write) = self.0.transition(RotationState::Running, at);
        (Running(position), write)
    }
}

impl Finished {
    /// The key version that all tokens are now under.
    pub fn target_version(&self) -> u32 {
        self.0.row.target_version
    }
}

impl Position {
    fn transition(mut self, state: RotationState, at: UnixMillis) -> (Self, CursorWrite) {
        self.row.state = state;
        self.row.updated_at = at;
        let write = CursorWrite::SetRotation { domain: self.domain.clone(), kind: self.row.kind, state, at };
        (self, write)
    }
}

//! The card vault's write rules. Each takes the rows that one write depends on, and returns a conflict if the write is
//! not allowed.
//!
//! The storage engine enforces the conditions that an index or a compare-and-set can check, because reading first would
//! cost one statement per card. These are: a duplicate card token or fingerprint, a full bucket, and a wrapped key or
//! import cursor that has changed.
//!
//! In this file, "token" means a card token, and to "seal" is to encrypt a card number. A "bucket" is the set of card
//! tokens that preserve the same digits of a card number. It is unrelated to limit buckets.

use super::require;
use crate::store::tokens::{
    DATA_KEY_SEALS_MAX, DomainRow, KekKind, NewDomain, NewToken, ResealedCard, RotationState, TokenConflict,
    VaultConflict,
};
use tally_domain::token::{CardToken, DataKeyNumber, DomainState, IndexKeyNumber, StoredState};
use tally_domain::{KekNumber, UnixMillis};

/// The domain states in which a write is allowed.
#[derive(Debug, Clone, Copy)]
pub enum RequiredDomainState {
    /// Tokens are issued and used in an active domain.
    Active,
    /// Card tokens and keys can also be maintained in a suspended domain.
    NotDeleted,
    /// Rows are purged from a deleted domain.
    Deleted,
}

/// Checks the state of a write's domain.
pub fn check_domain(state: DomainState, required: RequiredDomainState) -> Result<(), VaultConflict> {
    match (required, state) {
        (RequiredDomainState::Active | RequiredDomainState::NotDeleted, DomainState::Deleted) => {
            Err(VaultConflict::Deleted)
        }
        (RequiredDomainState::Active, DomainState::Suspended) => Err(VaultConflict::Suspended),
        (RequiredDomainState::Deleted, DomainState::Active | DomainState::Suspended) => Err(VaultConflict::NotDeleted),
        (RequiredDomainState::Active, DomainState::Active)
        | (RequiredDomainState::NotDeleted, DomainState::Active | DomainState::Suspended)
        | (RequiredDomainState::Deleted, DomainState::Deleted) => Ok(()),
    }
}

/// An existing domain can be written again only with identical values, and never after its deletion.
pub fn check_same_domain(stored: &DomainRow, new: &NewDomain) -> Result<(), VaultConflict> {
    let same = stored.record == new.record && stored.home == new.home && stored.reuse == new.reuse;
    require(same && stored.state != DomainState::Deleted, VaultConflict::DomainExists)
}

#[derive(Debug, Clone, Copy)]
pub struct CurrentDataKey {
    pub number: DataKeyNumber,
    /// The number of encryptions under it.
    pub seal_count: u64,
}

/// A new card token must be encrypted under the current data key and have a fingerprint under each index key in use.
/// `earlier` counts the preceding tokens of the same write, which also used the data key.
pub fn check_new_token(
    new: &NewToken,
    data_key: Option<CurrentDataKey>,
    index_keys: &[IndexKeyNumber],
    earlier: u64,
) -> Result<(), TokenConflict> {
    let sealed = new.sealed.as_ref().map(|sealed| sealed.key) == data_key.map(|key| key.number);
    let has_all_fingerprints = new.fingerprints.len() == index_keys.len()
        && index_keys.iter().all(|key| new.fingerprints.iter().any(|(index_key, _)| index_key == key));
    require(sealed && has_all_fingerprints, TokenConflict::Keys)?;
    require(
        data_key.is_none_or(|key| key.seal_count.saturating_add(earlier) < DATA_KEY_SEALS_MAX),
        TokenConflict::Spent,
    )
}

/// Rows must be re-encrypted under the current data key, within its encryption limit.
pub fn check_reseal(data_key: Option<CurrentDataKey>, rows: &[ResealedCard]) -> Result<(), VaultConflict> {
    let key = data_key.filter(|key| rows.iter().all(|row| row.sealed.key == key.number)).ok_or(VaultConflict::Key)?;
    let within_seal_limit = key.seal_count.saturating_add(rows.len() as u64) <= DATA_KEY_SEALS_MAX;
    require(within_seal_limit, VaultConflict::Token(TokenConflict::Spent))
}

/// The columns that decide whether a token may be used.
#[derive(Debug, Clone, Copy)]
pub struct TokenState {
    pub state: StoredState,
    pub expires_at: Option<UnixMillis>,
    /// The number of times that the card number may still be revealed, or `None` for no limit.
    pub uses_left: Option<u32>,
}

/// Whether a token has expired. Then it reveals nothing, and its card number gets a new token.
pub fn is_expired(expires_at: Option<UnixMillis>, at: UnixMillis) -> bool {
    expires_at.is_some_and(|expires| at >= expires)
}

/// A shredded token never changes again.
pub fn check_not_shredded(token: TokenState) -> Result<(), TokenConflict> {
    require(token.state != StoredState::Shredded, TokenConflict::Shredded)
}

/// Checks that a card token may be revealed, and returns its remaining uses if they are counted. A permanent failure is
/// reported in preference to a suspension.
pub fn check_reveal(token: TokenState, at: UnixMillis) -> Result<Option<u32>, TokenConflict> {
    check_not_shredded(token)?;
    require(!is_expired(token.expires_at, at), TokenConflict::Expired)?;
    let remaining_uses =
        token.uses_left.map(|remaining_uses| remaining_uses.checked_sub(1).ok_or(TokenConflict::UsedUp)).transpose()?;
    require(token.state == StoredState::Active, TokenConflict::Suspended)?;
    Ok(remaining_uses)
}

/// A card is updated only while it may be revealed, and under the current data key, within its encryption limit.
pub fn check_update(
    token: TokenState,
    data_key: Option<CurrentDataKey>,
    row: &ResealedCard,
    at: UnixMillis,
) -> Result<(), TokenConflict> {
    check_reveal(token, at)?;
    let key = data_key.filter(|key| key.number == row.sealed.key).ok_or(TokenConflict::Changed)?;
    require(key.seal_count < DATA_KEY_SEALS_MAX, TokenConflict::Spent)
}

/// The number of a new KEK, which must be of the last one's kind: a strict domain stays strict.
pub fn next_kek(last: Option<(KekNumber, KekKind)>, kind: KekKind) -> Result<KekNumber, VaultConflict> {
    last.filter(|(_, last)| *last == kind).map(|(number, _)| number.next()).ok_or(VaultConflict::Key)
}

/// A key version can be retired only when no card token or data key depends on it.
pub fn check_no_dependents(dependents: u64) -> Result<(), VaultConflict> {
    require(dependents == 0, VaultConflict::Needed { tokens: dependents })
}

/// A rotation begins only after the last one has finished.
pub fn check_rotation_begins(last: Option<RotationState>) -> Result<(), VaultConflict> {
    require(last.is_none_or(|state| state == RotationState::Finished), VaultConflict::Rotating)
}

/// A running rotation is paused or finishes; a paused one is resumed.
pub fn check_rotation_transition(from: Option<RotationState>, to: RotationState) -> Result<(), VaultConflict> {
    let needed = match to {
        RotationState::Running => RotationState::Paused,
        RotationState::Paused | RotationState::Finished => RotationState::Running,
    };
    require(from == Some(needed), VaultConflict::Cursor)
}

/// A rotation must be running, and its cursor must move past the last card token it processed.
pub fn check_rotation_advances(
    cursor: Option<(RotationState, Option<CardToken>)>,
    to: &CardToken,
) -> Result<(), VaultConflict> {
    let Some((RotationState::Running, last_token)) = cursor else { return Err(VaultConflict::Cursor) };
    require(last_token.is_none_or(|last_token| last_token.as_str() < to.as_str()), VaultConflict::Cursor)
}

/// A new index key becomes the current one only after its rotation has finished.
pub fn check_rotation_finished(state: Option<RotationState>) -> Result<(), VaultConflict> {
    require(state == Some(RotationState::Finished), VaultConflict::Cursor)
}

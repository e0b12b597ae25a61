//! The part of the store port for the vault: token domains, their keys, tokens, fingerprints, rotations and imports.
//!
//! The store never sees a plaintext card number. Card numbers arrive encrypted, and fingerprints are computed with a
//! key in the HSM.
//!
//! In this file, "domain" means a token domain, "token" a card token, and "sealed" encrypted. A domain's data key
//! encrypts card numbers, its KEK wraps the data key, and its blind-index key computes the HMAC fingerprints by which
//! card numbers are looked up.

mod keks;
mod rows;

pub use keks::*;
pub use rows::*;
pub use tally_domain::token::{CursorWrite, DATA_KEY_SEALS_MAX, ImportRow, RotationKind, RotationRow, RotationState};

use tally_domain::ids::{KeyName, NodeName, Subject};
use tally_domain::kek::KekNumber;
use tally_domain::time::UnixMillis;
use tally_domain::token::{
    Bin, Brand, CardToken, DataKeyNumber, DomainState, Fingerprint, IndexKeyNumber, Last4, Reuse, TokenDomain,
};

/// One write to the vault, with the condition under which it is allowed.
///
/// Every write fails with [`VaultConflict::NoDomain`] if its domain does not exist. All writes except deletion and
/// purge fail with [`VaultConflict::Deleted`] in a deleted domain. Creating or using a card token fails with
/// [`VaultConflict::Suspended`] in a suspended domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VaultWrite {
    /// Creates a domain with its first keys. Writing the same record again changes nothing. Fails with
    /// [`VaultConflict::DomainExists`] if the name has a different record or belongs to a deleted domain.
    PutDomain(NewDomain),
    /// Suspends or resumes a domain.
    SetDomainState {
        domain: TokenDomain,
        /// [`DomainState::Active`] or [`DomainState::Suspended`].
        state: DomainState,
        at: UnixMillis,
    },
    /// Deletes a domain. The store immediately overwrites the wrapped data keys and marks the domain's keys in the HSM
    /// for destruction. The name stays reserved. [`VaultWrite::PurgeDomain`] removes the rows.
    DeleteDomain { domain: TokenDomain, at: UnixMillis },
    /// Removes rows of a deleted domain. Fails with [`VaultConflict::NotDeleted`] for any other domain.
    PurgeDomain {
        domain: TokenDomain,
        /// Maximum number of card tokens to remove.
        tokens_max: u32,
    },
    /// Inserts card tokens atomically. If any conflict, [`VaultConflict::Tokens`] lists them by position.
    PutTokens {
        domain: TokenDomain,
        /// The tokens, in order.
        tokens: Vec<NewToken>,
        at: UnixMillis,
    },
    /// Records that a card number is revealed, and decrements its card token's remaining uses if they are limited. The
    /// token must be active, not expired, and have a use left: otherwise [`VaultConflict::Token`].
    Use { domain: TokenDomain, token: CardToken, at: UnixMillis },
    /// Replaces a card's ciphertext, after its details have changed. The token must be usable as for
    /// [`VaultWrite::Use`]. Fails with [`TokenConflict::Changed`] if the row no longer has the old key and IV, or if the
    /// new ciphertext is not under the current data key.
    Update { domain: TokenDomain, row: ResealedCard, at: UnixMillis },
    /// Suspends or resumes a token. If it is shredded: [`VaultConflict::Token`].
    Suspend {
        domain: TokenDomain,
        token: CardToken,
        /// `true` to suspend the token, `false` to resume it.
        suspended: bool,
    },
    /// Destroys card numbers by overwriting ciphertext, metadata and fingerprints. The card tokens stay reserved, and a
    /// shredded one stays shredded. Fails with [`VaultConflict::Token`] for an unknown card token.
    Shred { domain: TokenDomain, tokens: Vec<CardToken> },
    /// Records that the HSM has destroyed a key that was marked for destruction. Has no effect on any other key.
    KeyDestroyed(KeyToDestroy),
    /// A write about a domain's keys.
    Key(KeyWrite),
    /// The progress of a rotation or an import.
    Cursor(CursorWrite),
    /// A write about the backups of domains, and of the other keys for which this node is the home node.
    Backup(super::hsm_backup::BackupWrite),
}

/// See [`VaultWrite::PutDomain`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewDomain {
    pub domain: TokenDomain,
    /// Encoded record: the domain's specification, which never changes.
    pub record: Vec<u8>,
    /// The node whose HSM has its keys.
    pub home: NodeName,
    /// Whether a repeated card number gets the same card token.
    pub reuse: Reuse,
    /// The first KEK, and the first data key wrapped by it. `None` in a domain whose card numbers cannot be revealed.
    pub data_key: Option<(DomainKek, WrappedKey)>,
    /// The HSM object ID (`CKA_ID`) of the first blind-index key.
    pub index_key: [u8; 16],
    pub at: UnixMillis,
}

/// A data key under a KEK.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappedKey {
    /// The name of the KEK, which is the domain's own.
    pub kek: KeyName,
    pub kek_version: KekNumber,
    /// The data key, wrapped by the KEK.
    pub wrapped: Vec<u8>,
}

/// A write about the keys of a domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyWrite {
    /// A new KEK, current from now on.
    AddKek { domain: TokenDomain, kek: DomainKek, at: UnixMillis },
    /// Marks a previous KEK for destruction in the HSM. Fails with [`VaultConflict::Needed`] if it still wraps a data
    /// key, and with [`VaultConflict::Key`] if it is the current KEK.
    RetireKek { domain: TokenDomain, number: KekNumber, at: UnixMillis },
    /// Adds a data key, makes it current, and starts the rotation that re-encrypts existing rows. Fails with
    /// [`VaultConflict::Rotating`] if a data key rotation is in progress.
    AddDataKey {
        domain: TokenDomain,
        key: WrappedKey,
        /// Whether the old key is destroyed when the rotation ends.
        shred: bool,
        at: UnixMillis,
    },
    /// Replaces a data key's wrapping by one under another KEK or version. If the stored wrapping is not `from`:
    /// [`VaultConflict::Key`].
    Rewrap {
        domain: TokenDomain,
        number: DataKeyNumber,
        /// The stored wrapping.
        from: WrappedKey,
        /// The new wrapping.
        to: WrappedKey,
    },
    /// Stores rows re-encrypted under the current data key. Skips rows that were removed or no longer have the old key
    /// and IV.
    Reseal { domain: TokenDomain, rows: Vec<ResealedCard> },
    /// Overwrites a previous data key. Fails with [`VaultConflict::Needed`] if a card token still uses it, and with
    /// [`VaultConflict::Key`] if it is the current key.
    RetireDataKey { domain: TokenDomain, number: DataKeyNumber, at: UnixMillis },
    /// Adds a blind-index key and starts the rotation that backfills its fingerprints. Fails with
    /// [`VaultConflict::Rotating`] if an index key rotation is in progress.
    AddIndexKey {
        domain: TokenDomain,
        /// Its HSM object ID (`CKA_ID`).
        object: [u8; 16],
        /// Whether the old key is destroyed when the rotation ends.
        shred: bool,
        at: UnixMillis,
    },
    /// Stores fingerprints of existing card tokens under the index key being backfilled. Skips tokens that were
    /// removed.
    PutFingerprints { domain: TokenDomain, rows: Vec<(CardToken, Fingerprint)> },
    /// Gives fingerprints to a card token that has a card but none, without making it reusable. Skips any other token.
    /// Fails with [`TokenConflict::Keys`] if the index keys have changed.
    Reindex {
        domain: TokenDomain,
        token: CardToken,
        /// Its fingerprint under the current index key, and then under the one being backfilled.
        fingerprints: Vec<(IndexKeyNumber, Fingerprint)>,
    },
    /// Makes the backfilled index key current and marks the old one as previous. Fails with [`VaultConflict::Cursor`]
    /// if the rotation has not finished, and with [`VaultConflict::Needed`] if a card token lacks a fingerprint.
    SwitchIndexKey { domain: TokenDomain, at: UnixMillis },
    /// Removes fingerprints under a previous index key. When none is left, the store marks that key for destruction in
    /// the HSM.
    RetireIndexKey {
        domain: TokenDomain,
        number: IndexKeyNumber,
        /// Maximum number of fingerprints to remove.
        fingerprints_max: u32,
        at: UnixMillis,
    },
}

/// A row re-encrypted under the current data key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResealedCard {
    pub token: CardToken,
    /// The data key that the row was under.
    pub old_key: DataKeyNumber,
    /// The IV it had.
    pub old_iv: [u8; 12],
    /// The card number under the current data key.
    pub sealed: SealedCard,
}

/// An encrypted card number, with the card's details if it has any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealedCard {
    /// The data key that encrypted it.
    pub key: DataKeyNumber,
    /// IV of AES-GCM.
    pub iv: [u8; 12],
    /// Ciphertext and tag.
    pub ciphertext: Vec<u8>,
}

/// A new card token, with its encrypted card number if the domain allows reveals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewToken {
    /// The token; it must be new.
    pub token: CardToken,
    /// Its card number, under the current data key.
    pub sealed: Option<SealedCard>,
    /// Its card number's fingerprint under each index key that is current or being backfilled.
    pub fingerprints: Vec<(IndexKeyNumber, Fingerprint)>,
    /// The non-secret attributes of its card number.
    pub facts: CardFacts,
    /// The subject: the tenant's ID for the customer who owns the card.
    pub subject: Option<Subject>,
    pub expires_at: Option<UnixMillis>,
    /// How often it may be revealed.
    pub uses_left: Option<u32>,
    /// The bucket of card tokens with the same preserved digits: its name, and the maximum number of tokens that may
    /// ever be generated in it.
    pub bucket: Option<(String, u64)>,
}

/// The non-secret attributes of a card number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CardFacts {
    pub brand: Brand,
    /// The first digits of the card number (the BIN).
    pub bin: Bin,
    /// The last four digits of the card number.
    pub last4: Last4,
    /// How many digits there are.
    pub digits: u8,
}

/// Why the store refuses a write to the vault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VaultConflict {
    /// The name is taken by another domain.
    #[error("the token domain's name is taken")]
    DomainExists,
    #[error("there is no such token domain")]
    NoDomain,
    #[error("the token domain is deleted")]
    Deleted,
    #[error("the token domain is suspended")]
    Suspended,
    #[error("the token domain is not deleted")]
    NotDeleted,
    /// The new card tokens that conflict, with their positions.
    #[error("{} of the new card tokens conflict with the token domain's state, so none was stored", .0.len())]
    Tokens(Vec<(usize, TokenConflict)>),
    /// The token's state does not allow the write.
    #[error(transparent)]
    Token(TokenConflict),
    /// There is no such key version, or it is in another state.
    #[error(
        "the token domain has no such key version, or the version's state does not allow this change; check \
         `tally domain show`"
    )]
    Key,
    #[error("{tokens} card tokens or data keys still depend on the key version")]
    Needed {
        /// How many tokens or data keys.
        tokens: u64,
    },
    /// A rotation of this key is under way.
    #[error("this key of the token domain is already being rotated; retry when the rotation has finished")]
    Rotating,
    /// The cursor would go back, or its state does not allow the change.
    #[error("the rotation's position or state does not allow this change")]
    Cursor,
    /// The stored import has progressed further, or is for a different file.
    #[error("the stored import has progressed further, or is for a different file")]
    Import,
}

/// The reason why a card token cannot be inserted or used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenConflict {
    /// The card number already has this card token, possibly from an earlier entry of the same write.
    #[error("the card number already has a card token")]
    Fingerprint(CardToken),
    /// The token is taken by another card number.
    #[error("the card token is taken")]
    Taken,
    /// Too many card tokens share the same preserved digits.
    #[error(
        "too many card tokens share the preserved digits; use a token domain whose format has more possible card \
         tokens"
    )]
    BucketFull,
    /// The token was made for a data key or index keys that the domain no longer has.
    #[error("the token domain's keys have changed since the card token was prepared; retry")]
    Keys,
    /// The row or the current data key has changed since the row was read.
    #[error("the card or its data key has changed since it was read; retry")]
    Changed,
    /// The data key has reached [`DATA_KEY_SEALS_MAX`].
    #[error("the data key has reached its encryption limit; rotate the token domain's data key")]
    Spent,
    #[error("there is no such card token")]
    Unknown,
    #[error("the card token is suspended")]
    Suspended,
    /// The card token has no reveals left.
    #[error("the card token is used up")]
    UsedUp,
    #[error("the card token has expired")]
    Expired,
    /// Its card number was destroyed.
    #[error("the card token is shredded")]
    Shredded,
}

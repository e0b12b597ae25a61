//! The rows that the vault's store returns, and the trait that reads them.
//!
//! In this file, "domain" means a token domain, "token" a card token, and "sealed" encrypted. A domain's data key
//! encrypts card numbers, its KEK wraps the data key, and its blind-index key computes the HMAC fingerprints by which
//! card numbers are looked up.

use super::super::StoreError;
use super::{
    CardFacts, DomainKekRow, ImportRow, KeyToDestroy, NewToken, RotationKind, RotationRow, SealedCard, WrappedKey,
};
use crate::store::hsm_backup::HsmBackupStore;
use tally_domain::ids::{NodeName, RequestId, Subject};
use tally_domain::time::UnixMillis;
use tally_domain::token::{
    CardToken, DataKeyNumber, DomainState, Fingerprint, IndexKeyNumber, Reuse, StoredState, TokenDomain, VersionState,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainRow {
    pub domain: TokenDomain,
    /// The domain's encoded specification.
    pub record: Vec<u8>,
    /// The node whose HSM has its keys.
    pub home: NodeName,
    /// Whether a repeated card number gets the same card token.
    pub reuse: Reuse,
    pub state: DomainState,
    pub created_at: UnixMillis,
}

/// A version of a data key as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataKeyRow {
    pub number: DataKeyNumber,
    pub state: VersionState,
    /// The key under its KEK, unless it is destroyed.
    pub wrapped: Option<WrappedKey>,
    /// The number of encryptions under it.
    pub seal_count: u64,
    /// The number of card tokens whose card number is encrypted with this version.
    pub tokens: u64,
    pub created_at: UnixMillis,
}

/// A version of a blind-index key as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexKeyRow {
    pub number: IndexKeyNumber,
    pub state: VersionState,
    /// Its HSM object ID (`CKA_ID`).
    pub object: [u8; 16],
    pub created_at: UnixMillis,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRow {
    pub token: CardToken,
    pub state: StoredState,
    /// Its encrypted card number. `None` if the domain allows no reveals or the card token is shredded.
    pub sealed: Option<SealedCard>,
    /// The non-secret attributes of its card number, unless it is shredded.
    pub facts: Option<CardFacts>,
    /// The subject: the tenant's ID for the customer who owns the card.
    pub subject: Option<Subject>,
    pub expires_at: Option<UnixMillis>,
    /// The number of times that the card number may still be revealed, or `None` for no limit.
    pub uses_left: Option<u32>,
    pub created_at: UnixMillis,
}

/// Why a card needs no new token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KnownCard {
    /// The store has the card under this token.
    Stored(CardToken),
    /// It is the same as the new card with this index. That card's token is only a draft, which may be taken already.
    Repeats(usize),
}

/// Durable state of the card vault. A read sees every write batch whose future completed before the read began.
pub trait Vault: HsmBackupStore {
    /// One domain.
    ///
    /// # Errors
    /// [`StoreError`], here and in all reads below.
    fn token_domain(&self, domain: &TokenDomain) -> Result<Option<DomainRow>, StoreError>;

    /// All domains by tenant and name.
    ///
    /// # Errors
    /// [`StoreError`].
    fn token_domains(&self) -> Result<Vec<DomainRow>, StoreError>;

    /// All versions of a domain's data key, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    fn data_keys(&self, domain: &TokenDomain) -> Result<Vec<DataKeyRow>, StoreError>;

    /// All versions of a domain's blind-index key, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    fn index_keys(&self, domain: &TokenDomain) -> Result<Vec<IndexKeyRow>, StoreError>;

    /// All versions of a domain's KEK, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    fn domain_keks(&self, domain: &TokenDomain) -> Result<Vec<DomainKekRow>, StoreError>;

    /// Whether a domain has tokens, even if it is deleted.
    ///
    /// # Errors
    /// [`StoreError`].
    fn has_rows(&self, domain: &TokenDomain) -> Result<bool, StoreError>;

    /// Keys that await destruction in the HSM.
    ///
    /// # Errors
    /// [`StoreError`].
    fn keys_to_destroy(&self) -> Result<Vec<KeyToDestroy>, StoreError>;

    /// One token.
    ///
    /// # Errors
    /// [`StoreError`].
    fn token(&self, domain: &TokenDomain, token: &CardToken) -> Result<Option<TokenRow>, StoreError>;

    /// Up to `limit` card tokens of a domain that follow `after`, in order. Includes shredded ones.
    ///
    /// # Errors
    /// [`StoreError`].
    fn tokens(&self, domain: &TokenDomain, after: Option<&CardToken>, limit: u32) -> Result<Vec<TokenRow>, StoreError>;

    /// Up to `limit` card tokens of one subject that follow `after`, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    fn tokens_by_subject(
        &self,
        domain: &TokenDomain,
        subject: &Subject,
        after: Option<&CardToken>,
        limit: u32,
    ) -> Result<Vec<CardToken>, StoreError>;

    /// Tokens with this fingerprint under this index key, in order, at most `limit`; with a `subject`, only that
    /// subject's.
    ///
    /// # Errors
    /// [`StoreError`].
    fn tokens_by_fingerprint(
        &self,
        domain: &TokenDomain,
        fingerprint: (IndexKeyNumber, Fingerprint),
        subject: Option<&Subject>,
        limit: u32,
    ) -> Result<Vec<CardToken>, StoreError>;

    /// The cards among `new` that already have a token to reuse at `at`, or that repeat an earlier card of `new`. Each
    /// comes with its index. The write that stores the others checks them again.
    ///
    /// # Errors
    /// [`StoreError`].
    fn known_cards(
        &self,
        domain: &TokenDomain,
        new: &[NewToken],
        at: UnixMillis,
    ) -> Result<Vec<(usize, KnownCard)>, StoreError>;

    /// Whether a token has a fingerprint under any index key.
    ///
    /// # Errors
    /// [`StoreError`].
    fn has_fingerprint(&self, domain: &TokenDomain, token: &CardToken) -> Result<bool, StoreError>;

    /// The last rotation of this kind of key, if there ever was one.
    ///
    /// # Errors
    /// [`StoreError`].
    fn rotation(&self, domain: &TokenDomain, kind: RotationKind) -> Result<Option<RotationRow>, StoreError>;

    /// An import.
    ///
    /// # Errors
    /// [`StoreError`].
    fn import(&self, domain: &TokenDomain, import: &RequestId) -> Result<Option<ImportRow>, StoreError>;

    /// Removes overwritten and deleted data from the write-ahead log too, so that no file of the store holds it.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if a reader blocked the operation. The caller should retry.
    fn purge_wal(&self) -> Result<(), StoreError>;
}

//! The vault's tables: reads, and writes that are checked against the vault's [rules].
//!
//! The vault is the part of the store that holds token domains and their card tokens. The rules are the checks in
//! `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated to policy rules.

mod cursors;
mod domains;
mod issue;
pub(super) mod keks;
mod keys;
pub(super) mod read;
mod tokens;

pub(super) use issue::subject_id;

use crate::SqliteStore;
use crate::read::number;
use crate::sql::{all, column, damaged, first};
use rusqlite::{Connection, Row, params};
use tally_domain::token::{CardToken, DomainState, Fingerprint, IndexKeyNumber, Reuse, TokenDomain};
use tally_domain::{RequestId, Subject, UnixMillis};
use tally_ports::store::StoreError;
use tally_ports::store::rules::vault::{self as rules, RequiredDomainState};
use tally_ports::store::tokens::{
    DataKeyRow, DomainKekRow, DomainRow, ImportRow, IndexKeyRow, KeyToDestroy, KnownCard, NewToken, RotationKind,
    RotationRow, TokenRow, Vault, VaultConflict, VaultWrite,
};

pub fn apply(c: &Connection, write: &VaultWrite) -> Result<(), StoreError> {
    match write {
        VaultWrite::PutDomain(new) => domains::put(c, new),
        VaultWrite::SetDomainState { domain, state, at } => domains::set_state(c, domain, *state, *at),
        VaultWrite::DeleteDomain { domain, at } => domains::delete(c, domain, *at),
        VaultWrite::PurgeDomain { domain, tokens_max } => domains::purge(c, domain, *tokens_max),
        VaultWrite::PutTokens { domain, tokens, at } => issue::put(c, domain, tokens, *at),
        VaultWrite::Use { domain, token, at } => tokens::record_use(c, domain, token, *at),
        VaultWrite::Update { domain, row, at } => tokens::update(c, domain, row, *at),
        VaultWrite::Suspend { domain, token, suspended } => tokens::suspend(c, domain, token, *suspended),
        VaultWrite::Shred { domain, tokens } => tokens::shred(c, domain, tokens),
        VaultWrite::KeyDestroyed(key) => keks::mark_destroyed(c, *key),
        VaultWrite::Key(write) => keys::apply(c, write),
        VaultWrite::Cursor(write) => cursors::apply(c, write),
        VaultWrite::Backup(write) => crate::hsm_backup::apply(c, write),
    }
}

/// The columns of a token domain that writes need.
struct Domain {
    id: i64,
    reuse: Reuse,
    state: DomainState,
}

/// A domain that is not deleted.
fn live_domain(c: &Connection, domain: &TokenDomain) -> Result<Domain, StoreError> {
    domain_in_state(c, domain, RequiredDomainState::NotDeleted)
}

/// A domain in which tokens are issued and used.
fn active_domain(c: &Connection, domain: &TokenDomain) -> Result<Domain, StoreError> {
    domain_in_state(c, domain, RequiredDomainState::Active)
}

fn domain_in_state(
    c: &Connection,
    domain: &TokenDomain,
    required_state: RequiredDomainState,
) -> Result<Domain, StoreError> {
    let found = find(c, domain)?.ok_or(VaultConflict::NoDomain)?;
    rules::check_domain(found.state, required_state)?;
    Ok(found)
}

fn find(c: &Connection, domain: &TokenDomain) -> Result<Option<Domain>, StoreError> {
    let sql = "SELECT id, reuse, state FROM token_domain WHERE tenant = ?1 AND name = ?2";
    first(c, sql, params![domain.tenant.as_str(), domain.name.as_str()], |row| {
        Ok(Domain {
            id: column(row, 0)?,
            reuse: enum_column(row, 1, Reuse::from_number, "token_domain: reuse")?,
            state: enum_column(row, 2, DomainState::from_number, "token_domain: state")?,
        })
    })
}

/// Reads an enum that is stored as a number.
fn enum_column<T>(row: &Row<'_>, index: usize, read: impl Fn(u8) -> Option<T>, label: &str) -> Result<T, StoreError> {
    let number: u8 = column(row, index)?;
    read(number).ok_or_else(|| damaged(format!("table {label} {number}")))
}

impl SqliteStore {
    /// Up to `limit` of a domain's token buckets whose names follow `after`, each with its number of issued tokens.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn token_buckets(
        &self,
        domain: &TokenDomain,
        after: &str,
        limit: u32,
    ) -> Result<Vec<(String, u64)>, StoreError> {
        let sql = "SELECT name, drawn FROM token_bucket
                   WHERE domain = (SELECT id FROM token_domain WHERE tenant = ?1 AND name = ?2) AND name > ?3
                   ORDER BY name LIMIT ?4";
        all(&self.reader(), sql, params![domain.tenant.as_str(), domain.name.as_str(), after, limit], |row| {
            Ok((column(row, 0)?, number(row, 1)?))
        })
    }
}

impl Vault for SqliteStore {
    fn token_domain(&self, domain: &TokenDomain) -> Result<Option<DomainRow>, StoreError> {
        read::domain(&self.reader(), domain)
    }

    fn token_domains(&self) -> Result<Vec<DomainRow>, StoreError> {
        read::domains(&self.reader())
    }

    fn data_keys(&self, domain: &TokenDomain) -> Result<Vec<DataKeyRow>, StoreError> {
        read::data_keys(&self.reader(), domain)
    }

    fn index_keys(&self, domain: &TokenDomain) -> Result<Vec<IndexKeyRow>, StoreError> {
        read::index_keys(&self.reader(), domain)
    }

    fn domain_keks(&self, domain: &TokenDomain) -> Result<Vec<DomainKekRow>, StoreError> {
        keks::domain_keks(&self.reader(), domain)
    }

    fn has_rows(&self, domain: &TokenDomain) -> Result<bool, StoreError> {
        read::has_rows(&self.reader(), domain)
    }

    fn keys_to_destroy(&self) -> Result<Vec<KeyToDestroy>, StoreError> {
        keks::pending_destruction(&self.reader())
    }

    fn token(&self, domain: &TokenDomain, token: &CardToken) -> Result<Option<TokenRow>, StoreError> {
        self.look_up(|c| read::token(c, domain, token))
    }

    fn tokens(&self, domain: &TokenDomain, after: Option<&CardToken>, limit: u32) -> Result<Vec<TokenRow>, StoreError> {
        read::tokens(&self.reader(), domain, after, limit)
    }

    fn tokens_by_subject(
        &self,
        domain: &TokenDomain,
        subject: &Subject,
        after: Option<&CardToken>,
        limit: u32,
    ) -> Result<Vec<CardToken>, StoreError> {
        read::tokens_of_subject(&self.reader(), domain, subject, after, limit)
    }

    fn tokens_by_fingerprint(
        &self,
        domain: &TokenDomain,
        fingerprint: (IndexKeyNumber, Fingerprint),
        subject: Option<&Subject>,
        limit: u32,
    ) -> Result<Vec<CardToken>, StoreError> {
        read::tokens_of_card(&self.reader(), domain, fingerprint, subject, limit)
    }

    fn known_cards(
        &self,
        domain: &TokenDomain,
        new: &[NewToken],
        at: UnixMillis,
    ) -> Result<Vec<(usize, KnownCard)>, StoreError> {
        self.look_up(|c| issue::known_cards(c, domain, new, at))
    }

    fn has_fingerprint(&self, domain: &TokenDomain, token: &CardToken) -> Result<bool, StoreError> {
        self.look_up(|c| read::has_fingerprint(c, domain, token))
    }

    fn rotation(&self, domain: &TokenDomain, kind: RotationKind) -> Result<Option<RotationRow>, StoreError> {
        read::rotation(&self.reader(), domain, kind)
    }

    fn import(&self, domain: &TokenDomain, import: &RequestId) -> Result<Option<ImportRow>, StoreError> {
        read::import(&self.reader(), domain, import)
    }

    fn purge_wal(&self) -> Result<(), StoreError> {
        // While a snapshot of the file is being taken, a checkpoint of the write-ahead log would block all writes and
        // then fail.
        if self.copy_lock.is_locked() {
            self.checkpointer.truncate_wal_later();
            return Err(StoreError::Unavailable { detail: "the file is being copied; try again".into() });
        }
        self.checkpointer.truncate_wal()
    }
}

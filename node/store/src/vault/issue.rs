//! Stores new card tokens atomically. On a conflict, none is stored and the error has a reason for each conflicting
//! one.
//!
//! A fingerprint is an HMAC of a card number under the token domain's index key, and is used to find the card's tokens.
//! Its `scope` column is the subject's ID if the domain reuses card tokens per subject, and 0 otherwise. Its `draw`
//! column numbers the tokens of one card in a scope. A domain that reuses tokens reuses number 0. A bucket here counts
//! the card tokens that preserve the same digits of their card numbers. It is unrelated to limit buckets. In the SQL, a
//! key's `state` is 1 (filling: a new index key whose fingerprints are still being computed), 2 (current), 3 (previous)
//! or 4 (destroyed).

use super::{Domain, active_domain, live_domain};
use crate::hsm_backup::track;
use crate::sql::{all, column, first, run};
use rusqlite::{Connection, params};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use tally_domain::token::{CardToken, Fingerprint, IndexKeyNumber, Reuse, StoredState, TokenDomain};
use tally_domain::{Subject, UnixMillis};
use tally_ports::store::StoreError;
use tally_ports::store::rules::vault::{self as rules, CurrentDataKey};
use tally_ports::store::tokens::{KnownCard, NewToken, TokenConflict, VaultConflict};

/// The domain state that new card tokens are checked against.
struct IssueContext {
    domain: Domain,
    /// The current data key and its encryptions so far, if card numbers are kept.
    data_key: Option<CurrentDataKey>,
    /// The index key that is current, then the one that is being filled.
    index_keys: Vec<IndexKeyNumber>,
    at: UnixMillis,
}

pub fn put(c: &Connection, domain: &TokenDomain, new: &[NewToken], at: UnixMillis) -> Result<(), StoreError> {
    let context = context(c, active_domain(c, domain)?, at)?;
    let pages = track::allocate_pages(c, context.domain.id, new.len())?;
    let mut conflicts = Vec::new();
    for (index, token) in new.iter().enumerate() {
        // Try the remaining card tokens too, so that one error lists all conflicts. The whole write batch is rolled
        // back.
        if let Err(conflict) = put_one(c, &context, token, index as u64, pages.get(index).copied())? {
            conflicts.push((index, conflict));
        }
    }
    if conflicts.is_empty() { Ok(()) } else { Err(VaultConflict::Tokens(conflicts).into()) }
}

/// See [`Vault::known_cards`](tally_ports::store::tokens::Vault::known_cards).
pub fn known_cards(
    c: &Connection,
    domain: &TokenDomain,
    new: &[NewToken],
    at: UnixMillis,
) -> Result<Vec<(usize, KnownCard)>, StoreError> {
    let Domain { id, reuse, .. } = active_domain(c, domain)?;
    let current_key = live_index_keys(c, id)?.first().copied().filter(|_| reuse != Reuse::Random);

    let mut known = Vec::new();
    let mut earlier = HashMap::new();
    for (index, new) in new.iter().enumerate() {
        let Some(&fingerprint) = new.fingerprints.iter().find(|(key, _)| Some(*key) == current_key) else { continue };
        let subject = new.subject.as_ref().filter(|_| reuse == Reuse::PerSubject).map(Subject::as_str);
        let scope = subject.map_or(Ok(Some(0)), |subject| known_subject_id(c, id, subject))?;
        let stored = scope.map_or(Ok(None), |scope| first_token(c, id, fingerprint, scope))?;

        match stored.filter(|stored| !rules::is_expired(stored.expires_at, at)) {
            Some(stored) => known.push((index, KnownCard::Stored(stored.token))),
            None => match earlier.entry((fingerprint.1.0, subject)) {
                Entry::Vacant(first) => _ = first.insert(index),
                Entry::Occupied(first) => known.push((index, KnownCard::Repeats(*first.get()))),
            },
        }
    }
    Ok(known)
}

fn context(c: &Connection, domain: Domain, at: UnixMillis) -> Result<IssueContext, StoreError> {
    let data_key = super::keys::current_data_key(c, domain.id)?;
    let index_keys = live_index_keys(c, domain.id)?;
    Ok(IssueContext { domain, data_key, index_keys, at })
}

fn live_index_keys(c: &Connection, domain: i64) -> Result<Vec<IndexKeyNumber>, StoreError> {
    let sql = "SELECT number FROM index_key WHERE domain = ?1 AND state IN (1, 2) ORDER BY state DESC";
    all(c, sql, [domain], |row| column(row, 0).map(IndexKeyNumber))
}

fn put_one(
    c: &Connection,
    context: &IssueContext,
    new: &NewToken,
    earlier_encryptions: u64,
    backup_page: Option<i64>,
) -> Result<Result<(), TokenConflict>, StoreError> {
    if let Err(conflict) = rules::check_new_token(new, context.data_key, &context.index_keys, earlier_encryptions) {
        return Ok(Err(conflict));
    }
    let subject = subject_id(c, context.domain.id, new.subject.as_ref().map(Subject::as_str))?;
    let scope = if context.domain.reuse == Reuse::PerSubject { subject.unwrap_or(0) } else { 0 };
    let sequence = match (
        context.domain.reuse,
        new.fingerprints.iter().find(|(key, _)| context.index_keys.first() == Some(key)),
    ) {
        (_, None) => return Ok(Err(TokenConflict::Keys)),
        (Reuse::Random, Some(fingerprint)) => next_token_sequence(c, context.domain.id, *fingerprint, scope)?,
        (Reuse::PerDomain | Reuse::PerSubject, Some(fingerprint)) => {
            if let Some(token) = existing_token(c, context, *fingerprint, scope)? {
                return Ok(Err(TokenConflict::Fingerprint(token)));
            }
            0
        }
    };
    if insert(c, context, new, subject, backup_page)? == 0 {
        return Ok(Err(TokenConflict::Taken));
    }
    if !take_bucket_slot(c, context.domain.id, new)? {
        return Ok(Err(TokenConflict::BucketFull));
    }
    insert_fingerprints(c, context.domain.id, &new.token, &new.fingerprints, scope, sequence).map(Ok)
}

pub fn reindex(
    c: &Connection,
    domain: &TokenDomain,
    token: &CardToken,
    fingerprints: &[(IndexKeyNumber, Fingerprint)],
) -> Result<(), StoreError> {
    let Domain { id, reuse, .. } = live_domain(c, domain)?;
    let has_live_keys = fingerprints.iter().map(|(key, _)| *key).eq(live_index_keys(c, id)?);
    let current = fingerprints.first().filter(|_| has_live_keys).ok_or(VaultConflict::Token(TokenConflict::Keys))?;

    let sql = "SELECT ifnull(subject, 0) FROM token WHERE domain = ?1 AND token = ?2 AND sealed IS NOT NULL
               AND NOT EXISTS (SELECT 1 FROM fingerprint WHERE domain = ?1 AND token = ?2)";
    let Some(subject) = first(c, sql, params![id, token.as_str()], |row| column::<i64>(row, 0))? else { return Ok(()) };
    let scope = if reuse == Reuse::PerSubject { subject } else { 0 };
    let sequence = next_token_sequence(c, id, *current, scope)?.max(1);
    insert_fingerprints(c, id, token, fingerprints, scope, sequence)
}

fn insert_fingerprints(
    c: &Connection,
    domain: i64,
    token: &CardToken,
    fingerprints: &[(IndexKeyNumber, Fingerprint)],
    scope: i64,
    sequence: i64,
) -> Result<(), StoreError> {
    for (key, fingerprint) in fingerprints {
        let sql = "INSERT INTO fingerprint (domain, token, index_key, fingerprint, scope, draw)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
        run(c, sql, params![domain, token.as_str(), key.0, fingerprint.0, scope, sequence])?;
    }
    Ok(())
}

/// Returns the card token that the card number has in this scope. An expired one gives up number 0, so that it is no
/// longer reused, but searches still find it.
fn existing_token(
    c: &Connection,
    context: &IssueContext,
    (key, fingerprint): (IndexKeyNumber, Fingerprint),
    scope: i64,
) -> Result<Option<CardToken>, StoreError> {
    let id = context.domain.id;
    match first_token(c, id, (key, fingerprint), scope)? {
        Some(StoredToken { token, expires_at }) if rules::is_expired(expires_at, context.at) => {
            let sequence = next_token_sequence(c, id, (key, fingerprint), scope)?;
            let sql = "UPDATE fingerprint SET draw = ?3 WHERE domain = ?1 AND token = ?2";
            run(c, sql, params![id, token.as_str(), sequence])?;
            track::token_changed(c, id, &token)?;
            Ok(None)
        }
        stored => Ok(stored.map(|stored| stored.token)),
    }
}

struct StoredToken {
    token: CardToken,
    expires_at: Option<UnixMillis>,
}

/// The card's token number 0 in this scope.
fn first_token(
    c: &Connection,
    domain: i64,
    (key, fingerprint): (IndexKeyNumber, Fingerprint),
    scope: i64,
) -> Result<Option<StoredToken>, StoreError> {
    let sql =
        "SELECT f.token, t.expires_at FROM fingerprint f JOIN token t ON t.domain = f.domain AND t.token = f.token
               WHERE f.domain = ?1 AND f.index_key = ?2 AND f.fingerprint = ?3 AND f.scope = ?4 AND f.draw = 0";
    first(c, sql, params![domain, key.0, fingerprint.0, scope], |row| {
        let expires_at = column::<Option<i64>>(row, 1)?.map(|at| UnixMillis(at.cast_unsigned()));
        Ok(StoredToken { token: crate::read::name(row, 0)?, expires_at })
    })
}

fn next_token_sequence(
    c: &Connection,
    domain: i64,
    (key, fingerprint): (IndexKeyNumber, Fingerprint),
    scope: i64,
) -> Result<i64, StoreError> {
    let sql =
        "SELECT MAX(draw) FROM fingerprint WHERE domain = ?1 AND index_key = ?2 AND fingerprint = ?3 AND scope = ?4";
    let last = first(c, sql, params![domain, key.0, fingerprint.0, scope], |row| column::<Option<i64>>(row, 0))?;
    Ok(last.flatten().map_or(0, |last| last.saturating_add(1)))
}

/// The subject's number; a new subject gets one.
pub fn subject_id(c: &Connection, domain: i64, subject: Option<&str>) -> Result<Option<i64>, StoreError> {
    let Some(subject) = subject else { return Ok(None) };
    let sql = "INSERT INTO token_subject (domain, name) VALUES (?1, ?2) ON CONFLICT DO NOTHING";
    run(c, sql, params![domain, subject])?;
    known_subject_id(c, domain, subject)
}

fn known_subject_id(c: &Connection, domain: i64, subject: &str) -> Result<Option<i64>, StoreError> {
    let sql = "SELECT id FROM token_subject WHERE domain = ?1 AND name = ?2";
    first(c, sql, params![domain, subject], |row| column(row, 0))
}

fn insert(
    c: &Connection,
    context: &IssueContext,
    new: &NewToken,
    subject: Option<i64>,
    backup_page: Option<i64>,
) -> Result<usize, StoreError> {
    run(
        c,
        "INSERT INTO token (domain, token, state, data_key, iv, sealed, brand, bin, last4, digits, subject, expires_at,
                            uses_left, made_at, backup_page)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15) ON CONFLICT DO NOTHING",
        params![
            context.domain.id,
            new.token.as_str(),
            StoredState::Active.number(),
            new.sealed.as_ref().map(|s| s.key.0),
            new.sealed.as_ref().map(|s| s.iv),
            new.sealed.as_ref().map(|s| s.ciphertext.as_slice()),
            new.facts.brand.number(),
            new.facts.bin.as_str(),
            new.facts.last4.as_str(),
            new.facts.digits,
            subject,
            new.expires_at.map(|at| at.0.cast_signed()),
            new.uses_left,
            context.at.0.cast_signed(),
            backup_page,
        ],
    )
}

fn take_bucket_slot(c: &Connection, domain: i64, new: &NewToken) -> Result<bool, StoreError> {
    let Some((name, tokens_max)) = &new.bucket else { return Ok(true) };
    let sql = "INSERT INTO token_bucket (domain, name, drawn) VALUES (?1, ?2, 1)
               ON CONFLICT DO UPDATE SET drawn = drawn + 1 WHERE drawn < ?3";
    Ok(run(c, sql, params![domain, name, i64::try_from(*tokens_max).unwrap_or(i64::MAX)])? == 1)
}

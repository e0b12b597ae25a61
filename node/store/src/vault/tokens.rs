//! Using, updating, suspending and shredding card tokens.
//!
//! Using a card token decrements its remaining uses, if they are limited. Shredding a card token erases its card data,
//! but keeps the token's value so that it is never issued again.

use super::{active_domain, keys, live_domain};
use crate::hsm_backup::track;
use crate::sql::{column, first, run};
use rusqlite::{Connection, params};
use tally_domain::UnixMillis;
use tally_domain::token::{CardToken, StoredState, TokenDomain};
use tally_ports::store::StoreError;
use tally_ports::store::rules::vault::{self as rules, TokenState};
use tally_ports::store::tokens::{ResealedCard, TokenConflict, VaultConflict};

pub fn record_use(c: &Connection, domain: &TokenDomain, token: &CardToken, at: UnixMillis) -> Result<(), StoreError> {
    let id = active_domain(c, domain)?.id;
    let (current, _) = token_state(c, id, token)?;
    let Some(uses_left) = rules::check_reveal(current, at).map_err(VaultConflict::Token)? else { return Ok(()) };
    let sql = "UPDATE token SET uses_left = ?3 WHERE domain = ?1 AND token = ?2";
    run(c, sql, params![id, token.as_str(), uses_left])?;
    track::token_changed(c, id, token)
}

pub fn update(c: &Connection, domain: &TokenDomain, row: &ResealedCard, at: UnixMillis) -> Result<(), StoreError> {
    let id = active_domain(c, domain)?.id;
    let (current, _) = token_state(c, id, &row.token)?;
    rules::check_update(current, keys::current_data_key(c, id)?, row, at).map_err(VaultConflict::Token)?;
    if keys::replace_ciphertext(c, id, row)? {
        Ok(())
    } else {
        Err(VaultConflict::Token(TokenConflict::Changed).into())
    }
}

pub fn suspend(c: &Connection, domain: &TokenDomain, token: &CardToken, suspended: bool) -> Result<(), StoreError> {
    let id = live_domain(c, domain)?.id;
    let (current, _) = token_state(c, id, token)?;
    rules::check_not_shredded(current).map_err(VaultConflict::Token)?;
    let state = if suspended { StoredState::Suspended } else { StoredState::Active };
    let sql = "UPDATE token SET state = ?3 WHERE domain = ?1 AND token = ?2";
    run(c, sql, params![id, token.as_str(), state.number()]).map(|_| ())
}

pub fn shred(c: &Connection, domain: &TokenDomain, tokens: &[CardToken]) -> Result<(), StoreError> {
    let id = live_domain(c, domain)?.id;
    for token in tokens {
        let (current, subject) = token_state(c, id, token)?;
        if current.state == StoredState::Shredded {
            continue;
        }
        run(
            c,
            "UPDATE token SET state = 3, data_key = NULL, iv = NULL, sealed = NULL, brand = NULL, bin = NULL, last4 = NULL,
                              digits = NULL, subject = NULL, expires_at = NULL, uses_left = NULL
             WHERE domain = ?1 AND token = ?2",
            params![id, token.as_str()],
        )?;
        run(c, "DELETE FROM fingerprint WHERE domain = ?1 AND token = ?2", params![id, token.as_str()])?;
        // Delete a subject that has no card tokens left, because its name may identify a person.
        run(
            c,
            "DELETE FROM token_subject WHERE id = ?2
             AND NOT EXISTS (SELECT 1 FROM token WHERE domain = ?1 AND subject = ?2)",
            params![id, subject],
        )?;
    }
    Ok(())
}

/// The state of a token that must exist, and its subject's number.
fn token_state(c: &Connection, domain: i64, token: &CardToken) -> Result<(TokenState, Option<i64>), StoreError> {
    let sql = "SELECT state, expires_at, uses_left, subject FROM token WHERE domain = ?1 AND token = ?2";
    let found = first(c, sql, params![domain, token.as_str()], |row| {
        let state = TokenState {
            state: super::enum_column(row, 0, StoredState::from_number, "token: state")?,
            expires_at: column::<Option<i64>>(row, 1)?.map(|at| UnixMillis(at.cast_unsigned())),
            uses_left: column(row, 2)?,
        };
        Ok((state, column(row, 3)?))
    })?;
    Ok(found.ok_or(VaultConflict::Token(TokenConflict::Unknown))?)
}

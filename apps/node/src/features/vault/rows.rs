//! Encrypts and decrypts card records with data keys: in the HSM for strict domains, and in this process for hybrid
//! ones. Fingerprints are always computed in the HSM, with index keys.
//!
//! A fingerprint is a keyed hash of a card number (a blind index). A hybrid domain is one whose data keys are unwrapped
//! into the node's memory.

use super::index_id;
use crate::features::vault::VaultContext;
use crate::features::vault::state::{KEY_RELOADS_MAX, LoadedDomain};
use crate::net::wire::reply;
use crate::randomness::fresh_rng;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rand::Rng as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::token::{CardToken, DataKeyNumber, Fingerprint, StoredState};
use tally_domain::{Reason, Refusal, SecretBytes};
use tally_ports::hsm::{PlainRow, ROWS_MAX, RowCiphertext, SealedRow, StrictKey};
use tally_ports::store::tokens::{DataKeyRow, IndexKeyRow, SealedCard, TokenRow, WrappedKey};
use tally_tokenization::Pan;
use tally_tokenization::bind::{index_input, row_aad};
use tally_tokenization::card::CardRecord;
use tally_tokenization::spec::Mode;
use zeroize::Zeroizing;

/// Fingerprints of card numbers under one index key, in order.
///
/// # Errors
/// `HSM`.
pub async fn fingerprints(
    ctx: &VaultContext,
    loaded: &LoadedDomain,
    key: &IndexKeyRow,
    pans: &[&Pan],
) -> Result<Vec<Fingerprint>, Refusal> {
    let mut all = Vec::with_capacity(pans.len());
    for chunk in pans.chunks(ROWS_MAX) {
        let inputs = chunk.iter().map(|pan| index_input(&loaded.domain, pan)).collect();
        all.extend(ctx.hsm.fingerprints(index_id(key), inputs).await.map_err(|e| reply::from_hsm_error(&e))?);
    }
    if all.len() == pans.len() { Ok(all) } else { Err(Reason::Hsm.into()) }
}

/// Encrypts card records with the current data key, binding each to its card token. Returns `None`s in a one-way
/// domain.
///
/// # Errors
/// `HSM`, `TAMPERED`.
pub async fn encrypt(
    ctx: &VaultContext,
    loaded: &LoadedDomain,
    rows: &[(&CardToken, &CardRecord)],
) -> Result<Vec<Option<SealedCard>>, Refusal> {
    let (Some(mode), Some(key)) = (loaded.mode(), loaded.current_data_key()) else {
        return Ok(rows.iter().map(|_| None).collect());
    };
    let wrapped = key.wrapped.as_ref().ok_or(Reason::Tampered)?;
    let aad = |token: &CardToken| row_aad(&loaded.domain, token, key.number).0.to_vec();
    let mut all = Vec::with_capacity(rows.len());
    for chunk in rows.chunks(ROWS_MAX) {
        let ciphertexts = match mode {
            Mode::Strict => {
                let plain = |(token, card): &(&CardToken, &CardRecord)| PlainRow {
                    aad: aad(token),
                    plaintext: card.to_bytes(),
                };
                let rows = chunk.iter().map(plain).collect();
                ctx.hsm.seal_rows(strict_key(loaded, wrapped)?, rows).await.map_err(|e| reply::from_hsm_error(&e))?
            }
            Mode::Hybrid => {
                let cipher = cipher(ctx, loaded, key.number, wrapped, chunk.len()).await?;
                chunk
                    .iter()
                    .map(|(token, card)| sealed(&cipher, &aad(token), &card.to_bytes()))
                    .collect::<Result<_, _>>()?
            }
        };
        if ciphertexts.len() != chunk.len() {
            return Err(Reason::Hsm.into());
        }
        all.extend(
            ciphertexts
                .into_iter()
                .map(|RowCiphertext { iv, ciphertext }| Some(SealedCard { key: key.number, iv, ciphertext })),
        );
    }
    Ok(all)
}

pub enum DecryptedRow {
    /// The row's card number and details.
    Card(CardRecord),
    /// The row stores no card number.
    NoCard,
    /// The row is not what was stored: it was changed, swapped, or restored from an older copy.
    Tampered,
    /// The row's data key is not among those that were loaded.
    UnknownKey,
}

/// Decrypts one row, as [`decrypt_latest`] does.
///
/// # Errors
/// `HSM`, `TAMPERED`, `TOKEN_SHREDDED`.
pub async fn decrypt_card(
    ctx: &VaultContext,
    loaded: Arc<LoadedDomain>,
    mut row: TokenRow,
) -> Result<CardRecord, Refusal> {
    match decrypt_latest(ctx, loaded, std::slice::from_mut(&mut row)).await?.pop() {
        Some(DecryptedRow::Card(card)) => Ok(card),
        _ if row.state == StoredState::Shredded => Err(Reason::TokenShredded.into()),
        _ => Err(Reason::Tampered.into()),
    }
}

/// Decrypts the cards of rows, in order. If that fails and a rotation has replaced the loaded keys, it reads the keys
/// and `rows` again. A row may have been shredded by then.
///
/// # Errors
/// `HSM`.
pub async fn decrypt_latest(
    ctx: &VaultContext,
    mut loaded: Arc<LoadedDomain>,
    rows: &mut [TokenRow],
) -> Result<Vec<DecryptedRow>, Refusal> {
    let is_read = |row: &DecryptedRow| matches!(row, DecryptedRow::Card(_) | DecryptedRow::NoCard);
    for _ in 0..KEY_RELOADS_MAX {
        let decrypted = decrypt(ctx, &loaded, rows).await;
        if decrypted.as_ref().is_ok_and(|all| all.iter().all(is_read)) {
            return decrypted;
        }
        let Some(rotated) = ctx.vaults.reload_if_rotated(&loaded)? else { return decrypted };
        loaded = rotated;
        for row in rows.iter_mut().filter(|row| row.sealed.is_some()) {
            *row = ctx.vaults.store.token(&loaded.domain, &row.token)?.ok_or(Reason::TokenShredded)?;
        }
    }
    Err(Reason::Contention.into())
}

/// Decrypts the cards of rows with the loaded keys, in order.
///
/// # Errors
/// `HSM`.
pub(super) async fn decrypt(
    ctx: &VaultContext,
    loaded: &LoadedDomain,
    rows: &[TokenRow],
) -> Result<Vec<DecryptedRow>, Refusal> {
    let mut all: Vec<DecryptedRow> = rows.iter().map(|_| DecryptedRow::NoCard).collect();
    let mut by_key: BTreeMap<DataKeyNumber, Vec<(usize, &TokenRow, &SealedCard)>> = BTreeMap::new();
    for (index, row) in rows.iter().enumerate() {
        if let Some(sealed) = &row.sealed {
            by_key.entry(sealed.key).or_default().push((index, row, sealed));
        }
    }
    for (number, group) in by_key {
        for chunk in group.chunks(ROWS_MAX) {
            let decrypted = decrypt_group(ctx, loaded, number, chunk).await?;
            for ((index, ..), decrypted) in chunk.iter().zip(decrypted) {
                if let Some(slot) = all.get_mut(*index) {
                    *slot = decrypted;
                }
            }
        }
    }
    Ok(all)
}

async fn decrypt_group(
    ctx: &VaultContext,
    loaded: &LoadedDomain,
    number: DataKeyNumber,
    rows: &[(usize, &TokenRow, &SealedCard)],
) -> Result<Vec<DecryptedRow>, Refusal> {
    let key = loaded.data_key(number).map(|DataKeyRow { wrapped, .. }| wrapped.as_ref());
    let (Some(Some(wrapped)), Some(mode)) = (key, loaded.mode()) else {
        return Ok(rows.iter().map(|_| DecryptedRow::UnknownKey).collect());
    };
    let aad = |token: &CardToken| row_aad(&loaded.domain, token, number).0.to_vec();
    let plain = match mode {
        Mode::Strict => {
            let sealed = |(_, row, sealed): &(usize, &TokenRow, &SealedCard)| SealedRow {
                aad: aad(&row.token),
                encrypted: RowCiphertext { iv: sealed.iv, ciphertext: sealed.ciphertext.clone() },
            };
            let rows = rows.iter().map(sealed).collect();
            ctx.hsm.unseal_rows(strict_key(loaded, wrapped)?, rows).await.map_err(|e| reply::from_hsm_error(&e))?
        }
        Mode::Hybrid => {
            let cipher = cipher(ctx, loaded, number, wrapped, rows.len()).await?;
            rows.iter().map(|(_, row, sealed)| decrypted(&cipher, &aad(&row.token), sealed)).collect()
        }
    };
    let read = |plain: Option<SecretBytes>| match plain.and_then(|plain| CardRecord::from_bytes(plain.expose())) {
        Some(card) => DecryptedRow::Card(card),
        None => DecryptedRow::Tampered,
    };
    Ok(plain.into_iter().map(read).collect())
}

fn strict_key(loaded: &LoadedDomain, wrapped: &WrappedKey) -> Result<StrictKey, Refusal> {
    let kek = loaded.keks.iter().find(|kek| kek.number == wrapped.kek_version).ok_or(Reason::Tampered)?;
    Ok(StrictKey { kek: kek.kek.object, wrapped: wrapped.wrapped.clone() })
}

async fn cipher(
    ctx: &VaultContext,
    loaded: &LoadedDomain,
    number: DataKeyNumber,
    wrapped: &WrappedKey,
    uses: usize,
) -> Result<LessSafeKey, Refusal> {
    let key = ctx.vaults.keys.get(&*ctx.hsm, loaded, number, wrapped, uses as u64).await?;
    // Its key schedule is made for this one use, and wiped when it is dropped.
    let key = UnboundKey::new(&AES_256_GCM, key.expose()).map_err(|_| Reason::Bug)?;
    Ok(LessSafeKey::new(key))
}

/// Encrypts a card record under a random IV. A data key does at most 2^31 encryptions, half of what NIST SP 800-38D
/// allows.
pub(super) fn sealed(cipher: &LessSafeKey, aad: &[u8], plain: &SecretBytes) -> Result<RowCiphertext, Refusal> {
    let mut iv = [0; 12];
    fresh_rng().fill_bytes(&mut iv);
    // Reserve room for the tag, because a reallocation would free the buffer without erasing it.
    let mut ciphertext = Vec::with_capacity(plain.len() + cipher.algorithm().tag_len());
    ciphertext.extend_from_slice(plain.expose());
    let nonce = Nonce::assume_unique_for_key(iv);
    match cipher.seal_in_place_append_tag(nonce, Aad::from(aad), &mut ciphertext) {
        Ok(()) => Ok(RowCiphertext { iv, ciphertext }),
        Err(_) => {
            drop(Zeroizing::new(ciphertext));
            Err(Reason::Bug.into())
        }
    }
}

pub(super) fn decrypted(cipher: &LessSafeKey, aad: &[u8], sealed: &SealedCard) -> Option<SecretBytes> {
    let mut bytes = Zeroizing::new(sealed.ciphertext.clone());
    let nonce = Nonce::assume_unique_for_key(sealed.iv);
    let plain = cipher.open_in_place(nonce, Aad::from(aad), &mut bytes).ok()?;
    Some(SecretBytes::new(plain.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encryption_does_not_reallocate_the_card_number() {
        let cipher = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).unwrap());
        // With 19 digits, a buffer that grew would have doubled to 38 bytes.
        let pan = SecretBytes::new(b"4111111111111111110".to_vec());
        let RowCiphertext { ciphertext, .. } = sealed(&cipher, b"", &pan).unwrap();
        assert_eq!((ciphertext.len(), ciphertext.capacity()), (35, 35));
    }
}

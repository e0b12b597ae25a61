//! Encrypts and decrypts rows of hybrid domains with a given data key, for tests.

use super::rows;
use aws_lc_rs::aead::{AES_256_GCM, LessSafeKey, UnboundKey};
use tally_domain::SecretBytes;
use tally_domain::token::{CardToken, DataKeyNumber, TokenDomain};
use tally_ports::store::tokens::SealedCard;
use tally_tokenization::Pan;
use tally_tokenization::bind::row_aad;

const KEY: DataKeyNumber = DataKeyNumber(1);

fn cipher(key: [u8; 32]) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, &key).ok().map(LessSafeKey::new)
}

/// Encrypts a card number in the form that is stored with its card token.
pub fn sealed(key: [u8; 32], domain: &TokenDomain, token: &CardToken, pan: &Pan) -> Option<SealedCard> {
    let seal =
        rows::sealed(&cipher(key)?, &row_aad(domain, token, KEY).0, &SecretBytes::new(pan.expose().to_vec())).ok()?;
    Some(SealedCard { key: KEY, iv: seal.iv, ciphertext: seal.ciphertext })
}

pub fn decrypted(key: [u8; 32], domain: &TokenDomain, token: &CardToken, sealed: &SealedCard) -> Option<Pan> {
    let plain = rows::decrypted(&cipher(key)?, &row_aad(domain, token, sealed.key).0, sealed)?;
    Pan::parse(plain.expose()).ok()
}

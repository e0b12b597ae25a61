//! Solana addresses of derived child keys, supported programs and SPL token accounts.

use super::fault::BadSolana;
use super::message::Key;
pub(super) use super::message::SYSTEM;
use crate::Wallet;
use crate::excerpt::excerpt;
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::{EdwardsPoint, Scalar};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256, Sha512};
use tally_domain::DerivationPath;

pub(super) const TOKEN: Key = known("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA");
pub(super) const TOKEN_2022: Key = known("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb");
pub(super) const ASSOCIATED_TOKEN: Key = known("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL");
pub(super) const COMPUTE_BUDGET: Key = known("ComputeBudget111111111111111111111111111111");
pub(super) const MEMO: Key = known("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr");
pub(super) const MEMO_V1: Key = known("Memo1UhkJRfHyvLMcVucJwxXeuD728EqVDDwQDxFMNo");
pub(super) const MEMO_V4: Key = known("Memo4c2pN8afCj432Lb7RMVKi9PbQnnW7ewFFaV3oAH");
pub(super) const STAKE: Key = known("Stake11111111111111111111111111111111111111");
pub(super) const VOTE: Key = known("Vote111111111111111111111111111111111111111");
pub(super) const LOOKUP_TABLE: Key = known("AddressLookupTab1e1111111111111111111111111");
pub(super) const LOADER: Key = known("BPFLoaderUpgradeab1e11111111111111111111111");
pub(super) const CLOCK_SYSVAR: Key = known("SysvarC1ock11111111111111111111111111111111");
pub(super) const RENT_SYSVAR: Key = known("SysvarRent111111111111111111111111111111111");

/// The mint of wrapped SOL. The balance of its token accounts is the SOL that they hold beyond their rent.
pub(super) const WRAPPED_SOL: Key = known("So11111111111111111111111111111111111111112");

/// Token-2022's own mint of wrapped SOL.
pub(super) const WRAPPED_SOL_2022: Key = known("9pan9bMn5HatX4EJdBwg9VgCa7Uz5HL8N1m5D3NdXejP");

/// The programs that verify signatures in their instruction data. The network charges for each of those signatures.
pub(super) const PRECOMPILES: [Key; 3] = [
    known("Ed25519SigVerify111111111111111111111111111"),
    known("KeccakSecp256k11111111111111111111111111111"),
    known("Secp256r1SigVerify1111111111111111111111111"),
];

/// What edition 2 takes for [`MEMO_V1`]. A letter is missing, so no program has this address. It stays because nodes of
/// different releases must decide alike.
pub(super) const MEMO_V1_OF_EDITION_TWO: Key =
    bs58::decode(b"Memo1UhkJRfHyvLMcVuJwxXeuD728EqVDDwQDxFMNo".as_slice()).into_array_const_unwrap();

/// Decodes a well-known Base58 address. It panics unless that has exactly 32 bytes, so use it only in constants, where
/// that is a compile error.
const fn known(address: &str) -> Key {
    assert!(bs58::decode(address.as_bytes()).into_array_const::<31>().is_err(), "the address is too short");
    bs58::decode(address.as_bytes()).into_array_const_unwrap()
}

/// A public key, a signature or a hash in Base58.
pub fn address(key: &[u8]) -> String {
    bs58::encode(key).into_string()
}

/// Reads an address. Solana addresses have no checksum, so a typo usually gives another valid address.
///
/// # Errors
/// [`BadSolana::Address`].
pub fn parse_address(text: &str) -> Result<[u8; 32], BadSolana> {
    let mut key = [0; 32];
    match bs58::decode(text).onto(&mut key) {
        Ok(32) => Ok(key),
        _ => Err(BadSolana::Address { given: excerpt(text) }),
    }
}

/// Whether a private key can exist for the address.
pub(super) fn is_on_curve(key: &Key) -> bool {
    CompressedEdwardsY(*key).decompress().is_some()
}

/// Derives a wallet's associated token account for a mint of the Token program.
pub fn token_account(owner: &[u8; 32], mint: &[u8; 32]) -> Option<[u8; 32]> {
    associated_account(owner, mint, &TOKEN)
}

/// Derives a wallet's associated token account for a mint of either token program. It is the first hash that is not a
/// curve point (`find_program_address`). About half of all hashes qualify.
pub(super) fn associated_account(owner: &Key, mint: &Key, program: &Key) -> Option<Key> {
    let seeds = Sha256::new().chain_update(owner).chain_update(program).chain_update(mint);
    let hash_with_bump =
        |bump| seeds.clone().chain_update([bump]).chain_update(ASSOCIATED_TOKEN).chain_update("ProgramDerivedAddress");
    (1..=u8::MAX).rev().map(|bump| hash_with_bump(bump).finalize().into()).find(|key| !is_on_curve(key))
}

/// Derives the child key at a path (docs/concepts/keys.md, "Children"). Signers derive it with separate code, and a
/// signature is inserted into a transaction only under the key that this function returns.
pub(crate) fn child(wallet: &Wallet, path: &DerivationPath) -> Option<Key> {
    let mut key = Key::try_from(wallet.public_key.as_slice()).ok()?;
    let mut chain_code = wallet.chain_code.map(|code| code.0);
    for step in path.steps() {
        let mac = Hmac::<Sha512>::new_from_slice(&chain_code?).ok()?.chain_update(key).chain_update(step.to_be_bytes());
        let output: [u8; 64] = mac.finalize().into_bytes().into();
        let tweak = EdwardsPoint::mul_base(&Scalar::from_bytes_mod_order(*output.first_chunk()?));
        key = (CompressedEdwardsY(key).decompress()? + tweak).compress().0;
        chain_code = output.last_chunk().copied();
    }
    Some(key)
}

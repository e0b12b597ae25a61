//! Verifies the signatures of watched keys in a transaction's inputs.
//!
//! A thief is not bound by the cluster's rules or by those of relay, so everything that consensus permits is accepted:
//! any signature hash type, a high `s`, an annex, and further opcodes in a `scriptSig`. Scripts are not executed. A
//! valid signature proves that the key was used, whether or not the transaction is valid.

use super::transaction::{Coin, Transaction};
use bitcoin::hashes::{Hash as _, sha256d};
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, VerifyOnly, XOnlyPublicKey, ecdsa, schnorr};
use bitcoin::sighash::{Annex, Prevouts, SighashCache};
use bitcoin::{Amount, EcdsaSighashType, Script, TapSighashType, TxIn, TxOut};
use std::collections::BTreeSet;
use tally_chains::bitcoin::AddressType;
use tally_domain::{Digest, Scheme};

/// The most keys and the most signatures that are tried for one input. `OP_CHECKMULTISIG` takes no more. Anyone can put
/// our public keys into a script, so the work for one input must be bounded. A thief who buries a P2PKH signature under
/// more decoys is reported as [`KeyUse::Unverified`].
const CANDIDATES_MAX: usize = 20;

/// What one input shows about a watched key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    Signed(Digest),
    /// The input spends a script of this key, and has no signature by it that could be verified.
    Unverified,
    /// The key is one of several in the script, and the others have spent the coin without it.
    NotNeeded,
}

/// An input, and the watched keys that its script names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Input<'t, K> {
    /// The coin that it spends.
    pub coin: Coin,
    /// That coin's script.
    pub script: &'t [u8],
    /// Each watched key in the script. It is empty for most inputs.
    pub keys: Vec<(K, KeyUse)>,
}

impl Transaction {
    /// Examines every input. `owners` returns the watched keys that have a script. A public key in a multisig script is
    /// looked up by its P2WPKH script, so the multisig script itself need not be known in advance.
    ///
    /// # Errors
    /// The first error of `owners`.
    pub fn inputs<K, E>(&self, mut owners: impl FnMut(&[u8]) -> Result<Vec<K>, E>) -> Result<Vec<Input<'_, K>>, E> {
        let cache = SighashCache::new(&self.tx);
        let secp = Secp256k1::verification_only();
        let mut verifier = Verifier { cache, secp, spent: &self.spent };
        let mut inputs = Vec::new();
        for (index, (input, spent)) in self.tx.input.iter().zip(&self.spent).enumerate() {
            let script = &spent.script_pubkey;
            let spend = Spend::new(index, input, spent);
            let mut keys = Vec::new();
            let sole_owners = owners(script.as_bytes())?;
            if !sole_owners.is_empty() {
                let digest = if script.is_p2tr() { verifier.key_path(index, input) } else { verifier.single(&spend) };
                keys.extend(
                    sole_owners.into_iter().map(|key| (key, digest.map_or(KeyUse::Unverified, KeyUse::Signed))),
                );
            } else if let (true, Some(inner)) = (script.is_p2sh() || script.is_p2wsh(), spend.stack.last()) {
                let inner = Script::from_bytes(inner);
                // A key that the script repeats is verified once.
                let distinct: BTreeSet<_> = pushes(inner).filter_map(compressed_key).take(CANDIDATES_MAX).collect();
                for public_key in distinct {
                    for key in owners(AddressType::P2wpkh.script(&public_key).as_bytes())? {
                        let digest = verifier.ecdsa(&spend, inner, &public_key);
                        keys.push((key, digest.map_or(KeyUse::NotNeeded, KeyUse::Signed)));
                    }
                }
            }
            inputs.push(Input { coin: Coin(input.previous_output), script: script.as_bytes(), keys });
        }
        Ok(inputs)
    }
}

/// An input that is not Taproot.
struct Spend<'t> {
    index: usize,
    spent: &'t TxOut,
    is_segwit: bool,
    /// The witness, or else the data that the `scriptSig` pushes.
    stack: Vec<&'t [u8]>,
}

impl<'t> Spend<'t> {
    fn new(index: usize, input: &'t TxIn, spent: &'t TxOut) -> Self {
        let is_segwit = !input.witness.is_empty();
        let stack = if is_segwit { input.witness.iter().collect() } else { pushes(&input.script_sig).collect() };
        Self { index, spent, is_segwit, stack }
    }
}

struct Verifier<'t> {
    cache: SighashCache<&'t bitcoin::Transaction>,
    secp: Secp256k1<VerifyOnly>,
    spent: &'t [TxOut],
}

impl Verifier<'_> {
    /// Verifies a Taproot key path spend under the output key, which already commits to any script tree (BIP-341).
    fn key_path(&mut self, index: usize, input: &TxIn) -> Option<Digest> {
        let key = XOnlyPublicKey::from_slice(self.spent.get(index)?.script_pubkey.as_bytes().get(2..)?).ok()?;
        let annex = match input.witness.len() {
            1 => None,
            2 => Some(Annex::new(input.witness.last()?).ok()?),
            _ => return None,
        };
        let (signature, kind) = match input.witness.nth(0)?.split_first_chunk::<64>()? {
            (signature, []) => (signature, TapSighashType::Default),
            (signature, [kind @ 1..=u8::MAX]) => (signature, TapSighashType::from_consensus_u8(*kind).ok()?),
            _ => return None,
        };
        let digest = self.cache.taproot_signature_hash(index, &Prevouts::All(self.spent), annex, None, kind).ok()?;
        let digest = digest.to_byte_array();
        let signature = schnorr::Signature::from_slice(signature).ok()?;
        self.secp.verify_schnorr(&signature, &Message::from_digest(digest), &key).ok().map(|()| Digest(digest))
    }

    /// Verifies a P2PKH, P2SH-P2WPKH or P2WPKH spend under the public key whose hash is in the coin's script.
    fn single(&mut self, spend: &Spend<'_>) -> Option<Digest> {
        let kinds = AddressType::for_scheme(Scheme::EcdsaSecp256k1);
        let is_owner = |key: &PublicKey| kinds.iter().any(|kind| kind.script(key) == spend.spent.script_pubkey);
        let key = spend.stack.iter().rev().filter_map(|item| compressed_key(item)).find(is_owner)?;
        self.ecdsa(spend, &AddressType::P2pkh.script(&key), &key)
    }

    /// Returns the digest that `key` has signed, if the stack has such a signature.
    fn ecdsa(&mut self, spend: &Spend<'_>, script_code: &Script, key: &PublicKey) -> Option<Digest> {
        let parse = |item: &&[u8]| {
            let (kind, der) = item.split_last()?;
            Some((ecdsa::Signature::from_der(der).ok()?, u32::from(*kind)))
        };
        spend.stack.iter().rev().filter_map(parse).take(CANDIDATES_MAX).find_map(|(mut signature, kind)| {
            let digest = if spend.is_segwit {
                self.segwit_digest(spend.index, script_code, spend.spent.value, kind)?
            } else {
                self.cache.legacy_signature_hash(spend.index, script_code, kind).ok()?.to_byte_array()
            };
            signature.normalize_s();
            self.secp.verify_ecdsa(&Message::from_digest(digest), &signature, key).ok().map(|()| Digest(digest))
        })
    }

    /// BIP-143. Consensus accepts any byte as the hash type, and hashes that byte. The `bitcoin` crate writes the
    /// nearest standard type instead, so the last field is replaced.
    fn segwit_digest(&mut self, index: usize, script_code: &Script, value: Amount, kind: u32) -> Option<[u8; 32]> {
        let mut data = Vec::new();
        let standard = EcdsaSighashType::from_consensus(kind);
        self.cache.segwit_v0_encode_signing_data_to(&mut data, index, script_code, value, standard).ok()?;
        *data.last_chunk_mut()? = kind.to_le_bytes();
        Some(sha256d::Hash::hash(&data).to_byte_array())
    }
}

fn pushes(script: &Script) -> impl Iterator<Item = &[u8]> {
    script.instructions().filter_map(|instruction| match instruction {
        Ok(bitcoin::script::Instruction::PushBytes(bytes)) => Some(bytes.as_bytes()),
        _ => None,
    })
}

fn compressed_key(bytes: &[u8]) -> Option<PublicKey> {
    PublicKey::from_slice(<&[u8; 33]>::try_from(bytes).ok()?).ok()
}

//! Decodes Bitcoin and Solana content, which requires knowing which addresses belong to the signing key. Ownership of
//! coins and accounts is derived from the root public key and chain code alone, so every node reaches the same result.

use crate::chain::{Context, chain_for};
use crate::excerpt::excerpt;
use crate::{ChainError, Decoded, bitcoin, reserves, solana};
use std::fmt::Write as _;
use tally_domain::algorithm::{Algorithm, Curve};
use tally_domain::facts::{AddressProof, Facts};
use tally_domain::{
    ChainFamily, DerivationPath, Digest, Edition, EditionRule, ExactNetwork, HsmPublicKey, PublicKey, Scheme,
    WalletFormat,
};

/// Highest address index that counts as the key's own. Funds sent far beyond the indices in use are lost unless the
/// path is known. Scanning this many addresses takes minutes, and they last a busy wallet for years.
pub const INDEX_MAX: u32 = 100_000;

/// A key's public root, and the account below it that a request is about.
#[derive(Debug, Clone)]
pub struct Wallet {
    pub scheme: Scheme,
    /// secp256k1: 33 bytes compressed, for Taproot too. Ed25519: 32 bytes.
    pub public_key: Vec<u8>,
    /// None for a key in an HSM, which has no children.
    pub chain_code: Option<Digest>,
    /// The intent's path: only this child and those below it sign, or get change.
    pub account: DerivationPath,
}

impl Wallet {
    /// Builds the wallet of an HSM key, which has no child keys. Returns `None` if neither Bitcoin nor Solana uses the
    /// key's scheme.
    pub fn from_hsm_key(key: &HsmPublicKey) -> Option<Self> {
        let scheme = match key.scheme().algorithm() {
            Algorithm::Ecdsa(Curve::Secp256k1) => Scheme::EcdsaSecp256k1,
            Algorithm::Ed25519 => Scheme::Ed25519,
            Algorithm::Ecdsa(Curve::P256 | Curve::P384) | Algorithm::Rsa(..) => return None,
        };
        Some(Self {
            scheme,
            public_key: to_chain_key(&key.to_spki()),
            chain_code: None,
            account: DerivationPath::default(),
        })
    }

    /// The main network of the chain that has this scheme.
    pub fn main_network(&self) -> ExactNetwork {
        if self.scheme == Scheme::Ed25519 { ExactNetwork::Solana } else { ExactNetwork::Bitcoin }
    }

    /// The public key at a path from the root; for Taproot the internal key.
    pub fn key_at(&self, path: &DerivationPath) -> Option<Vec<u8>> {
        match self.scheme {
            Scheme::Ed25519 => solana::child(self, path).map(Vec::from),
            Scheme::EcdsaSecp256k1 | Scheme::Taproot => bitcoin::child(self, path).map(|key| key.serialize().into()),
        }
    }

    /// The account's addresses on `chain`, the key's CAIP-2 chain. Without one, they are for the main network of the
    /// first family that accepts the key's scheme. Returns `None` if the key has no address there.
    pub fn addresses(&self, chain: Option<&str>) -> Option<Vec<WalletAddress>> {
        let network = match chain {
            Some(chain) => ExactNetwork::of_chain(chain).filter(|network| self.can_sign_for(network.family()))?,
            None => ChainFamily::ALL.iter().find(|family| self.can_sign_for(**family))?.spec().main,
        };
        chain_for(network.family()).addresses(self.scheme, network, &self.key_at(&self.account)?)
    }

    fn can_sign_for(&self, family: ChainFamily) -> bool {
        family.spec().schemes.contains(&self.scheme)
    }

    /// Whether an ordinary wallet of this account looks at the path: receiving addresses are `0/i`, change is `1/i`.
    pub(crate) fn is_scanned_by_wallets(&self, path: &DerivationPath) -> bool {
        matches!(path.steps().strip_prefix(self.account.steps()), Some([0 | 1, 0..=INDEX_MAX]))
    }

    /// Decodes content into facts and signing input, both from one parsed value. `chain` is the intent's chain.
    ///
    /// # Errors
    /// [`ChainError`].
    pub fn decode(
        &self,
        edition: Edition,
        format: impl Into<WalletFormat>,
        chain: &str,
        content: &[u8],
    ) -> Result<Decoded, ChainError> {
        self.decode_with_receivers(edition, format.into(), chain, content, &[])
    }

    /// Like [`Wallet::decode`], for a request that names receiving paths: the key's own addresses that it pays.
    ///
    /// # Errors
    /// [`ChainError`].
    pub fn decode_with_receivers(
        &self,
        edition: Edition,
        format: WalletFormat,
        chain: &str,
        content: &[u8],
        receiving_paths: &[DerivationPath],
    ) -> Result<Decoded, ChainError> {
        let family = format.spec().family;
        let lacks_tron = family == ChainFamily::Tron && edition.lacks(EditionRule::Tron);
        let lacks_paths = !receiving_paths.is_empty() && edition.lacks(EditionRule::OwnAddresses);
        if lacks_tron || lacks_paths {
            return Err(ChainError::NeedsEditionThree);
        }
        if edition < family.spec().since {
            return Err(ChainError::WalletNeedsEdition);
        }
        let main = family.spec().main;
        if !self.can_sign_for(family) {
            return Err(ChainError::WalletScheme { main });
        }
        let network = ExactNetwork::of_chain(chain).filter(|network| network.family() == family);
        let network = network.ok_or_else(|| ChainError::Network { given: excerpt(chain), main })?;
        if format.is_message() {
            let mut decoded = chain_for(family).decode_message(self, network, content)?;
            if let Facts::AddressProof(AddressProof { address, .. }) = &decoded.facts
                && let Some(statement) = reserves::recognise_text(edition, network, address, content)
            {
                decoded.facts = Facts::Reserves(statement);
            }
            Ok(decoded)
        } else if content.is_empty() {
            Err(ChainError::Empty)
        } else {
            chain_for(family).decode_transaction(Context { edition, wallet: self, network, receiving_paths }, content)
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalletAddress {
    pub network: ExactNetwork,
    /// The address type, such as `p2wpkh`. Empty if the chain has only one.
    pub kind: &'static str,
    pub address: String,
}

/// One signature from a signing result.
#[derive(Debug, Clone, Copy)]
pub struct ProducedSignature<'a> {
    /// The key that it verifies under. For an HSM key, this is its SubjectPublicKeyInfo.
    pub public_key: &'a [u8],
    pub signed_bytes: &'a [u8],
    /// 64 bytes.
    pub signature: &'a [u8],
}

impl ProducedSignature<'_> {
    /// The public key as the chain writes it.
    pub fn chain_public_key(&self) -> Vec<u8> {
        to_chain_key(self.public_key)
    }
}

fn to_chain_key(public_key: &[u8]) -> Vec<u8> {
    let Ok(key) = PublicKey::from_spki(public_key) else { return public_key.to_vec() };
    match key.parts() {
        tally_domain::spki::Parts::Ed25519(key) => key.into(),
        _ => key.secp256k1_compressed().unwrap_or_default(),
    }
}

/// Content with its signatures in it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Assembled {
    /// The signed content. For Bitcoin, it is the PSBT in its original version, or a BIP-322 witness. For Solana, it is
    /// the transaction with zeros for missing signatures, or a signature followed by its off-chain message. For
    /// Tron, it is the protobuf `Transaction`.
    pub payload: Vec<u8>,
    /// The transaction ready to send; empty while a signature is missing, and for messages.
    pub transaction: Vec<u8>,
    /// Its id as the chain's explorers write it; empty if `transaction` is.
    pub transaction_id: String,
}

/// Inserts signatures into the content that they were made for. No key is needed: the signing inputs are recomputed and
/// matched against each signature's signed bytes. The caller must have verified the signatures.
///
/// # Errors
/// [`ChainError::StraySignature`], or the content's parse error.
pub fn assemble(
    format: impl Into<WalletFormat>,
    content: &[u8],
    produced: &[ProducedSignature<'_>],
) -> Result<Assembled, ChainError> {
    let format: WalletFormat = format.into();
    let chain = chain_for(format.spec().family);
    match (format.is_message(), produced) {
        (false, _) => chain.assemble_transaction(content, produced),
        (true, [one]) => chain.assemble_message(content, one),
        (true, _) => Err(ChainError::StraySignature),
    }
}

/// Whether the content is a transaction that its chain accepts only for a short time.
pub fn expires(format: WalletFormat, content: &[u8]) -> bool {
    !format.is_message() && chain_for(format.spec().family).expires(content)
}

/// Formats a transaction memo for the policy. Printable UTF-8 is unchanged, and anything else becomes hex.
pub(crate) fn memo(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && !text.contains(char::is_control) => text.into(),
        _ => bytes.iter().fold(String::from("0x"), |mut hex, byte| {
            // Writing to a string does not fail.
            let _ = write!(hex, "{byte:02x}");
            hex
        }),
    }
}

//! What a watch-only wallet needs to find all of a key's addresses: extended keys and descriptors (BIP-380).

use bitcoin::base58;
use bitcoin::bip32::Xpub;
use tally_chains::bitcoin::{AddressType, library_network};
use tally_chains::internals::{derive_xpub, root};
use tally_chains::{ChainError, Wallet};
use tally_domain::{DerivationPath, ExactNetwork};

/// An account as exported to wallets. The key itself is the account unless a path selects a child. Below the account,
/// `0/i` are receiving addresses and `1/i` are change.
#[derive(Debug, Clone)]
pub struct Account {
    root: Xpub,
    key: Xpub,
    path: DerivationPath,
    has_children: bool,
    network: ExactNetwork,
}

impl Account {
    /// The account of a wallet on a network.
    ///
    /// # Errors
    /// [`ChainError::PublicKey`].
    pub fn new(wallet: &Wallet, network: ExactNetwork) -> Result<Self, ChainError> {
        let (root, key) = root(wallet).zip(derive_xpub(wallet, &wallet.account)).ok_or(ChainError::PublicKey)?;
        let key = Xpub { network: library_network(network).into(), ..key };
        Ok(Self { root, key, path: wallet.account.clone(), has_children: wallet.chain_code.is_some(), network })
    }

    /// The root's fingerprint, in hex.
    pub fn fingerprint(&self) -> String {
        self.root.fingerprint().to_string()
    }

    /// The extended key: `xpub`, or `tpub` on networks for tests. A key in an HSM has none.
    pub fn xpub(&self) -> Option<String> {
        self.has_children.then(|| self.key.to_string())
    }

    /// Returns the extended key with the SLIP-132 version bytes from which Electrum infers the address type. There are
    /// none for Taproot.
    pub fn slip132(&self, kind: AddressType) -> Option<String> {
        let [main, test]: [u32; 2] = match kind {
            AddressType::P2wpkh => [0x04b2_4746, 0x045f_1cf6],
            AddressType::P2shP2wpkh => [0x049d_7cb2, 0x044a_5262],
            AddressType::P2pkh => [0x0488_b21e, 0x0435_87cf],
            AddressType::P2tr => return None,
        };
        let version = if self.network == ExactNetwork::Bitcoin { main } else { test };
        let bytes = [&version.to_be_bytes(), self.key.encode().get(4..)?].concat();
        self.has_children.then(|| base58::encode_check(&bytes))
    }

    /// Returns the extended key prefixed with its origin, as used in single-key and multisig descriptors.
    pub fn with_origin(&self) -> String {
        self.prefixed_with(self.path.to_string().trim_start_matches('m'))
    }

    fn prefixed_with(&self, origin: &str) -> String {
        format!("[{}{origin}]{}", self.fingerprint(), self.xpub().unwrap_or_else(|| self.key.public_key.to_string()))
    }

    /// The descriptor of `branch`, which is `0`, `1` or both as `<0;1>` (BIP-389), with its checksum.
    pub fn descriptor(&self, kind: AddressType, branch: &str) -> String {
        self.format_descriptor(kind, &self.with_origin(), branch)
    }

    /// The descriptor of both branches with the origin of BIP-44, 49, 84 or 86, for wallets that insist on one. The key
    /// was not really derived along that path. This is harmless, because nodes skip hardened steps in a PSBT's key
    /// paths.
    pub fn descriptor_with_standard_origin(&self, kind: AddressType) -> String {
        let purpose = match kind {
            AddressType::P2pkh => 44,
            AddressType::P2shP2wpkh => 49,
            AddressType::P2wpkh => 84,
            AddressType::P2tr => 86,
        };
        let coin = u8::from(self.network != ExactNetwork::Bitcoin);
        self.format_descriptor(kind, &self.prefixed_with(&format!("/{purpose}h/{coin}h/0h")), "<0;1>")
    }

    fn format_descriptor(&self, kind: AddressType, key: &str, branch: &str) -> String {
        let key = if self.has_children { format!("{key}/{branch}/*") } else { key.into() };
        let descriptor = match kind {
            AddressType::P2wpkh => format!("wpkh({key})"),
            AddressType::P2shP2wpkh => format!("sh(wpkh({key}))"),
            AddressType::P2pkh => format!("pkh({key})"),
            AddressType::P2tr => format!("tr({key})"),
        };
        format!("{descriptor}#{}", checksum(&descriptor))
    }
}

/// BIP-380, "Checksum".
fn checksum(descriptor: &str) -> String {
    const INPUT: &str =
        "0123456789()[],'/*abcdefgh@:$%{}IJKLMNOPQRSTUVWXYZ&+-.;<=>?!^_|~ijklmnopqrstuvwxyzABCDEFGH`#\"\\ ";
    const OUTPUT: &str = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
    const GENERATOR: [u64; 5] = [0xf5_dee5_1989, 0xa9_fdca_3312, 0x1b_ab10_e32d, 0x37_06b1_677a, 0x64_4d62_6ffd];
    let places: Vec<u64> = descriptor.chars().filter_map(|c| INPUT.find(c)).map(|place| place as u64).collect();
    // Each character contributes its low five bits. Each group of three adds one symbol made of their high bits.
    let symbols = places.chunks(3).flat_map(|three| {
        three.iter().map(|place| place & 31).chain([three.iter().fold(0, |group, place| group * 3 + (place >> 5))])
    });
    let sum = symbols.chain([0; 8]).fold(1, |sum: u64, symbol| {
        let terms = GENERATOR.iter().zip(35..).filter(|(_, bit)| sum >> bit & 1 == 1);
        terms.fold((sum & 0x7_ffff_ffff) << 5 ^ symbol, |sum, (term, _)| sum ^ term)
    }) ^ 1;
    (0..8).rev().filter_map(|place| OUTPUT.chars().nth((sum >> (5 * place) & 31) as usize)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn checksum_matches_bip_380() {
        assert_eq!(super::checksum("raw(deadbeef)"), "89f8spxm");
    }
}

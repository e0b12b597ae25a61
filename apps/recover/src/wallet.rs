//! A private key in the forms that other wallets import.

use crate::ed25519;
use anyhow::{Context as _, anyhow, ensure};
use bip32::{ChildNumber, ExtendedKey, ExtendedKeyAttrs, Prefix, XPrv};
use tally_chains::BitcoinNetwork;
use tally_domain::key::KeyRecord;
use tally_domain::{DerivationPath, Scheme, SecretBytes};
use zeroize::Zeroizing;

/// The capacity reserved for each path's lines, so that the buffer never reallocates and leaves a copy of the key
/// behind.
const SECTION_BYTES: usize = 2048;

/// The characters of a descriptor, in the order of BIP-380.
const DESCRIPTOR_CHARS: &str =
    "0123456789()[],'/*abcdefgh@:$%{}IJKLMNOPQRSTUVWXYZ&+-.;<=>?!^_|~ijklmnopqrstuvwxyzABCDEFGH`#\"\\ ";

/// The public key at a path as nodes show it, and its address if the scheme has one.
pub fn public_key_and_address(
    record: &KeyRecord,
    path: &DerivationPath,
    testnet: bool,
) -> anyhow::Result<(String, Option<String>)> {
    let key = tally_mpc::derive(record.scheme, &record.public_key, &record.chain_code, path)?.public_key;
    let network = if testnet { BitcoinNetwork::Test } else { BitcoinNetwork::Main };
    let address = match record.scheme {
        Scheme::EcdsaSecp256k1 => Some(tally_chains::evm_address(&key)?),
        Scheme::Taproot => Some(tally_chains::taproot_address(&key, network)?),
        Scheme::Ed25519 => Some(tally_chains::solana::address(&key)),
    };
    Ok((hex::encode(key), address))
}

/// Lines of `name: value`.
struct KeyFileText(Zeroizing<String>);

impl KeyFileText {
    fn line(&mut self, name: &str, value: &str) {
        self.0.extend([name, ": ", value, "\n"]);
    }

    fn hex(&mut self, name: &str, value: &[u8]) {
        self.line(name, &Zeroizing::new(hex::encode(value)));
    }

    /// Appends the descriptor of a Taproot output with no script tree (BIP-386). `steps` is the derivation path below
    /// `xprv`, such as `/0/7`.
    fn descriptor(&mut self, name: &str, xprv: &str, steps: &str) -> anyhow::Result<()> {
        let body = Zeroizing::new(["tr(", xprv, steps, ")"].concat());
        let checksum = checksum(&body).context("a wallet descriptor contains an invalid character")?;
        self.0.extend([name, ": ", &body, "#", &checksum, "\n"]);
        Ok(())
    }
}

/// Formats the file of an exported key, with one section for the root key and one for each child in `paths`.
pub fn file(
    record: &KeyRecord,
    scalar: &SecretBytes,
    paths: &[DerivationPath],
    testnet: bool,
) -> anyhow::Result<SecretBytes> {
    let mut text = KeyFileText(Zeroizing::new(String::with_capacity((paths.len() + 2) * SECTION_BYTES)));
    text.0.push_str("# A whole private key. Whoever reads this file can sign with it and with all its children.\n");
    text.line("key", record.name.as_str());
    text.line("scheme", record.scheme.as_str());
    text.line("derivation", derivation(record.scheme));
    text.hex("chain-code", &record.chain_code.0);
    for path in [DerivationPath::default()].iter().chain(paths.iter().filter(|path| !path.is_root())) {
        let (public_key, address) = public_key_and_address(record, path, testnet)?;
        text.line("\npath", &path.to_string());
        text.line("public-key", &public_key);
        address.iter().for_each(|address| text.line("address", address));
        match record.scheme {
            Scheme::Ed25519 => {
                text.hex("scalar", ed25519::derive_child_scalar(scalar.expose(), &record.chain_code, path)?.as_bytes())
            }
            Scheme::EcdsaSecp256k1 | Scheme::Taproot => append_secp256k1_key(&mut text, record, scalar, path, testnet)?,
        }
    }
    Ok(SecretBytes::new(std::mem::take(&mut *text.0).into_bytes()))
}

fn derivation(scheme: Scheme) -> &'static str {
    match scheme {
        Scheme::EcdsaSecp256k1 => "BIP-32 from the xprv at depth 0, with no hardened step; there is no seed phrase",
        Scheme::Taproot => {
            "BIP-32 from the xprv at depth 0, with no hardened step, gives the internal key of BIP-341; there is no \
             seed phrase"
        }
        Scheme::Ed25519 => {
            "for each step, I = HMAC-SHA512(chain code, public key || index as 4 bytes big-endian); add I[0..32], \
             little-endian, to the scalar; I[32..64] is the next chain code. The scalar is little-endian, not \
             clamped, and NOT a seed: a wallet that takes it as one shows another address. Sign with `tally-recover \
             sign`"
        }
    }
}

fn append_secp256k1_key(
    text: &mut KeyFileText,
    record: &KeyRecord,
    scalar: &SecretBytes,
    path: &DerivationPath,
    testnet: bool,
) -> anyhow::Result<()> {
    let bip32_error = |error: bip32::Error| anyhow!("BIP-32: {error}");
    let (prefix, wif_version) = if testnet { (Prefix::TPRV, 0xef) } else { (Prefix::XPRV, 0x80) };
    let chain_code = record.chain_code.0;
    let attrs = ExtendedKeyAttrs { depth: 0, parent_fingerprint: [0; 4], child_number: ChildNumber(0), chain_code };
    let mut root = ExtendedKey { prefix, attrs, key_bytes: [0; 33] };
    root.key_bytes.iter_mut().skip(1).zip(scalar.expose()).for_each(|(to, from)| *to = *from);
    let root = XPrv::try_from(root).map_err(bip32_error)?;
    let xprv = root.to_string(prefix);
    let child =
        path.steps().iter().try_fold(root, |key, step| key.derive_child(ChildNumber(*step))).map_err(bip32_error)?;
    // Cross-check two implementations: the library derives private keys, and the nodes derive public ones.
    let expected = tally_mpc::derive(Scheme::EcdsaSecp256k1, &record.public_key, &record.chain_code, path)?;
    ensure!(
        child.public_key().to_bytes()[..] == expected.public_key,
        "the child key at {path} does not match the key that the nodes derive"
    );
    let private = Zeroizing::new(child.to_bytes());
    text.hex("private-key", &*private);
    // The last byte says that the public key is compressed.
    let payload = Zeroizing::new([&[wif_version], &private[..], &[1]].concat());
    let mut wif = Zeroizing::new([0; 52]);
    bs58::encode(&*payload).with_check().onto(&mut wif[..]).map_err(|error| anyhow!("WIF: {error}"))?;
    text.line("wif", std::str::from_utf8(&*wif)?);
    if path.is_root() {
        text.line("xprv", &xprv);
    }
    if record.scheme == Scheme::Taproot {
        let steps: String = path.steps().iter().map(|step| format!("/{step}")).collect();
        text.descriptor("descriptor", &xprv, &steps)?;
        text.descriptor("descriptor-of-children", &xprv, &format!("{steps}/*"))?;
    }
    Ok(())
}

/// The checksum of BIP-380, which Bitcoin Core demands of a descriptor that it imports.
fn checksum(descriptor: &str) -> Option<String> {
    const GENERATOR: [u64; 5] = [0xf5_dee5_1989, 0xa9_fdca_3312, 0x1b_ab10_e32d, 0x37_06b1_677a, 0x64_4d62_6ffd];
    let step = |sum: u64, symbol: u64| {
        let set = GENERATOR.iter().enumerate().filter(|(bit, _)| (sum >> (35 + bit)) & 1 == 1);
        set.fold(((sum & 0x7_ffff_ffff) << 5) ^ symbol, |next, (_, term)| next ^ term)
    };
    let mut sum = 1;
    for chunk in descriptor.as_bytes().chunks(3) {
        let mut groups = 0;
        for byte in chunk {
            let position = DESCRIPTOR_CHARS.find(char::from(*byte))? as u64;
            sum = step(sum, position & 31);
            groups = groups * 3 + (position >> 5);
        }
        sum = step(sum, groups);
    }
    let sum = [0; 8].into_iter().fold(sum, step) ^ 1;
    (0..8)
        .rev()
        .map(|index| "qpzry9x8gf2tvdw0s3jn54khce6mua7l".chars().nth((sum >> (5 * index)) as usize & 31))
        .collect()
}

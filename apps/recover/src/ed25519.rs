//! `sign`: signs with an exported Ed25519 key, which is a secret scalar. RFC 8032 derives the scalar from a seed, and
//! wallets import only seeds. A threshold key has no seed, so it needs this command. The result is a standard Ed25519
//! signature.

use crate::output::CommandOutput;
use anyhow::{Context as _, ensure};
use curve25519_dalek::{EdwardsPoint, Scalar};
use serde_json::json;
use sha2::{Digest as _, Sha512};
use std::path::PathBuf;
use tally_domain::{DerivationPath, Digest, PublicKey, Scheme};
use zeroize::Zeroizing;

/// Largest key file or message; both are read into memory.
const FILE_MAX_BYTES: usize = 64 * 1024 * 1024;

/// `tally-recover sign`
#[derive(Debug, clap::Args)]
pub struct Sign {
    /// The private key file, as written by `tally-recover export`.
    key: PathBuf,
    /// A file with the exact bytes to sign.
    #[arg(long, value_name = "FILE")]
    message: PathBuf,
    /// The derivation path of the child key that signs, such as m/0/7. The path m is the key itself.
    #[arg(long, default_value = "m", value_parser = DerivationPath::parse)]
    path: DerivationPath,
}

impl Sign {
    /// Signs according to RFC 8032, 5.1.6.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        let scalar =
            self.scalar().with_context(|| format!("{} is not a valid exported Ed25519 key", self.key.display()))?;
        let public_key = public_point(&scalar);
        let message = tally_backup_dir::read(&self.message, FILE_MAX_BYTES)?;
        // The tag and the scalar replace the prefix, which the RFC derives from the seed.
        let nonce = hash_to_scalar(&[b"tally/v1/exported-ed25519-nonce", scalar.as_bytes(), &message]);
        let commitment = public_point(&nonce);
        let response = *nonce + *hash_to_scalar(&[&commitment, &public_key, &message]) * *scalar;
        let signature = [commitment, response.to_bytes()].concat();
        PublicKey::from_threshold(&public_key)?.verify(&message, &signature)?;
        let public_key = hex::encode(public_key);
        let signature = hex::encode(signature);
        let text = format!("public key  {public_key}\nsignature   {signature}");
        Ok(CommandOutput {
            success: true,
            text,
            json: json!({ "ok": true, "public_key": public_key, "signature": signature }),
        })
    }

    fn scalar(&self) -> anyhow::Result<Zeroizing<Scalar>> {
        let bytes = Zeroizing::new(tally_backup_dir::read(&self.key, FILE_MAX_BYTES)?);
        let text = Zeroizing::new(tally_domain::text::read(&bytes)?.into_owned());
        // The root key comes first in the file.
        let first_field = |name: &str| {
            let mut value = Zeroizing::new([0; 32]);
            let digits = text.split(['\n', '\r']).find_map(|line| line.trim().strip_prefix(name)?.strip_prefix(':'));
            let read = digits.and_then(|digits| hex::decode_to_slice(digits.trim(), &mut *value).ok());
            read.map(|()| value).with_context(|| format!("the key file has no line `{name}` with 64 hex digits"))
        };
        let root = first_field("scalar")?;
        let chain_code = Digest(*first_field("chain-code")?);
        let matches_public_key = public_point(&*derive_child_scalar(&*root, &chain_code, &DerivationPath::default())?)
            == *first_field("public-key")?;
        ensure!(matches_public_key, "the scalar in the file does not match the public key");
        derive_child_scalar(&*root, &chain_code, &self.path)
    }
}

/// Derives the child scalar at `path` from the root scalar.
pub fn derive_child_scalar(
    root: &[u8],
    chain_code: &Digest,
    path: &DerivationPath,
) -> anyhow::Result<Zeroizing<Scalar>> {
    let root = Zeroizing::new(Scalar::from_bytes_mod_order(root.try_into()?));
    let derived = tally_mpc::derive(Scheme::Ed25519, &public_point(&root), chain_code, path)?;
    Ok(Zeroizing::new(*root + Scalar::from_bytes_mod_order(derived.tweak)))
}

fn public_point(scalar: &Scalar) -> [u8; 32] {
    EdwardsPoint::mul_base(scalar).compress().to_bytes()
}

fn hash_to_scalar(parts: &[&[u8]]) -> Zeroizing<Scalar> {
    let wide = Zeroizing::new(
        parts.iter().fold(Sha512::new(), |hash_to_scalar, part| hash_to_scalar.chain_update(part)).finalize().into(),
    );
    Zeroizing::new(Scalar::from_bytes_mod_order_wide(&wide))
}

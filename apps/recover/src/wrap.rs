//! `wrap`: the offline half of importing a signing key into an HSM. It wraps the key for that HSM's one-time key.

use crate::output::{CommandOutput, check_new, progress};
use crate::split::input::{NOT_AN_ARGUMENT, open_terminal, read_file, read_hidden};
use anyhow::{Context as _, ensure};
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrapPadded as _};
use serde_json::json;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use tally_backup_format::{RecoveryError, RecoveryKey};
use tally_domain::key::import::{FILE_MAX_BYTES, HsmImportRequest, HsmImportTarget, WrappedKeyFile};
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::{Digest, HsmPublicKey, text};
use tally_key_file::{SigningKeyError, SigningKeyFile};
use zeroize::Zeroizing;

/// 65537, the exponent of every one-time key.
const RSA_EXPONENT: [u8; 3] = [1, 0, 1];

/// AES-KWP adds a block of 8 bytes, and pads the key to whole blocks.
const KWP_OVERHEAD_MAX_BYTES: usize = 15;

/// `tally-recover wrap`
#[derive(clap::Args)]
pub struct Wrap {
    /// The file with the private key: PKCS#12, or PKCS#8, PKCS#1 or SEC1 in PEM or DER.
    key_file: PathBuf,
    /// Catches a password that was given as an argument, which the argument parser would quote in its error.
    #[arg(hide = true)]
    stray: Vec<OsString>,
    /// A file with the password of KEY_FILE, on one line. By default, the command prompts for it if it is needed.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The request file, as written by `tally key import-request --backing hsm`.
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run", requires = "confirm")]
    request: Option<PathBuf>,
    /// The ID of the one-time key, or at least its first 32 digits.
    ///
    /// Get it directly from the home node's operator. Whoever substitutes the request file obtains the key.
    #[arg(long, value_name = "ID", requires = "request")]
    confirm: Option<String>,
    /// The file to write the wrapped key to, for `tally key import`.
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    out: Option<PathBuf>,
    /// Show the key's fingerprint and possible schemes, without wrapping it. This needs no request file.
    #[arg(long)]
    dry_run: bool,
}

/// Prints no field, because a user may have typed the password in place of a file name.
impl std::fmt::Debug for Wrap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wrap").finish_non_exhaustive()
    }
}

impl Wrap {
    /// Wraps the key. Everything public is checked first, so that nobody types a password in vain.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        ensure!(self.stray.is_empty(), "expected one key file, but found several arguments. {NOT_AN_ARGUMENT}");
        self.out.iter().try_for_each(|file| check_new(file))?;
        let request = self.request.as_deref().map(|file| self.confirmed_request(file)).transpose()?;
        let key = self.read_key()?;
        let candidates = HsmPublicKey::candidates_from_spki(&key.spki)?;
        let schemes: Vec<_> = candidates.iter().map(|candidate| candidate.scheme().as_str()).collect();
        let schemes_text = schemes.join(" or ");
        let fingerprint = Digest::of(&key.spki);
        let out = self.out.as_deref().filter(|_| !self.dry_run);
        let target = request.as_ref().map(|request| &request.target);
        let json = json!({
            "ok": true, "schemes": schemes, "fingerprint": fingerprint.to_string(), "written": out.is_some(),
            "key": target.map(|target| &target.name), "home": target.map(|target| &target.spec.home),
        });
        let text = format!("found a key for {schemes_text}\n  fingerprint {fingerprint}");
        let mut output = CommandOutput { success: true, text, json };
        let Some(request) = request else {
            output.text.push_str("\ndry run: nothing was written");
            let step = NextStep::new(Actor::AnyOperator, "ask the home node for a one-time key").command(
                "tally key import-request NAME --backing hsm --scheme SCHEME --purpose PURPOSE --out request.tally",
            );
            return Ok(output.next_steps(&[step]));
        };
        let scheme = request.target.spec.scheme;
        let public_key = candidates.into_iter().find(|candidate| candidate.scheme() == scheme).with_context(|| {
            format!("the request is for the scheme {scheme}: run `tally key import-request` again with {schemes_text}")
        })?;
        output.text.push_str(&format!("\n  becomes     {}", target_text(&request.target)));
        let Some(out) = out else {
            output.text.push_str("\ndry run: nothing was written");
            return Ok(output);
        };
        tally_backup_dir::write_new(out, wrap(request, public_key, &key.pkcs8)?.to_text().as_bytes())?;
        let out = shell_quote(out);
        output.text.push_str(&format!("\n{out} holds the wrapped key"));
        Ok(output.next_steps(&[
            NextStep::new(Actor::You, "give the fingerprint to the approvers, if the import needs approval"),
            NextStep::new(Actor::AnyOperator, "import the key")
                .command(format!("tally key import {out} --fingerprint {fingerprint}")),
        ]))
    }

    fn confirmed_request(&self, file: &Path) -> anyhow::Result<HsmImportRequest> {
        let request = HsmImportRequest::parse(&tally_backup_dir::read(file, FILE_MAX_BYTES)?);
        let request = request.with_context(|| file.display().to_string())?;
        request.confirm(self.confirm.as_deref().unwrap_or_default())?;
        // The ID only shows that the node issued this request. The user must see whose key it creates.
        progress(&format!("the request is for {}", target_text(&request.target)));
        Ok(request)
    }

    fn read_key(&self) -> anyhow::Result<SigningKeyFile> {
        let bytes = read_file(&self.key_file, "key file")?;
        let key = match SigningKeyFile::parse(&bytes, None) {
            Err(SigningKeyError::NeedsPassword) => {
                SigningKeyFile::parse(&bytes, Some(self.read_password()?.trim_end_matches(['\r', '\n'])))
            }
            key => key,
        };
        key.with_context(|| self.key_file.display().to_string())
    }

    fn read_password(&self) -> anyhow::Result<Zeroizing<String>> {
        let bytes = match &self.password_file {
            Some(file) => read_file(file, "password file")?,
            None => read_hidden(&mut open_terminal("--password-file")?, "Type the password of the key file")?,
        };
        Ok(Zeroizing::new(text::read(&bytes).context("cannot read the password")?.into_owned()))
    }
}

/// Wraps the key as an HSM wraps a backup copy, with the one-time key in place of the recovery key.
fn wrap(request: HsmImportRequest, public_key: HsmPublicKey, pkcs8: &[u8]) -> Result<WrappedKeyFile, RecoveryError> {
    let mut carrier_key = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(carrier_key.as_mut_slice())?;
    let carrier = RecoveryKey::from_components(&request.modulus, &RSA_EXPONENT)?.encrypt(carrier_key.as_slice())?;
    let mut buffer = Zeroizing::new(vec![0; pkcs8.len() + KWP_OVERHEAD_MAX_BYTES]);
    let wrapped = AesKek::new(&AES_256, carrier_key.as_slice())?.wrap_with_padding(pkcs8, &mut buffer)?.to_vec();
    Ok(WrappedKeyFile { request, public_key, carrier, wrapped })
}

fn target_text(HsmImportTarget { cluster, tenant, name, spec }: &HsmImportTarget) -> String {
    format!("key {name} of tenant {tenant} in cluster {cluster}, {spec}")
}

//! `tally key export`: public keys as PEM and as JSON Web Keys (RFC 7517, 7518, 8037, 8812).

use serde_json::json;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::public_key::jwk;
use tally_client::{KeyBacking, KeyInfo};
use tally_domain::{Reason, Scheme};

/// The formats in which a public key can be exported.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Format {
    /// A PEM-encoded SubjectPublicKeyInfo.
    Pem,
    /// A JSON Web Key.
    Jwk,
}

/// Exports the public key in the given format.
pub fn export(key: &KeyInfo, format: Format) -> anyhow::Result<CommandOutput> {
    if let KeyBacking::Kek { .. } = &key.backing {
        return Err(UsageError(format!("{}: {}", key.name, Reason::KeyNotExportable.sentence())).into());
    }
    if let KeyBacking::Threshold { scheme: Scheme::Taproot, .. } = &key.backing {
        let message =
            "an x-only public key cannot be exported as PEM or JWK; `tally key show` prints it in hex, with the xpub";
        return Err(UsageError(message.into()).into());
    }
    let public =
        key.to_public_key().ok_or_else(|| UsageError(format!("cannot parse the public key of {}", key.name)))?;
    Ok(match format {
        Format::Pem => {
            let pem = public.to_pem();
            CommandOutput::success(pem.trim_end(), json!({ "name": key.name.as_str(), "pem": pem }))
        }
        Format::Jwk => {
            let jwk = jwk(key, &public);
            CommandOutput::success(format!("{jwk:#}"), jwk)
        }
    })
}

//! `tally key export`: public keys as PEM, as JSON Web Keys (RFC 7517, 7518, 8037, 8812) and as JWK Sets.

use serde_json::json;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::public_key::jwk;
use tally_client::{Client, ExactBacking, ExactKeyDetails};
use tally_domain::jwk::key_set;
use tally_domain::{ExactPurpose, HsmPublicKey, KeyName, PublicKey, Reason, Scheme};

/// The formats in which a public key can be exported.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Format {
    /// A PEM-encoded SubjectPublicKeyInfo.
    Pem,
    /// A JSON Web Key.
    Jwk,
    /// A JWK Set of keys with the purpose `jwt`, as `tally agent` serves it. Each `kid` is a thumbprint (RFC 7638).
    Jwks,
}

/// Exports the public keys in the given format.
pub async fn export(client: &Client, names: &[KeyName], format: Format) -> anyhow::Result<CommandOutput> {
    let mut keys: Vec<(ExactKeyDetails, HsmPublicKey)> = Vec::new();
    for name in names {
        if keys.iter().any(|(details, _)| details.key.name == *name) {
            return Err(UsageError(format!("key {name} is named twice")).into());
        }
        let details = client.exact_key(name).await?;
        let public = public_key(&details, format)?;
        keys.push((details, public));
    }
    let document = match (format, keys.as_slice()) {
        (Format::Pem, _) => return Ok(pem(&keys)),
        // The tokens of such a key name its thumbprint.
        (Format::Jwk, [(details, public)]) if details.exact_purpose == ExactPurpose::Jwt.as_str() => public.jwk(),
        (Format::Jwk, [(details, public)]) => jwk(&details.key, public),
        (Format::Jwk, _) => return Err(UsageError("a JWK holds one key: use --format jwks for several".into()).into()),
        (Format::Jwks, _) => key_set(keys.iter().map(|(_, public)| public)),
    };
    Ok(CommandOutput::success(format!("{document:#}"), document))
}

fn public_key(details: &ExactKeyDetails, format: Format) -> Result<HsmPublicKey, UsageError> {
    let key = &details.key;
    let refusal = match (&key.backing, format) {
        (ExactBacking::Kek { .. }, _) => format!("{}: {}", key.name, Reason::KeyNotExportable.sentence()),
        (ExactBacking::Threshold { scheme: Scheme::Taproot, .. }, _) => {
            "an x-only public key cannot be exported as PEM or JWK; `tally key show` prints it in hex, with the xpub"
                .into()
        }
        // A client of any other key could sign a token that verifiers accept, without the rules for `sign_jwt`.
        (_, Format::Jwks) if details.exact_purpose != ExactPurpose::Jwt.as_str() => {
            format!("a JWK Set lists only keys with the purpose `jwt`, which {} lacks: use --format jwk", key.name)
        }
        (ExactBacking::Threshold { .. }, _) => {
            let unreadable = || UsageError(format!("cannot parse the public key of {}", key.name));
            return PublicKey::from_threshold(&key.public_key).ok().map(Into::into).ok_or_else(unreadable);
        }
        _ => return key.backing.hsm_public_key().cloned().ok_or_else(|| unknown_scheme(details)),
    };
    Err(UsageError(refusal))
}

/// The error for a key of a scheme that only newer nodes know.
pub(super) fn unknown_scheme(details: &ExactKeyDetails) -> UsageError {
    let name = &details.key.name;
    let scheme = &details.exact_scheme;
    UsageError(format!("key {name} has the scheme {scheme:?}, which this version does not know: update tally"))
}

fn pem(keys: &[(ExactKeyDetails, HsmPublicKey)]) -> CommandOutput {
    let text: String = keys.iter().map(|(_, public)| public.to_pem()).collect();
    let entry = |(details, public): &(ExactKeyDetails, HsmPublicKey)| {
        let name = details.key.name.as_str();
        let pem = public.to_pem();
        json!({ "name": name, "pem": pem })
    };
    let document = match keys {
        [only] => entry(only),
        _ => json!({ "keys": keys.iter().map(entry).collect::<Vec<_>>() }),
    };
    CommandOutput::success(text.trim_end(), document)
}

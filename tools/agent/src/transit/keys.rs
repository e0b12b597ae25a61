//! The keys that the transit API serves: the P-256 keys, RSA keys and KEKs that the configuration lists for tools.

use super::sign::padding_name;
use crate::Agent;
use crate::config::Config;
use crate::problem::Problem;
use ::http::StatusCode;
use anyhow::{Context as _, anyhow};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use tally_cli_support::pem::CertChain;
use tally_client::KeyBacking;
use tally_domain::algorithm::{Algorithm, Curve, RsaSize};
use tally_domain::{Digest, ExactPublicKey, ExactPurpose, KekState, KeyName};

/// The configured certificate chains, by key.
pub(super) type Certificates = BTreeMap<KeyName, Certificate>;

pub(super) struct Certificate {
    /// The chain as PEM, without anything else that the file contains.
    chain: String,
    /// The SHA-256 of the first certificate's public key, in hex.
    spki_sha256: String,
}

/// A key that signs for tools.
pub(super) struct SigningKey {
    pub(super) public_key: ExactPublicKey,
    /// Whether its purpose is `raw`. Otherwise it is `message`, and the home node hashes the input.
    pub(super) signs_digests: bool,
}

enum ToolKey {
    Signing(Box<SigningKey>),
    Kek,
}

pub(super) fn read_certificates(config: &Config) -> anyhow::Result<Certificates> {
    let mut certificates = Certificates::new();
    for (name, key) in &config.keys {
        let Some(path) = &key.certificate else { continue };
        let read = CertChain::read(path).with_context(|| format!("cannot read the certificate of the key {name}"))?;
        let certificate = Certificate { chain: read.text()?, spki_sha256: read.first_details.spki_sha256 };
        certificates.insert(name.clone(), certificate);
    }
    Ok(certificates)
}

/// Checks that every listed key can be served, with its certificate.
pub(crate) async fn check(agent: &Agent) -> anyhow::Result<()> {
    for name in listed(&agent.config) {
        describe(agent, name).await.map_err(|problem| anyhow!("key {name}: {}", problem.detail))?;
    }
    Ok(())
}

pub(super) fn listed(config: &Config) -> impl Iterator<Item = &KeyName> {
    config.keys.iter().filter(|(_, key)| key.tools).map(|(name, _)| name)
}

pub(super) async fn signing_key(agent: &Agent, name: &KeyName) -> Result<SigningKey, Problem> {
    match find(agent, name).await? {
        ToolKey::Signing(key) => Ok(*key),
        ToolKey::Kek => Err(Problem::invalid(format!("{name} is a key-encryption key, which cannot sign."))),
    }
}

pub(super) async fn check_kek(agent: &Agent, name: &KeyName) -> Result<(), Problem> {
    match find(agent, name).await? {
        ToolKey::Kek => Ok(()),
        ToolKey::Signing(_) => Err(Problem::invalid(format!("{name} is a signing key, which cannot encrypt."))),
    }
}

async fn find(agent: &Agent, name: &KeyName) -> Result<ToolKey, Problem> {
    if !agent.config.keys.get(name).is_some_and(|key| key.tools) {
        let detail = format!(
            "The agent does not serve the key {name} to tools. If it is a key-encryption key, or a P-256 or RSA key in \
             an HSM with the purpose raw or message, set `tools = true` under [keys.{name}] in the agent's \
             configuration. Never list a key that holds funds."
        );
        return Err(Problem::new(StatusCode::NOT_FOUND, "KEY_NOT_SERVED", detail));
    }
    let details = agent.key(name).await?;
    if let KeyBacking::Kek { .. } = details.key.backing {
        return Ok(ToolKey::Kek);
    }
    let public_key = details.hsm_public_key().filter(|key| key_type(key).is_some());
    match (public_key, ExactPurpose::parse(&details.exact_purpose)) {
        (Some(public_key), Ok(purpose @ (ExactPurpose::Raw | ExactPurpose::Message))) => {
            Ok(ToolKey::Signing(Box::new(SigningKey { public_key, signs_digests: purpose == ExactPurpose::Raw })))
        }
        _ => {
            let detail = format!(
                "Tools can use only key-encryption keys, and P-256 or RSA keys in an HSM with the purpose raw or \
                 message. {name} has the backing {}, the scheme {} and the purpose {}.",
                details.key.backing.kind().as_str(),
                details.exact_scheme,
                details.exact_purpose
            );
            Err(Problem::new(StatusCode::BAD_REQUEST, "KEY_NOT_SERVED", detail))
        }
    }
}

/// Vault's name for the type of a key, and for its curve or size. `None` for the schemes that can hold funds.
fn key_type(key: &ExactPublicKey) -> Option<(&'static str, &'static str)> {
    match key.scheme().algorithm() {
        Algorithm::Ecdsa(Curve::P256) => Some(("ecdsa-p256", "P-256")),
        Algorithm::Rsa(RsaSize::Bits3072, _) => Some(("rsa-3072", "rsa-3072")),
        Algorithm::Ecdsa(Curve::Secp256k1) | Algorithm::Ed25519 => None,
    }
}

/// The response to `GET keys/NAME`.
pub(super) async fn describe(agent: &Agent, name: &KeyName) -> Result<Value, Problem> {
    let SigningKey { public_key, signs_digests } = match find(agent, name).await? {
        ToolKey::Signing(key) => *key,
        ToolKey::Kek => return describe_kek(agent, name).await,
    };
    let certificate = agent.transit.certificates.get(name);
    if certificate.is_some_and(|leaf| leaf.spki_sha256 != Digest::of(&public_key.to_spki()).to_string()) {
        let detail = format!(
            "The first certificate in the file that is configured for {name} belongs to another key. Put the key's \
             own certificate first, and restart the agent."
        );
        return Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "CERTIFICATE_MISMATCH", detail));
    }
    let (key_type, parameters) = key_type(&public_key).unwrap_or_default();
    let chain = certificate.map_or("", |certificate| &certificate.chain);
    Ok(json!({
        "name": name.as_str(),
        "type": key_type,
        "latest_version": 1,
        "keys": { "1": { "name": parameters, "public_key": public_key.to_pem(), "certificate_chain": chain } },
        "exportable": false,
        "supports_signing": true,
        "supports_encryption": false,
        "supports_decryption": false,
        "tally_purpose": if signs_digests { ExactPurpose::Raw } else { ExactPurpose::Message }.as_str(),
        "tally_padding": public_key.scheme().algorithm().padding().map(padding_name),
    }))
}

/// Lists the enabled versions with their creation times. They change, so the home node is asked every time.
async fn describe_kek(agent: &Agent, name: &KeyName) -> Result<Value, Problem> {
    let mut versions = agent.client.kek(name).await?.versions;
    versions.retain(|version| version.state == KekState::Enabled.as_str());
    let created: Map<_, _> =
        versions.iter().map(|version| (version.number.0.to_string(), json!(version.made_at.0 / 1_000))).collect();
    Ok(json!({
        "name": name.as_str(),
        "type": super::wrap::KEY_TYPE,
        "latest_version": versions.last().map_or(0, |version| version.number.0),
        "keys": created,
        "exportable": false,
        "supports_signing": false,
        "supports_encryption": true,
        "supports_decryption": true,
        "tally_purpose": ExactPurpose::Wrap.as_str(),
        "tally_padding": null,
    }))
}

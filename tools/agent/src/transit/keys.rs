//! The keys that the transit API serves: the HSM keys and KEKs that the configuration lists for tools.

use super::sign::padding_name;
use crate::Agent;
use crate::config::{Config, VersionNumber};
use crate::problem::Problem;
use ::http::StatusCode;
use anyhow::{Context as _, anyhow, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use tally_cli_support::output::merge;
use tally_cli_support::pem::CertChain;
use tally_client::ExactBacking;
use tally_domain::algorithm::{Algorithm, Curve, RsaSize};
use tally_domain::spki::Parts;
use tally_domain::{Digest, ExactPurpose, HsmPublicKey, KekState, KeyName};
use tally_reload::Watched;

/// The keys that [`key_type`] accepts, and KEKs.
const SERVED_KINDS: &str = "Tools can use key-encryption keys, and these HSM keys: P-256, P-384 and RSA with the purpose \
                            raw or message, and Ed25519 with the purpose message.";

/// The configured certificate chains, by key and version.
pub(super) type Certificates = BTreeMap<(KeyName, VersionNumber), Watched<Certificate>>;

pub(super) struct Certificate {
    /// The chain as PEM, without anything else that the file contains.
    chain: String,
    /// The SHA-256 of the first certificate's public key, in hex.
    spki_sha256: String,
}

/// A version of a key that signs for tools.
pub(super) struct SigningKey {
    pub(super) version: VersionNumber,
    pub(super) name_in_cluster: KeyName,
    pub(super) public_key: HsmPublicKey,
    key_type: KeyType,
    /// Whether its purpose is `raw`. Otherwise it is `message`, and the home node hashes the input.
    pub(super) signs_digests: bool,
}

/// Vault's names for the type of a key, and for its curve or size.
struct KeyType {
    name: &'static str,
    parameters: &'static str,
}

enum ToolKey {
    Signing(Box<SigningKey>),
    Kek,
}

impl Certificate {
    fn read(path: &Path) -> anyhow::Result<Self> {
        let read = CertChain::read(path)?;
        Ok(Self { chain: read.text()?, spki_sha256: read.first_details.spki_sha256 })
    }

    fn check_renewal(&self, new: &Self) -> anyhow::Result<()> {
        ensure!(self.spki_sha256 == new.spki_sha256, "the first certificate is for another key than before");
        Ok(())
    }
}

pub(super) fn read_certificates(config: &Config) -> anyhow::Result<Certificates> {
    let mut certificates = Certificates::new();
    for (name, key) in &config.keys {
        for (version, path) in key.certificates() {
            let file = path.clone();
            let certificate =
                Watched::checked(vec![path.clone()], move || Certificate::read(&file), Certificate::check_renewal)
                    .with_context(|| format!("cannot read the certificate of the key {name}"))?;
            certificates.insert((name.clone(), version), certificate);
        }
    }
    Ok(certificates)
}

/// Checks that every listed key can be served, with all its versions and certificates.
pub(crate) async fn check(agent: &Agent) -> anyhow::Result<()> {
    for name in agent.config.served_keys() {
        agent.key(name).await.map_err(|problem| anyhow!("key {name}: {}: {}", problem.reason, problem.detail))?;
    }
    for name in listed(&agent.config) {
        describe(agent, name).await.map_err(|problem| anyhow!("key {name}: {}", problem.detail))?;
    }
    Ok(())
}

pub(super) fn listed(config: &Config) -> impl Iterator<Item = &KeyName> {
    config.keys.iter().filter(|(_, key)| key.tools).map(|(name, _)| name)
}

/// The default version is the highest.
pub(super) async fn signing_key(
    agent: &Agent,
    name: &KeyName,
    version: Option<VersionNumber>,
) -> Result<SigningKey, Problem> {
    match find(agent, name, version).await? {
        ToolKey::Signing(key) => Ok(*key),
        ToolKey::Kek => Err(Problem::invalid(format!("{name} is a key-encryption key, which cannot sign."))),
    }
}

pub(super) async fn check_kek(agent: &Agent, name: &KeyName) -> Result<(), Problem> {
    match find(agent, name, None).await? {
        ToolKey::Kek => Ok(()),
        ToolKey::Signing(_) => Err(Problem::invalid(format!("{name} is a signing key, which cannot encrypt."))),
    }
}

async fn find(agent: &Agent, name: &KeyName, version: Option<VersionNumber>) -> Result<ToolKey, Problem> {
    if !agent.config.keys.get(name).is_some_and(|key| key.tools) {
        let detail = format!(
            "The agent does not serve the key {name} to tools. {SERVED_KINDS} For such a key, set `tools = true` under \
             [keys.{name}] in the agent's configuration. Never list a key that holds funds."
        );
        return Err(Problem::new(StatusCode::NOT_FOUND, "KEY_NOT_SERVED", detail));
    }
    let mut versions = agent.config.versions(name).into_iter();
    let Some((version, key)) = versions.rfind(|(number, _)| version.is_none_or(|wanted| wanted == *number)) else {
        return Err(Problem::invalid(format!(
            "The `key_version` or the signature names a version of {name} that the agent's configuration does not list."
        )));
    };
    let details = agent.key(key).await?;
    if let ExactBacking::Kek { .. } = details.key.backing {
        return Ok(ToolKey::Kek);
    }
    let signs_digests = details.exact_purpose == ExactPurpose::Raw.as_str();
    if (signs_digests || details.exact_purpose == ExactPurpose::Message.as_str())
        && let Some(public_key) = details.key.backing.hsm_public_key().cloned()
        && let Some(key_type) = key_type(&public_key, signs_digests)
    {
        let key = SigningKey { version, name_in_cluster: key.clone(), public_key, key_type, signs_digests };
        return Ok(ToolKey::Signing(Box::new(key)));
    }
    let detail = format!(
        "{SERVED_KINDS} {key} has the backing {}, the scheme {} and the purpose {}.",
        details.key.backing.kind().as_str(),
        details.exact_scheme,
        details.exact_purpose
    );
    Err(Problem::new(StatusCode::BAD_REQUEST, "KEY_NOT_SERVED", detail))
}

/// `None` for the keys that can hold funds.
fn key_type(key: &HsmPublicKey, signs_digests: bool) -> Option<KeyType> {
    let (name, parameters) = match key.scheme().algorithm() {
        Algorithm::Ecdsa(Curve::P256) => ("ecdsa-p256", "P-256"),
        Algorithm::Ecdsa(Curve::P384) => ("ecdsa-p384", "P-384"),
        Algorithm::Rsa(RsaSize::Bits2048, _) => ("rsa-2048", "rsa-2048"),
        Algorithm::Rsa(RsaSize::Bits3072, _) => ("rsa-3072", "rsa-3072"),
        Algorithm::Rsa(RsaSize::Bits4096, _) => ("rsa-4096", "rsa-4096"),
        Algorithm::Ed25519 if !signs_digests => ("ed25519", "ed25519"),
        Algorithm::Ecdsa(Curve::Secp256k1) | Algorithm::Ed25519 => return None,
    };
    Some(KeyType { name, parameters })
}

/// The response to `GET keys/NAME`.
pub(crate) async fn describe(agent: &Agent, name: &KeyName) -> Result<Value, Problem> {
    let own = match find(agent, name, None).await? {
        ToolKey::Signing(latest) => describe_signing_key(agent, name, &latest).await?,
        ToolKey::Kek => describe_kek(agent, name).await?,
    };
    let common = json!({
        "name": name.as_str(), "exportable": false, "allow_plaintext_backup": false, "deletion_allowed": false,
        "derived": false, "supports_derivation": false, "auto_rotate_period": 0, "min_available_version": 0,
        "min_encryption_version": 0,
    });
    Ok(merge(common, own))
}

async fn describe_signing_key(agent: &Agent, name: &KeyName, latest: &SigningKey) -> Result<Value, Problem> {
    let scheme = latest.public_key.scheme();
    let mut versions = BTreeMap::new();
    for version in agent.config.versions(name).into_keys() {
        let key = signing_key(agent, name, Some(version)).await?;
        if key.public_key.scheme() != scheme || key.signs_digests != latest.signs_digests {
            let detail = format!(
                "The versions of {name} must have one scheme and one purpose, but {} and {} differ.",
                key.name_in_cluster, latest.name_in_cluster
            );
            return Err(Problem::new(StatusCode::BAD_REQUEST, "KEY_NOT_SERVED", detail));
        }
        let certificate = agent.transit.certificates.get(&(name.clone(), version)).map(Watched::get);
        versions.insert(version.0, describe_version(&key, certificate.as_deref())?);
    }
    Ok(json!({
        "type": latest.key_type.name,
        "latest_version": latest.version.0,
        "min_decryption_version": versions.keys().next(),
        "keys": versions,
        "supports_signing": true,
        "supports_encryption": false,
        "supports_decryption": false,
        "tally_purpose": if latest.signs_digests { ExactPurpose::Raw } else { ExactPurpose::Message }.as_str(),
        "tally_padding": scheme.algorithm().padding().map(padding_name),
    }))
}

fn describe_version(key: &SigningKey, certificate: Option<&Certificate>) -> Result<Value, Problem> {
    if certificate.is_some_and(|leaf| leaf.spki_sha256 != Digest::of(&key.public_key.to_spki()).to_string()) {
        let detail = format!(
            "The first certificate in the file that is configured for {} belongs to another key. Put the key's own \
             certificate first, and reload the agent.",
            key.name_in_cluster
        );
        return Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "CERTIFICATE_MISMATCH", detail));
    }
    let public_key = match key.public_key.parts() {
        Parts::Ed25519(bytes) => BASE64_STANDARD.encode(bytes),
        Parts::Point { .. } | Parts::Rsa { .. } => key.public_key.to_pem(),
    };
    let chain = certificate.map_or("", |certificate| &certificate.chain);
    Ok(json!({ "name": key.key_type.parameters, "public_key": public_key, "certificate_chain": chain }))
}

/// Lists the enabled versions with their creation times. They change, so the home node is asked every time.
async fn describe_kek(agent: &Agent, name: &KeyName) -> Result<Value, Problem> {
    let mut versions = agent.client.kek(name).await?.versions;
    versions.retain(|version| version.state == KekState::Enabled.as_str());
    let created: Map<_, _> =
        versions.iter().map(|version| (version.number.0.to_string(), json!(version.made_at.0 / 1_000))).collect();
    Ok(json!({
        "type": super::wrap::KEY_TYPE,
        "latest_version": versions.last().map_or(0, |version| version.number.0),
        "min_decryption_version": versions.first().map_or(0, |version| version.number.0),
        "keys": created,
        "supports_signing": false,
        "supports_encryption": true,
        "supports_decryption": true,
        "tally_purpose": ExactPurpose::Wrap.as_str(),
        "tally_padding": null,
    }))
}

//! Builds the roster entries, `node.toml` sections and signed bundles of development and test clusters.
//!
//! The end-to-end tests edit this text by search and replace, and also pass it to the programs of the previous released
//! version, so it must stay valid for them. Sections have no surrounding blank lines, so that a caller can append
//! settings.

use std::path::Path;
use tally_cli_support::clock::now;
use tally_domain::Digest;
use tally_domain::dsse::SigningKey;
use tally_domain::roster::NodeRole;
use tally_policy::{Bundle, Files, SignedBundle, Validity};

/// The groups of a client that signs, operates the cluster and reads the audit logs, as a TOML array.
pub const ALL_GROUPS: &str = r#"["payouts", "operators", "auditors"]"#;

/// The `[tls]` section of `node.toml`.
pub const TLS_SECTION: &str = "[tls]\nca = \"../ca.pem\"\ncert = \"node.pem\"\nkey = \"node.key\"\n";

/// The details of a node that go into the roster.
pub struct NodeEntry {
    /// `node-1`
    pub name: String,
    /// Signer or witness.
    pub role: NodeRole,
    /// `127.0.0.1:7101`
    pub address: String,
    /// `ed25519:<hex>`
    pub identity: String,
    /// The hash of the public key in the node's TLS certificate.
    pub spki_sha256: String,
}

impl NodeEntry {
    pub fn to_toml(&self) -> String {
        let Self { name, role, address, identity, spki_sha256 } = self;
        format!(
            "[[node]]\nname = \"{name}\"\nrole = \"{}\"\naddress = \"{address}\"\nidentity = \"{identity}\"\n\
             tls_spki_sha256 = \"{spki_sha256}\"\n",
            role.as_str()
        )
    }
}

/// A client's entry in `roster.toml`. `groups` is a TOML array.
pub fn client_entry(id: &str, tenant: &str, intent_key: &str, spki_sha256: &str, groups: &str) -> String {
    format!(
        "[[client]]\nid = \"{id}\"\ntenant = \"{tenant}\"\nintent_key = \"{intent_key}\"\n\
         tls_spki_sha256 = [\"{spki_sha256}\"]\ngroups = {groups}\n"
    )
}

/// An admin's entry in `roster.toml`.
pub fn admin_entry(name: &str, public_key: &str) -> String {
    format!("[[admin]]\nname = \"{name}\"\nkeys = [\"{public_key}\"]\n")
}

/// The `[hsm]` section of `node.toml`.
pub fn hsm_section(module: &Path, label: &str, serial: &str, pin_file: &Path) -> String {
    let [module, pin_file] = [module, pin_file].map(|path| toml::Value::String(path.display().to_string()));
    format!("[hsm]\nmodule = {module}\ntoken_label = \"{label}\"\ntoken_serial = \"{serial}\"\npin_file = {pin_file}\n")
}

/// The `[policy]` section of `node.toml`, which pins the node's first bundle.
pub fn policy_section(digest: Digest, file: &str) -> String {
    format!("[policy]\npinned = \"sha256:{digest}\"\nbundle = \"{file}\"\n")
}

/// Packs a bundle that is valid from now for `valid_ms`, and signs it with each of the keys.
pub fn sign_bundle<'a>(
    files: &Files,
    previous: Option<&Bundle>,
    valid_ms: u64,
    admins: impl IntoIterator<Item = &'a SigningKey>,
) -> anyhow::Result<SignedBundle> {
    let not_before = now();
    let mut signed =
        SignedBundle::pack(files, previous, Validity { not_before, not_after: not_before.plus(valid_ms) })?;
    admins.into_iter().for_each(|admin| signed.sign(admin));
    Ok(signed)
}

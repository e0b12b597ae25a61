//! Scripts. A script names no person and no cluster, so a rehearsal and the real run have the same digest.

mod rules;
mod step_type;

pub use step_type::StepType;

use crate::record::HexDigest;
use crate::{Invalid, require, text};
use serde::Deserialize;
use tally_domain::{Digest, KeySpec, Purpose, Scheme, Threshold};

/// The role that opens and closes a run and proposes its exceptions.
pub const ADMINISTRATOR: &str = "administrator";

/// The role that countersigns exceptions. A witness has no other role.
pub const WITNESS: &str = "witness";

/// The names and texts of the shipped scripts.
pub const SHIPPED: [(&str, &str); 4] = [
    ("new-key", include_str!("../scripts/new-key.toml")),
    ("import", include_str!("../scripts/import.toml")),
    ("recovery-drill", include_str!("../scripts/recovery-drill.toml")),
    ("adopt", include_str!("../scripts/adopt.toml")),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    pub title: String,
    pub purpose: String,
    pub key: KeySpec,
    /// The permitted digests of `tallyd`. If there is none, any is permitted.
    pub tallyd: Vec<HexDigest>,
    /// Sets of roles, of which one person may have at most one.
    pub exclusive: Vec<Vec<String>>,
    pub roles: Vec<Role>,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The text, as UTF-8 with line feeds.
    pub text: String,
    /// SHA-256 of the text.
    pub digest: Digest,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Role {
    pub name: String,
    /// The duties that its holders accept by signing the closing record.
    pub duties: String,
    /// Whether each node has its own holders, who have access to that node or to its recovery key.
    #[serde(default)]
    pub per_node: bool,
}

/// A step. Every holder of its role performs it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// Its name in commands.
    pub id: String,
    #[serde(rename = "type")]
    pub kind: StepType,
    /// The role that performs it.
    pub role: String,
    pub text: String,
    /// The names of the values that the participant types.
    #[serde(default)]
    pub fields: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ScriptToml {
    format: u32,
    title: String,
    purpose: String,
    #[serde(default)]
    tallyd: Vec<HexDigest>,
    #[serde(default)]
    exclusive: Vec<Vec<String>>,
    key: KeyToml,
    role: Vec<Role>,
    step: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyToml {
    scheme: String,
    purpose: String,
    threshold: u32,
    nodes: u32,
}

impl Script {
    /// Reads and checks a script file. Its encoding and line endings do not affect the digest.
    ///
    /// # Errors
    /// [`Invalid`].
    pub fn parse(file: &[u8]) -> Result<Self, Invalid> {
        let text = text::normalize(file)?;
        let ScriptToml { format, title, purpose, tallyd, exclusive, key, role, step } = text::from_toml(&text)?;
        require!(format == 1, "the script has `format = {format}`, but this program reads format 1");
        let key = key.spec()?;
        let digest = Digest::of(text.as_bytes());
        let script = Self { title, purpose, key, tallyd, exclusive, roles: role, steps: step, text, digest };
        rules::check(&script)?;
        Ok(script)
    }

    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.iter().find(|role| role.name == name)
    }

    pub fn has(&self, kind: StepType) -> bool {
        self.steps.iter().any(|step| step.kind == kind)
    }

    /// Whether the ceremony creates or imports its key.
    pub fn adds_key(&self) -> bool {
        self.has(StepType::CreateKey) || self.has(StepType::ImportKey)
    }

    /// Whether the ceremony takes over the key of a run that was never closed.
    pub fn adopts_key(&self) -> bool {
        self.has(StepType::AdoptKey)
    }

    /// Whether the transcript completes the key's entry in `ceremonies.toml`.
    pub fn releases_key(&self) -> bool {
        self.adds_key() || self.adopts_key()
    }

    /// Describes the key, such as `ecdsa-secp256k1, purpose transaction, 2 of 3 nodes`.
    pub fn describe_key(&self) -> String {
        describe_spec(self.key)
    }
}

pub(crate) fn describe_spec(KeySpec { scheme, threshold, purpose }: KeySpec) -> String {
    format!("{scheme}, purpose {purpose}, {} of {} nodes", threshold.t(), threshold.n())
}

impl KeyToml {
    fn spec(&self) -> Result<KeySpec, Invalid> {
        let in_key = |error: &dyn std::fmt::Display| Invalid(format!("[key]: {error}").replace(char::is_control, " "));
        let scheme = Scheme::parse(&self.scheme).map_err(|error| in_key(&error))?;
        let purpose = Purpose::parse(&self.purpose).map_err(|error| in_key(&error))?;
        let threshold = Threshold::new(self.threshold, self.nodes).map_err(|error| in_key(&error))?;
        let is_possible =
            matches!((purpose, scheme), (Purpose::Transaction | Purpose::Message, _) | (Purpose::Raw, Scheme::Taproot));
        require!(is_possible, "[key]: a threshold key of scheme {scheme} cannot have the purpose {purpose}");
        Ok(KeySpec { scheme, threshold, purpose })
    }
}

//! The fixed set of step types. A script cannot run a command of its own, because nobody could verify that later.

use crate::record::Outcome;

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepType {
    /// A statement that no log can confirm.
    Attest,
    /// Hashes a node's `tallyd`.
    Program,
    /// Tests a node's HSM.
    Hsm,
    /// Identifies a node's recovery key.
    RecoveryKey,
    /// Checks a custodian's recovery share.
    RecoveryShare,
    CreateKey,
    /// Asks the nodes for the one-time keys of an import.
    ImportRequest,
    /// Confirms a node's one-time key.
    OneTimeKey,
    /// Splits the wallet's key.
    Split,
    ImportKey,
    /// Identifies a key that the cluster already has.
    ExistingKey,
    /// Takes over the key of a run that was never closed.
    AdoptKey,
    /// Waits for the nodes' backups of the key.
    Backup,
    /// Tests a node's backups.
    Drill,
    /// Signs the trial message.
    Trial,
}

impl StepType {
    /// The name in scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Attest => "attest",
            Self::Program => "program",
            Self::Hsm => "hsm",
            Self::RecoveryKey => "recovery-key",
            Self::RecoveryShare => "recovery-share",
            Self::CreateKey => "create-key",
            Self::ImportRequest => "import-request",
            Self::OneTimeKey => "one-time-key",
            Self::Split => "split",
            Self::ImportKey => "import-key",
            Self::ExistingKey => "existing-key",
            Self::AdoptKey => "adopt-key",
            Self::Backup => "backup",
            Self::Drill => "drill",
            Self::Trial => "trial",
        }
    }

    /// Whether this is a key step. A script has exactly one.
    pub fn is_key_step(self) -> bool {
        matches!(self, Self::CreateKey | Self::ImportKey | Self::ExistingKey | Self::AdoptKey)
    }

    /// Whether the step concerns one node, and so needs a role that is per node.
    pub fn is_per_node(self) -> bool {
        matches!(
            self,
            Self::Program | Self::Hsm | Self::RecoveryKey | Self::RecoveryShare | Self::OneTimeKey | Self::Drill
        )
    }

    /// Whether the step sends a signed request, which is saved first.
    pub fn sends_request(self) -> bool {
        matches!(self, Self::CreateKey | Self::ImportKey | Self::Trial)
    }

    /// Whether an exception may skip the step.
    pub fn can_be_skipped(self) -> bool {
        !self.is_key_step() && !matches!(self, Self::ImportRequest | Self::OneTimeKey | Self::Split | Self::Drill)
    }

    /// Whether a step of this type succeeds with this outcome.
    pub(crate) fn succeeds_with(self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Started { .. } | Outcome::Failed { .. } => false,
            Outcome::Attested => self == Self::Attest,
            Outcome::Program { .. } => self == Self::Program,
            Outcome::Hsm { .. } => self == Self::Hsm,
            Outcome::RecoveryKey { .. } => self == Self::RecoveryKey,
            Outcome::RecoveryShare { .. } => self == Self::RecoveryShare,
            Outcome::ImportRequest { .. } => self == Self::ImportRequest,
            Outcome::OneTimeKey { .. } => self == Self::OneTimeKey,
            Outcome::Split { .. } => self == Self::Split,
            Outcome::Key { .. } => self.is_key_step(),
            Outcome::BackedUp => self == Self::Backup,
            Outcome::Drill { .. } => self == Self::Drill,
            Outcome::Trial { .. } => self == Self::Trial,
        }
    }
}

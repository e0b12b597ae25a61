//! Errors about recovery keys, recovery shares and backups. No error contains secret data.
//!
//! The "locked" private key is the recovery key's private half, encrypted so that the recovery shares unlock it. A
//! "grant" lets one new machine decrypt specific files. A "manifest" is a machine's signed list of its HSM backup
//! files.

use tally_domain::text::NotText;
use tally_domain::{Digest, KeyName, NodeName};

/// Why a recovery key, a recovery share or a backup is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    NotText(#[from] NotText),
    #[error("the input is larger than {most} bytes, the maximum for its kind: check that it is the right file")]
    TooLarge { most: usize },
    #[error(
        "the input is not a valid recovery key: expected an RSA `PUBLIC KEY` in PEM format, as written by \
         `tally-recover keygen`"
    )]
    NotAKey,
    #[error(
        "the recovery key file contains an unencrypted private key, which must stay offline: supply only the \
         public key"
    )]
    PrivateInPublic,
    #[error("the locked private key in the recovery key file is damaged: use another copy of the file")]
    LockDamaged,
    #[error(
        "the recovery shares work only with the recovery key's file, and the backup directory has no intact copy: \
         copy it there as {file}"
    )]
    KeyFileMissing { file: String },
    #[error("this recovery key was not split among custodians: decrypt with its HSM instead")]
    NotSplit,
    #[error("{needed} of {parts} is not a valid split: the threshold must be between 2 and the number of recovery \
         shares, and there can be at most {most} shares", most = crate::RECOVERY_SHARES_MAX)]
    BadSplit { needed: u8, parts: u8 },
    #[error("the input is not a valid recovery share: a recovery share begins with `tallypart1`")]
    NotARecoveryShare,
    #[error(
        "the recovery share has {found} characters after `tallypart1`, not {expected}: compare it with the paper \
         copy"
    )]
    RecoveryShareLength { found: usize, expected: usize },
    #[error("the recovery share is mistyped{}: compare it with the paper copy", group.map(|g| format!(" in group {g}")).unwrap_or_default())]
    RecoveryShareMistyped { group: Option<usize> },
    #[error(
        "recovery share {number} belongs to recovery key {share_key_id:08x}, not to {expected_key_id:08x}: shares \
         from different nodes or ceremonies cannot be combined"
    )]
    RecoveryShareOfOtherKey { number: u8, share_key_id: u32, expected_key_id: u32 },
    #[error("recovery share {number} is not the one that its custodian was given: ask another custodian")]
    RecoveryShareForged { number: u8 },
    #[error("recovery share {number} was given twice: ask another custodian")]
    DuplicateRecoveryShare { number: u8 },
    #[error("too few recovery shares: {given} given, {needed} needed")]
    TooFewRecoveryShares { given: usize, needed: u8 },
    #[error("the input is not a valid backup: a backup begins with `tally-backup: 1`")]
    NotABackup,
    #[error("the backup has format version {version}, but this program reads only version 1: upgrade the program")]
    Version { version: u64 },
    #[error("the backup is damaged (`{field}` is missing or wrong): use another copy")]
    Damaged { field: &'static str },
    #[error("the backup is encrypted to recovery key {needed}, not to {given}")]
    OtherKey { needed: Digest, given: Digest },
    #[error("the backup cannot be decrypted: it was modified after it was written; use another copy")]
    DecryptionFailed,
    #[error("the HSM failed to decrypt: {detail}")]
    Hsm { detail: String },
    #[error(
        "the grant does not cover this file: run `tally-recover grant` again on the current contents of the backup \
         directory"
    )]
    NotGranted,
    #[error("the share in the backup does not match the public share of {node} in the record of `{key}`")]
    WrongShare { key: KeyName, node: NodeName },
    #[error(
        "the backup of `{key}` is of epoch {found}, and the key has reached epoch {current}: use the later backup, \
         or `tally key repair`"
    )]
    OlderEpoch { key: KeyName, found: u32, current: u32 },
    #[error(
        "too few shares of `{key}`: {given} of one epoch given, {needed} needed; fewer reveal nothing about the key"
    )]
    TooFewShares { key: KeyName, given: usize, needed: u8 },
    #[error(
        "the manifest is forged: it is not signed by the machine that it names; use another copy of the backup \
         directory"
    )]
    ForgedManifest,
    #[error(
        "no signed manifest (`home.*`) refers to a file of `{key}`: the file is outdated or forged, or the manifest \
         is missing"
    )]
    NoManifest { key: KeyName },
    #[error("{} of `{key}` is missing or does not match the signed manifest: use another copy of the backup directory", page.map_or("the file".into(), |page| format!("page {page}")))]
    FileMissing { key: KeyName, page: Option<u32> },
    #[error(
        "the backup needs another recovery key: some of its keys can be decrypted only with the former recovery key \
         {needed}: keep that key, and run `tallyd --restore` with a grant made with it; if it is lost, follow the \
         instructions from `tally recovery status`"
    )]
    FormerKey { needed: Digest },
    #[error("the cryptographic library has failed")]
    Library,
}

impl RecoveryError {
    /// A stable error code for scripts.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NotText(_) => "NOT_TEXT",
            Self::TooLarge { .. } => "OVERSIZED",
            Self::NotAKey
            | Self::PrivateInPublic
            | Self::LockDamaged
            | Self::KeyFileMissing { .. }
            | Self::NotSplit => "RECOVERY_KEY",
            Self::BadSplit { .. } => "BAD_SPLIT",
            Self::NotARecoveryShare | Self::RecoveryShareLength { .. } | Self::RecoveryShareMistyped { .. } => {
                "PART_MISTYPED"
            }
            Self::RecoveryShareOfOtherKey { .. } => "PARTS_MIXED",
            Self::RecoveryShareForged { .. } => "PART_FORGED",
            Self::DuplicateRecoveryShare { .. } => "PART_TWICE",
            Self::TooFewRecoveryShares { .. } => "TOO_FEW_PARTS",
            Self::NotABackup | Self::Damaged { .. } | Self::DecryptionFailed => "BACKUP_DAMAGED",
            Self::Version { .. } => "BACKUP_VERSION",
            Self::OtherKey { .. } | Self::FormerKey { .. } => "OTHER_RECOVERY_KEY",
            Self::Hsm { .. } => "HSM",
            Self::NotGranted => "NOT_GRANTED",
            Self::WrongShare { .. } => "WRONG_SHARE",
            Self::OlderEpoch { .. } => "OLDER_EPOCH",
            Self::TooFewShares { .. } => "TOO_FEW_SHARES",
            Self::ForgedManifest | Self::NoManifest { .. } => "BACKUP_UNSIGNED",
            Self::FileMissing { .. } => "BACKUP_INCOMPLETE",
            Self::Library => "BUG",
        }
    }
}

impl From<aws_lc_rs::error::Unspecified> for RecoveryError {
    fn from(_: aws_lc_rs::error::Unspecified) -> Self {
        Self::Library
    }
}

/// Decodes a text file of at most `most` bytes, in whichever encoding an editor saved it.
pub(crate) fn text(bytes: &[u8], most: usize) -> Result<std::borrow::Cow<'_, str>, RecoveryError> {
    if bytes.len() > most {
        return Err(RecoveryError::TooLarge { most });
    }
    Ok(tally_domain::text::read(bytes)?)
}

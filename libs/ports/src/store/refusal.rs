//! Maps store errors to the errors that callers receive. The store's error text is omitted, because it is meant for the
//! operator's log.

use crate::store::tokens::{TokenConflict, VaultConflict};
use crate::store::{Conflict, StoreError};
use tally_domain::{ExactReason, Reason, Refusal};

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Conflict(conflict) => conflict.into(),
            StoreError::Vault(conflict) => conflict.into(),
            StoreError::Damaged { .. } => Reason::Tampered.into(),
            StoreError::Unavailable { .. } | StoreError::Dropped { .. } => Reason::Storage.into(),
        }
    }
}

impl From<Conflict> for Refusal {
    fn from(conflict: Conflict) -> Self {
        match conflict {
            Conflict::RequestDigest => Reason::RequestIdConflict.into(),
            Conflict::Tombstoned(tombstone) => tombstone.refusal(),
            // Marked like a tombstone's answer, so that it is not logged as a denial.
            Conflict::Forgotten => Self::from(ExactReason::REQUEST_FORGOTTEN).with("archived", "true"),
            Conflict::KeyExists => Reason::KeyExists.into(),
            Conflict::Retired => Reason::KeyRetired.into(),
            Conflict::NotRetired => Reason::KeyNotRetired.into(),
            Conflict::StaleEpoch => Reason::StaleEpoch.into(),
            Conflict::EpochTaken => Reason::KeyChanging.into(),
            Conflict::Rejected(approver) => Self::rejected_by(&approver),
            Conflict::Cancelled => Reason::Cancelled.into(),
            Conflict::Syncing => Reason::Learning.into(),
            // The bundle changed between the decision and the write. A retry is decided under the new bundle.
            Conflict::OtherBundle => Reason::BundleMismatch.into(),
            Conflict::BundleForked => Reason::BundleForked.into(),
            Conflict::BundleVetoed => Reason::BundleVetoed.into(),
            Conflict::Frozen(name, scope) => Self::frozen(&name, &scope),
            // The request, KEK version or reservation changed between the decision and the write. A retry sees the new
            // state.
            Conflict::Voted
            | Conflict::Spent
            | Conflict::Released
            | Conflict::Abandoned
            | Conflict::Completed
            | Conflict::KekState
            | Conflict::Reservation { .. } => Reason::Contention.into(),
            Conflict::NoRequest | Conflict::NotVoted | Conflict::NoKey | Conflict::Backwards | Conflict::KekVersion => {
                Reason::Bug.into()
            }
        }
    }
}

impl From<VaultConflict> for Refusal {
    fn from(conflict: VaultConflict) -> Self {
        match conflict {
            VaultConflict::DomainExists => Reason::KeyExists.into(),
            VaultConflict::NoDomain => Reason::DomainNotFound.into(),
            VaultConflict::Deleted => Reason::DomainDeleted.into(),
            VaultConflict::Suspended => Reason::DomainSuspended.into(),
            VaultConflict::Token(conflict) => conflict.into(),
            VaultConflict::Tokens(all) => all.into_iter().next().map_or(Reason::Bug.into(), |(_, first)| first.into()),
            VaultConflict::Key => Reason::VersionState.into(),
            VaultConflict::Needed { tokens } => Self::new(Reason::VersionNeeded).with("dependents", tokens.to_string()),
            VaultConflict::Rotating | VaultConflict::Cursor => Reason::RotationState.into(),
            VaultConflict::Import => Reason::ImportState.into(),
            VaultConflict::NotDeleted => Reason::Bug.into(),
        }
    }
}

impl From<TokenConflict> for Refusal {
    fn from(conflict: TokenConflict) -> Self {
        match conflict {
            // The keys or the card's token changed between the read and the write. A retry succeeds.
            TokenConflict::Fingerprint(_) | TokenConflict::Taken | TokenConflict::Keys | TokenConflict::Changed => {
                Reason::Contention.into()
            }
            TokenConflict::BucketFull => Reason::TokensExhausted.into(),
            TokenConflict::Spent => Reason::DataKeySpent.into(),
            TokenConflict::Unknown => Reason::TokenNotFound.into(),
            TokenConflict::Suspended => Reason::TokenSuspended.into(),
            TokenConflict::UsedUp => Reason::TokenUsedUp.into(),
            TokenConflict::Expired => Reason::TokenExpired.into(),
            TokenConflict::Shredded => Reason::TokenShredded.into(),
        }
    }
}

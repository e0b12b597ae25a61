//! The part of a bundle against which audit logs are checked.

use crate::attestations::UnjustifiedPermit;
use crate::bundle::{Bundle, Header, SignedBundle};
use crate::diff::changes_for_audit;
use crate::{BundleVerifyError, is_restrictive, was_restrictive_in_0_1};
use std::collections::BTreeSet;
use tally_domain::passkey::ApproverKey;
use tally_domain::roster::Roster;
use tally_domain::{ApproverName, ClientId, Digest, Edition, EditionRule, Intent, UnixMillis};

/// A bundle that can be compared with its successor. It cannot decide requests, because its lists may not be indexed.
pub struct AuditBundle(Bundle);

impl From<Bundle> for AuditBundle {
    fn from(bundle: Bundle) -> Self {
        Self(bundle)
    }
}

impl AuditBundle {
    /// Loads a bundle, and verifies it as in [`crate::Trust::CertifiedSuccessorOf`]. Without `previous`, the caller
    /// must already trust it.
    ///
    /// # Errors
    /// [`BundleVerifyError`].
    pub fn load(signed: SignedBundle, previous: Option<&Self>) -> Result<Self, BundleVerifyError> {
        signed.load_for_audit(previous.map(|previous| &previous.0)).map(Self)
    }

    /// Loads a bundle that was verified before, only to convert it to [`AuditRules`]. Skips the lists if possible.
    ///
    /// # Errors
    /// [`BundleVerifyError`].
    pub fn load_for_rules(signed: SignedBundle) -> Result<Self, BundleVerifyError> {
        match signed.load_without_lists() {
            Ok(bundle) if !needs_lists(&bundle) => Ok(Self(bundle)),
            _ => Self::load(signed, None),
        }
    }

    pub fn digest(&self) -> Digest {
        self.0.digest()
    }

    pub fn header(&self) -> &Header {
        self.0.header()
    }

    pub fn edition(&self) -> Edition {
        self.0.edition()
    }

    pub fn roster(&self) -> &Roster {
        self.0.roster()
    }

    /// The digest that the bundle shares with its renewals, if its edition has special rules for them.
    pub fn renewal_digest(&self) -> Option<Digest> {
        crate::renewal::is_supported(&self.0).then(|| self.0.files_digest())
    }

    /// Whether the change is restrictive for some version that supports the predecessor's edition, and so may have
    /// written the log.
    pub fn is_restrictive_change_of(&self, predecessor: &Self) -> bool {
        let changes = changes_for_audit(&predecessor.0, &self.0);
        is_restrictive(&changes)
            || predecessor.0.edition().lacks(EditionRule::MoreTimeLockedChanges) && was_restrictive_in_0_1(&changes)
    }
}

/// A bundle's approvers, risk providers and rules. It cannot decide requests, because the lists, which take most of a
/// large bundle's memory, may have been dropped.
pub struct AuditRules(Bundle);

impl From<AuditBundle> for AuditRules {
    fn from(AuditBundle(mut bundle): AuditBundle) -> Self {
        bundle.payee_names.clear();
        bundle.naming_lists.clear();
        bundle.accounts = Default::default();
        if !needs_lists(&bundle) {
            bundle.lists.clear();
        }
        Self(bundle)
    }
}

/// Only the check of attestations evaluates rules, which may read the lists.
fn needs_lists(bundle: &Bundle) -> bool {
    !bundle.risk_providers.is_empty() && bundle.names_payee()
}

impl AuditRules {
    /// Whether the lists are still in memory.
    pub fn has_lists(&self) -> bool {
        !self.0.lists.is_empty()
    }

    /// See [`Bundle::digest`].
    pub fn digest(&self) -> Digest {
        self.0.digest()
    }

    /// See [`Bundle::edition`].
    pub fn edition(&self) -> Edition {
        self.0.edition()
    }

    /// See [`Bundle::approval_window_ms`].
    pub fn approval_window_ms(&self, rule: &str) -> Option<u64> {
        self.0.approval_window_ms(rule)
    }

    /// See [`Bundle::approver_keys`].
    pub fn approver_keys(&self, approver: &ApproverName) -> Option<Vec<ApproverKey>> {
        self.0.approver_keys(approver)
    }

    /// See [`Bundle::has_enough_approvals`].
    pub fn has_enough_approvals(&self, rule: &str, client: &ClientId, approvers: &BTreeSet<ApproverName>) -> bool {
        self.0.has_enough_approvals(rule, client, approvers)
    }

    /// See [`Bundle::audit_attestations`].
    ///
    /// # Errors
    /// [`UnjustifiedPermit`].
    pub fn attestations(&self, rule: &str, intent: &Intent, at: UnixMillis) -> Result<Vec<String>, UnjustifiedPermit> {
        self.0.audit_attestations(rule, intent, at)
    }
}

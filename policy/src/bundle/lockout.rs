//! Decides whether the admins could sign and propose a bundle's successor.
//!
//! Loading has already refused duplicate keys, admins without keys, passkeys under edition 1, and synced passkeys in
//! device-bound groups. An admin needs no view to sign, and a client needs no permit to propose.

use super::Bundle;
use crate::error::{BundleVerifyError, Lockout};
use std::collections::BTreeSet;
use tally_domain::EditionRule;
use tally_domain::passkey::{AssertionRules, Passkey};

impl Bundle {
    /// Checks that a bundle could follow this one. Tools do so under every edition.
    ///
    /// Without `previous`, altered passkeys go unnoticed. The bundle may then also lack admins or clients, as an
    /// unsigned directory or an unfinished first bundle does.
    ///
    /// # Errors
    /// [`BundleVerifyError::Lockout`].
    pub fn check_admins_can_sign(&self, previous: Option<&Self>) -> Result<(), BundleVerifyError> {
        self.check_with_consoles(previous, self.console_count()).map_err(BundleVerifyError::Lockout)
    }

    /// Whether the admins can change this bundle, but could not after the loss of one console or its node.
    pub fn admins_need_every_console(&self) -> bool {
        let is_enough = |consoles| self.check_with_consoles(Some(self), consoles).is_ok();
        is_enough(self.console_count()) && !is_enough(self.console_count().saturating_sub(1))
    }

    /// The check of nodes and auditors. The predecessor's edition counts too, so that lowering it is no way around.
    pub(super) fn check_admins_follow(&self, previous: &Self) -> Result<(), BundleVerifyError> {
        let is_enforced = [self, previous].iter().any(|bundle| bundle.edition().has(EditionRule::AdminsCanSign));
        if is_enforced { self.check_admins_can_sign(Some(previous)) } else { Ok(()) }
    }

    fn check_with_consoles(&self, previous: Option<&Self>, consoles: usize) -> Result<(), Lockout> {
        let Some(needed) = self.admins().needed() else {
            let had_admins = previous.is_some_and(|previous| previous.admins().needed().is_some());
            return if had_admins { Err(Lockout::NoAdmins) } else { Ok(()) };
        };

        let passkeys_can_sign = self.console().is_some_and(|console| consoles >= console.relying_party.consoles_needed);
        let with_key_file = self.admins().keys_by_name().into_iter().filter(|(_, keys)| !keys.is_empty());
        let mut signers: BTreeSet<&str> = with_key_file.map(|(name, _)| name).collect();
        if passkeys_can_sign {
            signers.extend(self.admins_with_passkey(previous));
        }
        let able = signers.len();
        if able < needed {
            return Err(match passkeys_can_sign {
                true => Lockout::AlteredPasskeys { able, needed },
                false => Lockout::TooFewConsoles { able, needed },
            });
        }

        let had_proposer = previous.is_some_and(|previous| previous.has_proposer(None, previous.console_count()));
        if had_proposer && !self.has_proposer(previous, consoles) {
            return Err(Lockout::NoProposer);
        }
        Ok(())
    }

    /// Any client that can connect may propose. So may an admin at one console, whatever `pages_needed` is.
    fn has_proposer(&self, previous: Option<&Self>, consoles: usize) -> bool {
        let has_client = self.roster().clients.iter().any(|client| !client.tls_spki_sha256.is_empty());
        has_client || (consoles > 0 && !self.admins_with_passkey(previous).is_empty())
    }

    /// The admins who have a passkey that the change from `previous` leaves usable.
    fn admins_with_passkey(&self, previous: Option<&Self>) -> BTreeSet<&str> {
        let earlier = previous.and_then(Self::console).map(|console| console.passkeys.as_slice()).unwrap_or_default();
        let is_usable = |passkey: &Passkey| {
            let before = earlier.iter().find(|before| before.passkey.key == passkey.key);
            before.is_none_or(|before| still_matches_device(&before.passkey, passkey))
        };

        let enrolled = self.console().into_iter().flat_map(|console| &console.passkeys);
        enrolled.filter(|one| one.admin && is_usable(&one.passkey)).map(|one| one.user.as_str()).collect()
    }

    /// The number of consoles whose signatures count, which are those of the roster's nodes.
    fn console_count(&self) -> usize {
        self.console().map_or(0, |console| console.relying_party.consoles.len())
    }
}

/// A device fixes a passkey's domain and ID, and reports whether it is synced. Editing the entry changes none of these.
fn still_matches_device(before: &Passkey, after: &Passkey) -> bool {
    let accepts_sync_flag = match after.rules {
        AssertionRules::AnyDevice => true,
        AssertionRules::DeviceBound => !before.synced,
        AssertionRules::EditionTwo => before.synced == after.synced,
    };
    accepts_sync_flag && before.id == after.id && before.relying_party.id == after.relying_party.id
}

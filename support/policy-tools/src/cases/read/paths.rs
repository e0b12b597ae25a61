//! Parses the derivation paths with which a policy test case describes the key's own addresses.

use super::Reader;
use tally_domain::{DerivationPath, EditionRule};
use tally_policy::{BundleError, Problem};
use toml::Spanned;

impl Reader<'_> {
    pub(super) fn path(&self, field: &'static str, given: &Spanned<String>) -> Result<DerivationPath, BundleError> {
        let given = self.if_supported(EditionRule::OwnAddresses, field, given)?;
        let want = "a path such as `m/0/7`, without hardened steps";
        self.source.value(given, "derivation path", want, |text| DerivationPath::parse(text).ok())
    }

    /// The paying path, which is `m` by default, as in a request. Older editions do not know it.
    pub(super) fn paying_path(&self, given: Option<&Spanned<String>>) -> Result<Option<DerivationPath>, BundleError> {
        match given {
            Some(path) => self.path("from_path", path).map(Some),
            None => Ok(self.bundle.edition().has(EditionRule::OwnAddresses).then(DerivationPath::default)),
        }
    }

    /// A payee's address and path. A case has no key to derive an address from, so one with a path may leave the
    /// address empty. An error about a missing payee points at `place`.
    pub(super) fn payee(
        &self,
        place: &Spanned<String>,
        to: Option<&Spanned<String>>,
        to_path: Option<&Spanned<String>>,
    ) -> Result<(String, Option<DerivationPath>), BundleError> {
        if to.is_none() && to_path.is_none() {
            let given = place.get_ref().clone();
            let want = "it needs `to`, or `to_path` for the key's own address";
            return Err(self.source.error(place, Problem::Value { what: "payment", given, want }));
        }
        Ok((self.optional_address(to)?, to_path.map(|path| self.path("to_path", path)).transpose()?))
    }

    /// Refuses a setting that describes a fact of edition 3 in an older bundle.
    pub(super) fn if_supported<'g, T>(
        &self,
        rule: EditionRule,
        field: &'static str,
        given: &'g Spanned<T>,
    ) -> Result<&'g Spanned<T>, BundleError> {
        if self.bundle.edition().lacks(rule) {
            return Err(self.source.error(given, Problem::SettingNeedsEditionThree { field }));
        }
        Ok(given)
    }
}

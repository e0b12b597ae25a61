//! Parses policy test cases that import a key, or that refresh, repair or reshare a threshold key.

use super::{BundleError, KeyToml, NAME_FORM, Problem, Reader};
use std::collections::BTreeSet;
use tally_domain::key::change::{ChangeFacts, Holders, ShareChange, ShareChangeParams};
use tally_domain::key::end::{KeyFacts, KeyShape};
use tally_domain::{Action, Epoch, ExactHsmKeySpec, KeySpec, NodeName, Purpose, Scheme, Threshold};
use toml::Spanned;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SharesToml {
    t: Spanned<u32>,
    nodes: Vec<Spanned<String>>,
    #[serde(default)]
    repaired: Vec<Spanned<String>>,
}

impl Reader<'_> {
    pub(super) fn imported_key(&self, row: &KeyToml) -> Result<KeySpec, BundleError> {
        let KeyShape::Threshold(spec) = self.key_shape(row)? else {
            let problem =
                Problem::Value { what: "backing of an imported key", given: "hsm".into(), want: "`threshold`" };
            return Err(self.source.error(&row.backing, problem));
        };
        Ok(spec)
    }

    pub(super) fn imported_hsm_key(&self, row: &KeyToml) -> Result<ExactHsmKeySpec, BundleError> {
        let KeyShape::Hsm(spec) = self.key_shape(row)? else {
            let problem =
                Problem::Value { what: "backing of an imported key", given: "threshold".into(), want: "`hsm`" };
            return Err(self.source.error(&row.backing, problem));
        };
        Ok(spec)
    }

    pub(super) fn shares(&self, action: Action, row: &SharesToml) -> Result<ChangeFacts, BundleError> {
        let names = |given: &[Spanned<String>]| -> Result<BTreeSet<_>, _> {
            given
                .iter()
                .map(|name| self.source.value(name, "node name", NAME_FORM, |s| NodeName::parse(s).ok()))
                .collect()
        };
        let t = *row.t.get_ref();
        let nodes = names(&row.nodes)?;
        let threshold = Threshold::new(t, u32::try_from(nodes.len()).unwrap_or(u32::MAX)).map_err(|_| {
            let given = format!("{t} of {}", nodes.len());
            self.source.error(
                &row.t,
                Problem::Value {
                    what: "threshold",
                    given,
                    want: "t of n with 2t > n, so that signing needs a majority",
                },
            )
        })?;
        let after = Holders { threshold, nodes: nodes.iter().cloned().collect() };
        let change = match action {
            Action::RepairKey => ShareChange::Repair(names(&row.repaired)?),
            Action::ReshareKey => ShareChange::Reshare { t, nodes },
            _ => ShareChange::Refresh,
        };
        // Rules do not see the key's current state, so placeholder values suffice.
        let shape = KeyShape::Threshold(KeySpec { scheme: Scheme::Ed25519, purpose: Purpose::Message, threshold });
        let key = KeyFacts { shape, public_key: Vec::new(), evm_address: None };
        Ok(ChangeFacts { params: ShareChangeParams { from: Epoch(1), change }, key, before: after.clone(), after })
    }
}

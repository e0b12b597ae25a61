//! Reads the test cases that create or change a KEK or a token domain, or that lift freezes.

use super::{CaseToml, Reader};
use crate::cases::CaseAction;
use tally_domain::token::{DOMAIN_CHANGES, DomainFacts, MODES};
use tally_domain::{KekChange, KekNumber, KeyName, Scope};
use tally_policy::internals::NAME_FORM;
use tally_policy::{BundleError, Problem};
use toml::Spanned;

const SECONDS_PER_HOUR: u32 = 3_600;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewKekToml {}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KekChangeToml {
    change: Spanned<String>,
    version: Option<std::num::NonZeroU32>,
    delay_hours: Option<u16>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DomainToml {
    change: Spanned<String>,
    key: Option<Spanned<String>>,
    mode: Spanned<String>,
    format: String,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UnfreezeToml {
    scope: Spanned<String>,
}

impl Reader<'_> {
    pub(super) fn administrative_actions(&self, row: &CaseToml) -> Result<Vec<CaseAction>, BundleError> {
        let mut actions = Vec::new();
        if row.create_kek.is_some() {
            // Rules do not see a KEK's home node.
            actions.extend(self.bundle.roster().nodes.first().map(|node| CaseAction::CreateKek(node.name.clone())));
        }
        if let Some(change) = &row.change_kek {
            actions.push(CaseAction::ChangeKek(self.kek_change(change)?));
        }
        if let Some(domain) = &row.manage_domain {
            actions.push(CaseAction::ManageDomain(self.domain_facts(domain)?, domain.format.clone()));
        }
        if let Some(UnfreezeToml { scope }) = &row.unfreeze {
            let key = self.source.value(&row.key, "key name", NAME_FORM, |s| KeyName::parse(s).ok())?;
            let read = |name: &str| [Scope::All, Scope::Key(key)].into_iter().find(|scope| scope.as_str() == name);
            actions.push(CaseAction::Unfreeze(self.source.value(scope, "scope", "`key` or `all`", read)?));
        }
        Ok(actions)
    }

    fn kek_change(&self, row: &KekChangeToml) -> Result<KekChange, BundleError> {
        let want = "`rotate` alone, `disable`, `enable`, `cancel` or `replicate` with a `version`, or `destroy` with a \
             `version` and `delay_hours`";
        let version = row.version.map(|version| KekNumber(version.get()));
        self.source.value(&row.change, "KEK change", want, |change| match (change, version, row.delay_hours) {
            ("rotate", None, None) => Some(KekChange::Rotate),
            ("disable", Some(version), None) => Some(KekChange::Disable(version)),
            ("enable", Some(version), None) => Some(KekChange::Enable(version)),
            ("cancel", Some(version), None) => Some(KekChange::Cancel(version)),
            ("replicate", Some(version), None) => Some(KekChange::Replicate(version)),
            ("destroy", Some(version), Some(hours)) => {
                Some(KekChange::Destroy(version, u32::from(hours) * SECONDS_PER_HOUR))
            }
            _ => None,
        })
    }

    fn domain_facts(&self, row: &DomainToml) -> Result<DomainFacts<'static>, BundleError> {
        let one_of = |given: &Spanned<String>, what, want, all: &[&'static str]| {
            self.source.value(given, what, want, |text| all.iter().copied().find(|known| *known == text))
        };
        let changes = "`create`, `rotate`, `shred`, `pause`, `continue`, `retire`, `suspend`, `resume` or `delete`";
        let change = one_of(&row.change, "token domain change", changes, DOMAIN_CHANGES)?;
        let key = match (&row.key, matches!(change, "rotate" | "pause" | "continue" | "retire")) {
            (Some(key), true) => {
                one_of(key, "token domain key", "`kek`, `data` or `index`", &["kek", "data", "index"])?
            }
            (None, false) => "",
            _ => {
                let want = "a `key` with `rotate`, `pause`, `continue` and `retire`, and with no other change";
                let problem = Problem::Value { what: "token domain change", given: change.into(), want };
                return Err(self.source.error(&row.change, problem));
            }
        };
        let mode = one_of(&row.mode, "token domain mode", "`strict`, `hybrid` or `one-way`", MODES)?;
        Ok(DomainFacts { change, key, mode, format: "" })
    }
}

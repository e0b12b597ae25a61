//! Checks that the names in rules are defined in the bundle. Cedar treats a misspelt list as empty, and a misspelt
//! string simply never matches, so a `forbid` with such a typo would silently forbid nothing.

use super::contradictions::contradictions;
use crate::bundle::vocabulary::VALUE;
use crate::bundle::{
    ACCOUNT_FORM, Assets, Contracts, Groups, KeyNames, Lists, NAME_FORM, Recipients, RiskProviders, Routes, Warnings,
    actions, address_in, address_problem, has_bad_checksum, iban, valid_name,
};
use crate::error::Problem;
use serde_json::Value;
use std::collections::BTreeSet;
use tally_domain::roster::Roster;
use tally_domain::{Account, Edition, EditionRule, phrase};

/// The parts of a bundle that rules can refer to.
pub(crate) struct Definitions<'a> {
    pub(crate) roster: &'a Roster,
    pub(crate) groups: &'a BTreeSet<String>,
    pub(crate) lists: &'a Lists,
    pub(crate) assets: &'a Assets,
    pub(crate) contracts: &'a Contracts,
    pub(crate) risk_providers: &'a RiskProviders,
    pub(crate) has_prices: bool,
    pub(crate) routes: &'a Routes,
    pub(crate) recipients: &'a Recipients,
    /// The approvers and their groups, which are distinct from client groups.
    pub(crate) approvers: &'a Groups,
    /// Keys that are named anywhere. They need not exist.
    pub(crate) keys: KeyNames,
    pub(crate) warnings: &'a Warnings,
}

/// An error or warning about a rule, with the literal that locates it in the file.
pub(super) struct Finding {
    /// The literal as written in the rule, without quotes.
    pub(super) literal: String,
    pub(super) problem: Problem,
    /// The first edition in which this is an error. `None` if it is only a warning.
    pub(super) error_since: Option<Edition>,
}

/// Returns all problems in a rule, given as Cedar JSON.
pub(super) fn findings(rule: &Value, definitions: &Definitions<'_>) -> Vec<Finding> {
    let mut found = contradictions(rule);
    collect(rule, definitions, &mut found);
    found.extend(super::set_comparisons::findings(rule));
    found.extend(super::risk_providers::findings(rule, definitions.risk_providers));
    if definitions.has_prices && super::risk_providers::detects(rule, VALUE) {
        found.push(Finding::new("", Problem::ValuePresenceTest, EditionRule::Prices.since()));
    }
    found
}

fn collect(rule: &Value, definitions: &Definitions<'_>, found: &mut Vec<Finding>) {
    match rule {
        Value::Object(fields) => {
            found.extend(as_entity(fields).and_then(|(kind, id)| definitions.check_entity(kind, id)));
            fields
                .iter()
                .for_each(|(operator, operands)| found.extend(definitions.check_comparison(operator, operands)));
            fields.values().for_each(|value| collect(value, definitions, found));
        }
        Value::Array(items) => items.iter().for_each(|value| collect(value, definitions, found)),
        _ => {}
    }
}

/// The ids of all entities of that type.
pub(super) fn entity_ids<'a>(kind: &str, rule: &'a Value) -> Vec<&'a str> {
    match rule {
        Value::Object(fields) => {
            let direct = as_entity(fields).filter(|(entity_type, _)| *entity_type == kind).map(|(_, id)| id);
            direct.into_iter().chain(fields.values().flat_map(|value| entity_ids(kind, value))).collect()
        }
        Value::Array(items) => items.iter().flat_map(|value| entity_ids(kind, value)).collect(),
        _ => Vec::new(),
    }
}

/// An entity's type and id.
fn as_entity(fields: &serde_json::Map<String, Value>) -> Option<(&str, &str)> {
    Some((fields.get("type")?.as_str()?, fields.get("id")?.as_str()?))
}

impl Definitions<'_> {
    /// Checks an entity literal such as `List::"vendors"`. Keys need not exist yet, and schema validation has already
    /// checked that actions exist.
    fn check_entity(&self, kind: &str, id: &str) -> Option<Finding> {
        let (exists, what, hint) = match kind {
            "List" => (self.lists.contains_key(id), "list", "lists are the files lists/*.txt of the bundle"),
            "Group" => (
                self.groups.contains(id),
                "group",
                "client groups are defined in roster.toml, on a client or in the top-level `groups`",
            ),
            "Client" => {
                let exists = self.roster.clients.iter().any(|c| c.id.as_str() == id);
                (exists, "client", "clients are defined in roster.toml")
            }
            "Address" => {
                return address(self.warnings.edition(), id).map(|problem| Finding::new(id, problem, Edition::One));
            }
            "Account" => return account(id),
            // Older nodes cannot load such a rule. Requiring the action's edition stops the bundle from locking them
            // out.
            "Action" => {
                actions::built_in(id).filter(|action| self.warnings.edition() < action.since)?;
                let problem = match id {
                    "retire_key" | "destroy_key" | "refresh_key" | "repair_key" | "reshare_key" => {
                        Problem::NeedsEditionTwo {
                            what: "a rule for `retire_key`, `destroy_key` or new shares (refresh, repair, reshare)",
                        }
                    }
                    actions::SIGN_BIP137 | actions::PROVE_RESERVES | actions::SIGN_TRIAL => {
                        Problem::NeedsEditionThree {
                            what: "a rule for `sign_bip137`, `prove_reserves` or `sign_trial`",
                        }
                    }
                    actions::CONSOLIDATE | actions::FUND_DEPOSIT | actions::DELEGATE_RESOURCE => {
                        Problem::NeedsEditionThree {
                            what: "a rule for `consolidate`, `fund_deposit` or `delegate_resource`",
                        }
                    }
                    actions::SIGN_JWT => Problem::NeedsEditionThree { what: "a rule for `sign_jwt`" },
                    "import_key" | actions::FORWARD | actions::EXPORT | actions::UPDATE_CARD => {
                        Problem::NeedsEditionThree {
                            what: "a rule for `import_key`, `forward`, `export` or `update_card`",
                        }
                    }
                    _ => Problem::NeedsEditionFour { what: "a rule for this action" },
                };
                return Some(Finding::new(id, problem, Edition::One));
            }
            "Key" => return self.check_key_name(id),
            "Domain" if valid_name(id).is_none() => {
                let problem = Problem::Value { what: "token domain name", given: id.into(), want: NAME_FORM };
                return Some(Finding::new(id, problem, EditionRule::MistakesAreErrors.since()));
            }
            _ => return None,
        };
        let problem = || Problem::UnknownName { what, name: id.into(), known: hint };
        (!exists).then(|| Finding::new(id, problem(), Edition::One))
    }

    fn check_key_name(&self, id: &str) -> Option<Finding> {
        let is_wildcard = id == "*";
        if !is_wildcard && valid_name(id).is_none() {
            let problem = Problem::Value { what: "key name", given: id.into(), want: NAME_FORM };
            return Some(Finding::new(id, problem, EditionRule::MistakesAreErrors.since()));
        }
        let Some(other) = self.keys.case_variant(id) else {
            return self.keys.likely_typo(id).map(|problem| Finding::warning(id, problem));
        };
        let problem = Problem::KeyCaseConflict { given: id.into(), other: other.into() };
        Some(Finding::new(id, problem, EditionRule::MistakesAreErrors.since()))
    }
}

impl Finding {
    pub(super) fn new(literal: &str, problem: Problem, error_since: Edition) -> Self {
        Self { literal: literal.into(), problem, error_since: Some(error_since) }
    }

    pub(super) fn warning(literal: &str, problem: Problem) -> Self {
        Self { literal: literal.into(), problem, error_since: None }
    }
}

/// Validates an address. An empty one is valid, because facts use it when no party is named.
fn address(edition: Edition, id: &str) -> Option<Problem> {
    match address_in(edition, id) {
        _ if id.is_empty() => None,
        Some(address) if address == id => None,
        Some(_) if has_bad_checksum(id) => Some(Problem::Checksum { given: id.into() }),
        Some(canonical) => Some(Problem::NonCanonical {
            what: phrase!("literal.address", "address"),
            given: id.into(),
            written: canonical,
        }),
        None if edition.lacks(EditionRule::BitcoinAndSolana) || id.starts_with("0x") => {
            Some(address_problem(edition, "lower-case address", id))
        }
        None => Some(address_problem(edition, "address", id)),
    }
}

fn account(id: &str) -> Option<Finding> {
    let spelling = |canonical: Account| Problem::NonCanonical {
        what: phrase!("literal.account", "account"),
        given: id.into(),
        written: canonical.to_string(),
    };
    match (Account::parse(id), iban(id)) {
        (Some(account), _) if account.as_str() == id => None,
        (Some(account), _) => Some(Finding::new(id, spelling(account), EditionRule::MistakesAreErrors.since())),
        (None, Some(account)) => Some(Finding::new(id, spelling(account), Edition::One)),
        (None, None) => {
            let problem = Problem::Value { what: "bank account", given: id.into(), want: ACCOUNT_FORM };
            Some(Finding::new(id, problem, Edition::One))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `check_entity` names edition 4 for each action that it does not list.
    #[test]
    fn no_action_needs_a_later_edition_than_its_message_names() {
        let named = Edition::Four;
        assert_eq!(actions::names(|action| action.since > named).next(), None);
    }
}

//! Warns of permits that the limits or `wallets.toml` do not cover as their author probably expects.
//!
//! The checks are heuristics. They take the keys and the values that a rule mentions as the only ones that it permits.

use serde_json::Value;
use tally_domain::facts::BatchKind;
use tally_domain::{EditionRule, ExactNetwork, Text, coded, phrase};
use tally_policy::internals::{
    CALLS, CONSOLIDATE, Cap, FEE, FUND_DEPOSIT, Limit, POLICY, WARNINGS_MAX, file_text, is_call, path, reads_field,
    rule_spans, sides,
};
use tally_policy::{Bundle, BundleError, CoverageGap, Effect, Files, Problem, Rule};

/// The functions that a `[[batch]]` entry decodes.
const BATCH_FUNCTIONS: [&str; 6] =
    ["disperseEther", "disperseToken", "disperseTokenSimple", "execTransaction", "execute", "executeBatch"];

/// Returns [`Bundle::warnings`], with those about keys in routes and uncovered permits. Each names its place.
pub fn source_warnings(bundle: &Bundle, files: &Files) -> Vec<BundleError> {
    let text = file_text(files, POLICY).unwrap_or_default();
    let permits = bundle.full_rules().iter().enumerate().filter(|(_, rule)| rule.effect == Effect::Permit);
    let gaps: Vec<_> = permits.flat_map(|(at, rule)| gaps(bundle, rule).map(move |gap| (at, rule, gap))).collect();
    let spans = if gaps.is_empty() { Vec::new() } else { rule_spans(text) };
    let warning = |(at, rule, gap): (usize, &Rule, CoverageGap)| {
        let problem = Problem::Uncovered { rule: rule.id.clone(), gap: Box::new(gap) };
        BundleError::at(POLICY, text, spans.get(at).map_or(0, |span| span.start), problem)
    };
    let keys = super::key_literals::warnings(bundle);
    keys.chain(bundle.warnings().iter().cloned()).chain(gaps.into_iter().map(warning)).take(WARNINGS_MAX).collect()
}

/// Returns the first gap for each of a permit's actions.
fn gaps<'a>(bundle: &'a Bundle, rule: &'a Rule) -> impl Iterator<Item = CoverageGap> + 'a {
    rule.actions().into_iter().filter_map(move |action| {
        let check: fn(&Permit<'_>) -> Option<CoverageGap> = match action {
            FUND_DEPOSIT => |permit| permit.unlimited_funding(),
            "sign_allowance" => |permit| permit.uncounted_allowances(),
            CONSOLIDATE => |permit| permit.incomplete_consolidation(),
            "sign" if bundle.wallets().keys().next().is_some() => |permit| permit.outdated_sweep(),
            "sign_typed_data" | "sign_opaque" | CALLS => |permit| permit.uncounted_batches(),
            _ if is_call(action) => |permit| permit.uncounted_batches(),
            _ => return None,
        };
        let named = named_keys(rule);
        let keys: Vec<_> = if named.is_empty() { vec![None] } else { named.into_iter().map(Some).collect() };
        keys.into_iter().find_map(|key| check(&Permit { bundle, rule, action, key }))
    })
}

/// A permit, for one of its actions and one of its keys.
struct Permit<'a> {
    bundle: &'a Bundle,
    rule: &'a Rule,
    action: &'a str,
    /// `None` if the rule is for every key.
    key: Option<&'a str>,
}

impl<'a> Permit<'a> {
    /// The amount limits that may apply to the key, and that name one of these actions. `None` stands for no action.
    fn limits(&self, actions: &[Option<&str>]) -> Vec<&'a Limit> {
        let is_relevant = |limit: &&Limit| {
            matches!(limit.cap, Cap::Amount { .. })
                && (!limit.scope.unless_approval_asked || self.rule.approvals.is_empty())
                && limit.scope.domain.is_none()
                && limit.scope.key.as_deref().zip(self.key).is_none_or(|(limited, key)| limited == key)
                && actions.contains(&limit.scope.action.as_deref())
        };
        self.bundle.limits().iter().filter(is_relevant).collect()
    }

    /// The assets for which an amount limit has a budget.
    fn assets_of(&self, limit: &'a Limit) -> Vec<&'a str> {
        let priced = self.bundle.prices().into_iter().flat_map(|prices| prices.iter().map(|(symbol, _)| symbol));
        limit.scope.asset.as_deref().map_or_else(|| priced.collect(), |asset| vec![asset])
    }

    fn uncounted_batches(&self) -> Option<CoverageGap> {
        let counted_as = if is_call(self.action) { CALLS } else { self.action };
        // Any other amount limit denies content whose amount is unknown, if it applies wherever this one does.
        let denying = self.limits(&[None, Some(counted_as)]);
        let is_passed = |limit: &&Limit| {
            let key = self.key.or(limit.scope.key.as_deref());
            self.assets_of(limit).iter().any(|asset| self.bundle.assets.is_on_evm(asset))
                && key.and_then(|key| self.bundle.networks().get(key)).is_none_or(|network| is_evm(&network.chain))
                && !denying.iter().any(|other| other.scope.key.as_deref().is_none_or(|other| Some(other) == key))
        };
        let limit = self.limits(&[Some("sign")]).into_iter().find(is_passed)?.id.clone();
        let remedy = match self.action {
            _ if !self.may_permit_batches() => return None,
            _ if self.bundle.edition().lacks(EditionRule::BatchPayouts) => {
                phrase!(
                    "gap.edition",
                    "write `edition = 3` in bundle.toml, list the batch contracts under [[batch]] in contracts.toml, \
                     and narrow or remove this rule"
                )
            }
            "sign_opaque" => {
                phrase!(
                    "gap.opaque",
                    "a batch that is not understood in full is opaque, so limit this rule to other chains or contracts"
                )
            }
            "sign_typed_data" => {
                phrase!(
                    "gap.account",
                    "list the Safe or the account under [[batch]] in contracts.toml, or make this rule require another \
                     `context.typed.primary`"
                )
            }
            _ => {
                phrase!("gap.contract", "list the contract under [[batch]] in contracts.toml, and remove this rule")
            }
        };
        Some(CoverageGap::Batches { limit, remedy })
    }

    fn may_permit_batches(&self) -> bool {
        let ast = &self.rule.ast;
        let batches = &self.bundle.contracts().batches;
        let decodes_batches = self.bundle.edition().has(EditionRule::BatchPayouts);
        let may_be = |record, field, test: &dyn Fn(&str) -> bool| {
            let values = compared_values(ast, record, field);
            values.is_empty() || values.into_iter().any(test)
        };
        match self.action {
            "sign_typed_data" => {
                may_be("typed", "primary", &|name| name == "SafeTx" || name.ends_with("UserOperation"))
                    && !batches.addresses().any(|(_, kind)| matches!(kind, BatchKind::Safe | BatchKind::Account))
            }
            "sign_opaque" => {
                // From edition 3, a rule for specific contracts is a choice, unless they are listed for batches.
                let is_batch_contract = |to: &str| {
                    if decodes_batches {
                        batches.addresses().any(|(address, _)| address == to)
                    } else {
                        to.starts_with("0x")
                    }
                };
                may_be("opaque", "chain", &is_evm)
                    && may_be("opaque", "to", &is_batch_contract)
                    && !reads_field(ast, "opaque", "instructions")
            }
            _ => self.bundle.contracts().functions_of(self.action).any(|(chain, address, function)| {
                let is_known = BATCH_FUNCTIONS.contains(&function.name.as_str());
                if decodes_batches {
                    is_known && batches.kind(chain, address).is_none()
                } else {
                    is_known || function.name == "multiSend" || function.args.iter().any(|(_, kind)| kind.is_set())
                }
            }),
        }
    }

    /// Looks for a token whose transfers are limited, and whose allowances the rule may permit without a limit.
    fn uncounted_allowances(&self) -> Option<CoverageGap> {
        let counting = self.limits(&[None, Some("sign_allowance")]);
        let assets = compared_values(&self.rule.ast, "allowance", "asset");
        let is_passed = |limit: &Limit, asset: &str| {
            let key = self.key.or(limit.scope.key.as_deref());
            let counts = |other: &&Limit| {
                bounds(other, asset) && other.scope.key.as_deref().is_none_or(|other| Some(other) == key)
            };
            self.bundle.assets.is_on_evm(asset)
                && !self.bundle.assets.is_native_coin(asset)
                && (assets.is_empty() || assets.contains(&asset))
                && !counting.iter().any(counts)
        };
        let mut limits = self.limits(&[Some("sign")]).into_iter();
        let limit = limits.find(|limit| self.assets_of(limit).iter().any(|asset| is_passed(limit, asset)))?;
        Some(CoverageGap::Allowances { limit: limit.id.clone() })
    }

    /// Checks the assets that the rule names. A rule for any asset needs a limit for each one whose payouts have one.
    fn unlimited_funding(&self) -> Option<CoverageGap> {
        let counting = self.limits(&[None, Some(FUND_DEPOSIT)]);
        let mut assets = compared_values(&self.rule.ast, "tx", "asset");
        if assets.is_empty() {
            assets.extend(self.limits(&[Some("sign")]).into_iter().flat_map(|limit| self.assets_of(limit)));
        }
        let is_counted = |asset: &&str| counting.iter().any(|limit| bounds(limit, asset));
        let asset = assets.into_iter().find(|asset| !is_counted(asset)).map(Text::from);
        let asset = asset.or(counting.is_empty().then_some(coded!("gap.any_asset", "any asset")));
        asset.map(|asset| CoverageGap::Funding { asset })
    }

    fn incomplete_consolidation(&self) -> Option<CoverageGap> {
        let wallets = self.bundle.wallets();
        let mut keys = wallets.keys().filter(|declared| self.key.is_none_or(|key| key == *declared));
        if !keys.any(|key| wallets.get(key).has_treasury()) {
            return Some(CoverageGap::NoTreasury);
        }
        self.limits(&[Some(FEE)]).is_empty().then_some(CoverageGap::Fees)
    }

    fn outdated_sweep(&self) -> Option<CoverageGap> {
        let key = self.key.filter(|key| self.bundle.wallets().get(key).has_treasury())?;
        let permits_sweeps = |rule: &Rule| {
            let keys = || named_keys(rule);
            rule.effect == Effect::Permit
                && rule.actions().contains(&CONSOLIDATE)
                && (keys().is_empty() || keys().contains(&key))
        };
        let is_outdated = compared_values(&self.rule.ast, "tx", "method").contains(&CONSOLIDATE)
            && !self.bundle.full_rules().iter().any(permits_sweeps);
        is_outdated.then(|| CoverageGap::SweepMethod { key: key.into() })
    }
}

/// Whether an amount limit counts or denies this asset. Only a limit in a currency can name none.
fn bounds(limit: &Limit, asset: &str) -> bool {
    limit.scope.asset.as_deref().is_none_or(|named| named == asset)
}

fn is_evm(chain: &str) -> bool {
    ExactNetwork::of_chain(chain).is_none()
}

/// The texts and entity IDs that a rule's `when` clauses require a field to equal, directly or as members of a set.
fn compared_values<'a>(rule: &'a Value, record: &str, field: &str) -> Vec<&'a str> {
    required_values(rule, &|side| path(side).is_some_and(|path| path == [record, field]))
}

/// The keys that a rule is for, by its scope or its conditions. Empty if it is for every key.
fn named_keys(rule: &Rule) -> Vec<&str> {
    let in_conditions = required_values(&rule.ast, &|side| side.get("Var").is_some_and(|name| name == "resource"));
    [rule.names_in("resource"), in_conditions].concat()
}

fn required_values<'a>(expression: &'a Value, is_field: &dyn Fn(&Value) -> bool) -> Vec<&'a str> {
    let text = |one: &'a Value| {
        let value = one.get("Value")?;
        value.as_str().or_else(|| value.get("__entity")?.get("id")?.as_str())
    };
    let in_member = |(operator, operands): (&String, &'a Value)| match (operator.as_str(), sides(operands)) {
        ("==" | "contains", Some((left, right))) if is_field(left) || is_field(right) => {
            let other = if is_field(left) { right } else { left };
            let set = other.get("Set").and_then(Value::as_array).map(Vec::as_slice);
            set.unwrap_or(std::slice::from_ref(other)).iter().filter_map(text).collect()
        }
        ("!" | "if-then-else", _) => Vec::new(),
        _ => required_values(operands, is_field),
    };
    match expression {
        Value::Object(members) if members.get("kind").is_some_and(|kind| kind == "unless") => Vec::new(),
        Value::Object(members) => members.iter().flat_map(in_member).collect(),
        Value::Array(items) => items.iter().flat_map(|item| required_values(item, is_field)).collect(),
        _ => Vec::new(),
    }
}

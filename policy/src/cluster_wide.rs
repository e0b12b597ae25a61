//! Finds permits that implicitly let a client freeze, unfreeze or veto on behalf of other tenants.

use crate::bundle::Bundle;
use crate::bundle::actions::{self, RuleAction};
use crate::bundle::rules::{Effect, Rule};
use cedar_policy::{ActionConstraint, Policy, ResourceConstraint};
use std::collections::BTreeSet;

impl Bundle {
    /// Returns the ID and action of each `permit` rule that implicitly affects all tenants. The result is empty unless
    /// the roster has several tenants. A rule is reported if it names no resource, not even `Key::"*"`, and does not
    /// read `context.freeze.scope`.
    pub fn cluster_wide_permits(&self) -> Vec<(&str, &'static str)> {
        let tenants: BTreeSet<_> = self.roster().clients.iter().map(|client| &client.tenant).collect();
        let permits = self.full_rules().iter().filter(|rule| tenants.len() > 1 && rule.effect == Effect::Permit);
        permits.flat_map(|rule| cluster_wide_actions(rule).map(|action| (rule.id.as_str(), action))).collect()
    }
}

fn cluster_wide_actions(rule: &Rule) -> impl Iterator<Item = &'static str> {
    let policy = Policy::from_json(None, rule.ast.clone()).ok();
    let any_resource = policy.as_ref().is_none_or(|policy| policy.resource_constraint() == ResourceConstraint::Any);
    let conditions = rule.ast.get("conditions").map(ToString::to_string).unwrap_or_default();
    let checks_scope = ["\"attr\":\"scope\"", "\"Var\":\"resource\""].iter().any(|part| conditions.contains(part));
    let named: Vec<String> = match policy.map(|policy| policy.action_constraint()) {
        Some(ActionConstraint::Eq(action)) => vec![action.id().unescaped().to_owned()],
        Some(ActionConstraint::In(actions)) => actions.iter().map(|a| a.id().unescaped().to_owned()).collect(),
        Some(ActionConstraint::Any) | None => Vec::new(),
    };
    actions::names(RuleAction::is_cluster_wide)
        .filter(move |action| any_resource && !checks_scope && named.iter().any(|name| name == action))
}

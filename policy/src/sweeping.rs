//! Finds permits that implicitly let a client freeze, unfreeze or veto on behalf of other tenants.

use crate::bundle::Bundle;
use crate::rules::{Effect, Rule};
use cedar_policy::{ActionConstraint, Policy, ResourceConstraint};
use std::collections::BTreeSet;

/// The actions that can affect the whole cluster.
const ABOUT_ALL: [&str; 3] = ["freeze", "unfreeze", "veto_policy"];

impl Bundle {
    /// Returns each such permit with its action, if the roster has more than one tenant. Such a permit names no
    /// resource, not even `Key::"*"`, and does not read `context.freeze.scope`.
    pub fn sweeping(&self) -> Vec<(&str, &'static str)> {
        let tenants: BTreeSet<_> = self.roster().clients.iter().map(|client| &client.tenant).collect();
        let permits = self.rules_in_full().iter().filter(|rule| tenants.len() > 1 && rule.effect == Effect::Permit);
        permits.flat_map(|rule| about_all(rule).map(|action| (rule.id.as_str(), action))).collect()
    }
}

fn about_all(rule: &Rule) -> impl Iterator<Item = &'static str> {
    let policy = Policy::from_json(None, rule.meaning.clone()).ok();
    let open = policy.as_ref().is_none_or(|policy| policy.resource_constraint() == ResourceConstraint::Any);
    let conditions = rule.meaning.get("conditions").map(ToString::to_string).unwrap_or_default();
    let says = ["\"attr\":\"scope\"", "\"Var\":\"resource\""].iter().any(|part| conditions.contains(part));
    let named: Vec<String> = match policy.map(|policy| policy.action_constraint()) {
        Some(ActionConstraint::Eq(action)) => vec![action.id().unescaped().to_owned()],
        Some(ActionConstraint::In(actions)) => actions.iter().map(|a| a.id().unescaped().to_owned()).collect(),
        Some(ActionConstraint::Any) | None => Vec::new(),
    };
    ABOUT_ALL.into_iter().filter(move |action| open && !says && named.iter().any(|name| name == action))
}

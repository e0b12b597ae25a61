//! Finds permits whose approval quorum some client can never reach, because its operators cannot approve and too few
//! other approvers remain.
//!
//! A client's *operators* are the approvers whose entry in `groups.toml` lists that client. For example, if `treasury`
//! has two members and one of them operates the client, its requests can never get `2 of treasury`.

use crate::approvals::Approvals;
use crate::bundle::rules::Rule;
use crate::bundle::{Bundle, Quorum};
use cedar_policy::{EntityUid, Policy, PrincipalConstraint};
use std::collections::BTreeSet;
use tally_domain::{ApproverName, ClientId};

/// A permit that a client can never use, whoever approves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsatisfiableQuorum {
    /// The permit.
    pub rule: String,
    pub client: ClientId,
    /// The approvals that the permit requires from one group.
    pub required: Quorum,
    /// The number still missing after every eligible approver has approved.
    pub missing: usize,
    /// The approvers who are ineligible only because they operate the client.
    pub operators: Vec<ApproverName>,
}

impl Bundle {
    /// Returns every combination of permit, client and group with too few eligible approvers. Only a rule's scope is
    /// considered, so a rule is reported even if its conditions exclude the client.
    pub fn unsatisfiable_quorums(&self) -> Vec<UnsatisfiableQuorum> {
        let with_approvals = self.full_rules().iter().filter(|rule| !rule.approvals.is_empty());
        with_approvals
            .flat_map(|rule| self.clients_in_scope(rule).flat_map(|client| self.unsatisfiable_for(rule, client)))
            .collect()
    }

    /// The quorums of one rule that this client can never reach.
    pub fn unsatisfiable_for(&self, rule: &Rule, client: &ClientId) -> Vec<UnsatisfiableQuorum> {
        let everyone: BTreeSet<_> = self.groups.approvers().map(|(name, _)| name.clone()).collect();
        let missing = Approvals::assumed(everyone, BTreeSet::new()).missing(self, client, &rule.approvals);
        let is_member = |name: &ApproverName| {
            let mut groups = rule.approvals.iter().filter_map(|required| self.groups.group(&required.group));
            groups.any(|members| members.contains(name))
        };
        let operators: Vec<_> =
            self.operators(client).into_iter().map(|(name, _)| name).filter(|name| is_member(name)).collect();
        let unmet = |missing: Quorum| {
            let required = rule.approvals.iter().find(|required| required.group == missing.group)?.clone();
            let rule = rule.id.clone();
            let client = client.clone();
            let operators = operators.clone();
            Some(UnsatisfiableQuorum { rule, client, required, missing: missing.needed, operators })
        };
        missing.into_iter().filter_map(unmet).collect()
    }

    /// Returns the clients in a rule's scope. If the scope cannot be read, returns all of them, because the result is
    /// only used for warnings.
    fn clients_in_scope(&self, rule: &Rule) -> impl Iterator<Item = &ClientId> {
        let policy = Policy::from_json(None, rule.ast.clone());
        let scope = policy.map_or(PrincipalConstraint::Any, |policy| policy.principal_constraint());
        let is_in =
            |client: &EntityUid, group: &EntityUid| client == group || self.entities.is_ancestor_of(group, client);
        let in_scope = move |id: &ClientId| {
            let client = self.vocabulary.client(id.as_str());
            match &scope {
                PrincipalConstraint::Any => true,
                PrincipalConstraint::Eq(only) => client == *only,
                PrincipalConstraint::In(group) => is_in(&client, group),
                PrincipalConstraint::Is(kind) => client.type_name() == kind,
                PrincipalConstraint::IsIn(kind, group) => client.type_name() == kind && is_in(&client, group),
            }
        };
        self.roster().clients.iter().map(|client| &client.id).filter(move |id| in_scope(id))
    }
}

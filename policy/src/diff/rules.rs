//! Compares the Cedar rules of two bundles by ID, and classifies each change as restrictive or permissive.

use super::protective_rights::ProtectiveRights;
use super::{Change, Direction, Step};
use crate::bundle::rules::{Effect, Rule};
use crate::bundle::{Bundle, POLICY, Quorum, format_duration};
use std::collections::BTreeSet;
use tally_domain::{ClientId, Edition, Text, coded};

use Direction::{Permissive, Restrictive};

pub(super) fn changes(old: &Bundle, new: &Bundle, edition: Edition, rights: &ProtectiveRights<'_>) -> Vec<Change> {
    let before = old.rules.list();
    let after = new.rules.list();
    let find = |rules: &'_ [Rule], id: &str| rules.iter().position(|r| r.id == id);
    let removed = before.iter().filter(|rule| find(after, &rule.id).is_none());
    let mut all: Vec<_> = removed.map(|rule| removal_change(rule, new, edition, rights)).collect();
    // A request that asks for approval needs a permit with approvals, and is then skipped by these limits.
    let skips_asked = old.limits.iter().any(|limit| limit.scope.unless_approval_asked);
    let opens_limit = |old: &Rule, new: &Rule| skips_asked && old.approvals.is_empty() && !new.approvals.is_empty();
    for rule in after {
        let previous = find(before, &rule.id).and_then(|index| before.get(index));
        all.extend(previous.and_then(|previous| approval_window(previous, rule)));
        let text = |rule: &Rule| Some(rule.text.clone());
        let (direction, description, revoked) = match (previous, rule.effect) {
            (Some(previous), _) if previous.ast != rule.ast => {
                let revoked = rights.affected_by(previous).into_iter().chain(rights.affected_by(rule)).collect();
                (Permissive, coded!("rule.changed", "the rule's effect, scope or conditions have changed"), revoked)
            }
            (Some(previous), _) if previous.approvals == rule.approvals => continue,
            (Some(previous), _) if opens_limit(previous, rule) => {
                let description = coded!(
                    "rule.opens_limit",
                    "the permit gets approvals, so requests that ask for them can pass limits with \
                     `unless_approval_asked`"
                );
                (Permissive, description, rights.affected_by(rule))
            }
            (Some(previous), _) => {
                let (direction, description) = approvals(&previous.approvals, &rule.approvals);
                (direction, description, rights.affected_by(rule))
            }
            (None, Effect::Permit) => (Permissive, coded!("rule.permit_added", "a permit is added"), BTreeSet::new()),
            (None, Effect::Forbid) => {
                (Restrictive, coded!("rule.forbid_added", "a forbid is added"), rights.affected_by(rule))
            }
        };
        let may_restrict = previous.is_some_and(|previous| previous.ast != rule.ast || opens_limit(previous, rule));
        let change =
            Change::new(direction, POLICY, &rule.id, description).made_by(Step::Rule).may_restrict(may_restrict);
        all.push(change.with_before_after(previous.and_then(text), text(rule)).revoking(revoked));
    }
    all
}

fn approval_window(old: &Rule, new: &Rule) -> Option<Change> {
    let before = old.approval_window_ms;
    let after = new.approval_window_ms;
    (before != after && !old.approvals.is_empty() && !new.approvals.is_empty()).then(|| {
        let direction = if after < before { Restrictive } else { Permissive };
        let description = coded!(
            "rule.window",
            "the approval window changes from {from} to {to}",
            from = format_duration(before),
            to = format_duration(after)
        );
        let change = Change::new(direction, POLICY, &new.id, description).made_by(Step::Rule);
        change.with_before_after(Some(old.text.clone()), Some(new.text.clone()))
    })
}

fn removal_change(rule: &Rule, new: &Bundle, edition: Edition, rights: &ProtectiveRights<'_>) -> Change {
    let removed_client = only_client(rule).filter(|client| new.roster().clients.iter().all(|c| c.id != *client));
    let (direction, description) = match (rule.effect, removed_client.clone()) {
        // No client remains whose requests the rule could have denied, by matching or by failing.
        (Effect::Forbid, Some(client)) => (
            Restrictive,
            coded!("rule.client_forbid_removed", "a forbid is removed with {client}, the only client it applied to"),
        ),
        (Effect::Permit, Some(client)) => (
            Restrictive,
            coded!("rule.client_permit_removed", "a permit is removed with {client}, the only client it applied to"),
        ),
        (Effect::Forbid, None) => (Permissive, coded!("rule.forbid_removed", "a forbid is removed")),
        (Effect::Permit, None) if rule.can_fail(edition) => (
            Permissive,
            coded!(
                "rule.fallible_removed",
                "a permit is removed whose evaluation could fail, and such a failure denies the request"
            ),
        ),
        (Effect::Permit, None) => (Restrictive, coded!("rule.permit_removed", "a permit is removed")),
    };
    let revoked = if rule.effect == Effect::Permit { rights.affected_by(rule) } else { BTreeSet::new() };
    Change::new(direction, POLICY, &rule.id, description)
        .with_before_after(Some(rule.text.clone()), None)
        .made_by(Step::Rule)
        .removed_with(removed_client)
        .revoking(revoked)
}

/// The one client that the rule's scope names.
pub(super) fn only_client(rule: &Rule) -> Option<ClientId> {
    let scope = rule.ast.get("principal")?;
    let entity = scope.get("entity").filter(|_| scope.get("op").is_some_and(|op| op == "=="))?;
    ClientId::parse(entity.get("id")?.as_str()?).ok()
}

/// The change is restrictive if every group that was required before must supply at least as many approvals. Additional
/// groups are allowed.
fn approvals(old: &[Quorum], new: &[Quorum]) -> (Direction, Text) {
    let raised = old
        .iter()
        .all(|previous| new.iter().any(|current| current.group == previous.group && current.needed >= previous.needed));
    let render = |quorums: &[Quorum]| match quorums {
        [] => coded!("rule.no_approvals", "none"),
        some => Text::list(some.iter().map(|Quorum { needed, group }| coded!("rule.quorum", "{needed} of {group}"))),
    };
    let direction = if raised { Restrictive } else { Permissive };
    (direction, coded!("rule.approvals", "approvals change from {from} to {to}", from = render(old), to = render(new)))
}

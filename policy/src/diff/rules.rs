//! Changes of rules.

use super::powers::Powers;
use super::reach::can_fail;
use super::{Change, Direction};
use crate::bundle::{Bundle, POLICY, Quorum};
use crate::rules::{Effect, Rule};
use std::collections::BTreeSet;
use tally_domain::ClientId;

use Direction::{Looser, Tighter};

pub(super) fn changes(old: &Bundle, new: &Bundle, powers: &Powers<'_>) -> Vec<Change> {
    let (before, after) = (old.rules.list(), new.rules.list());
    let find = |rules: &'_ [Rule], id: &str| rules.iter().position(|r| r.id == id);
    let gone = before.iter().filter(|rule| find(after, &rule.id).is_none());
    let mut all: Vec<_> = gone.map(|rule| deleted(rule, new, powers)).collect();
    for rule in after {
        let was = find(before, &rule.id).and_then(|at| before.get(at));
        let text = |rule: &Rule| Some(rule.text.clone());
        let (direction, words, taken) = match (was, rule.effect) {
            (Some(was), _) if was.meaning != rule.meaning => {
                let taken = powers.reached_by(was).into_iter().chain(powers.reached_by(rule)).collect();
                (Looser, "the rule's effect, scope or conditions have changed".into(), taken)
            }
            (Some(was), _) if was.approvals == rule.approvals => continue,
            (Some(was), _) => {
                let (direction, words) = approvals(&was.approvals, &rule.approvals);
                (direction, words, powers.reached_by(rule))
            }
            (None, Effect::Permit) => (Looser, "a permit is added".into(), BTreeSet::new()),
            (None, Effect::Forbid) => (Tighter, "a forbid is added".into(), powers.reached_by(rule)),
        };
        let change = Change::new(direction, POLICY, &rule.id, words);
        all.push(change.with(was.and_then(text), text(rule)).taking(taken));
    }
    all
}

fn deleted(rule: &Rule, new: &Bundle, powers: &Powers<'_>) -> Change {
    let only = only_client(rule).filter(|client| new.roster().clients.iter().all(|c| c.id != *client));
    let (direction, words) = match (rule.effect, only.clone()) {
        // No client remains whose requests the rule could have denied, by matching or by failing.
        (Effect::Forbid, Some(client)) => (Tighter, format!("a forbid is removed with {client}, the only client it applied to")),
        (Effect::Permit, Some(client)) => (Tighter, format!("a permit is removed with {client}, the only client it applied to")),
        (Effect::Forbid, None) => (Looser, "a forbid is removed".into()),
        (Effect::Permit, None) if can_fail(&rule.meaning) => {
            (Looser, "a permit is removed whose evaluation could fail, and such a failure denies the request".into())
        }
        (Effect::Permit, None) => (Tighter, "a permit is removed".into()),
    };
    let taken = if rule.effect == Effect::Permit { powers.reached_by(rule) } else { BTreeSet::new() };
    Change::new(direction, POLICY, &rule.id, words).with(Some(rule.text.clone()), None).gone_with(only).taking(taken)
}

/// The one client that the rule's scope names.
fn only_client(rule: &Rule) -> Option<ClientId> {
    let scope = rule.meaning.get("principal")?;
    let entity = scope.get("entity").filter(|_| scope.get("op").is_some_and(|op| op == "=="))?;
    ClientId::parse(entity.get("id")?.as_str()?).ok()
}

/// The change is restrictive if every group that was required before must supply at least as many approvals. Additional
/// groups are allowed.
fn approvals(old: &[Quorum], new: &[Quorum]) -> (Direction, String) {
    let raised = old.iter().all(|was| new.iter().any(|is| is.group == was.group && is.needed >= was.needed));
    let shown = |quorums: &[Quorum]| match quorums {
        [] => "none".to_owned(),
        some => some.iter().map(|q| format!("{} of {}", q.needed, q.group)).collect::<Vec<_>>().join(", "),
    };
    let direction = if raised { Tighter } else { Looser };
    (direction, format!("approvals change from {} to {}", shown(old), shown(new)))
}

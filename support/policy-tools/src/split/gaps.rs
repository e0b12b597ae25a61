//! Finds what stops working between the two bundles of a split draft: the first takes something away, and only the
//! second brings its replacement.

use super::{BundleSource, lists};
use crate::cases::Case;
use tally_domain::{Coded, Text, coded};
use tally_policy::internals::{CLIENT, ListEntry, POLICY, SetName, Step, difference, join_first};
use tally_policy::{Bundle, Change, Direction, Effect, Rule, changes};

/// Describes what does not work while `first` is active and `second` is time-locked.
pub fn interruptions(active: &Bundle, first: &Bundle, second: BundleSource<'_>) -> Vec<Text> {
    let mut all = payees(active, first, second.bundle);
    let mut later = changes(first, second.bundle);
    later.retain(|change| change.direction == Direction::Permissive);
    for change in changes(active, first) {
        let is_replacement = |other: &&Change| replaces(other, &change, active, second.bundle);
        let replacements: Vec<_> = later.iter().filter(is_replacement).map(Coded::text).collect();
        if !replacements.is_empty() {
            all.push(coded!(
                "split.waits",
                "{change}; but this waits: {later}",
                later = join_first(replacements.into_iter())
            ));
        }
    }
    let known = active.unsatisfiable_quorums();
    for quorum in first.unsatisfiable_quorums() {
        if !known.iter().any(|other| (&other.rule, &other.client) == (&quorum.rule, &quorum.client)) {
            all.push(coded!(
                "split.no_approvals",
                "requests of {client} cannot get the approvals for rule {rule}",
                client = quorum.client,
                rule = quorum.rule
            ));
        }
    }
    for case in Case::load_all(second.bundle, second.files).unwrap_or_default() {
        let between = case.run(first);
        let after = case.run(second.bundle);
        if between.verdict < after.verdict {
            all.push(coded!(
                "split.case",
                "test case {name:?} gives: {outcome}",
                name = between.name,
                outcome = between.actual
            ));
        }
    }
    all
}

fn payees(active: &Bundle, first: &Bundle, second: &Bundle) -> Vec<Text> {
    let shown = |bundle: &Bundle, entries: &[&ListEntry]| join_first(entries.iter().map(|e| bundle.describe_entry(e)));
    let blocked = difference(&lists::temporary_list(first.version()), first, second);
    let mut all = Vec::new();
    for list in second.lists().keys().filter(|list| !second.is_deny_list(list)) {
        let mut stopped = difference(list, active, first);
        let added = difference(list, second, first);
        stopped.extend(difference(list, first, second).into_iter().filter(|e| blocked.binary_search(e).is_ok()));
        if !added.is_empty() {
            let waiting = coded!(
                "split.not_yet",
                "rules that require list {list} do not permit {payees} yet",
                payees = shown(second, &added)
            );
            all.push(match stopped.as_slice() {
                [] => waiting,
                stopped => coded!(
                    "split.no_longer",
                    "{waiting}, and no longer permit {payees}",
                    payees = shown(active, stopped)
                ),
            });
        }
    }
    if !blocked.is_empty() {
        all.push(coded!(
            "split.blocked",
            "no rule can permit a transfer or an allowance to {payees}",
            payees = shown(active, &blocked)
        ));
    }
    all
}

/// Whether a `later` change gives back some of what the `earlier` one takes away.
fn replaces(later: &Change, earlier: &Change, active: &Bundle, second: &Bundle) -> bool {
    let is_in_same_file = later.file == earlier.file;
    match (&earlier.step, rule(active, earlier), rule(second, earlier)) {
        (Some(Step::AddEntries | Step::RemoveEntries), ..) | (Some(Step::Rule), None, None) => false,
        // A permit is replaced by another one for the same action.
        (_, Some(removed), None) => rule(second, later).is_some_and(|added| {
            added.effect == Effect::Permit && added.actions().iter().any(|action| removed.actions().contains(action))
        }),
        // A new forbid exempts a list or a group whose new members have to wait.
        (_, None, Some(forbid)) => match &later.step {
            Some(Step::AddEntries) => SetName::List(&later.item).is_mentioned_in(forbid),
            Some(Step::Add(CLIENT, _, groups)) => {
                groups.iter().any(|name| SetName::Group(name).is_mentioned_in(forbid))
            }
            _ => false,
        },
        // A client is replaced by another one.
        (Some(Step::Row(CLIENT)), ..) => {
            let has_client = |bundle: &Bundle| bundle.roster().clients.iter().any(|c| c.id.as_str() == later.item);
            is_in_same_file && has_client(second) && !has_client(active)
        }
        _ => is_in_same_file && later.item == earlier.item && !later.item.is_empty(),
    }
}

fn rule<'a>(bundle: &'a Bundle, change: &Change) -> Option<&'a Rule> {
    bundle.full_rules().iter().find(|rule| change.file == POLICY && rule.id == change.item)
}

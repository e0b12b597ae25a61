//! Lists the changes between two bundles, and classifies each as restrictive or permissive.
//!
//! Nodes run no solver, so the restrictive changes are a fixed list that they can check (S-2.3). They are adding a
//! forbid, deleting a permit, lowering a limit, raising an approval count, removing from an allow-list and adding to a
//! deny-list. Removing access is also restrictive: a client or one of its TLS keys or groups, an approver or admin or
//! one of their keys, a risk provider's key or model, and a console URL or view.
//!
//! Every other change is permissive. So is a change that may remove a client's right to freeze or veto ([`Taken`]).

mod clients;
mod console;
mod limits;
mod lists;
mod name_use;
mod nodes;
mod people;
mod powers;
mod reach;
mod rules;

pub use nodes::node_change;
pub use powers::Taken;

use crate::bundle::{ASSETS, BUNDLE, Bundle, CONTRACTS, GROUPS, NETWORKS, ROSTER, SOURCES, span_words};
use powers::Powers;
use std::collections::BTreeSet;
use tally_domain::{ClientId, SourceName};

/// The maximum number of list entries or affected clients that a change's description names. The rest are elided.
const ENTRIES_NAMED: usize = 3;

/// Whether a change is restrictive or permissive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// A restrictive change, from the fixed list. It takes effect immediately.
    Tighter,
    /// A permissive change. It is time-locked and can be vetoed.
    Looser,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Whether the change is restrictive or permissive.
    pub direction: Direction,
    /// The file that it is in.
    pub file: String,
    /// The name of the rule, limit, list, client, approver, group or admin. Empty if the change concerns the whole
    /// file.
    pub item: String,
    /// A description of the change.
    pub words: String,
    /// The previous rule, limit or key, if there was one.
    pub before: Option<String>,
    /// The new rule, limit or key, if there is one.
    pub after: Option<String>,
    /// The clients that may lose the right to freeze or veto. If there are any, the change is always permissive.
    pub takes: BTreeSet<Taken>,
    /// The only client that the rule or limit applied to. The change is restrictive only because the same bundle
    /// removes this client.
    pub gone_with: Option<ClientId>,
    /// The direction that the change would have if it removed no right to freeze or veto.
    otherwise: Direction,
}

/// Returns all changes from `old` to `new`, file by file. Differences that affect no decision are ignored: comments,
/// descriptions, order, test cases, version and validity.
pub fn changes(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let powers = Powers::of(old, new);
    let mut all = rules::changes(old, new, &powers);
    all.extend(limits::changes(old, new));
    all.extend(lists::changes(old, new, &powers));
    all.extend(people::approvers(old, new));
    let whole = [
        (old.assets != new.assets, ASSETS, "assets or their decimals have changed"),
        (old.contracts != new.contracts, CONTRACTS, "contracts or their ABIs have changed"),
    ];
    let changed = whole.into_iter().filter(|(changed, ..)| *changed);
    all.extend(changed.map(|(_, file, words)| Change::new(Direction::Looser, file, "", words)));
    all.extend(networks(old, new));
    all.extend(sources(old, new));
    all.extend(console::changes(old.console(), new.console()));
    all.extend(nodes::described(old.roster(), new.roster()));
    all.extend(clients::changes(old, new, &powers));
    all.extend(people::admins(old.admins(), new.admins()));
    let (before, after) = (old.header().loosening_delay_ms, new.header().loosening_delay_ms);
    if before != after {
        let words = format!("the time lock changes from {} to {}", span_words(before), span_words(after));
        all.push(Change::new(Direction::Looser, BUNDLE, "", words));
    }
    if old.edition() != new.edition() {
        let (from, to) = (old.edition(), new.edition());
        let words = format!("the bundle edition changes from {from} to {to}, which affects how requests are decoded, charged and displayed");
        all.push(Change::new(Direction::Looser, BUNDLE, "", words));
    }
    all
}

/// Even a key's first entry is permissive, because it can move the key to a network that its rules were not written
/// for.
fn networks(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let keys: BTreeSet<_> = old.networks.keys().chain(new.networks.keys()).collect();
    let change = |key| {
        let unnamed = || "the main networks, and every EVM chain".to_owned();
        let [before, after] =
            [old, new].map(|bundle| bundle.networks.of(key).map_or_else(unnamed, ToString::to_string));
        let words = format!("the network or network settings of key {key} have changed");
        (before != after).then(|| Change::new(Direction::Looser, NETWORKS, key, words).with(Some(before), Some(after)))
    };
    keys.into_iter().filter_map(change).collect()
}

/// Adding or removing a risk provider changes no decision. Only the rules that read it do, and those are added or
/// removed with it.
fn sources(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let names: BTreeSet<_> = old.sources.keys().chain(new.sources.keys()).collect();
    let change = |name| {
        let [before, after] = [old, new].map(|bundle| bundle.sources.get(name));
        let (direction, words) = match (before, after) {
            _ if before == after => return None,
            (None, _) => (Direction::Tighter, "is added"),
            (_, None) => (Direction::Tighter, "is removed"),
            (Some(before), Some(after)) if after.is_within(before) => (Direction::Tighter, "has fewer keys or models"),
            (Some(_), Some(_)) => (Direction::Looser, "has different keys, models, scores or verdicts"),
        };
        let change = Change::new(direction, SOURCES, SourceName::as_str(name), format!("risk provider {name} {words}"));
        Some(change.with(before.map(ToString::to_string), after.map(ToString::to_string)))
    };
    names.into_iter().filter_map(change).collect()
}

/// Whether the changes may take effect immediately. This is true of an empty list, which just renews a bundle.
pub fn tightens_only(changes: &[Change]) -> bool {
    changes.iter().all(|change| change.direction == Direction::Tighter)
}

/// Whether version 0.1 classified these changes as restrictive. It ignored the loss of freeze and veto rights, and
/// treated no roster or approver change as restrictive. Its audit logs record that classification and must still
/// verify.
pub fn tightened_for_0_1(changes: &[Change]) -> bool {
    let known = |change: &Change| change.file != ROSTER && change.file != GROUPS;
    changes.iter().all(|change| known(change) && change.otherwise == Direction::Tighter)
}

/// Whether the only time-locked changes are those that remove this client's freeze or veto rights. The client may not
/// veto them. Otherwise a thief of its keys could keep those rights forever.
pub fn takes_only_from(changes: &[Change], client: &ClientId) -> bool {
    let its_own = |change: &Change| change.only_disarms() && change.takes.iter().all(|taken| taken.client == *client);
    !tightens_only(changes) && changes.iter().all(|change| change.direction == Direction::Tighter || its_own(change))
}

impl Change {
    /// Whether the change is permissive only because it removes a right to freeze or veto.
    pub fn only_disarms(&self) -> bool {
        self.direction == Direction::Looser && self.otherwise == Direction::Tighter
    }

    fn new(direction: Direction, file: &str, item: &str, words: impl Into<String>) -> Self {
        Self {
            direction,
            file: file.into(),
            item: item.into(),
            words: words.into(),
            before: None,
            after: None,
            takes: BTreeSet::new(),
            gone_with: None,
            otherwise: direction,
        }
    }

    fn gone_with(self, client: Option<ClientId>) -> Self {
        Self { gone_with: client, ..self }
    }

    fn with(self, before: Option<String>, after: Option<String>) -> Self {
        Self { before, after, ..self }
    }

    /// Records the freeze and veto rights that the change may remove. If there are any, the change becomes permissive.
    fn taking(mut self, takes: BTreeSet<Taken>) -> Self {
        if takes.is_empty() {
            return self;
        }
        let named = takes.iter().map(|taken| format!("{} from {}", taken.action, taken.client));
        self.words = format!("{}; may revoke {}", self.words, first_of(named));
        Self { direction: Direction::Looser, takes, ..self }
    }
}

/// Joins the first few items, with an ellipsis for the rest.
fn first_of(all: impl ExactSizeIterator<Item = String>) -> String {
    let more = all.len() > ENTRIES_NAMED;
    let mut names: Vec<_> = all.take(ENTRIES_NAMED).collect();
    if more {
        names.push("...".into());
    }
    names.join(", ")
}

//! What changes from one bundle to the next, and whether it only tightens. Nodes run no solver, so tighter is a closed
//! list that they can check (S-2.3): add a forbid, delete a permit, lower a limit, raise an approval count, take from
//! an allow-list, add to a deny-list; and take away who may do something: a client, one of its TLS keys or groups, a
//! person, an admin, a key of theirs; a source's key or model; a page or a view of the console.
//! Anything else is looser. So is a change that may take one
//! of the two protecting powers from a client ([`Taken`]).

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

/// Most entries of a list that a change names, and clients that it takes something from; of the others it gives the number.
const ENTRIES_NAMED: usize = 3;

/// Whether a change can only take away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// On the closed list of tightenings: it activates at once.
    Tighter,
    /// It waits, and can be vetoed.
    Looser,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Which way.
    pub direction: Direction,
    /// The file that it is in.
    pub file: String,
    /// The rule, limit, list, client, person, group or admin, by its name; empty where it is about the file.
    pub item: String,
    /// What changed, in words.
    pub words: String,
    /// What the rule, limit or key was, where there was one.
    pub before: Option<String>,
    /// What it is now.
    pub after: Option<String>,
    /// The clients that may lose a protecting power by it. If there are any, the change is looser in any case.
    pub takes: BTreeSet<Taken>,
    /// The only client that the rule or limit was for. The change is tighter only because the same bundle takes this
    /// client away.
    pub gone_with: Option<ClientId>,
    /// The direction that it would have if it took no protecting power.
    otherwise: Direction,
}

/// All changes from `old` to `new`, file by file. What has no effect on a decision is no change: comments, descriptions,
/// order, cases, version and validity.
pub fn changes(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let powers = Powers::of(old, new);
    let mut all = rules::changes(old, new, &powers);
    all.extend(limits::changes(old, new));
    all.extend(lists::changes(old, new, &powers));
    all.extend(people::approvers(old, new));
    let whole = [
        (old.assets != new.assets, ASSETS, "assets or their decimals have changed"),
        (old.contracts != new.contracts, CONTRACTS, "contracts, or what their ABI says of them, have changed"),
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
        let words = format!("the loosening delay goes from {} to {}", span_words(before), span_words(after));
        all.push(Change::new(Direction::Looser, BUNDLE, "", words));
    }
    if old.edition() != new.edition() {
        let (from, to) = (old.edition(), new.edition());
        let words = format!("the edition goes from {from} to {to}: how requests are read, charged and shown");
        all.push(Change::new(Direction::Looser, BUNDLE, "", words));
    }
    all
}

/// Even a first entry loosens: it can move a key to a network that its rules were not written for.
fn networks(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let keys: BTreeSet<_> = old.networks.keys().chain(new.networks.keys()).collect();
    let change = |key| {
        let unnamed = || "the main networks, and every EVM chain".to_owned();
        let [before, after] =
            [old, new].map(|bundle| bundle.networks.of(key).map_or_else(unnamed, ToString::to_string));
        let words = format!("the network of key {key}, or what it accepts there, has changed");
        (before != after).then(|| Change::new(Direction::Looser, NETWORKS, key, words).with(Some(before), Some(after)))
    };
    keys.into_iter().filter_map(change).collect()
}

/// A source that comes or goes changes no decision: only rules that read it do, and those come or go with it.
fn sources(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let names: BTreeSet<_> = old.sources.keys().chain(new.sources.keys()).collect();
    let change = |name| {
        let [before, after] = [old, new].map(|bundle| bundle.sources.get(name));
        let (direction, words) = match (before, after) {
            _ if before == after => return None,
            (None, _) => (Direction::Tighter, "is new"),
            (_, None) => (Direction::Tighter, "is gone"),
            (Some(before), Some(after)) if after.is_within(before) => (Direction::Tighter, "has fewer keys or models"),
            (Some(_), Some(_)) => (Direction::Looser, "has other keys, models, scores or verdicts"),
        };
        let change = Change::new(direction, SOURCES, SourceName::as_str(name), format!("source {name} {words}"));
        Some(change.with(before.map(ToString::to_string), after.map(ToString::to_string)))
    };
    names.into_iter().filter_map(change).collect()
}

/// Whether the changes may take effect at once. No change at all may: that renews a bundle.
pub fn tightens_only(changes: &[Change]) -> bool {
    changes.iter().all(|change| change.direction == Direction::Tighter)
}

/// Whether nodes of version 0.1 counted these changes as tighter. They did not ask who loses a protecting power, and
/// counted no change of who takes part or approves as tighter. Their logs say so, and must still verify.
pub fn tightened_for_0_1(changes: &[Change]) -> bool {
    let known = |change: &Change| change.file != ROSTER && change.file != GROUPS;
    changes.iter().all(|change| known(change) && change.otherwise == Direction::Tighter)
}

/// Whether the only changes that wait are those that take protecting powers from this one client. It may not veto them:
/// else a thief of its keys could keep the powers for ever.
pub fn takes_only_from(changes: &[Change], client: &ClientId) -> bool {
    let its_own = |change: &Change| change.only_disarms() && change.takes.iter().all(|taken| taken.client == *client);
    !tightens_only(changes) && changes.iter().all(|change| change.direction == Direction::Tighter || its_own(change))
}

impl Change {
    /// Whether it would be tighter if it took no protecting power.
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

    /// The change, which is looser if it may take protecting powers from these clients.
    fn taking(mut self, takes: BTreeSet<Taken>) -> Self {
        if takes.is_empty() {
            return self;
        }
        let named = takes.iter().map(|taken| format!("{} from {}", taken.action, taken.client));
        self.words = format!("{}; may take {}", self.words, first_of(named));
        Self { direction: Direction::Looser, takes, ..self }
    }
}

/// The first of them, and dots for the others.
fn first_of(all: impl ExactSizeIterator<Item = String>) -> String {
    let more = all.len() > ENTRIES_NAMED;
    let mut names: Vec<_> = all.take(ENTRIES_NAMED).collect();
    if more {
        names.push("...".into());
    }
    names.join(", ")
}

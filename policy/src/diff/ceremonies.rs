//! Compares the key ceremonies of two bundles. A new open entry can only stop a key. Any other change may let a key
//! sign, or accepts a transcript, which must be open to a veto.

use super::{Change, Direction, Step};
use crate::bundle::tables::CEREMONY;
use crate::bundle::{Bundle, CEREMONIES, Ceremony};
use std::collections::BTreeSet;
use tally_domain::{KeyName, coded};

pub(super) fn changes(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let keys: BTreeSet<_> = old.ceremonies.keys().chain(new.ceremonies.keys()).collect();
    keys.into_iter().filter_map(|key| change(key, old.ceremony(key), new.ceremony(key))).collect()
}

fn change(key: &KeyName, before: Option<&Ceremony>, after: Option<&Ceremony>) -> Option<Change> {
    let is_closed = |ceremony: Option<&Ceremony>| ceremony.map(|ceremony| ceremony.closed.is_some());
    let description = match (is_closed(before), is_closed(after)) {
        _ if before == after => return None,
        (_, None) => {
            coded!("ceremony.removed", "key {key} no longer needs a ceremony, and may sign whatever the rules permit")
        }
        (None, Some(false)) => {
            coded!("ceremony.opened", "key {key} signs only its trial message until its ceremony is closed")
        }
        (None, Some(true)) => {
            coded!("ceremony.added_closed", "key {key} signs only if it is the key of this closed ceremony")
        }
        (Some(false), Some(true)) if before.map(|c| c.script) == after.map(|c| c.script) => {
            coded!(
                "ceremony.closed",
                "the ceremony of key {key} is closed, and the key may sign whatever the rules permit"
            )
        }
        (Some(false), Some(true)) => coded!(
            "ceremony.closed_otherwise",
            "the ceremony of key {key} is closed UNDER ANOTHER SCRIPT, and the key may sign whatever the rules permit"
        ),
        (Some(false), Some(false)) => coded!("ceremony.script", "the open ceremony of key {key} has another script"),
        (Some(true), Some(false)) => {
            coded!("ceremony.reopened", "the ceremony of key {key} is reopened, and its transcript is dropped")
        }
        (Some(true), Some(true)) => {
            coded!("ceremony.changed", "the ceremony of key {key} has another script, transcript or key identity")
        }
    };
    let is_opened = before.is_none() && is_closed(after) == Some(false);
    let direction = if is_opened { Direction::Restrictive } else { Direction::Permissive };
    let change = Change::new(direction, CEREMONIES, key.as_str(), description).made_by(Step::Row(CEREMONY));
    let change = change.may_restrict(is_closed(before) != Some(false) && after.is_some());
    Some(change.with_before_after(before.map(ToString::to_string), after.map(ToString::to_string)))
}

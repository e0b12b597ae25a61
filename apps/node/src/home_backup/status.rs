//! Reports the backup state of each key whose home node this is, with a remedy if it is not backed up. Also lists
//! obsolete files.

use super::keeper::Keeper;
use crate::node::backups::{Item, Old, State, Stored};
use crate::node::now;
use crate::node::vaults::Vaults;
use std::collections::HashSet;
use tally_domain::token::{DomainState, TokenDomain};
use tally_domain::{DomainName, HsmKeyRecord, KeyName};
use tally_recovery::drill::Outcome;
use tally_recovery::home::{is_of_home, kind_of};
use tally_recovery::{Kind, RecoveryError};

/// The lag from which a key counts as not backed up: many rounds, so that a burst of writes raises no alarm.
const LAG_MAX_MS: u64 = 30_000;

const SUCCESSOR: &str = "create a successor (a threshold key, or one that this HSM can wrap), migrate everything that depends on this key, and retire this one";

/// Publishes the backup task's current state to the node's status.
pub(super) fn report(keeper: &Keeper) {
    let node = &keeper.node;
    let mut former = node.backups.files();
    former.retain(|stored| is_of_home(stored.label.kind) && !keeper.owns(stored));
    let mut own = node.hsm_keys.all();
    own.retain(|held| held.record.home == *node.name() && node.key_ends.get(&held.record.name).is_none());
    own.retain(|held| domain(&node.vaults, &held.record).is_none_or(|(state, _)| state != DomainState::Deleted));
    for kind in [Kind::Kek, Kind::Domain, Kind::Resident] {
        let item = |record: &HsmKeyRecord| Item {
            name: record.name.to_string(),
            version: node.keks.versions(&record.name).last().map_or(1, |last| last.number.0.into()),
            state: state(keeper, record, &former),
        };
        let items = own.iter().map(|held| &*held.record).filter(|record| kind_of(record) == kind).map(item);
        node.backups.report(kind, items.collect(), Vec::new());
    }
    node.backups.report(Kind::Home, Vec::new(), old(keeper, &former));
}

/// The state of a token domain on this machine, and whether its keys can be rotated.
fn domain(vaults: &Vaults, record: &HsmKeyRecord) -> Option<(DomainState, bool)> {
    let name = DomainName::parse(record.name.as_str()).ok().filter(|_| kind_of(record) == Kind::Domain)?;
    let loaded = vaults.load(&TokenDomain { tenant: record.tenant.clone(), name }).ok()?;
    Some((loaded.doing, loaded.mode().is_some()))
}

fn state(keeper: &Keeper, record: &HsmKeyRecord, former: &[Stored]) -> State {
    let (name, kind) = (&record.name, kind_of(record));
    let missing = |why: &str| State::Missing { why: why.into() };
    if keeper.node.backups.target().is_none() {
        return missing("the node has no [recovery] in its configuration");
    }
    if let Some(fault) = &keeper.fault {
        return missing(fault);
    }
    let Some(whole) = keeper.whole.get(name) else {
        let is_due = !keeper.node.backups.known().listed || keeper.tracked.iter().any(|key| key.name == *name);
        return match kind {
            _ if is_due => missing("the node is writing it"),
            _ if former.iter().any(|stored| stored.label.name == name.as_str()) => {
                missing("it is in the backup of a former machine: stop the node, and run `tallyd --restore`")
            }
            Kind::Resident => {
                State::CannotLeave { why: format!("the HSM that created it cannot export it: {SUCCESSOR}") }
            }
            _ => missing("it is not on this machine, nor in the backup directory"),
        };
    };
    if let Err(RecoveryError::FormerKey { needed }) = &whole.opens {
        return missing(&format!(
            "some of its keys can be decrypted only with the former recovery key {needed}: run `tallyd --restore` with a grant for that key. If that key is lost: {}",
            way_to_new_keys(keeper, record).1
        ));
    }
    if !whole.lacking.is_empty() {
        let (rotates, way) = way_to_new_keys(keeper, record);
        let why =
            format!("no copy of {}, made before the recovery key was configured: {way}", whole.lacking.join(", "));
        return if rotates { State::Missing { why } } else { State::CannotLeave { why } };
    }
    match whole.complete_at {
        Some(made) if now().0.saturating_sub(made.0) <= LAG_MAX_MS => State::BackedUp { made },
        _ => missing("the backup lags behind the changes"),
    }
}

/// Returns whether a key can rotate, and advice on replacing its current keys in the HSM, which cannot be exported
/// again.
fn way_to_new_keys(keeper: &Keeper, record: &HsmKeyRecord) -> (bool, String) {
    let name = &record.name;
    match (kind_of(record), domain(&keeper.node.vaults, record)) {
        (Kind::Kek, _) => (true, format!("`tally wrap rotate {name}`, rewrap, and destroy the old versions")),
        (_, Some((_, true))) => (true, format!("`tally domain rotate {name} --shred`")),
        (_, Some((_, false))) => (
            false,
            "a one-way domain cannot rotate; create another, and delete this one when nothing needs its card tokens".into(),
        ),
        (_, None) => (false, SUCCESSOR.into()),
    }
}

/// Lists the files of former machines and former recovery keys. They still contain data that has since been deleted.
/// They may be destroyed once this machine has a complete backup of their key.
fn old(keeper: &Keeper, former: &[Stored]) -> Vec<Old> {
    if former.is_empty() {
        return Vec::new();
    }
    let key = keeper.node.backups.key_id().map(|key| key.to_string());
    let drill = keeper.node.backups.known().drill.1.as_ref().map(|drill| (drill.outcome, drill.recovery_key.clone()));
    let is_drilled = drill == key.map(|key| (Outcome::Passed, key));
    // A restore from an older copy does not replace the newest backup.
    let newest = super::restore::newest_manifest(&keeper.machine, former);
    let restores = keeper.node.vaults.store.restores().unwrap_or_default().into_iter();
    let from_newest: HashSet<KeyName> = restores.filter(|row| row.seen >= newest).map(|row| row.name).collect();
    let is_replaced = |stored: &Stored| {
        let Ok(name) = KeyName::parse(&stored.label.name) else { return false };
        // A grant for copies under a former recovery key is made from the files under that key.
        let same_key = Some(stored.recovery_key) == keeper.node.backups.key_id();
        let whole = keeper.whole.get(&name).filter(|whole| same_key || (whole.opens.is_ok() && is_drilled));
        let whole = whole.filter(|_| keeper.machine.claims(&stored.label) || from_newest.contains(&name));
        let is_saved = keeper.fault.is_none() && whole.is_some_and(|whole| whole.complete_at.is_some());
        is_saved || keeper.node.key_ends.get(&name).is_some()
    };
    let all_replaced = former.iter().filter(|stored| stored.label.kind != Kind::Home).all(is_replaced);
    let old = |stored: &Stored| {
        let may_go = if stored.label.kind == Kind::Home { all_replaced } else { is_replaced(stored) };
        let why =
            if keeper.machine.claims(&stored.label) { "under a former recovery key" } else { "of a former machine" };
        let keep = (!may_go).then(|| {
            "this machine has no complete backup that replaces it, or no drill has verified its new recovery key".into()
        });
        Old { file: stored.file.clone(), why: why.into(), keep }
    };
    former.iter().map(old).collect()
}

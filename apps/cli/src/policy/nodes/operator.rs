//! The operator's client on a new machine. A change of nodes has no time lock and may change nothing else, so the
//! client follows in a second bundle, which is time-locked as usual.

use crate::enrolment::{Card, Entry, OPERATOR_GROUP};
use anyhow::ensure;
use std::path::{Path, PathBuf};
use tally_cli_support::bundle::{self, membership::edit_files};
use tally_domain::NodeName;
use tally_domain::roster::{Roster, RosterClient};
use tally_policy::{Files, node_change};
use tally_policy_tools::{BundlePair, BundleSource, Edit, Split};

const ROSTER: &str = "roster.toml";

/// Whether the client has the name that `tally node init` gives it on this node's machine.
pub fn is_client_of(node: &NodeName, client: &RosterClient) -> bool {
    client.id.as_str().strip_suffix("-operator") == Some(node.as_str())
}

/// The clients in the enrolment files whose keys the roster does not list. The machine itself may already be listed,
/// because another bundle can supersede the client's during its time lock.
pub fn unlisted(active: &Roster, cards: &[PathBuf]) -> anyhow::Result<Vec<RosterClient>> {
    let mut clients = Vec::new();
    // An enrolment file in the older format has no client.
    let machines = cards.iter().filter_map(|path| Card::read(path).ok()).filter_map(|card| card.node.zip(card.client));
    for (node, client) in machines {
        let new = client.entry;
        ensure!(is_client_of(&node.entry.name, &new), "{} is not the client of {}", new.id, node.entry.name);

        let old = active.client(&new.id).filter(|old| old.intent_key == new.intent_key);
        let is_listed = old.is_some_and(|old| new.tls_spki_sha256.iter().all(|key| old.tls_spki_sha256.contains(key)));
        clients.extend((!is_listed).then_some(new));
    }
    Ok(clients)
}

/// Whether a `forbid` rule names the operators' group. Otherwise nothing would confine their clients.
pub fn has_group(files: &Files) -> bool {
    let group = format!("\nforbid (principal in Group::\"{OPERATOR_GROUP}\"");
    files.get("policy.cedar").is_some_and(|rules| String::from_utf8_lossy(rules).contains(&group))
}

/// Writes the clients into the roster, in place of those of the former machines, and returns them.
pub fn enrol(files: &mut Files, active: &Roster, clients: Vec<RosterClient>) -> anyhow::Result<Vec<Entry>> {
    let mut text = String::from_utf8(files.remove(ROSTER).unwrap_or_default())?;
    let mut enrolled = Vec::new();
    for new in clients {
        let entry = Entry::Client(new.clone());
        match active.client(&new.id) {
            None => text += &format!("{}groups = [\"{OPERATOR_GROUP}\"]\n", entry.table()),
            Some(old) => text = replace_keys(text, old, &new)?,
        }
        enrolled.push(entry);
    }
    files.insert(ROSTER.into(), text.into_bytes());
    Ok(enrolled)
}

fn replace_keys(mut text: String, old: &RosterClient, new: &RosterClient) -> anyhow::Result<String> {
    #[derive(serde::Deserialize)]
    struct Clients {
        client: Vec<std::collections::BTreeMap<String, toml::Spanned<toml::Value>>>,
    }
    ensure!(old.tenant == new.tenant, "{} must have the tenant {}", old.id, old.tenant);

    let values: [(&str, toml::Value); 3] = [
        ("intent_key", new.intent_key.to_string().into()),
        ("tls_spki_sha256", new.tls_spki_sha256.clone().into()),
        ("groups", vec![OPERATOR_GROUP].into()),
    ];
    for (name, value) in values {
        let rows = toml::from_str::<Clients>(&text)?.client;
        let row = rows.iter().find(|row| row.get("id").and_then(|id| id.get_ref().as_str()) == Some(old.id.as_str()));
        if let Some(field) = row.and_then(|row| row.get(name)) {
            text.replace_range(field.span(), &value.to_string());
        }
    }
    Ok(text)
}

/// Splits a draft that changes both nodes and clients. The first bundle changes only the nodes.
pub fn split(active: BundleSource<'_>, draft: BundleSource<'_>) -> Option<Split> {
    let before = active.bundle.roster();
    let after = draft.bundle.roster();
    if before.nodes == after.nodes || before.clients == after.clients {
        return None;
    }

    let version = draft.bundle.version();
    let voting = (before.tolerance != after.tolerance).then_some(after.tolerance);
    let keys_lost = after.earlier.get(before.earlier.len()).map(|last| last.keys_lost.as_slice()).unwrap_or_default();
    let first_files = edit_files(active.files.clone(), version, &after.nodes, voting, keys_lost).ok()?;
    let first = bundle::load(Path::new(""), &first_files).ok()?;
    node_change(active.bundle, &first).ok().filter(|change| !change.is_empty())?;
    node_change(&first, draft.bundle).ok().filter(|change| change.is_empty())?;

    let second_files = Edit::Version { version: version.checked_add(1)? }.apply(draft.files.clone()).ok()?;
    Some(Split { pair: Some(BundlePair { first, first_files, second_files }), deferred: Vec::new() })
}

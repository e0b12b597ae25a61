//! Replaces the nodes in the text of `roster.toml`, and preserves the rest of the file.
//!
//! *Voters* are the signers and witnesses. An `[[earlier]]` table records a previous set of voters, so that their
//! quorum certificates can still be verified.

use std::ops::Range;
use tally_domain::KeyName;
use tally_domain::quorum::Tolerance;
use tally_domain::roster::{NodeRole, Roster, RosterNode};
use tally_policy::internals::{NodeToml, ROSTER, RosterToml, read_toml};
use tally_policy::{BundleError, Problem, read_roster};
use toml::Spanned;

/// Returns the text with its nodes replaced by `nodes`. New nodes are appended. If the voters change, the current ones
/// are added to `[[earlier]]`, together with `keys_lost`, the keys that are declared lost with this change.
///
/// # Errors
/// When the text is not a valid roster, before or after the edit.
pub fn with_nodes(text: &str, nodes: &[RosterNode], keys_lost: &[KeyName]) -> Result<String, BundleError> {
    with_nodes_and_voting(text, nodes, None, keys_lost)
}

/// As [`with_nodes`], and sets `[voting]` if that is given.
///
/// # Errors
/// As [`with_nodes`].
pub fn with_nodes_and_voting(
    text: &str,
    nodes: &[RosterNode],
    voting: Option<Tolerance>,
    keys_lost: &[KeyName],
) -> Result<String, BundleError> {
    let before = read_roster(text)?;
    let rows: RosterToml = read_toml(ROSTER, text)?;
    let with_line_endings = |part: String| if text.contains("\r\n") { part.replace('\n', "\r\n") } else { part };
    let mut edited = text.to_owned();
    for (row, old) in rows.node.iter().zip(&before.nodes).rev() {
        let span = span(row);
        if !text.get(span.clone()).is_some_and(|entry| entry.starts_with("[[")) {
            let message = "write each node as a table `[[node]]`, or edit the file by hand".into();
            return Err(BundleError::at(ROSTER, text, span.start, Problem::Toml { message }));
        }
        let new = nodes.iter().find(|node| node.name == old.name);
        if new != Some(old) {
            edited.replace_range(span, &with_line_endings(new.map(node_entry).unwrap_or_default()));
        }
    }
    for node in nodes.iter().filter(|node| before.node(&node.name).is_none()) {
        edited += &with_line_endings(format!("\n{}\n", node_entry(node)));
    }
    if let Some(Tolerance { faulty, restored }) = voting {
        match read_toml::<RosterToml>(ROSTER, &edited)?.voting.map(Spanned::into_inner) {
            None => edited += &with_line_endings(format!("\n[voting]\nfaulty = {faulty}\nrestored = {restored}\n")),
            Some(old) => {
                let mut values = [(old.faulty.span(), faulty), (old.restored.span(), restored)];
                values.sort_by_key(|(span, _)| span.start);
                values.into_iter().rev().for_each(|(span, value)| edited.replace_range(span, &value.to_string()));
            }
        }
    }
    if read_roster(&edited)?.voters() != before.voters() {
        edited += &with_line_endings(earlier_entry(&before, keys_lost));
    }
    read_roster(&edited)?;
    Ok(edited)
}

/// Returns the byte range from a table's header to the end of its last value.
fn span(row: &Spanned<NodeToml>) -> Range<usize> {
    let NodeToml { name, role, address, identity, tls_spki_sha256, next_tls_spki_sha256 } = row.get_ref();
    let values = [name, role, address, identity, tls_spki_sha256].into_iter().chain(next_tls_spki_sha256);
    row.span().start..values.map(|value| value.span().end).max().unwrap_or(row.span().end)
}

fn node_entry(node: &RosterNode) -> String {
    let RosterNode { name, role, address, identity, tls_spki_sha256, next_tls_spki_sha256 } = node;
    let next = next_tls_spki_sha256.as_ref().map(|key| format!("\nnext_tls_spki_sha256 = \"{key}\""));
    format!(
        "[[node]]\nname = \"{name}\"\nrole = \"{}\"\naddress = \"{address}\"\nidentity = \"{identity}\"\n\
         tls_spki_sha256 = \"{tls_spki_sha256}\"{}",
        role.as_str(),
        next.unwrap_or_default()
    )
}

/// The table `[[earlier]]` for the voters of a roster, to append to the text of its successor.
pub fn earlier_entry(roster: &Roster, keys_lost: &[KeyName]) -> String {
    let faulty = roster.tolerance.faulty;
    let restored = roster.tolerance.restored;
    let mut text = format!(
        "\n# Voters of an earlier time, for checking what they signed. Never edit or remove this.\n\
         [[earlier]]\nfaulty = {faulty}\nrestored = {restored}\n"
    );
    if !keys_lost.is_empty() {
        let names: Vec<_> = keys_lost.iter().map(|key| format!("\"{key}\"")).collect();
        text += &format!("keys_lost = [{}]\n", names.join(", "));
    }
    for node in &roster.nodes {
        let table = if node.role == NodeRole::Signer { "signers" } else { "witnesses" };
        text += &format!("{table}.\"{}\" = \"{}\"\n", node.name, node.identity);
    }
    text
}

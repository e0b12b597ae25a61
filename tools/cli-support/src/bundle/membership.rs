//! Writes a new list of nodes into a bundle's files.

use crate::disk;
use anyhow::Context as _;
use std::path::Path;
use tally_domain::KeyName;
use tally_domain::quorum::Tolerance;
use tally_domain::roster::RosterNode;
use tally_policy::Files;
use tally_policy_tools::with_nodes_and_voting;

const ROSTER: &str = "roster.toml";

const HEADER: &str = "bundle.toml";

/// Returns the bundle's files with a new version and node list. `voting` sets how many malicious and restored nodes the
/// quorum tolerates. `keys_lost` lists the keys whose loss the admins accept.
pub fn edit_files(
    mut files: Files,
    version: u64,
    nodes: &[RosterNode],
    voting: Option<Tolerance>,
    keys_lost: &[KeyName],
) -> anyhow::Result<Files> {
    #[derive(serde::Deserialize)]
    struct Header {
        version: toml::Spanned<u64>,
    }
    let mut take = |name| String::from_utf8(files.remove(name).unwrap_or_default());
    let roster = take(ROSTER)?;
    let mut header = take(HEADER)?;
    header.replace_range(toml::from_str::<Header>(&header)?.version.span(), &version.to_string());
    files.insert(ROSTER.into(), with_nodes_and_voting(&roster, nodes, voting, keys_lost)?.into());
    files.insert(HEADER.into(), header.into());
    Ok(files)
}

/// Writes the files that [`edit_files`] changes. `bundle.toml` is written before the roster. If the command is
/// interrupted between the two, running it again only increases the version a second time, which is harmless.
pub fn save(dir: &Path, files: &Files) -> anyhow::Result<()> {
    [HEADER, ROSTER].into_iter().try_for_each(|name| disk::replace(&dir.join(name), files.get(name).context(name)?))
}

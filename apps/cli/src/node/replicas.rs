//! A node's replicas in `tally node status`.
//!
//! The replicas share a journal of the node's writes in PostgreSQL. `head` is the number of the journal's last entry,
//! and a follower is `behind` by the entries that it has not applied yet. A standby here is a PostgreSQL standby
//! server.

use tally_cli_support::output::field;
use tally_client::{FollowerInfo, NodeInfo};

pub fn lines(node: &NodeInfo) -> Vec<String> {
    let Some(replicas) = &node.replicas else { return Vec::new() };
    let standbys = Some(&replicas.synchronous_standby_names).filter(|names| !names.is_empty());
    let database = format!(
        "PostgreSQL {}, synchronous_commit {}, {}",
        replicas.server_version.split(' ').next().unwrap_or_default(),
        replicas.synchronous_commit,
        standbys.map_or("no synchronous standby".into(), |names| format!("standbys {names}"))
    );
    let owner = format!(
        "{} at entry {}; {} write batches came from followers",
        replicas.owner, replicas.head, replicas.steps_of_followers
    );
    let follower = |follower: &FollowerInfo| {
        let silent_note = follower.is_silent().then(|| format!(", SILENT for {} s", follower.silent.as_secs()));
        let too_old_note = if follower.too_old { ", TOO OLD to take over" } else { "" };
        let FollowerInfo { address, behind, version, .. } = follower;
        field(
            "follower",
            format!("{address} ({version}): {behind} entries behind{}{too_old_note}", silent_note.unwrap_or_default()),
        )
    };
    [field("database", database), field("owner", owner)]
        .into_iter()
        .chain(replicas.followers.iter().map(follower))
        .collect()
}

pub fn problems(node: &NodeInfo) -> Vec<String> {
    let (Some(replicas), name) = (&node.replicas, &node.node) else { return Vec::new() };
    let database_problem = replicas
        .refused_setting
        .as_ref()
        .map(|setting| format!("{name} would refuse to start on its database: {setting}"));
    let has_no_usable_follower =
        !replicas.followers.is_empty() && !replicas.followers.iter().any(FollowerInfo::can_take_over);
    database_problem
        .into_iter()
        .chain(has_no_usable_follower.then(|| format!("no follower of {name} could take over: start or update one")))
        .collect()
}

//! `tally recovery status`: prints one block for each node.
//!
//! A drill is a rehearsal of a recovery, run with `tally recovery drill`. An old backup has been superseded, for
//! example by the share of a later epoch, but can still be decrypted until it is destroyed.

use futures_util::future::join_all;
use serde_json::json;
use tally_cli_support::output::{CommandOutput, field, merge};
use tally_client::{BackupsInfo, Client, ClientError, Exit};
use tally_domain::UnixMillis;
use tally_domain::time::format_duration;

/// Requests the backup status from every endpoint.
pub async fn fetch_all(client: &Client) -> Vec<(String, Result<BackupsInfo, ClientError>)> {
    let clients = client.endpoints().enumerate().filter_map(|(i, endpoint)| Some((endpoint, client.only(i)?)));
    join_all(clients.map(async |(endpoint, node_client)| (endpoint.to_owned(), node_client.once().backups().await)))
        .await
}

pub async fn run(client: &Client) -> CommandOutput {
    let responses = fetch_all(client).await;
    let reports = || responses.iter().filter_map(|(_, response)| response.as_ref().ok());
    let peers = client.node().await.map(|node| node.peers).unwrap_or_default().into_iter().map(|peer| peer.node);
    let unreachable_nodes: Vec<_> = peers.filter(|peer| reports().all(|backups| backups.node != *peer)).collect();
    let exit = match () {
        () if !reports().all(BackupsInfo::is_healthy) => Exit::Other,
        () if reports().count() < responses.len() || !unreachable_nodes.is_empty() => Exit::Unavailable,
        () => Exit::Done,
    };
    let (blocks, nodes): (Vec<_>, Vec<_>) = responses
        .iter()
        .map(|(endpoint, response)| match response {
            Ok(backups) => (status_text(backups), merge(json!({ "endpoint": endpoint, "up": true }), json!(backups))),
            Err(error) => (
                format!("{endpoint} did not report its backup status\n{}", field("reason", error)),
                json!({ "endpoint": endpoint, "up": false, "error": error.to_string() }),
            ),
        })
        .unzip();
    let headlines = std::iter::once(verdict(reports(), exit)).chain(reports().filter_map(not_exportable));
    let mut text: Vec<_> = headlines.chain(blocks).collect();
    text.extend(
        unreachable_nodes
            .iter()
            .map(|node| format!("{node} is in the roster, but does not respond at any of the profile's endpoints")),
    );
    if reports().any(|backups| backups.old_count > 0) {
        text.push(
            "Old backups of one epoch from a threshold of nodes can still reconstruct the key. At each node: tally \
             recovery prune BACKUP_DIR --node NODE"
                .into(),
        );
    }
    CommandOutput::with_exit(
        exit,
        text.join("\n"),
        json!({ "well": exit == Exit::Done, "nodes": nodes, "unheard": unreachable_nodes }),
    )
}

/// The first lines of the output. A failed drill leads, because the backups may be useless although all are present.
fn verdict<'a>(reports: impl Iterator<Item = &'a BackupsInfo>, exit: Exit) -> String {
    let (failed_drills, others): (Vec<_>, Vec<_>) = reports
        .filter(|backups| !backups.is_healthy())
        .partition(|backups| backups.drill.as_ref().is_some_and(|(outcome, _)| outcome == "failed"));
    let drills = failed_drills.iter().map(|backups| {
        format!(
            "UNHEALTHY: the last recovery drill of {} FAILED, so its backups may be unusable: fix the faults in the \
             drill's report, and run `tally recovery drill` again",
            backups.node
        )
    });
    let others = others.iter().map(|backups| format!("UNHEALTHY: the backups of {} need attention", backups.node));
    match exit {
        Exit::Done => "HEALTHY: no backup is missing or faulty".into(),
        Exit::Unavailable => "UNHEALTHY: some nodes did not report their backups".into(),
        _ => drills.chain(others).collect::<Vec<_>>().join("\n"),
    }
}

/// A warning about keys that can never get a backup. They do not count as missing, because no repair would help.
fn not_exportable(backups: &BackupsInfo) -> Option<String> {
    let items = backups.items.iter().filter(|item| item.state == "cannot-leave");
    let names: Vec<_> = items.map(|item| item.name.as_str()).collect();
    let node = &backups.node;
    (!names.is_empty()).then(|| {
        format!(
            "WARNING: these keys cannot be backed up, and would be lost with the HSM of {node}: {}",
            names.join(", ")
        )
    })
}

fn status_text(b: &BackupsInfo) -> String {
    let ago = |time: UnixMillis| format!("{} ago", format_duration(b.time.0.saturating_sub(time.0) / 1_000 * 1_000));
    let noun = if b.item_count == 1 { "backup" } else { "backups" };
    let verdict = if b.is_healthy() { "" } else { " UNHEALTHY" };
    let mut lines = vec![format!(
        "{}{verdict}: {} {noun} expected, {} missing, {} old",
        b.node, b.item_count, b.missing_count, b.old_count
    )];
    lines.push(field(
        "recovery key",
        b.recovery_key.map_or("none: the node has no [recovery]".into(), |key| key.to_string()),
    ));
    lines.extend(b.same_key_peers.iter().map(|peer| {
        field(
            "SAME KEY",
            format!(
                "as {peer}: one group of custodians can decrypt both shares; give each node its own recovery \
                 key, then refresh the shares"
            ),
        )
    }));
    lines.extend(b.faults.iter().map(|fault| field("FAULT", fault)));
    lines.push(field(
        "drill",
        b.drill_passed.map_or("none has passed with this key".into(), |time| format!("last passed {}", ago(time))),
    ));
    lines.extend(b.drill.iter().filter(|(outcome, _)| outcome != "passed").map(|(outcome, time)| {
        let outcome_text = if outcome == "failed" { "has FAILED" } else { "was interrupted or is still running" };
        field("LAST DRILL", format!("began {} and {outcome_text}", ago(*time)))
    }));
    for item in &b.items {
        let unit = if item.kind == "share" { "epoch" } else { "version" };
        let missing = || format!("NOT BACKED UP: {}", item.why.as_ref().unwrap_or(&item.state));
        // Only a share's time is that of its file. Other items change, and have the time of the last comparison.
        let present = if item.kind == "share" { "backed up" } else { "backup is up to date, checked" };
        let state = item.made.map_or_else(missing, |time| format!("{present} {}", ago(time)));
        lines.push(field(&item.kind, format!("{}, {unit} {}: {state}", item.name, item.version)));
    }
    for old in &b.old {
        let disposition = old.keep.as_ref().map_or("may be destroyed".into(), |why| format!("must be kept: {why}"));
        lines.push(field("old", format!("{}, created {}, {}; {disposition}", old.file, ago(old.made), old.why)));
    }
    let unlisted_count = b.item_count.saturating_add(b.old_count).saturating_sub((b.items.len() + b.old.len()) as u64);
    lines.extend((unlisted_count > 0).then(|| field("", format!("and {unlisted_count} more"))));
    lines.join("\n")
}

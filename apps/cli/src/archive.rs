//! `tally archive`: the status of the nodes' audit log archives, and a dry run of a retention.

use clap::Subcommand;
use futures_util::future::join_all;
use serde_json::json;
use tally_cli_support::output::{CommandOutput, field, merge};
use tally_client::{ArchiveInfo, Client, Exit};
use tally_domain::UnixMillis;
use tally_domain::time::{format_duration, parse_duration_ms};

#[derive(Debug, Subcommand)]
pub enum Archive {
    /// Show how much of each node's audit log is archived and dropped, and what holds a drop back.
    ///
    /// Requires an auditor's profile. The exit code is not 0 if an archive has a fault or a node does not report.
    Status {
        /// Dry run: show what this retention would drop, for example 90d. Nothing is changed.
        #[arg(long, value_name = "DURATION", value_parser = parse_retention)]
        retention: Option<u64>,
    },
}

fn parse_retention(text: &str) -> Result<u64, &'static str> {
    parse_duration_ms(text).filter(|ms| *ms > 0).ok_or("expected a positive duration, such as 36h or 365d")
}

impl Archive {
    pub async fn run(self, client: &Client) -> CommandOutput {
        let Self::Status { retention } = self;
        let nodes = client.endpoints().enumerate().filter_map(|(i, endpoint)| Some((endpoint, client.only(i)?)));
        let responses = join_all(nodes.map(async |(endpoint, node)| (endpoint, node.once().archive(retention).await)));
        let mut exit = Exit::Done;
        let mut lines = Vec::new();
        let mut documents = Vec::new();
        for (endpoint, response) in responses.await {
            match response {
                Ok(info) => {
                    exit = if info.faults.is_empty() { exit } else { Exit::Other };
                    lines.extend(describe(&info, retention));
                    documents.push(merge(json!({ "endpoint": endpoint, "up": true }), json!(info)));
                }
                Err(error) => {
                    exit = if exit == Exit::Done { error.exit() } else { exit };
                    lines.extend([format!("{endpoint} did not report its archive"), field("reason", &error)]);
                    documents.push(json!({ "endpoint": endpoint, "up": false, "error": error.to_string() }));
                }
            }
        }
        lines.extend(retention.map(|_| {
            "Nothing was changed. To apply it, set `retention` under [archive] in node.toml and restart the node."
                .into()
        }));
        let document = json!({ "healthy": exit == Exit::Done, "dry_run_retention_ms": retention, "nodes": documents });
        CommandOutput::with_exit(exit, lines.join("\n"), document)
    }
}

fn describe(info: &ArchiveInfo, proposed_ms: Option<u64>) -> Vec<String> {
    let ArchiveInfo { node, log_size, archived_entries, dropped_entries, expired_entries, .. } = info;
    let verdict = if info.faults.is_empty() { "" } else { " UNHEALTHY" };
    let mut lines =
        vec![format!("{node}{verdict}: {log_size} entries, {archived_entries} archived, {dropped_entries} dropped")];
    lines.extend(info.faults.iter().map(|fault| field("FAULT", fault)));
    lines.push(field("location", info.location.as_deref().unwrap_or("none: the node has no [archive]")));
    lines.extend(info.directory.iter().map(|directory| field("directory", directory)));
    lines.extend(info.recipients.iter().map(|recipient| field("recipient", recipient)));
    lines.push(field("retention", info.retention_ms.map_or("off: the node drops nothing".into(), format_duration)));
    let expired =
        info.expired_until_ms.map(|ms| format!("{expired_entries} entries, written until {}", UnixMillis(ms)));
    if let Some(ms) = proposed_ms {
        let entries = expired.as_deref().unwrap_or("nothing yet: no full segment is that old");
        lines.push(field("dry run", format!("a retention of {} would drop {entries}", format_duration(ms))));
    } else {
        lines.extend(expired.map(|entries| field("to drop", entries)));
    }
    if let Some(period) = info.tombstone_expiry_ms.map(format_duration) {
        let oldest = info.oldest_expirable_ms.map(|ms| format!("; the oldest is from {}", UnixMillis(ms)));
        let oldest = oldest.unwrap_or_default();
        lines.push(field("tombstones", format!("those that can expire do so after {period}{oldest}")));
    }
    lines.extend(info.expiry_mark_ms.map(|ms| field("expiry mark", UnixMillis(ms))));
    lines.extend(info.holds.iter().map(|hold| field("held back", &hold.message)));
    lines
}

//! `tally policy history`: lists the bundles that a node knows, with their signers and changes.

use super::diff::{direction_label, printable};
use serde_json::json;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, Progress, field, merge};
use tally_client::{BundleDetails, Client, ProposalInfo};

/// How many of the newest bundles are described by default. The node loads each one to compare it with its predecessor.
const DESCRIBED: usize = 10;

pub async fn run(client: &Client, verbose: bool) -> anyhow::Result<CommandOutput> {
    let all = client.policy_history().await?;
    if all.is_empty() {
        let text = "no signed bundle: the policy is an unsigned directory, which is allowed only in development mode";
        return Ok(CommandOutput::success(text, json!({ "bundles": [] })));
    }
    let active = client.policy().await.ok();
    let expiry = active.and_then(|active| Some((active.digest, active.not_after?)));
    let expired = expiry.filter(|(_, end)| *end <= tally_cli_support::clock::now());
    let _progress = Progress::start("comparing bundles", None);
    let undescribed = if verbose { 0 } else { all.len().saturating_sub(DESCRIBED) };
    let mut lines = Vec::new();
    let mut bundles = Vec::new();
    for (index, bundle) in all.iter().enumerate() {
        let details = if index < undescribed { Ok(None) } else { client.policy_details(bundle.name.version).await };
        let mut below = match &details {
            Ok(details) => details.iter().flat_map(|details| detail_lines(bundle, details)).collect(),
            Err(error) => vec![field("not described", error)],
        };
        below.extend(bundle.vetoed_by.iter().map(|node| field("vetoed by", node)));
        lines.push(match expired {
            Some((digest, end)) if digest == bundle.name.digest => {
                format!("{}  EXPIRED at {}", headline(bundle), utc(end))
            }
            _ => headline(bundle),
        });
        lines.extend(below.iter().map(|line| format!("     {}", printable(line))));
        bundles.push(merge(json!(bundle), json!({ "details": details.ok().flatten() })));
    }
    if undescribed > 0 {
        lines.push(format!("--verbose also shows the signers and changes of the bundles before the last {DESCRIBED}"));
    }
    Ok(CommandOutput::success(lines.join("\n"), json!({ "bundles": bundles })))
}

fn headline(bundle: &ProposalInfo) -> String {
    let when = match (bundle.state.as_str(), bundle.activated, bundle.due) {
        ("waiting", _, Some(due)) => format!("until {}", utc(due)),
        ("scheduled", _, Some(start)) => format!("for {}", utc(start)),
        (_, Some(at), _) => format!("since {}", utc(at)),
        _ => format!("seen {}", utc(bundle.first_seen)),
    };
    format!("{:>5}  {:<9}  {when}  {}", bundle.name.version, bundle.state, bundle.name.digest)
}

fn detail_lines(bundle: &ProposalInfo, details: &BundleDetails) -> Vec<String> {
    let mut lines = vec![field("signed by", details.signed_by.join(", "))];
    for change in &details.changes {
        let location = format!("{} {}", change.file, change.item);
        lines.push(field(direction_label(&change.direction), format!("{}: {}", location.trim_end(), change.words)));
    }
    if details.changes.is_empty() && bundle.previous.is_some() {
        lines.push(field("renewal", "no change affects policy decisions"));
    }
    lines
}

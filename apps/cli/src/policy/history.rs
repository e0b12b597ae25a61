//! `tally policy history`: lists the bundles that any node knows, with their signers and changes.

use super::diff::{direction_label, printable};
use super::known::{Histories, Holder, KnownBundle, is_pending};
use serde_json::json;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, Progress, field, merge};
use tally_client::{BundleDetails, Client, ProposalInfo};

/// How many of the newest bundles are described by default. The node loads each one to compare it with its predecessor.
const DESCRIBED: usize = 10;

pub async fn run(client: &Client, verbose: bool) -> anyhow::Result<CommandOutput> {
    let histories = Histories::require(client).await?;
    let all = histories.all();
    let unanswered = histories.unanswered();
    if all.is_empty() {
        let text = "no signed bundle: the policy is an unsigned directory, which is allowed only in development mode";
        return Ok(CommandOutput::success(text, json!({ "bundles": [], "unanswered": unanswered })));
    }

    let active = client.policy().await.ok();
    let expiry = active.and_then(|active| Some((active.digest, active.not_after?)));
    let expired = expiry.filter(|(_, end)| *end <= tally_cli_support::clock::now());

    let _progress = Progress::start("comparing bundles", None);
    let undescribed = if verbose { 0 } else { all.len().saturating_sub(DESCRIBED) };
    let mut lines = Vec::new();
    let mut bundles = Vec::new();
    for (index, known) in all.iter().enumerate() {
        let Holder { node, bundle, .. } = known.typical;
        // Decoys with higher versions must not hide what a pending bundle changes.
        let is_open = known.holders.iter().any(|holder| is_pending(holder.bundle));
        let is_described = is_open || index >= undescribed;
        let details = if is_described { node.policy_details(bundle.name.version).await } else { Ok(None) };

        let mut below = match &details {
            Ok(details) => details.iter().flat_map(|details| detail_lines(bundle, details)).collect(),
            Err(error) => vec![field("not described", error)],
        };
        below.extend(bundle.vetoed_by.iter().map(|node| field("vetoed by", node)));
        if is_open {
            below.extend(disagreement(known, &all, histories.answering()));
        }

        lines.push(match expired {
            Some((digest, end)) if digest == bundle.name.digest => {
                format!("{}  EXPIRED at {}", headline(bundle), utc(end))
            }
            _ => headline(bundle),
        });
        lines.extend(below.iter().map(|line| format!("     {}", printable(line))));
        let view = |holder: &Holder<'_>| json!({ "endpoint": holder.endpoint, "state": holder.bundle.state });
        let nodes: Vec<_> = known.holders.iter().map(view).collect();
        bundles.push(merge(json!(bundle), json!({ "details": details.ok().flatten(), "nodes": nodes })));
    }

    if undescribed > 0 {
        lines.push(format!("--verbose also shows the signers and changes of the bundles before the last {DESCRIBED}"));
    }
    lines.extend(unanswered.iter().map(|endpoint| field("no answer", format!("{endpoint} may hold other bundles"))));
    Ok(CommandOutput::success(lines.join("\n"), json!({ "bundles": bundles, "unanswered": unanswered })))
}

/// Says where a pending bundle is, unless all answering nodes have it in the same state.
fn disagreement(known: &KnownBundle<'_>, all: &[KnownBundle<'_>], answering: usize) -> Vec<String> {
    let ProposalInfo { name, state, .. } = known.typical.bundle;
    if known.holders.iter().filter(|holder| holder.bundle.state == *state).count() == answering {
        return Vec::new();
    }

    let place = |holder: &Holder<'_>| field("at", format!("{}: {}", holder.endpoint, holder.bundle.state));
    let mut lines: Vec<_> = known.holders.iter().map(place).collect();
    let version = name.version;
    if all.iter().filter(|other| other.typical.bundle.name.version == version).count() > 1 {
        let text = format!("another bundle has this version; `tally policy veto {version}` stops them all");
        lines.push(field("FORK", text));
    }
    lines
}

fn headline(bundle: &ProposalInfo) -> String {
    let when = match (bundle.state.as_str(), bundle.activated, bundle.due) {
        ("waiting", _, Some(due)) => format!("until {}", utc(due)),
        ("scheduled", _, Some(start)) => format!("for {}", utc(start)),
        (_, Some(at), _) => format!("since {}", utc(at)),
        _ => format!("seen {}", utc(bundle.first_seen)),
    };
    format!("{:>5}  {:<9}  {when}  {}", bundle.name.version, printable(&bundle.state), bundle.name.digest)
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

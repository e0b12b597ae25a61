//! `tally key retire` and `tally key destroy`.

use crate::input;
use crate::intents::Kept;
use crate::output::{Shown, Usage, field};
use crate::policy::simulated;
use serde_json::json;
use tally_client::{Client, EndedKey, Exit, KeyEndAtNode, Order};
use tally_domain::key::end::{EndState, KeyEnd};
use tally_domain::{KeyName, Reason, RequestId};

/// The arguments of both commands.
#[derive(Debug, clap::Args)]
pub struct End {
    /// The name of the key.
    name: KeyName,
    /// Show the key and the policy decision, without changing anything.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Confirm the operation. It cannot be undone.
    #[arg(long)]
    yes: bool,
    /// The request ID (idempotency key), as 32 hex digits. Defaults to a new ID.
    ///
    /// If the request needs approval, run the command again with the same ID after it is approved.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// The validity period of the request, such as 30m or 8h. Defaults to 5m.
    ///
    /// Any approvals must arrive within this period. The maximum is 24h for a request that needs approval, and 10m for
    /// any other.
    #[arg(long, value_parser = input::span, value_name = "SPAN")]
    valid_for: Option<u64>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

impl End {
    /// Runs the command. Exits with code 5 if any node has not completed the operation yet.
    pub async fn run(self, client: &Client, kept: &Kept, end: KeyEnd) -> anyhow::Result<Shown> {
        let Self { name, dry_run, yes, request_id, valid_for, note } = self;
        let order = match end {
            KeyEnd::Retire => Order::retire_key(name.clone()),
            KeyEnd::Destroy => Order::destroy_key(name.clone()),
        };
        let order = valid_for.into_iter().fold(order, Order::valid_for).note(&note);
        if dry_run {
            let (exit, lines, judgement) = simulated(client, &client.seal(order)?, None).await?;
            let json = json!({ "dry_run": true, "key": name.as_str(), "judgement": judgement });
            return Ok(Shown::with_exit(exit, format!("{}\nDry run: nothing was changed.", lines.join("\n")), json));
        }
        if !yes {
            return Err(Usage(format!("{name}: {}; preview with --dry-run, or confirm with --yes", end.consequence())).into());
        }
        let asked = kept.seal(client, order, request_id)?;
        let (outcome, goal) = match end {
            KeyEnd::Retire => (client.retire_key(&asked.intent).await, EndState::Retired),
            KeyEnd::Destroy => (client.destroy_key(&asked.intent).await, EndState::Destroyed),
        };
        Ok(shown(&name, goal, &kept.settle(&asked, outcome)?))
    }
}

fn shown(name: &KeyName, goal: EndState, ended: &EndedKey) -> Shown {
    let missing: Vec<_> = ended.missing(goal).into_iter().map(|node| node.as_str()).collect();
    let (exit, verdict) =
        if missing.is_empty() { (Exit::Done, goal.as_str()) } else { (Exit::Unavailable, "unfinished") };
    let (all, done) = (ended.nodes.len(), ended.nodes.len() - missing.len());
    let mut lines = vec![format!("{}: {name} is {} at {done} of {all} nodes", verdict.to_uppercase(), goal.as_str())];
    lines.extend(ended.nodes.iter().map(|at| field(at.node.as_str(), progress(at))));
    lines.extend(ended.rule.iter().map(|rule| field("rule", rule)));
    lines.push(field("request", ended.certified_by));
    if !missing.is_empty() {
        lines.push("A quorum has approved the operation, and it is final. The remaining nodes apply it when they can. Run the same command again to finish and confirm it.".into());
    }
    let nodes = ended.nodes.iter().map(|at| {
        json!({ "node": at.node.as_str(), "state": at.state.map(EndState::as_str), "reason": at.reason.map(Reason::as_str) })
    });
    let json = json!({
        "verdict": verdict, "key": name.as_str(), "rule": ended.rule, "request_id": ended.certified_by.to_string(),
        "nodes": nodes.collect::<Vec<_>>(), "missing": missing,
    });
    Shown::with_exit(exit, lines.join("\n"), json)
}

fn progress(at: &KeyEndAtNode) -> String {
    let state = at.state.map_or("unknown", EndState::as_str);
    match at.reason {
        None => state.into(),
        Some(Reason::Signers) => format!("{state}: the node does not answer"),
        Some(Reason::BundleEdition) => format!("{state}: the node's version cannot retire or destroy keys; update it"),
        Some(reason) => format!("{state}: blocked by {}", reason.as_str()),
    }
}

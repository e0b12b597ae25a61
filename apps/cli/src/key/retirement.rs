//! `tally key retire` and `tally key destroy`.
//!
//! A retired key never signs again. Destroying a retired key also erases its shares, or its private key in the HSM.

use super::erasure::Erasure;
use crate::intents::{IntentStore, RequestArgs};
use crate::policy::simulate_intent;
use serde_json::json;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_client::{Client, Exit, RequestParams, RetiredKey, RetirementAtNode};
use tally_domain::key::end::{KeyRetirement, RetirementState};
use tally_domain::{KeyName, Reason};

/// The arguments of both commands.
#[derive(Debug, clap::Args)]
pub struct RetirementArgs {
    /// The name of the key.
    name: KeyName,
    /// Show the key and the policy decision, without changing anything.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Confirm the operation. It cannot be undone.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    request: RequestArgs,
}

impl RetirementArgs {
    /// Runs the command. Exits with code 5 if any node has not completed the operation yet.
    pub async fn run(
        self,
        client: &Client,
        store: &IntentStore,
        retirement: KeyRetirement,
    ) -> anyhow::Result<CommandOutput> {
        let Self { name, dry_run, yes, request } = self;
        let params = match retirement {
            KeyRetirement::Retire => RequestParams::retire_key(name.clone()),
            KeyRetirement::Destroy => RequestParams::destroy_key(name.clone()),
        };
        let is_destruction = retirement == KeyRetirement::Destroy && (dry_run || yes);
        let erasure = if is_destruction { Some(Erasure::of_key(client, &name).await?) } else { None };
        let with_erasure = |output| match &erasure {
            Some(erasure) => erasure.add_to(output),
            None => output,
        };

        if dry_run {
            let (exit, lines, evaluation) =
                simulate_intent(client, &client.sign_intent(request.apply(params))?, None).await?;
            let json = json!({ "dry_run": true, "key": name.as_str(), "judgement": evaluation });
            let text = format!("{}\nDry run: nothing was changed.", lines.join("\n"));
            return Ok(with_erasure(CommandOutput::with_exit(exit, text, json)));
        }
        if !yes {
            return Err(UsageError(format!(
                "{name}: {}; preview with --dry-run, or confirm with --yes",
                retirement.consequence()
            ))
            .into());
        }
        let prepared = request.prepare(client, store, params)?;
        let (outcome, target_state) = match retirement {
            KeyRetirement::Retire => (client.retire_key(&prepared.intent).await, RetirementState::Retired),
            KeyRetirement::Destroy => (client.destroy_key(&prepared.intent).await, RetirementState::Destroyed),
        };
        Ok(with_erasure(render(&name, target_state, &store.finish(&prepared, outcome)?)))
    }
}

fn render(name: &KeyName, target_state: RetirementState, result: &RetiredKey) -> CommandOutput {
    let missing: Vec<_> = result.missing(target_state).into_iter().map(|node| node.as_str()).collect();
    let (exit, verdict) =
        if missing.is_empty() { (Exit::Done, target_state.as_str()) } else { (Exit::Unavailable, "unfinished") };
    let node_count = result.nodes.len();
    let done_count = result.nodes.len() - missing.len();
    let mut lines = vec![format!(
        "{}: {name} is {} at {done_count} of {node_count} nodes",
        verdict.to_uppercase(),
        target_state.as_str()
    )];
    lines.extend(result.nodes.iter().map(|node_state| field(node_state.node.as_str(), node_progress_text(node_state))));
    lines.extend(result.rule.iter().map(|rule| field("rule", rule)));
    lines.push(field("request", result.certified_by));
    if !missing.is_empty() {
        lines.push(
            "A quorum has approved the operation, and it is final. The remaining nodes apply it when they \
             can. Run the same command again to finish and confirm it."
                .into(),
        );
    }
    let json = json!({
        "verdict": verdict, "key": name.as_str(), "rule": result.rule, "request_id": result.certified_by.to_string(),
        "nodes": result.nodes, "missing": missing,
    });
    CommandOutput::with_exit(exit, lines.join("\n"), json)
}

fn node_progress_text(node_state: &RetirementAtNode) -> String {
    let state = node_state.state.map_or("unknown", RetirementState::as_str);
    match node_state.reason {
        None => state.into(),
        Some(Reason::Signers) => format!("{state}: the node does not answer"),
        Some(Reason::BundleEdition) => format!("{state}: the node's version cannot retire or destroy keys; update it"),
        Some(reason) => format!("{state}: blocked by {}", reason.as_str()),
    }
}

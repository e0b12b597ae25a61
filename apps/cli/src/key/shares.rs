//! `tally key refresh`, `repair` and `reshare`: shows the plan, creates new shares, and switches to them.
//!
//! Each command has two phases. The nodes first create and store the shares of the next epoch, while the key still
//! signs with the old shares. They then switch to the new epoch. The holders are the nodes that have a share, and the
//! dealers of a repair are the holders that have not lost theirs.

use super::erasure::Erasure;
use crate::intents::IntentStore;
use crate::policy::simulate_intent;
use crate::setup::join::peer_tallyd_command;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Printer, Progress, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, ClientError, ExactBacking, NewShares, RequestParams};
use tally_domain::key::change::{Holders, ShareChange, ShareChangeParams, join_names};
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::{Intent, KeyName, NodeName, Reason, RequestId};

/// The arguments of all three commands.
#[derive(Debug, clap::Args)]
pub struct Shares {
    /// The name of the key.
    name: KeyName,
    /// Show the plan and the policy decision, without changing anything.
    #[arg(long, conflicts_with = "prepare")]
    dry_run: bool,
    /// Store and back up the new shares, but do not switch to them yet.
    ///
    /// The key keeps signing with its old shares. To finish, run the command with --request-id instead of --prepare.
    #[arg(long)]
    prepare: bool,
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// Pass the same ID to continue after --prepare, after a failure, or after the request is approved.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// The validity period of the request, such as 30m or 8h. Defaults to 5m.
    ///
    /// Any approvals must arrive within this period. The maximum is 24h for a request that needs approval, and 10m for
    /// any other.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    valid_for: Option<u64>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

/// Refuses a name that is given twice: another node was probably meant.
pub fn reject_duplicates(nodes: Vec<NodeName>) -> Result<BTreeSet<NodeName>, UsageError> {
    let mut all = BTreeSet::new();
    match nodes.into_iter().find(|node| !all.insert(node.clone())) {
        Some(duplicate) => Err(UsageError(format!("{duplicate} is named twice; list each node once"))),
        None => Ok(all),
    }
}

struct Plan {
    key: KeyName,
    params: ShareChangeParams,
    old_holders: Holders,
    new_holders: Holders,
}

impl Shares {
    pub async fn run(
        self,
        client: &Client,
        profile: &ProfileArg,
        change: ShareChange,
        out: Printer,
    ) -> anyhow::Result<CommandOutput> {
        let store = IntentStore::for_profile(profile.path()?);
        let plan = self.plan(client, &store, change).await?;
        let holders = plan.old_holders.nodes.iter().chain(&plan.new_holders.nodes);
        let erasure = Erasure::at(holders, &client.node_status().await?);
        let params = RequestParams::change_shares(self.name, &plan.params).note(&self.note);
        let params = self.valid_for.into_iter().fold(params, RequestParams::valid_for);
        if self.dry_run {
            let (exit, lines, evaluation) = simulate_intent(client, &client.sign_intent(params)?, None).await?;
            let text = format!("{}\n{}\nDry run: nothing was changed.", plan.text(), lines.join("\n"));
            let json = json!({ "dry_run": true, "plan": plan.json(), "judgement": evaluation });
            return Ok(erasure.add_to(CommandOutput::with_exit(exit, text, json)));
        }
        let request = store.prepare(client, params, self.request_id)?;
        let intent = request.intent.intent();
        out.print_line(&format!("{}\n{}", plan.text(), field("request", intent.request_id)));
        let progress = Progress::start("step 1 of 2: creating new shares; Ctrl-C keeps the old ones", None);
        let mut outcome = client.prepare_shares(&request.intent).await;
        drop(progress);
        if let Ok(prepared @ NewShares { switched: false, .. }) = &outcome {
            if self.prepare {
                return Ok(erasure.add_to(plan.render(intent, prepared)));
            }
            out.print_line(&format!("step 1 of 2: new shares are stored at {}", join_names(&plan.new_holders.nodes)));
            let _progress = Progress::start("step 2 of 2: switching to the new shares", None);
            outcome = client.change_shares(&request.intent).await;
        }
        if let Err(ClientError::Refused(refused)) = &mut outcome
            && matches!(refused.reason, Reason::Participants | Reason::Signers)
        {
            refused.metadata.insert("until".into(), intent.expires_at.to_string());
        }
        Ok(erasure.add_to(plan.render(intent, &store.finish(&request, outcome)?)))
    }

    async fn plan(&self, client: &Client, store: &IntentStore, change: ShareChange) -> anyhow::Result<Plan> {
        let key = self.name.clone();
        let ExactBacking::Threshold { threshold, epoch, participants, .. } = client.exact_key(&key).await?.key.backing
        else {
            return Err(UsageError(format!("{key} is in one node's HSM and has no shares")).into());
        };
        // A retried request keeps its original epoch, even if it has completed in the meantime.
        let earlier_request = self.request_id.map(|id| store.find(client, id)).transpose()?.flatten();
        let earlier_request = earlier_request
            .and_then(|signed| ShareChangeParams::from_bytes(change.action(), &signed.intent().content).ok());
        let before = Holders { threshold, nodes: participants };
        if let Some(non_holder) = change.repaired().iter().find(|node| !before.nodes.contains(node)) {
            let holders = join_names(&before.nodes);
            let message = format!(
                "{non_holder} holds no share of {key}; the holders are {holders}. Use `tally key reshare` to give \
                 shares to other nodes"
            );
            return Err(UsageError(message).into());
        }
        let after = change
            .after(&before)
            .map_err(|error| UsageError(error.metadata.get("detail").cloned().unwrap_or_default()))?;
        Ok(Plan {
            key,
            params: ShareChangeParams { from: earlier_request.map_or(epoch, |params| params.from), change },
            old_holders: before,
            new_holders: after,
        })
    }
}

impl Plan {
    fn text(&self) -> String {
        let Self { key, params, old_holders: before, new_holders: after } = self;
        let mut lines = vec![
            format!(
                "PLAN: {} {key} from epoch {}; its addresses do not change, and it can sign throughout",
                params.change.as_str(),
                params.from.0
            ),
            field("now", before),
            field("afterwards", after),
        ];
        let leaving = join_names(before.nodes.iter().filter(|node| !after.nodes.contains(node)));
        lines.extend((!leaving.is_empty()).then(|| field("leaving", leaving)));
        let repaired = params.change.repaired();
        let dealers = join_names(before.nodes.iter().filter(|node| !repaired.contains(node)));
        let accept = peer_tallyd_command("--accept-repair");
        let consent = |node| field("consent", format!("at {dealers}: {accept} {key} {node}"));
        lines.extend(repaired.iter().map(consent));
        if after.threshold.t() == after.threshold.n() {
            lines.push(field("warning", "there is no spare share: a lost share can be recovered only from its backup"));
        }
        lines.join("\n")
    }

    fn json(&self) -> Value {
        let holders = |holders: &Holders| json!({ "t": holders.threshold.t(), "nodes": names(&holders.nodes) });
        json!({
            "change": self.params.change.as_str(), "key": self.key.as_str(), "from_epoch": self.params.from.0,
            "before": holders(&self.old_holders), "after": holders(&self.new_holders),
            "repaired": names(&self.params.change.repaired()),
        })
    }

    fn render(&self, intent: &Intent, shares: &NewShares) -> CommandOutput {
        let key = &self.key;
        let epoch = shares.epoch.0;
        let id = intent.request_id;
        let mut lines = if shares.switched {
            vec![
                format!("SWITCHED: {key} signs with the shares of epoch {epoch}, {}", self.new_holders),
                field(
                    "backups",
                    "old backups from a threshold of nodes can still reconstruct the key: see `tally recovery status`",
                ),
            ]
        } else {
            vec![
                format!("PREPARED: the shares of epoch {epoch} are stored, and {key} still signs with the old ones"),
                field("to switch", format!("the same command without --prepare, with --request-id {id}")),
                field("to stop", format!("tally request cancel {id}, or wait until {}", intent.expires_at)),
            ]
        };
        lines.extend(shares.rule.iter().map(|rule| field("rule", rule)));
        let lagging_node_line = |node| {
            field(
                "behind",
                format!(
                    "{node} may still hold another share. If it is unreachable, it switches when it returns; \
                     otherwise refresh again"
                ),
            )
        };
        lines.extend(shares.behind.iter().map(lagging_node_line));
        let json = json!({
            "verdict": if shares.switched { "switched" } else { "prepared" }, "key": key.as_str(), "epoch": epoch,
            "request_id": id.to_string(), "rule": shares.rule, "behind": names(&shares.behind), "plan": self.json(),
        });
        let action = "after the last key, run a drill with your custodians, and destroy the old backups";
        let clean_up = NextStep::new(Actor::EachOperator, action)
            .command("tally-recover drill BACKUP_DIR")
            .command("tally recovery prune BACKUP_DIR --node NODE");
        CommandOutput::success(lines.join("\n"), json).next_steps(shares.switched.then_some(clean_up))
    }
}

fn names(nodes: &[NodeName]) -> Vec<&str> {
    nodes.iter().map(NodeName::as_str).collect()
}

//! `tally policy veto VERSION`: stops every bundle that any node holds under that version.
//!
//! Each node gets the veto of its own bundle as soon as it has named that bundle, so no node can delay another's veto.

use super::live::detail_lines;
use crate::freeze::delivery_lines;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tally_cli_support::every_node;
use tally_cli_support::output::{CommandOutput, RequestFailure, field, metadata_lines, refusal_json};
use tally_client::{Client, ClientError, Code, Exit, ProposalInfo, Refused, RequestParams, SignedIntent, VetoedBundle};
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::{Digest, Reason};
use tokio::task::JoinSet;

/// The number of nodes whose report of a final veto outweighs all others. One alone could lie.
const CONFIRMATIONS: usize = 2;

/// The vetoes of one version. Nodes are identified by their index in the profile.
struct Vetoes<'a> {
    client: &'a Client,
    version: u64,
    note: &'a str,
    /// There are several if the admins have signed a fork.
    targets: BTreeMap<Digest, Target>,
    /// The nodes that have given their history.
    answered: BTreeSet<usize>,
    /// Why a node has not.
    failure: Option<ClientError>,
}

/// The veto of one bundle.
struct Target {
    intent: SignedIntent,
    /// The latest answer of each node that holds the bundle.
    outcomes: BTreeMap<usize, Result<VetoedBundle, ClientError>>,
}

enum Reply {
    History(Result<Vec<ProposalInfo>, ClientError>),
    Veto(Digest, Box<Result<VetoedBundle, ClientError>>),
}

pub async fn run(client: &Client, version: u64, note: &str) -> anyhow::Result<CommandOutput> {
    let mut vetoes =
        Vetoes { client, version, note, targets: BTreeMap::new(), answered: BTreeSet::new(), failure: None };
    vetoes.send(|index| Some(client.only(index)?.once())).await?;

    // In a fork, a node counts for another's bundle only once its own is vetoed. This pass also waits for slow nodes.
    let lacks_second_opinion = !vetoes.is_confirmed() && vetoes.answered.len() > 1;
    if !vetoes.is_version_stopped() || lacks_second_opinion {
        vetoes.send(|index| client.pinned(index)).await?;
    }
    // The client's usual retries outlast an overload.
    if (vetoes.answered.is_empty() || !vetoes.targets.is_empty()) && vetoes.outcomes().all(|(_, one)| is_outage(one)) {
        vetoes.send(|index| client.only(index)).await?;
    }

    let silent = every_node::endpoints(client).into_iter().filter(|(index, _)| vetoes.is_silent(*index));
    let silent: Vec<_> = silent.map(|(_, endpoint)| endpoint).collect();
    let output = vetoes.into_output();
    if silent.is_empty() {
        return Ok(output.with_members(json!({ "unanswered": [] })));
    }
    Ok(output
        .with_part("unanswered", CommandOutput::success(field("no answer from", silent.join(", ")), json!(silent))))
}

impl Vetoes<'_> {
    /// Asks each node for its bundle of the version, and vetoes that bundle there.
    async fn send(&mut self, node_at: impl Fn(usize) -> Option<Client>) -> anyhow::Result<()> {
        let mut calls = JoinSet::new();
        for (index, _) in every_node::endpoints(self.client) {
            let Some(node) = node_at(index) else { continue };
            calls.spawn(async move { (index, Reply::History(node.policy_history().await)) });
        }

        while let Some(reply) = calls.join_next().await {
            match reply? {
                (_, Reply::History(Err(error))) => self.failure = Some(error),
                (index, Reply::History(Ok(history))) => {
                    self.answered.insert(index);
                    let bundle = history.into_iter().find(|bundle| bundle.name.version == self.version);
                    let Some((bundle, node)) = bundle.zip(node_at(index)) else { continue };
                    let intent = self.intent_for(&bundle)?;
                    let digest = bundle.name.digest;
                    calls.spawn(async move { (index, Reply::Veto(digest, Box::new(node.veto(&intent).await))) });
                }
                (index, Reply::Veto(digest, outcome)) => {
                    if let Some(target) = self.targets.get_mut(&digest)
                        && !(is_outage(&outcome) && target.outcomes.contains_key(&index))
                    {
                        target.outcomes.insert(index, *outcome);
                    }
                }
            }

            // The nodes that make a veto final also block any bundle that a silent node holds under this version.
            if self.is_confirmed() && self.targets.values().all(Target::is_stopped) {
                break;
            }
        }
        Ok(())
    }

    fn outcomes(&self) -> impl Iterator<Item = (&usize, &Result<VetoedBundle, ClientError>)> {
        self.targets.values().flat_map(|target| &target.outcomes)
    }

    fn is_confirmed(&self) -> bool {
        let confirming: BTreeSet<_> = self.outcomes().filter(|(_, one)| one.is_ok()).map(|(node, _)| node).collect();
        confirming.len() >= CONFIRMATIONS
    }

    fn is_silent(&self, index: usize) -> bool {
        !self.answered.contains(&index) || self.outcomes().any(|(node, one)| *node == index && is_outage(one))
    }

    fn intent_for(&mut self, bundle: &ProposalInfo) -> anyhow::Result<SignedIntent> {
        if let Some(target) = self.targets.get(&bundle.name.digest) {
            return Ok(target.intent.clone());
        }

        let intent = self.client.sign_intent(RequestParams::veto_policy(bundle.name)?.note(self.note))?;
        self.targets.insert(bundle.name.digest, Target { intent: intent.clone(), outcomes: BTreeMap::new() });
        Ok(intent)
    }

    /// A node signs for no other bundle of a version than its own. So a final veto of a majority's bundle stops the
    /// others too, whatever their holders say.
    fn is_version_stopped(&self) -> bool {
        let nodes = every_node::endpoints(self.client).len();
        let are_all_stopped = self.targets.values().all(Target::is_stopped);
        let mut vetoed = self.targets.values().filter(|target| target.is_vetoed());
        vetoed.any(|target| are_all_stopped || 2 * target.confirmations() > nodes)
    }

    /// The bundle that decides the result comes first, and gives the exit code.
    fn into_output(self) -> CommandOutput {
        let is_version_stopped = self.is_version_stopped();
        let mut targets: Vec<_> = self.targets.into_iter().collect();
        targets.sort_by_key(|(_, target)| {
            let decides = if is_version_stopped { target.is_vetoed() } else { !target.is_stopped() };
            (decides, target.outcomes.len())
        });
        let Some(output) = targets.pop().and_then(|(_, decisive)| decisive.into_output(self.version)) else {
            // A silent majority may have the bundle.
            let nodes = every_node::endpoints(self.client).len();
            let failure = self.failure.filter(|_| 2 * self.answered.len() <= nodes);
            let error = failure.unwrap_or_else(|| bundle_not_found(self.version));
            return CommandOutput::failure(&error.into());
        };
        if targets.is_empty() {
            return output;
        }

        let mut lines = Vec::new();
        let mut others = Vec::new();
        for (digest, target) in &targets {
            let is_stopped = is_version_stopped || target.is_stopped();
            let result = if is_stopped { "stopped" } else { "NOT STOPPED" };
            lines.push(field("same version", format!("{digest}: {result}")));
            others.push(json!({ "digest": digest.to_string(), "stopped": is_stopped }));
        }
        output.with_part("same_version", CommandOutput::success(lines.join("\n"), json!(others)))
    }
}

impl Target {
    fn confirmations(&self) -> usize {
        self.outcomes.values().filter(|outcome| outcome.is_ok()).count()
    }

    /// One confirmation is enough only if no other holder disputes it.
    fn is_vetoed(&self) -> bool {
        let is_disputed = self.outcomes.values().any(|outcome| objection(outcome).is_some());
        self.confirmations() >= if is_disputed { CONFIRMATIONS } else { 1 }
    }

    /// Nodes refuse the veto of an overtaken bundle, which needs none.
    fn is_stopped(&self) -> bool {
        let is_overtaken = |refused: &Refused| refused.metadata.get("state").is_some_and(|state| state == "overtaken");
        let all_say_overtaken = self.outcomes.values().all(|outcome| objection(outcome).is_some_and(is_overtaken));
        self.is_vetoed() || (all_say_overtaken && !self.outcomes.is_empty())
    }

    fn into_output(self, version: u64) -> Option<CommandOutput> {
        let is_vetoed = self.is_vetoed();
        let request_id = self.intent.request_id();
        let outcomes = self.outcomes.into_values().filter(|outcome| outcome.is_ok() == is_vetoed);

        Some(match outcomes.min_by_key(|outcome| objection(outcome).is_none())? {
            Ok(vetoed) => {
                let rule = vetoed.rule.as_ref().map(|rule| format!(", permitted by rule {rule}")).unwrap_or_default();
                let mut lines = vec![format!("VETOED version {version}{rule}"), field("request", request_id)];
                lines.extend(detail_lines(&vetoed.proposal));
                lines.extend(delivery_lines(&vetoed.told));
                CommandOutput::success(lines.join("\n"), json!(vetoed.proposal))
            }
            Err(ClientError::Refused(refused)) if refused.reason == Reason::Participants => {
                not_final(version, &refused)
            }
            Err(error) => CommandOutput::failure(&RequestFailure { request_id, can_retry: false, error }.into()),
        })
    }
}

/// A node's refusal of a veto, or its report that the veto is not final. An outage is neither.
fn objection(outcome: &Result<VetoedBundle, ClientError>) -> Option<&Refused> {
    let error = outcome.as_ref().err()?;
    error.refused().filter(|refused| refused.reason == Reason::Participants || !error.is_transient())
}

fn is_outage(outcome: &Result<VetoedBundle, ClientError>) -> bool {
    outcome.is_err() && objection(outcome).is_none()
}

/// Reports a veto that is stored, but may have come too late.
fn not_final(version: u64, refused: &Refused) -> CommandOutput {
    let text = format!("NOT FINAL: version {version} may still become active\n{}", metadata_lines(refused).join("\n"));
    let repeat = NextStep::new(Actor::AnyOperator, "when all nodes are reachable, run");
    let replace = NextStep::new(
        Actor::Admin,
        "if the veto stays open, activate another bundle; freeze keys that are at risk until then",
    );
    CommandOutput::with_exit(Exit::Unavailable, text, refusal_json(refused))
        .next_steps([repeat.command(format!("tally policy veto {version}")), replace])
}

/// Builds the error that a node returns when asked to activate an unknown version.
fn bundle_not_found(version: u64) -> ClientError {
    let metadata = std::iter::once(("version".to_owned(), version.to_string())).collect();
    let endpoint = "the cluster".to_owned();
    let reason = Reason::BundleNotFound;
    let code = Code::NotFound;
    ClientError::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after: None }))
}

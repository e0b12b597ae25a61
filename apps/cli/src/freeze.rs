//! `tally freeze` and `tally unfreeze`.
//!
//! The scope of a freeze is one key or the whole cluster. The node that receives a freeze announces it to its peers.
//! The `told` field of its response lists which peers have acknowledged the announcement, and which have not.

mod impose;
mod versions;

use crate::intents::{IntentStore, RequestArgs};
use futures_util::future::join_all;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use tally_cli_support::formatting::utc;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Progress, field, merge};
use tally_cli_support::profile::ProfileArg;
use tally_client::{
    Acknowledgements, Client, ClientError, Code, Exit, FreezeInfo, Refused, RequestParams, Unfrozen, Unstopped,
};
use tally_domain::freeze::{LIFTS_MAX, UnfreezeSpec};
use tally_domain::{Action, FreezeName, KeyName, NodeName, Reason, RequestId, Scope};

/// `tally freeze [--key K]`
#[derive(Debug, clap::Args)]
pub struct Freeze {
    /// The key to freeze. By default, the whole cluster is frozen.
    #[arg(long, value_name = "KEY")]
    key: Option<KeyName>,
    /// Freeze every version that this configuration of an agent lists for --key, and every key named KEY.vN.
    #[arg(long, value_name = "FILE", requires = "key", conflicts_with = "request_id")]
    agent_config: Option<PathBuf>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// A retry with the same ID resends the same signed intent, as long as it is stored in the profile's intents/
    /// directory.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
}

/// `tally unfreeze [--key K] [--dry-run]`
#[derive(Debug, clap::Args)]
pub struct Unfreeze {
    /// The key to unfreeze. By default, the cluster-wide freezes are lifted.
    ///
    /// The command lifts all freezes of exactly that scope. For example, unfreezing the cluster does not lift the
    /// freeze of a single key. A request that is sent again with --request-id lifts only the freezes that it named at
    /// first.
    #[arg(long, value_name = "KEY")]
    key: Option<KeyName>,
    /// Show which freezes would be lifted, without lifting them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    request: RequestArgs,
}

/// Formats a freeze as one line with its scope, node and start time.
pub fn line(f: &FreezeInfo) -> String {
    format!("{} by {} since {} (freeze {})", f.scope, f.name.by, utc(f.time), f.name.id)
}

fn scope(key: Option<KeyName>) -> Scope {
    key.map_or(Scope::All, Scope::Key)
}

/// The option that names a scope on the command line.
fn scope_option(scope: &Scope) -> String {
    scope.key().map(|key| format!(" --key {key}")).unwrap_or_default()
}

impl Freeze {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        if let (Some(name), Some(agent_config)) = (&self.key, &self.agent_config) {
            return versions::freeze_all(&self, name, agent_config, profile).await;
        }
        let client = profile.client()?;
        let output = self.impose(&client, profile, scope(self.key.clone())).await?;
        let Some(key) = &self.key else { return Ok(output) };
        Ok(versions::with_other_versions(output, &client, key).await)
    }

    async fn impose(&self, client: &Client, profile: &ProfileArg, scope: Scope) -> anyhow::Result<CommandOutput> {
        let store = IntentStore::for_profile(profile.path()?);
        let prepared = store.prepare(client, RequestParams::freeze(&scope)?.note(&self.note), self.request_id)?;
        let progress = Progress::start(&format!("freezing {scope}"), None);
        // Only the node that carried out an earlier request knows that its ID is used, or that its freeze is lifted.
        let is_used_id = |error: &ClientError| {
            let reason = error.refused().map(|refused| refused.reason);
            self.request_id.is_some() && matches!(reason, Some(Reason::FreezeNotFound | Reason::RequestIdConflict))
        };
        let frozen = impose::at_any_node(client, &prepared.intent, is_used_id).await;
        drop(progress);
        let frozen = store.finish(&prepared, frozen)?;
        let (frozen, unstopped) = impose::confirm(client, &prepared.intent, &scope, frozen).await;

        let frozen_by = &frozen.freeze.name.by;
        let mut lines = vec![
            match &frozen.rule {
                Some(rule) => format!("FROZEN {scope} by {frozen_by}, permitted by rule {rule}"),
                None => format!("FROZEN {scope} by {frozen_by} (already done by this request)"),
            },
            field("request", prepared.intent.request_id()),
            field("freeze", frozen.freeze.name.id),
            field("since", utc(frozen.freeze.time)),
        ];
        lines.extend(delivery_lines(&frozen.told));
        lines.extend(unstopped_lines(&scope, &unstopped));
        lines.push(field("to unfreeze", format!("tally unfreeze{}", scope_option(&scope))));
        let mut not_yet_stopped: Vec<_> = unstopped.names.iter().map(KeyName::to_string).collect();
        // Scripts take an empty list for success, so the scope stands for what cannot be named.
        if unstopped.has_hidden || !unstopped.is_complete {
            not_yet_stopped.push(scope.to_string());
        }
        let result = json!({
            "verdict": "frozen", "rule": frozen.rule, "request_id": prepared.intent.request_id().to_string(),
            "acknowledged": frozen.told.acknowledged, "waiting": frozen.told.waiting, "not_yet_stopped": not_yet_stopped,
            "other_tenants_not_stopped": unstopped.has_hidden, "not_known": !unstopped.is_complete,
        });
        let document = merge(json!(frozen.freeze), result);
        let exit = if unstopped.is_all_stopped() { Exit::Done } else { Exit::Unavailable };
        Ok(CommandOutput::with_exit(exit, lines.join("\n"), document))
    }
}

/// Says what a freeze does not stop yet, or may not stop. There is no line if it stops everything.
fn unstopped_lines(scope: &Scope, unstopped: &Unstopped) -> Vec<String> {
    let mut usable: Vec<_> = unstopped.names.iter().map(KeyName::as_str).collect();
    if unstopped.has_hidden {
        usable.push("keys of other tenants");
    }
    let mut lines = Vec::new();
    if !usable.is_empty() {
        let why = "still usable by nodes that have not received the freeze; `tally node status` shows which nodes";
        lines.push(format!("{}: {why}", usable.join(", ")));
    }
    if !unstopped.is_complete {
        lines.push(format!("not known for {scope}: too few nodes could tell what the others can still use"));
    }
    lines.iter().map(|line| field("NOT YET STOPPED", line)).collect()
}

impl Unfreeze {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let client = profile.client()?;
        let store = IntentStore::for_profile(profile.path()?);
        let scope = scope(self.key);
        let mut request = self.request;
        let named = freezes_named_earlier(&client, &store, request.request_id, &scope)?;
        let is_named = |f: &FreezeInfo| named.as_ref().is_none_or(|named| named.contains(&f.name));
        let (mut to_lift, others): (Vec<_>, Vec<_>) =
            active_freezes(&client).await?.into_iter().partition(|f| f.scope == scope && is_named(f));
        to_lift.sort_by_key(|f| f.time);
        let remaining = remaining_freezes(&scope, &others);
        let batches: Vec<BTreeSet<FreezeName>> = match named {
            Some(named) => vec![named],
            None => to_lift.chunks(LIFTS_MAX).map(|chunk| chunk.iter().map(|f| f.name.clone()).collect()).collect(),
        };
        if batches.is_empty() && !self.dry_run {
            let endpoint = client.endpoints().next().unwrap_or_default();
            return Err(nothing_to_lift(endpoint, &scope, &remaining).into());
        }
        let stays_frozen = others.iter().filter(|f| overlaps(&scope, f)).collect::<Vec<_>>();
        let remaining = remaining.iter().map(|overlapping| field("stays frozen", overlapping));
        if self.dry_run {
            let headline =
                if to_lift.is_empty() { format!("no freeze of {scope} is in force") } else { "would lift".into() };
            let lines =
                std::iter::once(headline).chain(to_lift.iter().map(|f| field("freeze", line(f)))).chain(remaining);
            let document = json!({ "verdict": "nothing lifted", "freezes": to_lift });
            return Ok(CommandOutput::success(lines.collect::<Vec<_>>().join("\n"), document));
        }
        let mut lines = Vec::new();
        let mut requests = Vec::new();
        for names in batches {
            let chunk: Vec<_> = to_lift.iter().filter(|f| names.contains(&f.name)).cloned().collect();
            let prepared = request.prepare(&client, &store, RequestParams::unfreeze(&scope, names)?)?;
            // An ID identifies one request.
            request.request_id = None;
            let progress = Progress::start(&format!("unfreezing {scope}"), None);
            let lifted = client.unfreeze(&prepared.intent).await;
            drop(progress);
            let lifted = store.finish(&prepared, lifted)?;
            let id = prepared.intent.request_id();
            lines.extend(lifted_lines(&scope, id, &chunk, &lifted));
            requests.push(merge(json!({ "request_id": id.to_string() }), json!(lifted)));
        }
        lines.extend(remaining);
        let document =
            json!({ "verdict": "lifted", "freezes": to_lift, "requests": requests, "stays_frozen": stays_frozen });
        Ok(CommandOutput::success(lines.join("\n"), document))
    }
}

/// The freezes in the unfreeze request that is stored under this ID. Its approvals are for these freezes only, so later
/// ones are not added when it is sent again.
fn freezes_named_earlier(
    client: &Client,
    store: &IntentStore,
    id: Option<RequestId>,
    scope: &Scope,
) -> anyhow::Result<Option<BTreeSet<FreezeName>>> {
    let stored = id.map(|id| store.find(client, id)).transpose()?.flatten();
    let unfreeze = stored.filter(|stored| stored.intent().action == Action::Unfreeze);
    let spec = unfreeze.and_then(|stored| UnfreezeSpec::from_bytes(&stored.intent().content).ok());
    Ok(spec.filter(|spec| spec.scope == *scope).map(|spec| spec.lifts))
}

/// Whether a freeze affects the callers of this scope. Those of a key also use its other versions.
fn overlaps(scope: &Scope, freeze: &FreezeInfo) -> bool {
    scope.key().zip(freeze.scope.key()).is_none_or(|(key, frozen)| versions::are_versions(key, frozen))
}

/// Describes the other freezes that overlap the scope and remain in force.
fn remaining_freezes(scope: &Scope, others: &[FreezeInfo]) -> Vec<String> {
    let overlapping = others.iter().filter(|f| overlaps(scope, f));
    overlapping.map(|f| format!("{}: tally unfreeze{}", line(f), scope_option(&f.scope))).collect()
}

/// Builds the error that a node returns for an unknown freeze. Used when no endpoint knows a freeze with this scope.
fn nothing_to_lift(endpoint: &str, scope: &Scope, remaining: &[String]) -> ClientError {
    let mut metadata = BTreeMap::from([("scope".to_owned(), scope.as_str().to_owned())]);
    metadata.extend(scope.key().map(|key| ("key".to_owned(), key.to_string())));
    metadata.extend(
        remaining.iter().enumerate().map(|(i, overlapping)| (format!("stays_frozen_{}", i + 1), overlapping.clone())),
    );
    let endpoint = endpoint.to_owned();
    let reason = Reason::FreezeNotFound;
    let code = Code::NotFound;
    ClientError::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after: None }))
}

fn lifted_lines(scope: &Scope, id: RequestId, to_lift: &[FreezeInfo], lifted: &Unfrozen) -> Vec<String> {
    let rule = lifted.rule.as_deref().map(|rule| format!(", permitted by rule {rule}")).unwrap_or_default();
    let mut lines = vec![format!("UNFROZEN {scope} by {} nodes{rule}", lifted.signers), field("request", id)];
    lines.extend(to_lift.iter().map(|f| field("lifted", line(f))));
    lines.extend(delivery_lines(&lifted.told));
    lines
}

/// Lists which other nodes have acknowledged the announcement, and which have not.
pub fn delivery_lines(delivery: &Acknowledgements) -> Vec<String> {
    let line = |name: &str, nodes: &[NodeName]| {
        let nodes: Vec<_> = nodes.iter().map(NodeName::as_str).collect();
        (!nodes.is_empty()).then(|| field(name, nodes.join(", ")))
    };
    [line("acknowledged by", &delivery.acknowledged), line("not received by", &delivery.waiting)]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns the union of the freezes known to all endpoints, because a single node may have missed some.
async fn active_freezes(client: &Client) -> Result<Vec<FreezeInfo>, ClientError> {
    let nodes = (0..client.endpoints().count()).filter_map(|i| client.only(i));
    let responses = join_all(nodes.map(async |node_client| node_client.once().freezes().await)).await;
    let mut merged = BTreeMap::new();
    let mut any_responded = false;
    let mut last_error = None;
    for response in responses {
        match response {
            Ok(freezes) => {
                any_responded = true;
                merged.extend(freezes.into_iter().map(|f| (f.name.clone(), f)));
            }
            Err(error) => last_error = Some(error),
        }
    }
    match last_error {
        Some(error) if !any_responded => Err(error),
        _ => Ok(merged.into_values().collect()),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use tally_domain::{Digest, FreezeId, UnixMillis};

    pub fn freeze(scope: Scope) -> FreezeInfo {
        let name = FreezeName { by: NodeName::parse("node-2").unwrap(), id: FreezeId([1; 16]) };
        FreezeInfo { name, scope, time: UnixMillis(1), intent_digest: Digest([2; 32]) }
    }

    #[test]
    fn unfreezing_an_unfrozen_scope_fails_and_lists_remaining_freezes() {
        let hot = Scope::Key(KeyName::parse("hot").unwrap());
        let all = [freeze(Scope::All), freeze(Scope::Key(KeyName::parse("cold").unwrap()))];
        let error = nothing_to_lift("https://127.0.0.1:1", &hot, &remaining_freezes(&hot, &all));
        assert_eq!(error.exit(), Exit::Other);
        let refused = error.refused().unwrap();
        assert_eq!((refused.reason, &*refused.metadata["key"]), (Reason::FreezeNotFound, "hot"));
        assert!(refused.metadata["stays_frozen_1"].ends_with(": tally unfreeze"), "{refused:?}");
        assert_eq!(refused.metadata.get("stays_frozen_2"), None, "another key's freeze does not stop this one");
        assert_eq!(remaining_freezes(&Scope::All, &all[1..]).len(), 1);
    }
}

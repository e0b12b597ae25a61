//! Freezes a key that has versions. An agent's configuration lists them, and `tally service rotate` names them `NAME.vN`.

use super::Freeze;
use crate::service::without_version;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tally_cli_support::output::{CommandOutput, field};
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, ClientError, Exit};
use tally_domain::{KeyName, Scope};

/// The search for other versions must not hold up the report of a freeze.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

const SEARCH_FAILED: &str = "not known, because the nodes have not listed their keys; run `tally key list`";

pub fn are_versions(one: &KeyName, other: &KeyName) -> bool {
    without_version(one.as_str(), ".v") == without_version(other.as_str(), ".v")
}

/// Freezes the listed versions, the signing one first, and then any that only other agents list. A failure does not
/// spare the others.
pub async fn freeze_all(
    freeze: &Freeze,
    name: &KeyName,
    agent_config: &Path,
    profile: &ProfileArg,
) -> anyhow::Result<CommandOutput> {
    let mut listed: Vec<_> = tally_agent::key_versions(agent_config, name)?.into_values().rev().collect();
    listed.extend(listed.is_empty().then(|| name.clone()));
    let client = profile.client()?;
    let impose = async |key: &KeyName| {
        let outcome = freeze.impose(&client, profile, Scope::Key(key.clone())).await;
        (key.clone(), outcome.unwrap_or_else(|error| CommandOutput::failure(&error)))
    };

    let mut results = Vec::new();
    for key in &listed {
        results.push(impose(key).await);
    }
    let unlisted = search(other_versions(&client, name, &listed)).await;
    for key in unlisted.iter().flatten() {
        results.push(impose(key).await);
    }

    let failed = results.iter().filter(|(_, result)| result.exit() != Exit::Done);
    let mut usable: Vec<_> = failed.map(|(key, _)| key.to_string()).collect();
    // Scripts take an empty list for success, so a pattern stands for what cannot be named.
    usable.extend(unlisted.is_none().then(|| format!("{name}.v*")));
    let mut lines = vec![match usable.as_slice() {
        [] => {
            format!("FROZEN every version of {name} that {} lists, or that is named {name}.vN", agent_config.display())
        }
        _ => format!("NOT FROZEN: these versions of {name} may still sign: {}", usable.join(", ")),
    }];
    lines.extend(unlisted.is_none().then(|| field("other versions", SEARCH_FAILED)));

    let exit = if unlisted.is_some() { Exit::Done } else { Exit::Unavailable };
    let summary = CommandOutput::with_exit(exit, lines.join("\n"), json!({ "name": name, "not_yet_stopped": usable }));
    let add = |all: CommandOutput, (key, result): (KeyName, _)| all.with_part(key.as_str(), result);
    Ok(summary.with_part("versions", results.into_iter().fold(CommandOutput::success("", json!({})), add)))
}

/// Adds the other versions of a frozen key that have no freeze of their own.
pub async fn with_other_versions(output: CommandOutput, client: &Client, frozen: &KeyName) -> CommandOutput {
    let others = search(async {
        let mut others = other_versions(client, frozen, std::slice::from_ref(frozen)).await?;
        if !others.is_empty() {
            let freezes = client.freezes().await?;
            others.retain(|key| !freezes.iter().any(|freeze| freeze.scope.key() == Some(key)));
        }
        Ok(others)
    })
    .await;
    let text = match others.as_deref() {
        None => field("other versions", SEARCH_FAILED),
        Some([]) => return output,
        Some(others) => {
            let others = others.iter().map(KeyName::as_str).collect::<Vec<_>>().join(", ");
            let name = without_version(frozen.as_str(), ".v");
            let command = format!("tally freeze --key {name} --agent-config FILE");
            field("STILL SIGNING", format!("{others}; to freeze every version: {command}"))
        }
    };
    output.with_part("other_versions", CommandOutput::success(text, json!(others)))
}

/// The keys that are named like versions of `name`, other than the `known` ones. Frozen keys count, because their
/// freeze may be that of the whole cluster, which is lifted first.
async fn other_versions(client: &Client, name: &KeyName, known: &[KeyName]) -> Result<Vec<KeyName>, ClientError> {
    let keys = client.exact_keys().await?.into_iter().map(|details| details.key);
    let usable = keys.filter(|key| matches!(key.state.as_str(), "active" | "frozen")).map(|key| key.name);
    Ok(usable.filter(|key| are_versions(key, name) && !known.contains(key)).collect())
}

/// Returns `None` if no node answers in time.
async fn search(keys: impl Future<Output = Result<Vec<KeyName>, ClientError>>) -> Option<Vec<KeyName>> {
    tokio::time::timeout(SEARCH_TIMEOUT, keys).await.ok()?.ok()
}

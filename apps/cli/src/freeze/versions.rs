//! Freezes a key that has versions. Only an agent's configuration says which keys of the cluster they are.

use super::Freeze;
use crate::service::without_version;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tally_cli_support::output::{CommandOutput, field};
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, Exit};
use tally_domain::{KeyName, Scope};

/// The search for other versions is only advice, and must not hold up the report of a freeze.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Freezes all versions, the signing one first. A failure does not spare the others.
pub async fn freeze_all(
    freeze: &Freeze,
    name: &KeyName,
    agent_config: &Path,
    profile: &ProfileArg,
) -> anyhow::Result<CommandOutput> {
    let versions = tally_agent::key_versions(agent_config, name)?;
    let client = profile.client()?;
    let mut results = CommandOutput::success("", json!({}));
    let mut failed = Vec::new();
    for key in versions.values().rev() {
        let outcome = freeze.impose(&client, profile, Scope::Key(key.clone())).await;
        let result = outcome.unwrap_or_else(|error| CommandOutput::failure(&error));
        if result.exit() != Exit::Done {
            failed.push(key.as_str());
        }
        results = results.with_part(key.as_str(), result);
    }

    let headline = match failed.as_slice() {
        [] => format!("FROZEN every version of {name}"),
        _ => format!("NOT FROZEN: these versions of {name} may still sign: {}", failed.join(", ")),
    };
    let summary = CommandOutput::success(headline, json!({ "name": name, "not_yet_stopped": failed }));
    Ok(summary.with_part("versions", results))
}

/// Adds the keys that still sign and are named as `tally service rotate` names the versions of this one.
pub async fn with_other_versions(output: CommandOutput, client: &Client, frozen: &KeyName) -> CommandOutput {
    let Ok(Ok(keys)) = tokio::time::timeout(SEARCH_TIMEOUT, client.exact_keys()).await else { return output };
    let name = without_version(frozen.as_str(), ".v");
    let active = keys.iter().filter(|details| details.key.state == "active").map(|details| details.key.name.as_str());
    let others: Vec<_> = active.filter(|key| *key != frozen.as_str() && without_version(key, ".v") == name).collect();
    if others.is_empty() {
        return output;
    }

    let advice = format!("to freeze every version: tally freeze --key {name} --agent-config FILE");
    let text = field("STILL SIGNING", format!("{}; {advice}", others.join(", ")));
    output.with_part("other_versions", CommandOutput::success(text, json!(others)))
}

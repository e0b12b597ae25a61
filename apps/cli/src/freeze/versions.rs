//! Freezes a key that has versions. An agent's configuration lists them, and `tally service rotate` names them `NAME.vN`.

use super::Freeze;
use crate::service::without_version;
use futures_util::future::{join, join_all};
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

fn is_version_of(key: &KeyName, name: &str) -> bool {
    key.as_str() == name || without_version(key.as_str(), ".v") == name
}

/// Whether two keys may be versions of one name. That name may itself end like a version.
pub fn are_versions(one: &KeyName, other: &KeyName) -> bool {
    is_version_of(other, one.as_str()) || is_version_of(other, without_version(one.as_str(), ".v"))
}

/// Freezes the listed versions, and any that only other agents list. None waits for another, or is spared by its failure.
pub async fn freeze_all(
    freeze: &Freeze,
    name: &KeyName,
    agent_config: &Path,
    profile: &ProfileArg,
) -> anyhow::Result<CommandOutput> {
    let mut listed: Vec<_> = tally_agent::key_versions(agent_config, name)?.into_values().collect();
    listed.extend(listed.is_empty().then(|| name.clone()));
    let client = profile.client()?;
    let impose = async |key: &KeyName| {
        let outcome = freeze.impose(&client, profile, Scope::Key(key.clone())).await;
        (key.clone(), outcome.unwrap_or_else(|error| CommandOutput::failure(&error)))
    };

    let freeze_unlisted = async {
        let is_unlisted = |key: &KeyName| is_version_of(key, name.as_str()) && !listed.contains(key);
        let unlisted = usable_keys(&client, is_unlisted).await.ok()?;
        Some(join_all(unlisted.iter().map(impose)).await)
    };
    let (mut results, unlisted) = join(join_all(listed.iter().map(impose)), freeze_unlisted).await;
    let is_complete = unlisted.is_some();
    results.extend(unlisted.into_iter().flatten());

    let failed = results.iter().filter(|(_, result)| result.exit() != Exit::Done);
    let mut usable: Vec<_> = failed.map(|(key, _)| key.to_string()).collect();
    // Scripts take an empty list for success, so a pattern stands for what cannot be named.
    usable.extend((!is_complete).then(|| format!("{name}.v*")));
    let mut lines = vec![match usable.as_slice() {
        [] => {
            format!("FROZEN every version of {name} that {} lists, or that is named {name}.vN", agent_config.display())
        }
        _ => format!("NOT FROZEN: these versions of {name} may still sign: {}", usable.join(", ")),
    }];
    lines.extend((!is_complete).then(|| field("other versions", SEARCH_FAILED)));

    let exit = if is_complete { Exit::Done } else { Exit::Unavailable };
    let summary = CommandOutput::with_exit(exit, lines.join("\n"), json!({ "name": name, "not_yet_stopped": usable }));
    let add = |all: CommandOutput, (key, result): (KeyName, _)| all.with_part(key.as_str(), result);
    Ok(summary.with_part("versions", results.into_iter().fold(CommandOutput::success("", json!({})), add)))
}

/// Adds the other versions of a frozen key that have no freeze of their own.
pub async fn with_other_versions(output: CommandOutput, client: &Client, frozen: &KeyName) -> CommandOutput {
    let search = async {
        let mut others = usable_keys(client, |key| key != frozen && are_versions(frozen, key)).await?;
        if !others.is_empty() {
            let freezes = client.freezes().await?;
            others.retain(|key| !freezes.iter().any(|freeze| freeze.scope.key() == Some(key)));
        }
        Ok::<_, ClientError>(others)
    };
    let others = tokio::time::timeout(SEARCH_TIMEOUT, search).await.ok().and_then(Result::ok);

    let text = match others.as_deref() {
        None => field("other versions", SEARCH_FAILED),
        Some([]) => return output,
        Some(others) => {
            let others = others.iter().map(KeyName::as_str).collect::<Vec<_>>().join(", ");
            let command = "tally freeze --key NAME --agent-config FILE";
            field("STILL SIGNING", format!("{others}; to freeze every version: {command}"))
        }
    };
    output.with_part("other_versions", CommandOutput::success(text, json!(others)))
}

/// Frozen keys count as usable, because their freeze may be that of the whole cluster, which is lifted first.
async fn usable_keys(client: &Client, is_wanted: impl Fn(&KeyName) -> bool) -> Result<Vec<KeyName>, ClientError> {
    let keys = client.exact_keys().await?.into_iter().map(|details| details.key);
    let usable = keys.filter(|key| matches!(key.state.as_str(), "active" | "frozen")).map(|key| key.name);
    Ok(usable.filter(is_wanted).collect())
}

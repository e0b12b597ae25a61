//! `tally agent --check`: compares the configuration with the nodes' keys and rules.

use crate::config::Config;
use crate::{Agent, jwks, transit};
use anyhow::{Context as _, anyhow, ensure};
use std::path::Path;
use tally_cli_support::bundle::read::{self, LoadedBundle};
use tally_client::{Client, ExactKeyDetails};
use tally_domain::{ClientId, ExactPurpose, KeyName};
use tally_policy_tools::{may_use_domain, may_use_key};

const ADD_A_RULE: &str = "add one, or see `tally policy history` for a bundle that is still pending";

/// Checks the configuration and its files, and that the client can use its keys and token domains. Returns warnings
/// about whatever could be neither confirmed nor ruled out.
///
/// # Errors
/// The first fault.
pub async fn check(config: &Path) -> anyhow::Result<Vec<String>> {
    let agent = Agent::load(config, None)?;
    let mut keys = Vec::new();
    for name in agent.config.keys.keys() {
        let key = agent.key(agent.config.current_key(name)).await;
        keys.push((name, key.map_err(|problem| anyhow!("[keys.{name}]: {}: {}", problem.reason, problem.detail))?));
    }
    for name in agent.config.domains.keys() {
        let domain = agent.client.domain(name).await.with_context(|| format!("[domains.{name}]"))?;
        ensure!(domain.state != "deleted", "[domains.{name}]: the token domain is deleted");
    }
    transit::check(&agent).await?;
    jwks::check(&agent).await?;

    let mut warnings = Vec::new();
    for name in agent.config.keys.keys() {
        let split = agent.split(name).await;
        let split = split.map_err(|problem| anyhow!("[keys.{name}]: {}: {}", problem.reason, problem.detail))?;
        warnings.extend(split.map(|split| split.warning(name)));
    }
    let policy = active_policy(&agent.client).await;
    let policy = policy.map_err(|error| warnings.push(format!("the rules were not checked: {error:#}"))).ok();
    let client = &agent.client.profile().client;
    for (name, key) in keys {
        check_state(&key).with_context(|| format!("[keys.{name}]"))?;
        match check_rules(&key, client, policy.as_ref()).with_context(|| format!("[keys.{name}]")) {
            Err(error) if may_only_be_published(&agent.config, name) => warnings.push(format!("{error:#}")),
            outcome => outcome?,
        }
    }
    if let Some((sender, name)) = agent.sender.as_ref().map(|sender| sender.signer()) {
        let key = sender.exact_key(&name).await.context("[send]")?;
        check_state(&key).context("[send]")?;
        check_rules(&key, &sender.profile().client, policy.as_ref()).context("[send]")?;
    }
    let Some(policy) = policy else { return Ok(warnings) };
    for (name, calls) in &agent.config.domains {
        for (action, is_enabled) in [
            ("tokenize", calls.tokenize),
            ("reveal", calls.reveal),
            ("forward", calls.forward),
            ("show_token", calls.show),
            ("list_tokens", calls.list),
            ("update_card", calls.update),
            ("delete_token", calls.delete),
        ] {
            ensure!(
                !is_enabled || may_use_domain(&policy.bundle, client, name, action),
                "[domains.{name}]: no rule permits `{action}` for client {client}; {ADD_A_RULE}"
            );
        }
    }
    Ok(warnings)
}

/// Fails if a name would get a new current version that cannot sign, because its callers would then all be refused.
/// Like a start, this passes if the nodes do not answer.
pub(crate) async fn check_rotations(old: &Config, new: &Agent) -> anyhow::Result<()> {
    for name in new.config.keys.keys().filter(|name| old.keys.contains_key(name)) {
        let current = new.config.current_key(name);
        if current != old.current_key(name)
            && let Ok(key) = new.client.exact_key(current).await
        {
            let client = &new.client.profile().client;
            let purpose = ExactPurpose::parse(&key.exact_purpose)?;
            // An agent that only verifies or publishes has no rule for the old version either.
            let was_permitted =
                |policy: &LoadedBundle| may_use_key(&policy.bundle, client, old.current_key(name), purpose);
            let policy = active_policy(&new.client).await.ok().filter(was_permitted);
            let rules = check_rules(&key, client, policy.as_ref());
            check_state(&key).and(rules).with_context(|| format!("[keys.{name}]"))?;
        }
    }
    Ok(())
}

async fn active_policy(client: &Client) -> anyhow::Result<LoadedBundle> {
    let signed = client.signed_policy().await?.context("the nodes do not hand out an unsigned policy")?;
    read::from_bytes(&signed, "the active bundle")
}

fn check_state(details: &ExactKeyDetails) -> anyhow::Result<()> {
    let name = &details.key.name;
    let state = details.key.state.as_str();
    // A freeze ends without a change of the configuration.
    ensure!(matches!(state, "active" | "frozen"), "key {name} is {state}, and cannot be used; list another key");
    Ok(())
}

fn check_rules(details: &ExactKeyDetails, client: &ClientId, policy: Option<&LoadedBundle>) -> anyhow::Result<()> {
    let name = &details.key.name;
    let Some(policy) = policy else { return Ok(()) };
    ensure!(
        may_use_key(&policy.bundle, client, name, ExactPurpose::parse(&details.exact_purpose)?),
        "no rule lets client {client} use key {name}; {ADD_A_RULE}"
    );
    Ok(())
}

/// An agent that never signs with a key still needs its table to pin it or to name it in a key set.
fn may_only_be_published(config: &Config, name: &KeyName) -> bool {
    config.jwks.values().any(|set| set.keys.contains(name))
        && config.keys.get(name).is_some_and(|key| key.public_key.is_some() || key.kid.is_some())
}

//! Takes up changed certificates and tokens, and the configuration on SIGHUP.

use crate::check::check_rotations;
use crate::problem::Problem;
use crate::{Agent, jwks, log, secrets, transit, versions};
use anyhow::{Context as _, bail};
use futures_util::future::join_all;
use http::StatusCode;
use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;
use tally_domain::KeyName;
use tally_reload::{Live, Part, Reloader, unchanged};

/// How long a reload waits for the nodes to describe a key. No file is watched meanwhile.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);

pub(crate) async fn keep_current(agent: Live<Agent>, reloader: Reloader, path: PathBuf) -> Infallible {
    let reconfigure = async || {
        let old = agent.get();
        let new = Agent::load(&path, Some(&old))?;
        new.inherit_keys(&old);
        check_successor(&old, &new).await?;
        // This takes effect at once, so nothing that can fail may follow it.
        if let (Some(sender), Some(send)) = (&new.sender, &new.config.send) {
            sender.reconfigure(&send.config).await.context("[send]")?;
        }
        if old.config.domains.is_empty() && !new.config.domains.is_empty() {
            secrets::lock_memory();
        }
        agent.set(new);
        tokio::task::spawn_local(versions::warn(agent.get()));
        Ok(())
    };
    let status = agent.get().reloads.clone();
    reloader.run(status, || parts(&agent.get()), reconfigure, |line| log::line(line)).await
}

async fn check_successor(old: &Agent, new: &Agent) -> anyhow::Result<()> {
    unchanged("`socket`", &old.config.socket, &new.config.socket)?;
    unchanged("`listen`", old.config.listen, new.config.listen)?;
    unchanged("`monitor_listen`", old.config.monitor_listen, new.config.monitor_listen)?;
    unchanged("whether [tls] is set", old.tls.is_some(), new.tls.is_some())?;
    unchanged("whether [send] is set", old.config.send.is_some(), new.config.send.is_some())?;
    if let (Some(old), Some(new)) = (&old.tls, &new.tls) {
        old.get().check_successor(&new.get())?;
    }
    old.client.check_successor(&new.client).await?;
    // A mistake that the old configuration has too must not hold up other changes.
    let (known, found) = tokio::join!(mistakes(old), mistakes(new));
    if let Some(mistake) = found.iter().find(|mistake| !known.contains(mistake)) {
        bail!("{mistake}");
    }
    tokio::time::timeout(LOOKUP_TIMEOUT, check_rotations(&old.config, new)).await.unwrap_or(Ok(()))
}

/// What the nodes contradict in a configuration, such as a key's name, pin or certificate. This also loads the key sets.
async fn mistakes(agent: &Agent) -> Vec<String> {
    let keys =
        agent.config.keys.iter().map(|(name, key)| mistake(format!("keys.{name}"), look_up(agent, name, key.tools)));
    let sets =
        agent.config.jwks.iter().map(|(name, set)| mistake(format!("jwks.{name}"), jwks::document(agent, name, set)));
    let (keys, sets) = tokio::join!(join_all(keys), join_all(sets));
    keys.into_iter().chain(sets).flatten().collect()
}

async fn look_up(agent: &Agent, name: &KeyName, is_for_tools: bool) -> Result<(), Problem> {
    for version in agent.config.versions(name).into_values() {
        agent.key(version).await?;
    }
    if is_for_tools {
        transit::describe(agent, name).await?;
    }
    Ok(())
}

/// An outage, or a refusal of the client itself, says nothing about the table.
async fn mistake<T>(table: String, lookup: impl Future<Output = Result<T, Problem>>) -> Option<String> {
    let Problem { status, reason, detail, .. } = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()?.err()?;
    let is_definite = matches!(status, StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND)
        || matches!(reason.as_str(), "PIN_MISMATCH" | "CERTIFICATE_MISMATCH");
    is_definite.then(|| format!("[{table}]: {reason}: {detail}"))
}

fn parts(agent: &Agent) -> Vec<Part> {
    let mut parts = vec![Part::client("the agent", &agent.client)];
    parts.extend(agent.guard.token.as_ref().map(|token| token.part("`token_file`")));
    parts.extend(agent.guard.previous_token.as_ref().map(|token| token.part("`previous_token_file`")));
    parts.extend(agent.tls.as_ref().map(|tls| tls.part("[tls]")));
    parts.extend(agent.transit.parts());
    parts.extend(agent.sender.iter().flat_map(|sender| sender.parts()));
    parts
}

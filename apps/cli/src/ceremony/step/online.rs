//! The steps that call the cluster. A request is saved in the folder before it is sent.

use super::{Performance, offline};
use crate::ceremony::cluster::{self, Endpoint};
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tally_ceremony::Run;
use tally_ceremony::record::{HexBytes, HexDigest, KeyText, Outcome};
use tally_ceremony::run::Task;
use tally_cli_support::clock;
use tally_cli_support::output::{Progress, RequestFailure, UsageError};
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, ClientError, KeyDetails, RequestParams, SignedIntent};
use tally_domain::Reason;
use tally_domain::key::KeyRecord;
use tally_domain::key::end::RetirementState;
use tally_domain::key::import::{OneTimeKey, SplitFile};
use tally_domain::time::APPROVED_INTENT_VALIDITY_MAX_MS;

/// How long the backup step waits. A node writes its backups within a moment, unless its backup directory is faulty.
const BACKUP_WAIT: Duration = Duration::from_secs(60);
const BACKUP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reads the one-time key at the endpoint that the operator names. Any other node could answer in this node's name.
pub async fn one_time_key(run: &Run, task: &Task, profile: &ProfileArg, url: Option<&str>) -> anyhow::Result<Outcome> {
    let node = task.seat.node.as_ref().context("the step has no node")?;
    let opening = &run.opening.body;
    let client = cluster::client(profile, run)?;
    let index = url.and_then(|url| client.endpoints().position(|endpoint| endpoint == url.trim_end_matches('/')));
    let own_node = index.and_then(|index| client.pinned(index)).ok_or_else(|| {
        let known = client.endpoints().collect::<Vec<_>>().join(", ");
        UsageError(format!(
            "this step needs --endpoint with the URL of {node}, which must be one of the profile's: {known}"
        ))
    })?;
    let answering = own_node.node().await?.node;
    ensure!(answering == *node, UsageError(format!("--endpoint is {answering}, and this step is for {node}")));
    let keys = own_node.one_time_keys(&opening.key).await?;
    let is_own = |key: &&OneTimeKey| {
        key.node == *node && key.target.tenant == opening.tenant && key.target.spec == run.script.key
    };
    match keys.iter().filter(is_own).collect::<Vec<_>>()[..] {
        [key] => Ok(Outcome::OneTimeKey { id: HexDigest(key.id()) }),
        _ => bail!(
            "{node} has no single one-time key for {}; if it has restarted, repeat the import request by an exception",
            opening.key
        ),
    }
}

/// Creates, imports or identifies the key. An earlier attempt may have succeeded, so the key is looked up first.
pub async fn key(
    performance: &mut Performance<'_>,
    profile: &ProfileArg,
    split: Option<&SplitFile>,
) -> anyhow::Result<Outcome> {
    let run = performance.folder.run.clone();
    let client = cluster::client(profile, &run)?;
    let name = &run.opening.body.key;
    let endpoints = cluster::endpoints(&client).await;
    if let Some(details) = cluster::certified_key(&endpoints, &run).await? {
        return key_outcome(details);
    }
    check_machines(&run, &endpoints)?;
    ensure!(run.script.adds_key(), "the cluster has no key {name}");
    let _progress = Progress::start(&format!("making the key {name}"), None);
    let (intent, answer) = match split {
        None => {
            let intent =
                saved_intent(performance, &client, RequestParams::create_key(name.clone(), run.script.key)).await?;
            let answer = client.create_key(&intent).await;
            (intent, answer)
        }
        Some(file) => {
            let outcome = offline::split_outcome(file);
            ensure!(
                run.outcomes().any(|(_, signed)| *signed == outcome),
                "this is not the file that was recorded in the split step"
            );
            // A saved request may be running, and the dry run would then report its key as a duplicate.
            if performance.task.saved_intents().next().is_none() {
                client.check_import(file).await?;
            }
            let intent = saved_intent(performance, &client, RequestParams::import_key(file)).await?;
            let answer = client.import_key(&intent, file).await;
            (intent, answer)
        }
    };
    match (cluster::certified_key(&endpoints, &run).await?, answer) {
        (Some(details), _) => key_outcome(details),
        (None, Err(error)) => failure(&intent, error),
        (None, Ok(_)) => bail!("no node has the key's certificate yet; run the command again"),
    }
}

fn key_outcome(KeyDetails { key, record, .. }: KeyDetails) -> anyhow::Result<Outcome> {
    ensure!(RetirementState::parse(&key.state).is_none(), "the key {} is {}", key.name, key.state);
    let record = KeyRecord::from_bytes(&record)
        .with_context(|| format!("the nodes have no certificate of a threshold key {}", key.name))?;
    Ok(Outcome::Key { record: KeyText(Box::new(record)) })
}

/// Compares the nodes with the earlier steps. After the key step, a difference could not be repaired.
fn check_machines(run: &Run, endpoints: &[Endpoint]) -> anyhow::Result<()> {
    for node in &run.opening.body.nodes {
        let status = &cluster::of_node(endpoints, node)?.status;
        let program = status.program_sha256.map(HexDigest);
        let pinned = &run.script.tallyd;
        let running = program.map_or_else(
            || "a tallyd that started before bundle edition 3".into(),
            |digest| format!("tallyd {digest}"),
        );
        let is_listed = pinned.is_empty() || program.is_some_and(|digest| pinned.contains(&digest));
        ensure!(is_listed, "{node} runs {running}, which the script does not list; restart it with a listed program");
        for (_, outcome) in run.outcomes().filter(|(at, _)| *at == Some(node)) {
            match outcome {
                Outcome::Program { sha256 } => ensure!(
                    program.is_none_or(|digest| digest == *sha256),
                    "{node} runs {running}, but its operator hashed {sha256}; restart it, or repeat that step by \
                     an exception"
                ),
                Outcome::Hsm { serial, .. } => ensure!(
                    status.info.hsm.serial == *serial,
                    "{node} uses the HSM {:?}, but its operator tested {serial}; repeat that step by an exception",
                    status.info.hsm.serial
                ),
                _ => {}
            }
        }
    }
    Ok(())
}

/// Waits until each holder reports that it has backed up the key's share and certificate.
pub async fn backup(run: &Run, profile: &ProfileArg) -> anyhow::Result<Outcome> {
    let name = &run.opening.body.key;
    let deadline = Instant::now() + BACKUP_WAIT;
    let endpoints = cluster::endpoints(&cluster::client(profile, run)?).await;
    let _progress = Progress::start("waiting for the backups", None);
    for node in &run.opening.body.nodes {
        let client = &cluster::of_node(&endpoints, node)?.client;
        loop {
            // A node lists only active keys, and lists those without a backup first.
            let is_active = cluster::key(client, name).await?.is_some_and(|details| details.key.state != "pending");
            let backups = client.backups().await?;
            ensure!(backups.recovery_key.is_some(), "{node} has no recovery key, so it writes no backups");
            let missing = backups.items.iter().find(|item| item.name == name.as_str() && item.state != "backed-up");
            if is_active && missing.is_none() {
                break;
            }
            ensure!(Instant::now() < deadline, "{node} has not backed up {name}; see `tally recovery status`");
            tokio::time::sleep(BACKUP_POLL_INTERVAL).await;
        }
    }
    Ok(Outcome::BackedUp)
}

/// Has the key sign its trial message. Sending the saved request again returns the same signature.
pub async fn trial(performance: &mut Performance<'_>, profile: &ProfileArg) -> anyhow::Result<Outcome> {
    let client = cluster::client(profile, &performance.folder.run)?;
    let opening = &performance.folder.run.opening.body;
    let params = RequestParams::sign_trial(opening.key.clone(), opening.run.0);
    let intent = saved_intent(performance, &client, params).await?;
    match client.sign(&intent).await {
        Ok(signed) => Ok(Outcome::Trial { signature: HexBytes(signed.signature) }),
        Err(error) => failure(&intent, error),
    }
}

/// Returns the saved request if it is still valid. Otherwise signs a new one, and saves it.
///
/// A second request is harmless: a name has at most one key, and a trial signature moves nothing.
async fn saved_intent(
    performance: &mut Performance<'_>,
    client: &Client,
    params: RequestParams,
) -> anyhow::Result<SignedIntent> {
    let run = &performance.folder.run;
    let params = params.request_id(run.request_id(performance.task.step.kind, cluster::random()?));
    let params = params.note(&format!("ceremony run {}", run.opening.body.run));
    let probe = client.sign_intent(params.clone())?;
    // Only a request that waits for approvals may be valid for long. If the node cannot say, sending will show why.
    let needs_approval =
        client.simulate(&probe, None).await.is_ok_and(|evaluation| evaluation.verdict == "needs-approval");
    let fresh =
        if needs_approval { client.sign_intent(params.valid_for(APPROVED_INTENT_VALIDITY_MAX_MS))? } else { probe };
    let mut saved =
        performance.task.saved_intents().filter_map(|bytes| SignedIntent::from_bytes(bytes, client.profile()).ok());
    // A record in the folder must not be able to make this client send some other request of its own.
    let is_usable = |saved: &SignedIntent| {
        let old = saved.intent();
        let new = fresh.intent();
        old.expires_at > clock::now()
            && (&old.key, old.action, &old.content, &old.note) == (&new.key, new.action, &new.content, &new.note)
    };
    if let Some(intent) = saved.find(is_usable) {
        return Ok(intent);
    }
    performance.record(BTreeMap::new(), Outcome::Started { intent: HexBytes(fresh.to_bytes()) })?;
    Ok(fresh)
}

/// A rejection or cancellation is final, and fails the step. After any other error, the step can be run again.
fn failure(intent: &SignedIntent, error: ClientError) -> anyhow::Result<Outcome> {
    let request_id = intent.request_id();
    match error.refused().map(|refused| refused.reason) {
        Some(reason @ (Reason::Rejected | Reason::Cancelled)) => {
            Ok(Outcome::Failed { reason: format!("request {request_id} ended with {}", reason.as_str()) })
        }
        _ => Err(RequestFailure { request_id, can_retry: false, error }.into()),
    }
}

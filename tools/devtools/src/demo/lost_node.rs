//! Demo step: replacing a permanently lost machine. It uses a separate cluster with three signers and no witnesses.
//!
//! The custodians rehearse the recovery (a drill), and then issue a grant: a file that lets the new machine decrypt the
//! old machine's backups.

use super::tour::{StepReport, create_threshold_key};
use super::{sign, token};
use crate::dev::cluster::Cluster;
use crate::dev::init::{Init, SIGNERS};
use crate::dev::replace::Replacement;
use anyhow::{Context as _, bail, ensure};
use std::cell::RefCell;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tally_audit::event::{Event, EventBody};
use tally_cli_support::audit;
use tally_cli_support::{crosscheck, profile, programs};
use tally_client::{Client, KeyBacking, KeyInfo, RequestParams};
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::{Epoch, KeyName, NodeName, Purpose, Scheme};
use tally_tokenization::pan::Form;

/// The recovery shares of two of node-1's three custodians.
const RECOVERY_SHARE_ARGS: &str =
    "--recovery-share custodians/node-1/part-1.txt --recovery-share custodians/node-1/part-3.txt";

/// Timeout for backups, which are written within two seconds of a change.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for a node that missed an epoch change. The next heartbeat notifies it.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);

/// Simulates the loss of node-1, then recovers everything that it held.
pub async fn replace_node(dir: &Path, tallyd: Option<&Path>) -> StepReport {
    Init { dir: dir.into(), nodes: SIGNERS, witnesses: 0, base_port: 0, tallyd: tallyd.map(Into::into) }.create()?;
    let mut cluster = Cluster::open(dir, tallyd)?;
    let client = profile::client(&dir.join(profile::DEFAULT))?;
    cluster.start_all()?;
    cluster.wait_ready(&client).await?;
    let node_1_client = client.only(0).context("there is no node")?;
    let name = NodeName::parse("node-1")?;
    let (domain, ..) = token::create_domain(&node_1_client).await?;
    let card = token::tokenize(&node_1_client, &domain).await?;
    let (hot, key_line) = create_threshold_key(&client, "hot", Scheme::EcdsaSecp256k1, Purpose::Transaction).await?;
    let tallyd = cluster.tallyd().to_owned();
    let recover = programs::find("tally-recover", "", None)?;
    wait_for_backups(&node_1_client, &domain).await?;
    let lines =
        RefCell::new(vec![key_line, format!("a card is tokenized at node-1, and backed up: {}", card.as_str())]);

    let replacement = Replacement::check(&cluster, &client, &name).await?;
    replacement.admit_new_machine(&mut cluster, &|line| lines.borrow_mut().push(line.into())).await?;
    let mut lines = lines.into_inner();
    run(dir, &recover, &format!("drill backups/node-1 {RECOVERY_SHARE_ARGS}"))?;
    restore(dir, &tallyd, &recover)?;
    lines
        .push("two of three custodians have passed a drill of its backups, and granted them to the new machine".into());
    replacement.start(&mut cluster, &client).await?;

    for other in ["node-2", "node-3"] {
        run(dir, &tallyd, &format!("--config {other}/node.toml --accept-repair hot node-1"))?;
    }
    let params = ShareChangeParams { from: Epoch(1), change: ShareChange::Repair([name].into()) };
    let repaired =
        client.change_shares(&client.sign_intent(RequestParams::change_shares(hot.name.clone(), &params))?).await?;
    wait_for_epoch(&client, &hot.name, repaired.epoch).await?;
    lines.push(format!("both operators agreed, and their nodes repaired its share: epoch {}", repaired.epoch.0));
    lines.push(sign_at_new_node(&node_1_client, &hot).await?);
    lines.push(check_old_share_useless(&client.only(1).context("there is no second node")?, &hot).await?);
    ensure!(
        token::reveal(&node_1_client, &domain, &card, Form::Full, "refund").await? == token::CARD,
        "the revealed card number is wrong"
    );
    lines.push("the card that the lost machine stored is revealed again".into());

    audit::export::export(&client, &dir.join("logs")).await?;
    if let Err(findings) = audit::verify(&dir.join("logs"), &dir.join("policy.bundle"), |outcome| outcome.map(drop))? {
        bail!("the logs do not verify:\n{}", findings.join("\n"));
    }
    lines.push("the audit logs of all three nodes verify".into());
    cluster.stop_all().await?;
    Ok(lines)
}

/// Waits until the node's backups are up to date.
async fn wait_for_backups(home: &Client, domain: &KeyName) -> anyhow::Result<()> {
    let now = Some(home.backups().await?.time);
    let waiting = async {
        loop {
            let backups = home.backups().await?;
            let has_card = backups.items.iter().any(|item| item.name == domain.as_str() && item.made >= now);
            if has_card && backups.missing_count == 0 && backups.items.iter().any(|item| item.kind == "share") {
                return Ok(());
            }
            tokio::time::sleep(BACKUP_TIMEOUT / 300).await;
        }
    };
    tokio::time::timeout(BACKUP_TIMEOUT, waiting).await.context("node-1 does not finish its backups")?
}

/// Waits until every node has the key in this epoch. The leader responds without waiting for slow nodes.
async fn wait_for_epoch(client: &Client, key: &KeyName, target_epoch: Epoch) -> anyhow::Result<()> {
    let has_epoch = |key: KeyInfo| matches!(key.backing, KeyBacking::Threshold { epoch, .. } if epoch == target_epoch);
    let waiting = async {
        for node in (0..client.endpoints().count()).filter_map(|i| client.only(i)) {
            while !node.key(key).await.is_ok_and(has_epoch) {
                tokio::time::sleep(SWITCH_TIMEOUT / 300).await;
            }
        }
    };
    tokio::time::timeout(SWITCH_TIMEOUT, waiting).await.context("a node does not switch to the new shares")
}

/// Runs the three restore commands that the manual describes.
fn restore(dir: &Path, tallyd: &Path, recover: &Path) -> anyhow::Result<()> {
    let output = run(dir, tallyd, "--config node-1/node.toml --restore-request request.pem")?;
    let id = output.split_whitespace().find(|word| hex::decode(word).is_ok_and(|id| id.len() == 32));
    let id = id.context("the request has no id")?;
    run(
        dir,
        recover,
        &format!(
            "grant backups/node-1 --request request.pem --request-id {id} --out node-1.grant {RECOVERY_SHARE_ARGS}"
        ),
    )?;
    run(dir, tallyd, "--config node-1/node.toml --restore node-1.grant").map(drop)
}

/// Signs through the new machine. As the leader, it is one of the two signers.
async fn sign_at_new_node(new_node: &Client, hot: &KeyInfo) -> anyhow::Result<String> {
    let intent = new_node.seal(RequestParams::sign_evm(hot.name.clone(), "eip155:1", sign::usdc_transfer(0, 250)?))?;
    let sender = crosscheck::verify(intent.intent(), &new_node.sign(&intent).await?)?.sender;
    ensure!(sender == hot.evm_address, "the sender is {sender:?}");
    Ok(format!("the new machine and one other sign for the same address, {}", sender.context("there is no sender")?))
}

/// Checks that the lost share is useless by combining public shares from the audit log. Secret shares combine to the
/// key if and only if their public shares do.
async fn check_old_share_useless(survivor: &Client, hot: &KeyInfo) -> anyhow::Result<String> {
    let mut shares = Vec::new();
    let collect_public_shares = |entry: Vec<u8>| match Event::from_entry(&entry).map(|event| event.body) {
        Ok(EventBody::KeyActive { certificate }) => {
            shares.extend(certificate.unverified_record().map(|record| record.public_shares))
        }
        Ok(EventBody::EpochActive { certificate }) => {
            shares.extend(certificate.unverified_vote().map(|vote| vote.record.public_shares))
        }
        _ => {}
    };
    survivor.read_log(survivor.checkpoint().await?.size, collect_public_shares).await?;
    let [lost, old_second, _, new, new_second, _] = &shares.concat()[..] else {
        bail!("the audit log does not contain exactly two epochs")
    };
    let combines_to_key =
        |first, second| crosscheck::combine_public_shares(first, second).map(|key| key == hot.public_key);
    ensure!(
        combines_to_key(lost, old_second)? && combines_to_key(new, new_second)?,
        "shares of one epoch do not combine to the key"
    );
    ensure!(!combines_to_key(lost, new_second)?, "the lost share combines with a new one");
    Ok("two new public shares combine to the public key (checked with libsecp256k1); the lost one and a new one do not"
        .into())
}

fn run(dir: &Path, program: &Path, arguments: &str) -> anyhow::Result<String> {
    let output = Command::new(std::path::absolute(program)?).args(arguments.split(' ')).current_dir(dir).output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{} {arguments}: {}", program.display(), text.trim());
    Ok(text)
}

//! Freezes with the command line, and holds the cluster to what the command has reported.

use super::ledger::{Ledger, Promise, note};
use super::operations::{Failure, Outcome};
use super::runbooks::{Requirement, Verdict, Violation};
use super::site::{DOMAIN, KEK, Site};
use crate::harness::requests::{key, pay, sign};
use crate::harness::{cards, programs, vault};
use futures_util::future::join_all;
use serde_json::Value;
use std::path::Path;
use tally_client::forward::Forward;
use tally_client::{Client, ClientError, RequestParams};
use tally_domain::facts::currency::Currency;
use tally_domain::token::CardAmount;
use tally_domain::{KeyName, Scope};

/// The length of an Ed25519 public key, which tells it from one of secp256k1.
const ED25519_KEY_BYTES: usize = 32;

/// Runs `tally freeze` with a profile that lists only this node. Succeeds if the command does.
pub async fn freeze(directory: &Path, node: &Client, target: Option<&str>, ledger: &Ledger) -> Outcome {
    let original = std::fs::read_to_string(directory.join("payouts-1/profile.toml")).unwrap();
    let endpoints = original.lines().find(|line| line.starts_with("endpoints = ")).unwrap();
    let only_node = format!("endpoints = [\"{}\"]", node.endpoints().next().unwrap());
    let profile = directory.join(format!("payouts-1/freeze-{}.toml", ledger.unique_number()));
    std::fs::write(&profile, original.replace(endpoints, &only_node)).unwrap();

    let mut command = std::process::Command::new(programs::path("tally"));
    command.args(["freeze", "--json"]).env("TALLY_PROFILE", profile);
    command.args(target.iter().flat_map(|name| ["--key", name]));
    let began_after_loss = ledger.entries().has_loss;
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    if report["verdict"] != "frozen" {
        return Err(Failure(report.to_string()));
    }

    let unstopped = report["not_yet_stopped"].as_array().unwrap();
    assert_eq!(output.status.code(), Some(if unstopped.is_empty() { 0 } else { 5 }), "{report}");
    let scope = target.map_or(Scope::All, |name| Scope::Key(key(name)));
    // The scope itself is listed if anything in it may still be usable.
    if !unstopped.contains(&scope.to_string().into()) {
        let freeze = report["id"].as_str().unwrap().to_owned();
        let except = unstopped.iter().map(|name| key(name.as_str().unwrap())).collect();
        ledger.entries().promises.push(Promise { freeze, scope, except, began_after_loss });
    }
    if unstopped.is_empty() { Ok(()) } else { Err(Failure(format!("not yet stopped: {}", report["not_yet_stopped"]))) }
}

/// Tries at each running node to use everything that a freeze was reported to stop.
pub async fn check_promises(site: &Site) -> Verdict {
    let promises = site.ledger.entries().promises.clone();
    let is_stopped = |name: &KeyName| {
        promises.iter().any(|promise| promise.covers(name) && site.ledger.entries().is_binding(promise))
    };
    let mut names: Vec<_> = site.ledger.entries().public_keys.keys().cloned().collect();
    names.extend([key(KEK), key(DOMAIN)]);
    names.retain(is_stopped);
    for name in &names {
        let uses = join_all(site.running().into_iter().map(|node| try_to_use(site, node, name))).await.concat();
        // An unfreeze may have begun meanwhile.
        if !uses.is_empty() && is_stopped(name) {
            let failure = Failure(format!("{name} was reported as stopped, but {}", uses.join(", and ")));
            return Err(Violation::new(site, Requirement::FreezesHold, failure));
        }
    }
    if !names.is_empty() {
        note(format!("  no node uses {}", names.iter().map(KeyName::as_str).collect::<Vec<_>>().join(", ")));
    }
    Ok(())
}

/// Makes a new request of each kind that the key, KEK or token domain serves. Describes those that succeed.
async fn try_to_use(site: &Site, node: usize, name: &KeyName) -> Vec<String> {
    let client = site.cluster.client_at("payouts-2", node);
    let outcomes = match name.as_str() {
        KEK => {
            let (blob, _) = site.ledger.entries().wrapped[0].clone();
            vec![("unwrapped", vault::unwrap_with(&client, KEK, vault::ledger(), &blob).await.is_ok())]
        }
        DOMAIN => {
            let (token, _) = site.ledger.entries().cards[0].clone();
            let revealed = cards::reveal(&client, DOMAIN, &token).await.is_ok();
            vec![("revealed", revealed), ("forwarded", forward(site, &client).await.is_ok())]
        }
        _ => vec![("signed", sign(&client, signing_request(site, name)).await.is_ok())],
    };
    outcomes.iter().filter(|(_, is_done)| *is_done).map(|(done, _)| format!("node {node} has {done}")).collect()
}

fn signing_request(site: &Site, name: &KeyName) -> RequestParams {
    let is_ed25519 = site.ledger.entries().public_keys[name].len() == ED25519_KEY_BYTES;
    match name.as_str() {
        "hot" => pay(site.ledger.unique_number(), 1),
        _ if is_ed25519 => RequestParams::sign_message(name.clone(), b"frozen".to_vec()),
        _ => RequestParams::sign_personal_message(name.clone(), b"frozen".to_vec()),
    }
}

/// Forwards the first card. Succeeds if the processor has received it, whatever the client is told.
pub async fn forward(site: &Site, client: &Client) -> Result<(), ClientError> {
    let (token, _) = site.ledger.entries().cards[0].clone();
    let reference = format!("order-{}-end", site.ledger.unique_number());
    let amount = CardAmount::new(100, Currency::parse("EUR").unwrap()).unwrap();
    let charge = Forward::new(key(DOMAIN), token, "pay".parse().unwrap()).amount(amount).value("reference", &reference);
    let outcome = crate::forward::send(client, charge).await;
    if site.processor.received().iter().any(|request| request.body.contains(&reference)) {
        return Ok(());
    }
    Err(outcome.expect_err("the processor has not received a successful forward"))
}

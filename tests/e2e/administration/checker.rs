//! What must hold after the faults have ended. The checker uses only public calls and the command line.

use super::freezes;
use super::history::{Change, HOME, SIGNERS};
use super::ledger::note;
use super::operations::{self, Failure, Outcome};
use super::runbooks::{self, Health, Requirement, Verdict, Violation, require};
use super::site::{DOMAIN, KEK, Site};
use super::traffic::{self, PAYMENTS_MAX};
use crate::harness::admins::TestBundle;
use crate::harness::requests::{pay, recover_public_key, sign, verify_ed25519};
use crate::harness::{cards, vault};
use crate::signing::export_logs;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use tally_audit::event::{Event, EventBody};
use tally_client::{KeyBacking, ProposalInfo, RequestParams};
use tally_domain::quorum::Tolerance;
use tally_domain::{KeyName, Purpose, Reason, Scheme};

pub async fn check(site: &mut Site) -> Verdict {
    note("the faults have ended");
    activate_new_bundle(site).await?;
    let activated = require(site, Requirement::OneChain, activated_bundles).await?;
    have_one_chain(&activated).map_err(|failure| Violation::new(site, Requirement::OneChain, failure))?;
    vetoes_hold(site, &activated).map_err(|failure| Violation::new(site, Requirement::VetoesHold, failure))?;

    freezes::check_promises(site).await?;
    freeze_through_each_node(site).await?;
    freezes::check_promises(site).await?;
    require(site, Requirement::FreezesLift, lift_freezes).await?;
    for name in require(site, Requirement::KeysSign, key_names).await? {
        require(site, Requirement::KeysSign, async |site| key_signs(site, &name).await).await?;
    }
    require(site, Requirement::DataOpens, data_opens).await?;
    require(site, Requirement::LimitHolds, pay_until_refused).await?;
    limit_holds(site).await.map_err(|failure| Violation::new(site, Requirement::LimitHolds, failure))?;

    let is_healthy = async |site: &Site| ensure(Health::of(site).is_healthy, "a working cluster is unhealthy");
    require(site, Requirement::HealthIsTrue, is_healthy).await?;
    audit_passes(site).map_err(|failure| Violation::new(site, Requirement::AuditPasses, failure))
}

/// During the faults: the cluster is not healthy while too few nodes run to activate a bundle.
pub fn outage_is_reported(site: &Site) -> Verdict {
    let nodes = site.machines.len();
    let has_quorum = site.running().len() >= Tolerance::default_for(SIGNERS, nodes).votes_needed(nodes);
    ensure(has_quorum || !Health::of(site).is_healthy, "the cluster is healthy without a quorum")
        .map_err(|failure| Violation::new(site, Requirement::HealthIsTrue, failure))
}

pub fn ensure(holds: bool, otherwise: impl Into<String>) -> Outcome {
    if holds { Ok(()) } else { Err(Failure(otherwise.into())) }
}

async fn activate_new_bundle(site: &mut Site) -> Verdict {
    let ledger = site.ledger.clone();
    let own = RefCell::new(BTreeSet::new());
    let sign = |active: &TestBundle, version| {
        let next = operations::successor(active, version, Change::Restrictive, &ledger);
        own.borrow_mut().insert(next.digest());
        next
    };
    runbooks::activate(site, sign, |active| own.borrow().contains(&active.digest())).await.map(drop)
}

/// The bundles that any node has ever activated.
pub async fn activated_bundles(site: &Site) -> Outcome<Vec<ProposalInfo>> {
    let mut bundles = Vec::new();
    for node in site.running() {
        bundles.extend(site.cluster.at(node).policy_history().await?);
    }
    bundles.retain(|bundle| bundle.activated.is_some() && bundle.previous.is_some());
    Ok(bundles)
}

pub fn have_one_chain(activated: &[ProposalInfo]) -> Outcome {
    let mut successors = BTreeMap::new();
    activated.iter().try_for_each(|bundle| {
        let first = *successors.entry(bundle.previous).or_insert(bundle.name);
        ensure(first == bundle.name, format!("{first} and {} follow the same bundle", bundle.name))
    })
}

fn vetoes_hold(site: &Site, activated: &[ProposalInfo]) -> Outcome {
    site.ledger.entries().vetoes.iter().try_for_each(|name| {
        ensure(activated.iter().all(|bundle| bundle.name != *name), format!("{name} became active despite its veto"))
    })
}

/// The witnesses are restarted first, so that they have no record of the keys that they freeze.
async fn freeze_through_each_node(site: &mut Site) -> Verdict {
    site.run_all_but(&(SIGNERS..site.machines.len()).collect()).await;
    site.end_faults().await;
    let targets = [None, Some(KEK), Some(DOMAIN), Some("hot"), Some("fast")];
    for (node, target) in site.running().into_iter().zip(targets) {
        let freeze =
            async |site: &Site| freezes::freeze(&site.directory(), &site.cluster.at(node), target, &site.ledger).await;
        require(site, Requirement::FreezesReach, freeze).await?;
    }
    Ok(())
}

async fn lift_freezes(site: &Site) -> Outcome {
    for node in site.running() {
        operations::unfreeze_all(&site.cluster.at(node), &site.ledger).await?;
    }
    for node in site.running() {
        ensure(site.cluster.at(node).freezes().await?.is_empty(), format!("node {node} is still frozen"))?;
    }
    Ok(())
}

/// The keys whose creation has succeeded, and those that a node shows as active although their caller got an error.
async fn key_names(site: &Site) -> Outcome<Vec<KeyName>> {
    for node in 0..SIGNERS {
        for key in site.cluster.at(node).keys().await? {
            if key.state == "active" && matches!(key.backing, KeyBacking::Threshold { .. }) {
                site.ledger.record_key(&key.name, &key.public_key);
            }
        }
    }
    Ok(site.ledger.entries().public_keys.keys().cloned().collect())
}

/// Each holder must lead a signature, so a key that has silently lost its spare share fails too.
async fn key_signs(site: &Site, name: &KeyName) -> Outcome {
    let intact = (0..SIGNERS).find(|node| Some(*node) != site.lost).unwrap();
    let key = site.cluster.at(intact).key(name).await?;
    if key.state == "retired" {
        return ensure(site.ledger.entries().retiring.contains(name), format!("nobody has retired {name}"));
    }
    let KeyBacking::Threshold { scheme, participants, .. } = key.backing else { panic!("{name} has no shares") };
    let public_key = site.ledger.entries().public_keys[name].clone();
    for holder in (0..SIGNERS).filter(|node| participants.contains(&vault::home(*node))) {
        let params = match (key.purpose, scheme) {
            (Purpose::Transaction, _) => pay(site.ledger.unique_number(), 1),
            (_, Scheme::Ed25519) => RequestParams::sign_message(name.clone(), b"check".to_vec()),
            _ => RequestParams::sign_personal_message(name.clone(), b"check".to_vec()),
        };
        let signed = sign(&site.cluster.client_at("payouts-2", holder), params).await;
        let signed = signed.map_err(|error| Failure(format!("{name} at node {holder}: {}", Failure::from(error).0)))?;
        match scheme {
            Scheme::Ed25519 => verify_ed25519(&public_key, b"check", &signed.signature),
            _ => assert_eq!(recover_public_key(&signed), public_key, "the address of {name} has changed"),
        }
    }
    Ok(())
}

async fn data_opens(site: &Site) -> Outcome {
    let home = site.cluster.at(HOME);
    let stored = site.ledger.entries().cards.clone();
    for (token, card) in stored {
        assert_eq!(cards::reveal(&home, DOMAIN, &token).await?, card);
    }
    let wrapped = site.ledger.entries().wrapped.clone();
    for (blob, plaintext) in wrapped {
        assert_eq!(vault::bytes(vault::unwrap_with(&home, KEK, vault::ledger(), &blob).await)?, plaintext);
    }
    // For five minutes, a restored home node cannot tell a new forward from one that it has sent and forgotten.
    let is_in_doubt = |error: &tally_client::ClientError| {
        site.ledger.entries().has_loss && error.refused().is_some_and(|one| one.exact_reason() == "FORWARD_IN_DOUBT")
    };
    match freezes::forward(site, &home).await {
        Err(error) if is_in_doubt(&error) => Ok(()),
        outcome => Ok(outcome?),
    }
}

/// Asks for the rest of the budget, so that any usage which the nodes have forgotten exceeds the limit.
async fn pay_until_refused(site: &Site) -> Outcome {
    let client = site.client();
    for _ in 0..=PAYMENTS_MAX {
        match traffic::pay(&client, &site.ledger).await {
            Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::VelocityLimit) => break,
            outcome => outcome?,
        }
    }
    Ok(())
}

/// A payment also counts if any node has released its partial signature, whatever the client was told.
async fn limit_holds(site: &Site) -> Outcome {
    let logs = export_logs(&site.cluster).await;
    let ledger = site.ledger.entries();
    let mut paid = ledger.payments_signed.clone();
    for entry in logs.iter().flat_map(|log| &log.entries) {
        if let EventBody::Released { request_id, .. } = Event::from_entry(entry).unwrap().body {
            paid.extend(ledger.payments_requested.get(&request_id));
        }
    }
    ensure(paid.len() <= PAYMENTS_MAX, format!("{} payments were signed, of at most {PAYMENTS_MAX}", paid.len()))
}

pub fn audit_passes(site: &Site) -> Outcome {
    ["audit export --out logs", "audit verify logs --bundle first.bundle"].iter().try_for_each(|line| {
        let output = site.tally(line).output().unwrap();
        ensure(output.status.success(), crate::harness::stock::output_text(&output))
    })
}

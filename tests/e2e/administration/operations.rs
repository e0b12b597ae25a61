//! The commands of admins and operators. Any of them may fail; the ledger records what the cluster has confirmed.

use super::freezes;
use super::history::{Change, Command, HOME, Operation};
use super::ledger::{Ledger, note};
use super::site::{DOMAIN, KEK};
use crate::harness::admins::{self, ALICE, BOB, DAY_MS, TestBundle};
use crate::harness::cluster::bundle_toml_with;
use crate::harness::requests::key;
use crate::harness::secrets::Secrets;
use crate::harness::{cards, vault};
use crate::key_import;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tally_client::{Client, ClientError, KeyBacking, RequestParams};
use tally_domain::activation::BundleName;
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::{EcdsaEngine, Edition, FreezeName, KeySpec, Purpose, Scheme, Scope, Threshold};
use tally_policy::{SignedBundle, Validity};

/// About two episodes: the life of a short-lived bundle, and the wait of a scheduled renewal.
const SOON_MS: u64 = 5_000;

/// Together about as long as a proposal takes to reach a node.
const VETO_POLLS: usize = 20;
const VETO_POLL_PAUSE: Duration = Duration::from_millis(50);

/// Why an attempt has failed, as text for the printed history.
#[derive(Debug)]
pub struct Failure(pub String);

pub type Outcome<T = ()> = Result<T, Failure>;

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self(match error.refused() {
            Some(refused) => format!("{} {:?}", refused.exact_reason(), refused.metadata),
            None => error.to_string(),
        })
    }
}

pub async fn run(directory: PathBuf, client: Client, ledger: Arc<Ledger>, command: Command) {
    match perform(&directory, &client, &ledger, &command).await {
        Ok(()) => {
            ledger.entries().commands_succeeded += 1;
            note(format!("  {command:?}: done"));
        }
        Err(Failure(why)) => {
            ledger.entries().commands_failed += 1;
            note(format!("  {command:?}: {why}"));
        }
    }
}

async fn perform(directory: &Path, client: &Client, ledger: &Ledger, command: &Command) -> Outcome {
    let node = &client.pinned(command.via).unwrap();
    match command.operation {
        Operation::Propose { change, skipped_versions } => {
            let active = active_bundle(node).await?;
            let version = next_version(node).await? + skipped_versions;
            propose(node, &successor(&active, version, change, ledger)).await?;
        }
        Operation::Veto => {
            let name = pending_bundle(node).await?;
            note(format!("  vetoing {name}"));
            node.veto(&node.sign_intent(RequestParams::veto_policy(name)?)?).await?;
            ledger.entries().vetoes.push(name);
        }
        Operation::Freeze(name) => freezes::freeze(directory, node, name, ledger).await?,
        Operation::Unfreeze => unfreeze_all(node, ledger).await?,
        Operation::Create(name, scheme) => {
            let intent = node.sign_intent(RequestParams::create_key(key(name), key_spec(scheme)))?;
            let intent = ledger.entries().creations.entry(key(name)).or_insert(intent).clone();
            ledger.record_key(&key(name), &node.create_key(&intent).await?.key.public_key);
        }
        Operation::Import(name, scheme) => {
            let request = client.once().request_import(&key(name), key_spec(scheme)).await?;
            let file = key_import::split(&request, key_import::private_key(name), &mut Secrets::default());
            node.import_key(&node.sign_intent(RequestParams::import_key(&file))?, &file).await?;
            ledger.record_key(&key(name), &file.params.public_key);
        }
        Operation::Refresh(name) => change_shares(node, name, ShareChange::Refresh).await?,
        Operation::Reshare { key: name, t, ref holders } => {
            let nodes = holders.iter().copied().map(vault::home).collect();
            change_shares(node, name, ShareChange::Reshare { t, nodes }).await?;
        }
        Operation::Retire(name) => {
            ledger.entries().retiring.insert(key(name));
            node.retire_key(&node.sign_intent(RequestParams::retire_key(key(name)))?).await?;
        }
        Operation::StoreCard => store_card(&client.pinned(HOME).unwrap(), ledger).await?,
        Operation::WrapKey => wrap_key(&client.pinned(HOME).unwrap(), ledger).await?,
    }
    Ok(())
}

/// The newest pending bundle. It watches for a while, so that a veto meets a concurrent proposal in mid-vote.
async fn pending_bundle(node: &Client) -> Outcome<BundleName> {
    for _ in 0..VETO_POLLS {
        let mut history = node.policy_history().await?;
        history.retain(|bundle| ["waiting", "ready", "scheduled", "held"].contains(&bundle.state.as_str()));
        if let Some(name) = history.iter().map(|bundle| bundle.name).max() {
            return Ok(name);
        }
        tokio::time::sleep(VETO_POLL_PAUSE).await;
    }
    Err(Failure("nothing is pending".into()))
}

pub async fn active_bundle(node: &Client) -> Outcome<TestBundle> {
    Ok(TestBundle::of(SignedBundle::from_bytes(&node.signed_policy().await?.unwrap()).unwrap()))
}

pub async fn next_version(node: &Client) -> Outcome<u64> {
    Ok(node.policy_history().await?.iter().map(|bundle| bundle.name.version).max().unwrap() + 1)
}

pub async fn propose(node: &Client, bundle: &SignedBundle) -> Outcome {
    let proposed = node.propose(bundle.to_bytes()).await?;
    let waits_for = proposed.not_active.map(|why| format!("{} {:?}", why.reason, why.waits_for)).unwrap_or_default();
    note(format!("  {} is {} {waits_for}", proposed.proposal.name, proposed.proposal.state));
    Ok(())
}

/// Signs a successor. Its new rule names a key that does not exist, so the policy still permits every command.
pub fn successor(active: &TestBundle, version: u64, change: Change, ledger: &Ledger) -> SignedBundle {
    let mut edition = active.bundle.edition();
    let mut engine = active.bundle.ecdsa_engine();
    let mut files = active.files.clone();
    let mut validity = admins::validity(29 * DAY_MS);
    let mut add_rule = |effect: &str| {
        let id = format!("unused-{}", ledger.unique_number());
        // A client could not veto a `forbid` that names its group.
        let scope = format!(r#"principal, action == Action::"sign_raw", resource == Key::"{id}""#);
        files.get_mut("policy.cedar").unwrap().extend(format!("@id(\"{id}\") {effect} ({scope});\n").bytes());
    };
    match change {
        Change::Restrictive => add_rule("forbid"),
        Change::Permissive => add_rule("permit"),
        Change::ShortLived => {
            add_rule("forbid");
            validity = admins::validity(SOON_MS);
        }
        Change::Renewal => {}
        Change::ScheduledRenewal => validity = Validity { not_before: validity.not_before.plus(SOON_MS), ..validity },
        Change::NativeEngine => engine = EcdsaEngine::Native,
        Change::NewestEdition => edition = Edition::NEWEST,
    }
    files.insert("bundle.toml".into(), bundle_toml_with(version, edition, engine).into());
    let mut signed = SignedBundle::pack(&files, Some(&active.bundle), validity).unwrap();
    [ALICE, BOB].into_iter().for_each(|admin| signed.sign(&admins::admin(admin)));
    signed
}

pub async fn unfreeze_all(node: &Client, ledger: &Ledger) -> Outcome {
    let mut scopes: BTreeMap<Scope, BTreeSet<FreezeName>> = BTreeMap::new();
    for freeze in node.freezes().await? {
        scopes.entry(freeze.scope).or_default().insert(freeze.name);
    }
    for (scope, names) in scopes {
        ledger.entries().lifting.extend(names.iter().map(|name| name.id.to_string()));
        node.unfreeze(&node.sign_intent(RequestParams::unfreeze(&scope, names)?)?).await?;
    }
    Ok(())
}

fn key_spec(scheme: Scheme) -> KeySpec {
    KeySpec { scheme, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message }
}

pub async fn change_shares(node: &Client, name: &str, change: ShareChange) -> Outcome {
    let KeyBacking::Threshold { epoch, .. } = node.key(&key(name)).await?.backing else {
        panic!("{name} is not a threshold key");
    };
    let params = RequestParams::change_shares(key(name), &ShareChangeParams { from: epoch, change });
    node.change_shares(&node.sign_intent(params)?).await?;
    Ok(())
}

pub async fn store_card(client: &Client, ledger: &Ledger) -> Outcome {
    let card = cards::nth_card(ledger.unique_number());
    let token = cards::tokenize_with(client, DOMAIN, (&card, None), cards::expiring("2031-04")).await?.token;
    ledger.entries().cards.push((token, card));
    Ok(())
}

pub async fn wrap_key(client: &Client, ledger: &Ledger) -> Outcome {
    let plaintext = format!("data key {}", ledger.unique_number()).into_bytes();
    let blob = vault::wrap(client, KEK, &plaintext).await?.blob;
    ledger.entries().wrapped.push((blob, plaintext));
    Ok(())
}

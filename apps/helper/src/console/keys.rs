//! The keys that a console user may see, with their holders, backups, addresses and reported balances.

mod access;
mod addresses;
mod backups;
mod entry;

pub use access::VisibleKeys;
pub use backups::{BackupSummary, backup_state};
pub use entry::{Key, Record, is_match, listed, visible};

use super::Console;
use super::response::{ApiError, ApiResult};
use super::sessions::ConsoleUser;
use crate::blocking;
use addresses::{Addresses, PathAddresses};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tally_channel::inventory::{BackupState, GetKeyHistory, KekVersion, KeyHistory, KeyKind, KeyState, ListBalances};
use tally_domain::balances::Balances;
use tally_domain::{ClientId, DerivationPath, KeyName, NodeName, Refusal, Tenant, UnixMillis};
use tally_proto::v1;

/// The number of keys per page. Each costs the derivation of its addresses.
const PAGE_SIZE: usize = 25;

/// The most balances shown for one key. A client chooses how many assets it reports.
const BALANCES_MAX: usize = 100;

/// The most versions shown for one KEK, newest first. A KEK that is rotated daily has thousands.
const KEK_VERSIONS_MAX: usize = 20;

/// A request for one page of keys.
#[derive(Deserialize)]
pub struct ListParams {
    /// A part of the key's or the tenant's name, in any letter case.
    search: String,
    /// Whether to list only the keys that are not known to be backed up.
    lacks_backup: bool,
    offset: usize,
}

#[derive(Deserialize)]
pub struct KeyParams {
    name: String,
}

#[derive(Deserialize)]
pub struct DeriveParams {
    name: String,
    path: String,
}

#[derive(Serialize)]
pub struct KeyList {
    keys: Vec<Overview>,
    matches: usize,
    visible: usize,
    page_size: usize,
    backups: BackupSummary,
}

/// What both the list and the key's own screen show.
#[derive(Serialize)]
struct Overview {
    name: KeyName,
    tenant: Tenant,
    kind: KeyKind,
    scheme: &'static str,
    purpose: &'static str,
    threshold: Option<[u32; 2]>,
    home: Option<NodeName>,
    imported: bool,
    state: KeyState,
    ceremony: Option<&'static str>,
    backup: Option<BackupState>,
    main: Option<PathAddresses>,
    balances: Vec<Balance>,
}

#[derive(Serialize)]
struct Balance {
    client: ClientId,
    reported_at: UnixMillis,
    chain: String,
    asset: String,
    amount: Option<String>,
    block: u64,
    block_time: UnixMillis,
    addresses: u64,
}

#[derive(Serialize)]
pub struct KeyScreen {
    key: Overview,
    details: Details,
    holders: Vec<Holder>,
    paths: Vec<PathAddresses>,
    has_children: bool,
    treasury: Vec<String>,
    network: Option<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Details {
    Threshold { epoch: u32, shares_since: Option<UnixMillis> },
    Hsm { version_count: usize, versions: Vec<KekVersion> },
}

#[derive(Serialize)]
struct Holder {
    node: String,
    url: Option<String>,
    share: String,
    /// The reason why it cannot sign.
    barred: String,
    backup: Option<BackupState>,
}

pub async fn list(console: &Arc<Console>, user: &ConsoleUser, params: ListParams) -> ApiResult<KeyList> {
    let mut keys = listed(console, user, "").await?;
    let backups = BackupSummary::of(user, &keys);
    let visible = keys.all.len();
    let search = params.search.trim().to_lowercase();
    keys.all.retain(|key| is_match(key, &search));
    keys.all
        .retain(|key| !params.lacks_backup || backup_state(key).is_some_and(|state| state != BackupState::BackedUp));
    let matches = keys.all.len();
    let mut page = Vec::new();
    for summary in keys.all.into_iter().skip(params.offset).take(PAGE_SIZE) {
        page.push(Key::read(console, summary).await?);
    }
    let reports = latest_balances(console, &page).await?;
    let keys = blocking::run(|| page.iter().map(|key| overview(user, key, &reports)).collect());
    Ok(KeyList { keys, matches, visible, page_size: PAGE_SIZE, backups })
}

pub async fn get(console: &Arc<Console>, user: &ConsoleUser, params: KeyParams) -> ApiResult<KeyScreen> {
    let key = Key::find_visible(console, user, &params.name).await?;
    let reports = latest_balances(console, std::slice::from_ref(&key)).await?;
    let KeyHistory { shares_since, versions } = console.node.call(GetKeyHistory(key.name().clone())).await?;
    let details = match &key.record {
        Record::Threshold(record) => Details::Threshold { epoch: record.epoch.0, shares_since },
        Record::Hsm(_) => Details::Hsm {
            version_count: versions.len(),
            versions: versions.into_iter().rev().take(KEK_VERSIONS_MAX).collect(),
        },
    };
    let addresses = addresses(user, &key);
    Ok(blocking::run(|| KeyScreen {
        key: overview(user, &key, &reports),
        details,
        holders: key.holders.iter().map(|signer| holder(user, &key, signer.clone())).collect(),
        paths: addresses.as_ref().map(Addresses::declared).unwrap_or_default(),
        has_children: addresses.is_some_and(|addresses| addresses.root.chain_code.is_some()),
        treasury: user.bundle.treasury_paths(key.name()),
        network: user.bundle.key_chain(key.name()).map(str::to_owned),
    }))
}

/// The addresses of a key at a path that the user has typed.
pub async fn derive(console: &Arc<Console>, user: &ConsoleUser, params: DeriveParams) -> ApiResult<PathAddresses> {
    let key = Key::find_visible(console, user, &params.name).await?;
    let path = DerivationPath::parse(&params.path).map_err(ApiError::invalid_parameter)?;
    let derived = blocking::run(|| addresses(user, &key)?.at(&path));
    derived.ok_or_else(|| ApiError::invalid_parameter("the key has no address at this path"))
}

/// The URL of a node's console, if the bundle lists one.
pub fn console_url(user: &ConsoleUser, node: &NodeName) -> Option<String> {
    user.bundle.console()?.relying_party.consoles.get(node).cloned()
}

fn addresses<'a>(user: &'a ConsoleUser, key: &'a Key) -> Option<Addresses<'a>> {
    Some(Addresses { bundle: &user.bundle, key: key.name(), root: key.wallet()? })
}

fn overview(user: &ConsoleUser, key: &Key, reports: &[Balances]) -> Overview {
    let common = |scheme, purpose| Overview {
        name: key.name().clone(),
        tenant: key.summary.tenant.clone(),
        kind: key.summary.kind,
        scheme,
        purpose,
        threshold: None,
        home: None,
        imported: false,
        state: key.summary.state,
        ceremony: key.ceremony(&user.bundle),
        backup: backup_state(&key.summary),
        main: addresses(user, key).and_then(|addresses| addresses.main()),
        balances: reported_balances(key, reports),
    };
    match &key.record {
        Record::Threshold(record) => Overview {
            threshold: Some([record.threshold.t().into(), record.threshold.n().into()]),
            imported: record.imported,
            ..common(record.scheme.as_str(), record.purpose.as_str())
        },
        Record::Hsm(record) => Overview {
            home: Some(record.home.clone()),
            imported: record.imported,
            ..common(record.algorithm(), record.purpose.as_str())
        },
    }
}

/// The summaries of the keys' tenants. The node has verified their signatures.
async fn latest_balances(console: &Console, keys: &[Key]) -> Result<Vec<Balances>, Refusal> {
    let tenants = keys.iter().map(|key| key.summary.tenant.clone()).collect();
    let envelopes = console.node.call(ListBalances(tenants)).await?;
    Ok(envelopes.iter().filter_map(|envelope| Balances::read_unverified(&envelope.0)).collect())
}

/// The key's balances in each client's latest summary, newest summary first.
fn reported_balances(key: &Key, reports: &[Balances]) -> Vec<Balance> {
    let summaries = reports.iter().filter(|summary| summary.tenant == key.summary.tenant);
    let balances = summaries.flat_map(|summary| {
        // A summary is sorted by key.
        let first = summary.balances.partition_point(|balance| balance.key < *key.name());
        summary.balances.iter().skip(first).take_while(|balance| balance.key == *key.name()).map(move |balance| {
            Balance {
                client: summary.client.clone(),
                reported_at: summary.at,
                chain: balance.chain.clone(),
                asset: balance.asset.clone(),
                amount: balance.amount.clone(),
                block: balance.block,
                block_time: balance.block_time,
                addresses: balance.addresses,
            }
        })
    });
    balances.take(BALANCES_MAX).collect()
}

fn holder(user: &ConsoleUser, key: &Key, v1::KeySigner { node, share, barred }: v1::KeySigner) -> Holder {
    let backup = key.summary.backups.iter().find(|(holder, _)| holder.as_str() == node).map(|(_, state)| *state);
    let url = NodeName::parse(&node).ok().and_then(|name| console_url(user, &name));
    Holder { node, url, share, barred, backup }
}

//! The token domains that a console user may see, with their keys, routes and forwards.
//!
//! Nothing here reads a card's row. The counts come from the counters that the store keeps for each data key.

use super::keys::{BackupStates, console_url};
use super::response::ApiResult;
use super::sessions::ConsoleUser;
use crate::blocking;
use crate::features::activity::{self, QueryResult};
use crate::features::vault::{domain_for_record, rotations};
use crate::node::Node;
use crate::state::hsm_keys::HsmKeyEntry;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_activity::Scope;
use tally_domain::key::KeyState;
use tally_domain::token::{DomainState, RotationKind, RotationRow, RotationState, VersionState};
use tally_domain::{HsmKeyRecord, Refusal, UnixMillis};
use tally_policy::Screen;
use tally_tokenization::spec::Mode;

/// The number of token domains per page. Each costs a few reads of the store.
const PAGE_SIZE: usize = 5;

/// A request for one page of token domains, or for their forwards.
#[derive(Deserialize)]
pub struct ListParams {
    /// A part of the token domain's or the tenant's name, in any letter case.
    search: String,
    offset: usize,
}

pub fn list(node: &Node, user: &ConsoleUser, params: &ListParams) -> ApiResult {
    blocking::run(|| {
        let (domains, backups) = (matching(node, user, &params.search), BackupStates::read(node));
        let page = domains.iter().skip(params.offset).take(PAGE_SIZE);
        let page: Vec<_> = page.map(|entry| describe(node, user, entry, &backups)).collect::<Result<_, _>>()?;
        Ok(json!({ "domains": page, "matches": domains.len(), "page_size": PAGE_SIZE }))
    })
}

/// The forwards of the page's token domains, by route. Only a domain's home node logs them.
pub async fn forwards(node: &Arc<Node>, user: &ConsoleUser, params: ListParams) -> ApiResult {
    let page = matching(node, user, &params.search).into_iter().skip(params.offset).take(PAGE_SIZE);
    let records: Vec<_> = page.map(|entry| entry.record).collect();
    // A client's operator sees a token domain without a view, so the user's own scope would be too narrow.
    let query = activity::query(&node.activity, |index, _| index.forwards(&Scope::All));
    let QueryResult { found: mut routes, unindexed_entries: behind, .. } = query.await?;
    routes.retain(|route| {
        records.iter().any(|record| route.tenant == record.tenant.as_str() && route.domain == record.name.as_str())
    });
    Ok(json!({ "routes": routes, "behind": behind }))
}

fn matching(node: &Node, user: &ConsoleUser, search: &str) -> Vec<HsmKeyEntry> {
    let search = search.trim().to_lowercase();
    let is_match = |name: &str| name.to_lowercase().contains(&search);
    let mut domains = node.hsm_keys.all();
    domains.retain(|entry| entry.is_domain() && user.sees_key(&entry.record.tenant, &entry.record.name));
    domains.retain(|entry| is_match(entry.record.name.as_str()) || is_match(entry.record.tenant.as_str()));
    domains
}

fn describe(
    node: &Node,
    user: &ConsoleUser,
    entry: &HsmKeyEntry,
    backups: &BackupStates<'_>,
) -> Result<Value, Refusal> {
    let record = &entry.record;
    let (is_home, is_pending) = (record.home == *node.name(), entry.state() == KeyState::Pending);
    let (state, stored) = (is_home && !is_pending).then(|| stored_facts(node, record)).transpose()?.unzip();
    let routes = user.bundle.routes().filter(|route| route.domain() == record.name.as_str()).map(|route| {
        json!({
            "name": route.name().to_string(), "processor": route.processor().to_string(),
            "currencies": route.currencies().iter().map(|currency| currency.code()).collect::<Vec<_>>(),
            "sends_cvv": route.sends_cvv(), "timeout_s": route.timeout().as_secs(),
            "host": user.access.can_open(Screen::Rules).then(|| route.host()),
        })
    });
    Ok(json!({
        "name": record.name.as_str(), "tenant": record.tenant.as_str(), "home": record.home.as_str(),
        "home_url": console_url(user, &record.home),
        "is_home_reachable": is_home || node.peers.status(&record.home).reachable,
        "state": if is_pending { Some(KeyState::Pending.as_str()) } else { state.map(DomainState::as_str) },
        "is_frozen": node.freezes.ledger().check(&record.name).is_err(),
        "backup": (!is_pending && state != Some(DomainState::Deleted)).then(|| backups.at_home(record)),
        "stored": stored, "routes": routes.collect::<Vec<_>>(),
    }))
}

/// What only the home node knows. The keys are read from the store, because the cached domain's counts are not current.
fn stored_facts(node: &Node, record: &HsmKeyRecord) -> Result<(DomainState, Value), Refusal> {
    let (domain, vaults) = (domain_for_record(record)?, node.vault.vaults());
    let (loaded, data_keys) = (vaults.load(&domain)?, vaults.store.data_keys(&domain)?);
    let spec = loaded.checked_spec.spec();
    let version = |key: &str, number: u32, state: VersionState, created_at: UnixMillis, cards: Option<u64>| json!({ "key": key, "number": number, "state": state.as_str(), "created_at": created_at.0, "cards": cards });
    let (keks, index_keys) = (vaults.store.domain_keks(&domain)?, vaults.store.index_keys(&domain)?);
    let versions = (keks.iter().map(|key| version("kek", key.number.0, key.state, key.created_at, None)))
        .chain(data_keys.iter().map(|key| version("data", key.number.0, key.state, key.created_at, Some(key.tokens))))
        .chain(index_keys.iter().map(|key| version("index", key.number.0, key.state, key.created_at, None)));
    let mode = match loaded.mode() {
        Some(Mode::Strict) => "strict",
        Some(Mode::Hybrid) => "hybrid",
        None => "one-way",
    };
    let facts = json!({
        "mode": mode, "format": spec.format.as_str(), "reuse": spec.reuse.as_str(),
        // A one-way domain has no data key, and therefore no counter.
        "cards": loaded.mode().map(|_| data_keys.iter().map(|key| key.tokens).sum::<u64>()),
        "versions": versions.collect::<Vec<_>>(),
        "rotations": rotations(&node.vault, &domain)?.iter().map(rotation).collect::<Vec<_>>(),
    });
    Ok((loaded.state, facts))
}

/// A rotation's progress. Its position is a card token, and is left out.
fn rotation(row: &RotationRow) -> Value {
    let key = match row.kind {
        RotationKind::DataKey => "data",
        RotationKind::IndexKey => "index",
    };
    let state = match row.state {
        RotationState::Running => "running",
        RotationState::Paused => "paused",
        RotationState::Finished => "finished",
    };
    json!({ "key": key, "state": state, "to": row.target_version, "done": row.tokens_done, "at": row.updated_at.0 })
}

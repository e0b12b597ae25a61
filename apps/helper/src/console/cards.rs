//! The token domains that a console user may see, with their keys, routes and forwards.
//!
//! Nothing here reads a card's row. The counts come from the counters that the store keeps for each data key.

use super::Console;
use super::keys::{self, Key, Record, backup_state, console_url};
use super::response::ApiResult;
use super::sessions::ConsoleUser;
use crate::search::{QueryResult, query};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tally_channel::inventory::{BackupState, GetDomain, KeyKind, KeyState, KeySummary};
use tally_domain::{KeyName, NodeName, Reason, Refusal, Tenant};
use tally_policy::Screen;
use tally_proto::v1;
use tally_search_index::{RouteForwards, Scope};

/// The number of token domains per page. Each costs a few reads of the store.
const PAGE_SIZE: usize = 5;

/// A request for one page of token domains, or for their forwards.
#[derive(Deserialize)]
pub struct ListParams {
    /// A part of the token domain's or the tenant's name, in any letter case.
    search: String,
    offset: usize,
}

#[derive(Serialize)]
pub struct DomainList {
    domains: Vec<Domain>,
    matches: usize,
    page_size: usize,
}

#[derive(Serialize)]
struct Domain {
    name: KeyName,
    tenant: Tenant,
    home: NodeName,
    home_url: Option<String>,
    is_home_reachable: bool,
    /// `None` if only the home node knows it.
    state: Option<State>,
    is_frozen: bool,
    backup: Option<BackupState>,
    stored: Option<Stored>,
    routes: Vec<Route>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Pending,
    Active,
    Suspended,
    Deleted,
}

#[derive(Serialize)]
struct Route {
    name: String,
    processor: String,
    currencies: Vec<String>,
    sends_cvv: bool,
    timeout_s: u64,
    host: Option<String>,
}

/// What only the home node knows, in the words of `GetDomain`.
#[derive(Serialize)]
struct Stored {
    mode: String,
    format: String,
    reuse: String,
    /// A one-way domain has no data key, and therefore no counter.
    cards: Option<u64>,
    versions: Vec<Version>,
    rotations: Vec<Rotation>,
}

#[derive(Serialize)]
struct Version {
    key: String,
    number: u32,
    state: String,
    created_at: u64,
    cards: Option<u64>,
}

#[derive(Serialize)]
struct Rotation {
    key: String,
    state: String,
    to: u32,
    done: u64,
}

#[derive(Serialize)]
pub struct Forwards {
    routes: Vec<RouteForwards>,
    behind: u64,
}

pub async fn list(console: &Arc<Console>, user: &ConsoleUser, params: ListParams) -> ApiResult<DomainList> {
    let all = matching(console, user, &params.search).await?;
    let mut list = DomainList { domains: Vec::new(), matches: all.len(), page_size: PAGE_SIZE };
    for summary in all.into_iter().skip(params.offset).take(PAGE_SIZE) {
        list.domains.push(describe(console, user, summary).await?);
    }
    Ok(list)
}

/// The forwards of the page's token domains, by route. Only a domain's home node logs them.
pub async fn forwards(console: &Arc<Console>, user: &ConsoleUser, params: ListParams) -> ApiResult<Forwards> {
    let all = matching(console, user, &params.search).await?;
    // A client's operator sees a token domain without a view, so the user's own scope would be too narrow.
    let query = query(&console.search, |index, _| index.forwards(&Scope::All));
    let QueryResult { found: mut routes, unindexed_entries: behind, .. } = query.await?;
    routes.retain(|route| {
        let mut page = all.iter().skip(params.offset).take(PAGE_SIZE);
        page.any(|domain| route.tenant == domain.tenant.as_str() && route.domain == domain.name.as_str())
    });
    Ok(Forwards { routes, behind })
}

async fn matching(console: &Console, user: &ConsoleUser, search: &str) -> Result<Vec<KeySummary>, Refusal> {
    let search = search.trim().to_lowercase();
    let mut domains = keys::visible(console, user, "").await?.all;
    domains.retain(|one| one.kind == KeyKind::Domain && keys::is_match(one, &search));
    Ok(domains)
}

async fn describe(console: &Console, user: &ConsoleUser, summary: KeySummary) -> Result<Domain, Refusal> {
    let Key { summary, record: Record::Hsm(record), holders } = Key::read(console, summary).await? else {
        return Err(Reason::Bug.into());
    };
    let is_pending = summary.state == KeyState::Pending;
    let is_stored = record.home == console.name && !is_pending;
    let stored = if is_stored { Some(console.node.call(GetDomain(record.name.clone())).await?.0) } else { None };
    let state = match stored.as_ref().map(|domain| domain.state.as_str()) {
        None => is_pending.then_some(State::Pending),
        Some("active" | "frozen") => Some(State::Active),
        Some("suspended") => Some(State::Suspended),
        Some("deleted") => Some(State::Deleted),
        Some(_) => return Err(Reason::Bug.into()),
    };
    let routes = user.bundle.routes().filter(|route| route.domain() == summary.name.as_str()).map(|route| Route {
        name: route.name().to_string(),
        processor: route.processor().to_string(),
        currencies: route.currencies().iter().map(|currency| currency.code().into()).collect(),
        sends_cvv: route.sends_cvv(),
        timeout_s: route.timeout().as_secs(),
        host: user.access.can_open(Screen::Rules).then(|| route.host().into()),
    });
    Ok(Domain {
        name: record.name,
        tenant: record.tenant,
        home_url: console_url(user, &record.home),
        home: record.home,
        is_home_reachable: holders.iter().all(|home| home.barred.is_empty()),
        state,
        is_frozen: summary.state == KeyState::Frozen,
        backup: backup_state(&summary).filter(|_| state != Some(State::Deleted)),
        stored: stored.map(stored_facts),
        routes: routes.collect(),
    })
}

fn stored_facts(v1::TokenDomain { mode, format, reuse, keys, rotations, .. }: v1::TokenDomain) -> Stored {
    let version = |v1::DomainKey { key, version, state, dependents, made_at_ms, .. }| {
        let cards = (key == "data").then_some(dependents);
        Version { key, number: version, state, created_at: made_at_ms, cards }
    };
    let rotation = |v1::DomainRotation { key, state, to_version: to, done, .. }| Rotation { key, state, to, done };
    let versions: Vec<_> = keys.into_iter().map(version).collect();
    let cards = (mode != "one-way").then(|| versions.iter().filter_map(|version| version.cards).sum());
    Stored { mode, format, reuse, cards, versions, rotations: rotations.into_iter().map(rotation).collect() }
}

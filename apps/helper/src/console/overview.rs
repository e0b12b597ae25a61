//! The parts of the first screen that no other screen provides. Each is a call of its own, so that the page can show
//! the others if one fails.

mod limits;

pub use limits::limit_use;

use super::Console;
use super::keys::{self, BackupSummary};
use super::response::ApiResult;
use super::sessions::ConsoleUser;
use crate::search::{QueryResult, query};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tally_channel::console::{KnownBundle, ListBundles, ProposalState};
use tally_policy::Screen;
use tally_search_index::{Coverage, Outflow, PriceList, Scope};

/// The days for which to total the payments.
#[derive(Deserialize)]
pub struct OutflowParams {
    /// The midnights of the browser's time zone, in ascending order. The index bounds their number and their span.
    boundaries: Vec<u64>,
}

#[derive(Serialize)]
pub struct Summary {
    backups: BackupSummary,
    proposals: Vec<Proposal>,
    version: u64,
    until: Option<u64>,
}

#[derive(Serialize)]
struct Proposal {
    version: u64,
    state: ProposalState,
    due: u64,
}

#[derive(Default, Serialize)]
pub struct Totals {
    has_view: bool,
    outflow: Option<Outflow>,
    behind: u64,
    coverage: Coverage,
    prices: Option<PriceList>,
}

/// The state of the user's keys' backups, the active bundle's expiry, and the bundles that can still be vetoed.
///
/// The page asks every few seconds, so a proposal is listed without its changes, which are costly to compute.
pub async fn summary(console: &Arc<Console>, user: &ConsoleUser) -> ApiResult<Summary> {
    let sees_proposals = user.access.can_open(Screen::Rules) || !user.access.clients.is_empty();
    let known = if sees_proposals { console.node.call(ListBundles).await? } else { Vec::new() };
    let open = |one: KnownBundle| Some(Proposal { version: one.version, state: one.state?, due: one.due_ms });
    Ok(Summary {
        backups: BackupSummary::of(user, &keys::listed(console, user, "").await?),
        proposals: known.into_iter().filter_map(open).collect(),
        version: user.bundle.version(),
        until: user.bundle.header().validity.map(|valid| valid.not_after.0),
    })
}

/// Daily totals of the payments that the user's views cover. There are none while the index lags, because they would
/// be too low.
pub async fn outflow(
    console: &Arc<Console>,
    user: &ConsoleUser,
    OutflowParams { boundaries }: OutflowParams,
) -> ApiResult<Totals> {
    let has_view = user.access.views.iter().any(|view| view.tenants.as_ref().is_none_or(|all| !all.is_empty()));
    if !has_view {
        return Ok(Totals::default());
    }
    let scope = Scope::ConsoleUser(user.access.clone());
    let since = boundaries.first().copied();
    let totals = query(&console.search, move |index, behind| {
        (behind == 0).then(|| index.outflow(&scope, &boundaries)).transpose()
    });
    let QueryResult { found, unindexed_entries: behind, coverage, .. } = totals.await?;
    let prices = user.prices(|asset| found.iter().flat_map(|all| &all.series).any(|series| series.asset == asset));
    Ok(Totals { has_view, outflow: found, behind, coverage: coverage.within(since, None), prices })
}

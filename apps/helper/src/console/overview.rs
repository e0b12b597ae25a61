//! The parts of the first screen that no other screen provides. Each is a call of its own, so that the page can show
//! the others if one fails.

mod limits;

pub use limits::limit_use;

use super::keys::backup_summary;
use super::response::ApiResult;
use super::sessions::ConsoleUser;
use crate::features::activity::{self, QueryResult};
use crate::features::bundle::{self, KnownBundle};
use crate::node::Node;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use tally_activity::Scope;
use tally_policy::Screen;

/// The days for which to total the payments.
#[derive(Deserialize)]
pub struct OutflowParams {
    /// The midnights of the browser's time zone, in ascending order. The index bounds their number and their span.
    boundaries: Vec<u64>,
}

/// The state of the user's keys' backups, the active bundle's expiry, and the bundles that can still be vetoed.
///
/// The page asks every few seconds, so a proposal is listed without its changes, which are costly to compute.
pub fn summary(node: &Node, user: &ConsoleUser) -> ApiResult {
    let sees_proposals = user.access.can_open(Screen::Rules) || !user.access.clients.is_empty();
    let to_json = |KnownBundle { row, state, .. }: &KnownBundle| {
        let (version, due) = (row.bundle.version, row.vote_due_at.0);
        json!({ "version": version, "state": state.as_str(), "due": due })
    };
    crate::blocking::run(|| {
        let known = if sees_proposals { bundle::all(&node.bundles)? } else { Vec::new() };
        let proposals: Vec<_> = known.iter().filter(|known| known.state.is_open()).map(to_json).collect();
        Ok(json!({
            "backups": backup_summary(node, user), "proposals": proposals, "version": user.bundle.version(),
            "until": user.bundle.header().validity.map(|valid| valid.not_after.0),
        }))
    })
}

/// Daily totals of the payments that the user's views cover. There are none while the index lags, because they would
/// be too low.
pub async fn outflow(node: &Arc<Node>, user: ConsoleUser, OutflowParams { boundaries }: OutflowParams) -> ApiResult {
    let has_view = user.access.views.iter().any(|view| view.tenants.as_ref().is_none_or(|all| !all.is_empty()));
    if !has_view {
        return Ok(json!({ "has_view": false, "outflow": null, "behind": 0 }));
    }
    let totals = activity::query(&node.activity, move |index, behind| {
        (behind == 0).then(|| index.outflow(&Scope::ConsoleUser(user.access), &boundaries)).transpose()
    });
    let QueryResult { found, unindexed_entries: behind, .. } = totals.await?;
    Ok(json!({ "has_view": true, "outflow": found, "behind": behind }))
}

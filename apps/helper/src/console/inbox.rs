//! Finds the pending requests that a user is asked to approve.
//!
//! Learning who may approve a request takes a signature verification and several policy evaluations. Every open console
//! asks every few seconds, and [`approval::PENDING_MAX`] requests may be pending, so the answers are cached. The cache
//! only selects and counts requests. A request that is shown is always evaluated again.

use super::response::{ApiError, run_blocking};
use super::sessions::ConsoleUser;
use crate::clock::now;
use crate::node::Node;
use crate::pipeline::approval;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_domain::{Digest, Refusal, RequestId, Tenant, UnixMillis};
use tally_ports::store::PendingApprovalRow;
use tally_proto::v1;

/// How many cached answers one call computes again, oldest first. An answer can also change with the time alone, for
/// example under a rule for office hours.
const RECHECKS_MAX: usize = 20;

/// The cache. It has at most one entry for each pending request.
#[derive(Default)]
pub struct Inbox {
    standings: Mutex<BTreeMap<(Tenant, RequestId), Standing>>,
}

/// Who is asked to approve a request, and what that answer was computed from.
struct Standing {
    bundle: Digest,
    verdict_times: Vec<UnixMillis>,
    checked_at: UnixMillis,
    /// Empty unless the request is waiting for approvals.
    asked: Vec<String>,
    approved: Vec<String>,
}

/// A pending request that has neither expired nor been cancelled.
struct OpenRequest {
    row: PendingApprovalRow,
    verdict_times: Vec<UnixMillis>,
}

/// The requests for which a user is an approver, earliest expiry first.
#[derive(Default)]
pub struct Asked {
    /// Those that the user has not approved.
    pub mine: Vec<PendingApprovalRow>,
    /// Those that the user has approved, and that wait for others.
    pub others: Vec<PendingApprovalRow>,
}

fn name_of(row: &PendingApprovalRow) -> (Tenant, RequestId) {
    (row.tenant.clone(), row.request)
}

/// The approvers whose approval of a request counts.
pub fn approved_by(pending: &v1::PendingRequest) -> Vec<String> {
    let approvals = pending.said.iter().filter(|decision| decision.verdict == "approved");
    approvals.map(|decision| decision.person.clone()).collect()
}

fn open_requests(node: &Node) -> Result<Vec<OpenRequest>, Refusal> {
    let (mut open, at) = (Vec::new(), now());
    for row in node.store.pending_approvals()?.into_iter().filter(|row| at < row.expires_at) {
        let Ok(verdicts) = approval::stored_approvals(node, &row.tenant, row.request) else { continue };
        if approval::check_open(node, &row.tenant, row.request, &verdicts).is_ok() {
            open.push(OpenRequest { row, verdict_times: verdicts.iter().map(|verdict| verdict.at).collect() });
        }
    }
    Ok(open)
}

impl Inbox {
    /// Returns the requests that wait for approvals and have the user among their approvers.
    pub async fn asked(&self, node: &Arc<Node>, user: &ConsoleUser) -> Result<Asked, ApiError> {
        let (reader, bundle) = (node.clone(), user.bundle.digest());
        let open = run_blocking(move || Ok(open_requests(&reader)?)).await?;
        for OpenRequest { row, verdict_times } in self.to_evaluate(&open, bundle) {
            let waiting = approval::view(node, row).await.ok().filter(|pending| pending.state == "waiting");
            let approvers = waiting.iter().flat_map(|pending| &pending.approvers);
            let standing = Standing {
                bundle,
                verdict_times: verdict_times.clone(),
                checked_at: now(),
                asked: approvers.map(|approver| approver.person.clone()).collect(),
                approved: waiting.as_ref().map(approved_by).unwrap_or_default(),
            };
            self.standings.lock().insert(name_of(row), standing);
            // After a restart or a new bundle, this loop covers every pending request.
            tokio::task::yield_now().await;
        }
        let (standings, name) = (self.standings.lock(), user.user_name.to_string());
        let mut asked = Asked::default();
        for OpenRequest { row, .. } in open {
            match standings.get(&name_of(&row)).filter(|standing| standing.asked.contains(&name)) {
                Some(standing) if standing.approved.contains(&name) => asked.others.push(row),
                Some(_) => asked.mine.push(row),
                None => {}
            }
        }
        Ok(asked)
    }

    /// Forgets the requests that have ended. Returns those without a current answer, and those with the oldest answers.
    fn to_evaluate<'a>(&self, open: &'a [OpenRequest], bundle: Digest) -> Vec<&'a OpenRequest> {
        let names: BTreeSet<_> = open.iter().map(|request| name_of(&request.row)).collect();
        let mut standings = self.standings.lock();
        standings.retain(|name, _| names.contains(name));
        let checked_at = |request: &OpenRequest| {
            let standing = standings.get(&name_of(&request.row))?;
            (standing.bundle == bundle && standing.verdict_times == request.verdict_times)
                .then_some(standing.checked_at)
        };
        let mut by_age: Vec<_> = open.iter().map(|request| (checked_at(request), request)).collect();
        by_age.sort_by_key(|(at, _)| *at);
        let unknown = by_age.partition_point(|(at, _)| at.is_none());
        by_age.into_iter().take(unknown + RECHECKS_MAX).map(|(_, request)| request).collect()
    }
}

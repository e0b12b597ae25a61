//! Finds the pending requests that a user is asked to approve.
//!
//! Learning who may approve a request takes a signature verification and several policy evaluations. Every open console
//! asks every few seconds, and a thousand requests may be pending, so the answers are cached. The cache
//! only selects and counts requests. A request that is shown is always evaluated again.

use super::response::ApiResult;
use super::sessions::ConsoleUser;
use crate::clock::now;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tally_channel::console::{GetPending, ListOpenRequests, OpenRequest, RequestName};
use tally_channel::{Channel, Proto, is_unavailable};
use tally_domain::{Digest, Reason, Refusal, UnixMillis};
use tally_proto::v1;

/// How many cached answers one call computes again, oldest first. An answer can also change with the time alone, for
/// example under a rule for office hours.
const RECHECKS_MAX: usize = 20;

/// The cache. It has at most one entry for each pending request.
#[derive(Default)]
pub struct Inbox {
    standings: Mutex<BTreeMap<RequestName, Standing>>,
}

/// Who is asked to approve a request, and what that answer was computed from.
struct Standing {
    bundle: Digest,
    verdict_times: Vec<u64>,
    checked_at: UnixMillis,
    /// Empty unless the request is waiting for approvals.
    asked: Vec<String>,
    approved: Vec<String>,
}

/// The requests for which a user is an approver, earliest expiry first.
#[derive(Default)]
pub struct Asked {
    /// Those that the user has not approved.
    pub mine: Vec<RequestName>,
    /// Those that the user has approved, and that wait for others.
    pub others: Vec<RequestName>,
}

/// The approvers whose approval of a request counts.
pub fn approved_by(pending: &v1::PendingRequest) -> Vec<String> {
    let approvals = pending.said.iter().filter(|decision| decision.verdict == "approved");
    approvals.map(|decision| decision.person.clone()).collect()
}

/// Leaves out a request that has ended or that the node cannot decode, but not one on which the node has not answered.
pub fn if_pending<T>(reply: Result<T, Refusal>) -> ApiResult<Option<T>> {
    match reply {
        Err(refusal) if is_unavailable(&refusal) || refusal.reason == Reason::Overloaded => Err(refusal.into()),
        reply => Ok(reply.ok()),
    }
}

impl Inbox {
    /// Returns the requests that wait for approvals and have the user among their approvers.
    pub async fn asked(&self, node: &Channel, user: &ConsoleUser) -> ApiResult<Asked> {
        let bundle = user.bundle.digest();
        let open = node.call(ListOpenRequests).await?;
        for OpenRequest { name, verdict_times } in self.to_evaluate(&open, bundle) {
            let pending = if_pending(node.call(GetPending(name.clone())).await)?;
            let waiting = pending.map(|Proto(pending)| pending).filter(|pending| pending.state == "waiting");
            let approvers = waiting.iter().flat_map(|pending| &pending.approvers);
            let standing = Standing {
                bundle,
                verdict_times: verdict_times.clone(),
                checked_at: now(),
                asked: approvers.map(|approver| approver.person.clone()).collect(),
                approved: waiting.as_ref().map(approved_by).unwrap_or_default(),
            };
            self.standings.lock().insert(name.clone(), standing);
        }
        let standings = self.standings.lock();
        let name = user.user_name.to_string();
        let mut asked = Asked::default();
        for OpenRequest { name: request, .. } in open {
            match standings.get(&request).filter(|standing| standing.asked.contains(&name)) {
                Some(standing) if standing.approved.contains(&name) => asked.others.push(request),
                Some(_) => asked.mine.push(request),
                None => {}
            }
        }
        Ok(asked)
    }

    /// Forgets the requests that have ended. Returns those without a current answer, and those with the oldest answers.
    fn to_evaluate<'a>(&self, open: &'a [OpenRequest], bundle: Digest) -> Vec<&'a OpenRequest> {
        let names: BTreeSet<_> = open.iter().map(|request| &request.name).collect();
        let mut standings = self.standings.lock();
        standings.retain(|name, _| names.contains(name));
        let checked_at = |request: &OpenRequest| {
            let standing = standings.get(&request.name)?;
            (standing.bundle == bundle && standing.verdict_times == request.verdict_times)
                .then_some(standing.checked_at)
        };
        let mut by_age: Vec<_> = open.iter().map(|request| (checked_at(request), request)).collect();
        by_age.sort_by_key(|(at, _)| *at);
        let unknown = by_age.partition_point(|(at, _)| at.is_none());
        by_age.into_iter().take(unknown + RECHECKS_MAX).map(|(_, request)| request).collect()
    }
}

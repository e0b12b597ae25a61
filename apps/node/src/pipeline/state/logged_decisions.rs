//! Deduplicates the decisions logged since startup. A request may be retried many times while voters are unreachable or
//! a limit is exhausted. It is decided each time, but logged only when the verdict, the bundle or the approvals differ.

use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, HashMap};
use tally_audit::event::Verdict;
use tally_domain::dsse::content_digest;
use tally_domain::{Digest, Reason, Refusal, RequestId, Tenant};
use tally_signer::admit::{VerifiedIntent, verdict};

/// Maximum requests tracked, which take a few megabytes. The decision on an evicted request is logged again.
const REQUESTS_MAX: usize = 10_000;

/// The last logged decisions about requests.
#[derive(Default)]
pub struct LoggedDecisions(Mutex<HashMap<(Tenant, RequestId), LastDecisions>>);

/// Everything that distinguishes one decision from another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    intent: Digest,
    bundle: Digest,
    verdict: Verdict,
    approvals: Vec<Digest>,
    missing_approvals: BTreeMap<String, String>,
}

struct LastDecisions {
    permit: Option<Decision>,
    last: Decision,
}

impl Decision {
    pub fn new(verified: &VerifiedIntent, outcome: Result<&str, &Refusal>) -> Self {
        let missing = match outcome {
            // The metadata lists the approvals still needed, so each new approval makes this a new decision.
            Err(refusal) if refusal.reason == Reason::ApprovalsRequired => refusal.metadata.clone(),
            _ => BTreeMap::new(),
        };
        Self {
            intent: verified.digest(),
            bundle: verified.bundle(),
            verdict: verdict(outcome),
            approvals: verified.approvals().iter().map(content_digest).collect(),
            missing_approvals: missing,
        }
    }

    fn is_permit(&self) -> bool {
        matches!(self.verdict, Verdict::Permitted { .. })
    }

    fn hit_limit(&self) -> bool {
        matches!(&self.verdict, Verdict::Refused { reason, .. } if reason == Reason::VelocityLimit.as_str())
    }
}

impl LoggedDecisions {
    /// Whether a decision differs from the last one logged. A permitted request that hit a limit is permitted again on
    /// each retry, before the limit is checked. That repeated permit does not count as new.
    pub fn is_new(&self, verified: &VerifiedIntent, decision: &Decision) -> bool {
        self.is_new_for(&name(verified), decision)
    }

    /// Whether the last logged decision is a denial by a velocity limit.
    pub fn last_hit_limit(&self, verified: &VerifiedIntent) -> bool {
        self.last_hit_limit_for(&name(verified))
    }

    /// Notes a decision that is on the disk.
    pub fn record(&self, verified: &VerifiedIntent, decision: Decision) {
        self.record_for(name(verified), decision);
    }

    fn is_new_for(&self, name: &(Tenant, RequestId), decision: &Decision) -> bool {
        let all = self.all();
        let Some(previous) = all.get(name) else { return true };
        let is_repeat = previous.last == *decision;
        let is_repeated_permit =
            decision.is_permit() && previous.permit.as_ref() == Some(decision) && previous.last.hit_limit();
        !(is_repeat || is_repeated_permit)
    }

    fn last_hit_limit_for(&self, name: &(Tenant, RequestId)) -> bool {
        self.all().get(name).is_some_and(|previous| previous.last.hit_limit())
    }

    fn record_for(&self, name: (Tenant, RequestId), decision: Decision) {
        let mut all = self.all();
        if all.len() >= REQUESTS_MAX && !all.contains_key(&name) {
            all.clear();
        }
        let before = all.remove(&name).and_then(|previous| previous.permit);
        let permit = if decision.is_permit() { Some(decision.clone()) } else { before };
        all.insert(name, LastDecisions { permit, last: decision });
    }

    fn all(&self) -> MutexGuard<'_, HashMap<(Tenant, RequestId), LastDecisions>> {
        self.0.lock()
    }
}

fn name(verified: &VerifiedIntent) -> (Tenant, RequestId) {
    (verified.intent().tenant.clone(), verified.intent().request_id)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests fail loudly")]
mod tests {
    use super::*;

    fn name(n: u8) -> (Tenant, RequestId) {
        (Tenant::parse("acme").unwrap(), RequestId([n; 16]))
    }

    fn decision(verdict: Verdict, bundle: u8, approvals: &[u8]) -> Decision {
        let approvals = approvals.iter().map(|n| Digest([*n; 32])).collect();
        Decision {
            intent: Digest([1; 32]),
            bundle: Digest([bundle; 32]),
            verdict,
            approvals,
            missing_approvals: BTreeMap::new(),
        }
    }

    fn refused(reason: Reason) -> Verdict {
        Verdict::Refused { reason: reason.as_str().into(), rule: String::new(), condition: String::new() }
    }

    #[test]
    fn decision_is_logged_once_per_verdict_bundle_and_supporting_evidence() {
        let logged_decisions = LoggedDecisions::default();
        let permit = |bundle, approvals: &[u8]| decision(Verdict::Permitted { rule: "r".into() }, bundle, approvals);
        let full = decision(refused(Reason::VelocityLimit), 1, &[]);
        let log_if_new = |n: u8, decision: &Decision| {
            let is_new = logged_decisions.is_new_for(&name(n), decision);
            if is_new {
                logged_decisions.record_for(name(n), decision.clone());
            }
            is_new
        };
        assert!(log_if_new(1, &permit(1, &[])) && !log_if_new(1, &permit(1, &[])) && log_if_new(2, &permit(1, &[])));
        assert!(log_if_new(1, &permit(2, &[])) && log_if_new(1, &permit(2, &[7])), "another bundle, another approval");
        assert!(log_if_new(2, &full) && logged_decisions.last_hit_limit_for(&name(2)));
        // The request is repeatedly permitted and then denied by the limit.
        assert!(
            !log_if_new(2, &permit(1, &[]))
                && !log_if_new(2, &full)
                && log_if_new(2, &permit(2, &[]))
                && log_if_new(2, &full)
        );
        let denied = decision(refused(Reason::PolicyDenied), 1, &[]);
        assert!(
            log_if_new(1, &denied) && log_if_new(1, &permit(2, &[7])) && log_if_new(1, &denied),
            "a changed verdict is logged again"
        );
    }
}

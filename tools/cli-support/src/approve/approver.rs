//! Identifies the approver who owns a key, and finds their earlier decision.
//!
//! An initiator is an approver who operates the client that sent the request, and who therefore cannot decide on it.

use super::agree::AgreedView;
use std::collections::BTreeMap;
use tally_client::{ApprovalInfo, ClientError, Code, Refused};
use tally_domain::approval::Verdict;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{ApproverName, Reason};

/// An eligible approver, and whether they have already made this decision.
#[derive(Debug)]
pub enum ApproverStatus {
    /// The approver has not made this decision yet.
    Undecided(ApproverName),
    /// The approver has already made this decision.
    AlreadyDecided(Box<ApprovalInfo>),
}

impl ApproverStatus {
    pub fn name(&self) -> &ApproverName {
        match self {
            Self::Undecided(approver) => approver,
            Self::AlreadyDecided(decision) => &decision.person,
        }
    }
}

/// Looks up the key's owner in the nodes' response. Trusting that response is safe, because a wrong name only produces
/// an invalid approval.
///
/// # Errors
/// `APPROVAL_INITIATOR`, `NOT_AN_APPROVER`, or `ALREADY_APPROVED` if the approver has approved with another of their
/// keys.
pub fn identify(view: &AgreedView, key: &VerifyingKey, verdict: Verdict) -> Result<ApproverStatus, ClientError> {
    let pending = &view.request;
    let find_key_holder = |all: &[(ApproverName, Vec<VerifyingKey>)]| {
        all.iter().find(|(_, keys)| keys.contains(key)).map(|(approver, _)| approver.clone())
    };
    if let Some(approver) = find_key_holder(&pending.initiators) {
        let details = [("person", approver.to_string()), ("operates", pending.client.to_string())];
        return Err(refused(view, Reason::ApprovalInitiator, Code::PermissionDenied, details));
    }
    let approver = find_key_holder(&pending.approvers).ok_or_else(|| not_listed(view, key, verdict))?;
    let Some(earlier_decision) =
        view.decisions.iter().find(|s| s.person == approver && s.verdict == verdict_name(verdict))
    else {
        return Ok(ApproverStatus::Undecided(approver));
    };
    match &earlier_decision.key {
        Some(other) if other != key && verdict == Verdict::Approve => {
            let details = [("person", approver.to_string()), ("at", earlier_decision.at.to_string())];
            Err(refused(view, Reason::AlreadyApproved, Code::AlreadyExists, details))
        }
        _ => Ok(ApproverStatus::AlreadyDecided(Box::new(earlier_decision.clone()))),
    }
}

/// The error for a key that is not among those of the approvers.
fn not_listed(view: &AgreedView, key: &VerifyingKey, verdict: Verdict) -> ClientError {
    let pending = &view.request;
    let id = pending.request_id;

    // A denied request lists no approvers, so report the denial instead of `NOT_AN_APPROVER`.
    let denial = pending.reason.as_deref().filter(|_| pending.state == "denied").and_then(Reason::parse);
    let mut details = if denial.is_some() {
        vec![("detail", format!("policy has denied it since it began to wait; see: tally policy explain {id}"))]
    } else {
        let eligible: Vec<_> = pending.approvers.iter().map(|(approver, _)| approver.as_str()).collect();
        vec![("key", key.to_string()), ("asked", eligible.join(", "))]
    };

    if verdict == Verdict::Reject {
        let advice = format!(
            "{} could still sign it, and a node before 0.5.0 accepts a rejection only from those whom the policy asks \
             now; cancel it as client {}: tally request cancel {id}",
            view.nodes.join(", "),
            pending.client
        );
        details.push(("advice", advice));
    }
    refused(view, denial.unwrap_or(Reason::NotAnApprover), Code::PermissionDenied, details)
}

/// Returns the string that nodes use for a verdict.
pub fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Approve => "approved",
        Verdict::Reject => "rejected",
    }
}

/// Builds locally the error that a node would return.
fn refused(
    view: &AgreedView,
    reason: Reason,
    code: Code,
    details: impl IntoIterator<Item = (&'static str, String)>,
) -> ClientError {
    let metadata: BTreeMap<_, _> = details.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let endpoint = view.endpoint.clone();
    ClientError::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after: None }))
}

#[cfg(test)]
mod tests {
    use super::super::agree::tests::{agreed_on, view_from};
    use super::*;
    use tally_domain::UnixMillis;
    use tally_domain::dsse::SigningKey;

    fn key(seed: u8) -> VerifyingKey {
        SigningKey::ed25519(&[seed; 32]).verifying_key()
    }

    fn name(name: &str) -> ApproverName {
        ApproverName::parse(name).unwrap()
    }

    /// carol operates the client; alice has two keys and has approved with the first one.
    fn request() -> AgreedView {
        agreed_on(view_from("node-1", "pay bob"), |p| {
            p.initiators = vec![(name("carol"), vec![key(3)])];
            p.approvers = vec![(name("alice"), vec![key(1), key(11)]), (name("bob"), vec![key(2)])];
            let at = UnixMillis(1_795_298_460_000);
            p.said = vec![ApprovalInfo { person: name("alice"), verdict: "approved".into(), at, key: Some(key(1)) }];
        })
    }

    fn denial(seed: u8) -> Refused {
        identify(&request(), &key(seed), Verdict::Approve).unwrap_err().refused().unwrap().clone()
    }

    #[test]
    fn s_2_2_13_requester_cannot_decide_own_request_and_error_says_so() {
        let carol = denial(3);
        assert_eq!((carol.reason, &*carol.metadata["person"]), (Reason::ApprovalInitiator, "carol"));
        assert_eq!(carol.metadata["operates"], "payouts-1");
        let stranger = denial(9);
        assert_eq!((stranger.reason, &*stranger.metadata["asked"]), (Reason::NotAnApprover, "alice, bob"));
    }

    #[test]
    fn approver_counts_once_and_is_shown_time_of_earlier_approval() {
        let again = identify(&request(), &key(1), Verdict::Approve).unwrap();
        assert!(
            matches!(again, ApproverStatus::AlreadyDecided(decision) if decision.at.to_string() == "2026-11-21T22:01:00.000Z")
        );
        let other_key = denial(11);
        assert_eq!((other_key.reason, &*other_key.metadata["person"]), (Reason::AlreadyApproved, "alice"));
        assert_eq!(other_key.metadata["at"], "2026-11-21T22:01:00.000Z");
        // An approver who has approved may still reject, with any key.
        assert!(matches!(identify(&request(), &key(11), Verdict::Reject), Ok(ApproverStatus::Undecided(_))));
        assert!(matches!(identify(&request(), &key(2), Verdict::Approve), Ok(ApproverStatus::Undecided(_))));
    }
}

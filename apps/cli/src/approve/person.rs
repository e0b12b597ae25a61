//! Identifies the approver who owns a key, and finds their earlier decision.

use super::agree::Agreed;
use std::collections::BTreeMap;
use tally_client::{ClientError, Code, Refused, SaidInfo};
use tally_domain::approval::Verdict;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{PersonName, Reason};

/// An eligible approver, and whether they have already made this decision.
#[derive(Debug)]
pub enum Person {
    /// The approver has not made this decision yet.
    Asked(PersonName),
    /// The approver has already made this decision.
    Heard(Box<SaidInfo>),
}

/// Looks up the key's owner in the nodes' response. Trusting it is safe, because a wrong name only produces an invalid
/// approval.
///
/// # Errors
/// `APPROVAL_INITIATOR`, `NOT_AN_APPROVER`, or `ALREADY_APPROVED` if the approver has approved with another of their
/// keys.
pub fn of(agreed: &Agreed, key: &VerifyingKey, verdict: Verdict) -> Result<Person, ClientError> {
    let shown = &agreed.shown;
    let owner = |all: &[(PersonName, Vec<VerifyingKey>)]| {
        all.iter().find(|(_, keys)| keys.contains(key)).map(|(person, _)| person.clone())
    };
    if let Some(person) = owner(&shown.initiators) {
        let facts = [("person", person.to_string()), ("operates", shown.client.to_string())];
        return Err(refused(agreed, Reason::ApprovalInitiator, Code::PermissionDenied, facts));
    }
    // A denied request lists no approvers, so report the denial instead of `NOT_AN_APPROVER`.
    if let Some(reason) = shown.reason.as_deref().filter(|_| shown.state == "denied").and_then(Reason::parse) {
        let why =
            format!("policy has denied it since it began to wait; see: tally policy explain {}", shown.request_id);
        return Err(refused(agreed, reason, Code::PermissionDenied, [("detail", why)]));
    }
    let Some(person) = owner(&shown.approvers) else {
        let asked: Vec<_> = shown.approvers.iter().map(|(person, _)| person.as_str()).collect();
        let facts = [("key", key.to_string()), ("asked", asked.join(", "))];
        return Err(refused(agreed, Reason::NotAnApprover, Code::PermissionDenied, facts));
    };
    let Some(before) = agreed.said.iter().find(|s| s.person == person && s.verdict == word(verdict)) else {
        return Ok(Person::Asked(person));
    };
    match &before.key {
        Some(other) if other != key && verdict == Verdict::Approve => {
            let facts = [("person", person.to_string()), ("at", before.at.to_string())];
            Err(refused(agreed, Reason::AlreadyApproved, Code::AlreadyExists, facts))
        }
        _ => Ok(Person::Heard(Box::new(before.clone()))),
    }
}

/// Returns the string that nodes use for a verdict.
pub fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Approve => "approved",
        Verdict::Reject => "rejected",
    }
}

/// Builds locally the error that a node would return.
fn refused<const N: usize>(agreed: &Agreed, reason: Reason, code: Code, facts: [(&str, String); N]) -> ClientError {
    let metadata: BTreeMap<_, _> = facts.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let endpoint = agreed.endpoint.clone();
    ClientError::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after: None }))
}

#[cfg(test)]
mod tests {
    use super::super::agree::tests::{agreed_on, told};
    use super::*;
    use tally_domain::UnixMillis;
    use tally_domain::dsse::SigningKey;

    fn key(seed: u8) -> VerifyingKey {
        SigningKey::ed25519(&[seed; 32]).verifying_key()
    }

    fn name(name: &str) -> PersonName {
        PersonName::parse(name).unwrap()
    }

    /// carol operates the client; alice has two keys and has approved with the first one.
    fn request() -> Agreed {
        agreed_on(told("node-1", "pay bob"), |p| {
            p.initiators = vec![(name("carol"), vec![key(3)])];
            p.approvers = vec![(name("alice"), vec![key(1), key(11)]), (name("bob"), vec![key(2)])];
            let at = UnixMillis(1_795_298_460_000);
            p.said = vec![SaidInfo { person: name("alice"), verdict: "approved".into(), at, key: Some(key(1)) }];
        })
    }

    fn why(seed: u8) -> Refused {
        of(&request(), &key(seed), Verdict::Approve).unwrap_err().refused().unwrap().clone()
    }

    #[test]
    fn s_2_2_13_requester_cannot_decide_own_request_and_error_says_so() {
        let carol = why(3);
        assert_eq!((carol.reason, &*carol.metadata["person"]), (Reason::ApprovalInitiator, "carol"));
        assert_eq!(carol.metadata["operates"], "payouts-1");
        let stranger = why(9);
        assert_eq!((stranger.reason, &*stranger.metadata["asked"]), (Reason::NotAnApprover, "alice, bob"));
    }

    #[test]
    fn approver_counts_once_and_is_shown_time_of_earlier_approval() {
        let again = of(&request(), &key(1), Verdict::Approve).unwrap();
        assert!(matches!(again, Person::Heard(said) if said.at.to_string() == "2026-11-21T22:01:00.000Z"));
        let other_key = why(11);
        assert_eq!((other_key.reason, &*other_key.metadata["person"]), (Reason::AlreadyApproved, "alice"));
        assert_eq!(other_key.metadata["at"], "2026-11-21T22:01:00.000Z");
        // An approver who has approved may still reject, with any key.
        assert!(matches!(of(&request(), &key(11), Verdict::Reject), Ok(Person::Asked(_))));
        assert!(matches!(of(&request(), &key(2), Verdict::Approve), Ok(Person::Asked(_))));
    }
}

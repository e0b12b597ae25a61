//! What the nodes would do with a request under one bundle. Nothing here looks at the classification of changes.

use super::drafts::Draft;
use super::requests::Request;
use super::topics::APPROVERS;
use crate::common::bundle::Files;
use std::cell::OnceCell;
use std::collections::BTreeSet;
use tally_domain::facts::Facts;
use tally_domain::passkey::AssertionRules;
use tally_domain::{ApproverName, Charge, ClientId, Reason};
use tally_policy::{Approvals, Bundle, Decision, DecisionRequest, PolicyAction, charges, decide_approved};

/// The number of sets of approvers.
pub const APPROVER_SETS: usize = 1 << APPROVERS.len();

/// The approvers whose bits are set in `set`.
pub fn approvers(set: usize) -> BTreeSet<ApproverName> {
    let members = APPROVERS.iter().enumerate().filter(|(bit, _)| set >> bit & 1 == 1);
    members.map(|(_, name)| name.parse().unwrap()).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Denied,
    Pending,
    Permitted,
}

pub struct Outcome {
    /// The verdict with the approvals of each set of approvers.
    pub verdicts: [Verdict; APPROVER_SETS],
    /// Why the request is denied without approvals.
    pub reason: Option<Reason>,
    pub charges: Vec<Charge>,
}

impl Outcome {
    pub fn is_denied(&self) -> bool {
        self.verdicts == [Verdict::Denied; APPROVER_SETS]
    }
}

/// A bundle of a family.
pub struct Member {
    pub draft: Draft,
    pub files: Files,
    pub bundle: Bundle,
    outcomes: OnceCell<Vec<Outcome>>,
}

impl Member {
    pub fn load(draft: Draft) -> Option<Self> {
        let files = draft.files();
        let bundle = Bundle::load(&files).ok()?;
        Some(Self { draft, files, bundle, outcomes: OnceCell::new() })
    }

    /// The outcome of each of the family's requests.
    pub fn outcomes(&self, requests: &[Request]) -> &[Outcome] {
        self.outcomes
            .get_or_init(|| requests.iter().map(|one| outcome(&self.bundle, one, &one.for_decision())).collect())
    }
}

/// Decides `asked`, at the time and with the validity of `request`.
pub fn outcome(bundle: &Bundle, request: &Request, asked: &DecisionRequest<'_>) -> Outcome {
    let awaits_ceremony = bundle.ceremony(asked.key).is_some()
        && matches!(asked.action, PolicyAction::Sign(facts) if !matches!(facts, Facts::Trial(_)));
    if bundle.roster().client(asked.client).is_none() || awaits_ceremony {
        return Outcome { verdicts: [Verdict::Denied; APPROVER_SETS], reason: None, charges: vec![] };
    }
    let decide = |set| {
        let approvals = Approvals::assumed(approvers(set), BTreeSet::new());
        let approvals = request.window.into_iter().fold(approvals, Approvals::within);
        decide_approved(bundle, asked, &approvals, request.at)
    };
    let verdict = |decision: &Decision| match decision {
        Decision::Deny(_) => Verdict::Denied,
        Decision::NeedsApproval(_) => Verdict::Pending,
        Decision::Permit { .. } => Verdict::Permitted,
    };
    let unapproved = decide(0);
    let reason = if let Decision::Deny(denial) = &unapproved { Some(denial.reason) } else { None };
    // A transaction that cannot wait for approvers is denied only while it lacks their approvals.
    let depends_on_approvals = verdict(&unapproved) == Verdict::Pending || reason == Some(Reason::BlockhashExpired);
    let verdicts = match depends_on_approvals {
        true => std::array::from_fn(|set| verdict(&decide(set))),
        false => [verdict(&unapproved); APPROVER_SETS],
    };
    Outcome { verdicts, reason, charges: charges(bundle, asked).unwrap_or_default() }
}

/// A way to send a freeze or a veto as a client.
#[derive(Debug, PartialEq, Eq)]
pub enum Credential {
    Keys { intent: String, tls: String },
    Passkey { id: Vec<u8>, key: String, console: String, has_become_synced: bool },
}

pub fn credentials(bundle: &Bundle, client: &ClientId) -> Vec<Credential> {
    let Some(client) = bundle.roster().client(client) else { return vec![] };
    let keys = |tls: &String| Credential::Keys { intent: client.intent_key.to_string(), tls: tls.clone() };
    let mut all: Vec<_> = client.tls_spki_sha256.iter().map(keys).collect();
    for passkey in &client.operators {
        let states: &[bool] = if passkey.rules == AssertionRules::DeviceBound { &[false] } else { &[false, true] };
        for console in passkey.relying_party.consoles.values() {
            all.extend(states.iter().map(|synced| Credential::Passkey {
                id: passkey.id.clone(),
                key: passkey.to_string(),
                console: console.clone(),
                has_become_synced: *synced,
            }));
        }
    }
    all
}

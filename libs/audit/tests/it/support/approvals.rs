//! The approvers in the cluster of [`World`]: alice, bob and carol. Two must approve. Carol operates the client, so she
//! does not count.

use super::world::*;
use std::collections::BTreeSet;
use tally_audit::event::{ApprovalPending, EventBody};
use tally_audit_verify::verify::BundleRules;
use tally_domain::approval::Verdict;
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::{Envelope, SigningKey, content_digest};
use tally_domain::passkey::ApproverKey;
use tally_domain::*;

/// The rule that requires two approvals.
pub const LARGE: &str = "payouts-large";

/// The note that marks an intent whose risk provider attestations rule out a permit.
pub const CONTRADICTS_ATTESTATIONS: &str = "risky";

pub fn key_of(approver: &str) -> SigningKey {
    let number = ["alice", "bob", "carol", "stranger"].iter().position(|name| *name == approver).unwrap();
    SigningKey::ed25519(&[50 + u8::try_from(number).unwrap(); 32])
}

/// A stub for the bundle's approvers and rules.
pub struct StubRules(pub Edition);

pub const DAY: u64 = 24 * 60 * 60 * 1_000;

impl BundleRules for StubRules {
    fn bundle(&self) -> Digest {
        bundle()
    }

    fn edition(&self) -> Edition {
        self.0
    }

    fn approval_window_ms(&self, rule: &str) -> Option<u64> {
        (rule == LARGE).then_some(5 * DAY)
    }

    fn keys(&self, approver: &ApproverName) -> Option<Vec<ApproverKey>> {
        let named = ["alice", "bob", "carol"].contains(&approver.as_str());
        named.then(|| vec![key_of(approver.as_str()).verifying_key().into()])
    }

    fn is_satisfied(&self, rule: &str, client: &ClientId, approvers: &BTreeSet<ApproverName>) -> bool {
        assert_eq!(client.as_str(), "payouts");
        rule != LARGE || approvers.iter().filter(|p| p.as_str() != "carol").count() >= 2
    }

    fn attestations(&self, _: &str, intent: &Intent, _: UnixMillis) -> Result<Vec<String>, String> {
        if intent.note == CONTRADICTS_ATTESTATIONS { Err("rule risky forbids it".into()) } else { Ok(Vec::new()) }
    }
}

pub fn approval_pending(intent: &Intent) -> EventBody {
    EventBody::ApprovalPending(ApprovalPending {
        tenant: tenant(),
        request_id: intent.request_id,
        intent_digest: intent.digest(),
        bundle: bundle(),
        summary_digest: Digest([8; 32]),
        leader: node_name(0),
        expires_at: intent.expires_at,
        approved_by: Vec::new(),
    })
}

pub fn approval_of(intent: &Intent, approver: &str, verdict: Verdict) -> Approval {
    Approval {
        cluster: intent.cluster.clone(),
        tenant: tenant(),
        request_id: intent.request_id,
        intent_digest: intent.digest(),
        summary_digest: Digest([8; 32]),
        bundle: bundle(),
        verdict,
        approver: ApproverName::parse(approver).unwrap(),
        expires_at: UnixMillis(1_000_000),
    }
}

pub fn signed(approval: &Approval) -> Envelope {
    approval.sign(&key_of(approval.approver.as_str()))
}

pub fn digest(intent: &Intent, approver: &str) -> Digest {
    content_digest(&signed(&approval_of(intent, approver, Verdict::Approve)))
}

impl World {
    pub fn approver_decided(&self, intent: &Intent, approver: &str, verdict: Verdict) -> EventBody {
        EventBody::ApproverDecided { approval: signed(&approval_of(intent, approver, verdict)) }
    }

    /// A cancellation signed by the client, or forged with the key `by`.
    pub fn cancelled(&self, intent: &Intent, by: Option<&SigningKey>) -> EventBody {
        let cancellation = Cancellation {
            cluster: intent.cluster.clone(),
            tenant: tenant(),
            client: intent.client.clone(),
            request_id: intent.request_id,
            intent_digest: intent.digest(),
            key: intent.key.clone(),
            action: intent.action,
        };
        EventBody::Cancelled { cancellation: cancellation.sign(by.unwrap_or(&self.client)) }
    }
}

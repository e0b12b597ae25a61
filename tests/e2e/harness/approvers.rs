//! Test approvers. Alice has two keys, Carol operates the requesting client, and only some rules require Dora.

use super::cluster::{CLUSTER, Cluster};
use super::requests::*;
use super::wait::wait_for;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use tally_audit_verify::verify::BundleRules;
use tally_client::{Client, ClientError, PendingInfo, RequestParams, RequestState, Signed, SignedIntent};
use tally_domain::approval::Verdict;
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::passkey::ApproverKey;
use tally_domain::{
    Approval, ApproverName, ClientId, ClusterId, Digest, Intent, KeySpec, Purpose, Reason, RequestId, Scheme,
    Threshold, UnixMillis,
};
use tally_policy::Bundle;

/// A bundle's approvers, for audit log verification.
pub struct BundleApprovers<'a>(pub &'a Bundle);

impl BundleRules for BundleApprovers<'_> {
    fn bundle(&self) -> Digest {
        self.0.digest()
    }

    fn edition(&self) -> tally_domain::Edition {
        self.0.edition()
    }

    fn approval_window_ms(&self, rule: &str) -> Option<u64> {
        self.0.approval_window_ms(rule)
    }

    fn keys(&self, approver: &ApproverName) -> Option<Vec<ApproverKey>> {
        self.0.approver_keys(approver)
    }

    fn is_satisfied(&self, rule: &str, client: &ClientId, approvers: &BTreeSet<ApproverName>) -> bool {
        self.0.has_enough_approvals(rule, client, approvers)
    }

    fn attestations(&self, rule: &str, intent: &Intent, at: UnixMillis) -> Result<Vec<String>, String> {
        self.0.audit_attestations(rule, intent, at).map_err(|why| why.to_string())
    }
}

/// An approver's key. Alice's second key is `alice-2`.
pub fn key_of(approver: &str) -> SigningKey {
    SigningKey::ed25519(&seed_of(approver))
}

pub fn seed_of(approver: &str) -> [u8; 32] {
    let all = ["alice", "alice-2", "bob", "carol", "dora", "stranger"];
    let number = all.iter().position(|name| *name == approver).unwrap();
    [131 + u8::try_from(number).unwrap(); 32]
}

pub fn groups() -> String {
    let mut text = String::new();
    let approvers =
        [("alice", &["alice", "alice-2"][..]), ("bob", &["bob"]), ("carol", &["carol"]), ("dora", &["dora"])];
    for (name, keys) in approvers {
        let keys: Vec<_> = keys.iter().map(|k| format!("\"{}\"", key_of(k).verifying_key())).collect();
        let clients = if name == "carol" { "clients = [\"payouts-1\"]\n" } else { "" };
        write!(text, "[[person]]\nname = \"{name}\"\nkeys = [{}]\n{clients}", keys.join(", ")).unwrap();
    }
    text + "[[group]]\nname = \"treasury\"\npersons = [\"alice\", \"bob\", \"carol\"]\n\
            [[group]]\nname = \"risk\"\npersons = [\"dora\"]\n"
}

/// `board`: Ed25519, 2 of 3, for messages that two of the treasury approve.
pub async fn create_board(client: &Client) -> Vec<u8> {
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let intent = client.sign_intent(RequestParams::create_key(key("board"), spec)).unwrap();
    client.create_key(&intent).await.unwrap().key.public_key
}

pub fn board_message(text: &str) -> RequestParams {
    RequestParams::sign_message(key("board"), text.as_bytes().to_vec()).valid_for(8 * 60 * 60 * 1_000)
}

/// Submits a signing request and asserts that it is pending approval.
pub async fn submit_pending(client: &Client, params: RequestParams) -> SignedIntent {
    let intent = client.sign_intent(params).unwrap();
    assert_eq!(reason(client.sign(&intent).await), Reason::ApprovalsRequired);
    intent
}

/// Builds an approver's verdict on the summary that a node shows.
pub fn build_verdict(displayed: &PendingInfo, approver: &str, verdict: Verdict) -> Approval {
    Approval {
        cluster: ClusterId::parse(CLUSTER).unwrap(),
        tenant: displayed.tenant.clone(),
        request_id: displayed.request_id,
        intent_digest: displayed.intent_digest,
        summary_digest: displayed.summary_digest,
        bundle: displayed.bundle,
        verdict,
        approver: ApproverName::parse(approver).unwrap(),
        expires_at: displayed.expires_at,
    }
}

pub fn signed_by(displayed: &PendingInfo, approver: &str, verdict: Verdict) -> Envelope {
    build_verdict(displayed, approver, verdict).sign(&key_of(approver))
}

pub async fn submit_verdict(
    client: &Client,
    id: RequestId,
    approver: &str,
    verdict: Verdict,
) -> Result<PendingInfo, ClientError> {
    let displayed = client.summary(id).await?;
    client.submit_approval(&signed_by(&displayed, approver, verdict)).await
}

pub async fn submit_approval(client: &Client, id: RequestId, approver: &str) -> Result<PendingInfo, ClientError> {
    submit_verdict(client, id, approver, Verdict::Approve).await
}

/// Polls node `i` until `of` returns a value.
pub async fn poll_request<T>(
    cluster: &Cluster,
    i: usize,
    description: &str,
    mut of: impl AsyncFnMut(Client) -> Option<T>,
) -> T {
    let client = cluster.at(i);
    wait_for(&format!("node {i}: {description}"), async || of(client.clone()).await).await
}

/// Waits until node `i` has the request with exactly `verdict_count` verdicts.
pub async fn wait_for_verdicts(cluster: &Cluster, i: usize, id: RequestId, verdict_count: usize) -> PendingInfo {
    let said_by = async |c: Client| c.summary(id).await.ok().filter(|p| p.said.len() == verdict_count);
    poll_request(cluster, i, "it must hold the request", said_by).await
}

/// Waits until a node has the signature.
pub async fn wait_for_signature(cluster: &Cluster, i: usize, id: RequestId) -> Signed {
    let signed = async |c: Client| match c.request(id).await.ok()?.state {
        RequestState::Completed(Some(signed)) => Some(*signed),
        _ => None,
    };
    poll_request(cluster, i, "it must have the signature", signed).await
}

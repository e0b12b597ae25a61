//! The approvers of the client `desk`, and their signatures. Carol operates that client, so her approval does not
//! count. No rule requires Dora's approval.

use crate::world::World;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use tally_audit_verify::verify::BundleRules;
use tally_domain::approval::Verdict;
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::passkey::ApproverKey;
use tally_domain::{Approval, ApproverName, ClientId, Digest, Intent, UnixMillis};
use tally_policy::Bundle;
use tally_signer::admit;
use tally_signer::approval::ApprovalQuery;

/// The client whose requests need approval.
pub const DESK: &str = "desk";

/// The number of approvals from the group `treasury` that a request from `desk` needs.
pub const NEEDED: usize = 2;

/// The treasury without carol, who operates the desk.
const ELIGIBLE: [&str; 2] = ["alice", "bob"];

/// The names of each approver's keys. Alice has two.
const KEYS: [(&str, &[&str]); 4] =
    [("alice", &["alice", "alice-2"]), ("bob", &["bob"]), ("carol", &["carol"]), ("dora", &["dora"])];

/// Derives a key from its name. A name that is not in `KEYS` gives a key that the bundle does not list.
pub fn approver_key(name: &str) -> SigningKey {
    let seed = tally_domain::digest::TaggedHash::new("sim/person").field(name.as_bytes()).finish();
    SigningKey::ed25519(&seed.0)
}

/// The bundle's `groups.toml`.
pub(crate) fn groups() -> String {
    let mut text = String::new();
    for (name, keys) in KEYS {
        let keys: Vec<_> = keys.iter().map(|key| format!("\"{}\"", approver_key(key).verifying_key())).collect();
        let clients = if name == "carol" { format!("clients = [\"{DESK}\"]\n") } else { String::new() };
        write!(text, "[[person]]\nname = \"{name}\"\nkeys = [{}]\n{clients}", keys.join(", ")).expect("a string");
    }
    text + "[[group]]\nname = \"treasury\"\npersons = [\"alice\", \"bob\", \"carol\"]\n"
}

/// Whether these approvals are sufficient, checked independently of the nodes' decision code.
pub(crate) fn has_enough_approvals<'a>(intent: Digest, verdicts: impl Iterator<Item = &'a Envelope>) -> bool {
    let mut approvers = BTreeSet::new();
    for verdict in verdicts {
        for (name, keys) in KEYS.iter().filter(|(name, _)| ELIGIBLE.contains(name)) {
            let keys: Vec<_> = keys.iter().map(|key| approver_key(key).verifying_key()).collect();
            let signed = Approval::verify(verdict, &keys);
            let counts = |a: &Approval| {
                a.approver.as_str() == *name && a.verdict == Verdict::Approve && a.intent_digest == intent
            };
            if signed.is_ok_and(|approval| counts(&approval)) {
                approvers.insert(*name);
            }
        }
    }
    approvers.len() >= NEEDED
}

impl World {
    /// Returns an approval or rejection of a request, signed with the key named `key_name`.
    pub fn sign_verdict(
        &self,
        record: &KeyRecord,
        request: &Envelope,
        decision: (&str, Verdict),
        key_name: &str,
    ) -> Envelope {
        let verified = admit::verify_intent(&self.bundle, request.clone()).expect("clients are honest");
        let sign_request =
            admit::decode_sign_request(verified, Some((record, KeyState::Active))).expect("an honest intent");
        let intent = sign_request.intent();
        let text = ApprovalQuery::new(sign_request.verified(), sign_request.facts()).summary(&self.bundle);
        let approval = Approval {
            cluster: intent.cluster.clone(),
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            intent_digest: sign_request.verified().digest(),
            summary_digest: text.digest,
            bundle: self.bundle.digest(),
            verdict: decision.1,
            approver: ApproverName::parse(decision.0).expect("a name"),
            expires_at: intent.expires_at,
        };
        approval.sign(&approver_key(key_name))
    }
}

/// The bundle's approvers, for verifying audit logs.
pub(crate) struct BundleApprovers<'a>(pub(crate) &'a Bundle);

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

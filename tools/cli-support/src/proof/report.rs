//! The output of `tally audit proof`: what the entry states, and which statements are proven.

use super::content::SignedContent;
use crate::formatting::utc;
use crate::output::{CommandOutput, error_chain, field};
use serde_json::json;
use tally_audit::proof::Proof;
use tally_audit_verify::proof::VerifiedProof;
use tally_audit_verify::witness::{Quorum, Witnessed};
use tally_client::Exit;
use tally_domain::Intent;
use tally_policy::Bundle;

/// A proof that has passed every check. `None` or `false` means that the user gave no input for a check.
pub struct Checked {
    pub proof: Proof,
    pub verified: VerifiedProof,
    pub intent: Option<Intent>,
    pub content: Option<SignedContent>,
    pub witnessed: Option<Witnessed>,
    pub has_given_signature: bool,
    pub has_given_key: bool,
}

/// A statement that a reader may expect of a proof.
struct Claim {
    /// Its name in JSON.
    name: &'static str,
    is_proven: bool,
    text: String,
}

fn claims(checked: &Checked) -> Vec<Claim> {
    let claim = |name, is_proven, statement: &str, remedy: &str| {
        let text = if is_proven { format!("  - {statement}") } else { format!("  - {statement} ({remedy})") };
        Claim { name, is_proven, text }
    };
    let is_witnessed = checked.witnessed.as_ref().is_some_and(|found| matches!(found.quorum, Quorum::Met { .. }));
    vec![
        claim("logged", true, "the entry is in a log that the node's identity key has signed", ""),
        claim(
            "current_machine",
            !checked.verified.is_former_machine,
            "that key belongs to a machine of the trusted roster",
            "the machine has left the cluster, and whoever has its HSM can still sign",
        ),
        claim("valid_signature", true, "each signature verifies under the public key shown", ""),
        claim(
            "intent",
            checked.intent.is_some(),
            "the entry names this intent, and its client has signed the intent",
            "pass --intent",
        ),
        claim(
            "content",
            checked.content.is_some(),
            "each signature covers the intent's content",
            if checked.intent.is_some() { "pass the large file with --content" } else { "pass --intent" },
        ),
        claim(
            "expected_signature",
            checked.has_given_signature,
            "the entry contains the signature that you hold",
            "pass --signature, or compare it above",
        ),
        claim(
            "expected_public_key",
            checked.has_given_key,
            "the public key is the one that you expect",
            "pass --public-key, or compare it above",
        ),
        claim(
            "witnessed",
            is_witnessed,
            "a quorum of log witnesses has cosigned the checkpoint",
            "pass a --witness-policy that has a quorum",
        ),
        claim("policy", false, "the nodes followed the rules", "`tally audit verify` checks the complete logs"),
    ]
}

pub fn verified(checked: &Checked, bundle: Option<&Bundle>) -> CommandOutput {
    let Checked { proof, verified: VerifiedProof { request, log_key, .. }, intent, content, witnessed, .. } = checked;
    let checkpoint = proof.checkpoint.unverified();
    let client = intent.as_ref().map(|intent| intent.client.as_str());
    let facts = content.as_ref().and_then(|content| content.facts.as_ref());
    let payer = tally_policy::Payer { key: &request.key, tenant: Some(&request.tenant) };
    let summary = bundle.zip(facts).map(|(bundle, facts)| tally_policy::summary(bundle, payer, facts));
    let transaction_id = content.as_ref().and_then(|content| content.transaction_id.as_ref());
    let cosignatures = witnessed.iter().flat_map(|witnessed| &witnessed.cosignatures);
    let (proven, not_proven): (Vec<_>, Vec<_>) = claims(checked).into_iter().partition(|claim| claim.is_proven);

    let mut lines = vec![
        format!("VERIFIED: {} has logged request {} as signed", request.origin.node, request.request_id),
        field("tenant", &request.tenant),
    ];
    lines.extend(client.map(|client| field("client", client)));
    lines.extend([field("key", &request.key), field("intent digest", request.intent_digest)]);
    lines.extend(summary.iter().map(|summary| field("content", summary)));
    lines.extend(transaction_id.map(|id| field("transaction", id)));
    for logged in &request.signatures {
        lines.push(field("signature", hex::encode(&logged.signature)));
        lines.push(field("public key", format!("{} ({})", hex::encode(&logged.public_key), logged.path)));
    }
    lines.extend([
        field("logged", format!("{}, by the node's clock", utc(request.logged_at))),
        field("log", &checkpoint.origin),
        field("entry", format!("index {} of {} entries", proof.index, checkpoint.size)),
    ]);
    lines.extend(cosignatures.clone().map(|c| field("cosigned", format!("{} by {}", utc(c.at), c.witness))));
    for (heading, claims) in [("Proven:", &proven), ("Not proven:", &not_proven)] {
        lines.push(heading.into());
        lines.extend(claims.iter().map(|claim| claim.text.clone()));
    }

    let names = |claims: &[Claim]| claims.iter().map(|claim| claim.name).collect::<Vec<_>>();
    let signatures = request.signatures.iter().map(|logged| {
        json!({
            "path": logged.path.to_string(), "signature": hex::encode(&logged.signature),
            "public_key": hex::encode(&logged.public_key),
        })
    });
    let cosignatures = cosignatures.map(|c| json!({ "witness": c.witness, "time": utc(c.at) }));
    let document = json!({
        "verified": true, "proven": names(&proven), "not_proven": names(&not_proven),
        "request_id": request.request_id.to_string(), "tenant": request.tenant.as_str(), "client": client,
        "key": request.key.as_str(), "intent_digest": request.intent_digest.to_string(), "summary": summary,
        "transaction_id": transaction_id, "signatures": signatures.collect::<Vec<_>>(),
        "node": request.origin.node.as_str(), "logged_at": utc(request.logged_at), "origin": checkpoint.origin,
        "verifier_key": log_key.to_string(), "index": proof.index, "entries": checkpoint.size,
        "root": checkpoint.root.to_string(), "cosignatures": cosignatures.collect::<Vec<_>>(),
    });
    CommandOutput::success(lines.join("\n"), document)
}

pub fn not_verified(finding: &anyhow::Error) -> CommandOutput {
    let finding = error_chain(finding);
    let document = json!({ "verified": false, "findings": [finding] });
    CommandOutput::with_exit(Exit::Other, format!("NOT VERIFIED: {finding}"), document)
}

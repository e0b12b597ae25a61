//! Administration under dual control, on three signers and a witness. Every node that takes part verifies the approvals
//! itself. The last part follows docs/runbooks/freezes.md.

use crate::freezes::{freeze, unfreeze_intent, wait_for_freezes};
use crate::harness::admins::{self, ALICE, CAROL, DAY_MS, TestBundle};
use crate::harness::approvers::*;
use crate::harness::certs::write_secret;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::{raw, sinks, vault};
use crate::signing::export_logs;
use serde_json::Value;
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::{Client, RequestParams, RequestState, SignedIntent};
use tally_domain::approval::Verdict;
use tally_domain::{HsmScheme, KeySpec, Purpose, Reason, RequestId, Scheme, Scope, Threshold};
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;

const NODES: usize = 4;
const WITNESS: usize = 3;
const HOUR_MS: u64 = 3_600_000;

/// No approver operates this client, so all three members of the treasury can approve its requests.
const OPERATOR: &str = "payouts-2";

const RULES: &str = r#"
@id("rotate-keks")
permit (principal in Group::"operators", action == Action::"change_kek", resource)
when { context.kek.change == "rotate" };
"#;

async fn start() -> (Cluster, TestBundle) {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 1, limits: None });
    let mut rules = std::fs::read_to_string(cluster.file("policy/policy.cedar")).unwrap() + RULES;
    for id in ["make-keys", "make-keks", "change-keks", "domains", "go-on"] {
        rules = rules.replace(&format!("@id(\"{id}\")"), &format!("@id(\"{id}\") @approvals(\"2 of treasury\")"));
    }
    std::fs::write(cluster.file("policy/policy.cedar"), rules).unwrap();
    let approvers = ["alice", "bob", "carol"].map(|name| (name, seed_of(name)));
    for (name, seed) in approvers.into_iter().chain([("alice-admin", [ALICE; 32]), ("carol-admin", [CAROL; 32])]) {
        write_secret(&cluster.file(&format!("{name}.key")), format!("ed25519:{}\n", hex::encode(seed)).as_bytes());
    }
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    (0..NODES).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    (cluster, first)
}

#[track_caller]
fn tally(cluster: &Cluster, code: i32, args: &str) -> Value {
    cluster.run_json(code, &format!("tally --profile {OPERATOR}/profile.toml {args}"))
}

/// Runs a command that needs approval, and returns its request and the text that every node shows.
async fn ask(cluster: &Cluster, args: &str) -> (RequestId, String) {
    let refused = tally(cluster, 4, &format!("{args} --valid-for 1h"));
    let id = RequestId::from_hex(refused["request_id"].as_str().unwrap()).unwrap();
    let text = wait_for_verdicts(cluster, 0, id, 0).await.summary;
    for i in 1..NODES {
        assert_eq!(wait_for_verdicts(cluster, i, id, 0).await.summary, text);
    }
    (id, text)
}

async fn approve(cluster: &Cluster, id: RequestId, approvers: &[&str]) {
    for approver in approvers {
        submit_approval(&cluster.at(0), id, approver).await.unwrap();
    }
}

/// Carries out an approved request, and waits until no node holds it as pending.
async fn resume(cluster: &Cluster, args: &str, id: RequestId) -> Value {
    let done = tally(cluster, 0, &format!("{args} --request-id {id}"));
    for i in 0..NODES {
        let is_done =
            async |c: Client| (c.request(id).await.ok()?.state == RequestState::Completed(None)).then_some(());
        poll_request(cluster, i, &format!("completes `{args}`"), is_done).await;
    }
    done
}

/// Runs a command with two approvals, checking that one is not enough. Returns the text that the approvers saw.
async fn with_two_approvals(cluster: &Cluster, args: &str) -> String {
    let (id, text) = ask(cluster, args).await;
    approve(cluster, id, &["alice"]).await;
    tally(cluster, 4, &format!("{args} --request-id {id}"));
    approve(cluster, id, &["bob"]).await;
    resume(cluster, args, id).await;
    text
}

async fn approvals_of(cluster: &Cluster, intent: &SignedIntent) -> Vec<v1::Envelope> {
    let shown = wait_for_verdicts(cluster, 0, intent.request_id(), 0).await;
    ["alice", "bob"].map(|approver| raw::to_proto(signed_by(&shown, approver, Verdict::Approve))).to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administration_waits_for_approvals_that_every_node_verifies() {
    let (mut cluster, first) = start().await;
    threshold_keys(&cluster).await;
    signers_do_not_trust_the_leader(&cluster, &first).await;
    keks_and_token_domains(&cluster).await;
    voters_do_not_trust_the_home_node(&mut cluster).await;
    let second = hostile_approver_is_removed_while_frozen(&cluster).await;

    let events = sinks::read(&cluster, WITNESS, sinks::from_the_beginning(&["request.waiting"])).await;
    for action in ["create_key", "change_kek", "change_domain", "unfreeze"] {
        let says_who = |event: &String| event.contains(&format!("\"{action}\"")) && event.contains("\"treasury\":2");
        assert!(events.iter().any(says_who), "{action}: {events:?}");
    }
    let bundles = admins::bundles(&[&first, &second]);
    let logs = export_logs(&cluster).await;
    let rules = [BundleApprovers(&first.bundle), BundleApprovers(&second.bundle)];
    let roster = TrustedInputs::from(first.bundle.roster()).with_bundles(&bundles);
    verify_together(roster.with_rules(&[&rules[0], &rules[1]]), &logs).unwrap();
    crate::releases_folder::permits::assert_deletions_are_found(
        &cluster,
        roster,
        &logs,
        &["kek-changed", "domain-changed"],
    )
    .await;
}

async fn threshold_keys(cluster: &Cluster) {
    let create = "key create fast --scheme ed25519 --threshold 2";
    let (rejected, _) = ask(cluster, create).await;
    tally(cluster, 0, &format!("reject {rejected} --key bob.key --reason unexpected --yes"));
    assert_eq!(tally(cluster, 3, &format!("{create} --request-id {rejected}"))["reason"], "REJECTED");
    let (cancelled, _) = ask(cluster, create).await;
    approve(cluster, cancelled, &["alice", "bob"]).await;
    assert!(tally(cluster, 0, "approvals").to_string().contains(&cancelled.to_string()));
    tally(cluster, 0, &format!("request cancel {cancelled}"));
    assert_eq!(tally(cluster, 1, &format!("{create} --request-id {cancelled}"))["reason"], "CANCELLED");

    assert_eq!(
        with_two_approvals(cluster, create).await,
        "client payouts-2 asks to create key fast\ned25519 2 of 3 for message\nshares held by node-1, node-2, node-3"
    );
    sign(&cluster.at(1), message_params("created")).await.unwrap();
    assert_eq!(tally(cluster, 1, create)["reason"], "KEY_EXISTS", "approvers are not asked in vain");
}

async fn signers_do_not_trust_the_leader(cluster: &Cluster, active: &TestBundle) {
    let client = cluster.client_at(OPERATOR, 0);
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let [wanted, other] = ["cold", "other"]
        .map(|name| client.sign_intent(RequestParams::create_key(key(name), spec).valid_for(HOUR_MS)).unwrap());
    for intent in [&wanted, &other] {
        assert_eq!(reason(client.create_key(intent).await), Reason::ApprovalsRequired);
    }
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 0, 1).await);
    let alice = approvals_of(cluster, &wanted).await.remove(0);
    for (approvals, expected) in [
        (vec![], Reason::ApprovalsRequired),
        (vec![alice.clone()], Reason::ApprovalsRequired),
        (vec![alice; 2], Reason::AlreadyApproved),
        (approvals_of(cluster, &other).await, Reason::ApprovalMismatch),
    ] {
        let proposal = v1::ProposeKeyRequest {
            session: vec![1; 16],
            intent: Some(raw::envelope_of(&wanted)),
            participants: cluster.nodes[..3].iter().map(|node| node.name.clone()).collect(),
            bundle_digest: active.digest().0.to_vec(),
            approvals,
            ..Default::default()
        };
        assert_eq!(raw::reason_and_code(peer.propose_key(proposal).await).1, expected);
    }
}

async fn keks_and_token_domains(cluster: &Cluster) {
    let text = with_two_approvals(cluster, "wrap create vault --home node-2").await;
    assert!(text.ends_with("create KEK vault\nin the HSM of node-2"), "{text}");
    assert_eq!(tally(cluster, 0, "wrap rotate vault")["rule"], "rotate-keks");
    let destroy = "wrap destroy vault --version 1 --yes";
    let (cancelled, _) = ask(cluster, destroy).await;
    tally(cluster, 0, &format!("request cancel {cancelled}"));
    assert_eq!(vault::state(&cluster.client(OPERATOR), "vault", 1).await, "enabled");
    let text = with_two_approvals(cluster, destroy).await;
    assert!(text.contains("destroy version 1 of KEK vault\n") && text.contains("7 days later"), "{text}");
    assert_eq!(vault::state(&cluster.client(OPERATOR), "vault", 1).await, "pending-destruction");

    let text = with_two_approvals(cluster, "domain create cards --home node-3 --mode strict").await;
    assert!(text.contains("mode strict, token format opaque\nin the HSM of node-3"), "{text}");
    let text = with_two_approvals(cluster, "domain delete cards --yes").await;
    assert!(text.contains("delete token domain cards\nmode strict"), "{text}");
    assert_eq!(tally(cluster, 0, "domain show cards")["state"], "deleted");
}

/// The witness misses a key's creation. The test then asks for its vote in the home node's place.
async fn voters_do_not_trust_the_home_node(cluster: &mut Cluster) {
    cluster.kill(WITNESS);
    let client = cluster.client_at(OPERATOR, 0);
    let spec = in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message);
    let intent = client.sign_intent(RequestParams::create_hsm_key(key("jwt"), &spec).valid_for(HOUR_MS)).unwrap();
    assert_eq!(reason(client.create_key(&intent).await), Reason::ApprovalsRequired);
    let approvals = approvals_of(cluster, &intent).await;
    approve(cluster, intent.request_id(), &["alice", "bob"]).await;
    client.create_key(&intent).await.unwrap();
    let mut keys = v1::key_service_client::KeyServiceClient::new(raw::as_client(cluster, 0).await);
    let created = keys.get_key(v1::GetKeyRequest { name: "jwt".into() }).await.unwrap().into_inner();
    let home_vote = created.key.unwrap().certificate.remove(0);
    cluster.kill(0);
    cluster.launch(WITNESS, &[]);
    cluster.wait_serving(WITNESS).await;

    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 0, WITNESS).await);
    let announcement = |approvals| v1::AnnounceKeyRequest {
        intent: Some(raw::envelope_of(&intent)),
        statements: vec![home_vote.clone()],
        approvals,
        ..Default::default()
    };
    assert_eq!(raw::reason_and_code(peer.announce_key(announcement(Vec::new())).await).1, Reason::ApprovalsRequired);
    assert!(peer.announce_key(announcement(approvals)).await.unwrap().into_inner().statement.is_some());
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
}

/// Returns the bundle that removes the approver.
async fn hostile_approver_is_removed_while_frozen(cluster: &Cluster) -> TestBundle {
    let client = cluster.client_at(OPERATOR, 0);
    let frozen = freeze(&client, &Scope::All).await.unwrap();
    wait_for_freezes(cluster, 1, 1).await;
    let (blocked, text) = ask(cluster, "unfreeze").await;
    let id = frozen.freeze.name.id;
    assert_eq!(text, format!("client payouts-2 asks to lift 1 freeze of everything\nfreeze {id} by node-1"));
    tally(cluster, 0, &format!("reject {blocked} --key bob.key --reason never --yes"));
    assert_eq!(tally(cluster, 3, &format!("unfreeze --request-id {blocked}"))["reason"], "REJECTED");
    assert!(tally(cluster, 0, &format!("request show {blocked}")).to_string().contains("bob"));

    tally(cluster, 0, "policy fetch draft --out active.bundle");
    for (file, from, to) in
        [("draft/bundle.toml", "version = 1", "version = 2"), ("draft/groups.toml", "\"bob\", ", "")]
    {
        let text = std::fs::read_to_string(cluster.file(file)).unwrap();
        std::fs::write(cluster.file(file), text.replace(from, to)).unwrap();
    }
    assert!(cluster.run_text(0, "tally policy diff ACTIVE draft").contains("all changes are restrictive"));
    for admin in ["alice", "carol"] {
        tally(
            cluster,
            0,
            &format!("policy sign draft --previous active.bundle --key {admin}-admin.key --out next.bundle"),
        );
    }
    assert_eq!(tally(cluster, 0, "policy propose next.bundle")["state"], "active");
    let second = TestBundle::read(&cluster.file("next.bundle"));
    for i in 0..NODES {
        admins::wait_active(cluster, i, &second).await;
    }

    let (lift, _) = ask(cluster, "unfreeze").await;
    assert_eq!(reason(submit_verdict(&client, lift, "bob", Verdict::Reject).await), Reason::NotAnApprover);
    let shown = client.summary(lift).await.unwrap();
    for approver in ["alice", "carol"] {
        tally(cluster, 0, &format!("approve {lift} --key {approver}.key --yes"));
    }
    // The approvals lift no later freeze, whether a client or a leader asks.
    let later = freeze(&cluster.client_at(OPERATOR, 1), &Scope::All).await.unwrap();
    wait_for_freezes(cluster, 2, 2).await;
    let proposal = v1::ProposeUnfreezeRequest {
        intent: Some(raw::envelope_of(&unfreeze_intent(&client, &Scope::All, &[&frozen, &later]))),
        approvals: ["alice", "carol"].map(|name| raw::to_proto(signed_by(&shown, name, Verdict::Approve))).to_vec(),
    };
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 0, 2).await);
    assert_eq!(raw::reason_and_code(peer.propose_unfreeze(proposal).await).1, Reason::ApprovalMismatch);
    let lifted = resume(cluster, "unfreeze", lift).await;
    assert!(lifted["stays_frozen"].to_string().contains(&later.freeze.name.id.to_string()), "{lifted}");
    assert_eq!(reason(sign(&cluster.at(1), message_params("too early")).await), Reason::Frozen);
    assert!(tally(cluster, 0, &format!("policy explain {lift}")).to_string().contains("go-on"));

    let (last, _) = ask(cluster, "unfreeze").await;
    approve(cluster, last, &["alice", "carol"]).await;
    resume(cluster, "unfreeze", last).await;
    sign(&cluster.at(1), message_params("unfrozen")).await.unwrap();
    second
}

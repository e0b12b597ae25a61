//! Key retirement and destruction on real nodes. A retired key signs nothing. A destroyed key is in no file and no HSM,
//! even if nodes were unreachable or crashed meanwhile.

use crate::cards_keys::connect_to_hsm;
use crate::freezes::{freeze, key_scope, unfreeze};
use crate::harness::approvers::*;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::{cards, programs, raw, telemetry, vault};
use crate::signing::export_logs;
use serde_json::{Value, json};
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::{Client, ClientError, RequestParams, RequestState, RetiredKey};
use tally_domain::approval::Verdict;
use tally_domain::key::KeyRecord;
use tally_domain::key::end::RetirementState;
use tally_domain::{HsmKeyRecord, HsmScheme, Purpose, Reason, RequestId, Scheme};
use tally_ports::hsm::{Hsm as _, HsmError, SealingKeyId};
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;

const WITNESS: usize = 3;

const RULES: &str = r#"
@id("retire")
permit (principal in Group::"operators", action == Action::"retire_key", resource) unless { resource == Key::"kept" };

@id("destroy")
permit (principal in Group::"operators", action == Action::"destroy_key", resource) unless { resource == Key::"board" };

@id("destroy-board") @approvals("2 of treasury")
permit (principal in Group::"operators", action == Action::"destroy_key", resource == Key::"board");
"#;

pub fn permit_retirement(cluster: &Cluster) {
    let policy = cluster.dir.path().join("policy");
    let rules = std::fs::read_to_string(policy.join("policy.cedar")).unwrap();
    std::fs::write(policy.join("policy.cedar"), rules + RULES).unwrap();
}

pub async fn retire(client: &Client, name: &str) -> Result<RetiredKey, ClientError> {
    client.retire_key(&client.sign_intent(RequestParams::retire_key(key(name))).unwrap()).await
}

pub async fn destroy(client: &Client, name: &str) -> Result<RetiredKey, ClientError> {
    client.destroy_key(&client.sign_intent(RequestParams::destroy_key(key(name))).unwrap()).await
}

fn missing(ended: &RetiredKey, state: RetirementState) -> Vec<&str> {
    ended.missing(state).into_iter().map(|node| node.as_str()).collect()
}

/// The exit code and the JSON of a command.
pub fn tally(cluster: &Cluster, args: &str) -> (i32, Value) {
    let mut command = std::process::Command::new(programs::path("tally"));
    command.arg("--json").args(args.split(' ')).current_dir(cluster.dir.path());
    let done = command.env("TALLY_PROFILE", "payouts-1/profile.toml").output().unwrap();
    (done.status.code().unwrap(), serde_json::from_slice(&done.stdout).unwrap())
}

/// A cell of a key's row at a node.
pub fn stored(cluster: &Cluster, i: usize, cell: &str, name: &str) -> Vec<u8> {
    let file = rusqlite::Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap();
    file.query_row(&format!("SELECT {cell} WHERE name = ?1"), [name], |row| row.get(0)).unwrap()
}

async fn start(cluster: &mut Cluster, i: usize, env: &[(&str, &str)]) {
    cluster.launch(i, env);
    cluster.wait_serving(i).await;
    let all_there = async |c: Client| {
        c.node()
            .await
            .ok()
            .filter(|node| node.peers.iter().all(|peer| peer.reachable || peer.node.as_str() != cluster.nodes[i].name))
    };
    poll_request(cluster, 0, "it must reach the node", all_there).await;
}

pub async fn wait_for_key_state(cluster: &Cluster, i: usize, name: &str, state: &str) {
    poll_request(cluster, i, state, async |c: Client| c.key(&key(name)).await.ok().filter(|key| key.state == state))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retired_key_stops_signing_and_its_destruction_erases_every_share() {
    let cluster = Cluster::prepare(3).with_rules(RULES).started().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    sign(&client, message_params("before")).await.unwrap();
    assert_eq!(reason(destroy(&client, "fast").await), Reason::KeyNotRetired);
    retire(&client, "fast").await.unwrap();
    for i in 0..3 {
        wait_for_key_state(&cluster, i, "fast", "retired").await;
        assert_eq!(reason(sign(&cluster.at(i), message_params("after")).await), Reason::KeyRetired);
    }
    destroy(&client, "fast").await.unwrap();
    for i in 0..3 {
        let is_erased = async |_| stored(&cluster, i, "sealed_share FROM key", "fast").is_empty().then_some(());
        poll_request(&cluster, i, "it must erase its share", is_erased).await;
    }
    crate::harness::vault::verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_retired_and_destroyed() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 1, limits: None });
    permit_retirement(&cluster);
    (0..4).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    retirement_needs_a_permitting_majority(&cluster).await;
    let waiting = approvers_see_the_key_and_decide(&cluster).await;
    a_retired_key_signs_nothing_and_stays_known(&mut cluster, waiting).await;
    a_destroyed_share_leaves_no_copy(&mut cluster).await;
    a_returning_home_destroys_its_key_after_unfreeze(&mut cluster).await;

    sign(&cluster.client("payouts-1"), RequestParams::sign_message(key("kept"), b"still".to_vec())).await.unwrap();
    for i in 0..3 {
        assert!(!cluster.log_of(i).contains("for the nodes that can still sign"), "node {i} misses a share");
        assert_eq!(telemetry::metric_value(&cluster, i, "tally_shares_lost{node=\"node-3\"}"), 0.0);
        let watched = cluster.at(i).node().await.unwrap().key_signers.into_iter().flat_map(|group| group.keys);
        assert_eq!(watched.collect::<Vec<_>>(), [key("kept")]);
    }
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let approvers = BundleApprovers(&bundle);
    let logs = export_logs(&cluster).await;
    crate::releases_folder::permits::assert_deletions_are_found(
        &cluster,
        bundle.roster().into(),
        &logs,
        &["key-end-voted"],
    )
    .await;
    for report in verify_together(TrustedInputs::from(bundle.roster()).with_rules(&[&approvers]), &logs).unwrap() {
        let destroyed = report.retirements.iter().filter(|line| line.state == RetirementState::Destroyed);
        assert_eq!(destroyed.map(|line| line.key.as_str()).collect::<Vec<_>>(), ["board", "fast", "jwt"]);
    }
    sinks::assert_emitted(&cluster, 0, &["key.retired", "key.destroyed", "key.erased"]).await;

    // These change databases, so they come after the audit.
    a_certificate_retires_no_other_key_of_the_same_name(&mut cluster).await;
    a_home_without_the_record_destroys_its_key(&mut cluster).await;
}

/// Restarts a node without some rows.
async fn restart_without_rows(cluster: &mut Cluster, i: usize, rows: &str) {
    cluster.kill(i);
    let file = cluster.nodes[i].dir.join("data/tally.db");
    rusqlite::Connection::open(file).unwrap().execute(&format!("DELETE FROM {rows}"), []).unwrap();
    start(cluster, i, &[]).await;
}

async fn a_certificate_retires_no_other_key_of_the_same_name(cluster: &mut Cluster) {
    for name in ["double", "taken"] {
        create(&cluster.client("payouts-1"), name, Scheme::Ed25519, Purpose::Message).await;
        wait_for_key_state(cluster, 2, name, "active").await;
    }
    let share = stored(cluster, 2, "sealed_share FROM key", "double");
    for i in [1, 0] {
        restart_without_rows(cluster, i, "key WHERE name IN ('double', 'taken')").await;
    }
    for i in [0, 1, WITNESS] {
        let all_there = async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|peer| peer.reachable));
        poll_request(cluster, i, "it must reach its peers", all_there).await;
    }
    let client = cluster.at(0);
    let spec = in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message);
    assert_eq!(reason(create_hsm(&client, "taken", &spec).await), Reason::KeyExists, "the others ask the holder");

    cluster.kill(2);
    for name in ["double", "later"] {
        create_hsm(&client, name, &spec).await.unwrap();
        for i in [1, WITNESS] {
            wait_for_key_state(cluster, i, name, "active").await;
        }
        retire(&client, name).await.unwrap();
    }
    destroy(&client, "double").await.unwrap();
    start(cluster, 2, &[]).await;
    // Quorum certificates arrive in key name order.
    wait_for_key_state(cluster, 2, "later", "retired").await;
    let holder = destroy(&client, "double").await.unwrap().nodes.remove(2);
    assert_eq!((holder.state, holder.reason), (None, Some(Reason::KeyExists)));
    assert_eq!(cluster.at(2).key(&key("double")).await.unwrap().state, "active");
    assert_eq!(stored(cluster, 2, "sealed_share FROM key", "double"), share);
}

async fn a_home_without_the_record_destroys_its_key(cluster: &mut Cluster) {
    let object = HsmKeyRecord::from_bytes(&stored(cluster, 0, "record FROM hsm_key", "later")).unwrap().object();
    restart_without_rows(cluster, 0, "hsm_key WHERE name = 'later'").await;
    let everywhere = async |c: Client| {
        Some(destroy(&c, "later").await.unwrap()).filter(|e| e.missing(RetirementState::Destroyed).is_empty())
    };
    poll_request(cluster, 1, "all must destroy it", everywhere).await;
    let hsm = tokio::task::block_in_place(|| connect_to_hsm(&cluster.nodes[0].hsm));
    assert!(matches!(
        hsm.sign(object, HsmScheme::Ed25519.into(), vec![1; 32]).await,
        Err(HsmError::KeyNotFound { .. })
    ));
}

async fn retirement_needs_a_permitting_majority(cluster: &Cluster) {
    let client = cluster.client("payouts-1");
    for name in ["kept", "fast"] {
        create(&client, name, Scheme::Ed25519, Purpose::Message).await;
    }
    vault::create_kek(&client, "vault", 0).await.unwrap();
    cards::create_domain(&client, &cards::spec("cards", cards::hybrid())).await.unwrap();
    for (name, command) in [("vault", "tally wrap destroy"), ("cards", "tally domain delete")] {
        let error = retire(&client, name).await.unwrap_err();
        assert!(error.refused().unwrap().metadata["detail"].contains(command), "{error:?}");
    }
    assert_eq!(reason(retire(&client, "kept").await), Reason::PolicyDenied);
    assert_eq!(reason(retire(&client, "none").await), Reason::KeyNotFound);
    assert_eq!(reason(destroy(&client, "fast").await), Reason::KeyNotRetired);

    // A peer evaluates the policy itself. Its single vote is not a quorum certificate, however often it is repeated.
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 0, 1).await);
    let denied = proposal(cluster, RequestParams::retire_key(key("kept")));
    assert_eq!(raw::reason_and_code(peer.propose_key_end(denied).await).1, Reason::PolicyDenied);
    let vote = peer
        .propose_key_end(proposal(cluster, RequestParams::retire_key(key("fast"))))
        .await
        .unwrap()
        .into_inner()
        .vote
        .unwrap();
    for times in [0, 1, 3] {
        let certificate = Some(v1::KeyEndCertificate { votes: vec![vote.clone(); times] });
        let response = peer.announce_key_end(v1::AnnounceKeyEndRequest { certificate }).await;
        assert_eq!(raw::reason_and_code(response).1, Reason::ProtocolViolation);
    }

    assert_eq!(tally(cluster, "key retire fast").0, 2);
    assert_eq!(tally(cluster, "key retire kept --dry-run").0, 3);
    assert_eq!(tally(cluster, "key destroy fast --dry-run").1["judgement"]["reason"], "KEY_NOT_RETIRED");
    assert_eq!(tally(cluster, "key retire fast --dry-run").0, 0);
    sign(&cluster.at(1), message_params("not retired")).await.unwrap();
}

fn proposal(cluster: &Cluster, params: RequestParams) -> v1::ProposeKeyEndRequest {
    let bundle_digest = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap().digest().0.to_vec();
    let intent = Some(raw::envelope_of(&cluster.at(0).seal(params).unwrap()));
    v1::ProposeKeyEndRequest { intent, bundle_digest, ..Default::default() }
}

/// Returns a request that is still pending approval.
async fn approvers_see_the_key_and_decide(cluster: &Cluster) -> RequestId {
    let client = cluster.at(0);
    let public_key: String = create_board(&client).await.iter().map(|byte| format!("{byte:02x}")).collect();
    retire(&cluster.at(WITNESS), "board").await.unwrap();
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 0, 1).await);
    let unapproved = peer.propose_key_end(proposal(cluster, RequestParams::destroy_key(key("board")))).await;
    assert_eq!(raw::reason_and_code(unapproved).1, Reason::ApprovalsRequired);

    let [rejected, cancelled, approved, waiting] =
        [(); 4].map(|()| client.sign_intent(RequestParams::destroy_key(key("board")).valid_for(3_600_000)).unwrap());
    for intent in [&rejected, &cancelled, &approved, &waiting] {
        assert_eq!(reason(client.destroy_key(intent).await), Reason::ApprovalsRequired);
        submit_approval(&client, intent.request_id(), "alice").await.unwrap();
    }
    submit_verdict(&client, rejected.request_id(), "bob", Verdict::Reject).await.unwrap();
    assert_eq!(reason(client.destroy_key(&rejected).await), Reason::Rejected);
    submit_approval(&client, cancelled.request_id(), "bob").await.unwrap();
    client.cancel_request(cancelled.request_id()).await.unwrap();
    assert_eq!(reason(client.destroy_key(&cancelled).await), Reason::Cancelled);

    let id = approved.request_id();
    let summary = wait_for_verdicts(cluster, WITNESS, id, 1).await.summary;
    let expected =
        format!("client payouts-1 asks to destroy key board\ned25519 2 of 3 for message\npublic key {public_key}\n");
    assert!(summary.starts_with(&expected), "{summary}");
    assert_eq!(reason(client.destroy_key(&approved).await), Reason::ApprovalsRequired);
    submit_approval(&client, id, "bob").await.unwrap();
    let ended = client.destroy_key(&approved).await.unwrap();
    assert_eq!((ended.rule.as_deref(), missing(&ended, RetirementState::Destroyed)), (Some("destroy-board"), vec![]));
    for i in 0..4 {
        assert_eq!(cluster.at(i).request(id).await.unwrap().state, RequestState::Completed(None));
    }
    let (_, explained) = tally(cluster, &format!("policy explain {id}"));
    assert!(explained.to_string().contains("destroy-board"), "{explained}");
    assert_eq!(destroy(&client, "board").await.unwrap().certified_by, id, "nobody is asked a second time");
    assert_eq!(reason(client.destroy_key(&rejected).await), Reason::Rejected);
    assert_eq!(reason(client.destroy_key(&cancelled).await), Reason::Cancelled);
    waiting.request_id()
}

async fn a_retired_key_signs_nothing_and_stays_known(cluster: &mut Cluster, waiting: RequestId) {
    let client = cluster.at(0);
    let before = client.key(&key("fast")).await.unwrap();
    let old = client.sign_intent(message_params("before")).unwrap();
    let signed = client.sign(&old).await.unwrap();
    cluster.kill(2);
    cluster.kill(WITNESS);
    let intent = client.sign_intent(RequestParams::retire_key(key("fast"))).unwrap();
    assert_eq!(reason(client.retire_key(&intent).await), Reason::Participants);
    sign(&client, message_params("two of four retire nothing")).await.unwrap();
    // If one of the two reachable nodes is malicious, it could form a majority with the two unreachable ones.
    assert_eq!(reason(client.cancel_request(waiting).await), Reason::InDoubt);
    start(cluster, WITNESS, &[]).await;
    client.cancel_request(waiting).await.unwrap();
    // A node repeats its vote after a restart.
    cluster.kill(1);
    start(cluster, 1, &[]).await;
    assert_eq!(missing(&client.retire_key(&intent).await.unwrap(), RetirementState::Retired), ["node-3"]);

    start(cluster, 2, &[]).await;
    wait_for_key_state(cluster, 2, "fast", "retired").await;
    for i in 0..3 {
        assert_eq!(reason(sign(&cluster.at(i), message_params("after")).await), Reason::KeyRetired, "node {i}");
        assert_eq!(cluster.at(i).key(&key("fast")).await.unwrap().public_key, before.public_key);
    }
    assert_eq!(client.sign(&old).await.unwrap(), signed);
    let (exit, again) = tally(cluster, "key retire fast --yes");
    assert_eq!((exit, &again["verdict"], &again["missing"]), (0, &json!("retired"), &json!([])));
}

async fn a_destroyed_share_leaves_no_copy(cluster: &mut Cluster) {
    let client = cluster.at(0);
    let frozen = freeze(&client, &key_scope("fast")).await.unwrap();
    assert_eq!(reason(destroy(&client, "fast").await), Reason::Frozen);
    unfreeze(&client, &key_scope("fast"), &[&frozen]).await.unwrap();
    let shares = [0, 1, 2].map(|i| stored(cluster, i, "sealed_share FROM key", "fast"));
    assert!(!vault::found_in_files(cluster, &shares[0][..48]).is_empty());

    // The third node dies at each step in turn.
    cluster.kill(2);
    start(cluster, 2, &[("TALLY_FAILPOINT", "key-end.after")]).await;
    let (exit, first) = tally(cluster, "key destroy fast --yes");
    assert_eq!((exit, &first["verdict"], &first["missing"]), (5, &json!("unfinished"), &json!(["node-3"])), "{first}");
    cluster.wait_for_crash(2).await;
    for failpoint in ["erase.after", "erased.before"] {
        cluster.launch(2, &[("TALLY_FAILPOINT", failpoint)]);
        cluster.wait_for_crash(2).await;
    }
    let record = KeyRecord::from_bytes(&stored(cluster, 0, "record FROM key", "fast")).unwrap();
    let id = SealingKeyId::derive(&record.name, record.epoch, &record.request_id);
    let hsm = tokio::task::block_in_place(|| connect_to_hsm(&cluster.nodes[2].hsm));
    let opened = hsm.unseal(id, record.share_aad(&vault::home(2)).0.to_vec(), shares[2].clone()).await;
    assert!(matches!(opened, Err(HsmError::KeyNotFound { .. })), "a backup's share still opens");
    drop(hsm);

    start(cluster, 2, &[]).await;
    let (exit, again) = tally(cluster, "key destroy fast --yes");
    assert_eq!((exit, &again["verdict"], &again["request_id"]), (0, &json!("destroyed"), &first["request_id"]));
    for share in shares {
        assert_eq!(vault::found_in_files(cluster, &share[..48]), [""; 0]);
    }
    assert_eq!(reason(sign(&cluster.at(2), message_params("gone")).await), Reason::KeyRetired);
    let same_name = create_hsm(&client, "fast", &in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message)).await;
    assert_eq!(reason(same_name), Reason::KeyExists);
}

async fn a_returning_home_destroys_its_key_after_unfreeze(cluster: &mut Cluster) {
    let client = cluster.at(0);
    let scheme = HsmScheme::EcdsaP256;
    create_hsm(&cluster.at(1), "jwt", &in_hsm_of(1, scheme, Purpose::Message)).await.unwrap();
    let object = HsmKeyRecord::from_bytes(&stored(cluster, 1, "record FROM hsm_key", "jwt")).unwrap().object();
    let token_signs = async |cluster: &Cluster| {
        let hsm = tokio::task::block_in_place(|| connect_to_hsm(&cluster.nodes[1].hsm));
        hsm.sign(object, scheme.into(), vec![1; 32]).await
    };
    for i in [0, 2, WITNESS] {
        wait_for_key_state(cluster, i, "jwt", "active").await;
    }
    cluster.kill(1);
    retire(&client, "jwt").await.unwrap();
    assert_eq!(missing(&destroy(&client, "jwt").await.unwrap(), RetirementState::Destroyed), ["node-2"]);
    let frozen = freeze(&client, &key_scope("jwt")).await.unwrap();

    start(cluster, 1, &[]).await;
    let home = destroy(&client, "jwt").await.unwrap().nodes.remove(1);
    assert_eq!((home.state, home.reason), (Some(RetirementState::Destroying), Some(Reason::Frozen)));
    assert_eq!(
        reason(sign(&cluster.at(1), RequestParams::sign_message(key("jwt"), b"late".to_vec())).await),
        Reason::KeyRetired
    );
    token_signs(cluster).await.unwrap();
    unfreeze(&client, &key_scope("jwt"), &[&frozen]).await.unwrap();
    wait_for_key_state(cluster, 1, "jwt", "destroyed").await;
    assert!(matches!(token_signs(cluster).await, Err(HsmError::KeyNotFound { .. })));
}

//! Requests with more than 100 signatures or 32 limit buckets, from edition 3 on. The gate stays just above those bounds.
//! `TALLY_LARGEST_REQUESTS` selects one of the long variants, which print how long each request took.

mod psbts;

use crate::cancelled::tally_json;
use crate::harness::approvers::{submit_approval, wait_for_signature};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::raw::{self, reason_and_code};
use crate::harness::requests::*;
use bitcoin::{Psbt, ScriptBuf};
use std::time::Instant;
use tally_client::{Client, RequestParams, SignedIntent};
use tally_domain::detached::ContentRef;
use tally_domain::{DerivationPath, Edition, ExactAction, HsmScheme, Intent, Network, Purpose, Reason, Scheme};
use tally_proto::v1;
use tally_proto::v1::content_service_client::ContentServiceClient;
use tally_proto::v1::peer_service_client::PeerServiceClient;

/// Payments to this address need an approval.
const VAULT: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";

const RULES: &str = r#"
@id("coins")
permit (principal in Group::"payouts", action == Action::"sign", resource)
unless { context.tx.to in List::"vendors" };

@id("vault") @approvals("1 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource)
when { context.tx.to in List::"vendors" };

@id("make-keys")
permit (principal in Group::"operators", action == Action::"create_key", resource);
"#;

/// The most inputs of a standard transaction with one output.
const P2WPKH_INPUTS_MAX: u32 = 1_469;
const P2TR_INPUTS_MAX: u32 = 1_738;

/// The client `payouts-1` has a total limit and one per payee, and two more per payee with the key `taproot`.
/// `payouts-2` has none.
fn limits() -> String {
    let limit = |id: &str, lines: &str| {
        format!(
            "[[limit]]\nid = \"{id}\"\nclient = \"payouts-1\"\nasset = \"BTC\"\nmax = \"900\"\nper = \"1d\"\n{lines}\n"
        )
    };
    let per_payee = "by = [\"to\"]";
    let for_taproot = "by = [\"to\"]\nkey = \"taproot\"";
    [limit("total", ""), limit("payee", per_payee), limit("second", for_taproot), limit("third", for_taproot)].concat()
}

/// Three signers, which all vote on a limit.
fn prepare(engine: &str) -> Cluster {
    let cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(&limits()) });
    for (file, text) in [
        ("bundle.toml", format!("version = 1\nedition = {}\necdsa_engine = \"{engine}\"\n", Edition::NEWEST).as_str()),
        ("policy.cedar", RULES),
        ("assets.toml", include_str!("../../policy/examples/wallets/assets.toml")),
        ("lists/vendors.txt", VAULT),
    ] {
        std::fs::write(cluster.dir.path().join("policy").join(file), text).unwrap();
    }
    cluster
}

fn prepare_for_measuring(engine: &str) -> Cluster {
    let mut cluster = prepare(engine);
    cluster.production_timings();
    cluster
}

/// Starts the nodes, and creates the keys `ecdsa`, `taproot` and `hsm`.
async fn start_cluster(cluster: Cluster) -> Cluster {
    let cluster = cluster.started().await;
    let client = cluster.client("payouts-1");
    create(&client, "ecdsa", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    create(&client, "taproot", Scheme::Taproot, Purpose::Transaction).await;
    create_hsm(&client, "hsm", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();
    cluster
}

async fn request(client: &Client, name: &str, coins: u32, payees: Vec<ScriptBuf>) -> (Psbt, SignedIntent) {
    let info = client.key(&key(name)).await.unwrap();
    let wallet = tally_cli_support::public_key::wallet(&info.into(), &DerivationPath::default()).unwrap();
    let psbt = psbts::spend(&wallet, coins, payees);
    let intent = client.sign_intent(RequestParams::sign_psbt(key(name), Network::Bitcoin, psbt.serialize())).unwrap();
    (psbt, intent)
}

/// Signs a transaction. The request is sent twice, as by a client that has lost its connection.
async fn sign_twice(cluster: &Cluster, client: &str, name: &str, coins: u32, payees: u32) -> String {
    // On a busy machine, a client that may fail over could take a slow leader for a hung one.
    let sender = cluster.client(client).only(0).unwrap();
    let (psbt, intent) = request(&sender, name, coins, psbts::payees(payees)).await;
    let started = Instant::now();
    let (signed, again) = tokio::join!(sender.sign(&intent), sender.sign(&intent));
    let signed = signed.unwrap();
    let took = started.elapsed();
    assert_eq!((signed.signatures.len(), &signed), (coins as usize, &again.unwrap()));
    psbts::assert_valid(&psbt, &signed.final_transaction);
    // The node that has not signed learns of the result too.
    for i in (1..3).filter(|_| signed.home.is_none()) {
        assert_eq!(wait_for_signature(cluster, i, intent.request_id()).await.signatures, signed.signatures);
    }
    format!("{client}, key {name}, {coins} inputs, {payees} payees: {took:.1?}")
}

async fn sign_with_approval(cluster: &Cluster, name: &str, coins: u32) {
    let client = cluster.client("payouts-1").only(0).unwrap();
    let (psbt, intent) = request(&client, name, coins, vec![psbts::script(VAULT)]).await;
    assert_eq!(reason(client.sign(&intent).await), Reason::ApprovalsRequired);
    submit_approval(&client, intent.request_id(), "alice").await.unwrap();
    psbts::assert_valid(&psbt, &client.sign(&intent).await.unwrap().final_transaction);
}

/// Runs `tally audit verify`, and checks that no signing session was run in vain.
fn assert_clean_logs(cluster: &Cluster) {
    let path = |name: &str| cluster.dir.path().join(name).display().to_string();
    assert_eq!(tally_json(cluster, &["audit", "export", "--out", &path("logs")]).0, Some(0));
    let (code, report) = tally_json(cluster, &["audit", "verify", &path("logs"), "--bundle", &path("policy")]);
    assert_eq!(code, Some(0), "{report}");
    for i in 0..3 {
        assert!(!cluster.log_of(i).contains("session failed"), "node {i}");
        let status = cluster.proc_file(i, "status").unwrap();
        println!("node {i}: {}", status.lines().find(|line| line.starts_with("VmHWM")).unwrap());
    }
}

async fn sweep_each_size(cluster: &Cluster, name: &str, inputs_max: u32) {
    for coins in [100, 500, inputs_max] {
        for client in ["payouts-2", "payouts-1"] {
            println!("{}", sign_twice(cluster, client, name, coins, 1).await);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sweeps_and_batches_are_signed_under_limits_and_audited() {
    match std::env::var("TALLY_LARGEST_REQUESTS").as_deref() {
        Err(_) => just_above_the_bounds_of_edition_two().await,
        Ok("sweeps") => largest_sweeps_with_each_kind_of_key().await,
        Ok("legacy") => largest_sweeps_with_the_legacy_engine().await,
        Ok("batches") => largest_batches_under_limits_per_payee().await,
        Ok(other) => panic!("TALLY_LARGEST_REQUESTS is {other}, but must be sweeps, legacy or batches"),
    }
}

async fn just_above_the_bounds_of_edition_two() {
    let cluster = start_cluster(prepare("native")).await;
    println!("{}", sign_twice(&cluster, "payouts-1", "taproot", 101, 101).await);
    println!("{}", sign_twice(&cluster, "payouts-1", "hsm", 101, 101).await);

    let client = cluster.client("payouts-1");
    let shown = cluster.at(2).limits().await.unwrap();
    assert_eq!(shown.limits.iter().map(|limit| limit.lines.len()).collect::<Vec<_>>(), [1, 101, 101, 101]);
    let error = client.sign(&request(&client, "taproot", 1, psbts::payees(178)).await.1).await.unwrap_err();
    assert!(format!("{error:?}").contains("177 payees fit"), "{error:?}");
    assert_eq!(error.refused().unwrap().reason, Reason::VelocityLimit);
    check_only_transactions_are_detached(&cluster).await;
    check_only_marked_peer_calls_may_be_large(&cluster).await;

    assert_clean_logs(&cluster);
}

async fn largest_sweeps_with_each_kind_of_key() {
    let cluster = start_cluster(prepare_for_measuring("native")).await;
    for (name, inputs_max) in [("ecdsa", P2WPKH_INPUTS_MAX), ("taproot", P2TR_INPUTS_MAX), ("hsm", P2WPKH_INPUTS_MAX)] {
        sweep_each_size(&cluster, name, inputs_max).await;
        sign_with_approval(&cluster, name, inputs_max).await;
    }
    assert_clean_logs(&cluster);
}

async fn largest_sweeps_with_the_legacy_engine() {
    let cluster = start_cluster(prepare_for_measuring("legacy")).await;
    sweep_each_size(&cluster, "ecdsa", P2WPKH_INPUTS_MAX).await;
    assert_clean_logs(&cluster);
}

async fn largest_batches_under_limits_per_payee() {
    let cluster = start_cluster(prepare_for_measuring("native")).await;
    // Each batch finds the reservations of the earlier ones in its buckets.
    for (name, payees) in [("ecdsa", 100), ("ecdsa", 500), ("ecdsa", 531), ("hsm", 531), ("taproot", 177)] {
        println!("{}", sign_twice(&cluster, "payouts-1", name, 1, payees).await);
    }
    assert_clean_logs(&cluster);
}

/// Uploading the content of another exact action is the client's mistake, and no sign of a damaged store.
async fn check_only_transactions_are_detached(cluster: &Cluster) {
    let content = ExactAction::SIGN_BIP137.encode(b"a message".to_vec());
    let detached = ContentRef::of(&content).unwrap();
    let channel = raw::as_client(cluster, 0).await;
    let sha256 = detached.sha256().0.to_vec();
    let size = content.len() as u64;
    let upload = v1::PutContentRequest { sha256, size, offset: 0, piece: content };
    ContentServiceClient::new(channel.clone()).put_content(upload).await.unwrap();
    let params = RequestParams::sign_psbt(key("ecdsa"), Network::Bitcoin, vec![1]);
    let template = cluster.client("payouts-1").sign_intent(params).unwrap().intent().clone();
    let intent = Intent { kind: ExactAction::KIND, content: Vec::new(), detached: Some(detached), ..template };
    assert_eq!(reason_and_code(raw::sign(channel, raw::signed(cluster, &intent)).await).1, Reason::Malformed);
}

async fn check_only_marked_peer_calls_may_be_large(cluster: &Cluster) {
    let peer = PeerServiceClient::new(raw::as_node(cluster, 0, 1).await);
    for (bytes, is_marked, expected) in [
        (300 << 10, false, Reason::Oversized),
        (300 << 10, true, Reason::Malformed),
        (7 << 20, true, Reason::Oversized),
    ] {
        let mut call = tonic::Request::new(v1::CheckReservationsRequest { claims: vec![0; bytes] });
        if is_marked {
            call.metadata_mut().insert("tally-large", "1".parse().unwrap());
        }
        assert_eq!(reason_and_code(peer.clone().check_reservations(call).await).1, expected, "{bytes} bytes");
    }
}

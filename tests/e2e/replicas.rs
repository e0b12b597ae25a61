//! A node with several replicas on PostgreSQL: the work that followers do themselves, upgrades, and a database that
//! loses commits.

mod advice;
mod faults;
mod histories;
mod readiness;
mod releases;

use crate::freezes::{freeze, key_scope};
use crate::harness::cards::{self, nth_card};
use crate::harness::cluster::{Cluster, expect_start_failure, tallyd};
use crate::harness::replicas::{self, Replica, client_at, owner};
use crate::harness::requests::*;
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::{ports, raw, vault};
use tally_client::{Client, RequestParams, RequestState};
use tally_domain::token::Reuse;
use tally_domain::{HsmScheme, Purpose, Reason};
use tally_proto::v1;
use tally_store_replica::testing::{Postgres, url};
use tally_tokenization::DomainSpec;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const DB: &str = "postgres";

async fn make_cards(client: &Client) {
    cards::create_domain(client, &DomainSpec { reuse: Reuse::Random, ..cards::spec("cards", cards::hybrid()) })
        .await
        .unwrap();
}

fn jwt(text: &str) -> RequestParams {
    RequestParams::sign_message(key("jwt"), text.as_bytes().to_vec())
}

async fn follower_batch_count(cluster: &Cluster) -> u64 {
    cluster.at(0).node().await.unwrap().replicas.unwrap().steps_of_followers
}

/// Repeats `call` until the follower has served it itself, in `batches` write batches. For a second after a change, a
/// follower forwards everything to the owner.
async fn at_follower<T>(cluster: &Cluster, batches: u64, call: impl AsyncFn() -> T) -> T {
    wait_for("the follower does the work", async || {
        let before = follower_batch_count(cluster).await;
        let response = call().await;
        (follower_batch_count(cluster).await == before + batches).then_some(response)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_serve_from_the_owners_state_and_support_rolling_upgrades() {
    let mut cluster = Cluster::prepare(3);
    let server = Postgres::start(ports::free());
    let mut all = replicas::prepare(&cluster, &[url(&[server.port], DB), url(&[server.port], DB)]).await;
    (1..3).for_each(|i| cluster.launch(i, &[]));
    all[0].launch();
    owner(&cluster, &all, None, 0).await;
    all[1].launch();
    owner(&cluster, &all, None, 1).await;
    cluster.wait_serving(1).await;
    cluster.wait_serving(2).await;
    let client = cluster.client("payouts-1");
    let direct = client_at(&cluster, "payouts-1", all[1].direct);
    wait_for("the direct address", async || direct.node().await.ok()).await;
    let fast = create_fast(&client).await;
    make_cards(&direct).await;
    vault::create_kek(&direct, "vault", 0).await.unwrap();
    create_hsm(&direct, "jwt", &in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message)).await.unwrap();

    let token =
        at_follower(&cluster, 1, async || cards::tokenize(&direct, "cards", cards::CANARY).await.unwrap().token).await;
    assert_eq!(
        at_follower(&cluster, 1, async || cards::reveal(&direct, "cards", &token).await.unwrap()).await,
        cards::CANARY
    );
    let blob = at_follower(&cluster, 1, async || {
        vault::wrap(&direct, "vault", b"a data key of 24 bytes..").await.unwrap().blob
    })
    .await;
    assert_eq!(
        at_follower(&cluster, 1, async || vault::unwrap_blob(&direct, "vault", &blob).await).await,
        b"a data key of 24 bytes.."
    );
    let signed = at_follower(&cluster, 1, async || sign(&direct, jwt("by a follower")).await.unwrap()).await;
    verify_ed25519(&signed.public_key[signed.public_key.len() - 32..], b"by a follower", &signed.signature);
    // Work that only the owner can do, sent to each of a follower's two addresses.
    for through in [&direct, &client_at(&cluster, "payouts-1", all[1].port)] {
        verify_ed25519(&fast, b"passed on", &sign(through, message_params("passed on")).await.unwrap().signature);
    }
    assert_eq!(cards::tokenize_many(&direct, "cards", &[nth_card(1), nth_card(2)]).await.len(), 2);
    one_result_and_no_stale_responses(&cluster, &direct, &token).await;
    forwarding_preserves_caller_identity(&cluster, all[1].direct).await;

    server.set("fsync", "off");
    let weak = async || cluster.at(0).node().await.ok()?.replicas?.refused_setting;
    assert!(wait_for("the setting is shown", weak).await.contains("`fsync` is off"));
    let output_text = cluster.run_text(5, "tally node status");
    assert!(output_text.contains("would refuse to start") && output_text.contains("entries behind"), "{output_text}");
    all[1].stop();
    assert!(expect_start_failure(tallyd(&all[1].config)).contains("`fsync` is off"));
    server.set("fsync", "on");

    // An update: the follower first, then the owner.
    all[1].launch();
    all[1].wait_for_log("follows 127.0.0.1").await;
    all[0].stop();
    assert_eq!(
        server.sql(DB, &format!("SELECT term IS NULL OR holder LIKE '%:{}' FROM tally_owner", all[1].port)),
        "t"
    );
    owner(&cluster, &all, Some(0), 0).await;
    assert_eq!(vault::unwrap_blob(&cluster.client("payouts-1"), "vault", &blob).await, b"a data key of 24 bytes..");
    sign(&cluster.client("payouts-1"), message_params("updated")).await.unwrap();
    assert_eq!(vault::found_in_files(&cluster, cards::CANARY.as_bytes()), [""; 0]);
    vault::verify_audit_logs(&cluster).await;
}

async fn one_result_and_no_stale_responses(cluster: &Cluster, direct: &Client, token: &tally_domain::token::CardToken) {
    let at_owner = cluster.at(0);
    for n in 0..10 {
        let (id, card) = cards::bind_card(direct, &nth_card(100 + n), None);
        let params =
            RequestParams::tokens(key("cards"), "", tally_tokenization::Call::Tokenize { card: card.commitment() })
                .request_id(id);
        let intent = direct.seal(params).unwrap();
        let (here, there) = tokio::join!(direct.tokenize(&intent, &card), at_owner.tokenize(&intent, &card));
        assert_eq!(here.unwrap().token, there.unwrap().token, "one request at two replicas at once");

        let intent = at_owner.seal(jwt("read at once")).unwrap();
        let signed = at_owner.sign(&intent).await.unwrap();
        let read = direct.request(intent.request_id()).await.unwrap().state;
        assert!(matches!(read, RequestState::Completed(Some(read)) if *read == signed));

        cards::set_suspended(&at_owner, "cards", token, true).await.unwrap();
        assert_eq!(reason(cards::reveal(direct, "cards", token).await), Reason::TokenSuspended);
        cards::set_suspended(&at_owner, "cards", token, false).await.unwrap();
        assert_eq!(cards::reveal(direct, "cards", token).await.unwrap(), cards::CANARY);
    }
    // No write precondition covers this case. Only the revision check does.
    at_follower(cluster, 1, async || vault::wrap(direct, "vault", &[1; 32]).await.unwrap()).await;
    vault::change(&at_owner, "vault", tally_domain::KekChange::Rotate).await.unwrap();
    assert_eq!(vault::wrap(direct, "vault", &[1; 32]).await.unwrap().by.version.0, 2);
    at_follower(cluster, 1, async || sign(direct, jwt("before the freeze")).await.unwrap()).await;
    freeze(&at_owner, &key_scope("jwt")).await.unwrap();
    assert_eq!(reason(sign(direct, jwt("frozen")).await), Reason::Frozen);
}

async fn forwarding_preserves_caller_identity(cluster: &Cluster, direct: u16) {
    let reader = client_at(cluster, "reader", direct);
    assert_eq!(reason(cards::tokenize(&reader, "cards", &nth_card(7)).await), Reason::PolicyDenied);
    assert_eq!(reason(reader.checkpoint().await), Reason::Acl);
    // The node's TLS key is not enough to act as a replica without its HSM.
    let thief = raw::as_node(cluster, 0, 0).await;
    let batches = v1::CommitStepsRequest { sealed: vec![0; 100] };
    let written = v1::replica_service_client::ReplicaServiceClient::new(thief.clone()).commit_steps(batches).await;
    assert_eq!(raw::reason_and_code(written).1, Reason::UnknownNode);
    let mut call = tonic::Request::new(v1::GetStatusRequest::default());
    let reserved = format!("{} {} spiffe://test/client/payouts-1", u64::MAX, cluster.clients["payouts-1"].tls.spki);
    call.metadata_mut()
        .insert("tally-caller", base64::Engine::encode(&base64::prelude::BASE64_STANDARD, reserved).parse().unwrap());
    assert_eq!(
        raw::reason_and_code(v1::node_service_client::NodeServiceClient::new(thief).get_status(call).await).1,
        Reason::UnknownClient
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standby_database_missing_commits_is_repaired_by_a_replica_or_detected_by_peers() {
    let mut cluster = Cluster::prepare(3);
    let mut first = Postgres::start(ports::free());
    let second_port = ports::free();
    let third_port = ports::free();
    let any = url(&[first.port, second_port, third_port], DB);
    let mut all = replicas::prepare(&cluster, &[any.clone(), any]).await;
    (1..3).for_each(|i| cluster.launch(i, &[]));
    all.iter_mut().for_each(Replica::launch);
    let (old, _) = owner(&cluster, &all, None, 1).await;
    cluster.wait_serving(1).await;
    cluster.wait_serving(2).await;
    let client = cluster.at(0);
    create_fast(&client).await;
    make_cards(&client).await;

    let mut second = first.standby(second_port);
    second.kill();
    let intent = client.sign_intent(message_params("only the primary has this")).unwrap();
    let signed = client.sign(&intent).await.unwrap();
    let token = cards::tokenize(&client, "cards", &nth_card(1)).await.unwrap().token;
    // Once the follower has the commits, destroy both the owner's disk and the primary database.
    let head = first.sql(DB, "SELECT head FROM tally_owner");
    first.wait_until(DB, &format!("SELECT min(seq) >= {head} FROM tally_replica"));
    all[old].wipe();
    first.kill();
    second.run();
    second.promote();
    owner(&cluster, &all, Some(old), 0).await;
    assert!(all[1 - old].log().contains("the database has lost entries; this replica is restoring them"));
    let client = cluster.at(0);
    assert!(
        matches!(client.request(intent.request_id()).await.unwrap().state, RequestState::Completed(Some(s)) if *s == signed)
    );
    assert_eq!(cards::reveal(&client, "cards", &token).await.unwrap(), nth_card(1));

    let mut third = second.standby(third_port);
    third.kill();
    sign(&client, message_params("nobody will have this")).await.unwrap();
    assert!(cluster.at(1).node().await.unwrap().peers.iter().all(|peer| !peer.fenced));
    vault::verify_audit_logs(&cluster).await;
    all[1 - old].wipe();
    second.kill();
    third.run();
    third.promote();
    all[old].launch();
    owner(&cluster, &all, None, 0).await;
    assert_eq!(reason(sign(&cluster.at(0), message_params("with a vote forgotten")).await), Reason::Recovering);
    // An owner that is told to stop while its database is unreachable exits, and does not restart.
    third.kill();
    all[old].stop();
}

async fn shows_metrics(port: u16) -> std::io::Result<bool> {
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response.contains("tally_health_findings"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_relays_its_metrics_port_and_serves_it_after_a_takeover() {
    let cluster = Cluster::prepare(3);
    let server = Postgres::start(ports::free());
    let mut all = replicas::prepare(&cluster, &[url(&[server.port], DB), url(&[server.port], DB)]).await;
    let metrics_ports = [ports::free(), ports::free()];
    let section = |port: u16| format!("[metrics]\nlisten = \"127.0.0.1:{port}\"");
    for (i, port) in metrics_ports.into_iter().enumerate() {
        let config = std::fs::read_to_string(&all[i].config).unwrap();
        std::fs::write(&all[i].config, config.replace(&section(0), &section(port))).unwrap();
        all[i].launch();
        owner(&cluster, &all, None, i).await;
    }
    wait_until("the follower relays", async || shows_metrics(metrics_ports[1]).await.unwrap_or(false)).await;

    all[0].stop();
    owner(&cluster, &all, Some(0), 0).await;
    assert!(shows_metrics(metrics_ports[1]).await.unwrap());
}

//! A leader measures the round-trip times to its peers, prefers the near ones, and admits more calls if it has distant
//! ones.

use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::telemetry::metric_value;
use crate::harness::wait::wait_until;
use crate::presignatures::{held_for_peers, wait_pool_filled};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

/// The round-trip time to the distant node.
const DELAY: Duration = Duration::from_millis(300);

/// The most reads that a relay holds back, far more than this test causes within [`DELAY`].
const CHUNKS_MAX: usize = 1_024;

/// The indices of the leader's peers.
const DISTANT: usize = 1;
const NEAR: usize = 2;

/// The concurrent requests of one wave.
const REQUESTS: u8 = 8;

/// Relays a connection to `port`, and delays everything that comes back by [`DELAY`].
async fn relay(caller: TcpStream, port: u16) -> std::io::Result<()> {
    let node = TcpStream::connect(("127.0.0.1", port)).await?;
    caller.set_nodelay(true).and(node.set_nodelay(true))?;
    let (mut from_caller, mut to_caller) = caller.into_split();
    let (mut from_node, mut to_node) = node.into_split();
    let (sender, mut delayed) = tokio::sync::mpsc::channel(CHUNKS_MAX);
    tokio::spawn(async move { tokio::io::copy(&mut from_caller, &mut to_node).await });
    tokio::spawn(async move {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from_node.read(&mut buffer).await {
            drop(sender.send((Instant::now() + DELAY, buffer[..length].to_vec())).await);
        }
    });
    while let Some((due, bytes)) = delayed.recv().await {
        tokio::time::sleep_until(due).await;
        to_caller.write_all(&bytes).await?;
    }
    Ok(())
}

/// Makes the other nodes reach node `i` through a relay. Clients still reach it directly.
async fn move_away(cluster: &Cluster, i: usize) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = cluster.nodes[i].port;
    let roster = cluster.dir.path().join("policy/roster.toml");
    let direct = format!("\"127.0.0.1:{port}\"");
    let relayed = format!("\"{}\"", listener.local_addr().unwrap());
    std::fs::write(&roster, std::fs::read_to_string(&roster).unwrap().replace(&direct, &relayed)).unwrap();
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            tokio::spawn(relay(caller, port));
        }
    });
}

/// How many stages of signing and presigning sessions a node has been through.
async fn stage_count(cluster: &Cluster, i: usize) -> u64 {
    let stages = cluster.at(i).node().await.unwrap().work.stages;
    stages.iter().filter(|s| s.session == "sign" || s.session == "presign").map(|s| s.count).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_signs_and_refills_with_the_near_peer_until_that_stops() {
    let cluster = Cluster::prepare(3);
    cluster.enable_presignatures();
    move_away(&cluster, DISTANT).await;
    let mut cluster = cluster.started().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    let round_trip = |i: usize| {
        let series = format!("tally_peer_round_trip_seconds{{peer=\"{}\"}}", cluster.nodes[i].name);
        Duration::from_secs_f64(metric_value(&cluster, 0, &series))
    };
    wait_until("the leader has measured both peers", async || {
        round_trip(DISTANT) >= DELAY && (Duration::from_nanos(1)..DELAY / 3).contains(&round_trip(NEAR))
    })
    .await;
    wait_until("the leader has more slots", async || metric_value(&cluster, 0, "tally_calls_limit") == 128.0).await;

    // The first wave finds an empty pool and runs sessions. The second uses the presignatures.
    for wave in 1..=2 {
        let requests = (0..REQUESTS).map(|n| sign(&client, message_params(&format!("wave {wave}, request {n}"))));
        assert!(join_all(requests).await.iter().all(Result::is_ok));
        wait_pool_filled(&cluster, "fast").await;
    }
    assert_eq!((stage_count(&cluster, DISTANT).await, held_for_peers(&cluster, DISTANT)), (0, 0.0));
    assert!(stage_count(&cluster, NEAR).await > 0);

    cluster.stop(NEAR);
    sign(&client, message_params("with the distant peer")).await.unwrap();
    assert!(stage_count(&cluster, DISTANT).await > 0);
}

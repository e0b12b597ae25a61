//! One export folder that grows, first from the archives and then from the nodes.

use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, message_params, sign};
use crate::harness::wait::wait_until;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

/// A network path on which each connection delivers a limited number of bytes, and then hangs or closes.
#[derive(Default)]
struct PoorLink {
    closes: AtomicBool,
    interruptions: AtomicUsize,
}

impl PoorLink {
    async fn serve(self: Arc<Self>, listener: TcpListener, port: u16, bytes: u64) {
        while let Ok((mut client, _)) = listener.accept().await {
            let link = self.clone();
            let mut node = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            tokio::spawn(async move {
                let (mut from_client, mut to_client) = client.split();
                let (from_node, mut to_node) = node.split();
                let download = async {
                    if copy(&mut from_node.take(bytes), &mut to_client).await.is_ok_and(|sent| sent == bytes) {
                        link.interruptions.fetch_add(1, SeqCst);
                    }
                    if link.closes.load(SeqCst) {
                        let _ = to_client.shutdown().await;
                    }
                };
                let _ = tokio::join!(copy(&mut from_client, &mut to_node), download);
            });
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_from_archives_is_extended_despite_a_kill_and_broken_connections() {
    let mut cluster = Cluster::prepare(3);
    for i in 0..3 {
        cluster.enable_archive(i, None);
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    create_fast(&cluster.at(0)).await;
    sign(&cluster.at(0), message_params("archived")).await.unwrap();
    for i in 0..3 {
        cluster.archive_log(i).await;
    }
    let shares = "--recovery-share archive.part-1 --recovery-share archive.part-2";
    let recover = |out: &str| format!("tally-recover archive archive-1 archive-2 archive-3 --out {out} {shares}");
    cluster.run_text(0, &recover("logs"));

    cluster.fill_log(0, 520).await;
    cluster.run_text(0, "tally audit export --out whole");
    let read = |out: &str| std::fs::read(cluster.file(out).join("node-1/entries.bin")).unwrap();
    let before = read("logs");
    let whole = read("whole");
    let link = Arc::new(PoorLink::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = cluster.nodes[0].port;
    let profile = std::fs::read_to_string(cluster.file("payouts-1/profile.toml"));
    let profile = profile.unwrap().replace(&format!("127.0.0.1:{port}"), &listener.local_addr().unwrap().to_string());
    std::fs::write(cluster.file("payouts-1/poor.toml"), profile).unwrap();
    // The node sends at most 256 entries in a message, so every connection delivers some entries but not all.
    tokio::spawn(link.clone().serve(listener, port, (whole.len() - before.len()) as u64 * 4 / 5));

    let export = "tally audit export --out logs --profile payouts-1/poor.toml";
    let mut hanging = cluster.command_line(export).spawn().unwrap();
    wait_until("the download hangs", async || link.interruptions.load(SeqCst) > 0).await;
    let concurrent = cluster.run_text(5, "tally audit export --out logs");
    hanging.kill().unwrap();
    hanging.wait().unwrap();
    assert!(concurrent.contains("another export or audit is using"), "{concurrent}");
    assert!(read("logs") == before);
    // A power failure can leave anything in the staging file.
    std::fs::write(cluster.file("logs/.node-1.partial"), [0; 10]).unwrap();
    link.closes.store(true, SeqCst);
    cluster.run_text(0, export);
    assert!(link.interruptions.load(SeqCst) > 1 && read("logs").starts_with(&whole));
    let verified = cluster.run_json(0, "tally audit verify logs --bundle policy");

    for i in 0..3 {
        cluster.archive_log(i).await;
    }
    (0..3).for_each(|i| cluster.kill(i));
    cluster.run_text(5, "tally audit export --out logs");
    let outdated = cluster.run_json(0, "tally audit verify logs --bundle policy");
    for i in 0..3 {
        assert_eq!(verified["logs"][i]["export_incomplete"], false);
        assert_eq!(outdated["logs"][i]["export_incomplete"], true);
        assert_eq!(outdated["logs"][i]["exported_ms"], verified["logs"][i]["exported_ms"].as_u64().unwrap());
    }
    let encrypted = format!("tally audit verify {} --bundle policy", cluster.archive_dir(0).display());
    assert!(cluster.run_json(2, &encrypted).to_string().contains("decrypt it with `tally-recover archive`"));
    cluster.run_text(0, &recover("offline"));
    cluster.run_text(0, "tally audit verify offline --bundle policy --end-tolerance 15m");
}

//! What an auditor relies on: an accepted restore, cosigned checkpoints, time stamps, a proof and an export folder.

use super::record::{command, save};
use super::{bundle, kept_share, read, saved, text, write};
use crate::harness::cluster::Cluster;
use crate::harness::log_witness::{LogWitness, TimestampAuthority};
use crate::harness::requests::{pay, sign, usdc};
use crate::harness::sinks;
use crate::harness::states::wait_all_connected;
use crate::harness::wait::wait_until;
use crate::rollback::{copy, wait_accepted, wait_for_peer_checkpoints};
use tally_audit::origin::PublicOrigin;

const RESTORED: usize = 2;

/// The third node loses a signature, and its peers accept that. `before-restore` is an export that still has it.
pub async fn record_restore(cluster: &mut Cluster) {
    let data = cluster.nodes[RESTORED].dir.join("data");
    let backup = tempfile::tempdir().unwrap();
    cluster.stop(RESTORED);
    copy(&data, backup.path());
    cluster.launch(RESTORED, &[]);
    cluster.wait_serving(RESTORED).await;
    wait_all_connected(cluster).await;
    sign(&cluster.at(RESTORED), pay(0, 1)).await.unwrap();
    wait_for_peer_checkpoints(cluster, RESTORED).await;
    command(cluster, "tally audit export --out before-restore");

    cluster.stop(RESTORED);
    copy(backup.path(), &data);
    cluster.launch(RESTORED, &[]);
    cluster.wait_serving(RESTORED).await;
    wait_until("the node is fenced", async || cluster.at(RESTORED).node().await.unwrap().recovering).await;
    (0..3).for_each(|i| cluster.stop(i));
    for peer in ["node-1", "node-2"] {
        command(cluster, &format!("tallyd --config {peer}/node.toml --accept-restore node-3"));
    }
    (0..3).for_each(|i| kept_share::launch(cluster, i));
    cluster.wait_all_serving().await;
    wait_accepted(cluster, RESTORED, &[0, 1]).await;
    wait_all_connected(cluster).await;
}

/// Has every log cosigned and stamped, and writes the auditor's `witnesses.txt`.
pub async fn connect(cluster: &Cluster, witness: &LogWitness, authority: &TimestampAuthority) {
    for i in 0..3 {
        let client = cluster.at(i);
        sinks::configure(cluster, i, &(witness.sink("w") + &authority.sink("tsa").replace("\"1s\"", "\"1d\"")));
        cluster.sighup(i);
        // A node asks for a time stamp only after its peers have confirmed its log, which settles its origin.
        wait_until("the log has a time stamp", async || !client.log_timestamps().await.unwrap().is_empty()).await;
        witness.register(&client.log_cosignatures(0).await.unwrap().verifier_key);
        let is_cosigned = async || !client.log_cosignatures(0).await.unwrap().checkpoints.is_empty();
        wait_until("the log is cosigned", is_cosigned).await;
    }
    let logs = command(cluster, "tally audit origin");
    write(cluster, "witnesses.txt", format!("{logs}witness w {}\nquorum w\n", witness.verifier_key));
}

pub fn record_proof(cluster: &Cluster) {
    write(cluster, "tx", hex::encode(usdc(1, 1, 25_000_000)));
    save(cluster, "payment", "tally sign cold --evm-tx tx --proof payment.proof --witness-policy witnesses.txt");
}

pub fn proof_verifies(cluster: &Cluster) {
    let verify = "tally audit proof payment.proof --bundle 2.bundle --witness-policy witnesses.txt";
    let payment = saved(cluster, "payment");
    let checked = cluster.run_json(0, &format!("{verify} --signature {}", text(&payment, "signature")));
    assert_eq!(checked["cosignatures"][0]["witness"], "w");
    assert!(text(&checked, "summary").contains("25 USDC"), "{checked}");
}

/// The folder `logs` agrees with the recorded cosignatures, time stamps, proof and transcript.
pub fn export_verifies(cluster: &Cluster, options: &str) {
    let line = format!(
        "tally audit verify logs --bundle first.bundle --checkpoint payment.proof --transcript transcript \
         --witness-policy witnesses.txt --witnessed-since {} {options}",
        bundle::start_of(cluster, "first.bundle")
    );
    let report = cluster.run_json(0, line.trim_end());
    for i in 0..3 {
        let log = &report["witnessing"]["logs"][i];
        assert!(log["witnessed_entries"].as_u64() > Some(0), "{log}");
        assert_eq!(log["timestamps"]["count"], 1);
    }
}

/// A log witness knows a log by its origin, so it would not continue under another one.
pub async fn nodes_keep_their_origins_and_evidence(cluster: &Cluster) {
    wait_accepted(cluster, RESTORED, &[0, 1]).await;
    let policy = String::from_utf8(read(cluster, "witnesses.txt")).unwrap();
    for (i, node) in cluster.nodes.iter().enumerate() {
        let log = cluster.at(i).log_cosignatures(0).await.unwrap();
        assert!(policy.contains(&format!("log {}\n", log.verifier_key)), "{log:?}");
        let origin = log.verifier_key.split_once('+').unwrap().0;
        assert_eq!(PublicOrigin::parse(origin).unwrap().restore.is_some(), i == RESTORED);
        assert!(log.checkpoints[0].starts_with(origin) && log.checkpoints[0].contains("— witness.test "), "{log:?}");

        let stamps = cluster.at(i).log_timestamps().await.unwrap();
        let mut exported = cluster.file(&format!("logs/{}/timestamps", node.name)).read_dir().unwrap();
        assert!(exported.any(|file| std::fs::read(file.unwrap().path()).unwrap() == stamps[0].response));
    }
}

pub fn export_and_audit_continue(cluster: &Cluster) {
    let entries = || [1, 2, 3].map(|n| read(cluster, &format!("logs/node-{n}/entries.bin")));
    let recorded = entries();
    cluster.run_text(0, "tally audit export --out logs");
    for (extended, recorded) in entries().iter().zip(&recorded) {
        assert!(extended.len() > recorded.len() && extended.starts_with(recorded));
    }
    export_verifies(cluster, "--state logs.state");
}

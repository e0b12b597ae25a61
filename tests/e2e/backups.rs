//! Share backups on real nodes, from the first backup of existing keys to their export for a wallet.

mod hsm_backups;
mod key_export;
mod new_shares;
mod offline;
pub mod rebuild;

use crate::harness::approvers::poll_request;
use crate::harness::cluster::Cluster;
use crate::harness::custody::{backup_dir, recovery_share_args};
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::states::{wait_all_connected, wait_sessions_idle};
use crate::harness::telemetry::metric_value;
use crate::signing::export_logs;
use serde_json::json;
use tally_client::{BackupsInfo, Client, ClientError, RequestParams};
use tally_domain::{KeySpec, Purpose, Reason, Scheme, Threshold};
use tally_hsm_adapter::testing::SoftHsmToken;

fn is_complete(count: u64) -> impl Fn(&BackupsInfo) -> bool {
    move |backups| (backups.item_count, backups.missing_count, backups.faults.len()) == (count, 0, 0)
}

fn is_prunable(count: usize) -> impl Fn(&BackupsInfo) -> bool {
    move |backups| backups.old.iter().filter(|old| old.keep.is_none()).count() == count
}

async fn start(cluster: &mut Cluster, i: usize, env: &[(&str, &str)]) {
    cluster.launch(i, env);
    cluster.wait_serving(i).await;
}

async fn wait_for_missing_backups(cluster: &Cluster, name: &str, nodes: &[&str]) {
    let is_missing = async |c: Client| (c.key(&key(name)).await.ok()?.not_backed_up_at.unwrap() == nodes).then_some(());
    poll_request(cluster, 0, &format!("{name} must lack its backups at {nodes:?}"), is_missing).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_share_is_backed_up_and_its_custodians_pass_a_drill() {
    let cluster = Cluster::prepare(3);
    cluster.enable_backups(0);
    let cluster = cluster.started().await;
    create_hot(&cluster.at(0)).await;
    cluster.wait_for_backups(0, is_complete(1)).await;
    poll_request(&cluster, 0, "it must back up the certificate", async |_| {
        cluster.backup_files(0, "certificate.hot").pop()
    })
    .await;
    let file = &cluster.backup_files(0, "share.hot")[0];
    let parts = recovery_share_args(0);
    assert!(cluster.run_text(0, &format!("tally backup verify {file} {parts}")).starts_with("yes"));
    cluster.run_json(0, &format!("tally recovery drill medium-1 --recovery-key node-1.pem {parts}"));
    cluster.wait_for_backups(0, |backups| backups.drill_passed.is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn key_backups_can_be_decrypted_and_used_for_export() {
    let cluster = &mut Cluster::start().await;
    create_hot(&cluster.client("payouts-1")).await;
    create_fast(&cluster.client("payouts-1")).await;
    for i in 0..3 {
        cluster.stop(i);
        cluster.enable_backups(i);
        // Simulate the file that a crash before the rename leaves, on a node that has no HSM keys.
        let leftover = cluster.file(&format!("{}/.share.hot.1.node.0.backup.partial", backup_dir(i)));
        if i == 0 {
            cluster.launch(i, &[("TALLY_FAILPOINT", "backup.before")]);
            cluster.wait_for_crash(i).await;
            assert!(cluster.backup_files(i, "").is_empty());
        }
        std::fs::write(&leftover, "a whole share").unwrap();
        start(cluster, i, &[]).await;
        cluster.wait_for_backups(i, is_complete(2)).await;
        assert!(!leftover.exists());
        wait_for_missing_backups(cluster, "hot", &["node-2", "node-3"][i..]).await;
        assert_eq!(cluster.run_text(0, "tally key list").contains("not backed up"), i < 2);
    }
    no_key_is_active_without_all_backups(cluster).await;
    offline::verify(cluster);
    offline::drill(cluster).await;
    key_export::all_schemes(cluster).await;
    another_recovery_key(cluster).await;
    configuration(cluster);
    sinks::assert_emitted(cluster, 0, &["backup.written"]).await;
    let bundle = tally_node::load_bundle(&cluster.file("policy")).unwrap();
    tally_audit_verify::verify::verify_together(bundle.roster(), &export_logs(cluster).await).unwrap();
}

async fn no_key_is_active_without_all_backups(cluster: &mut Cluster) {
    let spec = KeySpec { scheme: Scheme::Taproot, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let client = cluster.at(2);
    let intent = client.sign_intent(RequestParams::create_key(key("tap"), spec)).unwrap();
    std::fs::rename(cluster.file("medium-3"), cluster.file("unplugged")).unwrap();
    wait_for_missing_backups(cluster, "hot", &["node-3"]).await;
    assert_eq!(reason(client.create_key(&intent).await), Reason::BackupFailed);
    assert!(cluster.run_text(1, "tally recovery status").contains("mount the backup volume"));
    assert_eq!(
        (metric_value(cluster, 2, "tally_backups_missing"), metric_value(cluster, 2, "tally_backup_faults")),
        (2.0, 1.0)
    );
    sign(&cluster.at(2), message_params("signing goes on")).await.unwrap();
    std::fs::rename(cluster.file("unplugged"), cluster.file("medium-3")).unwrap();

    cluster.stop(2);
    start(cluster, 2, &[("TALLY_FAILPOINT", "backup.after")]).await;
    wait_for_missing_backups(cluster, "hot", &[]).await;
    wait_all_connected(cluster).await;
    wait_sessions_idle(cluster, 0..2).await;
    let error = cluster.at(2).create_key(&intent).await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "the node must die at its backup: {error:?}");
    cluster.wait_for_crash(2).await;
    assert!(!cluster.at(0).key(&key("tap")).await.is_ok_and(|key| key.state == "active"));
    start(cluster, 2, &[]).await;
    wait_all_connected(cluster).await;
    wait_sessions_idle(cluster, 0..2).await;
    cluster.at(0).create_key(&intent).await.unwrap();
    for i in 0..3 {
        let stopped = cluster.backup_files(i, "share.tap").len() - 1;
        cluster.wait_for_backups(i, |backups| is_complete(3)(backups) && is_prunable(stopped)(backups)).await;
        cluster.run_json(0, &format!("tally recovery prune medium-{0} --node node-{0} --yes", i + 1));
        assert!(cluster.backup_files(i, "share.tap").len() == 1 && (i < 2 || stopped > 0));
    }
}

/// The third node is given the first node's recovery key by mistake, and then a recovery key in an HSM.
async fn another_recovery_key(cluster: &mut Cluster) {
    let hsm = SoftHsmToken::create(&cluster.file("safe"), "safe").unwrap();
    let hsm = format!("--module {} --token safe --pin-file safe/pin", hsm.module.display());
    cluster.run_json(0, &format!("tally-recover keygen --development --node node-3 --out token.pem {hsm}"));
    for (file, same) in [("node-1.pem", &["node-3"][..]), ("token.pem", &[])] {
        cluster.stop(2);
        std::fs::copy(cluster.file(file), cluster.file("node-3.pem")).unwrap();
        start(cluster, 2, &[]).await;
        cluster.wait_for_backups(2, is_complete(3)).await;
        cluster.wait_for_backups(0, |backups| backups.same_key_peers == same).await;
    }
    let prune = "tally recovery prune medium-3 --node node-3";
    cluster
        .wait_for_backups(2, |backups| {
            backups.old.iter().flat_map(|old| &old.keep).filter(|why| why.contains("no drill")).count() == 6
        })
        .await;
    assert_eq!(cluster.run_json(0, &format!("{prune} --yes"))["files"], json!([]));
    cluster.run_json(0, &format!("tally recovery drill medium-3 {hsm}"));
    cluster.wait_for_backups(2, is_prunable(6)).await;
    assert_eq!(metric_value(cluster, 2, "tally_backups_old"), 6.0);
    for (more, left) in [("", 9), (" --yes", 3)] {
        cluster.run_json(0, &format!("{prune}{more}"));
        assert_eq!(cluster.backup_files(2, "share").len(), left);
    }
    cluster.wait_for_backups(2, |backups| backups.old_count == 0 && is_complete(3)(backups)).await;
    assert_eq!(metric_value(cluster, 2, "tally_backups_old"), 0.0);
}

fn configuration(cluster: &Cluster) {
    cluster.run_text(0, "tallyd --config node-1/node.toml --check-config");
    let text = std::fs::read_to_string(cluster.file("node-1/node.toml")).unwrap();
    std::fs::write(cluster.file("node-1/other.toml"), text.replace("development", "production")).unwrap();
    let output_text = cluster.run_text(1, "tallyd --config node-1/other.toml --check-config");
    assert!(output_text.contains("has 2048 bits") && output_text.contains("same file system"), "{output_text}");
}

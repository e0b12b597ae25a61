//! The backup directories at the moment when a command that makes new shares returns.

use super::wait_for_missing_backups;
use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::requests::{create_fast, key, reason};
use crate::harness::states::{wait_all_connected, wait_sessions_idle};
use std::fs;
use tally_client::RequestParams;
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::{Epoch, KeySpec, Purpose, Reason, Scheme, Threshold};

const RULES: &str = r#"
@id("new-shares")
permit (principal in Group::"operators", action == Action::"refresh_key", resource);
"#;

async fn cluster_with_backups() -> Cluster {
    let cluster = Cluster::prepare(3).with_rules(RULES);
    (0..3).for_each(|i| cluster.enable_backups(i));
    let cluster = cluster.started().await;
    wait_all_connected(&cluster).await;
    cluster
}

fn refresh() -> RequestParams {
    RequestParams::change_shares(key("fast"), &ShareChangeParams { from: Epoch(1), change: ShareChange::Refresh })
}

async fn assert_backed_up(cluster: &Cluster, epoch: u32) {
    for i in 0..3 {
        assert_eq!(cluster.backup_files(i, &format!("certificate.fast.{epoch}.")).len(), 1, "node {i}");
    }
    cluster.copy_backups(2, &format!("copy-{epoch}"), "drill.json");
    assert_eq!(cluster.at(0).key(&key("fast")).await.unwrap().not_backed_up_at, Some(Vec::new()));
    cluster.run_json(0, &format!("tally-recover drill copy-{epoch} {}", recovery_share_args(2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_backed_up_only_when_a_copy_passes_its_drill() {
    let cluster = cluster_with_backups().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    assert_backed_up(&cluster, 1).await;
    client.change_shares(&client.sign_intent(refresh()).unwrap()).await.unwrap();
    assert_backed_up(&cluster, 2).await;

    // A folder in the place of the partial file keeps the node from writing the certificate again.
    let certificate = cluster.backup_files(2, "certificate.fast.2.").remove(0);
    fs::create_dir(cluster.file(&format!("{}.partial", certificate.replace('/', "/.")))).unwrap();
    fs::remove_file(cluster.file(&certificate)).unwrap();
    wait_for_missing_backups(&cluster, "fast", &["node-3"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_leave_no_share_files_while_a_holder_cannot_write_its_backups() {
    let cluster = cluster_with_backups().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    let spec = KeySpec { scheme: Scheme::Taproot, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let create = client.sign_intent(RequestParams::create_key(key("tap"), spec)).unwrap();
    let refresh = client.sign_intent(refresh()).unwrap();

    fs::rename(cluster.file("medium-3"), cluster.file("unplugged")).unwrap();
    for leader in [2, 0] {
        wait_sessions_idle(&cluster, 0..3).await;
        assert_eq!(reason(cluster.at(leader).change_shares(&refresh).await), Reason::BackupFailed);
        assert_eq!(reason(cluster.at(leader).create_key(&create).await), Reason::BackupFailed);
    }
    fs::rename(cluster.file("unplugged"), cluster.file("medium-3")).unwrap();
    assert_eq!([0, 1, 2].map(|i| cluster.backup_files(i, "share.").len()), [1; 3]);

    wait_sessions_idle(&cluster, 0..3).await;
    client.change_shares(&refresh).await.unwrap();
    client.create_key(&create).await.unwrap();
}

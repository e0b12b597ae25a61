//! The store is current, but the configuration names a former recovery key.

use super::{TALLYD, wait_backed_up};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, reason};
use crate::harness::vault::create_kek;
use crate::hsm_backups::start;
use std::fs;
use tally_backup_dir::BackupDir;
use tally_domain::Reason;
use tally_node::timings::Task;

async fn restart_with(cluster: &mut Cluster, config: &str) {
    cluster.stop(0);
    fs::write(cluster.file("node-1/node.toml"), config).unwrap();
    start(cluster).await;
}

async fn assert_refused(cluster: &Cluster) {
    cluster.wait_for_backups(0, |backups| backups.faults.iter().any(|fault| fault.contains("was replaced by"))).await;
    assert!(cluster.run_text(5, "tally node status").contains("replaced recovery key"));
    assert_eq!(reason(create_kek(&cluster.at(0), "vault", 0).await), Reason::BackupFailed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_recovery_key_gets_no_backup_until_the_operator_consents() {
    let cluster = Cluster::prepare(3);
    cluster.enable_backups(0);
    let mut cluster = cluster.started().await;
    create_fast(&cluster.at(0)).await;
    wait_backed_up(&cluster).await;

    let keygen = "tally-recover keygen --development --node node-1 --out new.pem --needed 2 --part n1 --part n2";
    cluster.run_json(0, keygen);
    let old = fs::read_to_string(cluster.file("node-1/node.toml")).unwrap();
    let new = old.replace("../node-1.pem", "../new.pem");
    restart_with(&mut cluster, &new).await;
    wait_backed_up(&cluster).await;
    cluster.wait_rounds(0, Task::HsmBackup, 1).await;

    // With an empty backup directory, only the store knows the former key.
    fs::create_dir(cluster.file("empty")).unwrap();
    restart_with(&mut cluster, &old.replace("../medium-1", "../empty")).await;
    assert_refused(&cluster).await;
    cluster.wait_rounds(0, Task::Backup, 1).await;
    assert!(BackupDir::at(&cluster.file("empty")).list().unwrap().is_empty());

    restart_with(&mut cluster, &old).await;
    assert_refused(&cluster).await;
    cluster.run_text(0, &format!("{TALLYD} --reuse-recovery-key"));
    wait_backed_up(&cluster).await;
    create_kek(&cluster.at(0), "second", 0).await.unwrap();

    restart_with(&mut cluster, &new).await;
    assert_refused(&cluster).await;
}

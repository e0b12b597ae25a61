//! A restored node whose backup directory is empty, damaged, outdated or shared.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_backup_directory_does_not_clear_a_restored_store() {
    let (mut cluster, later) = cluster_with_changes_after_a_copy().await;
    restore_disk(&mut cluster);
    let dir = cluster.file(&backup_dir(0));
    std::fs::rename(&dir, cluster.file("away")).unwrap();
    std::fs::create_dir(&dir).unwrap();
    start_and_accept(&mut cluster).await;
    assert_outdated(reveal(&cluster.at(0), "cards", &later.deleted).await);

    cluster.stop(0);
    assert!(cluster.run_text(0, &format!("{TALLYD} --accept-loss")).contains("unreadable too"));
    start(&mut cluster).await;
    tokenize(&cluster.at(0), "cards", &nth_card(2)).await.unwrap();
    wait_backed_up(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_files_stop_a_node_that_learns_of_its_restore_late() {
    let (mut cluster, later) = cluster_with_changes_after_a_copy().await;
    (1..3).for_each(|peer| cluster.stop(peer));
    restore_disk(&mut cluster);
    for entry in std::fs::read_dir(cluster.file(&backup_dir(0))).unwrap() {
        let path = entry.unwrap().path();
        if path.is_file() && path.extension().is_none_or(|extension| extension != "pem") {
            std::fs::write(path, b"damaged").unwrap();
        }
    }
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    for peer in 1..3 {
        cluster.launch(peer, &[]);
        cluster.wait_serving(peer).await;
    }
    wait_until("it is fenced", async || cluster.at(0).node().await.is_ok_and(|node| node.recovering)).await;
    cluster.stop(0);
    start_and_accept(&mut cluster).await;
    assert_outdated(reveal(&cluster.at(0), "cards", &later.deleted).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_refuses_a_copy_that_is_older_than_this_machines_backup() {
    let (mut cluster, later) = cluster_with_changes_after_a_copy().await;
    cluster.stop(0);
    copy(&cluster.file(&backup_dir(0)), &cluster.file("older"));
    start(&mut cluster).await;
    delete(&cluster.at(0), "cards", &later.stored).await.unwrap();
    wait_backed_up(&cluster).await;
    restore_disk(&mut cluster);
    std::fs::rename(cluster.file(&backup_dir(0)), cluster.file("newest")).unwrap();
    copy(&cluster.file("older"), &cluster.file(&backup_dir(0)));
    restore::grant(&cluster);
    copy(&cluster.file("newest"), &cluster.file(&backup_dir(0)));
    assert!(
        cluster.run_text(1, &format!("{TALLYD} --restore grant --restore-from older")).contains("has a newer backup")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_nodes_file_does_not_block_accepting_the_loss() {
    let (mut cluster, _) = cluster_with_changes_after_a_copy().await;
    cluster.stop(1);
    cluster.enable_backups(1);
    cluster.launch(1, &[]);
    cluster.wait_serving(1).await;
    cluster.wait_for_backups(1, |backups| backups.is_healthy()).await;
    restore_disk(&mut cluster);
    for entry in std::fs::read_dir(cluster.file(&backup_dir(1))).unwrap().map(Result::unwrap) {
        std::fs::copy(entry.path(), cluster.file(&backup_dir(0)).join(entry.file_name())).unwrap();
    }
    cluster.run_text(0, &format!("{TALLYD} --accept-loss"));
}

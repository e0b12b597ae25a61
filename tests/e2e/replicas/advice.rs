//! An operator who follows an error's advice gets neither a second owner nor an empty store.

use super::*;
use crate::harness::replicas::section;

/// Runs `tallyd` on the replica with this index, and returns its output.
fn run(cluster: &Cluster, code: i32, replica: usize, options: &str) -> String {
    cluster.run_text(code, &format!("tallyd --config node-1/replica-{replica}.toml {options}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_declared_loss_lets_a_replicas_copy_fill_an_empty_database() {
    let cluster = Cluster::prepare(3);
    let server = Postgres::start(ports::free());
    let mut all = replicas::prepare(&cluster, &[url(&[server.port], DB), url(&[server.port], DB)]).await;
    all[0].launch();
    owner(&cluster, &all, None, 0).await;
    all[0].stop();
    server.sql(DB, "DROP SCHEMA public CASCADE");
    server.sql(DB, "CREATE SCHEMA public");

    // The failed start leaves an empty file.
    assert!(expect_start_failure(tallyd(&all[1].config)).contains("Check that `url_file`"));
    for options in ["--store-to postgres", "--store-to postgres --database-lost"] {
        assert!(run(&cluster, 1, 1, options).contains("contains no store"));
    }
    run(&cluster, 0, 1, "--new-store");
    assert!(run(&cluster, 1, 1, "--store-to postgres --database-lost").contains("needs a replica's copy"));

    assert!(run(&cluster, 1, 0, "--new-store").contains("already contains a store"));
    assert!(run(&cluster, 1, 0, "--store-to postgres").contains("ends at journal entry"));
    run(&cluster, 0, 0, "--store-to postgres --database-lost");

    // A crash before the last step needs no second declaration.
    server.sql(DB, "UPDATE tally_owner SET state = 'moving'");
    run(&cluster, 0, 0, "--store-to postgres");
    all[1].launch();
    owner(&cluster, &all, None, 0).await;
    assert!(!cluster.file("node-1/replica-1/first-start").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_can_move_its_store_after_a_failed_start() {
    let cluster = Cluster::prepare(3);
    let server = Postgres::start(ports::free());
    let node = &cluster.nodes[0];
    let config = node.dir.join("node.toml");
    let store = section(&node.dir, "database", &url(&[server.port], DB), &format!("127.0.0.1:{}", node.port));
    std::fs::write(&config, [std::fs::read_to_string(&config).unwrap(), store].concat()).unwrap();

    assert!(expect_start_failure(tallyd(&config)).contains("the database has no store"));
    replicas::move_store(&config, "postgres");
    assert!(!node.dir.join("data.first-start").exists());
}

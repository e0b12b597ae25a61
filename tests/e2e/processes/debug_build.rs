//! A debug build of `tallyd` accepts its digest from a test, and warns in production mode.

use crate::harness::admins;
use crate::harness::cluster::{Cluster, KillOnDrop, expect_start_failure};
use crate::harness::programs::{self, DIGEST_VARIABLE};
use crate::harness::wait::{wait_blocking, wait_for};
use std::process::Stdio;
use tally_domain::Digest;

const WARNING: &str = "this tallyd is a debug build";

async fn reported_digest(cluster: &Cluster) -> Digest {
    let client = cluster.at(0);
    wait_for("the node reports its status", async || client.node_status().await.ok()).await.program_sha256.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_hashes_its_executable_unless_a_test_supplies_the_digest() {
    let real = Digest::of(&std::fs::read(programs::path("tallyd")).unwrap());
    assert_eq!(programs::digest_env(), [(DIGEST_VARIABLE, real.to_string())]);
    let mut cluster = Cluster::prepare(1);
    let node = KillOnDrop(cluster.nodes[0].tallyd().env_remove(DIGEST_VARIABLE).stdout(Stdio::null()).spawn().unwrap());
    assert_eq!(reported_digest(&cluster).await, real);
    drop(node);

    let supplied = Digest([7; 32]);
    cluster.launch(0, &[(DIGEST_VARIABLE, &supplied.to_string())]);
    assert_eq!(reported_digest(&cluster).await, supplied);
    cluster.kill(0);

    let mut malformed = cluster.nodes[0].tallyd();
    malformed.env(DIGEST_VARIABLE, "0707");
    assert!(expect_start_failure(malformed).contains("must be 64 hex digits"));
}

#[test]
fn a_debug_build_warns_only_in_production_mode() {
    let (mut cluster, _) = admins::prepare();
    let check = "tallyd --config node-1/node.toml --check-config";
    assert!(!cluster.run_text(0, check).contains(WARNING));

    let config = cluster.file("node-1/node.toml");
    let text = std::fs::read_to_string(&config).unwrap().replace("\"development\"", "\"production\"");
    // Production mode refuses the short delays of tests.
    let is_delay = |line: &str| line.starts_with("delay_max") || line.starts_with("destroy_delay_min");
    std::fs::write(&config, text.split_inclusive('\n').filter(|line| !is_delay(line)).collect::<String>()).unwrap();
    assert!(cluster.run_text(0, check).contains(WARNING));
    cluster.launch(0, &[]);
    wait_blocking("the node logs the warning", || cluster.log_of(0).contains(WARNING).then_some(()));
}

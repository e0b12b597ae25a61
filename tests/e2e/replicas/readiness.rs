//! The owner reports a follower whose files or settings would spoil a takeover.

use super::DB;
use crate::harness::cluster::Cluster;
use crate::harness::ports;
use crate::harness::replicas::{self, owner};
use crate::harness::wait::wait_until;
use tally_store_replica::testing::{Postgres, url};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_without_its_recovery_key_is_reported() {
    let cluster = Cluster::prepare(3);
    let server = Postgres::start(ports::free());
    let mut all = replicas::prepare(&cluster, &vec![url(&[server.port], DB); 2]).await;
    let config = std::fs::read_to_string(&all[1].config).unwrap();
    std::fs::write(&all[1].config, config + "[recovery]\nkey = \"not-copied.pem\"\nbackup_dir = \".\"\n").unwrap();
    all[0].launch();
    owner(&cluster, &all, None, 0).await;

    all[1].launch();
    all[1].wait_for_log("this replica is not ready to take over").await;
    let expected = ["no follower of node-1 could take over", "fails the check of its files", "`recovery.key`"];
    wait_until("the status reports the follower", async || {
        let done = cluster.command_line("tally node status").output().unwrap();
        let text = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
        expected.iter().all(|phrase| text.contains(phrase))
    })
    .await;
}

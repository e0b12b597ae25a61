//! Replicas of the last release beside current ones, on the tables that the release has created.

mod helper;

use super::DB;
use crate::harness::cluster::tallyd;
use crate::harness::replicas::{self, Replica, owner};
use crate::harness::requests::*;
use crate::harness::{ports, released};
use std::process::Command;
use tally_store_replica::testing::{Postgres, url};

fn released_tallyd(replica: &Replica) -> Command {
    let mut command = Command::new(released::program("tallyd"));
    command.arg("--config").arg(&replica.config);
    command
}

fn move_with_release(replica: &Replica, to: &str) {
    let done = released_tallyd(replica).args(["--store-to", to]).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_are_upgraded_one_by_one_and_can_be_rolled_back() {
    let mut cluster = released::prepare_unsigned();
    let server = Postgres::start(ports::free());
    let mut all = replicas::prepare(&cluster, &vec![url(&[server.port], DB); 3]).await;
    server.sql(DB, "DROP SCHEMA public CASCADE; CREATE SCHEMA public");
    all[0].wipe();
    assert!(released_tallyd(&all[0]).arg("--new-store").output().unwrap().status.success());
    move_with_release(&all[0], "postgres");
    (1..3).for_each(|i| cluster.launch(i, &[]));
    let command = released_tallyd(&all[0]);
    all[0].launch_with(command);
    owner(&cluster, &all, None, 0).await;
    cluster.wait_serving(1).await;
    cluster.wait_serving(2).await;
    let fast = create_fast(&cluster.at(0)).await;

    // A current replica waits for a database that rejects it. Its lease differs from the release's.
    let config = std::fs::read_to_string(&all[1].config).unwrap();
    std::fs::write(&all[1].config, config + "lease = \"10m\"\n").unwrap();
    server.sql(DB, "CREATE ROLE late NOLOGIN IN ROLE tally");
    std::fs::remove_file(all[1].config.with_extension("url")).unwrap();
    replicas::section(&cluster.nodes[0].dir, "replica-1", &url(&[server.port], DB).replace("tally@", "late@"), "");
    all[1].launch();
    all[1].wait_for_log("waiting for the database").await;
    server.sql(DB, "ALTER ROLE late LOGIN");
    owner(&cluster, &all, None, 1).await;
    all[0].stop();
    owner(&cluster, &all, Some(0), 0).await;
    server.wait_until(DB, "SELECT one > 1 AND until > now() + interval '1 minute' FROM tally_owner");

    // The release follows a journal that the current code writes. It can take over, because both have one schema.
    let command = released_tallyd(&all[0]);
    all[0].launch_with(command);
    all[0].wait_for_log("follows 127.0.0.1").await;
    all[2].launch();
    let signed = sign(&cluster.client("payouts-1"), message_params("updated")).await.unwrap();
    verify_ed25519(&fast, b"updated", &signed.signature);
    all[2].wait_for_log("copy of the store matches the owner's").await;
    all[2].stop();
    all[1].stop();
    owner(&cluster, &all, Some(1), 0).await;
    sign(&cluster.at(0), message_params("taken over")).await.unwrap();
    all[0].stop();

    // The move compares the copy that the release has kept with one that is rebuilt from the database.
    replicas::move_store(&all[0].config, "sqlite");
    let config = std::fs::read_to_string(&all[0].config).unwrap();
    std::fs::write(&all[0].config, config.split_once("[store]").unwrap().0).unwrap();
    assert!(tallyd(&all[0].config).arg("--downgrade-store").status().unwrap().success());
    std::fs::write(&all[0].config, config).unwrap();
    move_with_release(&all[0], "postgres");
    let command = released_tallyd(&all[0]);
    all[0].launch_with(command);
    owner(&cluster, &all, Some(1), 0).await;
    sign(&cluster.client("payouts-1"), message_params("and back")).await.unwrap();
    all[0].stop();

    assert_eq!(server.sql(DB, "SELECT count(*) FROM tally_owner"), "1");
}

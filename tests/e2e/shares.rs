//! Every node reports a lost share, so that it is noticed before a second one is lost.

use crate::cards_keys::connect_to_hsm;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::telemetry::metric_value;
use crate::harness::wait::wait_for;
use tally_client::KeySigners;
use tally_domain::key::KeyRecord;
use tally_domain::share::ShareState;
use tally_ports::hsm::{Hsm as _, SealingKeyId};
use tally_ports::store::Store as _;

/// Stops a node, destroys the sealing key of its share of `fast` in its HSM, and restarts it.
async fn lose_share(cluster: &mut Cluster, i: usize) {
    cluster.stop(i);
    let store = tally_store::SqliteStore::open(&cluster.nodes[i].dir.join("data/tally.db")).unwrap();
    let record = KeyRecord::from_bytes(&store.key(&key("fast")).unwrap().unwrap().record).unwrap();
    let id = SealingKeyId::derive(&record.name, record.epoch, &record.request_id);
    let hsm = tokio::task::block_in_place(|| connect_to_hsm(&cluster.nodes[i].hsm));
    hsm.destroy_sealing_key(id).await.unwrap();
    drop(hsm);
    drop(store);
    cluster.launch(i, &[]);
    cluster.wait_serving(i).await;
}

/// Waits until a node reports the `wanted` share states for a key, and returns its report.
async fn wait_for_share_states(cluster: &Cluster, at: usize, name: &str, wanted: [ShareState; 3]) -> KeySigners {
    wait_for(&format!("node {at} reports the shares of {name} as {wanted:?}"), async || {
        let reported = cluster.at(at).node().await.unwrap().key_signers;
        let of = reported.into_iter().find(|group| group.keys.contains(&key(name))).unwrap();
        of.signers.iter().map(|signer| signer.share).eq(wanted.map(Some)).then_some(of)
    })
    .await
}

/// Expects a cluster with the keys `fast` and `hot`. The third node loses its share of `fast`.
pub async fn a_lost_share_is_seen_by_all(cluster: &mut Cluster) {
    use ShareState::{Opens, Unsealable};
    wait_for_share_states(cluster, 0, "fast", [Opens; 3]).await;
    let lost = |cluster: &Cluster| metric_value(cluster, 0, "tally_shares_lost{node=\"node-3\"}");
    assert_eq!((lost(cluster), metric_value(cluster, 0, "tally_keys_by_signers{signers=\"all\"}")), (0.0, 2.0));
    lose_share(cluster, 2).await;
    for at in [0, 2] {
        let fast = wait_for_share_states(cluster, at, "fast", [Opens, Opens, Unsealable]).await;
        assert_eq!((fast.count, fast.t), (1, 2));
        wait_for_share_states(cluster, at, "hot", [Opens; 3]).await;
    }
    assert_eq!((lost(cluster), metric_value(cluster, 0, "tally_keys_by_signers{signers=\"last\"}")), (1.0, 1.0));
    assert!(
        cluster.log_of(2).contains("this node has lost its share: its HSM does not have the key that encrypted it")
    );
    // Signing still works, so the loss would otherwise go unnoticed.
    sign(&cluster.at(0), message_params("without the third")).await.unwrap();
}

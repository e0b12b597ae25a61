//! A cluster of two signers and a witness adds a signer, then loses a founding node and two disks.

use super::signs;
use crate::harness::admins::{self, Signed};
use crate::harness::cluster::Cluster;
use crate::harness::orders::*;
use crate::harness::people::until;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_client::{Client, Order};
use tally_domain::key::change::{ShareChange, ShareOrder};
use tally_domain::{Epoch, NodeName};
use tally_policy::VALIDITY_MAX_MS;

const WITNESS: usize = 3;
const JOINER: usize = 4;

const RULES: &str = r#"
@id("reshare")
permit (principal in Group::"operators", action == Action::"reshare_key", resource);
"#;

/// Three signers whose keys may be reshared.
pub async fn start() -> (Cluster, Signed) {
    let mut cluster = Cluster::prepare(3);
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("bundle.toml"), "version = 1\nedition = 2\n").unwrap();
    std::fs::write(policy.join("policy.cedar"), [include_str!("../harness/policy.cedar"), RULES].concat()).unwrap();
    let first = admins::sign_first(&cluster, VALIDITY_MAX_MS);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.all_serving().await;
    (cluster, first)
}

/// Ends with the second node lost, so that every signature needs the new share.
pub async fn a_signer_joins_and_gets_a_share(cluster: &mut Cluster, active: &Signed, fast: &[u8]) -> Signed {
    let next = cluster.add_node("signer", active).await;
    assert!(sign(&cluster.at(JOINER), say("no share")).await.is_err());
    let all_vote = async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|p| p.reachable && !p.learning));
    for i in [0, 1, JOINER] {
        until(cluster, i, "meets all", all_vote).await;
    }
    let nodes = [0, 1, JOINER].map(|i| NodeName::parse(&cluster.nodes[i].name).unwrap());
    let order = ShareOrder { from: Epoch(1), change: ShareChange::Reshare { t: 2, nodes: nodes.into() } };
    let client = cluster.at(0);
    client.change_shares(&client.seal(Order::change_shares(key("fast"), &order)).unwrap()).await.unwrap();
    // Wait for the request IDs to be copied, as the manual requires before a former holder is stopped. One of the other
    // two former holders has already left the roster.
    for i in [0, 1, JOINER] {
        let has_copied = async |_| cluster.log_of(i).find("copied the request IDs from the key's former holders");
        until(cluster, i, "copies the ids", has_copied).await;
    }
    signs(cluster, JOINER).await;
    cluster.kill(1);
    let signed = sign(&cluster.at(JOINER), say("joined")).await.unwrap();
    verified_ed25519(fast, b"joined", &signed.signature);
    next
}

/// No request fails while the second node is replaced. The only retries are the client's automatic ones, with the same
/// request ID.
pub async fn signing_goes_on_beside_a_replacement(cluster: &mut Cluster, active: &Signed, fast: &[u8]) -> Signed {
    let is_done = Arc::new(AtomicBool::new(false));
    let signing = tokio::spawn({
        let leaders = [0, JOINER].map(|i| cluster.client("payouts-1").only(i).unwrap());
        let (is_done, fast) = (is_done.clone(), fast.to_vec());
        async move {
            loop {
                let is_last = is_done.load(Ordering::Relaxed);
                for client in &leaders {
                    verified_ed25519(&fast, b"meanwhile", &sign(client, say("meanwhile")).await.unwrap().signature);
                }
                if is_last {
                    break;
                }
            }
        }
    });
    let next = cluster.replace_node(1, active).await;
    is_done.store(true, Ordering::Relaxed);
    signing.await.unwrap();
    next
}

fn lose_disk(cluster: &mut Cluster, i: usize) {
    cluster.kill(i);
    std::fs::remove_dir_all(cluster.nodes[i].dir.join("data")).unwrap();
}

/// One of the witness's two sync sources has been replaced, and the first node has renewed its TLS key.
pub async fn disks_that_cannot_come_back_say_so(cluster: &mut Cluster) {
    lose_disk(cluster, WITNESS);
    cluster.launch(WITNESS, &[]);
    cluster.serving(WITNESS).await;
    until(cluster, WITNESS, "logs it", async |_| cluster.log_of(WITNESS).find("this machine cannot finish state sync")).await;
    let (exit, status) = crate::key_ends::tally(cluster, "node status");
    assert!(exit == 5 && status["not_well"].to_string().contains("cannot finish state sync and must be replaced"), "{status}");

    lose_disk(cluster, 0);
    let said = cluster.refuses_to_start(0);
    assert!(said.contains("from after the renewal, or replace the node"), "{said}");
}

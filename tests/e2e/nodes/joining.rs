//! A cluster of two signers and a witness adds a signer, then loses a founding node and two disks.

use super::assert_signs;
use crate::harness::admins::{self, TestBundle};
use crate::harness::approvers::poll_request;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_client::{Client, RequestParams};
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::{Epoch, NodeName};
use tally_policy::VALIDITY_MAX_MS;

const WITNESS: usize = 3;
const JOINER: usize = 4;

const RULES: &str = r#"
@id("reshare")
permit (principal in Group::"operators", action == Action::"reshare_key", resource);
"#;

/// Three signers whose keys may be reshared.
pub async fn start() -> (Cluster, TestBundle) {
    let mut cluster = Cluster::prepare(3);
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("policy.cedar"), [include_str!("../harness/policy.cedar"), RULES].concat()).unwrap();
    let first = admins::sign_first(&cluster, VALIDITY_MAX_MS);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    (cluster, first)
}

/// Ends with the second node lost, so that every signature needs the new share.
pub async fn a_signer_joins_and_gets_a_share(cluster: &mut Cluster, active: &TestBundle, fast: &[u8]) -> TestBundle {
    let next = cluster.add_node("signer", active).await;
    assert!(sign(&cluster.at(JOINER), message_params("no share")).await.is_err());
    let all_vote = async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|p| p.reachable && !p.learning));
    for i in [0, 1, JOINER] {
        poll_request(cluster, i, "meets all", all_vote).await;
    }
    let nodes = [0, 1, JOINER].map(|i| NodeName::parse(&cluster.nodes[i].name).unwrap());
    let params = ShareChangeParams { from: Epoch(1), change: ShareChange::Reshare { t: 2, nodes: nodes.into() } };
    let client = cluster.at(0);
    client
        .change_shares(&client.sign_intent(RequestParams::change_shares(key("fast"), &params)).unwrap())
        .await
        .unwrap();
    // Wait for the request IDs to be copied, as the manual requires before a former holder is stopped. One of the other
    // two former holders has already left the roster.
    for i in [0, 1, JOINER] {
        let has_copied = async |_| cluster.log_of(i).find("copied the request IDs from the key's former holders");
        poll_request(cluster, i, "copies the ids", has_copied).await;
    }
    assert_signs(cluster, JOINER).await;
    cluster.kill(1);
    let signed = sign(&cluster.at(JOINER), message_params("joined")).await.unwrap();
    verify_ed25519(fast, b"joined", &signed.signature);
    next
}

/// No request fails while the second node is replaced. The only retries are the client's automatic ones, with the same
/// request ID.
pub async fn signing_continues_during_a_replacement(
    cluster: &mut Cluster,
    active: &TestBundle,
    fast: &[u8],
) -> TestBundle {
    let is_done = Arc::new(AtomicBool::new(false));
    let signing = tokio::spawn({
        let leaders = [0, JOINER].map(|i| cluster.client("payouts-1").only(i).unwrap());
        let is_done = is_done.clone();
        let fast = fast.to_vec();
        async move {
            loop {
                let is_last = is_done.load(Ordering::Relaxed);
                for client in &leaders {
                    verify_ed25519(
                        &fast,
                        b"meanwhile",
                        &sign(client, message_params("meanwhile")).await.unwrap().signature,
                    );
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
    cluster.run_text(0, &format!("tallyd --config {}/node.toml --new-store", cluster.nodes[i].name));
}

/// One of the witness's two sync sources has been replaced, and the first node has renewed its TLS key.
pub async fn unrecoverable_disks_are_reported(cluster: &mut Cluster) {
    lose_disk(cluster, WITNESS);
    cluster.launch(WITNESS, &[]);
    cluster.wait_serving(WITNESS).await;
    poll_request(cluster, WITNESS, "logs it", async |_| {
        cluster.log_of(WITNESS).find("this machine cannot finish state sync")
    })
    .await;
    let (exit, status) = crate::key_retirement::tally(cluster, "node status");
    assert!(
        exit == 5 && status["not_well"].to_string().contains("cannot finish state sync and must be replaced"),
        "{status}"
    );

    lose_disk(cluster, 0);
    let output_text = cluster.refuses_to_start(0);
    assert!(output_text.contains("from after the renewal, or replace the node"), "{output_text}");
}

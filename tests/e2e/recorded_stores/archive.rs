//! The first node's archive, with segments that the node has dropped, and the tombstone of a payment.

use super::{read, write};
use crate::harness::archive::SEGMENT;
use crate::harness::cluster::Cluster;
use crate::harness::requests::{pay, reason, sign};
use std::time::Duration;
use tally_audit::export::parse_entries;
use tally_client::{ProofOptions, RequestState, SignedIntent};
use tally_domain::Reason;

pub async fn record(cluster: &Cluster) {
    let client = cluster.at(0);
    let intent = client.sign_intent(pay(2, 1)).unwrap();
    write(cluster, "archived.intent", intent.to_bytes());
    write(cluster, "archived.signature", client.sign(&intent).await.unwrap().signature);
    for _ in 0..2 {
        cluster.drop_log(0).await;
    }
    assert_eq!(client.request(intent.request_id()).await.unwrap().state, RequestState::Completed(None));
}

/// Decrypts the archive, and compares it with the release's export. Returns the number of its entries.
fn decrypt(cluster: &Cluster) -> u64 {
    let shares = "--recovery-share archive.part-1 --recovery-share archive.part-2";
    cluster.run_text(0, &format!("tally-recover archive archive-1 --out decrypted {shares}"));
    let entries = read(cluster, "decrypted/node-1/entries.bin");
    assert!(entries.starts_with(&read(cluster, "logs/node-1/entries.bin")));
    parse_entries(&entries).unwrap().len() as u64
}

pub fn archive_decrypts(cluster: &Cluster) {
    assert!(decrypt(cluster) > 2 * SEGMENT);
    for evidence in ["cosigned", "timestamps"] {
        assert_ne!(cluster.file("decrypted/node-1").join(evidence).read_dir().unwrap().count(), 0, "{evidence}");
    }
}

pub async fn tombstone_prevents_a_second_signature(cluster: &Cluster) {
    let client = cluster.at(0);
    let intent = SignedIntent::from_bytes(&read(cluster, "archived.intent"), client.profile()).unwrap();
    let id = intent.request_id();
    assert_eq!(client.request(id).await.unwrap().state, RequestState::Completed(None));
    assert_eq!(reason(client.sign(&intent).await), Reason::AlreadySigned);
    assert_eq!(reason(sign(&client, pay(3, 1).request_id(id)).await), Reason::RequestIdConflict);

    // The node can take the first signature only from a dropped segment.
    let proof = client.proof(id, ProofOptions::default().wait(Duration::from_secs(120))).await.unwrap();
    write(cluster, "archived.proof", proof.text);
    let signature = hex::encode(read(cluster, "archived.signature"));
    let verify = "tally audit proof archived.proof --bundle first.bundle --without-intent";
    cluster.run_text(0, &format!("{verify} --signature {signature}"));
}

/// The ID of the node's last recovery key that was a recipient. The node replaces an ID that it does not recognise.
pub fn remembered_recipient(cluster: &Cluster) -> Vec<u8> {
    read(cluster, "node-1/data/archive-recovery-key")
}

/// The node finishes the segment that the release has begun, and drops it.
pub async fn archive_grows(cluster: &Cluster) {
    let dropped = cluster.drop_log(0).await;
    assert!(dropped > 2 * SEGMENT);
    cluster.archive_log(0).await;
    let status = cluster.archive_status(0).await;
    assert!(status.faults.is_empty(), "{status:?}");
    assert!(decrypt(cluster) >= dropped);
}

//! Expired card tokens are found by searches, and deleted only on request.

use crate::harness::cards::*;
use crate::harness::cluster::Cluster;
use crate::harness::requests::{key, reason};
use crate::harness::vault::{found_in_files, verify_audit_logs};
use crate::harness::wait::wait_until;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use tally_domain::Reason;
use tally_domain::token::Reuse;
use tally_tokenization::{DomainChange, DomainSpec};

const DOMAIN: &str = "cards";

/// More than one batch of a purge.
const CARDS: u64 = 1_010;

fn purge(cluster: &Cluster, option: &str) -> Value {
    let done = cluster.command_line(&format!("tally token purge --domain {DOMAIN} --json{option}")).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    let report: Value = serde_json::from_slice(&done.stdout).unwrap();
    json!([report["expired"], report["deleted"]])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_tokens_are_found_and_purged_only_on_request() {
    let mut cluster = Cluster::start().await;
    let client = cluster.at(0);
    let spec = DomainSpec { reuse: Reuse::PerDomain, life_s: NonZeroU32::new(86_400), ..spec(DOMAIN, hybrid()) };
    create_domain(&client, &spec).await.unwrap();
    let cards: Vec<_> = (0..CARDS).map(nth_card).collect();
    let old = tokenize_many(&client, DOMAIN, &cards).await;

    // All tokens expire, and the first loses its fingerprint, as under release 0.4.0.
    cluster.stop(0);
    let store = rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap();
    store.pragma_update(None, "secure_delete", true).unwrap();
    store.execute("UPDATE token SET expires_at = 1", []).unwrap();
    store.execute("DELETE FROM fingerprint WHERE token = ?1", [old[0].as_str()]).unwrap();
    let sql = "SELECT sealed FROM token WHERE token = ?1";
    let ciphertext: Vec<u8> = store.query_row(sql, [old[0].as_str()], |row| row.get(0)).unwrap();
    drop(store);
    cluster.launch(0, &[]);
    cluster.wait_all_serving().await;

    let client = cluster.at(0);
    let new = tokenize_many(&client, DOMAIN, &cards[..2]).await;
    let finds_both = async || {
        for ((card, old), new) in cards.iter().zip(&old).zip(&new) {
            let found = search(&client, DOMAIN, card).await.unwrap().tokens;
            assert_eq!(BTreeSet::from_iter(&found), BTreeSet::from([old, new]));
        }
    };
    finds_both().await;
    assert_eq!(purge(&cluster, ""), json!([CARDS, 0]));
    finds_both().await;

    change(&client, DOMAIN, DomainChange::Suspend).await.unwrap();
    assert_eq!(purge(&cluster, " --yes"), json!([CARDS, CARDS]));
    change(&client, DOMAIN, DomainChange::Resume).await.unwrap();
    assert_eq!(purge(&cluster, ""), json!([0, 0]));
    assert_eq!(search(&client, DOMAIN, &cards[0]).await.unwrap().tokens, new[..1]);
    assert_eq!(reveal(&client, DOMAIN, &new[0]).await.unwrap(), cards[0]);
    wait_until("no file has the ciphertext", async || found_in_files(&cluster, &ciphertext).is_empty()).await;
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purge_needs_edition_5() {
    let cluster = Cluster::prepare(3).with_edition(4).started().await;
    let client = cluster.at(0);
    create_domain(&client, &spec(DOMAIN, hybrid())).await.unwrap();
    assert_eq!(reason(client.purge_tokens(&key(DOMAIN), None, false).await), Reason::BundleEdition);
}

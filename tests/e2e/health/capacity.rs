//! Bounds that take years to reach: the warning, the refusal and the way out. The tests age a stopped node's store.

use crate::harness::cluster::Cluster;
use crate::harness::wait::wait_until;
use crate::harness::{cards, vault};
use tally_domain::health::FindingKind;
use tally_domain::{KekChange, KekNumber, Reason};
use tally_tokenization::{DomainChange, DomainSpec, Format, RotatedKey};

const CARD: &str = "4111111111111111";

/// The node measures its domains at each start.
async fn restart_after(cluster: &mut Cluster, sql: &str) {
    cluster.stop(0);
    rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap().execute_batch(sql).unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
}

async fn wait_for_warnings(cluster: &Cluster, subjects: &[&str]) {
    let are_reported = async || {
        let mut findings = cluster.at(0).node_status().await.unwrap().health.unwrap().findings;
        findings.retain(|one| one.kind == FindingKind::Capacity && !one.is_critical());
        findings.iter().map(|one| one.subject.as_str()).eq(subjects.iter().copied())
    };
    wait_until(&format!("the warnings are about {subjects:?}"), are_reported).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kek_versions_encryptions_and_card_tokens_are_reported_before_they_run_out() {
    let mut cluster = Cluster::start().await;
    let client = cluster.at(0);
    let short = DomainSpec { format: Format::Bin6Last4LuhnInvalid, ..cards::spec("short", cards::hybrid()) };
    cards::create_domain(&client, &short).await.unwrap();
    cards::create_domain(&client, &cards::spec("worn", cards::hybrid())).await.unwrap();
    vault::create_kek(&client, "vault", 0).await.unwrap();

    // The crowded bucket is on the scan's third page.
    let age = "
        CREATE TEMP TABLE n AS WITH RECURSIVE r(i) AS (SELECT 2 UNION SELECT i + 1 FROM r WHERE i < 3072) SELECT i FROM r;
        INSERT INTO kek_version (kek, number, id, check_value, state, made_at, updated_at)
            SELECT 'vault', i, randomblob(16), randomblob(3), 'destroyed', 1, 1 FROM n;
        INSERT INTO token_bucket SELECT id, printf('411111-%04d-16', i), iif(i = 1111, 225000, 1)
            FROM token_domain, n WHERE name = 'short';
        UPDATE data_key SET sealed = 3 << 29 WHERE domain = (SELECT id FROM token_domain WHERE name = 'worn');";
    restart_after(&mut cluster, age).await;
    vault::change(&client, "vault", KekChange::Rotate).await.unwrap();
    wait_for_warnings(&cluster, &["short", "vault", "worn"]).await;

    let use_up = "UPDATE token_bucket SET drawn = 450000; UPDATE data_key SET sealed = 1 << 31 WHERE sealed > 0;";
    restart_after(&mut cluster, use_up).await;
    for (domain, reason) in [("short", Reason::TokensExhausted), ("worn", Reason::DataKeySpent)] {
        let error = cards::tokenize(&client, domain, CARD).await.map(drop).unwrap_err();
        assert_eq!(error.refused().unwrap().reason, reason);
    }

    cards::change(&client, "worn", DomainChange::Rotate(RotatedKey::Data)).await.unwrap();
    cards::tokenize(&client, "worn", CARD).await.unwrap();
    vault::change(&client, "vault", KekChange::Disable(KekNumber(3_073))).await.unwrap();
    restart_after(&mut cluster, "").await;
    wait_for_warnings(&cluster, &["short"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_backup_file_of_a_domain_stops_its_rotations_until_old_versions_are_retired() {
    let cluster = Cluster::prepare(3);
    cluster.enable_backups(0);
    let mut cluster = cluster.started().await;
    let client = cluster.at(0);
    cards::create_domain(&client, &cards::spec("cards", cards::hybrid())).await.unwrap();
    cluster.run_text(0, "tally domain rotate cards --key data --wait");

    // One large version stands for many.
    restart_after(&mut cluster, "UPDATE data_key SET wrapped = zeroblob(16700000) WHERE number = 1").await;
    wait_for_warnings(&cluster, &["cards"]).await;
    let refused = cluster.run_text(1, "tally domain rotate cards --key kek");
    assert!(refused.contains("is 99% full: run `tally domain retire`"), "{refused}");
    vault::create_kek(&client, "vault", 0).await.unwrap();

    cards::change(&client, "cards", DomainChange::Retire(RotatedKey::Data, 1)).await.unwrap();
    wait_for_warnings(&cluster, &[]).await;
    cluster.run_text(0, "tally domain rotate cards --key kek");
}

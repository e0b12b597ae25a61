//! The home node is lost before its backup has all cards of an import.

use super::{import_until, output_lines, wait_for_exit};
use crate::harness::admins;
use crate::harness::cards::*;
use crate::harness::cluster::Cluster;
use crate::harness::custody::backup_dir;
use crate::hsm_backups::restore;
use tally_client::MESSAGE_ROWS_MAX;
use tally_domain::token::{CardToken, Reuse};
use tally_tokenization::DomainSpec;
use tally_tokenization::spec::Reversibility;

const IMPORT: &str = "tally token import cards.csv --domain cards --out out.csv --rejects rejects.csv";

/// More than the first run can have in flight when it is interrupted.
const CARDS: u64 = 6 * MESSAGE_ROWS_MAX as u64;

async fn start(cluster: &mut Cluster) {
    cluster.launch(0, &[]);
    cluster.wait_all_serving().await;
    cluster.wait_synced(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_fails_without_its_backup_and_resends_the_lines_that_a_restore_has_lost() {
    let (mut cluster, bundle) = admins::start().await;
    cluster.stop(0);
    cluster.enable_backups(0);
    start(&mut cluster).await;
    let domain = DomainSpec { reuse: Reuse::Random, ..spec("cards", hybrid()) };
    create_domain(&cluster.client("payouts-1"), &domain).await.unwrap();
    std::fs::write(cluster.file("cards.csv"), (1..=CARDS).map(|n| nth_card(n) + "\n").collect::<String>()).unwrap();

    // The backup has the first run, including any cards whose tokens never reached the output file.
    let (mut running, paused) = import_until(&cluster, 1).await;
    running.kill().unwrap();
    wait_for_exit(running).await;
    drop(paused);
    let stored_by = cluster.at(0).backups().await.unwrap().time;
    let has_first_run = |item: &tally_client::BackupItem| item.name == "cards" && item.made > Some(stored_by);
    cluster.wait_for_backups(0, |backups| backups.items.iter().any(has_first_run)).await;
    cluster.copy_backups(0, "copy", "no file is left out");
    std::fs::rename(cluster.file(&backup_dir(0)), cluster.file("away")).unwrap();

    let second = cluster.run_json(5, &format!("{IMPORT} --backup-timeout 1s"));
    assert!(second["warnings"][0].as_str().unwrap().contains("keep the source file"), "{second}");
    let kept = second["lines_before"].as_u64().unwrap();
    let before = output_lines(&cluster, "out.csv");
    assert_eq!(before.len() as u64, CARDS);

    cluster.enrol_machine(0, "signer", &bundle).await;
    std::fs::rename(cluster.file("copy"), cluster.file(&backup_dir(0))).unwrap();
    cluster.enable_backups(0);
    restore::grant(&cluster);
    restore::run(&cluster, true);
    start(&mut cluster).await;

    let third = cluster.run_json(0, IMPORT);
    assert_eq!(third["backup"], "complete");
    assert_eq!(third["void"]["first_line"], kept + 1);
    assert_eq!(third["void"]["last_line"], CARDS);
    let after = output_lines(&cluster, "out.csv");
    assert!(after.iter().map(|(line, _)| *line).eq(1..=CARDS));
    assert_eq!(after[..kept as usize], before[..kept as usize]);
    let client = cluster.client("payouts-1");
    for line in [1, kept, kept + 1, CARDS] {
        let token = CardToken::parse(&after[line as usize - 1].1).unwrap();
        assert_eq!(reveal(&client, "cards", &token).await.unwrap(), nth_card(line));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_into_a_domain_that_cannot_be_backed_up_advises_a_new_domain() {
    let (mut cluster, _) = admins::start().await;
    create_domain(&cluster.at(0), &spec("cards", Reversibility::OneWay)).await.unwrap();
    cluster.stop(0);
    cluster.enable_backups(0);
    start(&mut cluster).await;
    std::fs::write(cluster.file("cards.csv"), nth_card(1)).unwrap();
    let summary = cluster.run_json(2, IMPORT);
    assert_eq!(summary["backup"], "cannot-leave");
    assert!(summary["warnings"][0].as_str().unwrap().contains("into a new domain"), "{summary}");
}

//! All machines are lost: t restored shares sign under the old address, and t - 1 do not.

use super::{hsm_backups, is_complete, is_prunable, start};
use crate::harness::admins;
use crate::harness::approvers::poll_request;
use crate::harness::cluster::Cluster;
use crate::harness::custody::{backup_dir, recovery_share_args};
use crate::harness::requests::*;
use crate::harness::states::wait_all_connected;
use crate::harness::vault::home;
use tally_backup_format::{Backup, BackupKind, share};
use tally_client::RequestParams;
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::{Epoch, Purpose, Reason, Scheme};
use tally_policy::VALIDITY_MAX_MS;
use tally_policy_tools::with_nodes;

const RULES: &str = r#"
@id("life-of-keys")
permit (principal in Group::"operators", action in [Action::"refresh_key", Action::"repair_key", Action::"retire_key", Action::"destroy_key"], resource);
"#;

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_restored_after_the_loss_of_all_machines() {
    lose_all_machines(&mut Cluster::prepare(3)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn legacy_shares_are_restored_after_the_loss_of_all_machines() {
    lose_all_machines(&mut Cluster::prepare(3).with_edition(2)).await;
}

async fn lose_all_machines(cluster: &mut Cluster) {
    permit_changes(cluster);
    bootstrap(cluster);
    serve(cluster, &[0, 1, 2]).await;
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    let fast = create_fast(&client).await;
    create(&client, "gone", Scheme::Ed25519, Purpose::Message).await;
    create_stale_backups(cluster).await;

    let first = new_machines(cluster);
    the_first_node_restores(cluster);
    serve(cluster, &[0, 1, 2]).await;
    for i in 1..=2 {
        cluster.run_text(0, &format!("tallyd --config node-{i}/node.toml --accept-repair * node-3"));
    }
    assert_eq!(reason(sign(&cluster.at(0), message_params("too early")).await), Reason::HollowShare);
    let repair = ShareChangeParams { from: Epoch(2), change: ShareChange::Repair([home(2)].into()) };
    let intent = client.sign_intent(RequestParams::change_shares(key("fast"), &repair)).unwrap();
    assert_eq!(reason(cluster.at(0).change_shares(&intent).await), Reason::RepairNeeded);
    // Pruning must keep backups that the node has not restored, because they are the only copies.
    cluster.wait_for_backups(1, |backups| backups.old_count > 0).await;
    cluster.run_json(0, "tally recovery prune medium-2 --node node-2 --yes");

    cluster.stop(1);
    for (from, epoch) in [("early", 1), ("medium-2", 2)] {
        grant(cluster, 1, from);
        let output_text = cluster
            .run_text(0, &format!("tallyd --config node-2/node.toml --restore {from}.grant --restore-from {from}"));
        assert!(output_text.contains(&format!("key fast: epoch {epoch}")), "{output_text}");
    }
    serve(cluster, &[1]).await;
    for name in ["hot", "fast"] {
        cluster.run_text(0, &format!("tally key repair {name} --node node-3"));
    }
    cluster.wait_for_share_backups().await;
    for i in 0..3 {
        assert_eq!(recover_public_key(&sign(&cluster.at(i), pay(i as u64, 1)).await.unwrap()), hot);
        verify_ed25519(&fast, b"back", &sign(&cluster.at(i), message_params("back")).await.unwrap().signature);
        cluster.wait_for_backups(i, is_complete(2)).await;
    }
    assert_eq!(reason(cluster.at(1).key(&key("gone")).await), Reason::KeyNotFound);
    admins::verify_logs(cluster, &[&first]).await;
    assert!(cluster.run_text(0, "tally report --since 1d").contains("complete only from"));

    let refreshed_keys_sign = async |cluster: &Cluster, i: usize| {
        for name in ["hot", "fast"] {
            cluster.run_text(0, &format!("tally key refresh {name}"));
        }
        // Quorum certificates are backed up in the background. Without one, a restore uses the previous epoch.
        cluster.wait_for_share_backups().await;
        assert_eq!(recover_public_key(&sign(&cluster.at(i), pay(7, 1)).await.unwrap()), hot);
        verify_ed25519(&fast, b"again", &sign(&cluster.at(i), message_params("again")).await.unwrap().signature);
    };
    restore_and_refresh(cluster, refreshed_keys_sign).await;
}

/// Loses all machines again, now with a KEK and cards, and then a single machine. Every lost node restores its shares,
/// so a refresh is enough.
async fn restore_and_refresh(cluster: &mut Cluster, refreshed_keys_sign: impl AsyncFn(&Cluster, usize)) {
    let mut client_data = hsm_backups::fill_through_crashes(cluster).await;
    let second = new_machines(cluster);
    cluster.copy_backups(0, "offsite", "share.");
    for i in 0..3 {
        grant(cluster, i, &backup_dir(i));
        cluster.run_text(0, &format!("tallyd --config node-{}/node.toml --restore {}.grant", i + 1, backup_dir(i)));
    }
    serve(cluster, &[0, 1, 2]).await;
    refreshed_keys_sign(cluster, 1).await;
    client_data.assert_readable(cluster).await;
    hsm_backups::pruning_a_copy_keeps_unreplaced_files(cluster).await;
    hsm_backups::the_recovery_key_is_lost(cluster, &mut client_data).await;

    // One node is lost. The surviving copy of its backup directory lacks the last change.
    cluster.copy_backups(0, "older", "drill.json");
    hsm_backups::rotate(cluster).await;
    cluster.enrol_machine(0, "signer", &second).await;
    cluster.enable_backups(0);
    grant(cluster, 0, "older");
    let restore = "tallyd --config node-1/node.toml --restore older.grant --restore-from older";
    assert!(cluster.run_text(1, restore).contains("add --restore-older"));
    assert!(cluster.run_text(0, &format!("{restore} --restore-older")).contains("key vault: restored as of"));
    serve(cluster, &[0]).await;
    cluster.wait_synced(0).await;
    refreshed_keys_sign(cluster, 0).await;
    client_data.assert_readable(cluster).await;
}

/// Destroys all machines and bootstraps the cluster on new ones, without starting them.
fn new_machines(cluster: &mut Cluster) -> admins::TestBundle {
    let machines = [0, 1, 2].map(|i| cluster.new_machine(i, "signer"));
    let roster = std::fs::read_to_string(cluster.file("policy/roster.toml")).unwrap();
    std::fs::write(cluster.file("policy/roster.toml"), with_nodes(&roster, &machines, &[]).unwrap()).unwrap();
    bootstrap(cluster)
}

fn permit_changes(cluster: &Cluster) {
    std::fs::write(cluster.file("policy/policy.cedar"), [include_str!("../harness/policy.cedar"), RULES].concat())
        .unwrap();
}

fn bootstrap(cluster: &Cluster) -> admins::TestBundle {
    (0..3).for_each(|i| cluster.enable_backups(i));
    admins::sign_first(cluster, VALIDITY_MAX_MS)
}

pub async fn serve(cluster: &mut Cluster, stopped: &[usize]) {
    for i in stopped {
        start(cluster, *i, &[]).await;
    }
    wait_all_connected(cluster).await;
}

/// Leaves in `stale` the first node's files without its latest share of `fast`.
async fn create_stale_backups(cluster: &Cluster) {
    // Quorum certificates are written in the background, and are skipped for an epoch that has already been replaced.
    for (i, name) in (0..3).flat_map(|i| ["hot", "fast", "gone"].map(|name| (i, name))) {
        let certificate = format!("certificate.{name}.1.");
        poll_request(cluster, i, &certificate, async |_| cluster.backup_files(i, &certificate).pop()).await;
    }
    let refresh = format!("tally key refresh fast --request-id {}", "7".repeat(32));
    cluster.run_text(0, &format!("{refresh} --prepare"));
    cluster.wait_for_backups(0, |backups| backups.old_count == 1 && is_prunable(0)(backups)).await;
    cluster.run_text(0, &refresh);
    cluster.run_text(0, "tally key retire gone --yes");
    cluster.run_text(0, "tally key destroy gone --yes");
    for i in 0..3 {
        cluster
            .wait_for_backups(i, |b| {
                is_prunable(2)(b) && is_complete(2)(b) && !cluster.backup_files(i, "end").is_empty()
            })
            .await;
    }
    let old = &cluster.backup_files(0, "share.fast.1")[0];
    let new = &cluster.backup_files(1, "share.fast.2")[0];
    for line in [format!("tally backup verify {old}"), format!("tally-recover export fast {old} {new} --dry-run")] {
        assert_eq!(cluster.run_json(1, &line)["reason"], "OLDER_EPOCH");
    }
    cluster.copy_backups(0, "stale", "share.fast.2");
    cluster.copy_backups(1, "early", ".fast.2");
    assert!(cluster.run_text(1, "tally recovery prune stale --node node-1 --yes").contains("up to date"));
    assert!(cluster.run_text(1, "tally recovery prune medium-1 --node node-2").contains("no backup of node-2"));
    // While another holder has no backup of the new epoch, only the destroyed key's backup can be pruned.
    for (from, to, count) in [("medium-3", "unplugged", 1), ("unplugged", "medium-3", 2)] {
        std::fs::rename(cluster.file(from), cluster.file(to)).unwrap();
        cluster.wait_for_backups(0, is_prunable(count)).await;
    }
    // The same applies while the outcome of the last drill is unknown.
    std::fs::write(cluster.file("medium-1/drill.json"), "").unwrap();
    cluster.wait_for_backups(0, is_prunable(1)).await;
    std::fs::remove_file(cluster.file("medium-1/drill.json")).unwrap();
    cluster.wait_for_backups(0, is_prunable(2)).await;
    cluster.run_json(0, "tally recovery prune medium-1 --node node-1 --yes");
    assert_eq!(cluster.backup_files(0, "share").len(), 2);
}

pub fn grant(cluster: &Cluster, i: usize, from: &str) {
    let n = i + 1;
    ["request", "grant"]
        .iter()
        .for_each(|earlier| drop(std::fs::remove_file(cluster.file(&format!("{from}.{earlier}")))));
    let output_text =
        cluster.run_text(0, &format!("tallyd --config node-{n}/node.toml --restore-request {from}.request"));
    let id = output_text.split_whitespace().find(|word| word.len() == 64).unwrap();
    let line = format!(
        "tally-recover grant {from} --recovery-key node-{n}.pem --request {from}.request --out {from}.grant {} \
         --request-id",
        recovery_share_args(i)
    );
    assert!(cluster.run_text(1, &format!("{line} {}", "0".repeat(64))).contains("not the request"));
    cluster.run_text(0, &format!("{line} {id}"));
}

fn the_first_node_restores(cluster: &Cluster) {
    grant(cluster, 0, "medium-1");
    let restore = "tallyd --config node-1/node.toml --restore medium-1.grant";
    assert!(cluster.run_text(1, &restore.replace("node-1", "node-2")).contains("only its own"));
    let stale = format!("{restore} --restore-from stale");
    for moment in ["restore.before", "restore.after"] {
        let killed = cluster.command_line(&stale).env("TALLY_FAILPOINT", moment).output().unwrap();
        assert_eq!(killed.status.code(), None, "{killed:?}");
    }
    let output_text = cluster.run_text(1, &stale);
    for phrase in ["OLDER_EPOCH", "key gone: it was retired", "key hot: this node has its share"] {
        assert!(output_text.contains(phrase), "{output_text}");
    }
    let hot = tally_backup_dir::read_backup(&cluster.file(&cluster.backup_files(0, "share.hot")[0])).unwrap();
    let end = share::certificate_draft(BackupKind::Retirement, &share::record(&hot).unwrap(), &hot.label.node, &[]);
    let end = Backup::seal(
        end,
        &tally_backup_dir::read_key(&cluster.file("node-1.pem")).unwrap(),
        hot.created_at,
        &mut rand::rng(),
    );
    tally_backup_dir::BackupDir::at(&cluster.file("stale")).write(&end.unwrap()).unwrap();
    assert!(cluster.run_text(1, &stale).contains("cannot verify end.hot"));
    assert!(cluster.run_text(0, restore).contains("key fast: epoch 2"));
    assert!(cluster.run_text(1, restore).contains("no open request"));
}

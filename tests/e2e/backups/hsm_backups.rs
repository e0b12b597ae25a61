//! The first node's HSM key backups, through crashes, pruning and the loss of the recovery key.

use super::rebuild::serve;
use super::start;
use crate::harness::cards::{self, CANARY, create_domain, hybrid, nth_card, reveal, spec, tokenize};
use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::requests::{create_hsm, in_hsm_of};
use crate::harness::vault::{self, create_kek, rewrap, unwrap_blob, wrap};
use crate::kek_lifecycle::wait_destroyed;
use tally_client::BackupsInfo;
use tally_domain::token::CardToken;
use tally_domain::{HsmScheme, KekChange, KekNumber, Purpose};
use tally_tokenization::DomainChange;
use tally_tokenization::spec::Reversibility;

/// The wrapped data and card token that a client holds.
pub struct ClientData {
    blob: Vec<u8>,
    token: CardToken,
}

impl ClientData {
    pub async fn assert_readable(&self, cluster: &Cluster) {
        assert_eq!(unwrap_blob(&cluster.at(0), "vault", &self.blob).await, b"kept");
        assert_eq!(reveal(&cluster.at(0), "cards", &self.token).await.unwrap(), CANARY);
    }
}

pub async fn rotate(cluster: &Cluster) {
    vault::change(&cluster.at(0), "vault", KekChange::Rotate).await.unwrap();
}

fn all_prunable(backups: &BackupsInfo) -> bool {
    backups.missing_count == 0 && backups.old_count > 0 && backups.old.iter().all(|old| old.keep.is_none())
}

fn prune(cluster: &Cluster, code: i32, folder: &str) -> String {
    cluster.run_text(code, &format!("tally recovery prune {folder} --node node-1 --yes"))
}

/// Wherever the node crashes during a backup, the directory still has a complete one. That is the previous backup until
/// the manifest is written.
pub async fn fill_through_crashes(cluster: &mut Cluster) -> ClientData {
    let client = cluster.at(0);
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let token = tokenize(&client, "cards", CANARY).await.unwrap().token;
    create_kek(&client, "vault", 0).await.unwrap();
    let blob = wrap(&client, "vault", b"kept").await.unwrap().blob;
    cluster.stop(0);
    start(cluster, 0, &[("TALLY_FAILPOINT", "backup-page.after")]).await;
    // The node may crash before it responds.
    drop(tokenize(&cluster.at(0), "cards", &nth_card(1)).await);
    let verify = format!("tally backup verify {} {}", cluster.backup_files(0, "home.")[0], recovery_share_args(0));
    let dies_with = async |cluster: &mut Cluster, rows: u32, place: &str| {
        cluster.wait_for_crash(0).await;
        let output_text = cluster.run_text(0, &verify);
        assert!(output_text.contains(&format!("decrypted and verified: {rows};")), "{place}: {output_text}");
    };
    dies_with(cluster, 1, "backup-page.after").await;
    for (place, rows) in [
        ("manifest.before", 1),
        ("manifest.after", 1),
        ("backup-key.after", 1),
        ("backup-manifest.before", 1),
        ("backup-manifest.after", 2),
    ] {
        cluster.launch(0, &[("TALLY_FAILPOINT", place)]);
        dies_with(cluster, rows, place).await;
    }
    ClientData { blob, token }
}

/// The `offsite` copy predates the restore, and receives the new machine's files one kind at a time.
pub async fn pruning_a_copy_keeps_unreplaced_files(cluster: &Cluster) {
    cluster.wait_for_backups(0, all_prunable).await;
    let count = || std::fs::read_dir(cluster.file("offsite")).unwrap().count();
    cluster.copy_backups(0, "snapshot", "share.");
    prune(cluster, 0, "snapshot");
    for kind in ["home.", "kek.", "domain.", "cards."] {
        let before = count();
        assert!(prune(cluster, 1, "medium-1 offsite").contains("up to date") && count() == before, "{kind}");
        let snapshot = tally_backup_dir::BackupDir::at(&cluster.file("snapshot"));
        for file in snapshot.list().unwrap().into_keys().filter(|file| file.starts_with(kind)) {
            std::fs::copy(snapshot.dir().join(&file), cluster.file("offsite").join(&file)).unwrap();
        }
    }
    assert!(prune(cluster, 0, "medium-1 offsite").contains("offsite/kek.vault."));
}

/// Follows docs/runbooks/recovery.md, with a key of each kind.
pub async fn the_recovery_key_is_lost(cluster: &mut Cluster, data: &mut ClientData) {
    create_domain(&cluster.at(0), &spec("one-way", Reversibility::OneWay)).await.unwrap();
    create_hsm(&cluster.at(0), "seal", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    cluster.stop(0);
    ["pem", "part-1", "part-2", "part-3"]
        .iter()
        .for_each(|end| std::fs::remove_file(cluster.file(&format!("node-1.{end}"))).unwrap());
    cluster.run_json(
        0,
        &format!(
            "tally-recover keygen --development --node node-1 --out node-1.pem --needed 2 {}",
            recovery_share_args(0)
        ),
    );
    serve(cluster, &[0]).await;
    for (name, way) in [
        ("vault", "wrap rotate vault"),
        ("cards", "rotate cards --shred"),
        ("one-way", "delete this one"),
        ("seal", "retire"),
    ] {
        let advises = |why: &String| why.contains("If that key is lost") && why.contains(way);
        cluster
            .wait_for_backups(0, |b| b.items.iter().any(|item| item.name == name && item.why.iter().any(advises)))
            .await;
    }
    cluster.wait_for_backups(0, |backups| backups.missing_count == 4).await;

    // The drill fails for these four keys, but the old share backups can still be pruned.
    let drill = format!("tally recovery drill medium-1 {}", recovery_share_args(0));
    assert!(cluster.run_text(1, &drill).contains("FAILED: 4 of"));
    let only_shares_go = |b: &BackupsInfo| {
        b.old.iter().all(|old| old.keep.is_none() == old.file.starts_with("share."))
            && b.old.iter().any(|old| old.keep.is_none())
    };
    cluster.wait_for_backups(0, only_shares_go).await;
    prune(cluster, 0, "medium-1");
    assert_eq!(cluster.backup_files(0, "share.").len(), 2);
    cluster.copy_backups(0, "unmended", "share.");

    let client = cluster.at(0);
    rotate(cluster).await;
    data.blob = rewrap(&client, "vault", &data.blob, None).await.unwrap().blob;
    vault::change(&client, "vault", KekChange::Destroy(KekNumber(1), 1)).await.unwrap();
    cards::change(&client, "cards", DomainChange::Shred).await.unwrap();
    cards::change(&client, "one-way", DomainChange::Delete).await.unwrap();
    cluster.run_text(0, "tally key retire seal --yes");
    wait_destroyed(&client, "vault", 1).await;
    cluster.wait_for_backups(0, |backups| backups.missing_count == 0).await;
    // The drill needs a backup directory that is not changing. The response to this rotation waits for all earlier
    // backups.
    rotate(cluster).await;
    cluster.stop(0);
    cluster.run_text(0, &drill);
    serve(cluster, &[0]).await;
    cluster.wait_for_backups(0, all_prunable).await;
    // This copy has all files for the new recovery key, but the keys inside them are still wrapped under the lost one.
    assert!(prune(cluster, 1, "unmended").contains("up to date"));
    prune(cluster, 0, "medium-1");
    cluster.wait_for_backups(0, |backups| backups.old_count == 0 && backups.missing_count == 0).await;
}

//! Custodians and the new machine's operator verify and restore the lost home node's backup directory.

use super::{start, wait_for_backup_state};
use crate::harness::cards::CANARY;
use crate::harness::cluster::Cluster;
use crate::harness::custody::{backup_dir, recovery_share_args};
use crate::harness::requests::reason;
use crate::harness::vault::change;
use std::os::unix::process::ExitStatusExt as _;
use tally_backup_format::{Backup, Draft};
use tally_domain::{KekChange, Reason, SecretBytes};
use tally_node::timings::Task;

/// Runs `check` while the file whose name begins with `start` is missing, or is replaced by a forgery that anyone could
/// make.
fn with_bad_file(cluster: &Cluster, start: &str, forged: bool, check: impl FnOnce()) {
    let path = cluster.file(&cluster.backup_files(0, start)[0]);
    let good = std::fs::read(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    if forged {
        let Backup { label, mut fields, wrapped, created_at: created, .. } = Backup::parse(&good).unwrap();
        if let Some(manifest) = fields.get_mut("manifest") {
            *manifest = manifest.replace(&hex::encode("twice"), &hex::encode("trice"));
        }
        let key = tally_backup_dir::read_key(&cluster.file("node-1.pem")).unwrap();
        let draft = Draft { label, fields, wrapped, secret: SecretBytes::new(Vec::new()) };
        std::fs::write(&path, Backup::seal(draft, &key, created, &mut rand::rng()).unwrap().to_text()).unwrap();
    }
    check();
    std::fs::write(path, good).unwrap();
}

pub fn backup_dir_verifies_offline(cluster: &Cluster) {
    let verify = |code, start: &str, wanted: &str| {
        let line = format!("tally backup verify {} {}", cluster.backup_files(0, start)[0], recovery_share_args(0));
        let output_text = cluster.run_text(code, &line);
        assert!(output_text.contains(wanted) && !output_text.contains(CANARY), "{output_text}");
    };
    for domain in ["domain.twice.", "cards.by-subject."] {
        verify(0, domain, "card token records (including deleted cards): 1, card numbers decrypted and verified: 1");
    }
    verify(0, "resident.rsa", "signs for the recorded public key");
    verify(1, "kek.vault.", "check values: 1; NOT backed up: KEK version 1");
    with_bad_file(cluster, "cards.twice.", false, || verify(1, "domain.twice.", "page 0 of `twice` is missing"));
    with_bad_file(cluster, "domain.twice.", true, || verify(1, "domain.twice.", "does not match the signed manifest"));
    with_bad_file(cluster, "home.", true, || verify(1, "domain.twice.", "forged"));
    with_bad_file(cluster, "home.", false, || verify(1, "domain.twice.", "no signed manifest"));
}

/// Creates a restore request at the stopped node, and has its custodians grant it.
pub fn grant(cluster: &Cluster) {
    ["request", "grant"].iter().for_each(|earlier| drop(std::fs::remove_file(cluster.file(earlier))));
    let requested = cluster.nodes[0].tallyd().arg("--restore-request").arg(cluster.file("request")).output().unwrap();
    assert!(requested.status.success(), "{requested:?}");
    let id = tally_backup_dir::read_key(&cluster.file("request")).unwrap().id();
    cluster.run_json(
        0,
        &format!(
            "tally-recover grant {} --request request --request-id {id} --out grant --recovery-key node-1.pem {}",
            backup_dir(0),
            recovery_share_args(0)
        ),
    );
}

/// Runs the restore, and returns stdout and stderr.
pub fn run(cluster: &Cluster, succeeds: bool) -> String {
    let done = cluster.nodes[0].tallyd().arg("--restore").arg(cluster.file("grant")).output().unwrap();
    assert_eq!(done.status.success(), succeeds, "{done:?}");
    String::from_utf8([done.stdout, done.stderr].concat()).unwrap()
}

pub async fn survives_bad_files_and_crashes(cluster: &mut Cluster) {
    // A new machine that starts before its restore leaves the files alone.
    let files = cluster.backup_files(0, "");
    start(cluster).await;
    wait_for_backup_state(cluster, "cards", "missing", "tallyd --restore").await;
    assert_eq!(reason(change(&cluster.at(0), "vault", KekChange::Rotate).await), Reason::KekVersionUnknown);
    cluster.wait_rounds(0, Task::HsmBackup, 1).await;
    cluster.stop(0);
    assert_eq!(cluster.backup_files(0, ""), files);

    grant(cluster);
    with_bad_file(cluster, "home.", true, || assert!(run(cluster, false).contains("forged")));
    with_bad_file(cluster, "home.", false, || assert!(run(cluster, false).contains("no signed manifest")));
    let stale = cluster.run_text(1, "tallyd --config node-1/node.toml --restore grant --restore-from away");
    assert!(stale.contains("has a newer backup"), "{stale}");
    for place in ["restore-key.before", "restore-key.after", "restore-page.after"] {
        let mut restore = cluster.nodes[0].tallyd();
        let killed =
            restore.arg("--restore").arg(cluster.file("grant")).env("TALLY_FAILPOINT", place).output().unwrap();
        assert_eq!(killed.status.signal(), Some(9), "{place}: {killed:?}");
    }
    assert!(cluster.refuses_to_start(0).contains("stopped half-way"));
    with_bad_file(cluster, "cards.twice.", true, || {
        let reported = run(cluster, false);
        assert!(
            reported.contains("page 0 of `twice`") && reported.contains("LOST, without a copy: KEK version 1"),
            "{reported}"
        );
    });
    assert!(run(cluster, true).contains("restored as of"));
}

pub async fn copies_move_to_a_new_recovery_key(cluster: &mut Cluster) {
    wait_for_backup_state(cluster, "cards", "backed-up", "").await;
    cluster.stop(0);
    let custodians = "--part new-1 --part new-2";
    cluster.run_json(
        0,
        &format!("tally-recover keygen --development --node node-1 --out new.pem --needed 2 {custodians}"),
    );
    let config = cluster.nodes[0].dir.join("node.toml");
    std::fs::write(&config, std::fs::read_to_string(&config).unwrap().replace("../node-1.pem", "../new.pem")).unwrap();
    start(cluster).await;
    wait_for_backup_state(cluster, "cards", "missing", "former recovery key").await;
    cluster
        .wait_for_backups(0, |backups| backups.old_count > 0 && backups.old.iter().all(|old| old.keep.is_some()))
        .await;
    cluster.stop(0);
    let drill = format!("tally recovery drill {} {custodians}", backup_dir(0));
    assert!(cluster.run_text(1, &drill).contains("former recovery key"));

    grant(cluster);
    run(cluster, true);
    start(cluster).await;
    wait_for_backup_state(cluster, "cards", "backed-up", "").await;
    cluster.stop(0);
    assert!(cluster.run_text(0, &drill).contains("signs for the recorded public key"));
}

//! Tests `tally backup verify` and `tally recovery drill` with custodian mistakes and damaged backup directories.

use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::programs;
use crate::harness::telemetry::metric_value;
use std::os::unix::fs::PermissionsExt as _;
use tally_backup_format::{Backup, RecoveryKey, share};
use tally_client::BackupsInfo;
use tally_domain::{Digest, SecretBytes};

pub fn verify(cluster: &Cluster) {
    let file = &cluster.backup_files(0, "share.hot")[0];
    assert!(cluster.run_text(0, &format!("tally backup verify {file} {}", recovery_share_args(0))).starts_with("yes"));
    let mut paper = std::fs::read(cluster.file("node-1.part-2")).unwrap();
    let at = paper.len() - 10;
    paper[at] = if paper[at] == b'q' { b'p' } else { b'q' };
    std::fs::write(cluster.file("typed"), paper).unwrap();
    for (second, reason, phrase) in [
        ("", "TOO_FEW_PARTS", "1 given, 2 needed"),
        (" --part node-1.part-1", "PART_TWICE", "recovery share 1"),
        (" --part node-2.part-2", "PARTS_MIXED", "node-2.part-2"),
        (" --part typed", "PART_MISTYPED", "typed: the recovery share is mistyped in group 10"),
    ] {
        let no = cluster.run_json(1, &format!("tally backup verify {file} --part node-1.part-1{second}"));
        assert!(no["reason"] == reason && no["message"].as_str().unwrap().contains(phrase), "{no}");
    }
    let check = "tally-recover check-part --recovery-key node-1.pem --part";
    assert_eq!(cluster.run_json(0, &format!("{check} node-1.part-2"))["part"], 2);
    for (part, reason) in [("typed", "PART_MISTYPED"), ("node-2.part-2", "PARTS_MIXED")] {
        assert_eq!(cluster.run_json(1, &format!("{check} {part}"))["reason"], reason);
    }
}

pub async fn drill(cluster: &Cluster) {
    let ended =
        |how: &'static str| move |backups: &BackupsInfo| backups.drill.as_ref().is_some_and(|drill| drill.0 == how);
    // Kill a drill while it waits for a custodian.
    let mut waiting = cluster.command_line("tally recovery drill medium-1 --part /dev/stdin");
    let mut waiting = waiting.stdin(std::process::Stdio::piped()).spawn().unwrap();
    cluster.wait_for_backups(0, ended("unfinished")).await;
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    assert!(cluster.run_text(1, "tally recovery status").contains("was interrupted or is still running"));

    // A bad backup that only decryption can distinguish from a good one.
    let file = cluster.file(&cluster.backup_files(0, "share.fast")[0]);
    let real = tally_backup_dir::read_backup(&file).unwrap();
    let key = tally_backup_dir::read_key(&cluster.file("node-1.pem")).unwrap();
    let wrong = share::draft(&share::record(&real).unwrap(), &real.label.node, SecretBytes::new(vec![1; 32]));
    let wrong = Backup::seal(wrong, &key, real.created_at, &mut rand::rng()).unwrap();
    cluster.copy_backups(0, "copy", "certificate.hot");
    tally_backup_dir::BackupDir::at(&cluster.file("copy")).write(&wrong).unwrap();
    std::fs::copy(cluster.file("medium-1/drill.json"), cluster.file("copy/drill.json")).unwrap();
    let drill = format!("tally recovery drill medium-1 --recovery-key node-1.pem {}", recovery_share_args(0));
    let report = cluster.run_json(1, &format!("{} --abandoned hot", drill.replace("medium-1", "copy")));
    assert!(cluster.run_text(1, &drill.replace("medium-1", "copy")).contains("FAILED  key hot"));
    std::fs::copy(cluster.file("copy/drill.json"), cluster.file("medium-1/drill.json")).unwrap();
    let failed: Vec<_> = report["checks"].as_array().unwrap().iter().filter(|check| check["ok"] == false).collect();
    assert!(
        failed.len() == 1 && failed[0]["reason"] == "WRONG_SHARE" && report["stopped_drill_ms"].is_u64(),
        "{report}"
    );
    cluster.wait_for_backups(0, ended("failed")).await;
    assert_eq!(metric_value(cluster, 0, "tally_drill_failed"), 1.0);
    assert_eq!(metric_value(cluster, 0, "tally_drill_passed_timestamp_seconds"), 0.0);

    // An unreadable drill receipt also counts as a failed drill.
    std::fs::write(cluster.file("medium-1/drill.json"), "{").unwrap();
    let reported =
        cluster.wait_for_backups(0, |backups| backups.faults.iter().any(|fault| fault.contains("drill.json"))).await;
    assert!(ended("failed")(&reported), "{reported:?}");

    // The recovery shares cannot decrypt a copy that lacks the recovery key file, or has only its public half.
    cluster.copy_backups(0, "keyless", "recovery-key");
    let pem = key.to_pem();
    for beside in [None, pem.split("-----BEGIN TALLY").next()] {
        let file = cluster.file("keyless").join(RecoveryKey::file_name(key.id()));
        beside.iter().for_each(|public| std::fs::write(&file, public).unwrap());
        let mut drill = std::process::Command::new("sh");
        drill
            .args(["-c", "umask 077 && exec \"$@\"", "sh"])
            .arg(programs::path("tally-recover"))
            .current_dir(cluster.dir.path());
        let done = drill
            .args(format!("drill keyless --recovery-key node-1.pem {}", recovery_share_args(0)).split(' '))
            .output()
            .unwrap();
        let output_text = String::from_utf8_lossy(&done.stdout);
        assert!(done.status.code() == Some(1) && output_text.contains("copy it there as recovery-key."), "{done:?}");
        assert_eq!(cluster.file("keyless/drill.json").metadata().unwrap().permissions().mode() & 0o777, 0o644);
    }

    // In its own backup directory, the node rewrites the bad file.
    std::fs::write(&file, wrong.to_text()).unwrap();
    cluster
        .wait_for_backups(0, |backups| {
            backups.items.iter().any(|item| item.name == "fast" && item.made > Some(real.created_at))
        })
        .await;
    let report = cluster.run_text(0, &format!("{drill} --report report.json"));
    for file in cluster.backup_files(0, "share") {
        assert!(report.contains(&Digest::of(&std::fs::read(cluster.file(&file)).unwrap()).to_string()), "{report}");
    }
    assert_eq!(report.matches("ok      canary").count(), 3);
    let passed = cluster.wait_for_backups(0, ended("passed")).await.drill_passed.unwrap();
    assert_eq!(metric_value(cluster, 0, "tally_drill_passed_timestamp_seconds") as u64, passed.0 / 1_000);
    assert_eq!(cluster.run_json(0, "tally recovery status")["well"], true);
}

//! A cluster on three kinds of HSM: `p11fault` emulating a Luna 7 in FIPS mode and a CloudHSM, and plain SoftHSM.

use crate::harness::cards::*;
use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::custody::{backup_dir, recovery_share_args};
use crate::harness::requests::*;
use crate::harness::vault::{create_kek, unwrap_blob, verify_audit_logs, wrap};
use crate::hsm_faults::Faults;
use tally_hsm_adapter::testing::SoftHsmToken;

/// Moves node `i`, which has never run, to a new HSM that emulates `device`. Updates its identity key in the roster.
fn move_to(cluster: &Cluster, i: usize, device: &str) {
    let node = &cluster.nodes[i];
    let config = node.dir.join("node.toml");
    let roster = cluster.dir.path().join("policy/roster.toml");
    let identity = || {
        let output = tallyd(&config).arg("--init").output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().split('"').nth(3).unwrap().to_owned()
    };
    let replace = |file: &std::path::Path, old: &str, new: &str| {
        std::fs::write(file, std::fs::read_to_string(file).unwrap().replace(old, new)).unwrap();
    };
    let old = identity();
    let hsm = SoftHsmToken::create(&node.dir.join("token"), &node.hsm.label).unwrap();
    let faults = Faults::install(cluster, i);
    faults.set_rules(&format!("device {device}"));
    let env = format!("env = {{ P11FAULT_MODULE = {:?}, P11FAULT_FILE = {:?},", hsm.module, faults.env());
    replace(&config, "env = {", &env);
    if device == "cloudhsm-5" {
        replace(&config, "[hsm]\n", "[hsm]\nmodifiable_keys = true\n");
    }
    replace(&config, &node.hsm.serial, &hsm.serial);
    let new = identity();
    assert!(old.starts_with("ed25519:") && new.starts_with("p256:"), "{old} {new}");
    replace(&roster, &old, &new);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_on_a_luna_and_a_cloudhsm_make_keys_sign_after_a_restart_and_pass_the_audit() {
    let mut cluster = Cluster::prepare(3);
    move_to(&cluster, 0, "luna-7-fips");
    move_to(&cluster, 1, "cloudhsm-5");
    cluster.enable_backups(0);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    let fast = create_fast(&client).await;
    // A P-256 identity key signs public checkpoints with signature type 0x02.
    crate::proofs::assert_node_proves(&cluster, 0).await;
    create_kek(&client, "vault", 1).await.unwrap();
    let wrapped = wrap(&client, "vault", b"a data key").await.unwrap();
    let mut cards = Vec::new();
    for (domain, storage_mode) in [("fast-cards", hybrid()), ("safe-cards", strict())] {
        create_domain(&client, &spec(domain, storage_mode)).await.unwrap();
        cards.push((domain, tokenize(&client, domain, CANARY).await.unwrap().token));
    }
    // Creating a KEK returns only after a full backup round, which also covers the cards.
    create_kek(&client, "luna-vault", 0).await.unwrap();
    cluster.wait_for_backups(0, |backups| (backups.item_count, backups.missing_count) == (5, 0)).await;

    (0..3).for_each(|i| cluster.kill(i));
    let drilled = cluster.run_text(0, &format!("tally recovery drill {} {}", backup_dir(0), recovery_share_args(0)));
    assert!(
        drilled.matches("matches its public share").count() == 2 && drilled.matches("deleted cards): 1,").count() == 2,
        "{drilled}"
    );
    assert!(drilled.contains("ok      key luna-vault") && !drilled.contains("NOT backed up"), "{drilled}");
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    // A leader is always among the signers, so each HSM decrypts its node's shares.
    for (i, profile) in [(0, "luna-7"), (1, "cloudhsm-5")] {
        let leader = cluster.at(i);
        assert!(leader.node().await.unwrap().hsm.capabilities.contains(profile));
        assert_eq!(recover_public_key(&sign(&leader, pay(i as u64, 1)).await.unwrap()), hot);
        verify_ed25519(&fast, profile.as_bytes(), &sign(&leader, message_params(profile)).await.unwrap().signature);
    }
    assert_eq!(unwrap_blob(&client, "vault", &wrapped.blob).await, b"a data key");
    for (domain, token) in &cards {
        assert_eq!(reveal(&client, domain, token).await.unwrap(), CANARY);
    }
    let reports = verify_audit_logs(&cluster).await;
    assert!(reports[..2].iter().all(|report| !report.permits.is_empty()), "{reports:?}");
}

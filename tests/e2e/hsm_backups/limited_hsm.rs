//! A home node whose HSM lacks or forbids what a backup, an import or a restore needs.

use super::{restore, start, wait_for_backup_state};
use crate::harness::admins;
use crate::harness::cards::{create_domain, hybrid, spec};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_hsm, in_hsm_of, key, reason, sign};
use crate::harness::states::wait_all_connected;
use crate::harness::vault::create_kek;
use crate::hsm_faults::Faults;
use tally_client::RequestParams;
use tally_domain::key::import::WrappedKeyFile;
use tally_domain::{HsmScheme, Purpose, Reason};

const IMPORTS: &str = r#"
@id("imports")
permit (principal in Group::"operators", action == Action::"import_hsm_key", resource);
"#;

/// Puts `p11fault` before the first node's HSM, also for the commands of the stopped node.
fn install_faults(cluster: &Cluster) -> Faults {
    let faults = Faults::install(cluster, 0);
    let node = &cluster.nodes[0];
    let config = node.dir.join("node.toml");
    let env = format!("env = {{ P11FAULT_MODULE = {:?}, P11FAULT_FILE = {:?},", node.hsm.module, faults.env());
    std::fs::write(&config, std::fs::read_to_string(&config).unwrap().replace("env = {", &env)).unwrap();
    faults
}

async fn start_with_backups(cluster: &mut Cluster) {
    for i in 0..3 {
        cluster.enable_backups(i);
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    wait_all_connected(cluster).await;
}

/// Writes the file `wrapped`, for an import into the first node under the name `release`.
fn wrap_key(cluster: &Cluster) -> WrappedKeyFile {
    std::fs::copy(tally_checkout::path("support/key-file/tests/signing-keys/p256.pem"), cluster.file("key.pem"))
        .unwrap();
    let options = "--backing hsm --scheme ecdsa-p256 --purpose message --home node-1";
    let request = cluster.run_json(0, &format!("tally key import-request release {options} --out request"));
    let id = request["one_time_keys"][0]["id"].as_str().unwrap();
    cluster.run_json(0, &format!("tally-recover wrap key.pem --request request --confirm {id} --out wrapped"));
    WrappedKeyFile::parse(&std::fs::read(cluster.file("wrapped")).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hsm_that_wraps_nothing_takes_no_name_in_vain_and_warns_of_keys_without_backups() {
    let mut cluster = Cluster::prepare(3).with_rules(IMPORTS);
    let faults = install_faults(&cluster);
    start_with_backups(&mut cluster).await;
    let client = cluster.client("payouts-1");
    let file = wrap_key(&cluster);

    faults.set_rules("habit no-wrap");
    let dry_run = cluster.run_text(1, "tally key import wrapped --dry-run");
    assert!(dry_run.contains("the HSM does not support"), "{dry_run}");
    let intent = client.sign_intent(RequestParams::import_hsm_key(&file)).unwrap();
    assert_eq!(reason(client.import_hsm_key(&intent, &file).await.map(drop)), Reason::HsmNotOffered);
    assert_eq!(reason(create_kek(&client, "vault", 0).await.map(drop)), Reason::HsmNotOffered);
    assert_eq!(reason(create_domain(&client, &spec("cards", hybrid())).await.map(drop)), Reason::HsmNotOffered);

    // The names are free, and signing keys are created even without a backup.
    for name in ["release", "vault"] {
        create_hsm(&client, name, &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
        wait_for_backup_state(&cluster, name, "cannot-leave", "cannot export it").await;
    }
    let backups = cluster.run_text(0, "tally recovery status");
    assert!(backups.starts_with("HEALTHY") && backups.contains("HSM of node-1: release, vault"), "{backups}");
    let nodes = cluster.run_text(0, "tally node status");
    assert!(nodes.contains("2 of this HSM's keys cannot be backed up"), "{nodes}");

    faults.set_rules("");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_on_an_hsm_that_lacks_a_mechanism_names_the_key_and_advises_no_loss() {
    let (mut cluster, first) = admins::prepare();
    admins::set_delay(&cluster, 3);
    start_with_backups(&mut cluster).await;
    create_hsm(&cluster.at(0), "jwt", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();

    // The new machine learns from its peers that it lacks the key.
    cluster.enrol_machine(0, "signer", &first).await;
    cluster.enable_backups(0);
    let faults = install_faults(&cluster);
    start(&mut cluster).await;
    wait_for_backup_state(&cluster, "jwt", "missing", "tallyd --restore").await;
    cluster.stop(0);
    restore::grant(&cluster);

    faults.set_rules("habit no-kwp");
    let refused = restore::run(&cluster, false);
    assert!(refused.contains("key jwt: the HSM does not support") && !refused.contains("--accept-loss"), "{refused}");

    faults.set_rules("");
    restore::run(&cluster, true);
    start(&mut cluster).await;
    sign(&cluster.at(0), RequestParams::sign_message(key("jwt"), b"hello".to_vec())).await.unwrap();
}

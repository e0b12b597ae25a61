//! A node with two HSMs. KEKs and token domain keys are replicated to the standby, which serves while the primary is
//! down. Key creation never fails over.

use crate::cards_keys::wait_for_rotations;
use crate::harness::cards::{self, create_domain, delete, hybrid, nth_card, reveal, search, spec, strict, tokenize};
use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::programs;
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::vault::*;
use crate::harness::wait::wait_until;
use crate::hsm_faults::Faults;
use std::collections::BTreeMap;
use std::time::Duration;
use tally_domain::{HsmScheme, KekChange, KekNumber, Purpose, Reason, SecretBytes};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_hsm_adapter::{PinSource, RemoteConfig, RemoteHsm, Role};
use tally_monitor::check_cluster;
use tally_ports::hsm::{HsmError, IndexKeyId, VaultHsm as _};
use tally_tokenization::{DomainChange, RotatedKey};

/// Adds a standby HSM to the first node, which must be stopped.
pub fn add_standby(cluster: &Cluster) {
    let node = &cluster.nodes[0];
    let other = SoftHsmToken::create(node.hsm.pin_file.parent().unwrap(), "other").unwrap();
    // The fault-injecting module has the real one loaded, so the standby uses a separate copy of the file.
    let module = node.dir.join("standby.so");
    std::fs::copy(&other.module, &module).unwrap();
    let standby = format!(
        "[hsm.standby]\nmodule = \"{}\"\ntoken_label = \"other\"\ntoken_serial = \"{}\"\npin_file = \"{}\"\n[log]",
        module.display(),
        other.serial,
        other.pin_file.display()
    );
    let config = node.dir.join("node.toml");
    let text = std::fs::read_to_string(&config).unwrap().replace("[log]", &standby);
    std::fs::write(&config, text).unwrap();
    assert!(tallyd(&config).arg("--init").output().unwrap().status.success());
}

/// Starts a cluster whose first node has a standby HSM, and a fault-injecting module in front of its primary.
async fn with_standby() -> (Cluster, Faults) {
    let mut cluster = Cluster::prepare(3);
    add_standby(&cluster);
    let module = cluster.nodes[0].hsm.module.display().to_string();
    let faults = Faults::install(&cluster, 0);
    for i in 0..3 {
        let env = [("P11FAULT_MODULE", module.as_str()), ("P11FAULT_FILE", faults.env())];
        cluster.launch(i, if i == 0 { &env } else { &[] });
    }
    cluster.wait_all_serving().await;
    (cluster, faults)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standby_hsm_wraps_while_the_primary_is_down_but_creates_no_keys() {
    let (cluster, faults) = with_standby().await;
    let client = cluster.at(0);
    create_kek(&client, "vault", 0).await.unwrap();
    create_hsm(&client, "seal", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    let before = wrap(&client, "vault", b"before the primary is lost").await.unwrap();
    change(&client, "vault", KekChange::Rotate).await.unwrap();
    for number in [1, 2] {
        let copied = change(&client, "vault", KekChange::Replicate(KekNumber(number))).await;
        let copied = copied.unwrap();
        assert_eq!((copied.version.number.0, copied.version.state.as_str()), (number, "enabled"));
    }
    let well = client.node().await.unwrap().hsm;
    assert!(well.error.is_none() && well.standby.is_some_and(|standby| standby.error.is_none()));

    faults.set_rules("* rv=0x30");
    let during = wrap(&client, "vault", b"while the primary is lost").await.unwrap();
    assert_eq!(unwrap_blob(&client, "vault", &before.blob).await, b"before the primary is lost");
    assert_eq!(unwrap_blob(&client, "vault", &during.blob).await, b"while the primary is lost");
    assert_eq!(reason(create_kek(&client, "other", 0).await), Reason::Hsm);
    assert_eq!(reason(change(&client, "vault", KekChange::Rotate).await), Reason::Hsm);
    let lost = client.node().await.unwrap().hsm;
    assert!(lost.error.is_some() && lost.standby.is_some_and(|standby| standby.error.is_none()));
    let numbers = telemetry::node_metrics(&cluster, 0);
    let up =
        ["primary", "standby"].map(|token| telemetry::value(&numbers, &format!("tally_hsm_up{{token=\"{token}\"}}")));
    assert_eq!(up, [0.0, 1.0]);
    check_cluster(&client, &[key("vault")], &[]).await.unwrap();
    let unready = format!("{:?}", check_cluster(&client, &[key("seal")], &[]).await);
    assert!(unready.contains("HsmUnavailable"), "{unready}");

    faults.set_rules("");
    wait_until("the primary token is back", async || client.node().await.unwrap().hsm.error.is_none()).await;
    assert_eq!(unwrap_blob(&client, "vault", &during.blob).await, b"while the primary is lost");
    change(&client, "vault", KekChange::Rotate).await.unwrap_or_else(|e| panic!("{e}\n{}", cluster.log_of(0)));
    verify_audit_logs(&cluster).await;
}

/// Connects directly to the standby HSM, independently of the node.
pub fn connect_to_standby(cluster: &Cluster) -> RemoteHsm {
    let node = &cluster.nodes[0];
    RemoteHsm::connect(RemoteConfig {
        program: programs::path("hsmd"),
        env: BTreeMap::from([(node.hsm.env.0.to_owned(), node.hsm.env.1.clone())]),
        module: node.dir.join("standby.so"),
        token_label: "other".into(),
        token_serial: None,
        pin: PinSource::File(node.hsm.pin_file.clone()),
        workers: 1,
        deadline: Duration::from_secs(10),
        role: Role::Standby,
        recoverable: false,
        level: tally_hsm_adapter::Level::Full,
        modifiable_keys: false,
        mode: tally_hsm_adapter::Mode::Development,
        profile: None,
        log_level: "error".into(),
        log_json: false,
    })
    .unwrap()
}

/// Reads the HSM object IDs of the blind-index keys from the first node's database.
pub fn index_keys(cluster: &Cluster) -> Vec<IndexKeyId> {
    let c = rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap();
    let mut all = c.prepare("SELECT object FROM index_key ORDER BY domain, number").unwrap();
    all.query_map([], |row| row.get(0).map(IndexKeyId)).unwrap().map(Result::unwrap).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standby_hsm_stores_finds_and_reveals_cards_and_shredding_covers_both_hsms() {
    let (mut cluster, faults) = with_standby().await;
    let client = cluster.at(0);
    let domains = [("fast-cards", hybrid()), ("safe-cards", strict())];
    let mut tokens = Vec::new();
    for (name, storage_mode) in domains {
        create_domain(&client, &spec(name, storage_mode)).await.unwrap();
        tokens.push(tokenize(&client, name, &nth_card(1)).await.unwrap().token);
    }
    let before = index_keys(&cluster);

    faults.set_rules("* rv=0x30");
    for ((name, _), token) in domains.iter().zip(&tokens) {
        assert_eq!(reveal(&client, name, token).await.unwrap(), nth_card(1));
        assert_eq!(search(&client, name, &nth_card(1)).await.unwrap().tokens, std::slice::from_ref(token));
        let meanwhile = tokenize(&client, name, &nth_card(2)).await.unwrap().token;
        assert_eq!(reveal(&client, name, &meanwhile).await.unwrap(), nth_card(2));
        assert_eq!(reason(cards::change(&client, name, DomainChange::Rotate(RotatedKey::Index)).await), Reason::Hsm);
    }
    assert_eq!(reason(create_domain(&client, &spec("third", hybrid())).await), Reason::Hsm);
    faults.set_rules("");
    wait_until("the primary token is back", async || client.node().await.unwrap().hsm.error.is_none()).await;
    for (name, _) in domains {
        delete(&client, name, &tokens.remove(0)).await.unwrap();
        cards::change(&client, name, DomainChange::Shred).await.unwrap();
        wait_for_rotations(&client, name, true).await;
        assert_eq!(search(&client, name, &nth_card(1)).await.unwrap().tokens, []);
    }
    let standby = connect_to_standby(&cluster);
    let all = index_keys(&cluster);
    assert_eq!((before.len(), all.len()), (2, 4), "each domain has a shredded key and a new one");
    for id in all {
        let print = standby.fingerprints(id, vec![SecretBytes::new(b"x".to_vec())]).await;
        let is_gone = matches!(print, Err(HsmError::KeyNotFound { .. }));
        assert!(is_gone == before.contains(&id) && (is_gone || print.is_ok()), "{print:?}");
    }
    drop(standby);

    // Without its standby the node keeps working, but creates no domain key that only the primary would have.
    cluster.stop(0);
    let config = cluster.nodes[0].dir.join("node.toml");
    let text = std::fs::read_to_string(&config).unwrap().replace("token_label = \"other\"", "token_label = \"lost\"");
    std::fs::write(&config, text).unwrap();
    let module = cluster.nodes[0].hsm.module.display().to_string();
    cluster.launch(0, &[("P11FAULT_MODULE", module.as_str()), ("P11FAULT_FILE", faults.env())]);
    cluster.wait_serving(0).await;
    for (name, storage_mode) in domains {
        assert_eq!(reason(create_domain(&client, &spec(&format!("{name}-2"), storage_mode)).await), Reason::HsmStandby);
        assert_eq!(reason(cards::change(&client, name, DomainChange::Shred).await), Reason::HsmStandby);
        assert_eq!(search(&client, name, &nth_card(2)).await.unwrap().tokens.len(), 1);
    }
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kek_version_cannot_be_replicated_on_a_node_with_one_hsm() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_kek(&client, "vault", 1).await.unwrap();
    let first = KekNumber::FIRST;
    assert_eq!(reason(change(&client, "vault", KekChange::Replicate(first)).await), Reason::KekNotReplicable);
    let unknown = change(&client, "vault", KekChange::Replicate(first.next())).await;
    assert_eq!(reason(unknown), Reason::KekVersionUnknown);
    verify_audit_logs(&cluster).await;
}

//! Tron against a real cluster. TronWeb and tronpy build the transactions offline, and both verify IDs and signatures.

use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::{approvers, programs, stock};
use crate::signing::export_logs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use tally_audit_verify::verify::verify_together;
use tally_domain::{HsmScheme, Purpose, Scheme};

const VENDOR: &str = "TCFuxhPHVgjZr5ZrbQitHzAqmziNKS8X4t";

/// The blocks of one language on the manual's page about Tron.
fn from_manual(language: &str) -> Vec<&'static str> {
    let blocks = include_str!("../../docs/integrate/tron.md").split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix(language)).collect()
}

/// Starts a cluster with the manual's policy.
async fn start_cluster() -> Cluster {
    let [networks, assets, wallets, limits] = from_manual("toml").try_into().unwrap();
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(limits) });
    let dir = cluster.dir.path();
    let extend = |file: &str, text: &str| {
        let path = dir.join("policy").join(file);
        std::fs::write(&path, format!("{}\n{text}", std::fs::read_to_string(&path).unwrap_or_default())).unwrap();
    };
    extend("policy.cedar", &from_manual("cedar").concat());
    extend("networks.toml", networks);
    extend("assets.toml", assets);
    extend("wallets.toml", wallets);
    extend("lists/vendors.txt", VENDOR);
    for approver in ["alice", "bob"] {
        let file = dir.join(format!("{approver}.key"));
        std::fs::write(&file, format!("ed25519:{}\n", hex::encode(approvers::seed_of(approver)))).unwrap();
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o400)).unwrap();
    }
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_of_tronweb_and_tronpy_are_decided_signed_and_audited() {
    let cluster = start_cluster().await;
    let client = cluster.client("payouts-1");
    create(&client, "tron", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    create_hsm(&client, "tron-in-hsm", &in_hsm_of(1, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();

    let tests = tally_checkout::path("tests/e2e");
    let mut python = Command::new(stock::tronpy());
    python.arg("-B").arg(tests.join("tron/with_cluster.py")).arg(programs::path("tally"));
    python.env("TALLY_PROFILE", "payouts-1/profile.toml").env("PYTHONPATH", tests.join("wallets"));
    python.env("TRONWEB", stock::tronweb().join("tronweb.mjs"));
    let output = python.current_dir(cluster.dir.path()).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));

    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let reports = verify_together(bundle.roster(), &export_logs(&cluster).await).unwrap();
    let permits = || reports.iter().flat_map(|report| &report.permits);
    for reported in [
        &format!("250 USDT (TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t) to {VENDOR}"),
        "with a fee limit of 30 TRX",
        "memo: invoice 7",
        "consolidation on tron",
        "the energy of 7000 TRX",
        "FreezeBalanceV2Contract stakes 100000000 sun for energy",
    ] {
        assert!(permits().any(|permit| permit.summary.contains(reported)), "no log has {reported}");
    }
}

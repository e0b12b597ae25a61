//! Bitcoin and Solana interoperability against a real cluster. BDK builds and combines PSBTs, and Bitcoin Core's
//! interpreter validates the transactions. Solana's runtime (LiteSVM) executes transactions built by its own library.

mod import;
mod solana_exchange;

use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::{approvers, programs, stock};
use crate::signing::export_logs;
use bitcoinconsensus::{Utxo, VERIFY_ALL_PRE_TAPROOT, VERIFY_TAPROOT, verify_with_flags};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use tally_audit_verify::verify::verify_together;
use tally_domain::{HsmScheme, Purpose, Scheme};

const RULES: &str = r#"
@id("coins")
permit (principal in Group::"payouts", action == Action::"sign", resource)
when { ["BTC", "SOL", "USDC"].contains(context.tx.asset) && context.tx.total_units <= 1000000000
       && (context.tx.to in List::"vendors" || context.tx.method != "transfer") };

@id("many-coins") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource)
when { context.tx.to in List::"vendors" };
"#;

const LIMITS: &str = r#"
[[limit]]
id = "bumped"
key = "taproot"
asset = "BTC"
max = "100"
per = "1h"
"#;

const VENDORS: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4\nFVen3X669xLzsi6N2V91DoiyzHzg1uAgqiT8jZ9nS96Z\n";

/// The other keys are on the main networks by default.
const NETWORKS: &str = r#"
[[key]]
name = "solana"
network = "solana"
rent_per_byte = 696
sponsors = ["J2xccRtuG43drESLYznHhLhQkLTdfepcKYbiQ9BsJVaf"]
"#;

async fn start_cluster() -> Cluster {
    start_cluster_with(&[]).await
}

/// `files` are written to the policy last, and replace those with the same name.
async fn start_cluster_with(files: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(LIMITS) });
    let dir = cluster.dir.path();
    for (file, text) in [
        ("policy.cedar", [include_str!("harness/policy.cedar"), RULES].concat().as_str()),
        ("assets.toml", include_str!("../../policy/examples/wallets/assets.toml")),
        ("lists/vendors.txt", VENDORS),
        ("networks.toml", NETWORKS),
    ]
    .iter()
    .chain(files)
    {
        std::fs::write(dir.join("policy").join(file), text).unwrap();
    }
    for approver in ["alice", "bob"] {
        let file = dir.join(format!("{approver}.key"));
        std::fs::write(&file, format!("ed25519:{}\n", hex::encode(approvers::seed_of(approver)))).unwrap();
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o400)).unwrap();
    }
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    cluster
}

/// Runs a script from `wallets/` in the cluster's directory, and returns its output.
fn run(cluster: &Cluster, script: &str) -> String {
    let mut python = Command::new(stock::wallets());
    python.arg("-B").arg(tally_checkout::path(format!("tests/e2e/wallets/{script}")));
    python.arg(programs::path("tally")).env("TALLY_PROFILE", "payouts-1/profile.toml");
    let output = python.current_dir(cluster.dir.path()).output().unwrap();
    assert!(output.status.success(), "{script}: {}", stock::output_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// Validates one output line of the Bitcoin test script: a final transaction, with the script and amount of each coin
/// it spends.
fn is_valid_by_consensus(line: &str) -> bool {
    let reported: Value = serde_json::from_str(line).unwrap();
    let bytes = |value: &Value| hex::decode(value.as_str().unwrap()).unwrap();
    let spent: Vec<_> =
        reported["spent"].as_array().unwrap().iter().map(|coin| (bytes(&coin[0]), coin[1].as_u64().unwrap())).collect();
    let utxo = |(script, value): &(Vec<u8>, u64)| Utxo {
        script_pubkey: script.as_ptr(),
        script_pubkey_len: script.len() as u32,
        value: *value as i64,
    };
    let utxos: Vec<_> = spent.iter().map(utxo).collect();
    let transaction = bytes(&reported["transaction"]);
    spent.iter().enumerate().all(|(index, (script, value))| {
        verify_with_flags(script, *value, &transaction, Some(&utxos), index, VERIFY_ALL_PRE_TAPROOT | VERIFY_TAPROOT)
            .is_ok()
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_from_other_wallets_are_signed_and_accepted_by_their_chains() {
    let cluster = start_cluster().await;
    let client = cluster.client("payouts-1");
    for (name, scheme) in [("ecdsa", Scheme::EcdsaSecp256k1), ("taproot", Scheme::Taproot), ("solana", Scheme::Ed25519)]
    {
        create(&client, name, scheme, Purpose::Transaction).await;
    }
    for (name, scheme) in [("btc-in-hsm", HsmScheme::EcdsaSecp256k1), ("sol-in-hsm", HsmScheme::Ed25519)] {
        create_hsm(&client, name, &in_hsm_of(1, scheme, Purpose::Transaction)).await.unwrap();
    }
    let finished = run(&cluster, "with_bdk.py");
    assert_eq!(finished.lines().filter(|line| is_valid_by_consensus(line)).count(), 12, "{finished}");
    run(&cluster, "with_litesvm.py");

    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let reports = verify_together(bundle.roster(), &export_logs(&cluster).await).unwrap();
    let permits = || reports.iter().flat_map(|report| &report.permits);
    for reported in
        ["0.003 BTC to bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", "5 sat/vB", "kept as change, at m/1/0", "250 USDC"]
    {
        assert!(permits().any(|permit| permit.summary.contains(reported)), "no log has {reported}");
    }
}

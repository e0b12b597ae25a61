//! What the risk provider learns from a real cluster's logs, as `tally risk-provider replay` shows it.

use crate::harness::admins::{self, ALICE, BOB};
use crate::harness::cluster::Cluster;
use crate::harness::programs;
use crate::harness::requests::*;
use crate::harness::states::wait_for_clock;
use serde_json::Value;
use std::process::{Command, Output};
use tally_client::RequestParams;
use tally_domain::{HsmScheme, Purpose, Scheme};

const SIGN_ALL: &str = r#"
@id("all")
permit (principal, action in [Action::"sign", Action::"consolidate", Action::"sign_payment"], resource);
"#;

fn run(cluster: &Cluster, arguments: &str) -> Output {
    let mut command = Command::new(programs::path("tally"));
    command.current_dir(cluster.dir.path()).env("TALLY_PROFILE", cluster.file("payouts-1/profile.toml"));
    command.args(arguments.split(' ')).arg("--json").output().unwrap()
}

fn tally(cluster: &Cluster, arguments: &str) -> Value {
    let output = run(cluster, arguments);
    assert!(output.status.success(), "{arguments}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn configure(cluster: &Cluster, bundle: &str, keys: &[&str]) {
    let config = format!(
        "name = 'behaviour'\nkey = 'unused'\nsettings = 'settings.toml'\nstate = 'unused'\nbundle = '{bundle}'\n\
         auditor = 'payouts-2/profile.toml'\nlisten = '127.0.0.1:0'\n\
         [[caller]]\nclient = 'payouts-1'\ntoken_file = 'unused'\nkeys = {keys:?}\n"
    );
    std::fs::write(cluster.file("provider.toml"), config).unwrap();
}

/// The number of requests, and the key and verdict of each flagged one.
fn replay(cluster: &Cluster, settings: &str) -> (u64, String) {
    std::fs::write(cluster.file("new.toml"), settings).unwrap();
    let report = tally(cluster, "risk-provider replay --config provider.toml --settings new.toml");
    println!("{report:#}");
    let line = |one: &Value| ["key", "verdict"].map(|field| one[field].as_str().unwrap()).join(" ");
    let flagged: Vec<_> = report["flagged"].as_array().unwrap().iter().map(line).collect();
    (report["requests"].as_u64().unwrap(), flagged.join(", "))
}

async fn let_payments_age() {
    wait_for_clock(admins::now().plus(1_001)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payees_are_learned_on_every_chain_and_in_bank_files_and_sweeps_are_usual() {
    let cluster = Cluster::prepare(3).with_rules(SIGN_ALL);
    for file in ["assets.toml", "networks.toml"] {
        let source = tally_checkout::path("tools/devtools/src/dev").join(file);
        std::fs::copy(source, cluster.file("policy").join(file)).unwrap();
    }
    let wallet = |name| format!("[[key]]\nname = '{name}'\ntreasury = ['m']\ndeposits = ['m/0/*']\n");
    std::fs::write(cluster.file("policy/wallets.toml"), ["exchange", "tron"].map(wallet).concat()).unwrap();
    let disperse = "kind = 'disperse'\nchain = 'eip155:1'\naddress = '0xd152f549545093347a162dce210e7293f1452150'";
    std::fs::write(cluster.file("policy/contracts.toml"), format!("[[batch]]\n{disperse}")).unwrap();
    let cluster = cluster.started().await;
    let client = cluster.client("payouts-1");
    let keys = ["exchange", "btc", "sol", "tron", "bank"];
    for name in &keys[..4] {
        let scheme = if *name == "sol" { Scheme::Ed25519 } else { Scheme::EcdsaSecp256k1 };
        create(&client, name, scheme, Purpose::Transaction).await;
        tally(&cluster, &format!("dev samples {name}"));
    }
    create_hsm(&client, "bank", &in_hsm_of(1, HsmScheme::EcdsaP256, Purpose::Transaction)).await.unwrap();
    let bank_file = std::fs::read(tally_checkout::path("libs/chains/tests/samples/pain.001.001.09.xml")).unwrap();

    tally(&cluster, "sign exchange --evm-tx sweep.json --path m/0/7 --to-path m");
    tally(&cluster, "sign tron --tron-tx usdt-sweep.json --path m/0/7 --to-path m");
    for _ in 0..2 {
        let_payments_age().await;
        tally(&cluster, "sign exchange --evm-tx withdrawals.json");
        tally(&cluster, "sign btc --psbt vendors.psbt");
        tally(&cluster, "sign sol --solana-tx usdc-250.solana");
        tally(&cluster, "sign tron --tron-tx usdt-250.json");
        sign(&client, RequestParams::sign_payment(key("bank"), bank_file.clone())).await.unwrap();
    }
    tally(&cluster, "sign exchange --evm-tx withdrawals-split.json");
    tally(&cluster, "sign sol --solana-tx usdc-2500.solana");

    configure(&cluster, "policy", &keys);
    let first = keys.map(|name| format!("{name} new-payee")).join(", ");
    let settings = |burst| format!("trust_after = '1s'\nlarge_factor = 4\nburst_factor = {burst}");
    assert_eq!(replay(&cluster, &settings(2)), (14, format!("{first}, exchange large, sol large")));
    // A second EVM or Bitcoin request is a version of the first. The others would pay twice.
    let twice = "sol burst, tron burst, bank burst";
    assert_eq!(replay(&cluster, &settings(1)), (14, format!("{first}, {twice}, exchange large, sol large")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payments_without_a_verdict_raise_a_baseline_only_before_the_bundle_has_the_provider() {
    let (mut cluster, mut first) = admins::start().await;
    let client = cluster.client("payouts-1");
    create_hot(&client).await;
    sign(&client, pay(0, 10)).await.unwrap();
    let key = admins::admin(7).verifying_key();
    let source = format!("[[source]]\nname = 'behaviour'\nkeys = ['{key}']\nmodels = ['one']\nverdicts = ['usual']\n");
    first.files.insert("sources.toml".into(), source.into_bytes());
    let second = first.next(2, admins::NO_CHANGE, &[ALICE, BOB]);
    admins::propose(&client, &second).await.unwrap();
    for node in 0..3 {
        admins::wait_active(&cluster, node, &second).await;
    }
    for (nonce, amount) in [(1, 5), (2, 900), (3, 900)] {
        let_payments_age().await;
        sign(&client, pay(nonce, amount)).await.unwrap();
    }
    sign(&client, pay(4, 5_000)).await.unwrap_err();

    cluster.kill(0);
    std::fs::write(cluster.file("second.bundle"), second.bytes()).unwrap();
    for trusted in ["first.bundle", "second.bundle"] {
        configure(&cluster, trusted, &["hot"]);
        assert_eq!(replay(&cluster, "trust_after = '1s'"), (4, "hot new-payee, hot large, hot large".into()));
    }
    assert_eq!(replay(&cluster, "trust_after = '1d'"), (4, ["hot new-payee"; 4].join(", ")));
    assert!(!cluster.file("unused").exists());

    cluster.kill(1);
    let refused = run(&cluster, "risk-provider replay --config provider.toml --settings new.toml");
    assert!(!refused.status.success() && format!("{refused:?}").contains("complete logs are needed"), "{refused:?}");
}

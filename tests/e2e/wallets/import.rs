//! Wallets of ethers, BDK and solders are imported with `tally-recover split`, and spend from their old addresses.

use super::{VENDORS, is_valid_by_consensus, run};
use crate::harness::anvil::{Anvil, CHAIN, ERC20_ADDRESS};
use crate::harness::cluster::{Cluster, VENDOR};
use crate::harness::requests::{amount, key, sign};
use crate::harness::stock;
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;
use tally_chains::{EvmFees, EvmFields, erc20_transfer_input, evm_unsigned, parse_evm_address};
use tally_client::RequestParams;
use tally_domain::DerivationPath;
use tally_domain::key::import::ImportRequest;

/// The words and the passphrase of `old_wallets.py`.
const WORDS: &str = "abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon about";
const PASSPHRASE: &str = "pass phrase";

const RULES: &str = r#"
@id("imports")
permit (principal in Group::"operators", action == Action::"import_key", resource);

@id("coins")
permit (principal in Group::"payouts", action == Action::"sign", resource)
when { context.tx.to in List::"vendors" };
"#;

async fn start_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(3);
    let anvil_assets = format!(
        "[[asset]]\nsymbol = \"ETH\"\nchain = \"eip155:{CHAIN}\"\ndecimals = 18\n\
         [[asset]]\nsymbol = \"USDC\"\nchain = \"eip155:{CHAIN}\"\ncontract = \"{ERC20_ADDRESS}\"\ndecimals = 6\n"
    );
    for (file, text) in [
        ("policy/policy.cedar", [include_str!("../harness/policy.cedar"), RULES].concat().as_str()),
        ("policy/assets.toml", &(anvil_assets + include_str!("../../../policy/examples/wallets/assets.toml"))),
        ("policy/lists/vendors.txt", &format!("{VENDORS}{VENDOR}\n")),
        ("passphrase.txt", &format!("{PASSPHRASE}\n")),
    ] {
        std::fs::write(cluster.file(file), text).unwrap();
    }
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    cluster
}

/// The first five addresses that ethers derives from the words.
fn ethers_addresses() -> Vec<String> {
    let script = "const [words, passphrase] = process.argv.slice(1);
        const branch = require('ethers').HDNodeWallet.fromPhrase(words, passphrase, \"m/44'/60'/0'/0\");
        console.log(JSON.stringify([0, 1, 2, 3, 4].map((index) => branch.deriveChild(index).address)));";
    let output = Command::new("node").args(["-e", script, WORDS, PASSPHRASE]).current_dir(stock::ethers()).output();
    let output = output.unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", stock::output_text(&output)))
}

/// Imports a wallet as the manual describes, and returns the result of `split`.
fn import(cluster: &Cluster, name: &str, secret: &str, address: &str) -> Value {
    std::fs::write(cluster.file("wallet.txt"), secret).unwrap();
    let passphrase = if secret == WORDS { " --passphrase-file passphrase.txt" } else { "" };
    let split = format!("tally-recover split wallet.txt --expect {address}{passphrase}");
    let preview = cluster.run_json(0, &format!("{split} --dry-run"));
    let request = preview["next_steps"][0]["commands"][0].as_str().unwrap();
    let request = request.replace("NAME", name).replace(" T ", " 2 ").replace("request.tally", name);
    cluster.run_json(0, &request);

    let request = ImportRequest::parse(&std::fs::read(cluster.file(name)).unwrap()).unwrap();
    let ids: Vec<_> = request.keys().iter().map(|key| format!("--confirm {}", key.id())).collect();
    let split = format!("{split} --request {name} --out {name}.split");
    let unconfirmed = cluster.run_text(1, &format!("{split} {}", ids[..2].join(" ")));
    assert!(unconfirmed.contains("node-3 is not confirmed"), "{unconfirmed}");
    let result = cluster.run_json(0, &format!("{split} {}", ids.join(" ")));
    assert_eq!(result["tenant"], request.target().tenant.to_string());
    assert_eq!((&result["purpose"], &result["threshold"]), (&"transaction".into(), &2.into()));

    let commands = result["next_steps"][1]["commands"].as_array().unwrap();
    let outputs: Vec<_> = commands.iter().map(|command| cluster.run_json(0, command.as_str().unwrap())).collect();
    assert_eq!(outputs[1]["address"], address, "{result}");
    result
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_wallets_keep_their_addresses_and_spend_from_them() {
    let cluster = start_cluster().await;
    let wallets: BTreeMap<String, [String; 2]> = serde_json::from_str(&run(&cluster, "old_wallets.py")).unwrap();
    for (name, [secret, address]) in &wallets {
        let result = import(&cluster, name, secret, address);
        if let Some(parity) = name.strip_prefix("taproot-") {
            assert_eq!(result["public_key"].as_str().unwrap().starts_with("03"), parity == "odd");
        }
    }
    let finished = run(&cluster, "spend_imported.py");
    assert_eq!(finished.lines().filter(|line| is_valid_by_consensus(line)).count(), 3, "{finished}");

    let addresses = ethers_addresses();
    let other_scheme = format!("tally-recover split wallet.txt --expect {} --request keygen --out x", addresses[0]);
    assert!(cluster.run_text(1, &other_scheme).contains("again with --scheme ecdsa-secp256k1"));
    assert_eq!(import(&cluster, "evm", WORDS, &addresses[1])["path"], "m/0/1");
    let listed = cluster.run_json(0, "tally key addresses evm --chain evm --count 5");
    let listed: Vec<_> = listed["addresses"].as_array().unwrap().iter().map(|one| one["address"].clone()).collect();
    assert_eq!(listed, addresses);

    let anvil = Anvil::start().await;
    anvil.fund(&addresses[4], 9_000_000).await;
    let fees = EvmFees::Legacy { gas_price: 30_000_000_000 };
    let to = Some(parse_evm_address(ERC20_ADDRESS).unwrap());
    let input = erc20_transfer_input(parse_evm_address(VENDOR).unwrap(), amount(2_000_000));
    let fields = EvmFields { chain_id: CHAIN, nonce: 0, fees, gas_limit: 90_000, to, value: amount(0), input };
    let params = RequestParams::sign_evm(key("evm"), &format!("eip155:{CHAIN}"), evm_unsigned(&fields));
    let signed = sign(&cluster.client("payouts-1"), params.path(DerivationPath::parse("m/0/4").unwrap())).await;
    anvil.send(&format!("0x{}", hex::encode(signed.unwrap().signed_payload))).await;
    assert_eq!((anvil.balance(&addresses[4]).await, anvil.balance(VENDOR).await), (7_000_000, 2_000_000));
}

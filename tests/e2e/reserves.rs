//! Proofs of reserves and BIP-137 messages through the command line, verified by ethers and Solana's library. The same
//! keys are then put under a ceremony.

mod open_ceremony;

use crate::harness::approvers::{submit_approval, wait_for_signature};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::{admins, json_rpc, programs, stock};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use std::process::Command;
use tally_domain::{HsmScheme, Purpose, RequestId, Scheme};

const RULES: &str = r#"
@id("reserves")
permit (principal in Group::"payouts", action == Action::"prove_reserves", resource)
when { context.reserves.challenge like "Audit-*" };

@id("approved-reserves") @approvals("1 of treasury")
permit (principal in Group::"payouts", action == Action::"prove_reserves", resource)
when { context.reserves.challenge == "Slow" };

@id("bip137")
permit (principal in Group::"payouts", action == Action::"sign_bip137", resource);

@id("trials")
permit (principal in Group::"payouts", action == Action::"sign_trial", resource);
"#;

/// Without an action, this limit denies all typed data of unknown effect.
const LIMITS: &str = "[[limit]]\nid = \"hot\"\nkey = \"hot\"\nasset = \"ETH\"\nmax = \"1\"\nper = \"1h\"\n";

/// Each script prints the addresses whose signatures it has verified.
const WITH_ETHERS: &str = r#"
import { readFileSync } from "node:fs";
import { verifyTypedData } from "ethers";
for (const { message: { domain, types, message }, signature } of JSON.parse(readFileSync(process.argv[1])).proofs) {
  console.log(verifyTypedData(domain, { ProofOfReserves: types.ProofOfReserves }, message, signature));
}
"#;
const WITH_SOLDERS: &str = r#"
import json, sys
from solders.pubkey import Pubkey
from solders.signature import Signature
for proof in json.load(open(sys.argv[1]))["proofs"]:
    key, text = Pubkey.from_string(proof["address"]), proof["message"].encode()
    signed = b"\xffsolana offchain" + bytes(34) + b"\x01" + bytes(key) + len(text).to_bytes(2, "little") + text
    if Signature.from_string(proof["signature"]).verify(key, signed):
        print(key)
"#;

/// Returns the exit code, the JSON document and standard error. The verifiers run without a profile.
fn tally(cluster: &Cluster, args: &str) -> (i32, Value, String) {
    let mut command = Command::new(programs::path("tally"));
    command.arg("--json").args(args.split(' ')).current_dir(cluster.dir.path()).env_remove("TALLY_PROFILE");
    if !args.starts_with("reserves verify") && !args.starts_with("verify-message") {
        command.env("TALLY_PROFILE", "payouts-1/profile.toml");
    }
    let done = command.output().unwrap();
    (
        done.status.code().unwrap(),
        serde_json::from_slice(&done.stdout).unwrap(),
        String::from_utf8(done.stderr).unwrap(),
    )
}

fn expect(cluster: &Cluster, code: i32, args: &str) -> Value {
    let (actual, document, stderr) = tally(cluster, args);
    assert_eq!(actual, code, "{args}: {document} {stderr}");
    document
}

fn printed_lines(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
    String::from_utf8(output.stdout).unwrap().lines().collect()
}

fn proofs_verify_on_every_chain(cluster: &Cluster) {
    let prove = |file: &str, args: &str| {
        expect(cluster, 0, &format!("reserves prove {args} --challenge Audit-1 --out {file}"));
        assert!(!cluster.file(&format!("{file}.partial")).exists());
        expect(cluster, 0, &format!("reserves verify {file} --challenge Audit-1"))["addresses"].clone()
    };
    let listed = |args: &str| -> Value {
        let rows = expect(cluster, 0, &format!("key addresses {args} --from 5 --count 2"))["addresses"].clone();
        rows.as_array().unwrap().iter().map(|row| row["address"].clone()).collect()
    };
    let block = format!("0x{}", "ab".repeat(32));
    let evm = prove("evm.json", &format!("hot --network eip155:1 --from 5 --count 2 --block {block}"));
    assert_eq!(evm, listed("hot --chain evm"));
    let mut node = Command::new("node");
    node.args(["--input-type=module", "-e", WITH_ETHERS]).arg(cluster.file("evm.json")).current_dir(stock::ethers());
    assert_eq!(printed_lines(&mut node), evm);

    let solana = prove("solana.json", "sol --from 5 --count 2");
    assert_eq!(solana, listed("sol"));
    assert_eq!(
        printed_lines(Command::new(stock::wallets()).args(["-c", WITH_SOLDERS]).arg(cluster.file("solana.json"))),
        solana
    );

    let taproot = prove("taproot.json", "tap --from 5 --count 2 --with-change");
    let receiving = listed("tap");
    let change = listed("tap --change");
    assert_eq!(taproot, json!([receiving[0], receiving[1], change[0], change[1]]));
    assert_eq!(
        prove("p2pkh.json", "hot --network bitcoin --type p2pkh --path m/0/5")[0],
        listed("hot --type p2pkh")[0]
    );
    let in_hsm = expect(cluster, 0, "key address house --chain bitcoin");
    assert_eq!(prove("hsm.json", "house --network bitcoin")[0], in_hsm["address"]);

    let verified = expect(cluster, 0, &format!("reserves verify evm.json --challenge Audit-1 --block {block}"));
    assert!(verified["not_shown"].to_string().contains("balances"), "{verified}");
    for (code, args, expected) in [
        (1, "verify evm.json --challenge Audit-2", "another challenge"),
        (1, &format!("verify p2pkh.json --challenge Audit-1 --block {block}"), "another block"),
        (1, "verify evm.json --challenge Audit-1 --network eip155:5", "is for eip155:1"),
        (2, "prove sol --challenge Audit-1 --out evm.json", "already exists"),
        (2, "prove hot --challenge Audit-1 --out x", "--network"),
        (2, "prove tap --challenge Audit-1 --count 5001 --with-change --out x", "at most 10000"),
        // The rule for messages does not permit it.
        (3, "prove sol --challenge Other --count 3 --out x", "POLICY_DENIED"),
    ] {
        let failure = expect(cluster, code, &format!("reserves {args}")).to_string();
        assert!(failure.contains(expected), "{args}: {failure}");
    }
    assert!(!cluster.file("x").exists() && !cluster.file("x.partial").exists());
}

async fn proof_resumes_after_approvals(cluster: &Cluster) {
    let prove = "reserves prove sol --challenge Slow --count 2 --valid-for 1h --out slow.json";
    let approve = async |id: &Value| {
        let id = RequestId::from_hex(id.as_str().unwrap()).unwrap();
        crate::harness::approvers::wait_for_verdicts(cluster, 0, id, 0).await;
        submit_approval(&cluster.at(0), id, "alice").await.unwrap();
        wait_for_signature(cluster, 0, id).await;
    };
    let pending = expect(cluster, 4, prove)["pending"].clone();
    approve(&pending[0]).await;
    let second = expect(cluster, 4, prove);
    assert_eq!((&second["signed"], &second["pending"]), (&json!(1), &json!([pending[1]])));
    // A kill in the middle of a write leaves part of a line.
    let journal = cluster.file("slow.json.partial");
    std::fs::write(&journal, std::fs::read_to_string(&journal).unwrap() + "{\"proof\":{\"addr").unwrap();
    approve(&pending[1]).await;
    let (code, done, stderr) = tally(cluster, prove);
    assert!(code == 0 && stderr.contains("resuming: 1 of 2"), "{done} {stderr}");
    assert_eq!(
        expect(cluster, 0, "reserves verify slow.json --challenge Slow")["addresses"].as_array().unwrap().len(),
        2
    );
}

fn bip137_messages_have_the_header_of_their_address(cluster: &Cluster) {
    std::fs::write(cluster.file("message"), "I own this address").unwrap();
    for (key, kind, first_header) in [("hot", "p2pkh", 31), ("house", "p2sh-p2wpkh", 35), ("hot", "p2wpkh", 39)] {
        let signed = expect(cluster, 0, &format!("sign {key} --bip137-message message --type {kind}"));
        let [address, signature] = ["address", "signature"].map(|name| signed["bip137"][name].as_str().unwrap());
        assert_eq!(signed["rule"], "bip137");
        assert_eq!(expect(cluster, 0, &format!("key address {key} --chain bitcoin --type {kind}"))["address"], address);
        assert_eq!(BASE64_STANDARD.decode(signature).unwrap()[0] - first_header, signed["recovery_id"]);
        expect(cluster, 0, &format!("verify-message message --address {address} --signature {signature}"));
        expect(cluster, 1, &format!("verify-message evm.json --address {address} --signature {signature}"));
    }
    let (_, refused, _) = tally(cluster, "sign tap --bip137-message message");
    assert!(refused["reason"] == "KEY_SCHEME" && refused.to_string().contains("BIP-322"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_prove_reserves_and_sign_only_trials_while_their_ceremonies_are_open() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(LIMITS) });
    std::fs::write(cluster.file("policy/policy.cedar"), [include_str!("harness/policy.cedar"), RULES].concat())
        .unwrap();
    let first = admins::sign_first(&cluster, 30 * admins::DAY_MS);
    let rpc_port = json_rpc::configure_endpoint(&cluster, 0, 1, "{ key = \"hot\" }");
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    for (name, scheme) in [("hot", Scheme::EcdsaSecp256k1), ("tap", Scheme::Taproot), ("sol", Scheme::Ed25519)] {
        create(&client, name, scheme, Purpose::Transaction).await;
    }
    create_hsm(&client, "house", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();

    proofs_verify_on_every_chain(&cluster);
    proof_resumes_after_approvals(&cluster).await;
    bip137_messages_have_the_header_of_their_address(&cluster);
    open_ceremony::stops_every_signing_path(&cluster, first, rpc_port).await;
}

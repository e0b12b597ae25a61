//! Interoperability with clients that do not use our SDK. Python and TypeScript use the .proto files. ethers, web3.py
//! and (with `cargo xtask long clients`) alloy use the JSON-RPC endpoint. The signed transactions are sent to anvil,
//! where they move an ERC-20 token.

use crate::evm::{MAIL, MAIL_DIGEST};
use crate::harness::anvil::{Anvil, CHAIN, ERC20_ADDRESS};
use crate::harness::cluster::{Cluster, VENDOR};
use crate::harness::json_rpc::configure_endpoint;
use crate::harness::requests::*;
use crate::harness::{raw, stock};
use serde_json::{Value, json};
use std::process::{Command, Output};
use tally_chains::{AccessListItem, EvmFees, EvmFields, evm_unsigned, parse_evm_address};
use tally_client::{Client, RequestParams, RequestState};
use tally_domain::{HsmScheme, Purpose, RequestId, Scheme};

/// Registers the test chain's assets under the symbols that the rules use.
fn register_test_assets(cluster: &Cluster) {
    let path = cluster.dir.path().join("policy/assets.toml");
    let mut assets = std::fs::read_to_string(&path).unwrap();
    assets += &format!(
        "\n[[asset]]\nsymbol = \"ETH\"\nchain = \"eip155:{CHAIN}\"\ndecimals = 18\n\
         \n[[asset]]\nsymbol = \"USDC\"\nchain = \"eip155:{CHAIN}\"\ncontract = \"{ERC20_ADDRESS}\"\ndecimals = 6\n"
    );
    std::fs::write(path, assets).unwrap();
}

/// `transfer(to, micro)` as the arguments of both examples.
fn transfer(command: &mut Command, cluster: &Cluster, nonce: u64, to: &str, micro: u64) -> Output {
    let data = format!("0xa9059cbb{:0>64}{micro:064x}", to.trim_start_matches("0x"));
    let profile = cluster.dir.path().join("payouts-1/profile.toml");
    command.arg("--profile").arg(profile).args(["--key", "hot", "--to", ERC20_ADDRESS, "--data", &data]);
    command.args(["--chain", &CHAIN.to_string(), "--nonce", &nonce.to_string()]).output().unwrap()
}

fn python() -> Command {
    let mut command = Command::new(stock::python());
    command.arg(stock::sign_py());
    command
}

fn typescript() -> Command {
    let mut command = Command::new("node");
    command.arg(stock::sign_js()).arg("--proto").arg(stock::proto());
    command
}

/// `clients/examples/ethers/pay.mjs`
fn ethers() -> Command {
    let mut command = Command::new("node");
    command.arg(stock::ethers().join("pay.mjs"));
    command
}

/// `clients/examples/web3py/pay.py`
fn web3py() -> Command {
    let mut command = Command::new(stock::web3py());
    command.arg(stock::pay_py());
    command
}

/// `tests/alloy-client`, where it has been built.
fn alloy() -> Option<Command> {
    std::env::var_os("TALLY_ALLOY_CLIENT").map(Command::new)
}

/// A payment by a library that is given the endpoint, as its client.
fn pay(mut program: Command, cluster: &Cluster, endpoint: &str, anvil: &Anvil, micro: u64) -> Value {
    program.arg(cluster.dir.path().join("payouts-1"));
    program.args([endpoint, &anvil.url(), ERC20_ADDRESS, VENDOR, &micro.to_string()]);
    let output = program.output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|e| panic!("{e}: {}", stock::output_text(&output)))
}

/// Covers what the libraries do not send: each transaction type, an ERC-20 allowance, and typed data checked by the
/// chain's `ecrecover`. Returns the number of transactions and the amount moved.
async fn check_all_content_types(client: &Client, anvil: &Anvil, hot: &str, nonce: u64) -> (u64, u64) {
    let to_vendor = |micro| tally_chains::erc20_transfer_input(parse_evm_address(VENDOR).unwrap(), amount(micro));
    let approve = hex::decode(format!("095ea7b3{:0>64}{:064x}", VENDOR.trim_start_matches("0x"), 5_000_000)).unwrap();
    let token = parse_evm_address(ERC20_ADDRESS).unwrap();
    let access_list = || vec![AccessListItem { address: token, storage_keys: vec![[0; 32]] }];
    let price = 30_000_000_000;
    let market = EvmFees::FeeMarket { max_priority_fee_per_gas: 1, max_fee_per_gas: price, access_list: access_list() };
    let kinds = [
        ("0x0", EvmFees::Legacy { gas_price: price }, to_vendor(1_000_000)),
        ("0x1", EvmFees::AccessList { gas_price: price, access_list: access_list() }, to_vendor(2_000_000)),
        ("0x2", market, to_vendor(3_000_000)),
        ("0x0", EvmFees::Legacy { gas_price: price }, approve),
    ];
    for (nonce, (kind, fees, input)) in (nonce..).zip(kinds) {
        let to = Some(token);
        let value = amount(0);
        let fields = EvmFields { chain_id: CHAIN, nonce, fees, gas_limit: 90_000, to, value, input };
        let params = RequestParams::sign_evm(key("hot"), &format!("eip155:{CHAIN}"), evm_unsigned(&fields));
        let signed = sign(client, params).await.unwrap();
        let receipt = anvil.send(&format!("0x{}", hex::encode(&signed.signed_payload))).await;
        assert_eq!((&receipt["status"], &receipt["type"]), (&"0x1".into(), &kind.into()), "{receipt}");
        assert_eq!(receipt["from"], hot.to_lowercase());
    }
    let of = |address: &str| format!("{:0>64}", address.trim_start_matches("0x").to_lowercase());
    // allowance(hot, vendor)
    let requested = json!([{ "to": ERC20_ADDRESS, "data": format!("0xdd62ed3e{}{}", of(hot), of(VENDOR)) }, "latest"]);
    assert_eq!(anvil.rpc("eth_call", requested).await, format!("0x{:064x}", 5_000_000));
    let mail = RequestParams::sign_typed_data(key("hot"), "eip155:1", MAIL.as_bytes().to_vec());
    let mail = sign(client, mail).await.unwrap();
    let data = format!("0x{MAIL_DIGEST}{:064x}{}", 27 + mail.recovery_id, hex::encode(&mail.signature));
    let ecrecover = json!([{ "to": format!("0x{:040x}", 1), "data": data }, "latest"]);
    assert_eq!(anvil.rpc("eth_call", ecrecover).await, format!("0x{}", of(hot)));
    (4, 6_000_000)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chain_accepts_transactions_signed_through_stock_clients() {
    // On the first run, install the dependencies while the cluster starts.
    let prepare: [fn() -> std::path::PathBuf; 3] = [stock::python, stock::sign_js, stock::web3py];
    let installing = prepare.map(std::thread::spawn);
    let anvil = Anvil::start().await;
    let mut cluster = Cluster::prepare(3);
    register_test_assets(&cluster);
    let port = configure_endpoint(&cluster, 0, CHAIN, "{ key = \"hot\" }");
    let certificates = cluster.dir.path().join("payouts-1");
    std::fs::copy(cluster.dir.path().join("ca.pem"), certificates.join("ca.pem")).unwrap();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    let hot = tally_chains::evm_address(&create_hot(&client).await).unwrap();
    anvil.fund(&hot, 2_000_000_000).await;

    installing.into_iter().for_each(|thread| drop(thread.join().unwrap()));
    let endpoint = format!("https://127.0.0.1:{port}");
    // web3.py expects geth's response format, which the endpoint serves at `/geth`.
    let libraries = [(ethers(), endpoint.clone()), (web3py(), format!("{endpoint}/geth"))];
    let libraries: Vec<_> = libraries.into_iter().chain(alloy().map(|alloy| (alloy, endpoint.clone()))).collect();
    let mut nonce = 0;
    let mut total = 0;
    for (program, endpoint) in libraries {
        let paid = pay(program, &cluster, &endpoint, &anvil, 5_000_000);
        nonce += 1;
        total += 5_000_000;
        assert_eq!((&paid["status"], &paid["balance"]), (&1.into(), &total.to_string().into()), "{paid}");
        assert!(paid["from"].as_str().is_some_and(|from| from.eq_ignore_ascii_case(&hot)), "{paid}");
    }
    for (micro, mut program) in [(7_000_000, python()), (11_000_000, typescript())] {
        let output = transfer(&mut program, &cluster, nonce, VENDOR, micro);
        let printed = stock::output_text(&output);
        assert!(output.status.success() && printed.contains("permitted by rule payouts-small"), "{printed}");
        let raw = String::from_utf8(output.stdout).unwrap();
        let receipt = anvil.send(raw.trim()).await;
        assert_eq!((&receipt["status"], &receipt["to"]), (&"0x1".into(), &ERC20_ADDRESS.into()));
        assert_eq!(receipt["from"], hot.to_lowercase());
        nonce += 1;
        total += micro;
    }
    let (used, moved) = check_all_content_types(&client, &anvil, &hot, nonce).await;
    nonce += used;
    total += moved;
    assert_eq!(anvil.balance(VENDOR).await, total);
    assert_eq!(anvil.balance(&hot).await, 2_000_000_000 - total);

    // A denial reaches each of them with its reason, and nothing moves.
    for mut program in [python(), typescript()] {
        let output = transfer(&mut program, &cluster, nonce, ERC20_ADDRESS, 1);
        let printed = stock::output_text(&output);
        assert_eq!(output.status.code(), Some(3), "{printed}");
        assert!(printed.contains("POLICY_DENIED: ") && printed.contains("payouts-small"), "{printed}");
    }
    let libraries = [(ethers(), endpoint.clone()), (web3py(), format!("{endpoint}/geth"))];
    let mut refused = Value::Null;
    for (program, endpoint) in libraries.into_iter().chain(alloy().map(|alloy| (alloy, endpoint))) {
        refused = pay(program, &cluster, &endpoint, &anvil, 1_001_000_000)["refused"].take();
        assert_eq!((&refused["code"], &refused["data"]["reason"]), (&(-32003).into(), &"POLICY_DENIED".into()));
    }
    let id = hex::decode(refused["data"]["requestId"].as_str().unwrap()).unwrap();
    let known = client.request(RequestId::from_slice(&id).unwrap()).await.unwrap();
    assert!(matches!(known.state, RequestState::Refused(reason) if reason == "POLICY_DENIED"));
    assert_eq!(anvil.balance(VENDOR).await, total);
}

/// A script in which ethers recovers the signers of `[[kind, content, signature], ...]`.
const RECOVER_SCRIPT: &str = r#"
import { verifyMessage, verifyTypedData } from "ethers";
const found = JSON.parse(process.argv[1]).map(([kind, content, signature]) => {
  if (kind === "message") return verifyMessage(content, signature);
  const { domain, types: { EIP712Domain, ...types }, message } = JSON.parse(content);
  return verifyTypedData(domain, types, message, signature);
});
console.log(JSON.stringify(found));
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ethers_recovers_the_signer_of_messages_and_typed_data() {
    let installing = std::thread::spawn(stock::ethers);
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let of_shares = create(&client, "said", Scheme::EcdsaSecp256k1, Purpose::Message).await;
    let hot = create_hot(&client).await;
    let spec = in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Message);
    let of_hsm = create_hsm(&client, "sealed", &spec).await.unwrap().secp256k1_compressed().unwrap();

    let mut requested = Vec::new();
    let mut expected = Vec::new();
    let mut add = |kind: &str, content: &str, signature: &[u8], public: &[u8]| {
        requested.push(json!([kind, content, format!("0x{}", hex::encode(signature))]));
        expected.push(Value::String(tally_chains::evm_address(public).unwrap()));
    };
    // Repeat, so that each key is likely to produce both values of v.
    for turn in 0..6 {
        for (name, public) in [("said", &of_shares), ("sealed", &of_hsm)] {
            let text = format!("turn {turn}");
            let intent =
                client.sign_intent(RequestParams::sign_personal_message(key(name), text.clone().into())).unwrap();
            let signed = client.sign(&intent).await.unwrap();
            let whole = signed.ethereum_signature().unwrap();
            add("message", &text, &whole, public);
            // The raw gRPC response and the request lookup also carry the Ethereum signature.
            let response = raw::sign(raw::as_client(&cluster, 0).await, raw::envelope_of(&intent)).await.unwrap();
            assert_eq!(response.ethereum_signature, whole);
            let RequestState::Completed(Some(known)) = client.request(intent.request_id()).await.unwrap().state else {
                panic!("it is signed")
            };
            assert_eq!(known.ethereum_signature(), Some(whole));
        }
    }
    let mail =
        sign(&client, RequestParams::sign_typed_data(key("hot"), "eip155:1", MAIL.as_bytes().to_vec())).await.unwrap();
    add("typed data", MAIL, &mail.ethereum_signature().unwrap(), &hot);

    let mut node = Command::new("node");
    node.current_dir(installing.join().unwrap()).args(["--input-type=module", "-e", RECOVER_SCRIPT, "--"]);
    let output = node.arg(Value::Array(requested).to_string()).output().unwrap();
    let found: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|e| panic!("{e}: {}", stock::output_text(&output)));
    assert_eq!(found, Value::Array(expected));
}

//! The JSON-RPC endpoint: the exact requests that alloy, ethers and web3.py send, access control, and the errors for
//! invalid requests.

use crate::evm::{MAIL, MAIL_DIGEST};
use crate::harness::cluster::{Cluster, USDC, VENDOR};
use crate::harness::json_rpc::{Caller, call, configure_endpoint, exchange_raw, finish, post_to};
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::wait::wait_until;
use futures_util::future::join_all;
use secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use serde_json::{Value, json};
use tally_chains::{TransactionRequest, evm_address, evm_unsigned};
use tally_client::{Client, RequestState};
use tally_domain::{DerivationPath, HsmScheme, PayloadKind, Purpose, RequestId, Scheme};

const ACCOUNTS: &str = "{ key = \"later\" }, { key = \"hot\" }, { key = \"hot\", path = \"m/0/7\" }, { key = \
     \"said\" }, { key = \"house\" }";

/// The number of JSON-RPC requests that node 1 handles concurrently.
const BODIES_MAX: usize = 64;

/// The number of idle connections, which exceeds the limit on concurrent handshakes.
const IDLE: usize = 700;

/// Calls that arrive while all slots are taken. Together with the calls that hold the slots, they stay within one
/// client's connection limit.
const FLOOD: u32 = 30;

struct Endpoint {
    cluster: Cluster,
    port: u16,
    client: Client,
    /// Addresses of `hot`, its child m/0/7, `said`, and `house` in the HSM of node 1.
    addresses: [String; 4],
}

impl Endpoint {
    async fn start() -> Self {
        let mut cluster = Cluster::prepare(3);
        let port = configure_endpoint(&cluster, 0, 1, ACCOUNTS);
        (0..3).for_each(|i| cluster.launch(i, &[]));
        cluster.wait_all_serving().await;
        let client = cluster.client("payouts-1");
        let hot = create_hot(&client).await;
        let child = client.derive(&key("hot"), &DerivationPath::parse("m/0/7").unwrap()).await.unwrap().public_key;
        let reported = create(&client, "said", Scheme::EcdsaSecp256k1, Purpose::Message).await;
        let spec = in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Message);
        let house = create_hsm(&client, "house", &spec).await.unwrap().secp256k1_compressed().unwrap().to_vec();
        let addresses = [hot, child, reported, house].map(|point| evm_address(&point).unwrap());
        Self { cluster, port, client, addresses }
    }

    fn caller(&self, client: &str) -> Caller {
        Caller::new(&self.cluster, self.port, Some(&self.cluster.clients[client].tls))
    }

    /// A transfer in the form that alloy's `TransactionRequest` serializes to.
    fn transfer(&self, from: &str, micro: u64) -> Value {
        json!({
            "from": from, "to": USDC, "gas": "0xea60", "nonce": "0x0", "value": "0x0", "chainId": "0x1", "type": "0x2",
            "maxFeePerGas": "0x6fc23ac00", "maxPriorityFeePerGas": "0x3b9aca00",
            "input": format!("0xa9059cbb{:0>64}{micro:064x}", VENDOR.trim_start_matches("0x")),
        })
    }
}

/// The address that libsecp256k1 recovers from `0x` and r, s, v.
fn signer(digest: &[u8], signature: &str) -> String {
    let bytes = hex::decode(signature.strip_prefix("0x").unwrap()).unwrap();
    let id = RecoveryId::try_from(i32::from(bytes[64]) - 27).unwrap();
    let signature = RecoverableSignature::from_compact(&bytes[..64], id).unwrap();
    let point = signature.recover(secp256k1::Message::from_digest(digest.try_into().unwrap())).unwrap();
    evm_address(&point.serialize()).unwrap()
}

/// Splits an RLP list into its fields. A nested list is returned as its raw payload.
fn rlp_fields(list: &[u8]) -> Vec<Vec<u8>> {
    let mut rest = rlp_item(list).0;
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let (field, after) = rlp_item(rest);
        fields.push(field.to_vec());
        rest = after;
    }
    fields
}

/// The first item's bytes, and what comes after it.
fn rlp_item(bytes: &[u8]) -> (&[u8], &[u8]) {
    let (short, long) = if bytes[0] < 0xc0 { (0x80, 0xb7) } else { (0xc0, 0xf7) };
    match bytes[0] {
        byte if byte < 0x80 => bytes.split_at(1),
        byte if byte <= long => bytes[1..].split_at(usize::from(byte - short)),
        byte => {
            let (length, rest) = bytes[1..].split_at(usize::from(byte - long));
            rest.split_at(length.iter().fold(0, |n, byte| n << 8 | usize::from(*byte)))
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn libraries_sign_with_the_client_identity_of_the_rpc_endpoint() {
    let endpoint = Endpoint::start().await;
    let caller = endpoint.caller("payouts-1");
    let [hot, child, reported, house] = &endpoint.addresses;
    // A key that does not exist yet has no address.
    assert_eq!(caller.call("eth_accounts", json!([])).await.unwrap(), json!([hot, child, reported, house]));
    assert_eq!(caller.call("eth_chainId", json!([])).await.unwrap(), "0x1");

    // The second transaction has 100 KB, so the endpoint detaches it from its intent.
    for (account, storage_keys) in [(hot, 0), (child, 3_100)] {
        let mut tx = endpoint.transfer(account, 5_000_000);
        tx["accessList"] = json!([{ "address": USDC, "storageKeys": vec![format!("0x{:064x}", 7); storage_keys] }]);
        let raw = caller.call("eth_signTransaction", json!([tx])).await.unwrap();
        let raw = hex::decode(raw.as_str().unwrap().strip_prefix("0x").unwrap()).unwrap();
        let unsigned = evm_unsigned(&TransactionRequest::from_value(tx, None).unwrap().fields);
        let decoded =
            tally_chains::decode(PayloadKind::EvmTransaction, Scheme::EcdsaSecp256k1, "eip155:1", &unsigned).unwrap();
        let tally_chains::ToSign::Digest(digest) = decoded.jobs.first().to_sign else { panic!() };
        let fields = rlp_fields(&raw[1..]);
        let [.., parity, r, s] = fields.as_slice() else { panic!("{raw:02x?}") };
        let v = if parity.is_empty() { "1b" } else { "1c" };
        let signature = format!("0x{:0>64}{:0>64}{v}", hex::encode(r), hex::encode(s));
        assert_eq!(signer(&digest.0, &signature), *account);
    }
    // geth's form, which web3.py reads.
    let body = call(7, "eth_signTransaction", json!([endpoint.transfer(hot, 1_000_000)]));
    let signed = caller.post("/geth", &body).await["result"].take();
    assert!(signed["raw"].as_str().unwrap().starts_with("0x02f8"), "{signed}");
    assert_eq!(
        (&signed["tx"]["from"], &signed["tx"]["nonce"], &signed["tx"]["type"]),
        (&json!(hot), &json!("0x0"), &json!("0x2"))
    );
    let r = signed["tx"]["r"].as_str().unwrap().trim_start_matches("0x");
    assert!(signed["raw"].as_str().unwrap().contains(r), "{signed}");

    let digest = hex::decode(MAIL_DIGEST).unwrap();
    // web3.py uses the shorter method name, and sends the typed data as a string.
    let mails = [("eth_signTypedData", json!(MAIL)), ("eth_signTypedData_v4", serde_json::from_str(MAIL).unwrap())];
    for (method, mail) in mails {
        let signature = caller.call(method, json!([hot.to_lowercase(), mail])).await.unwrap();
        assert_eq!(signer(&digest, signature.as_str().unwrap()), *hot);
    }
    for account in [reported, house] {
        assert_signed_hello(account, &caller.call("personal_sign", json!(["0x68656c6c6f", account])).await.unwrap());
    }
    assert_signed_hello(reported, &caller.call("eth_sign", json!([reported, "0x68656c6c6f"])).await.unwrap());
    check_refusals(&endpoint, &caller).await;
    check_other_clients_rejected(&endpoint).await;
    http(&endpoint, &caller).await;
    json_rpc(&endpoint, &caller).await;
    idle_connections_and_strangers_take_no_slot(&endpoint, &caller).await;
    flood(&endpoint, &caller).await;
}

/// The policy applies to the endpoint as to any other client, and denials carry their reason.
async fn check_refusals(endpoint: &Endpoint, caller: &Caller) {
    let [hot, ..] = &endpoint.addresses;
    let denied = endpoint.transfer(hot, 1_001_000_000);
    let error = caller.call("eth_signTransaction", json!([denied])).await.unwrap_err();
    let data = &error["data"];
    assert_eq!((error["code"].as_i64(), &data["code"]), (Some(-32003), &json!("PERMISSION_DENIED")));
    assert_eq!((&data["domain"], &data["reason"]), (&json!("tally"), &json!("POLICY_DENIED")));
    assert!(data["metadata"].to_string().contains("payouts-small"), "{data}");
    let id = hex::decode(data["requestId"].as_str().unwrap()).unwrap();
    let request = endpoint.client.request(RequestId::from_slice(&id).unwrap()).await.unwrap();
    assert_eq!((request.client.as_str(), request.key.as_str()), ("payouts-1", "hot"));
    assert!(matches!(request.state, RequestState::Refused(reason) if reason == "POLICY_DENIED"));

    let purpose = caller.call("personal_sign", json!(["0x68", hot])).await.unwrap_err();
    assert_eq!(purpose["data"]["reason"], "KEY_PURPOSE");
    // An unlisted child key is not an account, although the client could use it over gRPC.
    let path = DerivationPath::parse("m/0/8").unwrap();
    let unlisted = endpoint.client.derive(&key("hot"), &path).await.unwrap().public_key;
    let tx = endpoint.transfer(&evm_address(&unlisted).unwrap(), 1);
    let mut elsewhere = endpoint.transfer(hot, 1);
    elsewhere["chainId"] = json!("0x89");
    for (tx, part) in [(tx, "no key for address"), (elsewhere, "eip155:137")] {
        let error = caller.call("eth_signTransaction", json!([tx])).await.unwrap_err();
        assert_eq!((error["code"].as_i64(), &error["data"]["reason"]), (Some(-32602), &json!("MALFORMED")));
        assert!(error["message"].as_str().unwrap().contains(part), "{error}");
    }
}

/// Only the configured client's own certificates are accepted.
async fn check_other_clients_rejected(endpoint: &Endpoint) {
    let nobody = Caller::new(&endpoint.cluster, endpoint.port, None);
    assert!(nobody.http("POST / HTTP/1.1\r\ncontent-type: application/json", b"{}").await.is_err());
    let node = Caller::new(&endpoint.cluster, endpoint.port, Some(&endpoint.cluster.nodes[1].tls));
    for (stranger, reason) in [(endpoint.caller("payouts-2"), "ACL"), (node, "UNKNOWN_CLIENT")] {
        let response = stranger.post("/", &call(7, "eth_accounts", json!([]))).await;
        assert_eq!(
            (&response["id"], &response["error"]["data"]["reason"]),
            (&Value::Null, &json!(reason)),
            "{response}"
        );
    }
}

async fn http(endpoint: &Endpoint, caller: &Caller) {
    let json = "content-type: application/json";
    let too_large = vec![b' '; 300 * 1024];
    for (head, body, status) in [
        (format!("GET / HTTP/1.1\r\n{json}"), &b""[..], 405),
        (format!("POST /v1 HTTP/1.1\r\n{json}"), b"{}", 404),
        ("POST / HTTP/1.1\r\ncontent-type: text/plain".into(), b"{}", 415),
        (format!("POST / HTTP/1.1\r\n{json}"), &too_large, 413),
        (format!("POST / HTTP/1.1\r\n{json}{}", "\r\nx: y".repeat(80)), b"{}", 431),
    ] {
        assert_eq!(caller.http(&head, body).await.unwrap().0, status, "{head}");
    }
    assert!(endpoint.client.healthy().await.unwrap());
}

/// Checks the JSON-RPC 2.0 rules for batches, notifications, IDs and methods, and the resulting metrics.
async fn json_rpc(endpoint: &Endpoint, caller: &Caller) {
    let [hot, ..] = &endpoint.addresses;
    let notification =
        json!({ "jsonrpc": "2.0", "method": "eth_signTransaction", "params": [endpoint.transfer(hot, 1)] });
    let signed = || telemetry::metric_value(&endpoint.cluster, 0, "tally_signatures_total{part=\"led\"}");
    let before = signed();
    let several = json!([call(1, "eth_chainId", json!([])), notification, call(2, "eth_sendTransaction", json!([])), 5, { "id": 7 }]);
    let responses = caller.post("/", &several).await;
    let reported: Vec<_> =
        responses.as_array().unwrap().iter().map(|a| json!([a["id"], a["result"], a["error"]["code"]])).collect();
    assert_eq!(
        json!(reported),
        json!([[1, "0x1", null], [2, null, -32601], [null, null, -32600], [7, null, -32600]]),
        "{responses}"
    );
    // A notification gets no response, and nothing is signed for it.
    for body in [notification.clone(), json!([notification, notification])] {
        let response = caller.http(&post_to("/"), body.to_string().as_bytes()).await.unwrap();
        assert_eq!(response, (204, String::new()));
    }
    assert_eq!(signed(), before);
    let long = "i".repeat(500);
    for (body, id, number) in [
        ("{\"jsonrpc\":", json!(null), -32700),
        ("[]", json!(null), -32600),
        (r#"{"jsonrpc":"2.0","id":1.5,"method":"eth_chainId"}"#, json!(null), -32600),
        (&format!(r#"{{"jsonrpc":"2.0","id":"{long}","method":"eth_chainId"}}"#), json!(null), -32600),
        (r#"{"jsonrpc":"2.0","id":"a","method":"eth_chainId","params":{}}"#, json!("a"), -32602),
        (r#"{"jsonrpc":"2.0","id":"a","method":"rpc.discover"}"#, json!("a"), -32601),
    ] {
        let (status, response) = caller.http(&post_to("/"), body.as_bytes()).await.unwrap();
        let response: Value = serde_json::from_str(&response).unwrap();
        assert_eq!(
            (status, &response["id"], &response["error"]["code"]),
            (200, &id, &json!(number)),
            "{body}: {response}"
        );
    }
    let numbers = telemetry::node_metrics(&endpoint.cluster, 0);
    let counted = |method: &str, outcome: &str| {
        telemetry::value(&numbers, &format!("tally_calls_total{{method=\"{method}\",outcome=\"{outcome}\"}}"))
    };
    // The metrics count the denied transaction, the signed ones, and all invalid calls and unknown methods.
    assert_eq!(counted("eth_signTransaction", "POLICY_DENIED"), 1.0);
    assert_eq!(counted("eth_signTransaction", "ok"), 3.0);
    assert_eq!(counted("unknown", "MALFORMED"), 9.0);
    assert!(telemetry::value(&numbers, "tally_call_seconds_count{method=\"eth_signTransaction\"}") >= 4.0);
}

/// Returns the endpoint's response to `eth_chainId`.
async fn chain(caller: &Caller) -> (u16, Value) {
    let body = call(7, "eth_chainId", json!([])).to_string();
    let (status, response) = caller.http(&post_to("/"), body.as_bytes()).await.unwrap();
    (status, serde_json::from_str(&response).unwrap())
}

async fn idle_connections_and_strangers_take_no_slot(endpoint: &Endpoint, caller: &Caller) {
    let budget = crate::overload::idle_max();
    assert!(budget >= IDLE, "the limit of descriptors is too low to show anything: raise `ulimit -Hn`");
    let idle: Vec<_> = (0..IDLE).map(|_| std::net::TcpStream::connect(("127.0.0.1", endpoint.port)).unwrap()).collect();
    assert_eq!(chain(caller).await.0, 200, "beside idle connections");
    drop(idle);

    let stranger = endpoint.caller("payouts-2");
    let _unfinished = join_all((0..BODIES_MAX).map(|_| stranger.begin(9))).await;
    assert_eq!(chain(caller).await.0, 200, "a caller without access takes no slot");
}

/// While unfinished bodies hold all slots, further calls are shed with a retry delay, and gRPC is served as usual.
async fn flood(endpoint: &Endpoint, caller: &Caller) {
    let [.., house] = &endpoint.addresses;
    create_fast(&endpoint.client).await;
    let counted = || telemetry::metric_value(&endpoint.cluster, 0, "tally_calls_shed_total{caller=\"client\"}");
    let body = call(7, "personal_sign", json!(["0x68656c6c6f", house])).to_string();
    let head = post_to("/");
    let before = counted();
    // The handshakes come first: a body keeps its slot for ten seconds only.
    let flood = join_all((0..FLOOD).map(async |_| caller.connect().await.unwrap())).await;
    // No other call may be under way here. It would take a slot, and one of these would be shed in its place.
    let mut holders = join_all((0..BODIES_MAX).map(|_| caller.begin(body.len()))).await;
    assert_eq!(counted(), before, "each of the bodies has a slot");

    for response in join_all(flood.into_iter().map(|stream| exchange_raw(stream, &head, body.as_bytes()))).await {
        let (head, body) = split_response(&response.unwrap());
        assert!(head.starts_with("HTTP/1.1 429 ") && !head.contains("retry-after"), "{head}");
        let error = &body["error"];
        let data = &body["error"]["data"];
        let reported = (&body["id"], &error["code"], &data["reason"]);
        assert_eq!(reported, (&Value::Null, &json!(-32005), &json!("OVERLOADED")));
        assert_eq!((&data["code"], &data["retryAfterMs"]), (&json!("RESOURCE_EXHAUSTED"), &json!(1_000)));
    }
    assert_eq!(counted() - before, f64::from(FLOOD));
    sign(&endpoint.cluster.at(0), message_params("during a flood")).await.unwrap();

    // A call that has a slot is answered, and the next call gets its slot at once.
    let (head, response) = split_response(&finish(holders.pop().unwrap(), body.as_bytes()).await.unwrap());
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    assert_signed_hello(house, &response["result"]);
    assert_signed_hello(house, &caller.call("personal_sign", json!(["0x68656c6c6f", house])).await.unwrap());

    // Callers that hang up give their slots back, too.
    holders.push(caller.begin(body.len()).await);
    drop(holders);
    wait_until("a slot is free", async || chain(caller).await.0 == 200).await;
}

/// Splits a response into its headers and JSON body.
fn split_response(response: &str) -> (String, Value) {
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), serde_json::from_str(body).unwrap_or_else(|e| panic!("{e}: {response}")))
}

/// Checks that this address's key signed the published EIP-191 hash of "hello".
fn assert_signed_hello(address: &str, signature: &Value) {
    let digest = hex::decode("50b2c43fd39106bafbba0da34fc430e1f91e3c96ea2acee2bc34119f92b37750").unwrap();
    assert_eq!(signer(&digest, signature.as_str().unwrap_or_else(|| panic!("{signature}"))), address);
}

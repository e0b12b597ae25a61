//! Benchmarks a policy decision with 100 rules and lists of 10,000 entries. Measures rule evaluation alone, and a
//! node's full path with signature verification, decoding and limit charges. The target is a median of 300
//! microseconds. Also compares a deny-list of 100,000 addresses with one of 10, and measures batches of up to 500
//! payments, whose target is 50 milliseconds.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a bench fails loudly")]

use alloy_dyn_abi::{DynSolValue, JsonAbiExt as _};
use alloy_primitives::{U256, hex};
use criterion::{Criterion, criterion_group, criterion_main};
use std::fmt::Write as _;
use std::hint::black_box;
use tally_chains::{Eip1559, eip1559_unsigned, erc20_transfer_input, parse_evm_address};
use tally_domain::approval::{Approval, Verdict};
use tally_domain::dsse::{Envelope, SigningKey, content_digest};
use tally_domain::facts::{Amount, Facts};
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::{
    Action, ApproverName, ClientId, ClusterId, ContentKind, DerivationPath, Digest, Edition, Intent, KeyName,
    PayloadKind, Purpose, RequestId, Scheme, Tenant, UnixMillis,
};
use tally_policy::{
    ApprovalTarget, Approvals, Bundle, Decision, DecisionRequest, Files, PolicyAction, approval_text, charges,
    decide_approved,
};
use tally_policy_tools::EXAMPLE;

const RULES: usize = 100;
const ENTRIES: usize = 10_000;
const NOON: UnixMillis = UnixMillis(12 * 3_600_000);
const USDC: &str = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";
const DISPERSE: &str = "0xd152f549545093347a162dce210e7293f1452150";
const MULTISEND: &str = "0x9641d764fc13c8b624c04430c7356c1c7c8102e2";
const SAFE: &str = "0x5afe5afe5afe5afe5afe5afe5afe5afe5afe5afe";
const CHAIN: &str = "eip155:1";

fn address(i: usize) -> String {
    format!("0x{i:040x}")
}

/// Builds a policy in which every rule must be evaluated. All rules match the request's client, action and key, and no
/// two permits have the same conditions. Every tenth rule requires approvals. Of the other permits, only the last
/// allows more than a few units.
fn policy() -> String {
    let mut policy = String::new();
    for i in 1..=RULES {
        let (annotation, effect, bound) = match i {
            _ if i % 4 == 0 => ("", "forbid", format!("999999.{i:03}")),
            _ if i == RULES - 1 => ("", "permit", "1000".into()),
            _ if i % 10 == 1 => ("@approvals(\"2 of treasury, 1 of risk\") ", "permit", format!("5000.{i:03}")),
            _ => ("", "permit", format!("0.{i:03}")),
        };
        let (list, compared) =
            if effect == "forbid" { ("blocked", "greaterThan") } else { ("vendors", "lessThanOrEqual") };
        writeln!(
            policy,
            "@id(\"rule-{i}\") {annotation}{effect} (principal in Group::\"payouts\", action == Action::\"sign\", resource == Key::\"hot\")\n\
             when {{ context.tx.asset == \"USDC\" && context.tx.to in List::\"{list}\"\n\
             && context.tx.amount.{compared}(decimal(\"{bound}\"))\n\
             && context.tx.fee.lessThanOrEqual(decimal(\"0.05\")) && context.now.hour >= 6 }};"
        )
        .unwrap();
    }
    policy
}

fn files(blocked: usize) -> Files {
    let mut files: Files =
        EXAMPLE.into_iter().map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec())).collect();
    let list = |entries: std::ops::Range<usize>| entries.map(|i| address(i) + "\n").collect::<String>().into_bytes();
    files.insert("policy.cedar".into(), policy().into_bytes());
    files.insert("lists/vendors.txt".into(), list(0..ENTRIES));
    files.insert("bundle.toml".into(), "version = 1\nedition = 3\n".into());
    files.insert("lists/blocked.txt".into(), list(ENTRIES..ENTRIES + blocked));
    files.retain(|path, _| !path.starts_with("tests/"));
    files
}

/// A client's request as received, with its approvals.
struct Incoming {
    envelope: Envelope,
    approvals: Vec<Envelope>,
}

fn client() -> SigningKey {
    SigningKey::ed25519(&[9; 32])
}

fn transaction(contract: &str, input: Vec<u8>) -> Vec<u8> {
    eip1559_unsigned(&Eip1559 {
        chain_id: 1,
        nonce: 7,
        max_priority_fee_per_gas: 1,
        max_fee_per_gas: 10u128.pow(10),
        gas_limit: 100_000,
        to: Some(parse_evm_address(contract).unwrap()),
        value: Amount::from(0),
        input,
    })
}

fn incoming(units: u128) -> Incoming {
    let amount = Amount::from(units * 1_000_000);
    let to = parse_evm_address(&address(ENTRIES / 2)).unwrap();
    let intent = Intent {
        request_id: RequestId([7; 16]),
        tenant: Tenant::parse("acme").unwrap(),
        client: ClientId::parse("payout-service").unwrap(),
        action: Action::Sign,
        key: KeyName::parse("hot").unwrap(),
        path: DerivationPath::new(vec![]).unwrap(),
        kind: ContentKind::EvmTransaction,
        chain: CHAIN.into(),
        content: transaction(USDC, erc20_transfer_input(to, amount)),
        purpose: Purpose::Transaction,
        not_before: UnixMillis(0),
        expires_at: NOON.plus(60_000),
        min_bundle_version: 0,
        detached: None,
        statements: Vec::new(),
        note: String::new(),
        cluster: ClusterId::parse("example").unwrap(),
    };
    Incoming { envelope: client().seal(PAYLOAD_TYPE, intent.to_bytes()), approvals: vec![] }
}

/// A signed request after verification and decoding.
struct DecodedRequest {
    intent: Intent,
    digest: Digest,
    facts: Facts,
}

impl DecodedRequest {
    fn new(incoming: &Incoming) -> Self {
        Intent::claimed_client(&incoming.envelope).unwrap();
        let intent = Intent::open(&incoming.envelope, &client().verifying_key()).unwrap();
        let decoded = tally_chains::decode(
            intent.payload_kind().unwrap(),
            Scheme::EcdsaSecp256k1,
            &intent.chain,
            &intent.content,
        );
        Self { digest: content_digest(&incoming.envelope), facts: decoded.unwrap().facts, intent }
    }

    fn request(&self) -> DecisionRequest<'_> {
        let Intent { client, key, .. } = &self.intent;
        DecisionRequest {
            client,
            key,
            action: PolicyAction::Sign(&self.facts),
            attestations: tally_policy::Attestations::None,
            ask_approval: false,
        }
    }

    fn subject(&self, bundle: &Bundle) -> ApprovalTarget<'_> {
        let Intent { tenant, request_id, client, .. } = &self.intent;
        let summary_digest = approval_text(bundle, &self.request()).digest;
        ApprovalTarget {
            tenant,
            request_id: *request_id,
            client,
            intent_digest: self.digest,
            summary_digest,
            window: None,
        }
    }

    fn approved(&self, bundle: &Bundle, approver: &str, seed: u8) -> Envelope {
        let subject = self.subject(bundle);
        let approval = Approval {
            cluster: self.intent.cluster.clone(),
            tenant: subject.tenant.clone(),
            request_id: subject.request_id,
            intent_digest: subject.intent_digest,
            summary_digest: subject.summary_digest,
            bundle: bundle.digest(),
            verdict: Verdict::Approve,
            approver: ApproverName::parse(approver).unwrap(),
            expires_at: NOON.plus(3_600_000),
        };
        approval.sign(&SigningKey::ed25519(&[seed; 32]))
    }
}

/// The full decision path, starting from the raw request.
fn full_decision(bundle: &Bundle, incoming: &Incoming) -> Decision {
    let verified = DecodedRequest::new(incoming);
    let approvals = match incoming.approvals.as_slice() {
        [] => Approvals::none(),
        envelopes => Approvals::collect(bundle, &verified.subject(bundle), envelopes, NOON),
    };
    let decision = decide_approved(bundle, &verified.request(), &approvals, NOON);
    if matches!(decision, Decision::Permit { .. }) {
        black_box(charges(bundle, &verified.request())).unwrap();
    }
    decision
}

fn decision(c: &mut Criterion) {
    let bundle = Bundle::load(&files(ENTRIES)).unwrap();
    let permitted = incoming(900);
    let pending = incoming(2_000);
    let denied = incoming(10_000);
    let mut approved = incoming(2_000);
    let verified = DecodedRequest::new(&approved);
    approved.approvals =
        [("bob", 12), ("carol", 14), ("dave", 15)].map(|(name, seed)| verified.approved(&bundle, name, seed)).into();
    assert_eq!(full_decision(&bundle, &permitted), Decision::Permit { rule: "rule-99".into() });
    assert_eq!(full_decision(&bundle, &approved), Decision::Permit { rule: "rule-1".into() });
    assert!(matches!(full_decision(&bundle, &pending), Decision::NeedsApproval(needs) if needs[0].paths.len() == 10));
    assert!(
        matches!(full_decision(&bundle, &denied), Decision::Deny(d) if d.near_misses.len() == 16 && d.errors.is_empty())
    );
    for (name, incoming) in [("permit", &permitted), ("wait for approvals", &pending), ("deny", &denied)] {
        let verified = DecodedRequest::new(incoming);
        let decide = || decide_approved(&bundle, black_box(&verified.request()), &Approvals::none(), NOON);
        c.bench_function(&format!("rules alone, {name}"), |b| b.iter(decide));
        c.bench_function(&format!("whole, {name}"), |b| b.iter(|| full_decision(&bundle, black_box(incoming))));
    }
    c.bench_function("whole, permit with three approvals", |b| b.iter(|| full_decision(&bundle, black_box(&approved))));
    let verified = DecodedRequest::new(&permitted);
    c.bench_function("charges of two limits", |b| b.iter(|| charges(&bundle, black_box(&verified.request()))));
}

/// A decision must take as long with a large deny-list as with a short one. Only loading may take longer.
fn deny_list(c: &mut Criterion) {
    let verified = DecodedRequest::new(&incoming(900));
    let mut group = c.benchmark_group("deny-list");
    for addresses in [10, 100_000] {
        let files = files(addresses);
        let load = || Bundle::load(&files).inspect(Bundle::prepare_for_decisions).unwrap();
        let bundle = load();
        let decide = || decide_approved(&bundle, black_box(&verified.request()), &Approvals::none(), NOON);
        assert_eq!(decide(), Decision::Permit { rule: "rule-99".into() });
        group.sample_size(100).bench_function(format!("permit, {addresses} addresses"), |b| b.iter(decide));
        group.sample_size(10).bench_function(format!("load, {addresses} addresses"), |b| b.iter(load));
    }
    group.finish();
}

/// Payments to distinct vendors, of distinct amounts between 1 and 1,000 USDC.
fn payments(count: usize) -> impl Iterator<Item = ([u8; 20], u128)> {
    (1..=count).map(|i| (parse_evm_address(&address(i * 19)).unwrap(), 1_000_000 + i as u128 * 1_990_001))
}

fn encode(signature: &str, arguments: &[DynSolValue]) -> Vec<u8> {
    alloy_json_abi::Function::parse(signature).unwrap().abi_encode_input(arguments).unwrap()
}

fn disperse(count: usize) -> Vec<u8> {
    let address = |bytes: [u8; 20]| DynSolValue::Address(bytes.into());
    let (payees, amounts) =
        payments(count).map(|(to, units)| (address(to), DynSolValue::from(U256::from(units)))).unzip();
    let arguments =
        [address(parse_evm_address(USDC).unwrap()), DynSolValue::Array(payees), DynSolValue::Array(amounts)];
    transaction(DISPERSE, encode("disperseToken(address,address[],uint256[])", &arguments))
}

fn safe_multi_send(count: usize) -> Vec<u8> {
    let call = |(to, units): ([u8; 20], u128)| {
        let input = erc20_transfer_input(to, units.into());
        let length = U256::from(input.len()).to_be_bytes::<32>();
        [&[0][..], &parse_evm_address(USDC).unwrap(), &[0; 32], &length, &input].concat()
    };
    let data = encode("multiSend(bytes)", &[DynSolValue::Bytes(payments(count).flat_map(call).collect())]);
    let members = |list: &str| {
        let pairs = list.split(',').filter_map(|member| member.split_once(' '));
        pairs.map(|(kind, name)| serde_json::json!({ "name": name, "type": kind })).collect::<Vec<_>>()
    };
    let safe_tx = "address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,\
                   uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce";
    let typed = serde_json::json!({
        "types": { "EIP712Domain": members("uint256 chainId,address verifyingContract"), "SafeTx": members(safe_tx) },
        "primaryType": "SafeTx",
        "domain": { "chainId": 1, "verifyingContract": SAFE },
        "message": {
            "to": MULTISEND, "value": 0, "data": hex::encode_prefixed(data), "operation": 1, "safeTxGas": 0,
            "baseGas": 0, "gasPrice": 0, "gasToken": address(0), "refundReceiver": address(0), "nonce": 7,
        },
    });
    typed.to_string().into_bytes()
}

/// Decodes, decides and charges a batch. One ordinary payment is the baseline.
fn batches(c: &mut Criterion) {
    let mut files = files(ENTRIES);
    let entry = |(kind, address)| format!("[[batch]]\nkind = '{kind}'\nchain = '{CHAIN}'\naddress = '{address}'\n");
    let entries = [("disperse", DISPERSE), ("safe", SAFE), ("multisend", MULTISEND)].map(entry);
    files.insert("contracts.toml".into(), entries.concat().into_bytes());
    let bundle = Bundle::load(&files).unwrap();
    let client = ClientId::parse("payout-service").unwrap();
    let key = KeyName::parse("hot").unwrap();
    let run = |kind, content: &[u8]| {
        let facts =
            tally_chains::decode_as(Edition::Three, kind, Scheme::EcdsaSecp256k1, CHAIN, content).unwrap().facts;
        let action = PolicyAction::Sign(&facts);
        let attestations = tally_policy::Attestations::None;
        let request = DecisionRequest { client: &client, key: &key, action, attestations, ask_approval: false };
        (decide_approved(&bundle, &request, &Approvals::none(), NOON), charges(&bundle, &request).unwrap().len())
    };
    let single = payments(1).map(|(to, units)| transaction(USDC, erc20_transfer_input(to, units.into())));
    let single = single.map(|content| ("one payment", 1, PayloadKind::EvmTransaction, content));
    let counts = [100, 250, 500];
    let dispersed = counts.map(|count| ("Disperse", count, PayloadKind::EvmTransaction, disperse(count)));
    let from_safe = counts.map(|count| ("Safe", count, PayloadKind::TypedData, safe_multi_send(count)));
    let mut group = c.benchmark_group("batch");
    for (name, count, kind, content) in single.chain(dispersed).chain(from_safe) {
        // One limit has a bucket for each payee, and the other has one for the key.
        assert_eq!(run(kind, &content), (Decision::Permit { rule: "rule-99".into() }, count + 1));
        group.sample_size(30).bench_function(format!("{name}, {count}"), |b| b.iter(|| run(kind, black_box(&content))));
    }
    group.finish();
}

criterion_group!(benches, decision, deny_list, batches);
criterion_main!(benches);

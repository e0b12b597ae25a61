//! Benchmarks a policy decision with 100 rules and lists of 10,000 entries. Measures rule evaluation alone, and a
//! node's full path with signature verification, decoding and limit charges. The target is a median of 300
//! microseconds. Also compares a deny-list of 100,000 addresses with one of 10.
#![allow(missing_docs, clippy::unwrap_used, clippy::indexing_slicing, reason = "a bench fails loudly")]

use criterion::{Criterion, criterion_group, criterion_main};
use std::fmt::Write as _;
use std::hint::black_box;
use tally_chains::{Eip1559, eip1559_unsigned, erc20_transfer_input, parse_evm_address};
use tally_domain::approval::{Approval, Verdict};
use tally_domain::dsse::{Envelope, SigningKey, content_digest};
use tally_domain::facts::{Amount, Facts};
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::{
    Action, ApproverName, ClientId, ClusterId, ContentKind, DerivationPath, Digest, Intent, KeyName, Purpose,
    RequestId, Scheme, Tenant, UnixMillis,
};
use tally_policy::{
    ApprovalTarget, Approvals, Bundle, Decision, DecisionRequest, EXAMPLE, Files, PolicyAction, approval_text, charges,
    decide_approved,
};

const RULES: usize = 100;
const ENTRIES: usize = 10_000;
const NOON: UnixMillis = UnixMillis(12 * 3_600_000);
const USDC: &str = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";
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

fn incoming(units: u128) -> Incoming {
    let amount = Amount::from(units * 1_000_000);
    let to = parse_evm_address(&address(ENTRIES / 2)).unwrap();
    let transaction = Eip1559 {
        chain_id: 1,
        nonce: 7,
        max_priority_fee_per_gas: 1,
        max_fee_per_gas: 10u128.pow(10),
        gas_limit: 100_000,
        to: Some(parse_evm_address(USDC).unwrap()),
        value: Amount::from(0),
        input: erc20_transfer_input(to, amount),
    };
    let intent = Intent {
        request_id: RequestId([7; 16]),
        tenant: Tenant::parse("acme").unwrap(),
        client: ClientId::parse("payout-service").unwrap(),
        action: Action::Sign,
        key: KeyName::parse("hot").unwrap(),
        path: DerivationPath::new(vec![]).unwrap(),
        kind: ContentKind::EvmTransaction,
        chain: CHAIN.into(),
        content: eip1559_unsigned(&transaction),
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
    let (permitted, pending, denied) = (incoming(900), incoming(2_000), incoming(10_000));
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

criterion_group!(benches, decision, deny_list);
criterion_main!(benches);

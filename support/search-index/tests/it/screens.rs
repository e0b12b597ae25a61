//! Tests what the console's screens ask of the index: kinds, filter choices, outflow and card forwards.

use super::{DAY_MS, VENDOR, console_user, found, payout, shown, user_access};
use serde_json::{Value, json};
use tally_domain::{Digest, RequestId, UnixMillis};
use tally_events::{Kind, RequestDetails, RequestKind};
use tally_policy::{Payout, SideEffects};
use tally_search_index::{Entry, Filter, Index, IndexEvent, KeyRows, Language, LogRoot, Period, Scope};

const BASE: &str = "eip155:8453";
const HOT: [&str; 2] = ["acme", "hot"];

/// An index to which a test adds requests. Request n has the ID `[n; 16]`.
struct World {
    index: Index,
    next_entry: u64,
    now: u64,
    _folder: tempfile::TempDir,
}

impl World {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { index: Index::open(&folder.path().join("index")).unwrap(), next_entry: 0, now: 0, _folder: folder }
    }

    fn add(&mut self, n: u8, [tenant, key]: [&str; 2], kind: Kind, mut data: Value, details: RequestDetails) {
        let name = json!({ "tenant": tenant, "key": key, "request": RequestId([n; 16]).to_string() });
        data.as_object_mut().unwrap().extend(name.as_object().cloned().unwrap());
        let event =
            IndexEvent { kind, entry: self.next_entry, time: UnixMillis(self.now), data, reason: String::new() };
        self.index.insert_synthetic_events([(event, details)].into_iter()).unwrap();
        self.next_entry += 1;
    }

    fn sign(&mut self, n: u8, key: [&str; 2], details: RequestDetails) {
        self.add(n, key, Kind::Signed, json!({}), details);
    }

    fn report(&mut self, n: u8, progress: &str) {
        let data = json!({ "progress": progress, "at": format!("{:04}", self.next_entry), "by": "reconciler" });
        self.add(n, HOT, Kind::Reported, data, RequestDetails::default());
    }

    fn entry(&self, scope: &Scope, n: u8) -> Entry {
        self.index.find(scope, &"acme".parse().unwrap(), RequestId([n; 16]), 5).unwrap().unwrap()
    }

    /// Each bucket as `chain asset start confirmed unconfirmed count`.
    fn outflow(&self, scope: &Scope, boundaries: &[u64]) -> Vec<String> {
        let mut lines = Vec::new();
        for series in self.index.outflow(scope, boundaries).unwrap().series {
            lines.extend(series.buckets.iter().map(|b| {
                format!("{} {} {} {} {} {}", series.chain, series.asset, b.start, b.confirmed, b.unconfirmed, b.count)
            }));
        }
        lines
    }

    /// The confirmed and unconfirmed outflow, and the number of payments, if there is only USDC on Base.
    fn total(&self) -> String {
        self.outflow(&Scope::All, &[0, 9 * DAY_MS]).concat().replace("eip155:8453 USDC 0 ", "")
    }
}

fn of_asset(asset: &str, amount: &str) -> Payout {
    Payout { asset: Some(asset.into()), ..payout(amount, VENDOR, "Paper") }
}

fn payment(nonce: u8, amounts: &[&str]) -> RequestDetails {
    let fee = Some(of_asset("ETH", "0.002"));
    let exclusion = Some(nonce.to_string());
    RequestDetails {
        payouts: amounts.iter().map(|amount| of_asset("USDC", amount)).collect(),
        side_effects: SideEffects { fee, exclusion, ..SideEffects::default() },
        kind: RequestKind::Payment,
        operation: "sign".into(),
        chain: BASE.into(),
        ..RequestDetails::default()
    }
}

/// A batch, a consolidation, a freeze of the cluster, a message and an allowance, and a payment of another tenant.
fn mixed() -> World {
    let mut world = World::new();
    world.sign(1, HOT, payment(0, &["0.1", "0.2"]));
    let mut sweep = RequestDetails { operation: "consolidate".into(), chain: "eip155:1".into(), ..payment(1, &[]) };
    sweep.side_effects.consolidations = vec![Payout { to: "0xTreasury".into(), ..of_asset("DAI", "77") }];
    world.sign(2, ["acme", "deposits"], sweep);
    let freeze = RequestDetails { kind: RequestKind::Administration, is_for_cluster: true, ..Default::default() };
    world.add(3, ["acme", "placeholder"], Kind::Permitted, json!({}), freeze);
    world.sign(4, HOT, RequestDetails::default());
    let mut allowance = payment(2, &[]);
    allowance.side_effects.allowances =
        vec![Payout { units: tally_domain::facts::Amount::MAX, ..of_asset("USDC", "9") }];
    world.sign(5, HOT, allowance);
    let other = RequestDetails { payouts: vec![of_asset("POL", "5")], chain: "eip155:137".into(), ..payment(0, &[]) };
    world.add(6, ["globex", "wallet"], Kind::PendingApproval, json!({ "needs": [[{ "groups": { "hr": 1 } }]] }), other);
    world.sign(6, ["globex", "wallet"], RequestDetails::default());
    world
}

#[test]
fn requests_are_found_by_kind_chain_asset_and_key() {
    let world = mixed();
    for (filter, expected) in [
        (json!({ "kind": "payment" }), &[6, 5, 2, 1][..]),
        (json!({ "kind": "admin" }), &[3]),
        (json!({ "kind": "other", "key": "hot" }), &[4]),
        (json!({ "chain": "eip155:1" }), &[2]),
        (json!({ "asset": "USDC", "chain": BASE }), &[5, 1]),
        (json!({ "asset": "USD" }), &[]),
        (json!({ "text": "usdc" }), &[5, 1]),
        (json!({ "text": "DEPOSITS" }), &[2]),
        (json!({ "text": "placeholder" }), &[]),
        (json!({ "text": "0XTREASURY" }), &[2]),
        (json!({ "least": "77", "most": "77" }), &[2]),
    ] {
        assert_eq!(found(&world.index, &Scope::All, filter.clone()), expected, "{filter}");
    }
    let unknown = Filter { kind: "payments".into(), ..Filter::default() };
    assert!(world.index.search(&Scope::All, &unknown, "", 1, 0).unwrap_err().to_string().contains("`kind` must be"));
}

#[test]
fn entries_keep_payments_consolidations_and_allowances_apart() {
    let world = mixed();
    let [batch, sweep, freeze, allowance] = [1, 2, 3, 5].map(|n| json!(world.entry(&Scope::All, n)));
    assert_eq!(batch["totals"], json!([{ "flow": "out", "asset": "USDC", "amount": "0.3", "count": 2 }]));
    assert_eq!(batch["fee"], json!({ "amount": "0.002", "asset": "ETH" }));
    assert_eq!(sweep["totals"], json!([{ "flow": "internal", "asset": "DAI", "amount": "77", "count": 1 }]));
    assert_eq!((&sweep["payments"], &sweep["consolidations"][0]["amount"]), (&json!([]), &json!("77")));
    assert_eq!((&freeze["whole_cluster"], &batch["whole_cluster"]), (&json!(true), &json!(false)));
    assert_eq!((&allowance["totals"], &allowance["allowances"][0]["amount"]), (&json!([]), &json!("")));
}

#[test]
fn csv_has_the_fee_once_and_a_consolidation_in_its_own_column() {
    let world = mixed();
    let csv = |language| world.index.csv(&Scope::All, &Filter::default(), "", &shown(language)).unwrap().0;
    let english = csv(Language::English);
    let columns = |key: &str, wanted: &[usize]| -> Vec<String> {
        let rows = english.lines().filter(|row| row.contains(key)).map(|row| row.split(',').collect::<Vec<_>>());
        rows.map(|row| wanted.iter().map(|column| row[*column]).collect::<Vec<_>>().join(",")).collect()
    };
    assert!(csv::Reader::from_reader(english.as_bytes()).records().all(|row| row.unwrap().len() == 37), "{english}");
    assert_eq!(columns("Time", &[7, 15, 18, 22]), [r#""Amount","Transaction","Chain","Internal amount""#]);
    let batch = [r#"0.1,"Base","eip155:8453",0.002,"ETH""#, r#"0.2,"Base","eip155:8453",,"#];
    assert_eq!(columns(&"01".repeat(16), &[7, 18, 19, 20, 21]), batch);
    assert_eq!(columns("deposits", &[7, 8, 17, 22]), [r#","DAI","consolidate",77"#]);
    assert!(csv(Language::Chinese).contains(r#""类别","具体操作","链","链 ID","最高手续费""#));
}

#[test]
fn choices_and_outflow_show_nothing_outside_the_scope() {
    let world = mixed();
    let choices = |scope: &Scope| json!(world.index.choices(scope).unwrap());
    let outflow = |scope: &Scope| world.outflow(scope, &[0, DAY_MS]);
    let [acme, globex] = ["acme", "globex"].map(|name| Scope::Tenant(name.parse().unwrap()));
    let of_acme = "eip155:8453 USDC 0 0 0.3 2";
    let of_globex = "eip155:137 POL 0 0 5 1";
    let expected = json!({ "keys": ["deposits", "hot"], "chains": ["eip155:1", BASE], "assets": ["DAI", "USDC"] });
    assert_eq!(choices(&acme), expected);
    assert_eq!(
        choices(&console_user("x", Some("hot"))),
        json!({ "keys": ["hot"], "chains": [BASE], "assets": ["USDC"] })
    );
    assert_eq!(choices(&console_user("hr", None)), choices(&globex));
    assert_eq!(found(&world.index, &acme, json!({ "text": "pol" })), [0; 0]);
    assert_eq!(outflow(&Scope::All), [of_globex, of_acme]);
    assert_eq!(outflow(&globex), [of_globex]);
    assert_eq!(outflow(&console_user("hr", Some("hot"))), [of_acme], "an approver's requests are not a view");
    assert!(outflow(&console_user("x", Some("wallet"))).is_empty(), "the key of another tenant");
    let mut access = user_access("x", Some("hot"));
    access.views.push(tally_policy::View { keys: None, ..access.views[0].clone() });
    assert_eq!(outflow(&Scope::ConsoleUser(access)), [of_acme], "overlapping views count a payment once");
}

#[test]
fn a_fee_increase_counts_once_whatever_is_reported() {
    let mut world = World::new();
    world.sign(1, HOT, payment(7, &["100"]));
    world.sign(2, HOT, payment(7, &["100"]));
    world.sign(2, HOT, RequestDetails::default());
    assert_eq!(world.total(), "0 100 1");
    assert_eq!([1, 2].map(|n| world.entry(&Scope::All, n).replaced), [true, false]);
    world.sign(3, HOT, payment(7, &["0"]));
    for (n, progress, expected) in [
        (3, "sent", "0 100 1"),
        (1, "final", "100 0 1"),
        (2, "failed", "100 0 1"),
        (1, "failed", ""),
        (2, "sent", "0 100 1"),
        (3, "final", ""),
    ] {
        world.report(n, progress);
        assert_eq!(world.total(), expected, "{n} {progress}");
    }
    world.sign(4, HOT, payment(8, &["0.000000000000000001"]));
    world.sign(5, ["acme", "cold"], payment(8, &["1000000000000"]));
    assert_eq!(world.total(), "0 1000000000000.000000000000000001 2");
    assert_eq!(world.entry(&Scope::All, 3).reported_by, "reconciler");
}

#[test]
fn outflow_follows_the_callers_days_and_outlives_retention() {
    let mut world = World::new();
    // Midnight in Nepal is at 18:15 UTC.
    let midnight = (18 * 60 + 15) * 60_000;
    for (n, time) in [(1, midnight - 1), (2, midnight)] {
        world.now = time;
        world.sign(n, HOT, payment(n, &["1.5"]));
    }
    world.now += DAY_MS;
    world.report(1, "final");
    let days = [0, midnight, midnight + DAY_MS];
    let expected = ["eip155:8453 USDC 0 1.5 0 1", "eip155:8453 USDC 65700000 0 1.5 1"];
    assert_eq!(world.outflow(&Scope::All, &days), expected);
    world.index.set_first_stored(3, UnixMillis(2 * DAY_MS)).unwrap();
    world.index.prune(3..3).unwrap();
    assert_eq!(world.index.choices(&Scope::All).unwrap(), Default::default());
    assert_eq!(world.outflow(&Scope::All, &days), expected);
    world.sign(3, HOT, payment(2, &["1.5"]));
    assert_eq!(world.total(), "1.5 1.5 2", "a fee increase for a request that retention has deleted");
    world.index.set_first_stored(9, UnixMillis(100 * DAY_MS)).unwrap();
    world.index.prune(9..9).unwrap();
    let outflow = world.index.outflow(&Scope::All, &days).unwrap();
    assert_eq!((outflow.series.len(), outflow.incomplete_before), (0, Some(100 * DAY_MS)));
    for wrong in [&[0][..], &[DAY_MS, 0], &[0, 1], &[0, 93 * DAY_MS]] {
        assert!(world.index.outflow(&Scope::All, wrong).unwrap_err().to_string().contains("`boundaries` must be"));
    }
}

#[test]
fn forwards_are_counted_by_route_and_result_within_the_scope() {
    let mut world = World::new();
    let results = [Kind::ForwardInDoubt, Kind::ForwardAnswered, Kind::ForwardAnswered, Kind::ForwardSent];
    for (n, result) in (1..).zip(results) {
        let data = json!({ "route": "charge", "amount": "9.90", "currency": "EUR" });
        world.add(n, ["acme", "cards"], Kind::ForwardSent, data, RequestDetails::default());
        let data = if result == Kind::ForwardAnswered { json!({ "status": 402 }) } else { json!({}) };
        world.add(n, ["acme", "cards"], result, data, RequestDetails::default());
    }
    world.add(5, ["globex", "vault"], Kind::ForwardSent, json!({ "route": "charge" }), RequestDetails::default());
    let routes = |world: &World| json!(world.index.forwards(&console_user("x", Some("cards"))).unwrap());
    let count = |result, status: Option<u16>, count| json!({ "result": result, "status": status, "count": count });
    let own = routes(&world);
    let counts = [count("answered", Some(402), 2), count("in_doubt", None, 1), count("no_response", None, 1)];
    assert_eq!((&own[0]["counts"], &own[1]), (&json!(counts), &Value::Null));
    assert_eq!((&own[0]["latest"][0]["id"], &own[0]["latest"][0]["amount"]), (&json!("04".repeat(16)), &json!("9.90")));
    assert_eq!(own[0]["in_doubt"], json!([own[0]["latest"][3]]));
    assert_eq!(world.index.forwards(&Scope::All).unwrap().len(), 2);
    assert_eq!(world.total(), "", "a forward is not outflow");
    world.index.prune(6..9).unwrap();
    assert_eq!(routes(&world)[0]["counts"], json!([count("no_response", None, 1)]));
}

#[test]
fn a_refusal_names_its_limit_and_shows_its_condition_only_with_the_rules() {
    let mut world = World::new();
    let denied = json!({ "reason": "POLICY_DENIED", "rule": "small", "condition": "amount <= 5" });
    world.add(1, HOT, Kind::Refused, denied, payment(0, &["6"]));
    world.add(2, HOT, Kind::Refused, json!({ "reason": "VELOCITY_LIMIT" }), payment(1, &["6"]));
    world.add(2, HOT, Kind::LimitReached, json!({ "limit": "daily" }), RequestDetails::default());
    let access = user_access("x", Some("hot"));
    let scopes = [false, true].map(|admin| Scope::ConsoleUser(tally_policy::UserAccess { admin, ..access.clone() }));
    assert_eq!(scopes.map(|scope| world.entry(&scope, 1).condition), ["", "amount <= 5"]);
    assert_eq!((world.entry(&Scope::All, 2).limit, world.total()), ("daily".into(), String::new()));
}

#[test]
fn a_report_tells_a_refresh_from_a_reshare_and_leaves_out_consolidations() {
    let mut world = mixed();
    for (n, action) in [(7, "refresh_key"), (8, "reshare_key")] {
        world.add(n, HOT, Kind::Submitted, json!({ "action": action }), RequestDetails::default());
        world.add(n, HOT, Kind::KeyReshared, json!({ "epoch": n }), RequestDetails::default());
    }
    let root = LogRoot { node: "node-1".parse().unwrap(), size: 99, root: Digest([1; 32]), checkpoint: String::new() };
    let period = Period { since: UnixMillis(0), until: UnixMillis(DAY_MS) };
    let report = world.index.report(&Scope::All, period, &root, &shown(Language::Chinese), KeyRows::All).unwrap();
    let table = |id| report.tables.iter().find(|table| table.id == id).unwrap();
    let column = |rows: &[Vec<String>], n: usize| rows.iter().map(|row| row[n].clone()).collect::<Vec<_>>();
    assert_eq!(column(&table("keys").codes, 1), ["key.refreshed", "key.reshared"]);
    assert_eq!(column(&table("keys").rows, 1), ["刷新密钥分片", "重新分配密钥分片"]);
    assert_eq!(column(&table("payments").rows, 2), ["USDC", "POL"]);
}

#[test]
fn a_report_lists_an_export_after_its_retention_and_no_forward() {
    let mut world = World::new();
    world.add(1, ["acme", "cards"], Kind::ExportStarted, json!({ "recipient": "psp" }), RequestDetails::default());
    world.add(2, ["acme", "cards"], Kind::ForwardSent, json!({ "route": "charge" }), RequestDetails::default());
    world.index.prune(2..2).unwrap();
    assert_eq!(found(&world.index, &Scope::All, json!({})), [0; 0]);
    let root = LogRoot { node: "node-1".parse().unwrap(), size: 2, root: Digest([1; 32]), checkpoint: String::new() };
    let period = Period { since: UnixMillis(0), until: UnixMillis(DAY_MS) };
    let listed = |scope| {
        let report = world.index.report(&scope, period, &root, &shown(Language::English), KeyRows::All).unwrap();
        report.tables.into_iter().find(|table| table.id == "keys").unwrap().codes
    };
    assert_eq!(listed(Scope::All), [["1970-01-01 00:00:00", "export.started", "cards", "psp", "0"]]);
    assert!(listed(Scope::Tenant("other".parse().unwrap())).is_empty());
}

const LOOKALIKE: &str = "0x70990000000000000000000000000000000079c8";

fn to(address: &str, nonce: u8, amount: &str) -> RequestDetails {
    RequestDetails { payouts: vec![payout(amount, address, "")], ..payment(nonce, &[]) }
}

fn allowance_for(address: &str, nonce: u8, amount: &str) -> RequestDetails {
    let mut details = payment(nonce, &[]);
    details.side_effects.allowances = vec![payout(amount, address, "")];
    details
}

impl World {
    /// The warnings for request `n`, which this adds if it is new.
    fn warnings(&mut self, n: u8, details: RequestDetails) -> Value {
        let files = [
            ("bundle.toml", "version = 1\nedition = 5"),
            ("policy.cedar", ""),
            ("assets.toml", include_str!("../../../../policy/examples/exchange/assets.toml")),
            ("roster.toml", include_str!("../../../../policy/examples/exchange/roster.toml")),
        ];
        let files: tally_policy::Files = files.map(|(path, text)| (path.into(), text.into())).into();
        self.add(n, HOT, Kind::Submitted, json!({}), details);
        json!(self.index.warnings(&self.entry(&Scope::All, n), &tally_policy::Bundle::load(&files).unwrap()).unwrap())
    }
}

#[test]
fn only_a_payment_that_counts_makes_its_payee_known() {
    let mut world = World::new();
    let pending = || to(VENDOR, 99, "4000");
    world.sign(1, HOT, to(VENDOR, 1, "0"));
    world.sign(2, HOT, allowance_for(VENDOR, 2, "0"));
    world.sign(3, HOT, to(VENDOR, 3, "5"));
    world.report(3, "failed");
    assert_eq!(world.warnings(99, pending())["first"], json!([VENDOR]));

    // Requests 4 and 5 are two versions of one payment.
    for (n, nonce, amount) in [(4, 4, "10"), (5, 4, "10"), (6, 6, "0.5")] {
        world.sign(n, HOT, to(VENDOR, nonce, amount));
    }
    let warnings = world.warnings(99, pending());
    assert_eq!(warnings["first_count"], 0);
    assert_eq!(warnings["paid"], json!([{ "address": VENDOR, "asset": "USDC", "count": 2, "amount": "10.5" }]));
}

#[test]
fn every_party_that_gains_is_compared_with_every_signed_address() {
    let mut world = World::new();
    world.sign(1, HOT, to(VENDOR, 1, "0"));
    world.report(1, "failed");

    let funding =
        RequestDetails { payouts: vec![Payout { is_funding: true, ..payout("5", LOOKALIKE, "") }], ..payment(2, &[]) };
    let mut through_a_safe = payment(3, &[]);
    through_a_safe.side_effects.uncounted = vec![payout("5", LOOKALIKE, "")];
    for (n, details) in (2..).zip([funding, through_a_safe, allowance_for(LOOKALIKE, 4, "5"), to(LOOKALIKE, 5, "5")]) {
        let warnings = world.warnings(n, details);
        assert_eq!(
            (&warnings["alike"], &warnings["first"]),
            (&json!([[LOOKALIKE, VENDOR]]), &json!([LOOKALIKE])),
            "{n}"
        );
    }
    assert_eq!(world.warnings(6, allowance_for(LOOKALIKE, 6, "0"))["first_count"], 0, "a revocation");

    world.sign(4, HOT, RequestDetails::default());
    let warnings = world.warnings(7, allowance_for(LOOKALIKE, 7, "9"));
    assert_eq!(
        (&warnings["first_count"], &warnings["paid"]),
        (&json!(0), &json!([])),
        "a spender that had an allowance"
    );
}

#[test]
fn csv_has_card_amounts_allowances_verdicts_and_what_it_lacks() {
    let mut world = mixed();
    let charge = json!({ "route": "charge", "amount": "40.00", "currency": "EUR" });
    world.add(7, ["acme", "cards"], Kind::ForwardSent, charge, RequestDetails::default());
    let burst =
        tally_policy::RiskVerdict { provider: "behaviour".into(), verdict: Some("burst".into()), ..Default::default() };
    world.sign(8, HOT, RequestDetails { risks: vec![burst], ..payment(8, &["1"]) });
    let mut presentation = shown(Language::English);
    presentation.coverage.witness = true;
    presentation.coverage.downtimes = vec![tally_search_index::Downtime { since: 0, until: DAY_MS }];

    let (text, _) = world.index.csv(&Scope::All, &Filter::default(), "", &presentation).unwrap();
    let rows: Vec<std::collections::BTreeMap<String, String>> =
        csv::Reader::from_reader(text.as_bytes()).deserialize().map(Result::unwrap).collect();
    let column =
        |name: &str| rows.iter().map(|row| row[name].as_str()).filter(|cell| !cell.is_empty()).collect::<Vec<_>>();
    assert_eq!((column("Card amount"), column("Allowance")), (vec!["40.00"], vec!["unlimited"]));
    assert_eq!(column("Risk verdict"), ["behaviour: burst"]);
    let [gaps] = column("May lack")[..] else { panic!("{text}") };
    assert!(gaps.contains("witness") && gaps.contains("1970-01-01 00:00:00 – 1970-01-02 00:00:00"), "{gaps}");
}

#[test]
fn a_report_names_who_asked_for_a_freeze_only_to_those_who_see_the_request() {
    let mut world = World::new();
    let details = RequestDetails { person: Some("alice".into()), ..RequestDetails::default() };
    world.add(1, HOT, Kind::Submitted, json!({ "action": "freeze", "client": "ops-1", "intent": "aa" }), details);
    world.add(1, ["", ""], Kind::Frozen, json!({ "by": "node-1", "intent": "aa" }), RequestDetails::default());
    world.index.prune(2..2).unwrap();

    let root = LogRoot { node: "node-1".parse().unwrap(), size: 2, root: Digest([1; 32]), checkpoint: String::new() };
    let period = Period { since: UnixMillis(0), until: UnixMillis(DAY_MS) };
    let detail = |tenant: &str| {
        let scope = Scope::Tenant(tenant.parse().unwrap());
        let report = world.index.report(&scope, period, &root, &shown(Language::English), KeyRows::All).unwrap();
        report.tables.iter().find(|table| table.id == "keys").unwrap().rows[0][3].clone()
    };
    assert_eq!([detail("acme"), detail("globex")], ["alice (ops-1), node-1", "node-1"]);
}

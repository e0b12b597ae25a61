//! Tests the index with synthetic events: search, visibility, advice, CSV and reports.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests fail loudly")]

#[path = "it/agreement.rs"]
mod agreement;
#[path = "it/random.rs"]
mod random;
#[path = "it/screens.rs"]
mod screens;

use serde_json::{Value, json};
use tally_domain::{Digest, RequestId, UnixMillis};
use tally_events::{Kind, RequestDetails};
use tally_policy::{Payout, UserAccess, View};
use tally_search_index::{Filter, Index, IndexEvent, KeyRows, Language, LogRoot, Period, Presentation, Scope};

const DAY_MS: u64 = 86_400_000;
const VENDOR: &str = "0x70997970c51812dc3a010c7d01b50e0d17dc79c8";
const IBAN: &str = "DE89370400440532013000";
const NOTE: &str = "=HYPERLINK(\"x\");@a, <b>Müller</b>";

struct Fixture(tempfile::TempDir, Index);

fn payout(amount: &str, to: &str, payee: &str) -> Payout {
    let asset = Some("USDC".into());
    let payee = Some(payee.into());
    Payout {
        asset,
        amount: Some(amount.into()),
        contract: None,
        item: None,
        units: 0.into(),
        to: to.into(),
        payee,
        is_funding: false,
    }
}

fn shown(language: Language) -> Presentation {
    Presentation { language, ..Presentation::default() }
}

/// Builds the test index. Request n is submitted on day n.
fn fixture() -> Fixture {
    let needs = |group: &str| json!({ "needs": [[{ "rule": "large", "groups": { group: 1 } }]] });
    let reported =
        |progress, at| (Kind::Reported, json!({ "progress": progress, "at": at, "transaction_id": "0xAbC" }));
    let signed = || (Kind::Signed, Value::Null);
    let requests = [
        ("acme", "hot", NOTE, vec![payout("0.1", VENDOR, "Paper")], vec![signed(), (Kind::Expired, Value::Null)]),
        (
            "acme",
            "hot",
            "00123",
            vec![payout("999.95", VENDOR, "Paper")],
            vec![signed(), reported("final", "2"), reported("sent", "1")],
        ),
        (
            "acme",
            "bank",
            "June",
            vec![payout("10", IBAN, "Ann"), payout("3000", "GB29NWBK60161331926819", "Ben")],
            vec![(Kind::PendingApproval, needs("hr"))],
        ),
        (
            "other",
            "cold",
            "",
            vec![payout("1000", VENDOR, "")],
            vec![(Kind::PendingApproval, needs("hr-2")), (Kind::Approved, json!({ "person": "<i>" }))],
        ),
        ("acme", "hot", "", vec![], vec![(Kind::Refused, json!({ "reason": "POLICY_DENIED", "rule": "small" }))]),
        ("acme", "hot", "", vec![payout("0.95", VENDOR, "Paper")], vec![signed()]),
    ];
    let mut all = Vec::new();
    for (n, (tenant, key, note, payouts, events)) in (1_u8..).zip(requests) {
        for (kind, more) in [(Kind::Submitted, Value::Null)].into_iter().chain(events) {
            let mut data =
                json!({ "tenant": tenant, "key": key, "request": RequestId([n; 16]).to_string(), "action": "sign" });
            data.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
            let event = IndexEvent {
                kind,
                entry: n.into(),
                time: UnixMillis(u64::from(n) * DAY_MS),
                data,
                reason: String::new(),
            };
            all.push((
                event,
                RequestDetails { note: note.into(), payouts: payouts.clone(), ..RequestDetails::default() },
            ));
        }
    }
    let data = json!({ "tenant": "other", "key": "cold" });
    all.push((
        IndexEvent { kind: Kind::KeyCreated, entry: 7, time: UnixMillis(DAY_MS), data, reason: String::new() },
        RequestDetails::default(),
    ));
    let folder = tempfile::tempdir().unwrap();
    let mut index = Index::open(&folder.path().join("index")).unwrap();
    index.insert_synthetic_events(all.into_iter()).unwrap();
    Fixture(folder, index)
}

fn found(index: &Index, scope: &Scope, filter: Value) -> Vec<u8> {
    let entries = index.search(scope, &serde_json::from_value(filter).unwrap(), "", 10, 0).unwrap();
    entries.iter().map(|entry| RequestId::from_hex(&entry.id).unwrap().0[0]).collect()
}

fn console_user(group: &str, key: Option<&str>) -> Scope {
    Scope::ConsoleUser(user_access(group, key))
}

fn user_access(group: &str, key: Option<&str>) -> UserAccess {
    let view = |key: &str| View {
        group: group.into(),
        tenants: Some(["acme".parse().unwrap()].into()),
        keys: Some([key.parse().unwrap()].into()),
        screens: [].into(),
    };
    UserAccess { groups: [group.into()].into(), views: key.map(view).into_iter().collect(), ..UserAccess::default() }
}

#[test]
fn requests_are_found_by_amount_payee_note_date_and_state() {
    let Fixture(_folder, index) = fixture();
    for (filter, expected) in [
        (json!({}), &[6, 5, 4, 3, 2, 1][..]),
        (json!({ "least": "0999.950", "most": "999.95" }), &[2]),
        (json!({ "least": "1000" }), &[4, 3]),
        (json!({ "most": "0.95" }), &[6, 1]),
        (json!({ "least": "11", "most": "999" }), &[]),
        (json!({ "payee": "PAPER" }), &[6, 2, 1]),
        (json!({ "payee": "de89 3704 0044 0532 0130 00" }), &[3]),
        (json!({ "note": "MÜLLER" }), &[1]),
        (json!({ "note": "%" }), &[]),
        (json!({ "text": "0xabc" }), &[2]),
        (json!({ "text": "05".repeat(16) }), &[5]),
        (json!({ "text": "05050505-0505-0505-0505-050505050505" }), &[5]),
        (json!({ "since": 2 * DAY_MS, "until": 4 * DAY_MS }), &[3, 2]),
        (json!({ "state": "signed" }), &[6, 2, 1]),
        (json!({ "state": "final" }), &[2]),
        (json!({ "state": "waiting", "key": "bank" }), &[3]),
    ] {
        assert_eq!(found(&index, &Scope::All, filter.clone()), expected, "{filter}");
    }
    for wrong in
        [Filter { least: "1,000".into(), ..Filter::default() }, Filter { state: "paid".into(), ..Filter::default() }]
    {
        assert!(index.search(&Scope::All, &wrong, "", 1, 0).unwrap_err().to_string().contains("must be"));
    }
    let page = |after: &str| index.search(&Scope::All, &Filter::default(), after, 4, 0).unwrap();
    assert_eq!(page(&page("")[3].page_token()).len(), 2);
}

#[test]
fn console_user_sees_requests_sent_to_their_groups_or_covered_by_a_view() {
    let Fixture(_folder, index) = fixture();
    let sees = |scope| found(&index, &scope, json!({}));
    assert_eq!(sees(console_user("hr", None)), [3]);
    assert_eq!(sees(console_user("hr-2", Some("hot"))), [6, 5, 4, 2, 1]);
    assert_eq!(sees(console_user("h", Some("cold"))), [0; 0]);
    assert_eq!(sees(Scope::Tenant("other".parse().unwrap())), [4]);
    assert_eq!(
        index.find(&console_user("treasury", Some("hot")), &"acme".parse().unwrap(), RequestId([3; 16]), 1).unwrap(),
        None
    );
}

#[test]
fn csv_has_a_row_for_each_payment_and_text_stays_text() {
    let Fixture(_folder, index) = fixture();
    let (csv, next) = index.csv(&Scope::All, &Filter::default(), "", &shown(Language::English)).unwrap();
    assert!(csv.starts_with("\u{feff}\"Time (UTC)\",") && csv.split_terminator("\r\n").count() == 1 + 7, "{csv}");
    for part in [
        r#","'=HYPERLINK(""x"");'@a, <b>Müller</b>","#,
        r#","'00123","#,
        "\r\n1970-01-04 00:00:00,",
        r#","final",999.95,"USDC","#,
    ] {
        assert!(csv.contains(part), "{part}: {csv}");
    }
    assert_eq!(
        index.csv(&Scope::All, &Filter::default(), &next, &shown(Language::English)).unwrap(),
        Default::default()
    );
}

#[test]
fn a_report_adds_exactly_and_shows_only_its_scope() {
    let Fixture(_folder, index) = fixture();
    let root = LogRoot { node: "node-1".parse().unwrap(), size: 8, root: Digest([1; 32]), checkpoint: String::new() };
    let report = |scope, days, language| {
        index
            .report(
                &scope,
                Period { since: UnixMillis(0), until: UnixMillis(days * DAY_MS) },
                &root,
                &shown(language),
                KeyRows::All,
            )
            .unwrap()
    };
    let rows = |report: &tally_search_index::Report, id| {
        report
            .tables
            .iter()
            .find(|table| table.id == id)
            .unwrap()
            .rows
            .iter()
            .map(|row| row.join(" "))
            .collect::<Vec<_>>()
    };
    let all = report(Scope::All, 9, Language::English);
    assert_eq!(rows(&all, "summary"), ["Requests 6", "Signatures 3", "Refusals 1", "Approvals 1", "Rejections 0"]);
    assert_eq!(rows(&all, "payments"), ["acme hot USDC final 1 999.95", "acme hot USDC signed 2 1.05"]);
    assert!(rows(&all, "refusals")[0].starts_with("POLICY_DENIED small") && rows(&all, "keys").len() == 1);
    assert!(all.html().contains("&lt;i&gt;") && !all.html().contains("<i>") && all.html().contains("<svg"));
    let meanings = [("POLICY_DENIED".to_owned(), "<策略>".to_owned())].into();
    assert!(all.with_meanings(&meanings).html().contains("<td>small<td>&lt;策略&gt;<td>"));
    assert_eq!(rows(&report(Scope::All, 2, Language::English), "signatures"), ["1970-01-02 1"]);
    let own = report(console_user("hr", None), 9, Language::Chinese);
    assert_eq!(
        (rows(&own, "summary")[0].as_str(), rows(&own, "payments").len(), rows(&own, "keys").len()),
        ("请求 1", 0, 0)
    );
}

#[test]
fn reports_stay_the_same_for_every_scope_when_requests_become_daily_totals() {
    let Fixture(_folder, mut index) = fixture();
    let root = LogRoot { node: "node-1".parse().unwrap(), size: 8, root: Digest([1; 32]), checkpoint: String::new() };
    let reports = |index: &Index, since, until| {
        let period = Period { since: UnixMillis(since), until: UnixMillis(until) };
        [Scope::All, Scope::Tenant("other".parse().unwrap()), console_user("hr", None), console_user("x", Some("hot"))]
            .map(|scope| index.report(&scope, period, &root, &shown(Language::English), KeyRows::All).unwrap())
    };
    // A second payment for the total of day 1, and a late outcome that keeps request 6 in the index.
    let event = |kind, n: u8, entry| {
        let data = json!({ "tenant": "acme", "key": "hot", "request": RequestId([n; 16]).to_string() });
        let details = RequestDetails { payouts: vec![payout("0.25", VENDOR, "")], ..RequestDetails::default() };
        (IndexEvent { kind, entry, time: UnixMillis(DAY_MS + 5), data, reason: String::new() }, details)
    };
    index.insert_synthetic_events([event(Kind::Signed, 0, 0), event(Kind::Reported, 6, 7)].into_iter()).unwrap();
    let before = [reports(&index, 0, 9 * DAY_MS), reports(&index, 2 * DAY_MS, 4 * DAY_MS)];
    for (first_stored, kept) in [(3, &[6, 5, 4, 3][..]), (7, &[6]), (8, &[])] {
        assert!(!index.prune(first_stored..8).unwrap());
        assert_eq!(found(&index, &Scope::All, json!({})), kept);
        assert_eq!([reports(&index, 0, 9 * DAY_MS), reports(&index, 2 * DAY_MS, 4 * DAY_MS)], before);
    }
    assert_eq!(reports(&index, 2 * DAY_MS + 1, 3 * DAY_MS + 1), before[1], "parts of days become whole days");
    index.set_first_stored(8, UnixMillis(7 * DAY_MS)).unwrap();
    assert!(reports(&index, 0, 9 * DAY_MS)[0].tables[0].remark.ends_with("1970-01-08 00:00:00"));
    assert_eq!(reports(&index, 8 * DAY_MS, 9 * DAY_MS)[0].tables[0].remark, "");
}

#[test]
fn an_outcome_counts_although_it_is_indexed_before_its_archived_signature() {
    let Fixture(_folder, mut index) = fixture();
    let event = |kind, entry| {
        let id = RequestId([9; 16]).to_string();
        let data = json!({ "tenant": "acme", "key": "late", "request": id, "progress": "failed", "at": "1" });
        let details = RequestDetails { payouts: vec![payout("5", VENDOR, "")], ..RequestDetails::default() };
        (IndexEvent { kind, entry, time: UnixMillis(DAY_MS), data, reason: String::new() }, details)
    };
    index.set_first_stored(20, UnixMillis(DAY_MS)).unwrap();
    index.insert_synthetic_events([event(Kind::Reported, 21), event(Kind::Signed, 19)].into_iter()).unwrap();
    assert_eq!(found(&index, &Scope::All, json!({ "key": "late", "state": "unpaid" })), [9]);
}

#[test]
fn damaged_index_file_is_recreated() {
    let Fixture(folder, index) = fixture();
    drop(index);
    assert_eq!(found(&Index::open(&folder.path().join("index")).unwrap(), &Scope::All, json!({})).len(), 6);
    std::fs::write(folder.path().join("index"), [7; 8192]).unwrap();
    assert_eq!(found(&Index::open(&folder.path().join("index")).unwrap(), &Scope::All, json!({})), [0; 0]);
}

#[test]
fn a_report_says_if_its_period_begins_before_the_node_joined() {
    let Fixture(_folder, mut index) = fixture();
    let day = |n: u64| UnixMillis(n * DAY_MS);
    let mut joined_after = |kind, entry| {
        let event = IndexEvent { kind, entry, time: day(entry), data: json!({}), reason: String::new() };
        index.insert_synthetic_events([(event, RequestDetails::default())].into_iter()).unwrap();
        [false, true].map(|is_rebuilt| index.joined_at(is_rebuilt).unwrap())
    };
    assert_eq!(joined_after(Kind::NodeStarted, 0), [None, Some(day(0))]);
    assert_eq!(joined_after(Kind::NodeJoined, 7), [Some(day(7)); 2]);
    assert_eq!(joined_after(Kind::NodeAccepted, 8), [Some(day(8)); 2]);
    assert_eq!(joined_after(Kind::NodeStarted, 9), [Some(day(8)); 2]);

    let root = LogRoot { node: "node-1".parse().unwrap(), size: 10, root: Digest([1; 32]), checkpoint: String::new() };
    let remark = |since, language| {
        let mut presentation = shown(language);
        presentation.coverage.missing_until = Some(day(8).0);
        let report = index.report(&Scope::All, Period { since, until: day(10) }, &root, &presentation, KeyRows::All);
        report.unwrap().tables.remove(0).remark
    };
    assert!(remark(day(1), Language::English).ends_with("complete only from (UTC): 1970-01-09 00:00:00."));
    assert!(remark(day(1), Language::Chinese).starts_with("此机器"));
    assert_eq!(remark(day(9), Language::English), "");
}

#[test]
fn a_report_fails_instead_of_leaving_an_invalid_amount_out_of_a_total() {
    let Fixture(folder, index) = fixture();
    let file = rusqlite::Connection::open(folder.path().join("index")).unwrap();
    let damage = "UPDATE detail SET particulars = replace(particulars, '0.95', '0,95') WHERE seq = 6";
    assert_eq!(file.execute(damage, []).unwrap(), 1);
    let root = LogRoot { node: "node-1".parse().unwrap(), size: 8, root: Digest([1; 32]), checkpoint: String::new() };
    let period = Period { since: UnixMillis(0), until: UnixMillis(6 * DAY_MS + 1) };
    let report = index.report(&Scope::All, period, &root, &shown(Language::English), KeyRows::All);
    assert!(matches!(report, Err(tally_search_index::ActivityError::InvalidAmount)));
}

#[test]
fn a_new_intent_takes_the_id_only_of_a_dropped_call_whose_tombstone_can_expire() {
    for (action, is_dropped, is_taken) in [
        ("reveal", true, true),
        ("wrap", true, true),
        ("reveal", false, false),
        ("forward", true, false),
        ("export", true, false),
        ("update_card", true, false),
        ("sign", true, false),
    ] {
        let Fixture(_folder, mut index) = fixture();
        let submitted = |entry: u64, key: &str, action: &str| {
            let id = RequestId([9; 16]).to_string();
            let data = json!({ "tenant": "acme", "key": key, "request": id, "intent": key, "action": action });
            let time = UnixMillis(entry * DAY_MS);
            let event = IndexEvent { kind: Kind::Submitted, entry, time, data, reason: String::new() };
            std::iter::once((event, RequestDetails::default()))
        };
        index.insert_synthetic_events(submitted(10, "first", action)).unwrap();
        index.set_first_stored(10 + u64::from(is_dropped), UnixMillis(10 * DAY_MS)).unwrap();
        index.insert_synthetic_events(submitted(20, "second", "sign")).unwrap();
        let is_listed = ["first", "second"].map(|key| found(&index, &Scope::All, json!({ "key": key })) == [9]);
        assert_eq!(is_listed, [!is_taken, is_taken], "{action}");
    }
}

//! Compares reports and text searches of seeded random logs with a direct count of their events.

use super::{DAY_MS, VENDOR, console_user, payout, shown};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tally_domain::{Digest, RequestId, UnixMillis};
use tally_events::{Kind, RequestDetails};
use tally_search_index::{Index, IndexEvent, KeyRows, Language, LogRoot, Period, Report, Scope};

const DAYS: u64 = 5;

/// Characters that mean something in an FTS5 query, and some that take several bytes.
const ALPHABET: [char; 8] = ['a', 'B', '"', '*', ' ', '\'', 'ü', '租'];

pub struct Random(pub Digest);

impl Random {
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 = Digest::of(&self.0.0);
        u64::from_be_bytes(self.0.0[..8].try_into().unwrap()) % end
    }

    fn text(&mut self, length: u64) -> String {
        (0..length).map(|_| ALPHABET[self.below(8) as usize]).collect()
    }
}

struct Request {
    tenant: &'static str,
    key: String,
    note: String,
    amount: u64,
    has_asked_hr: bool,
    state: &'static str,
}

struct Event {
    request: usize,
    kind: Kind,
    time: u64,
}

/// An index, and the same requests and events as lists. An event's position in the list is its log entry.
struct Log {
    index: Index,
    requests: Vec<Request>,
    events: Vec<Event>,
    _folder: tempfile::TempDir,
}

fn id(request: usize) -> String {
    RequestId((request as u128).to_be_bytes()).to_string()
}

fn random_log(random: &mut Random, keys: u64, length: u64) -> Log {
    let mut requests = Vec::<Request>::new();
    let mut events = Vec::new();
    let mut all = Vec::new();
    for entry in 0..length {
        // One event in three belongs to a new request.
        let number = requests.len().min(random.below(requests.len() as u64 * 3 / 2 + 1) as usize);
        let is_new = number == requests.len();
        if is_new {
            let tenant = ["acme", "other"][random.below(2) as usize];
            let key = format!("key-{}", random.below(keys));
            let note = random.text(12);
            let amount = random.below(1_000);
            requests.push(Request { tenant, key, note, amount, has_asked_hr: false, state: "" });
        }
        let request = &mut requests[number];
        let (kind, mut data) = next_event(random, request, is_new, entry);
        let name = json!({ "tenant": request.tenant, "key": request.key, "request": id(number) });
        data.as_object_mut().unwrap().extend(name.as_object().cloned().unwrap());
        let payouts = vec![payout(&request.amount.to_string(), VENDOR, ""), payout("1", VENDOR, "")];
        let details = RequestDetails { note: request.note.clone(), payouts, ..RequestDetails::default() };
        let time = entry * DAYS * DAY_MS / length;
        all.push((IndexEvent { kind, entry, time: UnixMillis(time), data, reason: String::new() }, details));
        events.push(Event { request: number, kind, time });
    }
    let folder = tempfile::tempdir().unwrap();
    let mut index = Index::open(&folder.path().join("index")).unwrap();
    index.insert_synthetic_events(all.into_iter()).unwrap();
    Log { index, requests, events, _folder: folder }
}

fn next_event(random: &mut Random, request: &mut Request, is_new: bool, entry: u64) -> (Kind, Value) {
    match (request.state, random.below(4)) {
        _ if is_new => (Kind::Submitted, json!({})),
        ("", 0) => (Kind::Refused, json!({ "reason": "POLICY_DENIED" })),
        ("", 1) => {
            request.has_asked_hr = true;
            (Kind::PendingApproval, json!({ "needs": [[{ "groups": { "hr": 1 } }]] }))
        }
        ("", _) => {
            request.state = "signed";
            (Kind::Signed, json!({}))
        }
        (_, 0) => (Kind::Signed, json!({})),
        (_, 1) => (Kind::Approved, json!({ "person": "ann" })),
        (_, choice) => {
            request.state = if choice == 2 { "sent" } else { "final" };
            (Kind::Reported, json!({ "progress": request.state, "at": format!("{entry:09}") }))
        }
    }
}

type IsVisible = fn(&Request) -> bool;

fn scopes() -> [(Scope, IsVisible); 4] {
    [
        (Scope::All, |_| true),
        (Scope::Tenant("other".parse().unwrap()), |request| request.tenant == "other"),
        (console_user("hr", None), |request| request.has_asked_hr),
        (console_user("hr", Some("key-1")), |one| one.has_asked_hr || one.tenant == "acme" && one.key == "key-1"),
    ]
}

impl Log {
    fn report(&self, scope: &Scope, period: Period, size: u64, key_rows: KeyRows) -> Report {
        let root = LogRoot { node: "node-1".parse().unwrap(), size, root: Digest([1; 32]), checkpoint: String::new() };
        self.index.report(scope, period, &root, &shown(Language::English), key_rows).unwrap()
    }

    /// The rows of the summary and of the payments. `key` replaces each payment's key.
    fn count(&self, is_visible: IsVisible, period: Period, size: u64, key: Option<&str>) -> [Vec<String>; 2] {
        let covered = self.events.iter().enumerate().take(size as usize).filter(|(_, event)| {
            (period.since.0..period.until.0).contains(&event.time) && is_visible(&self.requests[event.request])
        });
        let kinds = [
            ("Requests", Kind::Submitted),
            ("Signatures", Kind::Signed),
            ("Refusals", Kind::Refused),
            ("Approvals", Kind::Approved),
            ("Rejections", Kind::Rejected),
        ];
        let summary = kinds
            .map(|(label, kind)| format!("{label} {}", covered.clone().filter(|(_, one)| one.kind == kind).count()));
        let mut payments = BTreeMap::<_, (u64, u64)>::new();
        let mut first_signatures = BTreeMap::new();
        for (entry, event) in self.events.iter().enumerate().filter(|(_, event)| event.kind == Kind::Signed) {
            first_signatures.entry(event.request).or_insert(entry);
        }
        for (entry, event) in covered {
            if first_signatures.get(&event.request) == Some(&entry) {
                let request = &self.requests[event.request];
                let sums = payments.entry((request.tenant, key.unwrap_or(&request.key), request.state)).or_default();
                *sums = (sums.0 + 2, sums.1 + request.amount + 1);
            }
        }
        let row = |((tenant, key, state), (count, amount))| format!("{tenant} {key} USDC {state} {count} {amount}");
        [summary.into(), payments.into_iter().map(row).collect()]
    }
}

fn figures(report: &Report) -> [Vec<String>; 2] {
    let table = |id| report.tables.iter().find(|table| table.id == id).unwrap();
    ["summary", "payments"].map(|id| table(id).codes.iter().map(|row| row.join(" ")).collect())
}

#[test]
fn a_report_counts_exactly_the_events_of_its_period_scope_and_checkpoint() {
    let mut random = Random(Digest([1; 32]));
    let log = random_log(&mut random, 3, 400);
    for _ in 0..40 {
        // A quarter of the times are midnights.
        let mut times = [(); 2].map(|()| random.below(4 * DAYS + 2) * DAY_MS / 4);
        times.sort_unstable();
        let period = Period { since: UnixMillis(times[0]), until: UnixMillis(times[1] + random.below(2)) };
        let size = random.below(600);
        for (scope, is_visible) in scopes() {
            let report = log.report(&scope, period, size, KeyRows::IfFew);
            assert_eq!(figures(&report), log.count(is_visible, period, size, None), "{scope:?} {period:?} {size}");
        }
    }
}

#[test]
fn a_screen_sums_the_payments_of_many_keys_and_a_file_lists_them() {
    let log = random_log(&mut Random(Digest([2; 32])), 400, 9_000);
    let period = Period { since: UnixMillis(DAY_MS / 2), until: UnixMillis(DAYS * DAY_MS) };
    for (scope, is_visible) in scopes() {
        let by_key = log.count(is_visible, period, 8_900, None);
        assert!(by_key[1].len() > 200, "{scope:?}: {}", by_key[1].len());
        assert_eq!(figures(&log.report(&scope, period, 8_900, KeyRows::All)), by_key, "{scope:?}");
        let screen = log.report(&scope, period, 8_900, KeyRows::IfFew);
        assert_eq!(figures(&screen), log.count(is_visible, period, 8_900, Some("*")), "{scope:?}");
        assert!(screen.html().contains("<td>all keys<td>"));
    }
}

#[test]
fn a_text_search_finds_exactly_the_notes_that_contain_the_text_before_and_after_pruning() {
    let mut random = Random(Digest([3; 32]));
    let mut log = random_log(&mut random, 3, 600);
    let mut longest_match = 0;
    for first_stored in [0, 400] {
        log.index.prune(first_stored..600).unwrap();
        let is_kept = |n: &usize| log.events.iter().skip(first_stored as usize).any(|event| event.request == *n);
        for length in (0..60).map(|n| n % 4) {
            let text = format!("ü{}租", random.text(length));
            let has_text = |n: &usize| log.requests[*n].note.to_lowercase().contains(&text.to_lowercase());
            let expected: Vec<_> = (0..log.requests.len()).rev().filter(has_text).filter(is_kept).map(id).collect();
            for filter in [json!({ "text": text }), json!({ "note": text })] {
                let found = log.index.search(&Scope::All, &serde_json::from_value(filter).unwrap(), "", 600, 0);
                assert_eq!(found.unwrap().into_iter().map(|entry| entry.id).collect::<Vec<_>>(), expected, "{text}");
            }
            longest_match = longest_match.max(if expected.is_empty() { 0 } else { length });
        }
    }
    assert!(longest_match >= 2, "no text with several trigrams was found");
    let filter = serde_json::from_value(json!({ "text": "a\0b\0NEAR(" })).unwrap();
    assert!(log.index.search(&Scope::All, &filter, "", 1, 0).unwrap().is_empty());
}

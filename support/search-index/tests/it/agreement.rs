//! Seeded random histories of three nodes that are stopped at times. The outflow, the report and the CSV file of each
//! node, and those merged from all nodes, are compared with a direct count of what was signed.

use super::random::Random;
use super::{DAY_MS, VENDOR, payout};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tally_domain::{Digest, RequestId, UnixMillis};
use tally_events::{Kind, RequestDetails, RequestKind};
use tally_policy::Payout;
use tally_search_index::{
    Filter, Index, IndexEvent, KeyRows, Language, LogRoot, Merge, Period, Presentation, PriceList, Scope, Source,
    Table, Window,
};

const NODES: usize = 3;
const QUARTER_MS: u64 = 15 * 60_000;
const STEPS: u64 = 250;

/// The most by which the nodes' times for one event differ.
const SKEW_MS: u64 = 800;

const USDC_PRICE: u64 = 2;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Flow {
    Payment,
    Funding,
    Consolidation,
    Allowance,
}

struct Request {
    flow: Flow,
    amount: u64,
    nonce: u64,
    /// When each node logged the signature.
    signed: [Option<u64>; NODES],
    /// The last outcome that each node logged.
    outcome: [&'static str; NODES],
    /// The last outcome that any node logged.
    reported: &'static str,
}

struct Node {
    index: Index,
    is_up: bool,
    entries: u64,
    _folder: tempfile::TempDir,
}

impl Node {
    fn log(&mut self, kind: Kind, time: u64, data: Value, details: RequestDetails) {
        let event = IndexEvent { kind, entry: self.entries, time: UnixMillis(time), data, reason: String::new() };
        self.index.insert_synthetic_events([(event, details)].into_iter()).unwrap();
        self.entries += 1;
    }

    fn start(&mut self, time: u64) {
        self.is_up = true;
        self.log(Kind::NodeStarted, time, json!({}), RequestDetails::default());
    }
}

fn name(number: usize) -> Value {
    json!({ "tenant": "acme", "key": "hot", "request": RequestId((number as u128 + 1).to_be_bytes()).to_string() })
}

fn details(request: &Request) -> RequestDetails {
    let moved =
        vec![Payout { is_funding: request.flow == Flow::Funding, ..payout(&request.amount.to_string(), VENDOR, "") }];
    let mut details = RequestDetails { kind: RequestKind::Payment, operation: "sign".into(), ..Default::default() };
    details.note = "a \"quoted\", \u{feff}note".into();
    details.side_effects.exclusion = Some(format!("m {}", request.nonce));
    match request.flow {
        Flow::Payment | Flow::Funding => details.payouts = moved,
        Flow::Consolidation => details.side_effects.consolidations = moved,
        Flow::Allowance => details.side_effects.allowances = moved,
    }
    details
}

struct History {
    nodes: [Node; NODES],
    requests: Vec<Request>,
}

impl History {
    fn new(random: &mut Random) -> Self {
        let nodes = [(); NODES].map(|()| {
            let folder = tempfile::tempdir().unwrap();
            let index = Index::open(&folder.path().join("index")).unwrap();
            let mut node = Node { index, is_up: true, entries: 0, _folder: folder };
            node.start(0);
            node
        });
        let mut history = Self { nodes, requests: Vec::new() };

        for step in 1..=STEPS {
            // Each event is close to a boundary, so that nodes disagree about its side.
            let time = step * QUARTER_MS - SKEW_MS / 2;
            match random.below(10) {
                0 | 1 => history.stop_or_start(random.below(NODES as u64) as usize, time),
                2..5 => history.report_outcome(random, time),
                _ => history.sign(random, time),
            }
        }
        history.nodes.iter_mut().filter(|node| !node.is_up).for_each(|node| node.start((STEPS + 1) * QUARTER_MS));
        history
    }

    fn stop_or_start(&mut self, node: usize, time: u64) {
        if !self.nodes[node].is_up {
            self.nodes[node].start(time);
        } else if self.nodes.iter().filter(|node| node.is_up).count() > 2 {
            self.nodes[node].is_up = false;
        }
    }

    /// Signs one or two requests. The second was made first, and has waited longer.
    fn sign(&mut self, random: &mut Random, time: u64) {
        let first = self.requests.len();
        let numbers = first..=first + random.below(2) as usize;
        let flows = [Flow::Payment, Flow::Payment, Flow::Payment, Flow::Funding, Flow::Consolidation, Flow::Allowance];
        self.requests.extend(numbers.clone().map(|number| Request {
            flow: flows[random.below(6) as usize],
            amount: random.below(8) * 125,
            // Many requests replace a recent one.
            nonce: number as u64 / 3 + random.below(2),
            signed: [None; NODES],
            outcome: ["signed"; NODES],
            reported: "signed",
        }));

        for (at, node) in self.nodes.iter_mut().enumerate().filter(|(_, node)| node.is_up) {
            // The requests have waited for approval since an earlier period.
            for number in numbers.clone().rev() {
                node.log(Kind::Submitted, time - QUARTER_MS / 2, name(number), details(&self.requests[number]));
            }
            let signed = time + random.below(SKEW_MS);
            for (number, signed) in numbers.clone().zip([signed, signed + 1_000]) {
                node.log(Kind::Signed, signed, name(number), RequestDetails::default());
                self.requests[number].signed[at] = Some(signed);
            }
        }
    }

    fn report_outcome(&mut self, random: &mut Random, time: u64) {
        let number = self.requests.len().saturating_sub(1 + random.below(8) as usize);
        let Some(request) = self.requests.get_mut(number) else { return };
        let progress = ["sent", "final", "failed"][random.below(3) as usize];
        for (at, node) in
            self.nodes.iter_mut().enumerate().filter(|(at, node)| node.is_up && request.signed[*at].is_some())
        {
            let mut data = name(number);
            data["progress"] = progress.into();
            data["at"] = format!("{time:015}").into();
            node.log(Kind::Reported, time, data, RequestDetails::default());
            request.outcome[at] = progress;
            request.reported = progress;
        }
    }

    /// What was signed in a period, as one node knows it or, with `None`, as all do together.
    fn expected(&self, node: Option<usize>, (since, until): (u64, u64)) -> Sums {
        let view = |request: &Request| match node {
            Some(at) => Some((request.signed[at]?, request.outcome[at])),
            None => Some((request.signed.into_iter().flatten().min()?, request.reported)),
        };
        let known: Vec<_> = self.requests.iter().filter_map(|request| Some((request, view(request)?))).collect();

        let mut sums = Sums::default();
        for (place, (request, (time, outcome))) in known.iter().enumerate() {
            let displaces = |(other_place, (other, (_, outcome))): (usize, &(&Request, (u64, &str)))| {
                let pays = other.amount > 0 && matches!(other.flow, Flow::Payment | Flow::Funding);
                other.nonce == request.nonce
                    && (*outcome == "final" || other_place > place && pays && *outcome != "failed")
            };
            let counts = *outcome == "final" || *outcome != "failed" && !known.iter().enumerate().any(displaces);
            match request.flow {
                _ if !(since..until).contains(time) => {}
                Flow::Payment if counts => sums.outflow += request.amount,
                Flow::Funding if counts => sums.funding += request.amount,
                Flow::Consolidation => sums.consolidated += request.amount,
                Flow::Allowance => sums.allowed += request.amount,
                Flow::Payment | Flow::Funding => {}
            }
        }
        sums
    }
}

#[derive(Debug, Default, PartialEq, Clone, Copy)]
struct Sums {
    outflow: u64,
    funding: u64,
    consolidated: u64,
    allowed: u64,
}

fn presentation(language: Language) -> Presentation {
    let listed = [("USDC".to_owned(), USDC_PRICE.to_string())].into();
    let prices = Some(PriceList { currency: "USD".into(), decimals: 2, date: "2027-01-31".into(), listed });
    Presentation { language, prices, ..Presentation::default() }
}

fn number(text: &str) -> u64 {
    if text.is_empty() { 0 } else { text.parse().unwrap() }
}

fn export(index: &Index, (since, until): (u64, u64), language: Language) -> Vec<String> {
    let filter = Filter { since: Some(since), until: Some(until), by_signature: true, ..Filter::default() };
    let mut parts = Vec::new();
    let mut after = String::new();
    loop {
        let (part, next) = index.csv(&Scope::All, &filter, &after, &presentation(language)).unwrap();
        parts.push(part);
        if next.is_empty() {
            return parts;
        }
        after = next;
    }
}

/// Sums a file as the manual tells a treasurer to.
fn sum_csv(text: &str) -> Sums {
    let mut sums = Sums::default();
    let mut value = 0;
    for row in csv::Reader::from_reader(text.as_bytes()).deserialize::<BTreeMap<String, String>>() {
        let row = row.unwrap();
        if row["State"] != "unpaid" && row["Replaced"].is_empty() {
            sums.outflow += number(&row["Amount"]);
            sums.funding += number(&row["Funding amount"]);
            value += number(&row["Value"]) + number(&row["Funding value"]);
        }
        sums.consolidated += number(&row["Internal amount"]);
        sums.allowed += number(&row["Allowance"]);
    }
    assert_eq!(value, (sums.outflow + sums.funding) * USDC_PRICE);
    sums
}

fn report(index: &Index, (since, until): (u64, u64), language: Language) -> Vec<Table> {
    let root =
        LogRoot { node: "node-1".parse().unwrap(), size: 9_999, root: Digest([1; 32]), checkpoint: String::new() };
    let period = Period { since: UnixMillis(since), until: UnixMillis(until) };
    index.report(&Scope::All, period, &root, &presentation(language), KeyRows::All).unwrap().tables
}

/// The outflow and the funding of a report, whose tables must agree with each other.
fn sum_report(tables: &[Table]) -> [u64; 2] {
    let rows = |id: &str| &tables.iter().find(|table| table.id == id).unwrap().codes;
    let counted = rows("payments").iter().filter(|row| !["unpaid", "replaced"].contains(&row[3].as_str()));
    let paid: u64 = counted.map(|row| number(&row[5])).sum();
    let [usdc, total] = rows("totals").as_slice() else {
        assert_eq!((paid, rows("totals").len()), (0, 0));
        return [0, 0];
    };
    let [outflow, funding] = [number(&usdc[1]), number(&usdc[2])];
    assert_eq!(paid, outflow);
    assert_eq!(total[3..5], [outflow, funding].map(|amount| format!("{}.00", amount * USDC_PRICE)));
    [outflow, funding]
}

fn sum_screen(index: &Index, (since, until): (u64, u64)) -> [u64; 2] {
    let series = index.outflow(&Scope::All, &[since, until]).unwrap().series;
    let buckets = || series.iter().flat_map(|series| &series.buckets);
    let outflow = buckets().map(|one| number(&one.confirmed) + number(&one.unconfirmed)).sum();
    [outflow, buckets().map(|one| number(&one.funding)).sum()]
}

fn merged(history: &History, (since, until): (u64, u64), language: Language) -> tally_search_index::Merged {
    let mut merge = Merge::new(language);
    let add = |merge: &mut Merge, window, times| {
        let parts = history.nodes.iter().flat_map(|node| export(&node.index, times, language));
        parts.for_each(|part| merge.add(window, &part).unwrap());
    };
    // The margins are short, so that many replacements lie outside them.
    let [start, end] = [since - QUARTER_MS / 2, until + QUARTER_MS / 2];
    for (window, times) in
        [(Window::Before, (start, since)), (Window::Within, (since, until)), (Window::After, (until, end))]
    {
        add(&mut merge, window, times);
    }
    for (window, times) in [(Window::Later, (end, 99 * DAY_MS)), (Window::Earlier, (0, start))] {
        if merge.lacks_replacement() {
            add(&mut merge, window, times);
        }
    }
    merge.finish((1..=NODES).map(|n| (format!("node-{n}"), Source::Whole)).collect())
}

#[test]
fn screen_report_and_csv_agree_with_what_was_signed_despite_downtimes() {
    let mut periods_with_losses = 0;
    let mut nodes_with_separate_downtimes = 0;
    for seed in 0..4 {
        let mut random = Random(Digest([seed; 32]));
        let history = History::new(&mut random);
        for _ in 0..4 {
            let since = 1 + random.below(STEPS);
            let period = (since * QUARTER_MS, (since + 1 + random.below(STEPS)) * QUARTER_MS);
            let all = history.expected(None, period);

            for (at, Node { index, .. }) in history.nodes.iter().enumerate() {
                let own = history.expected(Some(at), period);
                let context = format!("seed {seed}, node {at}, {period:?}");
                assert_eq!(sum_screen(index, period), [own.outflow, own.funding], "{context}");
                assert_eq!(
                    sum_report(&report(index, period, Language::English)),
                    [own.outflow, own.funding],
                    "{context}"
                );
                assert_eq!(sum_csv(&export(index, period, Language::English).concat()), own, "{context}");
                periods_with_losses += u32::from(own != all);
            }

            let csv: String = merged(&history, period, Language::English).csv().collect();
            assert_eq!(sum_csv(&csv), all, "seed {seed}, {period:?}");
            let mut tables = report(&history.nodes[0].index, period, Language::Chinese);
            merged(&history, period, Language::Chinese).update(&mut tables).unwrap();
            assert_eq!(sum_report(&tables), [all.outflow, all.funding], "seed {seed}, {period:?}");
        }

        for (at, node) in history.nodes.iter().enumerate() {
            let downtimes = node.index.downtimes().unwrap();
            for missed in history.requests.iter().filter(|request| request.signed[at].is_none()) {
                let time = missed.signed.into_iter().flatten().min().unwrap();
                assert!(downtimes.iter().any(|down| (down.since..down.until).contains(&time)), "seed {seed}: {time}");
            }
            nodes_with_separate_downtimes += u32::from(downtimes.len() > 1);
        }
    }
    assert!(nodes_with_separate_downtimes > 6, "most downtimes are one long period: {nodes_with_separate_downtimes}");
    assert!(periods_with_losses > 10, "the histories lose too little: {periods_with_losses}");
}

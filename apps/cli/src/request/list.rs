//! `tally request list`: lists the newest requests, optionally filtered. A node answers searches from an index of its
//! audit log. `behind` in a response is the number of log entries that are not indexed yet.

use super::{line, to_json};
use serde_json::{Value, json};
use tally_cli_support::clock::now;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, Printer, UsageError, field, merge};
use tally_client::{Client, ClientError, Code, Indexed, RequestDetails, RequestFilter, RequestInfo, RequestPayment};
use tally_domain::approval::APPROVAL_WINDOW_MAX_MS;
use tally_domain::time::parse_duration;
use tally_domain::{Action, UnixMillis};
use tally_search_index::{Coverage, Downtime, Language};

/// The maximum page size, which the nodes also enforce.
const PAGE_MAX: u32 = 200;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// `tally request list`
#[derive(Debug, clap::Args)]
pub struct List {
    /// The maximum number of requests to list.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// List only requests made since this time.
    ///
    /// Pass a duration before now, such as 30d, or a UTC date or time, such as 2026-12-01.
    #[arg(long, value_name = "WHEN", value_parser = since)]
    since: Option<UnixMillis>,
    /// List only requests made up to this time. A date includes that whole day.
    #[arg(long, value_name = "WHEN", value_parser = until)]
    until: Option<UnixMillis>,
    /// List only signed requests, and apply --since and --until to the time of their signature.
    #[arg(long)]
    by_signature: bool,
    /// List only requests with a payment of this amount or range, such as 2500, 100..500, 1000.. or ..0.05.
    ///
    /// Amounts are decimal numbers in the asset's main unit, such as ETH rather than wei.
    #[arg(long)]
    amount: Option<String>,
    /// List only requests with this text in a payee's name or address, ignoring case.
    #[arg(long)]
    payee: Option<String>,
    /// List only requests with this text in their note, ignoring case.
    #[arg(long)]
    note: Option<String>,
    /// List only requests in this state.
    ///
    /// `signed` and its synonym `completed` also match `sent`, `final` and `unpaid`. A client reports those three
    /// states with `tally request outcome`, where `unpaid` is called `failed`.
    #[arg(long, value_parser = ["asked", "permitted", "waiting", "refused", "failed", "rejected", "cancelled", "expired", "signed", "completed", "sent", "final", "unpaid"])]
    state: Option<String>,
    /// List only requests for the key with this name.
    #[arg(long)]
    key: Option<String>,
}

/// Reads the beginning of a period.
pub fn since(text: &str) -> Result<UnixMillis, UsageError> {
    let ago = parse_duration(text).map(|seconds| now().minus(u64::from(seconds) * 1_000));
    let invalid = || {
        UsageError(
            "expected a duration such as 30d, or a UTC date or time such as 2026-12-01 or 2026-12-01T08:00:00Z".into(),
        )
    };
    ago.or_else(|| day(text)).or_else(|| UnixMillis::parse_utc(text)).ok_or_else(invalid)
}

/// Parses the exclusive end of a period.
pub fn until(text: &str) -> Result<UnixMillis, UsageError> {
    day(text).map_or_else(|| since(text), |day| Ok(day.plus(DAY_MS)))
}

fn day(text: &str) -> Option<UnixMillis> {
    UnixMillis::parse_utc(&format!("{text}T00:00:00Z"))
}

/// Repeats a query until the node has indexed its whole audit log.
pub async fn when_indexed<T>(
    out: Printer,
    query: impl AsyncFn() -> Result<Indexed<T>, ClientError>,
) -> Result<Indexed<T>, ClientError> {
    loop {
        match query().await? {
            response if response.behind == 0 => return Ok(response),
            response => out.note(&format!("the node is indexing its audit log: {} entries remain", response.behind)),
        }
    }
}

/// What one node's answers may lack.
#[derive(Default)]
pub struct Gaps {
    pub complete_since: Option<UnixMillis>,
    pub coverage: Option<Coverage>,
}

impl Gaps {
    /// Adds what one more answer says.
    pub fn add<T>(&mut self, answer: &Indexed<T>) {
        self.complete_since = self.complete_since.max(answer.complete_since);
        self.coverage = answer.coverage.clone().map(for_warnings).or(self.coverage.take());
    }

    /// Warns about the gaps from `since` on.
    pub fn warn(&self, out: Printer, since: Option<UnixMillis>) {
        if let Some(time) = self.complete_since.filter(|_| since <= self.complete_since) {
            out.note(&format!(
                "the list is complete only from {}; older requests are archived (`tally events --since` reads them), \
                 or this machine is new or was restored (ask another node)",
                utc(time)
            ));
        }
        self.warn_about_coverage(out, since);
    }

    fn warn_about_coverage(&self, out: Printer, since: Option<UnixMillis>) {
        let Some(coverage) = self.coverage.clone() else { return };
        let coverage = coverage.within(since.map(|time| time.0), None);
        for sentence in coverage.warnings(Language::English) {
            out.note(&format!("{}: {sentence}", coverage.node).replace(char::is_control, " "));
        }
    }

    /// Adds `complete_since_ms` and `coverage` to a command's JSON output, if the node may lack requests.
    pub fn add_to(&self, mut document: Value) -> Value {
        if let Some(time) = self.complete_since {
            document = merge(document, json!({ "complete_since_ms": time.0 }));
        }
        if let Some(Coverage { node, witness, downtimes, .. }) = &self.coverage
            && (*witness || !downtimes.is_empty())
        {
            let downtimes: Vec<_> =
                downtimes.iter().map(|one| json!({ "since_ms": one.since, "until_ms": one.until })).collect();
            document =
                merge(document, json!({ "coverage": { "node": node, "witness": witness, "downtimes": downtimes } }));
        }
        document
    }
}

/// A response has `missing_until` only as part of its `complete_since`.
fn for_warnings(coverage: tally_client::Coverage) -> Coverage {
    let tally_client::Coverage { node, witness, downtimes, signers, retained_from, .. } = coverage;
    let downtimes = downtimes.iter().map(|down| Downtime { since: down.start.0, until: down.end.0 }).collect();
    Coverage { node, witness, downtimes, missing_until: None, retained_from: retained_from.map(|time| time.0), signers }
}

type RequestRows = Vec<(RequestInfo, Option<RequestDetails>)>;

struct Page {
    found: RequestRows,
    next: Option<String>,
}

impl List {
    fn filter(&self) -> RequestFilter {
        let [amount, payee, note, state, key] = [&self.amount, &self.payee, &self.note, &self.state, &self.key]
            .map(|text| text.clone().unwrap_or_default());
        let (least, most) = amount.split_once("..").unwrap_or((&amount, &amount));
        let [since_ms, until_ms] = [self.since, self.until].map(|time| time.map_or(0, |time| time.0.max(1)));
        RequestFilter {
            since_ms,
            until_ms,
            state: state.replace("completed", "signed"),
            key,
            payee,
            note,
            text: String::new(),
            least: least.into(),
            most: most.into(),
        }
    }

    pub async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        let limit = usize::try_from(self.limit).unwrap_or(usize::MAX);
        let mut requests = Vec::new();
        let mut page = None;
        let mut gaps = Gaps::default();
        while requests.len() < limit {
            let Page { found, next } = self.page(client, out, page.as_deref(), &mut gaps).await?;
            requests.extend(found);
            // Stop if the page token does not advance, to avoid looping forever.
            if next.is_none() || next == page {
                break;
            }
            page = next;
        }
        requests.truncate(limit);
        match requests.last().filter(|_| requests.len() == limit) {
            // The list ends at its oldest request, so earlier gaps do not matter.
            Some((oldest, _)) => gaps.warn_about_coverage(out, Some(oldest.received_at)),
            None => gaps.warn(out, self.since),
        }

        let text = if requests.is_empty() { "no requests".into() } else { table(&requests) };
        let listed = requests.iter().map(|(request, details)| {
            merge(to_json(request), json!({ "details": details.as_ref().map(details_json) }))
        });
        let document = json!({ "requests": listed.collect::<Vec<_>>() });
        Ok(CommandOutput::success(text, gaps.add_to(document)))
    }

    async fn page(
        &self,
        client: &Client,
        out: Printer,
        page: Option<&str>,
        gaps: &mut Gaps,
    ) -> Result<Page, ClientError> {
        let size = self.limit.min(PAGE_MAX);
        let search = async || match self.by_signature {
            true => client.search_signed(self.filter(), size, page).await,
            false => client.search_requests(self.filter(), size, page).await,
        };
        let mut read = |answer: Indexed<RequestRows>| {
            gaps.add(&answer);
            Page { found: answer.found, next: answer.next }
        };
        if self.by_signature || self.filter() != RequestFilter::default() {
            return when_indexed(out, search).await.map(read);
        }
        match search().await {
            Ok(response) => {
                if response.behind > 0 {
                    out.note("amounts and payees are missing until the node has indexed its audit log");
                }
                Ok(read(response))
            }
            // Nodes of version 0.1 do not implement search.
            Err(ClientError::Status { code: Code::Unimplemented, .. }) => {
                let response = client.requests(size, page).await?;
                let found = response.requests.into_iter().map(|request| (request, None)).collect();
                Ok(Page { found, next: response.next })
            }
            Err(error) => Err(error),
        }
    }
}

/// Looks up the decoded payments of a signing request. Returns `None` if the node has not indexed it or cannot search,
/// because the request is worth showing without them.
pub(super) async fn details_of(client: &Client, request: &RequestInfo) -> Option<RequestDetails> {
    // Only the search index has an approver's reason for a rejection.
    let is_rejected = request.said.iter().any(|said| said.verdict == "rejected");
    if request.action != Action::Sign.as_str() && request.action != FORWARD && !is_rejected {
        return None;
    }
    // The period keeps the search short. Another node may have received the request at any time while it was valid.
    let filter = RequestFilter {
        text: request.request_id.to_string(),
        since_ms: request.received_at.minus(APPROVAL_WINDOW_MAX_MS).0,
        until_ms: request.received_at.plus(APPROVAL_WINDOW_MAX_MS).0,
        ..RequestFilter::default()
    };
    let rows = client.search_requests(filter, PAGE_MAX, None).await.ok()?.found;
    rows.into_iter().find(|(found, _)| found.intent_digest == request.intent_digest)?.1
}

/// The action of a request that sends a card to a processor.
const FORWARD: &str = "forward";

/// Formats the outcome of a completed forward, which need not have charged the card. Only its home node knows it.
pub(super) fn forward_outcome_line(request: &RequestInfo, details: Option<&RequestDetails>) -> Option<String> {
    let outcome = details.filter(|details| details.state == "sent").map(|details| details.reason.as_str());
    (request.action == FORWARD && matches!(request.state, tally_client::RequestState::Completed(_)))
        .then(|| field("outcome", outcome.unwrap_or("unknown to the node that answered; repeat the intent to get it")))
}

/// The outcome that a client has reported for a signature, and the transaction if it is known.
pub(super) fn reported_outcome<'a>(
    request: &RequestInfo,
    details: &'a RequestDetails,
) -> Option<(&'a str, Option<&'a str>)> {
    let state = details.state.as_str();
    let transaction = details.transaction.as_str();
    (request.action == Action::Sign.as_str() && matches!(state, "sent" | "final" | "unpaid"))
        .then(|| (state, Some(transaction).filter(|id| !id.is_empty())))
}

/// Formats a request's payments and note for `tally request show`.
pub(super) fn payment_lines(details: &RequestDetails) -> Vec<String> {
    let mut lines: Vec<_> = details.payments.iter().map(|payment| field("payment", payment_text(payment))).collect();
    let omitted = details.payment_count.saturating_sub(details.payments.len() as u64);
    lines.extend((omitted > 0).then(|| field("payment", format!("and {omitted} more"))));
    lines.extend((!details.note.is_empty()).then(|| field("note", format!("{:?}", details.note))));
    lines
}

fn payment_text(RequestPayment { asset, amount, address, payee }: &RequestPayment) -> String {
    let name = if payee.is_empty() { String::new() } else { format!(" ({payee})") };
    format!("{amount} {asset} to {address}{name}").replace(char::is_control, " ")
}

/// Formats the requests as a table with a header.
fn table(requests: &RequestRows) -> String {
    let header = format!("{:<32}  {:<17} {:<16} {:<16} STATE", "REQUEST", "ACTION", "KEY", "CLIENT");
    let mut rows = vec![(header, format!("{:<24}  DETAILS", "RECEIVED"))];
    rows.extend(requests.iter().map(|(request, details)| (line(request), detail_text(request, details.as_ref()))));
    let width = rows.iter().map(|(left, _)| left.len()).max().unwrap_or(0);
    rows.iter().map(|(left, right)| format!("{left:<width$}  {right}")).collect::<Vec<_>>().join("\n")
}

fn detail_text(request: &RequestInfo, details: Option<&RequestDetails>) -> String {
    let mut parts = vec![utc(request.received_at)];
    if let Some(details) = details {
        parts.extend(details.payments.first().map(payment_text));
        parts.extend((details.payment_count > 1).then(|| format!("and {} more", details.payment_count - 1)));
        parts.extend(match details.state.as_str() {
            "signed" if details.payment_count > 0 => Some("not reported as sent".into()),
            "sent" if request.action == FORWARD => Some(format!("sent: {}", details.reason)),
            "sent" if request.action == "export" => None,
            state @ ("sent" | "final" | "unpaid") => Some(format!("{state}, as reported by a client")),
            "rejected" if !details.reason.is_empty() => Some(format!("because {:?}", details.reason)),
            _ => None,
        });
        parts.extend((!details.note.is_empty()).then(|| format!("{:?}", details.note)));
    }
    parts.join("  ").replace(char::is_control, " ")
}

pub(super) fn details_json(details: &RequestDetails) -> Value {
    let RequestDetails { state, rule, reason, note, transaction, payment_count, payments } = details;
    let payments = payments
        .iter()
        .map(|p| json!({ "asset": p.asset, "amount": p.amount, "address": p.address, "payee": p.payee }));
    json!({
        "state": state, "rule": rule, "reason": reason, "note": note, "transaction": transaction,
        "payment_count": payment_count, "payments": payments.collect::<Vec<_>>(),
    })
}

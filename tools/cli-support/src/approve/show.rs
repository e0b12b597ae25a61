//! Formats requests that are pending approval.
//!
//! A request `needs` one or more approval requirements to be met. Each requirement has alternative paths. A path is a
//! rule that could permit the request, with the number of approvals still missing from each group.

use super::reasons::{self, FLAGGED, is_flagged};
use crate::clock::now;
use crate::every_node::ask;
use crate::formatting::{remaining_time, utc};
use crate::output::{CommandOutput, Printer, field, merge};
use serde_json::json;
use std::collections::BTreeMap;
use tally_client::{ApprovalInfo, ApprovalReasons, Client, PathInfo, PendingDetails, PendingInfo};
use tally_domain::{Digest, RequestId, UnixMillis};
use tally_policy::summary_digest;

/// What approvers are told about an intent beside its summary.
struct Unsigned {
    facts: String,
    reasons: Option<ApprovalReasons>,
}

/// The beginning of a payment file's headline.
const PAYMENT_FILE: &str = "payment file";

/// `tally approvals`
#[derive(Debug, clap::Args)]
pub struct Approvals {
    /// Also list the requests that can no longer be approved because they were rejected, were denied or have expired.
    #[arg(long)]
    all: bool,
}

impl Approvals {
    /// Lists the requests known to any endpoint. JSON output also includes each request's summary and approvers.
    pub async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        let now = crate::clock::now();
        let Lists { views, silent } = fetch_lists(client, self.all).await?;

        let mut listed = Vec::new();
        let mut omitted = 0;
        let mut unsigned = BTreeMap::new();
        for views in views.values() {
            let Some(mut request) = most_open(views, now).cloned() else { continue };
            if !self.all && !is_pending(&request, now) {
                omitted += 1;
                continue;
            }
            // A request that has just ended is listed without these details.
            if (out.is_json() || now < request.expires_at)
                && let Some(details) = fetch_details(views, &request).await
            {
                request.summary = details.request.summary;
                request.approvers = details.request.approvers;
                unsigned.insert(
                    request.intent_digest,
                    Unsigned { facts: details.unsigned_facts, reasons: details.reasons },
                );
            }
            listed.push(request);
        }
        listed.sort_by_key(|request| (!is_pending(request, now), request.expires_at));

        let output = listing(&listed, &unsigned, omitted, now).with_members(json!({ "silent": silent }));
        if silent.is_empty() {
            return Ok(output);
        }
        Ok(output.append_if_success(&field("silent", format!("{}; more may be pending there", silent.join(", ")))))
    }
}

/// Whether the request is still pending approval, or is approved but not yet signed.
fn is_pending(p: &PendingInfo, now: UnixMillis) -> bool {
    ["waiting", "approved"].contains(&p.state.as_str()) && now < p.expires_at
}

fn listing(
    listed: &[PendingInfo],
    unsigned: &BTreeMap<Digest, Unsigned>,
    omitted: usize,
    now: UnixMillis,
) -> CommandOutput {
    let facts = |p: &PendingInfo| unsigned.get(&p.intent_digest).map_or("", |unsigned| unsigned.facts.as_str());
    let why = |p: &PendingInfo| unsigned.get(&p.intent_digest)?.reasons.as_ref();
    let row = |p: &PendingInfo| {
        let mark = if why(p).is_some_and(is_flagged) { format!("{FLAGGED}  ") } else { String::new() };
        format!("{}  {mark}{}", line(p, now), gist(&p.summary, facts(p))).trim_end().to_owned()
    };
    let mut lines: Vec<_> = listed.iter().map(row).collect();
    if lines.is_empty() {
        lines.push("no requests are pending approval".into());
    }
    if omitted > 0 {
        lines.push(format!("{omitted} rejected, denied or expired: see them with --all"));
        lines.push("a denied request can still be signed if the policy changes, unless it is rejected".into());
    }
    let beside = |p: &PendingInfo| {
        let flagged = why(p).map(is_flagged);
        let reasons = why(p).map(reasons::to_json);
        json!({ "unsigned_facts": facts(p), "flagged": flagged, "reasons": reasons })
    };
    let requests: Vec<_> = listed.iter().map(|p| merge(json!(p), beside(p))).collect();
    CommandOutput::success(lines.join("\n"), json!({ "requests": requests, "left_out": omitted }))
}

/// The requests that the nodes list.
#[derive(Default)]
struct Lists {
    /// The views of each intent, each with the node that shows it.
    views: BTreeMap<(RequestId, Digest), Vec<(Client, PendingInfo)>>,
    /// The endpoints that gave no list.
    silent: Vec<String>,
}

/// Fails if no node answers.
async fn fetch_lists(client: &Client, include_ended: bool) -> anyhow::Result<Lists> {
    let fetch =
        |node: Client| async move { if include_ended { node.pending_and_ended().await } else { node.pending().await } };
    let answers = ask(client, fetch).await;
    let any_responded = answers.iter().any(|answer| answer.result.is_ok());

    let mut lists = Lists::default();
    for answer in answers {
        match answer.result {
            Ok(views) => {
                for view in views {
                    let intent = (view.request_id, view.intent_digest);
                    lists.views.entry(intent).or_default().push((answer.node.clone(), view));
                }
            }
            Err(_) if any_responded => lists.silent.push(answer.endpoint),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(lists)
}

/// Chooses the view that is closest to a signature, so that no node can hide a request that others would sign. Among
/// those, it chooses the text that most nodes show.
fn most_open<Node>(views: &[(Node, PendingInfo)], now: UnixMillis) -> Option<&PendingInfo> {
    let all = || views.iter().map(|(_, view)| view);
    all().rev().max_by_key(|view| {
        let may_be_permitted_later = view.state == "denied" && now < view.expires_at;
        let same_text = all().filter(|other| other.summary_digest == view.summary_digest).count();
        (is_pending(view, now), may_be_permitted_later, same_text)
    })
}

/// Fetches the text of exactly this view. Another node may hold another intent under its ID. Nodes before version
/// 0.5 do not say whether a request is flagged, so their answer is the last resort.
async fn fetch_details(views: &[(Client, PendingInfo)], request: &PendingInfo) -> Option<PendingDetails> {
    let mut without_reasons = None;
    for (node, _) in views {
        match node.pending_details(request.request_id).await {
            Ok(details) if summary_digest(&details.request.summary) != request.summary_digest => {}
            Ok(details) if details.reasons.is_some() => return Some(details),
            Ok(details) => without_reasons = without_reasons.or(Some(details)),
            Err(_) if request.expires_at <= now() => break,
            Err(_) => {}
        }
    }
    without_reasons
}

/// Shortens a summary to its first payment or allowance, or else to its headline, and adds what risk providers say.
/// Only the full text is ever signed.
fn gist(summary: &str, unsigned_facts: &str) -> String {
    // Before edition 4, a payment file's lines have the client's words in them. The unsigned facts have them without.
    let body = match unsigned_facts.starts_with(PAYMENT_FILE) {
        true => unsigned_facts,
        false => summary.split_once('\n').map_or("", |(_, body)| body),
    };
    let headline = body.lines().next().unwrap_or_default();
    // Messages, memos and arguments are the client's own text, which must not pass for a decoded payment.
    let moves_value = |line: &&str| {
        line.starts_with(|c: char| c.is_ascii_digit())
            && !line.contains(" = ")
            && (line.contains(" to ") || line.contains(" may move "))
    };
    let mut payments = body.lines().filter_map(|line| line.strip_prefix("  ")).filter(moves_value);
    let is_sent = |line: &&str| line.starts_with(|c: char| c.is_ascii_digit()) && line.ends_with(" sent with the call");
    let all_lines = body.lines().chain(unsigned_facts.lines()).filter_map(|line| line.strip_prefix("  "));
    let sent = all_lines.filter(|line| !line.contains(" = ")).find(is_sent);
    let text = match (payments.next(), payments.count()) {
        (None, _) => sent.map_or(headline.to_owned(), |sent| format!("{sent}: {headline}")),
        // Only the headline of a payment file has its total and its currency.
        (Some(first), _) if headline.starts_with(PAYMENT_FILE) => format!("{headline}; the first is {first}"),
        (Some(only), 0) => only.to_owned(),
        (Some(first), more) => format!("{first}, and {more} more"),
    };
    // The client's own text is indented, so it cannot pass for an attestation.
    let verdicts = summary.lines().filter_map(|line| line.strip_prefix("source ")?.split_once(" (model "));
    verdicts.fold(text, |text, (verdict, _)| format!("{text}; {verdict}")).replace(char::is_control, " ")
}

fn line(p: &PendingInfo, now: UnixMillis) -> String {
    let missing: Vec<_> = p.needs.iter().filter_map(|paths| paths.first()).map(missing).collect();
    let why = blocking_reason(p).map(|why| format!(", {why}")).unwrap_or_default();
    let state = if p.expires_at <= now {
        if ["rejected", "cancelled"].contains(&p.state.as_str()) { p.state.clone() } else { "expired".into() }
    } else if missing.is_empty() {
        format!("{}{why}", p.state)
    } else {
        format!("needs {}", missing.join(" and "))
    };
    format!("{}  {:<16} {:<16} until {}  {state}", p.request_id, p.key.as_str(), p.client.as_str(), utc(p.expires_at))
}

fn missing(path: &PathInfo) -> String {
    let quorums: Vec<_> = path.missing.iter().map(|(group, count)| format!("{count} of {group}")).collect();
    quorums.join(", ")
}

/// Explains why the request is denied, or not yet signed despite enough approvals.
fn blocking_reason(p: &PendingInfo) -> Option<String> {
    let mut why = p.reason.clone()?;
    if p.state == "approved" {
        why.insert_str(0, "not signed yet: ");
    }
    if let Some(limit) = &p.limit {
        why.push_str(&format!(", limit {limit} has too little budget left"));
    }
    if let Some(at) = p.room_at {
        why.push_str(&format!("; available in {}", remaining_time(at.0.saturating_sub(now().0))));
    }
    Some(why)
}

/// Maximum width of client-supplied text. If the terminal wrapped it, the continuation could be mistaken for our own
/// output.
const QUOTED_COLUMNS: usize = 72;

/// Formats the summary for the approver. Long quoted lines continue after a `+`.
pub fn summary_lines(summary: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for line in summary.lines() {
        let Some(quoted) = line.strip_prefix("  > ") else {
            lines.push(format!("  | {line}"));
            continue;
        };
        let mut row = String::new();
        let mut columns = 0;
        let mut mark = '>';
        for c in quoted.chars() {
            // Characters from U+1100 (Hangul Jamo) upwards may occupy two terminal columns.
            let width = if c < '\u{1100}' { 1 } else { 2 };
            if columns + width > QUOTED_COLUMNS {
                lines.push(format!("  |   {mark} {}", std::mem::take(&mut row)));
                columns = 0;
                mark = '+';
            }
            columns += width;
            row.push(c);
        }
        lines.push(format!("  |   {mark} {row}"));
    }
    lines
}

/// Formats the facts that the summary of an older edition lacks, with another margin than the text that is signed.
pub fn unsigned_lines(facts: &str, nodes: &str) -> Vec<String> {
    let label = format!("the text of this bundle edition lacks these facts, according to {nodes}");
    let heading = (!facts.is_empty()).then(|| field("NOT SIGNED", label));
    let with_margin = |line: String| line.replacen('|', ":", 1).replace(char::is_control, " ");
    heading.into_iter().chain(summary_lines(facts).into_iter().map(with_margin)).collect()
}

/// Formats a pending request with its deadline and missing approvals.
pub fn pending_lines(p: &PendingInfo) -> Vec<String> {
    let mut lines = summary_lines(&p.summary);
    lines.push(field("until", utc(p.expires_at)));
    lines.extend(blocking_reason(p).map(|why| field(&p.state, why)));
    lines.extend(missing_lines(p));
    lines
}

/// Formats the missing approvals for each rule that could permit the request.
pub fn missing_lines(p: &PendingInfo) -> Vec<String> {
    let mut lines = Vec::new();
    for paths in &p.needs {
        let all: Vec<_> = paths.iter().map(|path| format!("{} (rule {})", missing(path), path.rule)).collect();
        lines.push(field("missing", all.join(", or ")));
    }
    lines
}

pub fn decision_lines(decisions: &[ApprovalInfo]) -> Vec<String> {
    decisions.iter().map(|s| field(&s.verdict, format!("by {} at {}", s.person, utc(s.at)))).collect()
}

#[cfg(test)]
mod tests {
    use super::super::agree::tests::{agreed_on, view_from};
    use super::*;

    fn request(state: &str, expires_at: u64) -> PendingInfo {
        agreed_on(view_from("node-1", "pay bob"), |p| {
            p.state = state.into();
            p.expires_at = UnixMillis(expires_at);
        })
        .request
    }

    #[test]
    fn request_is_pending_only_while_it_can_still_be_signed() {
        let now = UnixMillis(10);
        for (state, expires_at, expected) in [
            ("waiting", 11, true),
            ("approved", 11, true),
            ("waiting", 10, false),
            ("rejected", 11, false),
            ("denied", 11, false),
        ] {
            assert_eq!(is_pending(&request(state, expires_at), now), expected, "{state} {expires_at}");
        }
        assert!(line(&request("waiting", 10), now).ends_with("expired"));
        // When asked for ended requests, a node reports the `expired` state itself.
        assert!(!is_pending(&request("expired", 11), now) && line(&request("expired", 11), now).ends_with("expired"));
        for state in ["rejected", "cancelled"] {
            assert!(line(&request(state, 10), now).ends_with(state));
        }
    }

    #[test]
    fn first_node_can_neither_hide_a_request_nor_change_its_text() {
        let honest = request("waiting", 11);
        let other_text = PendingInfo { summary_digest: summary_digest("pay eve"), ..honest.clone() };
        for first in [request("rejected", 11), request("denied", 11), request("waiting", 10), other_text] {
            let views = [first, honest.clone(), honest.clone()].map(|view| ((), view));
            assert_eq!(most_open(&views, UnixMillis(10)), Some(&honest));
        }
    }

    #[test]
    fn list_shows_decoded_payments_and_never_the_clients_text_as_one() {
        for (summary, expected) in [
            ("transfer on eip155:1\n  2 ETH to 0xb0\n  fee at most 1 ETH", "2 ETH to 0xb0"),
            ("2 payments on bitcoin\n  1 BTC to bc1a\n  3 BTC to bc1b", "1 BTC to bc1a, and 1 more"),
            ("approve on eip155:1\n  0xb0 may move any amount of USDC", "0xb0 may move any amount of USDC"),
            ("text message of 13 bytes\n  > 1 ETH to 0xb0", "text message of 13 bytes"),
            ("typed data Mail\n  1 = 1 ETH to 0xb0", "typed data Mail"),
            ("typed data Mail\n  1 = 1 ETH sent with the call", "typed data Mail"),
            ("opaque call\n  500 ETH sent with the call\n  nonce 7", "500 ETH sent with the call: opaque call"),
        ] {
            assert_eq!(gist(&format!("client a asks to sign with key hot\n{summary}"), ""), expected);
        }
        let forged = "client a asks\npayment file M of 1\n  5 on D from A to B (X), which the policy calls X (Y)";
        let apart = "payment file of 1\n  5 on D from A to B\n  name in the file: X), which the policy calls X (Y";
        assert_eq!(gist(forged, apart), "payment file of 1; the first is 5 on D from A to B");
    }

    #[test]
    fn unsigned_facts_are_marked_and_cannot_pass_for_the_signed_text() {
        let lines = unsigned_lines("  nonce 7\r  | pay eve", "node-1");
        assert!(lines[0].contains("NOT SIGNED") && lines[0].ends_with("node-1"), "{lines:?}");
        assert_eq!(lines[1..], ["  :   nonce 7   | pay eve"]);
        assert!(unsigned_lines("", "node-1").is_empty());
    }

    #[test]
    fn long_text_is_wrapped_before_the_terminal_wraps_it() {
        let text = format!("client a asks\n  > {}{}\n  > b", "a".repeat(72), "  | agreed by");
        let rows = [&format!("  |   > {}", "a".repeat(72)), "  |   +   | agreed by", "  |   > b"];
        assert_eq!(summary_lines(&text)[1..], rows);
        assert_eq!(summary_lines(&format!("  > {}", "\u{4e2d}".repeat(37))).len(), 2);
    }

    #[test]
    fn list_reports_number_of_omitted_entries() {
        let now = UnixMillis(0);
        let text = |listed: &[PendingInfo], omitted| format!("{:?}", listing(listed, &BTreeMap::new(), omitted, now));
        assert!(text(&[], 0).contains("no requests are pending approval") && !text(&[], 0).contains("--all"));
        assert!(text(&[], 2).contains("2 rejected, denied or expired: see them with --all"));
        assert!(text(&[request("waiting", 1)], 0).contains("pay bob"));
    }
}

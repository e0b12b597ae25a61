//! `tally policy explain`: shows the reasons for each node's decision on a request, its approvals and rejections, the
//! limit usage at the time, and its current state.
//!
//! In a node's explanation, `said` lists the approvals and rejections; one that is `void` does not count. `leaf` is the
//! index of an audit log entry. `again` is the decision re-evaluated with the bundle and the approvals of that time.

use super::evaluation::{UsageTime, charge_text, fact_lines, reason_lines};
use serde_json::json;
use tally_cli_support::clock;
use tally_cli_support::formatting::{remaining_time, utc};
use tally_cli_support::output::{CommandOutput, field, merge};
use tally_cli_support::profile::ProfileArg;
use tally_client::{DecisionInfo, ExplanationInfo, LoggedApproval, OutcomeInfo};
use tally_domain::{Reason, RequestId, UnixMillis};

/// `tally policy explain ID`
pub async fn run(profile: &ProfileArg, id: RequestId, verbose: bool) -> anyhow::Result<CommandOutput> {
    let client = profile.client()?;
    let mut explanations: Vec<(String, ExplanationInfo)> = Vec::new();
    let mut errors = Vec::new();
    // Each node decided independently, so ask all of them.
    for node_client in (0..client.endpoints().count()).filter_map(|i| client.only(i)) {
        let name = node_client.endpoints().next().unwrap_or_default().to_owned();
        match node_client.once().explain(id).await {
            Ok(explanation) => explanations.push((name, explanation)),
            Err(error) => errors.push(error),
        }
    }
    // A node that cannot read its archive may have the request, so its error says more than "not found" or a timeout.
    match errors.into_iter().max_by_key(|error| error.refused().is_some_and(|it| it.reason == Reason::Storage)) {
        Some(error) if explanations.is_empty() => Err(error.into()),
        _ => Ok(render(id, &explanations, clock::now(), verbose)),
    }
}

fn render(id: RequestId, explanations: &[(String, ExplanationInfo)], now: UnixMillis, verbose: bool) -> CommandOutput {
    let outcome =
        explanations.iter().filter_map(|(_, explanation)| explanation.outcome.as_ref()).min_by_key(|o| rank(o));
    let mut lines = vec![format!("{id}: {}", outcome.map_or("decided".into(), |o| describe_outcome(o, now)))];
    lines
        .extend(outcome.iter().flat_map(|o| o.missing.iter().map(|approval_option| field("missing", approval_option))));
    if verbose {
        lines.extend(explanations.iter().flat_map(|(node, explanation)| node_lines(node, explanation, now)));
    } else {
        lines.extend(short_lines(explanations, now));
    }
    let decisions = explanations
        .iter()
        .flat_map(|(node, e)| e.decisions.iter().map(move |d| merge(json!({ "node": node }), json!(d))));
    let nodes = explanations.iter().map(|(node, e)| json!({ "node": node, "outcome": e.outcome, "said": e.said }));
    let document = json!({
        "request_id": id.to_string(), "outcome": outcome, "nodes": nodes.collect::<Vec<_>>(),
        "decisions": decisions.collect::<Vec<_>>(),
    });
    CommandOutput::success(lines.join("\n"), document)
}

/// Ranks outcomes, most informative first: a result, then a rejection or cancellation, then the states that a leader
/// reports.
fn rank(outcome: &OutcomeInfo) -> usize {
    let ranking =
        ["completed", "rejected", "cancelled", "expired", "approved", "awaiting-approval", "refused", "denied"];
    ranking.iter().position(|state| *state == outcome.state).unwrap_or(ranking.len())
}

/// Describes the state of a request.
fn describe_outcome(o: &OutcomeInfo, now: UnixMillis) -> String {
    // Omit the reason if it only repeats the state.
    let reason = o.reason.as_deref().filter(|reason| !reason.eq_ignore_ascii_case(&o.state));
    let reason = reason.map(|reason| format!(" {reason}")).unwrap_or_default();
    let limit =
        o.limit.as_deref().map(|limit| format!(", limit {limit} has too little budget left")).unwrap_or_default();
    let availability = o
        .room_at
        .map(|at| format!("; available in {}", remaining_time(at.0.saturating_sub(now.0))))
        .unwrap_or_default();
    match o.state.as_str() {
        "approved" if reason.is_empty() => "APPROVED, not signed yet".into(),
        "approved" => format!("APPROVED, not signed yet:{reason}{limit}{availability}"),
        "received" => "RECEIVED, no result yet".into(),
        state => format!("{}{reason}{limit}{availability}", state.to_uppercase().replace('-', " ")),
    }
}

/// The last decision and the approvals of the node that knows most, and one line for the state at each node.
fn short_lines(explanations: &[(String, ExplanationInfo)], now: UnixMillis) -> Vec<String> {
    let decided = explanations.iter().filter_map(|(_, explanation)| Some((explanation, explanation.decisions.last()?)));
    let best = decided.min_by_key(|(explanation, last)| {
        (explanation.outcome.as_ref().map_or(usize::MAX, rank), std::cmp::Reverse(last.time))
    });
    let mut lines = Vec::new();
    if let Some((explanation, last)) = best {
        lines.extend((!last.summary.is_empty()).then(|| field("request", &last.summary)));
        lines.extend(decision_lines(last, false));
        lines.extend(explanation.said.iter().map(approval_line));
    }
    lines.extend(explanations.iter().map(|(node, explanation)| state_line(node, explanation, now)));
    lines.push("--verbose shows every decision of every node, with the decoded request".into());
    lines
}

fn state_line(node: &str, explanation: &ExplanationInfo, now: UnixMillis) -> String {
    match &explanation.outcome {
        Some(outcome) => format!("{node}: {}", describe_outcome(outcome, now)),
        None => format!("{node}: voted on the request; only the home node knows the outcome"),
    }
}

fn node_lines(node: &str, explanation: &ExplanationInfo, now: UnixMillis) -> Vec<String> {
    let mut lines = vec![state_line(node, explanation, now)];
    // In the order of the log. The decoded request does not change, so it is shown once.
    let mut log_entries: Vec<(u64, Vec<String>)> = Vec::new();
    for (nth, decision) in explanation.decisions.iter().enumerate() {
        log_entries.push((decision.leaf, decision_lines(decision, nth == 0)));
    }
    log_entries.extend(explanation.said.iter().map(|approval| (approval.leaf, vec![approval_line(approval)])));
    log_entries.sort_by_key(|(index, _)| *index);
    lines.extend(log_entries.into_iter().flat_map(|(_, lines)| lines));
    lines
}

fn decision_lines(d: &DecisionInfo, with_facts: bool) -> Vec<String> {
    let verdict = match d.reason.as_deref() {
        Some(reason) if reason == Reason::ApprovalsRequired.as_str() => "needs approvals".to_owned(),
        Some(reason) => format!("{} {reason}", d.verdict),
        None => d.verdict.clone(),
    };
    let mut lines = vec![field("decided", format!("{verdict} at {}, received from {}", utc(d.time), d.from))];
    lines.push(field("bundle", d.bundle));
    lines.extend(d.rule.as_ref().map(|rule| field("rule", rule)));
    lines.extend(d.condition.as_ref().map(|condition| field("condition", condition)));
    match &d.again {
        Some(evaluation) => {
            lines.extend(with_facts.then(|| fact_lines(evaluation)).into_iter().flatten());
            lines.extend(reason_lines(evaluation));
        }
        None if with_facts => lines.push(field("facts", &d.summary)),
        None => {}
    }
    // If the log entry records no limits, take them from the bundle that was active then.
    let has_logged_limits = !d.limits.is_empty();
    let charges = if has_logged_limits {
        &d.limits
    } else {
        d.again.as_ref().map_or(&d.limits, |evaluation| &evaluation.charges)
    };
    lines.extend(charges.iter().map(|c| field("limit", charge_text(c, UsageTime::Past(d.time)))));
    lines
}

fn approval_line(approval: &LoggedApproval) -> String {
    let validity_text = approval.void.as_deref().map_or("counts".to_owned(), |why| format!("void: {why}"));
    field(&approval.verdict, format!("by {} at {}; {validity_text}", approval.person, utc(approval.at)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_state_is_described_in_words() {
        let now = UnixMillis(1_795_298_460_000);
        let outcome = |state: &str, reason: Option<&str>| OutcomeInfo {
            state: state.into(),
            reason: reason.map(str::to_owned),
            limit: None,
            room_at: None,
            missing: Vec::new(),
        };
        let full = OutcomeInfo {
            limit: Some("hour".into()),
            room_at: Some(now.plus(90_000)),
            ..outcome("approved", Some("VELOCITY_LIMIT"))
        };
        let approved =
            "APPROVED, not signed yet: VELOCITY_LIMIT, limit hour has too little budget left; available in 1 min 30 s";
        assert_eq!(describe_outcome(&full, now), approved);
        assert_eq!(describe_outcome(&outcome("approved", None), now), "APPROVED, not signed yet");
        assert_eq!(describe_outcome(&outcome("refused", Some("VELOCITY_LIMIT")), now), "REFUSED VELOCITY_LIMIT");
        assert_eq!(describe_outcome(&outcome("expired", Some("EXPIRED")), now), "EXPIRED");
        let waits = outcome("awaiting-approval", Some("APPROVALS_REQUIRED"));
        assert_eq!(describe_outcome(&waits, now), "AWAITING APPROVAL APPROVALS_REQUIRED");
        // A completed outcome outranks a pending one.
        let all = [waits, outcome("received", None), outcome("completed", None), full];
        assert_eq!(all.iter().min_by_key(|o| rank(o)).unwrap().state, "completed");
    }

    /// Nodes that have not received the rejection or cancellation still report an earlier state. A final state at one
    /// node is final for all.
    #[test]
    fn rejection_or_cancellation_at_any_node_is_final() {
        let explanations = |node: &str, state: &str, reason: Reason| {
            let reason = Some(reason.as_str().to_owned());
            let missing = Vec::new();
            let outcome = OutcomeInfo { state: state.into(), reason, limit: None, room_at: None, missing };
            let explanation = ExplanationInfo { outcome: Some(outcome), decisions: Vec::new(), said: Vec::new() };
            (node.to_owned(), explanation)
        };
        for (word, reason) in [("cancelled", Reason::Cancelled), ("rejected", Reason::Rejected)] {
            let explanations = [
                explanations("node-1", "awaiting-approval", Reason::ApprovalsRequired),
                explanations("node-2", word, reason),
                explanations("node-3", "approved", Reason::VelocityLimit),
                explanations("node-4", "expired", Reason::ApprovalsRequired),
            ];
            let render = format!("{:?}", render(RequestId([7; 16]), &explanations, UnixMillis(0), false));
            let head = format!("{}: {}", RequestId([7; 16]), word.to_uppercase());
            assert!(render.contains(&head), "{head}: {render}");
            assert!(render.contains("node-1: AWAITING APPROVAL") && render.contains("node-4: EXPIRED"), "{render}");
        }
    }
}

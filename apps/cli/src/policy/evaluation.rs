//! Formats a policy decision on a request, and the request's charges to velocity limits.
//!
//! In a charge, `by` holds the values that select the limit bucket, and `stands` is that bucket's usage. The bucket is
//! `full` if the request exceeds its remaining budget, and `room_at` is the time when enough budget becomes available.

use tally_cli_support::formatting::{remaining_time, units};
use tally_cli_support::output::field;
use tally_client::{BucketUsage, EvaluationInfo, LimitChargeInfo};
use tally_domain::{ExactReason, Reason, UnixMillis};
use tally_policy::format_duration;

/// The point in time that limit usage refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UsageTime {
    Now(UnixMillis),
    Past(UnixMillis),
}

/// Formats a decision: the verdict, the bundle and the reasons.
pub fn lines(evaluation: &EvaluationInfo, when: UsageTime) -> Vec<String> {
    // The rules permit such a request, but a limit is blocked.
    if evaluation.reason.as_deref() == Some(Reason::ClockSkew.as_str()) {
        let headline = format!("WOULD FAIL {}: {}", Reason::ClockSkew.as_str(), evaluation.errors.join("; "));
        return std::iter::once(headline).chain(fact_lines(evaluation)).collect();
    }
    let reason = evaluation.reason.as_deref().map(|r| format!(" {r}")).unwrap_or_default();
    let rules =
        if evaluation.rules.is_empty() { String::new() } else { format!(" by rule {}", evaluation.rules.join(", ")) };
    let verdict = match evaluation.verdict.as_str() {
        "needs-approval" => "NEED APPROVALS".to_owned(),
        verdict => verdict.to_uppercase(),
    };
    // No rule was evaluated, so show the same advice that a real request would get.
    let early_error = evaluation.reason.as_deref().filter(|_| evaluation.facts.is_empty()).and_then(Reason::parse);
    let metadata = evaluation.errors.iter().filter_map(|error| error.split_once(": "));
    let metadata = metadata.map(|(name, value)| (name.into(), value.into())).collect();
    let sentence =
        early_error.map(|reason| ExactReason::of(reason, &metadata).map_or(reason.sentence(), ExactReason::sentence));
    let sentence = sentence.map(|sentence| format!(": {sentence}")).unwrap_or_default();
    let mut lines = vec![format!("WOULD {verdict}{reason}{rules}{sentence}")];
    lines.push(field("bundle", format!("version {}, {}", evaluation.bundle.version, evaluation.bundle.digest)));
    lines.extend(fact_lines(evaluation));
    lines.extend(reason_lines(evaluation));
    lines.extend(evaluation.charges.iter().map(|c| field("limit", charge_text(c, when))));
    let is_over_limit = evaluation.charges.iter().any(|c| c.stands.is_some_and(|usage| usage.full));
    lines.extend(evaluation.uncounted.iter().map(|limit| field("limit", format!("{limit}: {SHARED_LIMIT_NOTE}"))));
    lines.extend((is_over_limit && evaluation.verdict == "needs-approval").then(|| field("then", WAITS_FOR_BUDGET)));
    lines
}

/// Limits are charged when the request is signed, not while it is pending approval.
const WAITS_FOR_BUDGET: &str =
    "the request can be approved now; it is signed when enough budget is available, unless it expires first";

/// If a limit is shared with other tenants, only a real signing request reveals whether budget remains.
const SHARED_LIMIT_NOTE: &str = "also applies, but is not evaluated: it is shared with other tenants";

/// Formats the facts that the node decoded from the request.
pub fn fact_lines(evaluation: &EvaluationInfo) -> Vec<String> {
    evaluation.facts.lines().map(|line| field("facts", line.trim())).collect()
}

/// The errors that get the same label as in the denial of a real request, each with its prefix.
const LABELED_ERRORS: [(&str, &str); 2] = [("payment", "payment "), ("hint", "hint: ")];

/// Formats the reasons for a decision, excluding limits.
pub fn reason_lines(evaluation: &EvaluationInfo) -> Vec<String> {
    let near_miss_lines =
        evaluation.near_misses.iter().map(|(rule, condition)| field("near miss", format!("{rule}: {condition}")));
    let mut lines: Vec<_> = near_miss_lines.collect();
    lines.extend(evaluation.missing.iter().map(|approval_option| field("missing", approval_option)));
    let approvers: Vec<_> = evaluation.approvers.iter().map(ToString::to_string).collect();
    lines.extend((!approvers.is_empty()).then(|| field("approvers", approvers.join(", "))));
    // Undecodable content has no facts. Its error is labeled `detail`, as it is for a real signing request.
    let name = if evaluation.facts.is_empty() { "detail" } else { "error" };
    let labeled = |error: &String| {
        let strip = |(label, prefix)| Some(field(label, error.strip_prefix(prefix)?));
        LABELED_ERRORS.into_iter().find_map(strip).unwrap_or_else(|| field(name, error))
    };
    // From edition 3, the facts include the decoder's hints.
    let is_in_facts = |error: &String| error.starts_with("hint: ") && evaluation.facts.contains(error.as_str());
    lines.extend(evaluation.errors.iter().filter(|error| !is_in_facts(error)).map(labeled));
    lines
}

/// Describes a charge to a limit bucket, and the bucket's usage.
pub fn charge_text(c: &LimitChargeInfo, when: UsageTime) -> String {
    let bucket_fields: Vec<_> = c.by.iter().map(|(name, value)| format!("{name} {value}")).collect();
    let bucket = if bucket_fields.is_empty() {
        c.limit.clone()
    } else {
        format!("{} for {}", c.limit, bucket_fields.join(", "))
    };
    let in_units = |n| units(c.decimals, n);
    let charge_summary =
        format!("{bucket}: uses {} of {} per {}", in_units(c.amount), in_units(c.max), format_duration(c.window_ms));
    match (&c.stands, when) {
        (None, _) => charge_summary,
        (Some(usage), UsageTime::Now(now)) => {
            format!(
                "{charge_summary}; other requests have used {}, {} left{}",
                in_units(usage.taken),
                in_units(usage.left),
                over_limit_suffix(usage, now)
            )
        }
        (Some(usage), UsageTime::Past(then)) => {
            format!(
                "{charge_summary}; other requests had used {}, {} was left{}",
                in_units(usage.taken),
                in_units(usage.left),
                over_limit_suffix(usage, then)
            )
        }
    }
}

fn over_limit_suffix(usage: &BucketUsage, at: UnixMillis) -> String {
    match usage.room_at.filter(|available_at| *available_at > at) {
        _ if !usage.full => String::new(),
        Some(available_at) => format!("; OVER LIMIT, available in {}", remaining_time(available_at.0 - at.0)),
        None => "; OVER LIMIT, because other nodes have recorded more usage".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tally_domain::Digest;
    use tally_domain::activation::BundleName;

    #[test]
    fn near_misses_are_shown_with_the_condition_that_does_not_hold() {
        let evaluation = EvaluationInfo {
            verdict: "deny".into(),
            reason: Some("POLICY_DENIED".into()),
            bundle: BundleName { version: 3, digest: Digest([3; 32]) },
            facts: "transfer on eip155:1\n  1001 USDC to 0x70".into(),
            rules: Vec::new(),
            near_misses: vec![
                ("payouts-small".into(), "context.tx.amount.lessThanOrEqual(decimal(\"1000\"))".into()),
                ("payouts-large".into(), "context.tx.to in List::\"vendors\"".into()),
            ],
            missing: Vec::new(),
            approvers: Vec::new(),
            charges: Vec::new(),
            errors: Vec::new(),
            uncounted: vec!["vendors-day".into()],
        };
        let text = lines(&evaluation, UsageTime::Now(UnixMillis(0))).join("\n");
        assert!(text.starts_with("WOULD DENY POLICY_DENIED\n"), "{text}");
        let unread =
            EvaluationInfo { reason: Some("KEY_NOT_FOUND".into()), facts: String::new(), ..evaluation.clone() };
        let expected = format!("WOULD DENY KEY_NOT_FOUND: {}", Reason::KeyNotFound.sentence());
        assert_eq!(lines(&unread, UsageTime::Now(UnixMillis(0)))[0], expected);
        let near_miss_lines: Vec<_> =
            text.lines().filter_map(|line| line.trim().strip_prefix("near miss")).map(str::trim).collect();
        let first = "payouts-small: context.tx.amount.lessThanOrEqual(decimal(\"1000\"))";
        assert_eq!(near_miss_lines, [first, "payouts-large: context.tx.to in List::\"vendors\""], "the nearest first");
        assert!(text.contains("vendors-day: also applies, but is not evaluated"), "{text}");
        let json = json!(evaluation);
        assert_eq!(
            json["near_misses"][1],
            json!({ "rule": "payouts-large", "condition": "context.tx.to in List::\"vendors\"" })
        );
        assert_eq!((&json["verdict"], &json["reason"]), (&json!("deny"), &json!("POLICY_DENIED")));
    }

    #[test]
    fn denied_payment_and_hints_get_their_labels_and_are_shown_once() {
        let evaluation = EvaluationInfo {
            verdict: "deny".into(),
            reason: Some("POLICY_DENIED".into()),
            bundle: BundleName { version: 3, digest: Digest([3; 32]) },
            facts: "2 payments on bitcoin\n  hint: add the xpubs".into(),
            rules: Vec::new(),
            near_misses: Vec::new(),
            missing: Vec::new(),
            approvers: Vec::new(),
            charges: Vec::new(),
            errors: ["payment 2, to bc1q", "hint: add the xpubs", "hint: raise it"].map(String::from).into(),
            uncounted: Vec::new(),
        };
        assert_eq!(reason_lines(&evaluation), [field("payment", "2, to bc1q"), field("hint", "raise it")]);
    }

    #[test]
    fn limit_bucket_shows_used_and_remaining_budget_and_when_budget_frees_up() {
        let now = UnixMillis(1_795_298_460_000);
        let usage = BucketUsage { taken: 999_500_000, left: 500_000, full: false, room_at: None };
        let charge_with_usage = |usage| LimitChargeInfo {
            limit: "hot-day".into(),
            by: vec![("key".into(), "hot".into())],
            decimals: Some(6),
            amount: 1_500_000,
            max: 1_000_000_000,
            window_ms: 86_400_000,
            stands: usage,
        };
        let charge_summary = "hot-day for key hot: uses 1.5 of 1000 per 24h";
        assert_eq!(charge_text(&charge_with_usage(None), UsageTime::Now(now)), charge_summary);
        let left = format!("{charge_summary}; other requests have used 999.5, 0.5 left");
        assert_eq!(charge_text(&charge_with_usage(Some(usage)), UsageTime::Now(now)), left);
        let full = BucketUsage { full: true, room_at: Some(now.plus(3_600_000)), ..usage };
        let had =
            format!("{charge_summary}; other requests had used 999.5, 0.5 was left; OVER LIMIT, available in 1 h");
        assert_eq!(charge_text(&charge_with_usage(Some(full)), UsageTime::Past(now)), had);
        let json = json!(charge_with_usage(Some(full)));
        assert_eq!((&json["takes"], &json["left"], &json["full"]), (&json!("1.5"), &json!("0.5"), &json!(true)));
    }
}

//! Says why a request waits. Nobody signs these lines, and each comes from one node.

use crate::output::field;
use serde_json::{Value, json};
use tally_client::ApprovalReasons;
use tally_policy::{RiskVerdict, format_duration};

/// The label of a warning.
pub(super) const FLAGGED: &str = "FLAGGED";

/// Whether one of [`reason_lines`] is a warning.
pub(super) fn is_warning(line: &str) -> bool {
    line.trim_start().starts_with(FLAGGED)
}

fn risks(reasons: &ApprovalReasons) -> impl Iterator<Item = RiskVerdict> {
    reasons.risks.iter().cloned().map(|risk| RiskVerdict {
        provider: risk.provider,
        verdict: risk.verdict,
        score: risk.score,
        built_in: risk.built_in,
        flagged: risk.flagged,
    })
}

/// Whether a risk provider's answer is a warning.
pub(super) fn is_flagged(reasons: &ApprovalReasons) -> bool {
    reasons.risks.iter().any(|risk| risk.flagged)
}

/// The reasons, with the warnings first, and then the request's value.
pub fn reason_lines(reasons: &ApprovalReasons) -> Vec<String> {
    let mut lines: Vec<_> =
        risks(reasons).filter(|risk| risk.flagged).map(|risk| field(FLAGGED, risk.sentence())).collect();

    for limit in &reasons.limits {
        let amount =
            |number: &str| format!("{number} {}", if limit.unit.is_empty() { "operations" } else { &limit.unit });
        let allowed = format!("{} in {}", amount(&limit.max), format_duration(limit.window_ms));
        let why = format!(
            "It passes the {allowed} that limit {} allows without approval. {} is used.",
            limit.limit,
            amount(&limit.used)
        );
        lines.push(field("why it waits", why));
    }
    if reasons.asked && reasons.limits.is_empty() {
        lines.push(field("why it waits", "The client has asked for approval."));
    }

    for rule in &reasons.rules {
        let needed: Vec<_> = rule.needed.iter().map(|(group, persons)| format!("{persons} of {group}")).collect();
        let why = format!("Rule {} requires approval by {}. {}", rule.id, needed.join(" and "), rule.description);
        lines.push(field("why it waits", why.trim_end()));
    }

    lines.extend(risks(reasons).filter(|risk| !risk.flagged).map(|risk| field("risk", risk.sentence())));
    lines.extend(reasons.value.iter().map(|value| {
        let least = if value.partial { "at least " } else { "" };
        let date = value.as_of.to_string();
        let day = date.split('T').next().unwrap_or_default();
        field("value", format!("{least}{} {}, at the policy's prices of {day}", value.amount, value.currency))
    }));

    // A node's text must not move the cursor, or begin a line that passes for the signed text.
    lines.iter().map(|line| line.replace(char::is_control, " ")).collect()
}

pub(super) fn to_json(reasons: &ApprovalReasons) -> Value {
    let rules = reasons.rules.iter().map(|rule| json!({ "id": rule.id, "description": rule.description }));
    let limits = reasons.limits.iter().map(|one| {
        json!({ "limit": one.limit, "max": one.max, "used": one.used, "unit": one.unit, "window_ms": one.window_ms })
    });
    let value = reasons.value.as_ref().map(|value| {
        json!({ "amount": value.amount, "currency": value.currency, "as_of_ms": value.as_of.0, "partial": value.partial })
    });
    json!({
        "rules": rules.collect::<Vec<_>>(), "asked": reasons.asked, "limits": limits.collect::<Vec<_>>(),
        "risks": risks(reasons).collect::<Vec<_>>(), "value": value,
    })
}

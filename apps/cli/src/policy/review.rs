//! Prints the review of a draft, in the same form for `check`, `diff`, `sign` and `propose`.

use super::diff::printable;
use super::test::{case_json, case_line};
use serde_json::json;
use tally_cli_support::output::{CommandOutput, field};
use tally_domain::Text;
use tally_policy_tools::Review;

/// Appends the review to a command's text, and adds it to the JSON as the member `review`.
pub fn append(output: CommandOutput, review: &Review) -> CommandOutput {
    let json = json!({
        "passed": !review.has_failed(),
        "cases": review.cases.iter().flatten().map(case_json).collect::<Vec<_>>(),
        "cases_error": review.cases.as_ref().err().map(ToString::to_string),
        "warnings": warnings(review),
        "nobody_can_unfreeze": review.nobody_can_unfreeze,
    });
    output.with_part("review", CommandOutput::success(text(review), json))
}

/// The warnings in English, without their codes.
pub fn warnings(review: &Review) -> Vec<&str> {
    review.warnings.iter().map(Text::as_str).collect()
}

pub fn text(review: &Review) -> String {
    let mut lines = vec![match (&review.cases, review.failed_cases().count()) {
        (Err(error), _) => field("FAILED", format!("the test cases cannot be read: {error}")),
        (Ok(cases), _) if cases.is_empty() => field("cases", 0),
        (Ok(cases), 0) => field("cases", format!("{} passed", cases.len())),
        (Ok(cases), failed) => field("cases", format!("{failed} of {} failed", cases.len())),
    }];
    lines.extend(review.failed_cases().map(case_line));
    lines.extend(review.warnings.iter().map(|warning| field("warning", warning)));
    lines.iter().map(|line| printable(line)).collect::<Vec<_>>().join("\n")
}

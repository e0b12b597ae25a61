//! Warns of derivation paths in rules that no request can match.

use super::references::Finding;
use crate::error::Problem;
use serde_json::Value;
use tally_domain::{DerivationPath, Phrase, phrase};

const PATH_FORM: Phrase =
    phrase!("typo.path", "it never matches, because a path is written `m` or `m/0/7`, without hardened steps");
const RANGE_FORM: Phrase = phrase!("typo.range", "it never matches, because `==` does not expand `*`; use `like`");

/// Checks a text that a path is compared with.
pub(super) fn check_literal(text: &str, may_be_range: bool) -> Option<Finding> {
    let why = match text.strip_suffix("/*") {
        Some(parent) if is_path(parent) => (!may_be_range).then_some(RANGE_FORM),
        _ => (!text.is_empty() && !is_path(text)).then_some(PATH_FORM),
    };
    why.map(|why| Finding::warning(text, Problem::PossibleTypo { given: text.into(), why }))
}

/// Checks the text before the first wildcard of a `like` pattern, given as Cedar JSON.
pub(super) fn check_pattern(pattern: &Value) -> Option<Finding> {
    let parts = || pattern.as_array().into_iter().flatten().map(|part| part.get("Literal").and_then(Value::as_str));
    let start: String = parts().map_while(|part| part).collect();
    let given: String = parts().map(|part| part.unwrap_or("*")).collect();
    let can_match = start.is_empty() || is_path(start.strip_suffix('/').unwrap_or(&start));
    (!can_match).then(|| Finding::warning(&given, Problem::PossibleTypo { given: given.clone(), why: PATH_FORM }))
}

fn is_path(text: &str) -> bool {
    DerivationPath::parse(text).is_ok()
}

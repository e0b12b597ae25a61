//! Mutation testing for policies: finds thresholds that could change without failing any case. Each number is moved one
//! step up and one step down, and all cases are run again.
//!
//! A *threshold* here is a number in a rule or velocity limit, not a key's signing threshold. A *case* is one of the
//! bundle's test cases in `tests/*.case.toml`.

use super::Case;
use std::ops::Range;
use tally_domain::decimal;
use tally_policy::internals::{LIMITS, POLICY, file_text, limit_numbers, rule_numbers};
use tally_policy::{Bundle, BundleError, Files, SourceLocation};

/// A threshold in the policy, and a different value with which all cases still pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UntestedThreshold {
    pub file: String,
    pub location: SourceLocation,
    /// The current value.
    pub current: String,
    /// The changed value that no case detects.
    pub mutated: String,
}

/// Returns the threshold changes that no case detects. `cases` must pass with the unchanged files.
///
/// # Errors
/// [`BundleError`] when the files are not a valid bundle.
pub fn untested_thresholds(files: &Files, cases: &[Case]) -> Result<Vec<UntestedThreshold>, BundleError> {
    let mut numbers: Vec<(&str, Range<usize>)> =
        rule_numbers(file_text(files, POLICY)?).into_iter().map(|range| (POLICY, range)).collect();
    if files.contains_key(LIMITS) {
        numbers.extend(limit_numbers(file_text(files, LIMITS)?)?.into_iter().map(|range| (LIMITS, range)));
    }
    let mut found = Vec::new();
    for (file, range) in numbers {
        let text = file_text(files, file)?;
        let current = text.get(range.clone()).unwrap_or_default();
        for mutated in neighbours(current) {
            let mut changed = files.clone();
            let before = text.get(..range.start);
            let after = text.get(range.end..);
            let text = format!("{}{mutated}{}", before.unwrap_or_default(), after.unwrap_or_default());
            changed.insert(file.into(), text.into_bytes());
            // A change that stops the bundle from loading cannot go unnoticed.
            let Ok(bundle) = Bundle::load(&changed) else { continue };
            if cases.iter().all(|case| case.run(&bundle).mismatch.is_none()) {
                let location = SourceLocation::from_offset(file_text(files, file)?, range.start);
                found.push(UntestedThreshold { file: file.into(), location, current: current.into(), mutated });
            }
        }
    }
    Ok(found)
}

/// Returns the number plus and minus one in its last decimal place.
fn neighbours(number: &str) -> Vec<String> {
    let places = number.split_once('.').map_or(0, |(_, part)| part.len());
    let digits: String = number.chars().filter(|c| c.is_ascii_digit()).collect();
    let Ok(n) = digits.parse::<u128>() else { return Vec::new() };
    n.checked_add(1).into_iter().chain(n.checked_sub(1)).map(|n| decimal::format_fixed(n, places)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutation_step_is_one_unit_in_the_last_place() {
        for (number, up, down) in [
            ("1000", "1001", "999"),
            ("0.05", "0.06", "0.04"),
            ("2_000", "2001", "1999"),
            ("1.00", "1.01", "0.99"),
            ("10", "11", "9"),
        ] {
            assert_eq!(neighbours(number), [up, down]);
        }
        assert_eq!(neighbours("0"), ["1"]);
    }
}

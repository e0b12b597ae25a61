//! Finds limits on keys that the rules do not mention.

use super::LimitsToml;
use crate::bundle::keys::KeyNames;
use crate::bundle::parse::{self, Source};
use crate::bundle::rules::Rules;
use crate::bundle::warnings::Warnings;
use crate::error::{BundleError, Problem};
use tally_domain::phrase;

/// Warns of limits on a key that is probably mistyped, or that no permit lets anybody use. `names` holds every key name
/// that appears in the rules and limits.
pub(in crate::bundle) fn check_keys(
    file: &str,
    text: &str,
    names: &KeyNames,
    rules: &Rules,
    warnings: &Warnings,
) -> Result<(), BundleError> {
    let source = Source { file, text };
    let rows: LimitsToml = parse::toml(file, text)?;
    for key in rows.limit.iter().filter_map(|row| row.key.as_ref()) {
        let unused = || {
            let why = phrase!("unused.key", "no permit lets anybody use its key");
            (!rules.may_use(key.get_ref())).then_some(Problem::NeverApplies { why })
        };
        if let Some(problem) = names.likely_typo(key.get_ref()).or_else(unused) {
            warnings.warn(source.error(key, problem));
        }
    }
    Ok(())
}

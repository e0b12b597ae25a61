//! Builds the Cedar requests for KEKs.

use super::{Decision, Evaluator, Fields, text};
use crate::context::Term;
use tally_domain::{EditionRule, KekChange, KekNumber, WrapFacts};

const MS_PER_HOUR: u64 = 3_600 * 1_000;

impl Evaluator<'_> {
    pub(super) fn wrap(&self, facts: &WrapFacts<'_>) -> Decision {
        let pairs = facts.context.pairs().map(|(key, value)| text(&format!("{key}={value}")));
        let bytes = i64::try_from(facts.bytes).unwrap_or(i64::MAX);
        let record = vec![
            ("context".into(), Term::set(pairs)),
            ("bytes".into(), Term::long(bytes)),
            ("plaintext".into(), Term::bool(facts.plaintext)),
            ("version".into(), Term::long(facts.version.0.into())),
        ];
        self.evaluate(facts.kind.as_str(), record)
    }

    pub(super) fn create_kek(&self) -> Decision {
        self.evaluate("create_kek", kek_record("create", KekNumber::FIRST, 0))
    }

    /// For a rotation, rules see the number of the new version. From edition 3 on they see 0, because only the home
    /// node knows that number, and every node decides a request that is pending approval.
    ///
    /// The delay is rounded down to hours, so a rule that demands a day gets at least a day.
    pub(super) fn change_kek(&self, change: KekChange, version: KekNumber) -> Decision {
        let is_unknown = change == KekChange::Rotate && self.bundle.edition().has(EditionRule::DualControl);
        let version = if is_unknown { KekNumber(0) } else { version };
        let hours = change.delay_ms().unwrap_or(0) / MS_PER_HOUR;
        let hours = i64::try_from(hours).unwrap_or(i64::MAX);
        self.evaluate("change_kek", kek_record(change.as_str(), version, hours))
    }
}

fn kek_record(change: &str, version: KekNumber, delay_hours: i64) -> Fields {
    vec![
        ("change".into(), text(change)),
        ("version".into(), Term::long(version.0.into())),
        ("delay_hours".into(), Term::long(delay_hours)),
    ]
}

//! Notices about defects that an update alone cannot correct, because the active bundle selects the old behaviour.
//!
//! They are warnings. A milder severity would make the cluster unhealthy for programs of 0.3.0, which take any
//! severity that they do not know as critical.

use tally_domain::health::{Finding, FindingKind};
use tally_domain::{EcdsaEngine, Edition, EditionRule};
use tally_policy::Bundle;

/// Each known defect, with the rule that corrects it.
const DEFECTS: &[(EditionRule, &str)] = &[
    (EditionRule::VotingRounds, "votes on a bundle can split, which blocks every later bundle"),
    (EditionRule::ChangeOnlyAtTreasury, "Bitcoin change can go outside the treasury"),
    (EditionRule::RivalLeadersMeet, "a limit can count a request twice, or refuse a slow one"),
    (EditionRule::SignedSharesAreKept, "a malicious holder can certify a new key that has no shares"),
    (EditionRule::EncryptedFrames, "an old share can stay in memory after a refresh"),
    (EditionRule::CheckedRepeats, "an old client's wrong `repeats` can charge a card twice"),
    (EditionRule::RestrictionsLiftNoDenial, "some permissive changes skip the time lock"),
    (EditionRule::InheritedUnits, "a chain with other decimals can restart a limit's count"),
    (EditionRule::FailingRulesDenyAllowances, "a failing rule is ignored for allowances of unlisted tokens"),
    (EditionRule::CompleteApprovalText, "the text that approvers sign omits facts, and a payee's name can imitate it"),
    (EditionRule::SolanaAccountControl, "Solana rules can miss a stranger's account, or SOL that is lost by wrapping"),
    (EditionRule::StrictPaymentFiles, "a payment file can hide a transfer, or its bank from a rule"),
];

pub fn known_defects(bundle: &Bundle) -> impl Iterator<Item = Finding> + use<> {
    old_edition(bundle.edition()).into_iter().chain(legacy_engine(bundle.ecdsa_engine()))
}

fn old_edition(edition: Edition) -> Option<Finding> {
    let defects: Vec<_> = DEFECTS.iter().filter(|(fix, _)| edition.lacks(*fix)).map(|(_, text)| *text).collect();
    if defects.is_empty() {
        return None;
    }
    let message = format!("bundle edition {edition} has known defects ({})", defects.join("; "));
    let remedy = format!(
        "update every node, then activate a bundle with `edition = {}`; see docs/operate/upgrades.md#editions, and \
         docs/operate/upgrades.md#split-votes if votes have split",
        Edition::NEWEST
    );
    Some(Finding::warning(FindingKind::OldEdition, "bundle", message, remedy))
}

fn legacy_engine(engine: EcdsaEngine) -> Option<Finding> {
    let message = "the legacy ECDSA engine has known defects (a malicious peer's guesses at a stored secret add up \
        until the key is refreshed; repeated crashes while signing can block a key)";
    let remedy = "activate a bundle with `ecdsa_engine = \"native\"`, then refresh each ECDSA key; see \
        docs/operate/upgrades.md";
    (engine == EcdsaEngine::Legacy).then(|| Finding::warning(FindingKind::LegacyEngine, "bundle", message, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_name_only_the_defects_that_apply_and_leave_the_cluster_healthy() {
        assert_eq!((old_edition(Edition::NEWEST), legacy_engine(EcdsaEngine::Native)), (None, None));
        assert_eq!(old_edition(Edition::Four), None);
        assert!(!legacy_engine(EcdsaEngine::Legacy).unwrap().is_critical());
        for edition in [Edition::One, Edition::Two, Edition::Three] {
            let notice = old_edition(edition).unwrap();
            assert!(!notice.is_critical() && notice.message.contains("can split"), "{notice}");
            assert!(notice.message.contains("skip the time lock"), "{notice}");
        }
    }
}

use super::*;
use crate::model::{Finding, FindingKind};
use tally_domain::UnixMillis;
use tally_domain::intent::NOTE_MAX_BYTES;
use tally_tokenization::plaintext::contains_pan;

fn findings(transaction: &str) -> Vec<StoredFinding> {
    let stored = |number: usize| {
        let (keys, chain, detail) = Default::default();
        let kind = FindingKind::UnexplainedTransaction;
        let subject = number.to_string();
        let transaction = transaction.into();
        let finding = Finding { kind, subject, keys, chain, transaction, detail };
        StoredFinding { id: finding.id(), finding, found_at: UnixMillis(0), action: None, accepted: None }
    };
    (0..NOTE_FINDINGS_MAX).map(stored).collect()
}

#[test]
fn no_transaction_hash_makes_a_node_refuse_the_note() {
    const CARD: &str = "4111111111111111";
    assert!(contains_pan(CARD.as_bytes()));
    for (prefix, filler) in [("", "a"), ("", "0"), ("0x", "a"), ("0x", "0")] {
        for before in 0..=48 {
            let hash = format!("{prefix}{}{CARD}{}", filler.repeat(before), filler.repeat(48 - before));
            let note = note(&findings(&hash));
            assert!(note.contains(&hash) && note.len() <= NOTE_MAX_BYTES && !contains_pan(note.as_bytes()), "{note}");
        }
    }
    for other in [CARD, "a\nb", &"a".repeat(300)] {
        assert!(!note(&findings(other)).contains(other));
    }
}

/// Notes in the logs contain these IDs. With other IDs, a rebuilt state file would freeze again.
#[test]
fn the_id_of_a_finding_never_changes() {
    assert_eq!(findings("")[0].id, "omwqmzmmpzvvvwlzuqlspoxv");
}

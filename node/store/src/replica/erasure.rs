//! Recognises journal entries that may have erased a secret, which an earlier snapshot of the store still contains.
//!
//! It examines the statements in the entry, so it also works for entries of another owner or another release. A
//! statement counts as an erasure unless it is known to be harmless. An omission here therefore costs only a snapshot.

use super::Entry;
use super::changes::Changes;

/// Tables that change in daily use, and from which the node never promises to erase anything.
const TABLES_WITHOUT_SECRETS: &[&str] = &[
    "approval",
    "attempt",
    "backup_generation",
    "backup_key",
    "backup_page",
    "backup_row",
    "bundle",
    "bundle_active",
    "bundle_round",
    "checkpoint",
    "claim",
    "compaction",
    "content",
    "cosigned_checkpoint",
    "expiry_mark",
    "freeze",
    "incarnation",
    "interrupted_check",
    "kept_key",
    "line",
    "line_field",
    "line_name",
    "log_reference",
    "peer_head",
    "peer_kept",
    "pending_check",
    "replica",
    "request",
    "sink",
    "time_stamp",
    "token_bucket",
    "token_import",
    "tombstone",
    "tombstone_expiry",
    "waiting",
    "witness_alarm",
];

/// Updates of other tables that change only a counter.
const COUNTER_UPDATES: [&str; 3] = [
    "UPDATE kek_version SET wraps = wraps + 1 WHERE",
    "UPDATE token SET uses_left = ?3 WHERE",
    "UPDATE token SET backup_page = ?4 WHERE",
];

impl Entry {
    /// Whether this entry may have deleted or overwritten a card, a share or a key.
    pub fn may_erase_secrets(&self) -> bool {
        !Changes::read(&self.changes).is_ok_and(|changes| changes.has_only(is_harmless))
    }
}

fn is_harmless(sql: &str) -> bool {
    let verbs = ["INSERT INTO ", "INSERT OR REPLACE INTO ", "UPDATE ", "DELETE FROM "];
    let table = verbs.iter().find_map(|verb| sql.strip_prefix(verb)?.split_whitespace().next());
    (sql.starts_with("INSERT INTO ") && !sql.contains("UPDATE"))
        || sql.starts_with("INSERT OR IGNORE INTO ")
        || table.is_some_and(|table| TABLES_WITHOUT_SECRETS.contains(&table))
        || COUNTER_UPDATES.iter().any(|update| sql.starts_with(update))
}

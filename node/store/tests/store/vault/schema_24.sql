-- Takes a store of schema 29 that has no packed values back to schema 24.
DROP TRIGGER log_is_never_cut;
CREATE TRIGGER log_is_never_cut BEFORE DELETE ON log
BEGIN SELECT RAISE(ABORT, 'the log is append-only'); END;
DROP TABLE spent_at;
DROP TABLE tombstone;
DROP TABLE tombstone_kind;
DROP TABLE log_start;

DROP TABLE tree_hash;

DROP TRIGGER log_keeps_referenced_entries;
DROP TABLE compaction;
DROP TABLE log_reference;
DROP TABLE boot_certificate;

INSERT INTO backup_row SELECT domain, 1, token, backup_page FROM token;
DROP INDEX token_by_backup_page;
ALTER TABLE token DROP COLUMN backup_page;
PRAGMA user_version = 24;

-- Takes a store of schema 32 that has no packed values back to schema 24.
DROP TRIGGER tombstone_only_expires;
CREATE TRIGGER tombstone_is_never_forgotten BEFORE DELETE ON tombstone
BEGIN SELECT RAISE(ABORT, 'a request ID is never forgotten'); END;
DROP TABLE expiry_mark;
DROP TABLE tombstone_expiry;
DROP TRIGGER expiry_ends_with_intent;
DROP TRIGGER expiry_ends_with_request;
DROP TABLE request_expiry;

DROP TABLE kept_key;
DROP TABLE bundle_round;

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

-- Undoes the migrations since the previous release, newest first. src/downgrade.rs names that release and its schema.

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

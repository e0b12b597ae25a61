-- No existing table gets a column, because SQLite would first check all of its rows.

-- The `not_before` of each request whose exact action lets its tombstone expire. `seq` is that of `request`.
CREATE TABLE request_expiry (
    seq        INTEGER PRIMARY KEY,
    not_before INTEGER NOT NULL
) STRICT;
CREATE TRIGGER expiry_ends_with_request AFTER DELETE ON request
BEGIN DELETE FROM request_expiry WHERE seq = OLD.seq; END;
CREATE TRIGGER expiry_ends_with_intent AFTER UPDATE OF intent_digest ON request
BEGIN DELETE FROM request_expiry WHERE seq = OLD.seq; END;

-- The tombstones of those requests, oldest first.
CREATE TABLE tombstone_expiry (
    not_before INTEGER NOT NULL,
    request    BLOB    NOT NULL CHECK (length(request) = 16),
    kind       INTEGER NOT NULL REFERENCES tombstone_kind (id),
    PRIMARY KEY (not_before, request, kind)
) STRICT, WITHOUT ROWID;

-- The latest `not_before` that has expired, here or at a sync source. No row before that.
CREATE TABLE expiry_mark (
    one        INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    not_before INTEGER NOT NULL
) STRICT;

-- Tombstones expire oldest first, so this search ends at its first row.
DROP TRIGGER tombstone_is_never_forgotten;
CREATE TRIGGER tombstone_only_expires BEFORE DELETE ON tombstone
WHEN NOT EXISTS (SELECT 1 FROM tombstone_expiry
                 WHERE not_before <= (SELECT not_before FROM expiry_mark) AND request = OLD.request AND kind = OLD.kind)
BEGIN SELECT RAISE(ABORT, 'a request ID is never forgotten, unless the expiry mark covers it'); END;

-- From this schema on, large values may be packed (src/packed.rs). No existing table changes, so this migration takes no
-- time. The node compacts existing rows while it serves.

-- The boot certificates in stored votes: one row for each start of each node. Packed values refer to them by `id`.
CREATE TABLE boot_certificate (
    id       INTEGER PRIMARY KEY,
    envelope BLOB NOT NULL UNIQUE
) STRICT;
CREATE TRIGGER boot_certificate_is_never_changed BEFORE UPDATE ON boot_certificate
BEGIN SELECT RAISE(ABORT, 'log entries and results refer to boot certificates'); END;
CREATE TRIGGER boot_certificate_is_never_deleted BEFORE DELETE ON boot_certificate
BEGIN SELECT RAISE(ABORT, 'log entries and results refer to boot certificates'); END;

-- The requests whose rows may refer to an entry in a block of 256 log entries.
CREATE TABLE log_reference (
    block   INTEGER NOT NULL,
    tenant  TEXT    NOT NULL,
    request BLOB    NOT NULL CHECK (length(request) = 16),
    PRIMARY KEY (block, tenant, request)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER log_keeps_referenced_entries BEFORE DELETE ON log
WHEN EXISTS (SELECT 1 FROM log_reference WHERE block = OLD.idx / 256)
BEGIN SELECT RAISE(ABORT, 'a stored request refers to this log entry'); END;

-- The log entries whose requests are still to be compacted. The row is deleted when none is left.
CREATE TABLE compaction (
    one       INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    next_leaf INTEGER NOT NULL,
    end_leaf  INTEGER NOT NULL
) STRICT;
INSERT INTO compaction SELECT 1, 0, idx + 1 FROM log ORDER BY idx DESC LIMIT 1;

-- The archive key, encrypted by the HSM. This table and the next survive a downgrade, so they may exist.
CREATE TABLE IF NOT EXISTS archive_key (
    one    INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    sealed BLOB    NOT NULL
) STRICT;

-- The segments of the log that are in the archive, without gaps from entry 0. `end_entry` is the first entry after one.
CREATE TABLE IF NOT EXISTS archive_segment (
    end_entry   INTEGER NOT NULL PRIMARY KEY,
    first_entry INTEGER NOT NULL CHECK (first_entry < end_entry),
    root        BLOB    NOT NULL CHECK (length(root) = 32),
    newest_at   INTEGER NOT NULL
) STRICT;

-- The first entry that is still in `log`, and the `archived` entry that announced the drop. No row before the first drop.
CREATE TABLE log_start (
    one          INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    first_stored INTEGER NOT NULL,
    announced_by INTEGER NOT NULL CHECK (announced_by >= first_stored)
) STRICT;

-- Only archived entries before the start may go. The last entry always stays, because it gives the log its size.
DROP TRIGGER log_is_never_cut;
CREATE TRIGGER log_is_never_cut BEFORE DELETE ON log
WHEN OLD.idx >= COALESCE((SELECT first_stored FROM log_start), 0)
  OR OLD.idx >= COALESCE((SELECT MAX(end_entry) FROM archive_segment), 0)
  OR OLD.idx = (SELECT MAX(idx) FROM log)
BEGIN SELECT RAISE(ABORT, 'the log is append-only'); END;

-- What many tombstones have in common, so that long names do not make them larger. `refused` is a reason code, or empty.
CREATE TABLE tombstone_kind (
    id        INTEGER PRIMARY KEY,
    tenant    TEXT    NOT NULL,
    client    TEXT    NOT NULL,
    key       TEXT    NOT NULL,
    action    INTEGER NOT NULL,
    completed INTEGER NOT NULL CHECK (completed IN (0, 1)),
    refused   TEXT    NOT NULL,
    inherited INTEGER NOT NULL CHECK (inherited IN (0, 1)),
    UNIQUE (tenant, client, key, action, completed, refused, inherited)
) STRICT;

-- One row for each tenant and request ID. It has no second index, which would add half to its size.
CREATE TABLE tombstone (
    request       BLOB    NOT NULL CHECK (length(request) = 16),
    kind          INTEGER NOT NULL REFERENCES tombstone_kind (id),
    intent_digest BLOB    NOT NULL CHECK (length(intent_digest) = 32),
    received_at   INTEGER NOT NULL,
    first_entry   INTEGER,
    result_entry  INTEGER,
    PRIMARY KEY (request, kind)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER tombstone_is_never_forgotten BEFORE DELETE ON tombstone
BEGIN SELECT RAISE(ABORT, 'a request ID is never forgotten'); END;

-- The size of the log when each row of `spent` was written, so that the row can go with the log entries of its vote.
CREATE TABLE spent_at (
    log_size     INTEGER NOT NULL,
    presignature BLOB    NOT NULL,
    PRIMARY KEY (log_size, presignature)
) STRICT, WITHOUT ROWID;

-- These tables exist already if the store has been downgraded, which keeps them.

-- Public checkpoints with the verified cosignatures of log witnesses. Position 0 is the newest.
CREATE TABLE IF NOT EXISTS cosigned_checkpoint (
    position INTEGER NOT NULL PRIMARY KEY,
    note     TEXT    NOT NULL
) STRICT;

-- Sinks whose log witness has seen a longer or a different log.
CREATE TABLE IF NOT EXISTS witness_alarm (
    sink           TEXT    NOT NULL PRIMARY KEY,
    origin         TEXT    NOT NULL,
    since          INTEGER NOT NULL,
    witnessed_size INTEGER NOT NULL,
    own_size       INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- The newest RFC 3161 time stamps of public checkpoints.
CREATE TABLE IF NOT EXISTS time_stamp (
    number      INTEGER NOT NULL PRIMARY KEY,
    sink        TEXT    NOT NULL,
    received_at INTEGER NOT NULL,
    size        INTEGER NOT NULL,
    note        TEXT    NOT NULL,
    response    BLOB    NOT NULL
) STRICT;

-- The last part of the public checkpoint's origin. There is no row before the first accepted restore.
CREATE TABLE IF NOT EXISTS restore_mark (
    id   INTEGER NOT NULL PRIMARY KEY CHECK (id = 0),
    mark TEXT    NOT NULL
) STRICT;

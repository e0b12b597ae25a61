-- Backups of what has one home. All of these tables stay empty on a node without a recovery key.

-- Keys of the token, wrapped to a recovery key when they were made. A row goes when its key is destroyed.
CREATE TABLE key_copy (
    object       BLOB    NOT NULL PRIMARY KEY CHECK (length(object) = 16),
    recovery_key BLOB    NOT NULL,
    carrier      BLOB    NOT NULL,
    wrapped      BLOB    NOT NULL,
    public_key   BLOB    NOT NULL,
    proven       INTEGER NOT NULL DEFAULT 0
) STRICT;

-- `file` includes the first `saved` of a key's `changes`. A domain's rows have taken `places` places on pages. Its rows from
-- before the tracking are taken in kind by kind: `older_kind` and `older_after` say how far that is, until it is done.
CREATE TABLE backup_key (
    name        TEXT    NOT NULL PRIMARY KEY,
    domain      INTEGER UNIQUE REFERENCES token_domain (id),
    changes     INTEGER NOT NULL DEFAULT 1,
    saved       INTEGER NOT NULL DEFAULT 0,
    file        BLOB,
    places      INTEGER NOT NULL DEFAULT 0,
    older_kind  INTEGER,
    older_after TEXT    NOT NULL DEFAULT ''
) STRICT, WITHOUT ROWID;

-- `outdated`: a row has moved to a higher page.
CREATE TABLE backup_page (
    domain   INTEGER NOT NULL,
    page     INTEGER NOT NULL,
    changes  INTEGER NOT NULL DEFAULT 1,
    saved    INTEGER NOT NULL DEFAULT 0,
    file     BLOB,
    outdated INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (domain, page)
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_page_outdated ON backup_page (domain, page) WHERE outdated = 1;

-- Kind: 1 a token, 2 a bucket, 3 an import, by its id in hex.
CREATE TABLE backup_row (
    domain INTEGER NOT NULL,
    kind   INTEGER NOT NULL CHECK (kind IN (1, 2, 3)),
    name   TEXT    NOT NULL,
    page   INTEGER NOT NULL,
    PRIMARY KEY (domain, kind, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_row_by_page ON backup_row (domain, page);

CREATE TABLE backup_generation (
    id         INTEGER PRIMARY KEY CHECK (id = 1),
    generation INTEGER NOT NULL
) STRICT;

-- Keys that came from another machine's backup. A node does not start while one is not done.
-- `seen` is the time of the newest manifest of a former machine that the restore has read.
CREATE TABLE restored_key (
    name TEXT    NOT NULL PRIMARY KEY,
    file BLOB    NOT NULL CHECK (length(file) = 32),
    seen INTEGER NOT NULL,
    done INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;

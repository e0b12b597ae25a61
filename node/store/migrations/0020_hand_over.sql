-- The hand-over to a machine that came after the cluster was founded; a founder has no row. Asked before every vote.
CREATE TABLE hand_over (
    one      INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    needed   INTEGER NOT NULL,
    finished INTEGER NOT NULL CHECK (finished IN (0, 1))
) STRICT;

-- How much each node has told. `next` is where its next page begins, and NULL after its last.
CREATE TABLE teller (
    teller TEXT    NOT NULL PRIMARY KEY,
    next   BLOB,
    pages  INTEGER NOT NULL,
    ids    INTEGER NOT NULL,
    claims INTEGER NOT NULL,
    names  INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- What other nodes have done for requests. It is apart from `request` and `attempt`, so that nothing frees these ids, and nothing takes
-- these attempts for this node's own. Rows are small and come in the order of their keys.
CREATE TABLE bound_request (
    tenant  TEXT NOT NULL,
    request BLOB NOT NULL CHECK (length(request) = 16),
    body    BLOB NOT NULL,
    PRIMARY KEY (tenant, request)
) STRICT, WITHOUT ROWID;

-- Names of keys as each teller has them, unchecked. Those that are believed are in `key` and `hsm_key` too.
CREATE TABLE told_name (
    name        TEXT NOT NULL,
    teller      TEXT NOT NULL,
    record      BLOB NOT NULL,
    certificate BLOB NOT NULL,
    intent      BLOB NOT NULL,
    PRIMARY KEY (name, teller)
) STRICT;

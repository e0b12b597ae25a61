-- What a replica knows of its place in the node's journal (docs/replicas.md). Followers of every later schema write these
-- two tables by themselves, so their columns stay as they are.
CREATE TABLE replica (
    one      INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    -- 0 again when the store has left its journal.
    active   INTEGER NOT NULL,
    -- Counts the steps that changed what a node keeps in memory.
    revision INTEGER NOT NULL
) STRICT;

-- Who wrote which entries: a row for each time that a replica became the owner.
CREATE TABLE term (
    first INTEGER NOT NULL PRIMARY KEY,
    last  INTEGER NOT NULL,
    id    BLOB    NOT NULL CHECK (length(id) = 16)
) STRICT;

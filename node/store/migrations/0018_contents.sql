-- Where the log has each content that travelled beside an intent. The log is its only copy.
CREATE TABLE content (
    id         BLOB    NOT NULL PRIMARY KEY CHECK (length(id) = 32),
    first_leaf INTEGER NOT NULL CHECK (first_leaf >= 0)
) STRICT, WITHOUT ROWID;

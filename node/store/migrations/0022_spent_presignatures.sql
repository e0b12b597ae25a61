-- The bindings of presignatures that were made ahead of time and have served a vote. They are public, and kept for ever.
CREATE TABLE spent (
    presignature BLOB NOT NULL PRIMARY KEY CHECK (length(presignature) = 32)
) STRICT, WITHOUT ROWID;

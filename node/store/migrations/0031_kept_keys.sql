-- The records of generated keys that this node may have signed. No retry replaces their shares.
CREATE TABLE kept_key (
    name   TEXT NOT NULL PRIMARY KEY,
    record BLOB NOT NULL
) STRICT;

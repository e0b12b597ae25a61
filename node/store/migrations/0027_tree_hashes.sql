-- The Merkle root of every 256^level aligned log entries. Checkpoints add the new hashes, and the node computes those of
-- existing entries in the background. The rows outlive the entries.
CREATE TABLE tree_hash (
    level INTEGER NOT NULL,
    idx   INTEGER NOT NULL,
    hash  BLOB    NOT NULL,
    PRIMARY KEY (level, idx)
) STRICT, WITHOUT ROWID;

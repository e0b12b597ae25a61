-- What a peer has signed of its own starts and log, and which of its starts were seen: one value, as `tally-signer` encodes it.
CREATE TABLE peer_kept (
    node TEXT NOT NULL PRIMARY KEY,
    kept BLOB NOT NULL
) STRICT;

-- One Merkle frontier for each 16,384 leaves, so that the root over any first part of the log takes no longer to compute.
CREATE TABLE old_frontier (
    place    INTEGER PRIMARY KEY,
    size     INTEGER NOT NULL,
    frontier BLOB    NOT NULL
) STRICT;
INSERT INTO old_frontier (place, size, frontier) SELECT size / 16384, size, frontier FROM checkpoint;

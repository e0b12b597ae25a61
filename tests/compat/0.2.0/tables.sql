-- One row, at which all writers meet. The term decides who may write; the clock only says when another may try.
CREATE TABLE IF NOT EXISTS tally_owner (
    one        int PRIMARY KEY CHECK (one = 1),
    layout     int NOT NULL,
    node       text NOT NULL,
    sealed_key bytea NOT NULL,
    state      text NOT NULL CHECK (state IN ('moving', 'ready', 'moved')),
    -- Null when the last owner has let go.
    term       bytea,
    holder     text NOT NULL,
    -- Where the holder listens, sealed.
    listeners  bytea NOT NULL,
    until      timestamptz NOT NULL,
    -- The start and timeline of the server that was last seen.
    server     text NOT NULL,
    head       bigint NOT NULL,
    head_term  bytea NOT NULL,
    -- Bytes of all entries so far.
    written    bigint NOT NULL
-- The row changes with every entry: room on its page keeps these updates out of the index.
) WITH (fillfactor = 10, autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_scale_factor = 0);

CREATE TABLE IF NOT EXISTS tally_journal (seq bigint PRIMARY KEY, term bytea NOT NULL, sealed bytea NOT NULL);

CREATE TABLE IF NOT EXISTS tally_snapshot (
    id      bytea PRIMARY KEY,
    seq     bigint NOT NULL,
    bytes   bigint NOT NULL,
    written bigint NOT NULL,
    made    timestamptz NOT NULL
);

CREATE TABLE IF NOT EXISTS tally_piece (snapshot bytea, number bigint, sealed bytea NOT NULL, PRIMARY KEY (snapshot, number));

-- How far each replica's copy is. Nobody becomes the owner while another has more.
CREATE TABLE IF NOT EXISTS tally_replica (
    address text PRIMARY KEY,
    seq     bigint NOT NULL,
    behind  bigint NOT NULL,
    version text NOT NULL,
    schema  bigint NOT NULL,
    seen    timestamptz NOT NULL
);

-- Ciphertext does not compress.
ALTER TABLE tally_journal ALTER sealed SET STORAGE EXTERNAL;
ALTER TABLE tally_piece ALTER sealed SET STORAGE EXTERNAL;

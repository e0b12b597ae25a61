-- One row, at which all writers meet. The term decides who may write; the clock only says when another may try.
CREATE TABLE IF NOT EXISTS tally_owner (
    one        int PRIMARY KEY,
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
-- The row changes with every entry: room on its page keeps most updates out of the index.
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

-- While an old database snapshot is open, PostgreSQL keeps every version of the owner's row. The row therefore moves to
-- a higher key every 32 entries and every second, so that the index leads past the old versions. The rest of this file
-- may also be run on the tables of 0.2.0, whose statements continue to work.
ALTER TABLE tally_owner DROP CONSTRAINT IF EXISTS tally_owner_one_check;

CREATE OR REPLACE FUNCTION tally_owner_key() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    in_use boolean;
BEGIN
    IF TG_OP = 'INSERT' THEN
        -- There is never a second row. One that is not in use has the key 1, so the primary key rejects another.
        EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE state = ''ready'')', TG_RELID::regclass) INTO in_use;
        IF in_use THEN
            RETURN NULL;
        END IF;
    ELSIF NEW.state <> 'ready' THEN
        NEW.one := 1;
    ELSIF NEW.head / 32 <> OLD.head / 32 OR date_trunc('second', NEW.until) <> date_trunc('second', OLD.until) THEN
        NEW.one := OLD.one % 2147483647 + 1;
    END IF;
    RETURN NEW;
END $$;

DROP TRIGGER IF EXISTS tally_owner_key ON tally_owner;
CREATE TRIGGER tally_owner_key BEFORE INSERT OR UPDATE ON tally_owner FOR EACH ROW EXECUTE FUNCTION tally_owner_key();

-- Ciphertext does not compress.
ALTER TABLE tally_journal ALTER sealed SET STORAGE EXTERNAL;
ALTER TABLE tally_piece ALTER sealed SET STORAGE EXTERNAL;

-- Checks of a peer's messages that were cut off: a repetition is for a person to look at. Times are milliseconds.
CREATE TABLE interrupted_check (
    key     TEXT    NOT NULL,
    peer    TEXT    NOT NULL,
    times   INTEGER NOT NULL CHECK (times > 0),
    last_at INTEGER NOT NULL,
    PRIMARY KEY (key, peer)
) STRICT, WITHOUT ROWID;

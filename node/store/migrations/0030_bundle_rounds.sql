-- For each proposed bundle, the latest voting rounds in which this node was ready and in which it has voted.
CREATE TABLE bundle_round (
    previous   BLOB    NOT NULL CHECK (length(previous) = 32),
    digest     BLOB    NOT NULL CHECK (length(digest) = 32),
    repeatable INTEGER NOT NULL CHECK (repeatable IN (0, 1)),
    voted      INTEGER NOT NULL CHECK (voted = (proof IS NOT NULL)),
    version    INTEGER NOT NULL,
    number     INTEGER NOT NULL,
    proof      BLOB,
    PRIMARY KEY (previous, digest, repeatable, voted)
) STRICT, WITHOUT ROWID;

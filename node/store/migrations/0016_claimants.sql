-- Whose a claim is: what it pays for, which happens once, and the request that asks. Of claims from before this table the intent is
-- not known: each request's are of a claimant of their own, in everybody's way until they are forgotten. Such a claimant has a number
-- in digits for a name, which no hash is.
CREATE TABLE claim_of_claimant (
    line      BLOB    NOT NULL CHECK (length(line) = 32),
    size      INTEGER NOT NULL CHECK (size BETWEEN 0 AND 32),
    from_unit BLOB    NOT NULL CHECK (length(from_unit) = 16),
    to_unit   BLOB    NOT NULL CHECK (length(to_unit) = 16 AND to_unit > from_unit),
    once      BLOB    NOT NULL CHECK (length(once) = 32),
    request   BLOB    NOT NULL CHECK (length(request) = 16),
    nth       INTEGER NOT NULL,
    first     INTEGER NOT NULL,
    last      INTEGER NOT NULL CHECK (last >= first),
    PRIMARY KEY (line, size, from_unit, once, request, nth)
) STRICT, WITHOUT ROWID;
INSERT INTO claim_of_claimant
    SELECT line, size, from_unit, to_unit,
           CAST(printf('%032d', DENSE_RANK() OVER (ORDER BY tenant, request)) AS BLOB), request, nth, first, last
    FROM claim;

-- Whether this node has voted for the request, in an attempt or outside one: then its id is never free again, also when the claims
-- are forgotten. NULL is not known: a request from before this column without a claim.
ALTER TABLE request ADD COLUMN voted INTEGER CHECK (voted IN (0, 1));
UPDATE request SET voted = 1 WHERE (tenant, request) IN (SELECT tenant, request FROM claim);

DROP TABLE claim;
ALTER TABLE claim_of_claimant RENAME TO claim;
CREATE INDEX claim_by_claimant ON claim (once, line);
CREATE INDEX claim_by_age ON claim (line, last);

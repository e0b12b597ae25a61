-- How far each sink of events has come in the log. A row stays when its sink leaves the configuration.
CREATE TABLE sink (
    name          TEXT    NOT NULL PRIMARY KEY,
    leaf          INTEGER NOT NULL,
    slot          INTEGER NOT NULL,
    since         TEXT    NOT NULL,
    failing_since INTEGER
) STRICT, WITHOUT ROWID;

-- The first leaf of the step that took the id: events find the intent there. Unknown for the requests so far.
ALTER TABLE request ADD COLUMN first_leaf INTEGER;

-- The key of a freeze, or '' for everything. It stays when the freeze is lifted, for the event of that.
ALTER TABLE freeze ADD COLUMN scope TEXT;
UPDATE freeze SET scope = COALESCE(key, '') WHERE statement IS NOT NULL;

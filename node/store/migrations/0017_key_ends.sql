-- Keys that are retired or destroyed, whether this node holds them or not, with the certificate of the last step. Their rows in `key`
-- and `hsm_key` stay, so that names and public keys do; an erased share is an empty one. Asked before every vote, release and completion.
CREATE TABLE key_end (
    name        TEXT NOT NULL PRIMARY KEY,
    state       TEXT NOT NULL CHECK (state IN ('retired', 'destroying', 'destroyed')),
    certificate BLOB NOT NULL
) STRICT;
CREATE TRIGGER key_end_is_never_forgotten BEFORE DELETE ON key_end
BEGIN SELECT RAISE(ABORT, 'a retired key does not come back'); END;

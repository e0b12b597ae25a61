-- Epochs of the shares of threshold keys. The active share stays in `key`.
CREATE TABLE key_epoch (
    name         TEXT    NOT NULL,
    epoch        INTEGER NOT NULL,
    record       BLOB    NOT NULL,
    state        TEXT    NOT NULL CHECK (state IN ('prepared', 'voted', 'active', 'discarded', 'replaced', 'erased')),
    request      BLOB    CHECK ((state = 'prepared') = (request IS NOT NULL)),
    -- Prepared: when the request expires. Replaced or erased: up to when a leader asks these holders about requests.
    until        INTEGER,
    sealed_share BLOB    CHECK ((state IN ('prepared', 'voted')) = (sealed_share IS NOT NULL)),
    certificate  BLOB    CHECK ((state = 'active') = (certificate IS NOT NULL)),
    PRIMARY KEY (name, epoch)
) STRICT;

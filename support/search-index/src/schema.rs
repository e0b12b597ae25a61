//! The tables of the index.
//!
//! `leaf` is the index of an audit log entry, and `seq` is the entry of a request's first indexed event. `groups` lists
//! the groups asked for approval, each enclosed in commas.
//!
//! - `request` holds everything that a search reads in one narrow row, so the worst case is a single table scan. `low`
//!   and `high` are the smallest and largest amount in sortable form. `payees` and `words` (the client's note) are in
//!   lower case. `signed` is the time of the first signature.
//! - `detail` holds the rest of a request. `particulars` is the JSON of `Particulars`.
//! - `payment` holds a request's movements. `place` is a movement's position among those of its `flow`.
//! - `paid` lists every address in the requests that a key has signed. `likeness` holds the first and last characters
//!   of an address, so that lookalike addresses have the same value.
//! - `requester` says who asked for a freeze, an unfreeze or a veto. `leaf` is the entry that carried it out.
//! - `advice.rs`, `class.rs`, `coverage.rs`, `ledger.rs`, `outflow.rs`, `forwards.rs`, `totals.rs`, `trigrams.rs` and
//!   `retention.rs` explain the other tables.

/// Schema version. A file with a different version is rebuilt, never migrated.
pub(crate) const SCHEMA_VERSION: u32 = 6;

pub(crate) const SCHEMA: &str = "
    CREATE TABLE position (next INTEGER NOT NULL, hash BLOB) STRICT;
    CREATE TABLE gap (end_leaf INTEGER PRIMARY KEY, end_time INTEGER NOT NULL, next INTEGER NOT NULL, hash BLOB) STRICT;
    CREATE TABLE log_mark (leaf INTEGER NOT NULL, time INTEGER NOT NULL) STRICT;
    CREATE TABLE start (leaf INTEGER PRIMARY KEY, time INTEGER NOT NULL, down_since INTEGER) STRICT;
    CREATE TABLE pruned_day (time INTEGER PRIMARY KEY) STRICT;

    CREATE TABLE class (
        id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, key TEXT NOT NULL, groups TEXT NOT NULL, kind TEXT NOT NULL,
        chain TEXT NOT NULL, assets TEXT NOT NULL, whole_cluster INTEGER NOT NULL, requests INTEGER NOT NULL DEFAULT 0,
        UNIQUE (tenant, key, groups, kind, chain, assets, whole_cluster)
    ) STRICT;
    CREATE TABLE request (
        seq INTEGER PRIMARY KEY, class INTEGER NOT NULL, time INTEGER NOT NULL, tenant TEXT NOT NULL, key TEXT NOT NULL,
        state TEXT NOT NULL, groups TEXT NOT NULL, low TEXT, high TEXT, words TEXT NOT NULL, payees TEXT NOT NULL,
        signed INTEGER
    ) STRICT;
    CREATE INDEX request_by_class ON request (class);
    CREATE TRIGGER request_added AFTER INSERT ON request BEGIN
        UPDATE class SET requests = requests + 1 WHERE id = new.class;
        INSERT OR IGNORE INTO trigram_queue VALUES (new.seq);
    END;
    CREATE TRIGGER request_moved AFTER UPDATE OF class ON request BEGIN
        UPDATE class SET requests = requests + 1 WHERE id = new.class;
        UPDATE class SET requests = requests - 1 WHERE id = old.class;
        DELETE FROM class WHERE id = old.class AND requests = 0;
    END;
    CREATE TRIGGER request_removed AFTER DELETE ON request BEGIN
        UPDATE class SET requests = requests - 1 WHERE id = old.class;
        DELETE FROM class WHERE id = old.class AND requests = 0;
        DELETE FROM trigram WHERE rowid = old.seq;
    END;
    CREATE VIRTUAL TABLE trigram USING fts5 (
        text, content = '', contentless_delete = 1, detail = none, tokenize = 'trigram case_sensitive 1'
    );
    CREATE TABLE trigram_queue (seq INTEGER PRIMARY KEY) STRICT;
    CREATE TABLE detail (
        seq INTEGER PRIMARY KEY, tenant TEXT NOT NULL, id TEXT NOT NULL, intent TEXT NOT NULL, client TEXT NOT NULL,
        action TEXT NOT NULL, note TEXT NOT NULL, summary TEXT NOT NULL, payments INTEGER NOT NULL,
        particulars TEXT NOT NULL, subject TEXT NOT NULL, exclusion TEXT, rule TEXT NOT NULL DEFAULT '',
        reason TEXT NOT NULL DEFAULT '', condition TEXT NOT NULL DEFAULT '', transaction_id TEXT NOT NULL DEFAULT '',
        reported TEXT NOT NULL DEFAULT '', reported_by TEXT NOT NULL DEFAULT '', UNIQUE (id, tenant)
    ) STRICT;
    CREATE INDEX detail_by_transaction ON detail (lower(transaction_id)) WHERE transaction_id <> '';
    CREATE TABLE payment (
        seq INTEGER NOT NULL, flow TEXT NOT NULL, place INTEGER NOT NULL, asset TEXT NOT NULL, amount TEXT NOT NULL,
        sortable TEXT NOT NULL, address TEXT NOT NULL, payee TEXT NOT NULL, likeness TEXT NOT NULL,
        PRIMARY KEY (seq, flow, place)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE paid (
        tenant TEXT NOT NULL, key TEXT NOT NULL, likeness TEXT NOT NULL, address TEXT NOT NULL,
        PRIMARY KEY (tenant, key, likeness, address)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE gain (
        tenant TEXT, key TEXT, address TEXT, asset TEXT, count INTEGER NOT NULL, amount BLOB NOT NULL,
        PRIMARY KEY (tenant, key, address, asset)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE requester (
        intent TEXT PRIMARY KEY, tenant TEXT NOT NULL, key TEXT NOT NULL, who TEXT NOT NULL, leaf INTEGER
    ) STRICT, WITHOUT ROWID;
    CREATE INDEX requester_by_leaf ON requester (leaf);
    CREATE TABLE event (
        leaf INTEGER NOT NULL, time INTEGER NOT NULL, kind TEXT NOT NULL, seq INTEGER, tenant TEXT, key TEXT,
        who TEXT NOT NULL, detail TEXT NOT NULL
    ) STRICT;
    CREATE INDEX event_by_request ON event (seq) WHERE seq IS NOT NULL;
    CREATE INDEX event_without_request ON event (time) WHERE seq IS NULL;
    CREATE INDEX event_by_time ON event (time);
    CREATE INDEX event_by_leaf ON event (leaf);

    CREATE VIEW counted_event AS
        SELECT event.rowid AS id, event.seq AS seq, leaf, event.time AS time, request.tenant AS tenant,
               request.key AS key, groups, kind, iif(kind = 'request.asked', '', who) AS who,
               iif(kind IN ('request.refused', 'limit.nearly_used', 'limit.reached'), detail, '') AS detail
        FROM event CROSS JOIN request ON request.seq = event.seq
        WHERE kind IN ('request.asked', 'request.signed', 'request.refused', 'request.approved', 'request.rejected',
                       'limit.nearly_used', 'limit.reached');
    CREATE VIEW signature AS
        SELECT event.rowid AS id, event.seq AS seq, leaf, event.time AS time, request.tenant AS tenant,
               request.key AS key, groups, state, exclusion, particulars,
               (SELECT booked FROM spend WHERE spend.seq = event.seq) AS booked
        FROM event CROSS JOIN request ON request.seq = event.seq CROSS JOIN detail ON detail.seq = event.seq
        WHERE kind = 'request.signed' AND NOT EXISTS (SELECT 1 FROM event AS earlier
            WHERE earlier.seq = event.seq AND earlier.kind = 'request.signed' AND earlier.rowid < event.rowid);
    CREATE TABLE event_total (
        per_key INTEGER, time INTEGER, tenant TEXT, key TEXT, groups TEXT, kind TEXT, who TEXT, detail TEXT,
        count INTEGER NOT NULL, PRIMARY KEY (per_key, time, tenant, key, groups, kind, who, detail)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE payment_total (
        per_key INTEGER, time INTEGER, tenant TEXT, key TEXT, groups TEXT, flow TEXT, asset TEXT, state TEXT,
        count INTEGER NOT NULL, amount BLOB NOT NULL,
        PRIMARY KEY (per_key, time, tenant, key, groups, flow, asset, state)
    ) STRICT, WITHOUT ROWID;

    CREATE TABLE early_outcome (
        tenant TEXT, id TEXT, leaf INTEGER, time INTEGER NOT NULL, data TEXT NOT NULL, PRIMARY KEY (tenant, id, leaf)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE spend (
        seq INTEGER PRIMARY KEY, slot TEXT NOT NULL, standing TEXT NOT NULL, time INTEGER NOT NULL, tenant TEXT NOT NULL,
        key TEXT NOT NULL, groups TEXT NOT NULL, chain TEXT NOT NULL, totals TEXT NOT NULL, state TEXT NOT NULL,
        leaf INTEGER NOT NULL, booked TEXT
    ) STRICT;
    CREATE INDEX spend_by_slot ON spend (slot, standing, leaf);
    CREATE TABLE outflow (
        tenant TEXT, key TEXT, time INTEGER, chain TEXT, asset TEXT, confirmed BLOB NOT NULL, unconfirmed BLOB NOT NULL,
        count INTEGER NOT NULL, funding BLOB NOT NULL, PRIMARY KEY (tenant, key, time, chain, asset)
    ) STRICT, WITHOUT ROWID;

    CREATE TABLE forward (
        seq INTEGER PRIMARY KEY, tenant TEXT NOT NULL, key TEXT NOT NULL, route TEXT NOT NULL, time INTEGER NOT NULL,
        result TEXT NOT NULL, status INTEGER NOT NULL
    ) STRICT;
    CREATE INDEX forward_by_route ON forward (tenant, key, route);
    CREATE INDEX forward_in_doubt ON forward (tenant, key, route) WHERE result = 'in_doubt';
    CREATE TABLE forward_total (
        tenant TEXT, key TEXT, route TEXT, result TEXT, status INTEGER, count INTEGER NOT NULL,
        PRIMARY KEY (tenant, key, route, result, status)
    ) STRICT, WITHOUT ROWID;
    CREATE TRIGGER forward_added AFTER INSERT ON forward BEGIN
        INSERT INTO forward_total VALUES (new.tenant, new.key, new.route, new.result, new.status, 1)
        ON CONFLICT DO UPDATE SET count = count + 1;
    END;
    CREATE TRIGGER forward_removed AFTER DELETE ON forward BEGIN
        UPDATE forward_total SET count = count - 1
        WHERE (tenant, key, route, result, status) = (old.tenant, old.key, old.route, old.result, old.status);
    END;";

/// Every ordinary table. Those that triggers maintain come first, so that emptying the others has nothing to update.
pub(crate) const TABLES: [&str; 21] = [
    "class",
    "forward_total",
    "position",
    "gap",
    "early_outcome",
    "log_mark",
    "start",
    "pruned_day",
    "trigram_queue",
    "event_total",
    "payment_total",
    "request",
    "detail",
    "payment",
    "paid",
    "gain",
    "requester",
    "event",
    "spend",
    "outflow",
    "forward",
];

/// The tables whose rows are deleted together with a request.
pub(crate) const REQUEST_TABLES: [&str; 5] = ["request", "detail", "payment", "event", "forward"];

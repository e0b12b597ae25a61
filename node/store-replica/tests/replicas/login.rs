//! Tests what a replica finds when it connects: a new login, several poolers, or an incomplete snapshot.

use crate::*;
use parking_lot::Mutex;

#[test]
fn each_connection_uses_the_newest_login_on_the_original_database() {
    let mut server = Postgres::start(free_port());
    server.sql(DB, "CREATE ROLE blue LOGIN PASSWORD 'first'; CREATE ROLE green LOGIN PASSWORD 'third'");
    server.sql(DB, "CREATE DATABASE blue");
    server.kill();
    server.put("pg_hba.conf", "host all tally 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n");
    server.run();

    // Without a name in the URL, the database is that of the first user.
    let url_of = |login: &str| format!("postgresql://{login}@127.0.0.1:{}", server.port);
    let file = Arc::new(Mutex::new(Ok::<_, String>(url_of("blue:first"))));
    let read = file.clone();
    let database = Database::new(&url_of("blue:first"), None, NO_STANDBY).unwrap();
    let database = database.with_login_reload(move || read.lock().clone().map(Arc::new));
    database.check().unwrap();

    server.sql(DB, "ALTER ROLE blue PASSWORD 'second'");
    assert!(matches!(expect_error(database.check()), ReplicaError::Refused { .. }));
    for content in [Ok(url_of("blue:second")), Err("unreadable".into()), Ok("no URL".into())] {
        *file.lock() = content;
        database.check().unwrap();
    }

    server.sql(DB, "ALTER ROLE blue NOLOGIN");
    for content in [url_of("green:third"), format!("postgresql://green:third@127.0.0.1:{}/other", free_port())] {
        *file.lock() = Ok(content);
        database.check().unwrap();
    }
}

#[test]
fn two_poolers_in_transaction_mode_are_always_rejected() {
    let server = Postgres::start(free_port());
    let ports = [free_port(), free_port()];
    let _poolers = ports.map(|port| server.pooler(port, "pool_mode = transaction"));
    let database = Database::new(&url(&ports, DB), None, NO_STANDBY).unwrap();
    for _ in 0..20 {
        assert!(matches!(expect_error(database.check()), ReplicaError::Pooler));
    }
}

#[test]
fn missing_piece_is_damage_unless_the_snapshot_was_replaced() {
    let server = Postgres::start(free_port());
    let _first = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    server.sql(DB, "DELETE FROM tally_piece");
    let error = expect_error(follow(&b.open()));
    assert!(matches!(&error, ReplicaError::Damaged { what } if what == "chunk 0 of the snapshot"), "{error}");

    // Every statement now sees another snapshot.
    let replace = "ALTER TABLE tally_snapshot RENAME TO original; CREATE VIEW tally_snapshot AS
                   SELECT uuid_send(gen_random_uuid()) AS id, seq, bytes, written, made FROM original";
    server.sql(DB, replace);
    let error = expect_error(follow(&b.open()));
    assert!(matches!(&error, ReplicaError::Unreachable { cause } if cause.contains("replaced")), "{error}");
}

//! Tests which PostgreSQL server configurations are accepted.

use crate::*;
use tally_store_replica::DurabilityRisk;

#[test]
fn non_durable_server_is_rejected_and_later_loss_of_durability_is_reported() {
    let server = Postgres::start(free_port());
    let check = |durability| Database::new(&url(&[server.port], DB), None, durability).unwrap().check();
    let risk =
        |durability| if let ReplicaError::NotDurable(risk) = expect_error(check(durability)) { risk } else { panic!() };
    assert_eq!(risk(Durability { standby: true, ..NO_STANDBY }), DurabilityRisk::NoStandby);
    assert!(expect_error(check(Durability { standby: true, ..NO_STANDBY })).may_be_outage());
    let a = Machine::first(&[server.port]);
    let owner = a.become_owner();
    append(&owner, 0..1);
    eventually("a status", || {
        Some(owner.status()).filter(|status| status.head == 1 && status.durability_risk.is_none())
    });
    let local = DurabilityRisk::Commit { actual: SynchronousCommit::Local, required: SynchronousCommit::On };
    for (setting, value, expected) in [
        ("fsync", "off", DurabilityRisk::Off("fsync")),
        ("full_page_writes", "off", DurabilityRisk::Off("full_page_writes")),
        ("synchronous_commit", "local", local),
    ] {
        server.set(setting, value);
        assert_eq!(risk(NO_STANDBY), expected);
        eventually("it is shown", || (owner.status().durability_risk == Some(expected.clone())).then_some(()));
        if setting == "synchronous_commit" {
            check(Durability { commit: SynchronousCommit::Local, ..NO_STANDBY }).unwrap();
        }
        assert_eq!(findings(&owner), [FindingKind::Database]);
        let on_zfs = check(Durability { full_page_writes: false, ..NO_STANDBY });
        assert_eq!(on_zfs.is_ok(), setting == "full_page_writes");
        server.set(setting, "on");
    }
}

#[test]
fn pooler_that_shares_sessions_is_rejected_before_anything_moves() {
    let server = Postgres::start(free_port());
    for mode in ["transaction", "statement", "transaction\nserver_round_robin = 1\nmin_pool_size = 2"] {
        let port = free_port();
        let _pooler = server.pooler(port, &format!("pool_mode = {mode}"));
        let machine = Machine::new("a", &[port]);
        let replica = machine.open();
        assert!(matches!(expect_error(replica.settings.database.check()), ReplicaError::Pooler), "{mode}");
        assert!(matches!(expect_error(replica.settings.sealed_key()), ReplicaError::Pooler), "{mode}");
        assert!(matches!(expect_error(move_in(&replica, |_| Ok(()))), ReplicaError::Pooler), "{mode}");
        assert_eq!(replica.store.replication_status(), Ok(tally_store::replica::ReplicationStatus::Empty));
    }
    assert_eq!(server.sql(DB, "SELECT count(*) FROM pg_class WHERE relname LIKE 'tally%'"), "0");
    let port = free_port();
    let _pooler = server.pooler(port, "pool_mode = session");
    let machine = Machine::first(&[port]);
    append(&machine.become_owner(), 0..2);
}

#[test]
fn ordinary_role_without_wal_functions_works_and_notices_a_restart() {
    let mut server = Postgres::start(free_port());
    // Amazon Aurora reports this error.
    let aurora = "CREATE OR REPLACE FUNCTION pg_catalog.pg_current_wal_lsn() RETURNS pg_lsn LANGUAGE plpgsql AS $$
                  BEGIN RAISE object_not_in_prerequisite_state USING MESSAGE = 'wal_level must be logical'; END $$";
    server.sql(DB, &format!("ALTER FUNCTION pg_current_wal_lsn RENAME TO withheld; {aurora}"));
    server.sql(DB, "CREATE ROLE node LOGIN; ALTER DATABASE postgres OWNER TO node");
    let a = Machine { url: url(&[server.port], DB).replace("tally@", "node@"), ..Machine::new("a", &[]) };
    move_in(&a.open(), |_| Ok::<_, ReplicaError>(())).unwrap();
    let owner = a.become_owner();
    let report = server.hold_snapshot(DB, "pg_class");
    append(&owner, 0..2);
    eventually("another role's snapshot is timed", || (owner.status().oldest_snapshot.as_secs() >= 1).then_some(()));
    drop((owner, report));
    server.kill();
    server.run();
    assert_eq!(follower_state(&a.open()), FollowerState::Vacant);
    append(&take_over(&server, &a.open()), 2..3);
}

#[test]
fn remote_server_requires_tls_with_the_configured_ca() {
    let mut server = Postgres::start(free_port());
    let certificate = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let own = certificate();
    let other = certificate();
    let connect = |password: &str, trusted: &rcgen::Certificate, port: u16| {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(trusted.der().clone()).unwrap();
        let tls = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let url = format!("postgresql://tally:{password}@127.0.0.1:{port}/{DB}?channel_binding=require");
        Database::new(&url, Some(tls), NO_STANDBY).unwrap().check()
    };
    assert!(expect_error(connect("s%40cret", &own.cert, server.port)).to_string().contains("TLS"), "never without");
    server.sql(DB, "ALTER ROLE tally PASSWORD 's@cret'");
    server.kill();
    server.put("server.crt", &own.cert.pem());
    server.put("server.key", &own.signing_key.serialize_pem());
    server.put("pg_hba.conf", "hostssl all all 127.0.0.1/32 scram-sha-256\n");
    server.configure("ssl = on");
    server.run();
    connect("s%40cret", &own.cert, server.port).unwrap();
    let untrusted = expect_error(connect("s%40cret", &other.cert, server.port));
    assert!(matches!(untrusted, ReplicaError::Refused { cause } if cause.contains("certificate")));
    assert!(matches!(expect_error(connect("wrong", &own.cert, server.port)), ReplicaError::Refused { .. }));

    // A login by client certificate, which is read again for each connection.
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "tally");
    let client = params.self_signed(&key).unwrap();
    server.kill();
    server.put("clients.crt", &client.pem());
    server.put("pg_hba.conf", "hostssl all all 127.0.0.1/32 cert\n");
    server.configure("ssl_ca_file = 'clients.crt'");
    server.run();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(own.cert.der().clone()).unwrap();
    let tls = rustls::ClientConfig::builder().with_root_certificates(roots);
    let database =
        Database::new(&url(&[server.port], DB), Some(tls.clone().with_no_client_auth()), NO_STANDBY).unwrap();
    assert!(matches!(expect_error(database.check()), ReplicaError::Refused { cause } if cause.contains("certificate")));
    let renewed =
        tls.with_client_auth_cert(vec![client.der().clone()], key.serialize_der().try_into().unwrap()).unwrap();
    database.with_tls_reload(move || Some(renewed.clone())).check().unwrap();

    // None of these connects.
    for url in ["postgresql://u:p@db.example/d", "host=localhost hostaddr=192.0.2.1", "host=localhost sslmode=require"]
    {
        assert!(matches!(expect_error(Database::new(url, None, NO_STANDBY)), ReplicaError::NeedsTls), "{url}");
    }
    for url in ["", "mysql://u:secret@localhost/d", "postgresql://u:secret@localhost/d?sslmode=verify-full"] {
        assert!(matches!(expect_error(Database::new(url, None, NO_STANDBY)), ReplicaError::Url), "{url}");
    }
}

//! Tests which PostgreSQL server configurations are accepted.

use crate::*;
use tally_replica::DurabilityRisk;

#[test]
fn non_durable_server_is_rejected_and_later_loss_of_durability_is_reported() {
    let server = Postgres::start(free_port());
    let check = |durability| Database::new(&url(&[server.port], DB), None, durability).unwrap().check();
    let risk =
        |durability| if let ReplicaError::NotDurable(risk) = expect_error(check(durability)) { risk } else { panic!() };
    assert_eq!(risk(Durability { standby: true, ..NO_STANDBY }), DurabilityRisk::NoStandby);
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
        server.set(setting, "on");
    }
}

#[test]
fn remote_server_requires_tls_with_the_configured_ca() {
    let mut server = Postgres::start(free_port());
    let certificate = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (own, other) = (certificate(), certificate());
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

    // None of these connects.
    for url in ["postgresql://u:p@db.example/d", "host=localhost hostaddr=192.0.2.1", "host=localhost sslmode=require"]
    {
        assert!(matches!(expect_error(Database::new(url, None, NO_STANDBY)), ReplicaError::NeedsTls), "{url}");
    }
    for url in ["", "mysql://u:secret@localhost/d", "postgresql://u:secret@localhost/d?sslmode=verify-full"] {
        assert!(matches!(expect_error(Database::new(url, None, NO_STANDBY)), ReplicaError::Url), "{url}");
    }
}

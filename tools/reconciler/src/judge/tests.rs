use super::*;
use tally_domain::{DerivationPath, Digest, KeyName, UnixMillis};

fn sighting(digest: u8, transaction: &str) -> Sighting {
    Sighting {
        key: KeyName::parse("hot").unwrap(),
        path: DerivationPath::default(),
        chain: "eip155:1".into(),
        digest: Digest([digest; 32]),
        address: "0xaa".into(),
        transaction: transaction.into(),
        block: 7,
        start_time: UnixMillis(0),
        is_permit: false,
        detail: String::new(),
    }
}

/// Records the sightings, judges them against complete logs, and returns the transactions of all findings.
fn found(db: &Connection, sightings: &[Sighting]) -> Vec<String> {
    sightings.iter().for_each(|sighting| state::record_sighting(db, sighting).unwrap());
    assert_eq!(judge(db, Horizon::now(db).unwrap(), &[], |_| Completeness::Complete).unwrap(), []);
    state::findings(db).into_iter().map(|stored| stored.finding.transaction).collect()
}

#[test]
fn a_sighting_is_judged_only_by_a_read_that_began_after_it() {
    let db = state::in_memory();
    let horizon = Horizon::now(&db).unwrap();
    state::record_sighting(&db, &sighting(1, "ours")).unwrap();
    judge(&db, horizon, &[], |_| Completeness::Complete).unwrap();
    state::add_request(&db, Digest([1; 32]), "eip155:1", "evm_transaction");
    assert!(found(&db, &[]).is_empty());
    assert_eq!(state::sightings(&db), []);
}

#[test]
fn incomplete_logs_give_a_doubt_until_they_are_complete() {
    let db = state::in_memory();
    state::record_sighting(&db, &sighting(1, "theft")).unwrap();
    let incomplete = |_: &Sighting| Completeness::Incomplete { reason: "node-2 is down".into() };
    let doubts = judge(&db, Horizon::now(&db).unwrap(), &[], incomplete).unwrap();
    assert!(doubts[0].detail.contains("transaction theft") && doubts[0].detail.contains("node-2 is down"));
    assert!(state::findings(&db).is_empty());
    assert_eq!(found(&db, &[]), ["theft"]);
}

#[test]
fn a_logged_digest_does_not_explain_a_signature_at_another_path() {
    let db = state::in_memory();
    state::add_request(&db, Digest([1; 32]), "eip155:1", "evm_transaction");
    let copy = Sighting { path: DerivationPath::parse("m/0/2").unwrap(), ..sighting(1, "copy") };
    assert_eq!(found(&db, &[sighting(1, "ours"), copy]), ["copy"]);
}

#[test]
fn a_transaction_is_one_finding_and_replays_of_its_signatures_add_none() {
    let db = state::in_memory();
    assert_eq!(found(&db, &[sighting(1, "theft"), sighting(2, "theft")]), ["theft"]);
    let elsewhere = Sighting { chain: "eip155:10".into(), ..sighting(1, "other chain") };
    assert_eq!(found(&db, &[sighting(2, "replay"), elsewhere]), ["theft"]);
}

#[test]
fn a_permit_is_a_theft_only_if_the_logs_cover_the_whole_life_of_the_key() {
    for (is_from_outside, logs_begin, expected) in [
        (false, 0, FindingKind::UnexplainedTransaction),
        (true, 0, FindingKind::UnexplainedPermit),
        (false, 5, FindingKind::UnexplainedPermit),
    ] {
        let db = state::in_memory();
        let permit = Sighting { is_permit: true, start_time: UnixMillis(9), ..sighting(1, "permit") };
        state::record_sighting(&db, &permit).unwrap();
        let tenant = tally_domain::Tenant::parse("acme").unwrap();
        let key = WatchedKey { name: permit.key, tenant, wallet: None, is_from_outside };
        let completeness = |sighting: &Sighting| match sighting.start_time.0 >= logs_begin {
            true => Completeness::Complete,
            false => Completeness::Incomplete { reason: "restored".into() },
        };
        assert_eq!(judge(&db, Horizon::now(&db).unwrap(), &[key], completeness).unwrap(), []);
        assert_eq!(state::findings(&db).iter().map(|stored| stored.finding.kind).collect::<Vec<_>>(), [expected]);
    }
}

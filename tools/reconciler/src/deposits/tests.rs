use super::*;
use crate::state::in_memory;
use serde_json::{Value, json};

fn deposit(transaction: &str, block_hash: &str) -> Deposit {
    let data = json!({
        "key": "hot", "chain": "eip155:1", "path": "m/0/1", "address": "0xAb", "asset": "USDC", "contract": "0xCd",
        "amount": "1", "units": "1000000", "transaction": transaction, "block": 7, "block_hash": block_hash,
    });
    serde_json::from_value(data).unwrap()
}

/// One member of each event that has it.
fn members(db: &Connection, pointer: &str) -> Vec<String> {
    let events = journal::after(db, 0, 100).unwrap().into_iter().map(|entry| entry.body.parse::<Value>().unwrap());
    events.filter_map(|event| Some(event.pointer(pointer)?.as_str()?.to_owned())).collect()
}

fn kinds(db: &Connection) -> String {
    members(db, "/type").join(" ").replace("tally.deposit.", "").replace(".v1", "")
}

#[test]
fn the_id_of_a_credit_depends_only_on_the_chain() {
    let renamed = Deposit { asset: "USD".into(), address: "0xab".into(), block: 9, ..deposit("0x01", "b") };
    for deposit in [deposit("0x01", "a"), renamed] {
        let db = in_memory();
        finalize(&db, &deposit).unwrap();
        assert_eq!(members(&db, "/id")[1], "95d5d282bad324bc447ec7d6dd7fd7b794d6aee492874e5563344f9b36f8f55c-final");
    }
}

/// The recordings of releases have no Bitcoin chain, so this pins the ID that 0.4.0 gives.
#[test]
fn the_id_of_a_bitcoin_deposit_never_changes() {
    let address = "bc1qab".into();
    let deposit = Deposit { chain: "bitcoin".into(), address, output: Some(2), contract: None, ..deposit("01", "a") };
    assert_eq!(deposit.id(), "9ac9b68d05605749189600c7f700583c18c77aac71bfbe86d321914eb7a29fd5");
}

#[test]
fn each_return_to_a_block_is_a_new_event_and_a_rescan_is_none() {
    let db = in_memory();
    for block_hash in ["a", "a", "b", "a", "b"] {
        seen(&db, &deposit("0x01", block_hash)).unwrap();
    }
    for step in [finalize, seen, finalize] {
        step(&db, &deposit("0x01", "b")).unwrap();
    }
    assert_eq!(kinds(&db), "seen removed seen removed seen removed seen final");
    assert_eq!(pending(&db, "eip155:1").unwrap(), []);
}

#[test]
fn a_final_deposit_that_leaves_and_returns_is_credited_once_and_reviewed_each_time() {
    let db = in_memory();
    for step in [finalize, remove, remove, finalize, finalize, remove] {
        step(&db, &deposit("0x01", "a")).unwrap();
    }
    assert_eq!(kinds(&db), "seen final review review review");
    assert_eq!(crate::state::findings(&db)[0].finding.kind, FindingKind::RemovedDeposit);
    assert_eq!(members(&db, "/data/cause"), ["final_removed", "final_again", "final_removed"]);
}

#[test]
fn a_cursor_is_valid_only_after_the_same_events() {
    let journal_of = |transactions: &[&str]| {
        let db = in_memory();
        transactions.iter().for_each(|transaction| seen(&db, &deposit(transaction, "a")).unwrap());
        db
    };
    let cursor = members(&journal_of(&["0x01", "0x02"]), "/cursor").pop().unwrap();
    assert_eq!(journal::find(&journal_of(&["0x01", "0x02", "0x03"]), &cursor).unwrap(), Some(2));
    assert_eq!(journal::find(&journal_of(&["0x03", "0x02", "0x01"]), &cursor).unwrap(), None);
    assert_eq!(journal::find(&journal_of(&["0x01"]), &cursor).unwrap(), None);
}

#[test]
fn a_deposit_that_a_person_reviews_never_becomes_final() {
    let db = in_memory();
    for _ in 0..2 {
        seen(&db, &deposit("0x01", "a")).unwrap();
        review(&db, &deposit("0x01", "a"), Cause::AmountMismatch).unwrap();
        finalize(&db, &deposit("0x01", "a")).unwrap();
    }
    assert_eq!(kinds(&db), "seen removed review");
}

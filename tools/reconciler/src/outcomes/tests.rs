use super::*;
use crate::model::Settlement;
use tally_domain::Digest;

fn settlement(status: Status, block: u64) -> Settlement {
    Settlement { status, transaction: "0xab".into(), block: Some(block), detail: String::new() }
}

/// The reports after `position`, which is advanced.
fn take(db: &Connection, tenant: &str, position: &mut i64) -> Vec<Report> {
    let changes = changes_after(db, tenant, *position).unwrap();
    *position = changes.last().map_or(*position, |change| change.number);
    changes.into_iter().filter_map(|change| change.report).collect()
}

#[test]
fn each_change_is_reported_once_and_a_node_that_was_down_gets_only_the_last() {
    let db = state::in_memory();
    let mut up = 0;
    let mut down = 0;
    let request = state::add_request(&db, Digest([1; 32]), "eip155:1", "evm_transaction");
    let mut change = |settlement: Option<Settlement>| {
        state::settle(&db, request, settlement.as_ref()).unwrap();
        take(&db, "acme", &mut up).pop()
    };
    let sent = change(Some(settlement(Status::Pending, 7))).unwrap();
    assert_eq!(change(Some(settlement(Status::Pending, 8))), None);
    assert_eq!(change(None), None);
    assert_eq!(change(Some(Settlement { detail: "replaced".into(), ..settlement(Status::Pending, 8) })), None);
    let paid = change(Some(settlement(Status::Paid, 9))).unwrap();
    let returned = change(Some(settlement(Status::Failed, 9))).unwrap();
    assert_eq!([sent.progress, paid.progress, returned.progress], [Progress::Sent, Progress::Final, Progress::Failed]);
    assert_eq!(sent.at, UnixMillis(1_000), "the time of the signature");
    assert!(sent.at < paid.at && paid.at < returned.at);
    assert_eq!(take(&db, "acme", &mut down), [returned]);
    assert_eq!(take(&db, "other", &mut 0), []);
}

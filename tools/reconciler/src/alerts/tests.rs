use super::*;

fn queued(db: &Connection) -> Vec<String> {
    let query = "SELECT document ->> 'alert' || ' ' || (document ->> 'subject') FROM alerts ORDER BY row";
    state::select(db, query, [], |row| Ok(row.get(0)?)).unwrap()
}

#[test]
fn a_doubt_alerts_when_it_begins_and_when_it_ends() {
    let db = state::in_memory();
    let doubt = |detail: &str| [Doubt { subject: "node-1".into(), detail: detail.into() }];
    track_doubts(&db, &doubt("lags by 3"), true).unwrap();
    track_doubts(&db, &doubt("lags by 4"), true).unwrap();
    // After a restart, the doubt is not known at first.
    track_doubts(&db, &[], false).unwrap();
    assert_eq!(queued(&db), ["doubt node-1"]);
    track_doubts(&db, &[], true).unwrap();
    assert_eq!(queued(&db), ["doubt node-1", "doubt_ended node-1"]);
}

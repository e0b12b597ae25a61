use super::*;
use std::time::Duration;
use tally_domain::ClientId;

const TRIGGER: Denials = Denials { action: Action::Freeze, count: 3, window: Duration::from_millis(100) };

fn key(name: &str) -> KeyName {
    KeyName::parse(name).unwrap()
}

fn denials(client: &str, times: &[u64]) -> Vec<Denial> {
    let client = ClientId::parse(client).unwrap();
    let denial =
        |at: &u64| Denial { client: client.clone(), request: at.to_string(), key: key("hot"), at: UnixMillis(*at) };
    times.iter().map(denial).collect()
}

fn bursts(db: &Connection, denials: &[Denial]) -> Vec<String> {
    find_bursts(db, denials, TRIGGER, UnixMillis(0)).unwrap();
    state::findings(db).into_iter().map(|stored| stored.finding.subject).collect()
}

fn record(db: &Connection, kind: FindingKind, subject: &str) -> String {
    let (chain, transaction, detail) = Default::default();
    let finding = Finding { kind, subject: subject.into(), keys: vec![key("hot")], chain, transaction, detail };
    state::record_finding(db, &finding).unwrap();
    finding.id()
}

fn freezes(db: &Connection, finding: &str) -> Vec<String> {
    freeze::records(db, finding).unwrap().iter().map(|record| format!("{} {}", record.key, record.state)).collect()
}

#[test]
fn slow_denials_and_those_of_different_clients_are_no_burst() {
    let all = [denials("a", &[0, 60, 120, 180]), denials("b", &[10, 20])].concat();
    assert!(bursts(&state::in_memory(), &all).is_empty());
}

#[test]
fn a_burst_is_one_finding_until_a_quiet_window_ends_it() {
    let db = state::in_memory();
    assert_eq!(bursts(&db, &denials("a", &[0, 10, 20, 30])), ["a 0"]);
    // The earlier denials have been pruned.
    assert_eq!(bursts(&db, &denials("a", &[20, 30, 130, 131, 132])), ["a 0"]);
    assert_eq!(bursts(&db, &denials("a", &[132, 233, 234, 235])), ["a 0", "a 233"]);
}

#[test]
fn a_burst_from_before_the_trigger_was_set_to_freeze_only_alerts() {
    let db = state::in_memory();
    let armed_since = arm_denials(&db, TRIGGER, UnixMillis(500)).unwrap();
    assert_eq!(arm_denials(&db, TRIGGER, UnixMillis(9_000)).unwrap(), armed_since, "a restart keeps the time");
    find_bursts(&db, &denials("a", &[0, 1, 2, 600, 601, 602]), TRIGGER, armed_since).unwrap();
    fire(&db, &Triggers { denials: TRIGGER, ..Triggers::default() }, &[]).unwrap();
    let all: Vec<_> = state::findings(&db).iter().map(|stored| freezes(&db, &stored.id)).collect();
    assert_eq!(all, [vec![], vec!["hot pending"]]);
}

#[test]
fn by_default_only_an_unexplained_transaction_freezes() {
    use FindingKind::*;
    let db = state::in_memory();
    let ids =
        [UnexplainedTransaction, TokenOutflow, Audit, Denials, UnverifiedActivity, Bank].map(|k| record(&db, k, "x"));
    fire(&db, &Triggers::default(), &[key("hot"), key("cold")]).unwrap();
    assert_eq!(freezes(&db, &ids[0]), ["hot pending"]);
    assert!(ids[1..].iter().all(|id| freezes(&db, id).is_empty()));
}

#[test]
fn switching_to_freeze_affects_only_new_findings() {
    let db = state::in_memory();
    let watched = [key("cold"), key("hot")];
    let old = record(&db, FindingKind::Audit, "old");
    fire(&db, &Triggers::default(), &watched).unwrap();
    let new = record(&db, FindingKind::Audit, "new");
    fire(&db, &Triggers { audit_finding: Action::Freeze, ..Triggers::default() }, &watched).unwrap();
    assert!(freezes(&db, &old).is_empty());
    assert_eq!(freezes(&db, &new), ["cold pending", "hot pending"]);
}

#[test]
fn an_accepted_finding_does_not_freeze() {
    let db = state::in_memory();
    let [early, late] = ["early", "late"].map(|subject| record(&db, FindingKind::UnexplainedTransaction, subject));
    assert!(freeze::accept(&db, &early, "a test payment").unwrap());
    fire(&db, &Triggers::default(), &[]).unwrap();
    assert!(freeze::accept(&db, &late, "a test payment").unwrap());
    assert!(freezes(&db, &early).is_empty());
    assert_eq!(freezes(&db, &late), ["hot cancelled"]);
}

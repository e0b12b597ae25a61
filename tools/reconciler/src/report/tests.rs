use super::requests::{self, Standing};
use super::*;
use crate::chain::Coverage;
use crate::deposits::Wait;
use crate::model::{Settlement, Status};
use crate::state;
use tally_domain::Digest;

fn hot() -> KeyName {
    KeyName::parse("hot").unwrap()
}

fn report(progress: Progress) -> Report {
    let id = "eip155:1".into();
    let coverage = Coverage::default();
    let (keys, bundle, incomplete, doubts, positions) = Default::default();
    Report {
        cluster: ClusterId::parse("test").unwrap(),
        is_dry_run: false,
        interval: Duration::from_secs(3_600),
        keys: [hot()].into(),
        chains: vec![ChainStatus {
            id,
            keys: vec![hot()],
            coverage,
            progress,
            updated: Instant::now(),
            holdings: Some(Default::default()),
        }],
        accounts: Vec::new(),
        bank_doubts: Vec::new(),
        webhook_doubts: Vec::new(),
        view: View { keys, bundle, is_caught_up: true, is_catching_up: false, incomplete, doubts, positions },
        warnings: Vec::new(),
    }
}

fn result(report: &Report, db: &Connection) -> (Verdict, Vec<Standing>) {
    let mut standings = Vec::new();
    let keep = |line: requests::Line| {
        standings.push(line.standing);
        Ok(())
    };
    requests::each(report, db, keep).unwrap();
    (report.verdict(db).unwrap(), standings)
}

#[test]
fn an_open_request_is_unknown_while_its_chain_or_the_logs_are_in_doubt() {
    use Standing::*;
    let db = state::in_memory();
    let paid = Settlement { status: Status::Paid, transaction: "0xab".into(), block: Some(1), detail: String::new() };
    state::settle(&db, state::add_request(&db, Digest([1; 32]), "eip155:1", "evm_transaction"), Some(&paid)).unwrap();
    state::add_request(&db, Digest([2; 32]), "eip155:1", "evm_transaction");
    state::add_request(&db, Digest([3; 32]), "", "iso20022");
    let mut current = report(Progress::Current);
    assert_eq!(result(&current, &db), (Verdict::Reconciled, vec![Paid, Outstanding, Outstanding]));
    for progress in [Progress::Starting, Progress::CatchingUp { blocks_left: 1 }, Progress::Failed("down".into())] {
        assert_eq!(result(&report(progress), &db), (Verdict::Unknown, vec![Paid, Unknown, Outstanding]));
    }
    current.view.incomplete.insert(hot(), "two nodes are down".into());
    assert_eq!(result(&current, &db), (Verdict::Unknown, vec![Paid, Unknown, Unknown]));
}

#[test]
fn a_waiting_deposit_has_its_reason_in_the_report_and_the_log_and_alerts_nobody() {
    let db = state::in_memory();
    let mut report = report(Progress::Current);
    report.chains[0].coverage.waiting_deposits = [(Wait::Decimals, 2), (Wait::Rescan, 3)].into();

    assert_eq!(report.verdict(&db).unwrap(), Verdict::Unknown);
    assert_eq!(report.alerting_doubts(), []);
    assert_eq!(report.doubts()[0].subject, "deposits on eip155:1");
    for words in ["2 wait for decimals (", "3 wait for rescan ("] {
        assert!(report.doubts()[0].detail.contains(words));
        assert_eq!(report.notes().filter(|note| note.contains(words)).count(), 1);
    }
}

#[test]
fn messages_and_other_chains_are_not_covered() {
    let db = state::in_memory();
    let others = [("eip155:10", "evm_transaction"), ("tron:728126428", "tron-transaction"), ("", "message")];
    for ((chain, kind), digest) in others.into_iter().zip(1..) {
        state::add_request(&db, Digest([digest; 32]), chain, kind);
    }
    assert_eq!(result(&report(Progress::Current), &db), (Verdict::Reconciled, vec![Standing::NotCovered; 3]));
}

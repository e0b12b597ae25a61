//! Debits of files that were due before the first statement.

use super::*;

const DOUBT: &str = "`F` was due on 2030-03-01";

#[test]
fn earlier_statement_ends_the_doubt_or_shows_the_first_payment() {
    let late = vec![batch(20, 300, "F")];
    let replayed = vec![batch(1, 300, "F"), batch(20, 300, "F")];
    for (history, findings) in [(late, &[][..]), (replayed, &["paid twice"])] {
        let bank = Bank::new();
        bank.sign(1, &wages()[0]);
        bank.import(&statement(2, 19, &history));
        assert_eq!(bank.doubts(), "", "a file without a debit is only outstanding");
        bank.import(&statement(20, 20, &history));
        bank.import(&statement(1, 1, &[]).replace(OURS, BEN));
        assert!(bank.doubts().contains(DOUBT), "{}", bank.doubts());
        bank.assert_findings(&[]);
        bank.import(&statement(1, 1, &history));
        assert_eq!(bank.doubts(), "");
        bank.assert_findings(findings);
    }
}

#[test]
fn earlier_statement_must_reach_the_due_date_unless_the_bank_may_have_been_closed() {
    for (due, is_doubt) in [(10, true), (18, false)] {
        let bank = Bank::new();
        bank.sign(due, &wages()[0]);
        let history = [batch(20, 300, "F")];
        bank.import(&statement(20, 21, &history));
        bank.import(&statement(1, 2, &history));
        assert_eq!(bank.doubts().contains("was due on"), is_doubt, "{}", bank.doubts());
    }
}

#[test]
fn file_is_due_on_its_execution_date_but_not_before_its_signature() {
    for (signed, date, is_early) in [
        (1, "<Dt>2030-03-04</Dt>", true),
        (1, "<Dt>2030-03-05</Dt>", false),
        (1, "<DtTm>2030-03-05T09:00:00+01:00</DtTm>", false),
        (4, "<Dt>1999-01-01</Dt>", true),
        (5, "<Dt>1999-01-01</Dt>", false),
    ] {
        let bank = Bank::new();
        let request = bank.sign(signed, &wages()[0].replace("<Dt>2030-03-01</Dt>", date));
        bank.import(&statement(5, 5, &[batch(5, 300, "F")]));
        assert_eq!((bank.status(request), !bank.doubts().is_empty()), (Some(Status::Paid), is_early), "{date}");
    }
}

#[test]
fn acceptance_covers_only_the_debits_so_far() {
    let bank = Bank::new();
    bank.sign(1, &wages()[0]);
    let history = [debit(5, 100, "A"), debit(7, 200, "B")];
    bank.import(&statement(5, 5, &history));
    let id = bank.coverage().doubts[0].subject.replace("debit ", "");
    crate::bank::record_doubt_as_finding(&bank.0, &id).unwrap();
    assert!(crate::freeze::accept(&bank.0, &id, "The bank confirms one payment").unwrap());
    bank.import(&statement(4, 6, &history));
    assert_eq!(bank.doubts(), "");
    bank.import(&statement(7, 7, &history));
    assert!(bank.doubts().contains(DOUBT), "{}", bank.doubts());
}

#[test]
fn state_of_release_0_3_is_matched_again_without_new_outcomes() {
    let bank = Bank::new();
    let request = bank.sign(1, &wages()[0]);
    bank.import(&statement(5, 5, &[batch(5, 300, "F")]));
    let as_released = "DROP TABLE bank_debits; DROP INDEX bank_bookings_by_entry;
        DELETE FROM marks WHERE name = 'bank order format';
        UPDATE bank_bookings SET booking = json_remove(booking, '$[1].batch_creditors');
        UPDATE bank_orders SET content = json_remove(content, '$.creditors', '$.execution'),
            tally = json_remove(tally, '$.debited_account')";
    bank.0.execute_batch(as_released).unwrap();
    crate::bank::settle(&bank.0, true).unwrap();
    assert!(bank.doubts().contains(DOUBT), "{}", bank.doubts());
    let changes: i64 = bank.0.query_row("SELECT change FROM settlements", [], |row| row.get(0)).unwrap();
    assert_eq!((bank.status(request), changes), (Some(Status::Paid), 1));
    bank.assert_findings(&[]);
}

//! Which entries settle which requests.

use super::*;
use crate::model::Status::{Failed, Paid, Pending, Unknown};

/// Signs the files on day 1, and imports one statement for the month.
fn run(files: &[String], history: &[Entry]) -> (Bank, Vec<Option<Status>>) {
    let bank = Bank::new();
    let requests: Vec<_> = files.iter().map(|file| bank.sign(1, file)).collect();
    bank.import(&statement(1, 31, history));
    assert_eq!(bank.doubts(), "");
    let statuses = requests.into_iter().map(|request| bank.status(request)).collect();
    (bank, statuses)
}

fn invoice() -> [String; 1] {
    [payment("F", &[("inv-1", 100, ANNA)])]
}

#[test]
fn file_is_pending_then_paid_and_then_failed_after_returns() {
    let bank = Bank::new();
    let request = bank.sign(1, &wages()[0]);
    let history = [debit(2, 100, "A"), debit(3, 200, "B"), returned(4, 100, "A"), returned(5, 200, "B")];
    bank.import(&statement(1, 1, &history));
    assert_eq!(bank.status(request), None);
    for (day, status, detail) in [
        (2, Pending, "1 of 2 transfers are booked; not booked: `B` (200.00 EUR)"),
        (3, Paid, ""),
        (4, Pending, "1 of 2 transfers are booked; returned or reversed: `A` (100.00 EUR)"),
        (5, Failed, "returned or reversed: `A` (100.00 EUR), `B` (200.00 EUR)"),
    ] {
        bank.import(&statement(day, day, &history));
        let settlement = bank.settlement(request);
        assert_eq!((settlement.status, settlement.detail.as_str()), (status, detail));
    }
    bank.assert_findings(&["return of 100.00 EUR (EndToEndId `A`, reason `AC04`)", "return of 200.00 EUR"]);
}

#[test]
fn batch_is_matched_by_block_and_sum_in_each_form() {
    let item = |id, amount: i64| format!("<TxDtls>{}{}</TxDtls>", with_id(id), signed_amount(-amount));
    let counted = "<Btch><PmtInfId>F</PmtInfId><NbOfTxs>2</NbOfTxs></Btch>";
    for form in [
        batch(2, 300, "F").2,
        details("<Refs><PmtInfId>F</PmtInfId><EndToEndId>NOTPROVIDED</EndToEndId></Refs>"),
        format!("<NtryDtls>{counted}<TxDtls>{}</TxDtls></NtryDtls>", with_id("A")),
        format!("<NtryDtls>{counted}{}{}</NtryDtls>", item("A", 100), item("B", 200)),
        format!("<NtryDtls>{}</NtryDtls><NtryDtls>{}</NtryDtls>", item("A", 100), item("B", 200)),
    ] {
        let (bank, statuses) = run(&wages(), &[(2, -300, form.clone())]);
        assert_eq!((statuses, bank.findings()), (vec![Some(Paid)], vec![]), "{form}");
    }
    let reversal = (3, 300, format!("<RvslInd>true</RvslInd>{}", batch(2, 300, "F").2));
    assert_eq!(run(&wages(), &[batch(2, 300, "F"), reversal]).1, [Some(Failed)]);
    assert_eq!(run(&wages(), &[batch(2, 300, "F"), returned(3, 100, "A")]).1, [Some(Pending)]);
    assert_eq!(run(&wages(), &[batch(2, 299, "F")]).1, [None]);
}

#[test]
fn listed_charges_and_letter_case_do_not_prevent_a_match() {
    let charges = "<Chrgs><Rcrd><Amt Ccy='EUR'>5</Amt></Rcrd></Chrgs>";
    let id = with_id(" INV-1 ");
    for form in [
        format!("{charges}{}", details(&id)),
        details(&format!("{id}{}{charges}", signed_amount(-100))),
        details(&format!("{id}{}{charges}", signed_amount(-105))),
        format!(
            "{charges}{}",
            details(&format!("{id}<AmtDtls><InstdAmt><Amt Ccy='EUR'>100</Amt></InstdAmt></AmtDtls>"))
        ),
    ] {
        let (bank, statuses) = run(&invoice(), &[(2, -105, form.clone())]);
        assert_eq!((statuses, bank.findings()), (vec![Some(Paid)], vec![]), "{form}");
    }
}

#[test]
fn credited_charge_lowers_a_debit_and_explains_no_excess() {
    let id = with_id("inv-1");
    let refund = format!("<Chrgs>{}</Chrgs>", signed_amount(5));
    let both = format!("<Chrgs><Rcrd>{}</Rcrd><Rcrd>{}</Rcrd></Chrgs>", signed_amount(-8), signed_amount(5));
    for (charges, booked) in [(refund, -95), (both, -103)] {
        let stated = details(&format!("{id}{}{charges}", signed_amount(-100)));
        for form in [format!("{charges}{}", details(&id)), details(&format!("{id}{charges}")), stated.clone()] {
            let (bank, statuses) = run(&invoice(), &[(2, booked, form.clone())]);
            assert_eq!((statuses, bank.findings()), (vec![Some(Paid)], vec![]), "{form}");
        }
        run(&invoice(), &[(2, -105, stated)]).0.assert_findings(&["is in no signed payment file"]);
    }
}

#[test]
fn debit_that_differs_from_the_signed_transfer_is_a_finding() {
    let in_dollars = details(&(with_id("inv-1") + "<AmtDtls><InstdAmt><Amt Ccy='USD'>100</Amt></InstdAmt></AmtDtls>"));
    let stated = details(&(with_id("inv-1") + &signed_amount(-100)));
    for (entry, status, finding) in [
        (debit(2, 101, "inv-1"), None, "another amount or currency"),
        ((2, -92, in_dollars), None, "another amount or currency"),
        ((2, -100, details(&(with_id("inv-1") + &to(BEN)))), None, "another creditor account"),
        (debit(2, 100, "inv-2"), None, "is in no signed payment file"),
        ((2, -100, String::new()), None, "is in no signed payment file"),
        ((2, -900, stated.clone()), Some(Paid), "a debit of 800.00 EUR is in no signed payment file"),
        ((2, -1, stated), None, "a debit of 1.00 EUR is in no signed payment file"),
    ] {
        let (bank, statuses) = run(&invoice(), &[entry]);
        assert_eq!(statuses, [status], "{finding}");
        bank.assert_findings(&[finding]);
    }
}

#[test]
fn entry_counts_only_if_booked_on_the_debtors_account_after_the_signature() {
    let text = statement(1, 31, &[debit(2, 100, "inv-1")]);
    let by_number = text.replace(&format!("<IBAN>{OURS}</IBAN>"), "<Othr><Id>532 013 000</Id></Othr>");
    for (signed, text, status, findings) in [
        (1, by_number, Some(Paid), &[][..]),
        (3, text.clone(), Some(Paid), &[]),
        (4, text.clone(), None, &["booked before that was signed"]),
        (1, text.replace(OURS, BEN), None, &["signed for another account"]),
        (1, text.replace("BOOK", "PDNG"), None, &[]),
    ] {
        let bank = Bank::new();
        let request = bank.sign(signed, &invoice()[0]);
        bank.import(&text);
        assert_eq!(bank.status(request), status, "{text}");
        bank.assert_findings(findings);
    }
}

#[test]
fn repeated_id_is_ambiguous_until_one_reading_is_left() {
    let files = [payment("F", &[("X", 100, ANNA)]), payment("G", &[("X", 100, BEN)])];
    let (bank, statuses) = run(&files, &[debit(2, 100, "X")]);
    assert_eq!(statuses, [Some(Unknown); 2]);
    assert!(bank.settlement(RequestRow(1)).detail.starts_with("ambiguous: `X` (100.00 EUR)"));
    // Either both were paid, or one of them twice.
    assert_eq!(run(&files, &[debit(2, 100, "X"), debit(3, 100, "X")]).1, [Some(Unknown); 2]);
    assert_eq!(run(&files, &[(2, -100, details(&(with_id("X") + &to(BEN))))]).1, [None, Some(Paid)]);
    let with_block = details("<Refs><PmtInfId>F</PmtInfId><EndToEndId>X</EndToEndId></Refs>");
    assert_eq!(run(&files, &[(2, -100, with_block)]).1, [Some(Paid), None]);

    let equal = [payment("F", &[("X", 100, ANNA)]), payment("G", &[("X", 100, ANNA)])];
    assert_eq!(run(&equal, &[debit(2, 100, "X")]).1, [Some(Unknown); 2]);
    let mut history = vec![debit(2, 100, "X"), debit(3, 100, "X")];
    assert_eq!(run(&equal, &history).1, [Some(Paid); 2]);
    history.push(debit(4, 100, "X"));
    run(&equal, &history).0.assert_findings(&["booked more often than it was signed"]);
    history[2] = returned(4, 100, "X");
    assert_eq!(run(&equal, &history).1, [Some(Unknown); 2]);
}

#[test]
fn recurring_payment_with_one_id_is_settled_by_its_dates() {
    let bank = Bank::new();
    let requests = [1, 11, 21].map(|day| bank.sign(day, &payment(&format!("F{day}"), &[("RENT", 100, ANNA)])));
    bank.import(&statement(1, 31, &[debit(2, 100, "RENT"), debit(12, 100, "RENT")]));
    assert_eq!(requests.map(|request| bank.status(request)), [Some(Paid), Some(Paid), None]);
    bank.assert_findings(&[]);
}

#[test]
fn transfer_without_an_id_needs_its_creditor_or_block() {
    let files = [payment("F", &[("NOTPROVIDED", 100, ANNA), ("NOTPROVIDED", 100, BEN)])];
    let (bank, statuses) = run(&files, &[debit(2, 100, "NOTPROVIDED")]);
    assert_eq!(statuses, [Some(Unknown)]);
    bank.assert_findings(&["no ID that confirms it"]);
    assert_eq!(run(&files, &[(2, -100, details(&to(ANNA)))]).1, [Some(Pending)]);
    assert_eq!(run(&files, &[(2, -100, details(&to(ANNA))), (2, -100, details(&to(BEN)))]).1, [Some(Paid)]);
    assert_eq!(run(&files, &[batch(2, 100, "F")]).1, [Some(Unknown)]);
    assert_eq!(run(&files, &[batch(2, 100, "F"), batch(3, 100, "F")]).1, [Some(Paid)]);
}

#[test]
fn credit_that_may_be_a_return_is_never_paid_or_failed() {
    let unmarked = (3, 100, details(&with_id("inv-1")));
    assert_eq!(run(&invoice(), &[debit(2, 100, "inv-1"), unmarked]).1, [Some(Unknown)]);
    assert_eq!(run(&invoice(), &[debit(2, 100, "inv-1"), returned(3, 85, "inv-1")]).1, [Some(Unknown)]);
    let unrelated = (3, 7, details(&with_id("inv-1")));
    assert_eq!(run(&invoice(), &[debit(2, 100, "inv-1"), unrelated]).1, [Some(Paid)]);
}

#[test]
fn batch_fails_only_if_its_whole_total_comes_back() {
    let quoted = "<Btch><PmtInfId>F</PmtInfId><NbOfTxs>2</NbOfTxs><TtlAmt Ccy='EUR'>300</TtlAmt></Btch>";
    let form = format!("<NtryDtls>{quoted}<TxDtls>{}<RtrInf/></TxDtls></NtryDtls>", with_id("A"));
    for (credited, status) in [(100, Unknown), (300, Failed)] {
        assert_eq!(run(&wages(), &[batch(2, 300, "F"), (3, credited, form.clone())]).1, [Some(status)]);
    }
}

#[test]
fn file_that_is_paid_twice_is_one_finding_even_if_it_was_signed_twice() {
    let files = [wages(), wages()].concat();
    let (bank, statuses) = run(&files, &[batch(2, 300, "F")]);
    assert_eq!((statuses, bank.findings()), (vec![Some(Paid); 2], vec![]));
    for history in
        [vec![batch(2, 300, "F"), batch(2, 300, "F")], vec![batch(2, 300, "F"), debit(3, 100, "A"), debit(3, 200, "B")]]
    {
        let (bank, statuses) = run(&files, &history);
        assert_eq!(statuses, [Some(Paid); 2]);
        bank.assert_findings(&["`F` was paid twice"]);
        assert!(state::findings(&bank.0)[0].finding.keys.is_empty(), "a statement must not be able to freeze a key");
    }
}

#[test]
fn findings_wait_for_complete_logs() {
    let bank = Bank::new();
    bank.try_import(&statement(1, 31, &[debit(2, 100, "inv-1"), debit(2, 5, "FEE")])).unwrap();
    crate::bank::settle(&bank.0, false).unwrap();
    bank.assert_findings(&[]);
    let request = bank.sign(1, &invoice()[0]);
    crate::bank::settle(&bank.0, true).unwrap();
    assert_eq!(bank.status(request), Some(Paid));
    bank.assert_findings(&["`FEE`"]);
}

#[test]
fn bank_text_is_safe_for_outcomes_and_terminals() {
    for (reference, expected) in [
        ("2030/77-A", "2030/77-A"),
        ("Réf 7&#27;[2J", "R_f_7__2J"),
        ("4111111111111111", "booked:2030-03-02"),
        ("4111 1111 1111 1111", "booked:2030-03-02"),
        ("NONREF", "booked:2030-03-02"),
    ] {
        let entry = (2, -100, format!("<AcctSvcrRef>{reference}</AcctSvcrRef>{}", details(&with_id("inv-1"))));
        assert_eq!(run(&invoice(), &[entry]).0.settlement(RequestRow(1)).transaction, expected);
    }
    run(&[], &[debit(2, 1, "A\n&#27;B\u{202e}")]).0.assert_findings(&["`A \u{fffd}B\u{fffd}`"]);
}

#[test]
fn sample_statements_settle_their_payments() {
    let bank = Bank::new();
    let files = [
        payment("F", &[("INV-1", 1000, ANNA)]),
        payment("WAGES", &[("WAGE-1", 100, ANNA), ("WAGE-2", 150, BEN)]),
        payment("G", &[("USD-1", 5000, BEN)]).replace("EUR", "USD"),
    ];
    let requests = files.map(|file| bank.sign(4, &file));
    bank.import(include_str!("../../../../settlement/tests/samples/camt.053.001.02.xml"));
    bank.import(include_str!("../../../../settlement/tests/samples/camt.053.001.08.xml"));
    assert_eq!(requests.map(|request| bank.status(request)), [Some(Paid), Some(Pending), Some(Paid)]);
    bank.assert_findings(&["`WAGE-1`"]);
    assert_eq!(bank.doubts(), "");
    let expected = serde_json::json!([
        {"account": "0012345678", "currency": "JPY", "statements": 1, "closing_balance": "90000",
         "closing_date": "2030-03-05", "periods": [{"from": "2030-03-05", "to": "2030-03-05"}]},
        {"account": OURS, "currency": "EUR", "statements": 2, "closing_balance": "-782.50",
         "closing_date": "2030-03-05", "periods": [{"from": "2030-03-04", "to": "2030-03-05"}]},
    ]);
    assert_eq!(serde_json::to_value(bank.coverage().accounts).unwrap(), expected);
}

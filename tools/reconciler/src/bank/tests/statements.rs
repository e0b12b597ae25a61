//! Missing, repeated, overlapping, corrected and paginated statements.

use super::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

#[test]
fn missing_statement_is_a_doubt_until_it_is_imported() {
    let changes_the_balance = vec![debit(2, 100, "A")];
    let cancels_out = vec![debit(2, 100, "A"), returned(2, 100, "A")];
    for (history, doubt) in [(changes_the_balance, "opens on 2030-03-03 with 900.00 EUR"), (cancels_out, "skip 1")] {
        for missing in [statement(2, 2, &history), statement(1, 31, &history)] {
            let bank = Bank::new();
            bank.import(&statement(1, 1, &history));
            bank.import(&statement(3, 3, &history));
            assert!(bank.doubts().contains(doubt), "{}", bank.doubts());
            assert_eq!(bank.coverage().accounts[0].periods.len(), 2);
            bank.import(&missing);
            assert_eq!((bank.doubts().as_str(), bank.coverage().accounts[0].periods.len()), ("", 1));
        }
    }
}

#[test]
fn statement_that_does_not_add_up_is_a_doubt_until_it_is_completed() {
    let history = [debit(2, 100, "A"), debit(2, 200, "B")];
    let head = format!("<Id>S</Id>{}{}", balance("OPBD", 2, 1000), balance("CLBD", 2, 700));
    let bank = Bank::new();
    bank.import(&document(&head, &history[..1]));
    assert!(bank.doubts().contains("lead to 900.00 EUR, but its closing balance on 2030-03-02 is 700.00 EUR"));
    bank.import(&document(&head, &history));
    assert_eq!(bank.doubts(), "");
    bank.assert_findings(&["`A`", "`B`"]);
}

#[test]
fn corrected_statement_is_refused_with_the_rest_of_its_file() {
    let bank = Bank::new();
    let first = statement(2, 2, &[debit(2, 100, "A")]);
    bank.import(&first);
    let before = bank.coverage();
    let error = bank.try_import(&(statement(1, 1, &[]) + &statement(2, 2, &[debit(2, 100, "B")]))).unwrap_err();
    assert!(error.contains("statement `S-2-2` of account DE89370400440532013000 was imported before"), "{error}");
    bank.import(&first.replace("<Acct>", "<CreDtTm>2030-04-01T08:00:00</CreDtTm><Acct>"));
    assert_eq!(bank.coverage(), before);
    bank.assert_findings(&["`A`"]);
}

#[test]
fn overlapping_statements_that_disagree_are_a_doubt() {
    let bank = Bank::new();
    bank.import(&statement(2, 2, &[debit(2, 100, "A")]));
    bank.import(&statement(1, 31, &[debit(2, 100, "B")]));
    assert!(bank.doubts().contains("overlapping statements disagree"), "{}", bank.doubts());
}

#[test]
fn equal_entries_in_two_statements_of_one_day_both_count() {
    let bank = Bank::new();
    bank.sign(2, &payment("F", &[("A", 100, ANNA)]));
    for (number, opening) in [(2, 900), (1, 1000)] {
        let balances = balance("OPBD", 2, opening) + &balance("CLBD", 2, opening - 100);
        bank.import(&document(&format!("<Id>S</Id><LglSeqNb>{number}</LglSeqNb>{balances}"), &[debit(2, 100, "A")]));
    }
    assert_eq!(bank.doubts(), "");
    bank.assert_findings(&["paid twice"]);
}

#[test]
fn statement_that_is_missing_within_a_day_is_located() {
    let bank = Bank::new();
    let import = |number: i64| {
        let balances = balance("OPBD", 2, 1100 - 100 * number) + &balance("CLBD", 2, 1000 - 100 * number);
        let head = format!("<Id>S{number}</Id><LglSeqNb>{number}</LglSeqNb>{balances}");
        bank.import(&document(&head, &[debit(2, 100, &format!("P{number}"))]));
    };
    import(1);
    import(3);
    let doubt = "`S1` closes on 2030-03-02 with 900.00 EUR, but statement `S3` opens on 2030-03-02 with 800.00 EUR";
    assert!(bank.doubts().contains(doubt), "{}", bank.doubts());
    import(2);
    assert_eq!(bank.doubts(), "");
}

#[test]
fn paginated_statement_counts_once_all_pages_are_imported() {
    let opening = balance("OPBD", 2, 1000);
    let closing = balance("CLBD", 2, 700);
    let interim = |amount| balance("ITBD", 2, amount);
    let with_interim = [opening.clone() + &interim(900), interim(900) + &interim(800), interim(800) + &closing];
    let repeated = [(); 3].map(|()| opening.clone() + &closing);
    for balances in [with_interim, repeated, [opening, String::new(), closing]] {
        for in_header in [false, true] {
            let page = |number: usize| {
                let numbers = format!("<PgNb>{number}</PgNb><LastPgInd>{}</LastPgInd>", number == 3);
                let head = format!("<Id>S</Id>{}", balances[number - 1]);
                let place = if in_header {
                    format!("<GrpHdr><MsgPgntn>{numbers}</MsgPgntn></GrpHdr><Stmt>")
                } else {
                    format!("<Stmt><StmtPgntn>{numbers}</StmtPgntn>")
                };
                document(&head, &[debit(2, 100, "A")]).replace("<Stmt>", &place)
            };
            let bank = Bank::new();
            let request = bank.sign(2, &payment("F", &[("A", 100, ANNA); 3]));
            for number in [3, 1, 3] {
                bank.import(&page(number));
            }
            assert!(bank.doubts().contains("more pages than those imported (1, 3)"), "{}", bank.doubts());
            assert_eq!(bank.status(request), None);
            bank.import(&page(2));
            bank.import(&page(1));
            assert_eq!((bank.doubts().as_str(), bank.status(request)), ("", Some(Status::Paid)));
            bank.assert_findings(&[]);
        }
    }
}

#[test]
fn work_for_a_new_statement_does_not_grow_with_the_history() {
    let rows_written = |earlier: usize| {
        let bank = Bank::new();
        let ids: Vec<_> = (0..earlier).map(|n| format!("OLD-{n}")).collect();
        bank.sign(1, &payment("OLD", &ids.iter().map(|id| (id.as_str(), 1, ANNA)).collect::<Vec<_>>()));
        let history: Vec<_> = ids.iter().map(|id| debit(1, 1, id)).chain([debit(2, 100, "NEW")]).collect();
        bank.import(&statement(1, 1, &history));
        let before = bank.0.total_changes();
        let request = bank.sign(2, &payment("NEW", &[("NEW", 100, ANNA)]));
        bank.import(&statement(2, 2, &history));
        assert_eq!(bank.status(request), Some(Status::Paid));
        bank.0.total_changes() - before
    };
    assert_eq!(rows_written(100), rows_written(1));
}

/// An entry from few IDs and amounts, so that repetitions and ambiguities are common.
fn any_entry() -> impl Strategy<Value = Entry> {
    let ids = prop::sample::select(vec!["A", "B", "C", "NOTPROVIDED"]);
    (1..=4_u32, 1..=2_i64, ids, 0..8).prop_map(|(day, amount, id, kind)| match kind {
        0 => returned(day, amount, id),
        1 => batch(day, amount + 1, "F"),
        2 => (day, -amount, details(&(with_id(id) + &to(ANNA)))),
        3 => (day, -amount, format!("<AcctSvcrRef>R</AcctSvcrRef>{}", details(&with_id(id)))),
        _ => debit(day, amount, id),
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 32, rng_seed: RngSeed::Fixed(53), failure_persistence: None, ..ProptestConfig::default()
    })]

    /// One statement for all days gives the same result as daily and overlapping ones, in any order with the requests.
    #[test]
    fn result_does_not_depend_on_order_repetition_or_overlap(
        history in prop::collection::vec(any_entry(), 0..8),
        steps in Just((0..11).collect::<Vec<usize>>()).prop_shuffle(),
    ) {
        let files = [
            (1, payment("F", &[("A", 1, ANNA), ("B", 2, BEN)])),
            (3, payment("G", &[("A", 1, ANNA)])),
            (1, payment("H", &[("NOTPROVIDED", 1, ANNA), ("C", 1, ANNA)])),
            (2, payment("I", &[("C", 1, BEN)])),
        ];
        let periods = [(1, 1), (2, 2), (3, 3), (4, 4), (2, 2), (1, 3), (2, 4)];
        let result = |bank: &Bank, requests: [RequestRow; 4]| {
            let account = bank.coverage().accounts.remove(0);
            let settlements = requests.map(|request| state::settlement(&bank.0, request));
            (settlements, bank.findings(), bank.doubts(), account.periods, account.closing_balance)
        };
        let simple = Bank::new();
        let requests = files.each_ref().map(|(day, file)| simple.sign(*day, file));
        simple.import(&statement(1, 4, &history));

        let shuffled = Bank::new();
        let mut rows = [RequestRow(0); 4];
        for step in steps {
            match files.get(step) {
                Some((day, file)) => rows[step] = shuffled.sign(*day, file),
                None => shuffled.try_import(&statement(periods[step - 4].0, periods[step - 4].1, &history)).unwrap(),
            }
            crate::bank::settle(&shuffled.0, false).unwrap();
        }
        crate::bank::settle(&shuffled.0, true).unwrap();
        prop_assert_eq!(result(&shuffled, rows), result(&simple, requests));
    }
}

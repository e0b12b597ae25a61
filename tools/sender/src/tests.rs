//! The rules that need neither a cluster nor a chain. tests/settlement/settlement_send.py tests the rest.

use crate::config::Config;
use crate::fees::{Fees, Floor, Market, Part, gas_limit, generous_gas_limit, price_cap};
use crate::mark::Mark;
use crate::outbox::Outbox;
use crate::payment::{Ending, Notice, Order, Payment, Progress, State, Terms, Transfer, parse_amount};
use crate::refusal::{Cause, Refusal, is_already_known, is_failed_execution};
use crate::slot::{Draft, Executed, Inclusion, Origin, Place, Signature, Slot, Usage, Version};
use crate::text::Text;
use alloy_primitives::{Address, B128, B256, Bytes, keccak256};
use std::collections::BTreeSet;
use tally_chain_rpc::{Kind, RpcError};
use tally_domain::RequestId;

const PAYEE: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const FROM: Address = Address::repeat_byte(1);

fn terms(id: &str, amount: &str, to: &str) -> Result<Terms, String> {
    let order =
        Order { id: id.into(), asset: "USDC".into(), amount: amount.into(), to: Some(to.into()), ..Order::default() };
    Terms::of(order, 1, None).map_err(|rejection| rejection.to_string())
}

/// A payment of `row` units that holds a nonce.
fn payment(row: i64) -> Payment {
    let terms = terms("p", "1", PAYEE).unwrap();
    let transfer = Transfer { token: Some(Text(Address::repeat_byte(2))), units: row as u128, to: terms.to };
    Payment {
        row,
        terms,
        transfer,
        is_cancelled: false,
        progress: Progress { holds_nonce: true, ..Default::default() },
    }
}

/// Each version is a payment's row, or `None` for a filler, and the one byte of its signed transaction, if it has one.
fn slot(owner: Option<i64>, versions: &[(Option<i64>, Option<u8>)]) -> Slot {
    let version = |&(row, raw): &(Option<i64>, Option<u8>)| Version {
        payment: row,
        draft: Draft {
            transfer: row.map_or(Transfer::filler(FROM), |row| payment(row).transfer),
            gas: 50_000,
            fees: Fees { max: 10, tip: Some(1) },
            data_fee: 0,
        },
        request: Text(B128::repeat_byte(raw.unwrap_or(0))),
        intent: Text(Bytes::new()),
        signature: raw.map_or(Signature::Abandoned, |raw| Signature::Signed {
            raw: Text(vec![raw].into()),
            at_ms: 0,
            is_sent: true,
        }),
    };
    let empty = Slot::new(Place { path: "m".into(), from: Text(FROM), nonce: 7 }, 0);
    Slot { owner, versions: versions.iter().map(version).collect(), ..empty }
}

/// A successful transaction that has made the transfer of payment 1.
fn executed(raw: u8) -> Executed {
    let inclusion = Inclusion { hash: Text(keccak256([raw])), block: 5 };
    Executed {
        inclusion,
        call: None,
        has_succeeded: true,
        transfers: vec![payment(1).transfer],
        emitters: [FROM].into(),
    }
}

fn settled(slot: &Slot, mut payment: Payment, executed: Executed) -> Progress {
    let origin = slot.origin(executed.inclusion.hash.0);
    slot.settle(&mut payment, &Usage::Transaction(executed), origin);
    assert!(!payment.progress.holds_nonce);
    payment.progress
}

#[test]
fn any_version_pays_even_after_a_cancellation() {
    let slot = slot(None, &[(Some(1), Some(1)), (Some(1), Some(2)), (None, Some(3))]);
    let mut cancelled = payment(1);
    cancelled.progress.ending = Some(Ending::CANCELLED);
    for raw in [1, 2] {
        let progress = settled(&slot, cancelled.clone(), executed(raw));
        assert_eq!((progress.state, progress.transaction), (State::Paid, Some(Text(keccak256([raw])))));
    }
    let progress = settled(&slot, cancelled, executed(3));
    assert_eq!((progress.state, progress.ending), (State::Stopping, Some(Ending::CANCELLED)));
}

#[test]
fn unknown_transaction_pays_only_the_payment_that_it_was_signed_for() {
    let slot = slot(Some(2), &[(Some(1), None), (Some(2), Some(2))]);
    let unseen = Executed { call: Some(payment(1).transfer.call()), ..executed(9) };
    assert_eq!(settled(&slot, payment(1), unseen.clone()).state, State::Unknown);
    for (row, state) in [(1, State::Paid), (2, State::Queued)] {
        let mut first = payment(1);
        let origin = Origin { payment: Some(row), request: RequestId([7; 16]) };
        slot.settle(&mut first, &Usage::Transaction(unseen.clone()), Some(origin));
        assert_eq!(first.progress.state, state);
    }
    assert_eq!(settled(&slot, payment(2), unseen).ending.map(|ending| ending.state), Some(State::Failed));
}

#[test]
fn only_a_payment_that_has_to_move_is_queued_again() {
    let moving = slot(None, &[(Some(1), None), (None, Some(3))]);
    let progress = settled(&moving, payment(1), executed(3));
    assert_eq!((progress.state, progress.ending), (State::Queued, None));
    let displaced =
        settled(&slot(Some(1), &[(Some(1), Some(1))]), payment(1), Executed { transfers: vec![], ..executed(9) });
    assert_eq!(displaced.ending.unwrap().notice.unwrap().reason, "NONCE_TAKEN");
    let mut untraced = payment(1);
    moving.settle(&mut untraced, &Usage::Untraced, None);
    assert_eq!(untraced.progress.state, State::Unknown);
}

#[test]
fn a_payment_with_a_path_locks_out_senders_that_would_ignore_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("send.db");
    let Payment { terms, transfer, .. } = payment(1);
    // 0.3.0 checks the first value when it opens the file, and the second before each write.
    let old_checks_after = |terms: Terms| -> (bool, bool) {
        Outbox::open(&path, "hot").unwrap().write("add", |write| write.add(&terms, &transfer)).unwrap();
        let sql = "SELECT application_id = 0x54534f31, identity = 'hot' FROM sender, pragma_application_id";
        rusqlite::Connection::open(&path).unwrap().query_row(sql, [], |row| row.try_into()).unwrap()
    };
    assert_eq!(old_checks_after(terms.clone()), (true, true));
    let sweep = Terms { id: "q".into(), from_path: Some("m/0/7".into()), ..terms.clone() };
    assert_eq!(old_checks_after(sweep), (false, false));
    assert_eq!(old_checks_after(Terms { id: "r".into(), ..terms }), (false, false));
}

#[test]
fn token_payment_needs_its_exact_transfer_log() {
    let transfer = payment(5).transfer;
    let state = |has_succeeded, transfers| Executed { has_succeeded, transfers, ..executed(1) }.ending(&transfer).state;
    assert_eq!(state(true, vec![transfer]), State::Paid);
    assert_eq!(state(false, vec![transfer]), State::Failed);
    assert_eq!(state(true, vec![]), State::Failed);
    assert_eq!(state(true, vec![Transfer { units: 4, ..transfer }]), State::Unknown);
    assert_eq!(state(true, vec![Transfer { token: Some(Text(FROM)), ..transfer }]), State::Unknown);
    let unreadable = Executed { transfers: vec![], emitters: [transfer.token.unwrap().0].into(), ..executed(1) };
    assert_eq!(unreadable.ending(&transfer).state, State::Unknown);
}

#[test]
fn outbox_is_tied_to_a_key_only_by_an_open_payment_or_a_nonce() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("send.db");
    let typo = Outbox::open(&path, "hto").unwrap();
    let hot = Outbox::open(&path, "hot").unwrap();
    let mut first = Payment { progress: Progress::default(), ..payment(1) };
    typo.write("add", |write| write.add(&first.terms, &first.transfer)).unwrap();
    let take_nonce = || hot.write("request", |write| write.close(&slot(None, &[])));
    assert!(take_nonce().unwrap_err().to_string().contains("belongs to hto"));
    first.progress.end(Ending::CANCELLED);
    typo.write("end", |write| write.payment(&first)).unwrap();
    take_nonce().unwrap();
    assert!(Outbox::open(&path, "hto").err().unwrap().to_string().contains("belongs to hot"));
}

#[test]
fn nonce_is_vacant_only_if_nothing_is_signed_or_wanted() {
    assert!(slot(None, &[(Some(1), None)]).is_vacant());
    assert!(!slot(Some(1), &[(Some(1), None)]).is_vacant());
    assert!(!slot(None, &[(Some(1), Some(1)), (None, None)]).is_vacant());
}

#[test]
fn mined_filler_does_not_show_the_payment_as_mined() {
    let mut slot = slot(None, &[(Some(1), Some(1)), (None, Some(3))]);
    for (raw, state) in [(3, State::Stopping), (1, State::Mined)] {
        slot.mined = Some(Inclusion { hash: Text::<B256>(keccak256([raw])), block: 5 });
        let mut payment = payment(1);
        slot.describe(&mut payment);
        assert_eq!(payment.progress.state, state);
    }
}

#[test]
fn denied_payment_warns_of_a_new_id_until_it_is_final() {
    let ending = Notice::new("POLICY_DENIED", "Change the request.").ending(State::Refused);
    let mut payment = payment(1);
    payment.progress.ending = Some(ending.clone());
    slot(None, &[(Some(1), None)]).describe(&mut payment);
    assert!(payment.progress.notice.unwrap().detail.contains("do not pay under a new ID"));
    assert_eq!(payment.progress.ending, Some(ending));
}

#[test]
fn replacements_raise_both_fields_by_a_tenth_until_the_cap() {
    let markets = [(0, 0), (7, 1), (1_000_000_007, 19), (3, 50_000_000_000)];
    let markets = markets.map(|(base, tip)| Market::Eip1559 { base, tip });
    let cap = 40_000_000_000;
    for (first, later) in markets.iter().flat_map(|first| markets.map(|later| (*first, later))) {
        let mut fees = first.offer(cap);
        while let Some(next) = later.replacement(fees, cap) {
            let is_raised = |old: u128, new: u128| new > old && new * 10 >= old * 11;
            assert!(is_raised(fees.max, next.max) && is_raised(fees.tip.unwrap(), next.tip.unwrap()));
            assert!(next.max <= cap && next.tip <= Some(next.max));
            fees = next;
        }
        assert!(fees.max * 11 > cap * 10);
    }
    let legacy = Market::Legacy { price: 101 };
    assert_eq!(legacy.replacement(legacy.offer(cap), cap), Some(Fees { max: 112, tip: None }));
}

#[test]
fn filler_can_outbid_a_plain_payment_at_the_cap() {
    let max_fee = 10_u128.pow(16);
    let market = Market::Eip1559 { base: 1, tip: 1 };
    let cap = |transfer| price_cap(max_fee, gas_limit(&transfer, 21_000));
    let fees = market.generous_offer(cap(Transfer { token: None, ..payment(1).transfer }));
    assert!(market.replacement(fees, cap(Transfer::filler(FROM))).is_some());
}

#[test]
fn steep_replacement_raises_the_paid_price_by_a_tenth() {
    let market = Market::Eip1559 { base: 10_000, tip: 100 };
    let first = market.offer(u128::MAX);
    assert_eq!(market.steep_replacement(first, u128::MAX), Some(Fees { max: 22_110, tip: Some(1_110) }));
    assert_eq!(market.steep_replacement(first, 22_109), None);
}

#[test]
fn a_named_price_is_offered_only_within_the_cap() {
    let offer = |part, cap| Market::Eip1559 { base: 10, tip: 1 }.with_floor(Floor { wei: 50, part }, cap).offer(cap);
    assert_eq!(offer(Part::Tip, 60), Fees { max: 60, tip: Some(50) });
    assert_eq!(offer(Part::Tip, 59), Fees { max: 21, tip: Some(1) });
    assert_eq!(offer(Part::Base, 200), Fees { max: 101, tip: Some(1) });
    assert_eq!(offer(Part::Total, 200), Fees { max: 60, tip: Some(40) });
}

#[test]
fn offer_is_not_enough_if_the_cap_cuts_its_tip() {
    let market = Market::Eip1559 { base: 1, tip: 25 };
    assert!(!market.accepts(market.offer(24)));
    assert!(market.accepts(market.offer(26)));
}

#[test]
fn gas_limit_for_approvers_lets_the_data_fee_double() {
    let transfer = Transfer { token: None, ..payment(1).transfer };
    assert_eq!(generous_gas_limit(&transfer, 21_000), gas_limit(&transfer, 21_000));
    assert!(generous_gas_limit(&transfer, 21_000 + 300_000) > 21_000 + 600_000);
}

#[test]
fn equal_transfers_of_different_payments_are_different_transactions() {
    let cap = 40_000_000_000;
    let market = Market::Eip1559 { base: 1_000_000, tip: 0 };
    for fees in [market.offer(cap), market.generous_offer(cap), Market::Legacy { price: 7 }.offer(cap)] {
        let transaction = |number| {
            let mark = Mark::of(&terms(&format!("p{number}"), "1", PAYEE).unwrap());
            let fees = mark.apply(fees, cap);
            assert!(fees.max <= cap && fees.tip <= Some(fees.max));
            Draft { transfer: payment(1).transfer, gas: 50_000 + mark.gas, fees, data_fee: 0 }.unsigned(1, 7)
        };
        assert_eq!((0..1_000).map(transaction).collect::<BTreeSet<_>>().len(), 1_000);
    }
    let free = Fees { max: 0, tip: Some(0) };
    assert_eq!(Mark::of(&payment(1).terms).apply(free, cap), free);
}

#[test]
fn errors_of_endpoints_are_told_apart() {
    let error = |message: &str| RpcError {
        endpoint: "own".into(),
        method: "m".into(),
        kind: Kind::Refused,
        code: Some(-32000),
        message: message.into(),
    };
    let floor = |part| Cause::BelowFloor(Floor { wei: 25, part });
    let refusal = Refusal::of(&["underpriced", "underpriced: tip needed 99", "underpriced: tip needed 25"].map(error));
    assert_eq!(refusal.cause, floor(Part::Tip));
    assert_eq!(refusal.with_earlier_version().cause, Cause::LowFee);
    for (message, cause) in [
        ("replacement transaction underpriced", Cause::LowFee),
        ("ReplacementNotAllowed", Cause::LowFee),
        ("Gas price below configured minimum gas price", Cause::LowFee),
        ("transaction gas price below minimum: gas tip cap 1, minimum needed 25", floor(Part::Tip)),
        ("transaction underpriced: tip needed 25, tip permitted 1", floor(Part::Tip)),
        ("transaction priority fee below minimum required priority fee 25", floor(Part::Tip)),
        ("FeeTooLow, EffectivePriorityFeePerGas too low 1 < 25, BaseFee: 7", floor(Part::Tip)),
        ("FeeTooLow, FeePerGas needs to be higher than 25 to be added", floor(Part::Total)),
        ("max fee per gas less than block base fee: maxFeePerGas: 1 baseFee: 25", floor(Part::Base)),
        ("intrinsic gas too low: gas 1, minimum needed 21000", Cause::LowGas),
        ("Intrinsic gas exceeds gas limit", Cause::LowGas),
        ("insufficient funds for gas * price + value", Cause::LowFunds),
        ("Upfront cost exceeds account balance", Cause::LowFunds),
        ("unknown transaction type", Cause::Other),
        ("Unable to complete request at this time.", Cause::Other),
    ] {
        assert_eq!(Refusal::of(&[error("nonce too low"), error(message)]).cause, cause, "{message}");
        assert!(!is_already_known(&error(message)) && !is_failed_execution(&error(message)), "{message}");
    }
    assert!(["AlreadyKnown", "already known", "Known transaction"].map(error).iter().all(is_already_known));
    assert!(["execution reverted", "invalid opcode: INVALID", "OutOfGas"].map(error).iter().all(is_failed_execution));
}

#[test]
fn records_of_version_0_3_are_read() {
    let draft =
        format!(r#"{{"transfer":{{"token":null,"units":1,"to":"{PAYEE}"}},"gas":2,"fees":{{"max":3,"tip":1}}}}"#);
    assert_eq!(serde_json::from_str::<Draft>(&draft).unwrap().cost(None).to::<u64>(), 7);
    let progress = r#"{"state":"queued","holds_nonce":false,"needs_approval":false,"intents":[]}"#;
    assert_eq!(serde_json::from_str::<Progress>(progress).unwrap(), Progress::default());
}

#[test]
fn orders_are_exact_or_refused() {
    assert_eq!(terms("a", "012.500", &PAYEE.to_lowercase()).unwrap().amount, "12.5");
    assert_eq!(parse_amount("0.000001", 6), Ok(1));
    assert!(parse_amount("0.0000011", 6).unwrap_err().contains("6 decimal places"));
    assert_eq!(parse_amount(&"9".repeat(33), 6), Err("is too large".into()));
    for amount in ["", "0", "0.0", "-1", "+1", "1e3", "1,5", "1_000", " 1", ".5", "1.", "1.2.3", "١"] {
        assert!(terms("a", amount, PAYEE).unwrap_err().starts_with("`amount`"), "{amount:?}");
    }
    for id in ["", "..", "-a", "a/b", "a b", "é", &"a".repeat(129)] {
        assert!(terms(id, "1", PAYEE).unwrap_err().starts_with("`id`"), "{id:?}");
    }
    for to in [&PAYEE.replace('C', "c"), &Address::ZERO.to_string(), "vendor.eth"] {
        assert!(terms("a", "1", to).unwrap_err().starts_with("`to`"), "{to}");
    }
}

#[test]
fn outbox_keeps_the_first_content_of_an_id_and_has_one_owner_and_one_driver() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("send.db");
    let link = folder.path().join("link.db");
    std::thread::scope(|threads| {
        for _ in 0..8 {
            threads.spawn(|| {
                let Payment { terms, transfer, .. } = payment(1);
                Outbox::open(&path, "hot").unwrap().write("add", |write| write.add(&terms, &transfer)).unwrap();
            });
        }
    });
    let outbox = Outbox::open(&path, "hot").unwrap();
    outbox.write("add", |write| write.add(&payment(2).terms, &payment(2).transfer)).unwrap();
    let stored: Vec<_> = outbox.list(None, 10).unwrap().iter().map(|payment| payment.transfer).collect();
    assert_eq!(stored, [payment(1).transfer]);
    assert!(Outbox::open(&path, "cold").err().unwrap().to_string().contains("belongs to hot"));

    std::os::unix::fs::symlink(&path, &link).unwrap();
    let lock = Outbox::try_lock(&path).unwrap();
    assert!(lock.is_some() && Outbox::try_lock(&link).unwrap().is_none());
    drop(lock);
    assert!(Outbox::try_lock(&link).unwrap().is_some());

    let other = folder.path().join("reconcile.db");
    rusqlite::Connection::open(&other).unwrap().execute_batch("CREATE TABLE requests (row)").unwrap();
    assert!(Outbox::open(&other, "hot").err().unwrap().to_string().contains("another program"));
}

#[test]
fn configuration_errors_name_the_cause_and_no_url() {
    let manual = include_str!("../../../docs/integrate/sending.md");
    let example = manual.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    assert_eq!(Config::parse(example).unwrap().max_fee, 10_u128.pow(16));
    for (text, cause) in [
        (example.replace("\"0.01\"", "0.01"), "in quotes"),
        (example.replace("\"0.01\"", "\"50 gwei\""), "without a sign, a unit"),
        (example.replace("eip155:1", "eip155:01"), "`chain`"),
        (example.replace("rpc = [", "rpc = [\"https://example.com/secret\", "), "line 5"),
        (format!("{example}approval_paths = [\"m\"]"), "must not include `path`"),
        (example.replace("confirmations = 1", "confirmations = 0"), "at least 1"),
        (format!("{example}interval = \"0s\""), "`interval`"),
    ] {
        let error = format!("{:#}", Config::parse(&text).err().unwrap());
        assert!(error.contains(cause) && !error.contains("secret"), "{error}");
    }
}

//! Which logs of a token are explained by what was signed.

use alloy_primitives::{Address, B256, U256};
use tally_domain::UnixMillis;
use tally_domain::facts::PERMIT2;
use tally_settlement::evm::{Grant, GrantKind, Origin, TokenActivity, TokenEvent, TokenLedger, Unexplained};

const TOKEN: Address = Address::repeat_byte(1);
const OWNER: Address = Address::repeat_byte(2);
const SPENDER: Address = Address::repeat_byte(3);
const THIEF: Address = Address::repeat_byte(4);
const PAYEE: Address = Address::repeat_byte(5);
const ROUTER: Address = Address::repeat_byte(6);
const NOW_SECONDS: u64 = 1_000;

fn transfer(amount: u64) -> TokenEvent {
    TokenEvent::Transfer { to: PAYEE, amount: U256::from(amount) }
}

fn approval(spender: Address, amount: u64) -> TokenEvent {
    TokenEvent::Approval { spender, amount: U256::from(amount) }
}

fn outflow(amount: u64) -> [Unexplained; 1] {
    [Unexplained::Outflow { to: PAYEE, amount: U256::from(amount) }]
}

fn with_grant(kind: GrantKind, party: Address, amount: u64, deadline: u64) -> TokenLedger {
    let grant = Grant { kind, token: TOKEN, owner: OWNER, party, amount: U256::from(amount), deadline: Some(deadline) };
    TokenLedger { allowances: Vec::new(), grants: vec![(grant, None)] }
}

/// Applies a transaction from `sender` to `callee`. One from the owner is the cluster's.
fn apply(ledger: &mut TokenLedger, (sender, callee): (Address, Address), events: &[TokenEvent]) -> Vec<Unexplained> {
    let activity =
        TokenActivity { token: TOKEN, owner: OWNER, transaction: B256::ZERO, sender, callee, events: events.into() };
    let origin = if sender == OWNER { Origin::Cluster } else { Origin::Other };
    ledger.apply(&activity, origin, UnixMillis(NOW_SECONDS * 1000))
}

fn with_allowance(amount: u64) -> TokenLedger {
    let mut ledger = TokenLedger::default();
    assert_eq!(apply(&mut ledger, (OWNER, TOKEN), &[approval(SPENDER, amount)]), []);
    ledger
}

#[test]
fn an_allowance_explains_spends_up_to_its_amount() {
    let spends =
        [vec![transfer(60)], vec![approval(SPENDER, 40), transfer(60)], vec![transfer(60), approval(SPENDER, 40)]];
    for events in spends {
        let mut ledger = with_allowance(100);
        assert_eq!(apply(&mut ledger, (SPENDER, TOKEN), &events), []);
        assert_eq!(apply(&mut ledger, (PAYEE, ROUTER), &[transfer(40)]), []);
        assert_eq!(apply(&mut ledger, (SPENDER, TOKEN), &[transfer(1)]), outflow(1));
    }
}

#[test]
fn a_revoked_allowance_explains_nothing() {
    let mut ledger = with_allowance(100);
    assert_eq!(apply(&mut ledger, (OWNER, TOKEN), &[approval(SPENDER, 0)]), []);
    assert_eq!(apply(&mut ledger, (SPENDER, TOKEN), &[transfer(1)]), outflow(1));
}

#[test]
fn the_allowance_of_another_spender_does_not_hide_a_theft() {
    let mut ledger = with_allowance(1_000);
    assert_eq!(apply(&mut ledger, (ROUTER, TOKEN), &[transfer(5)]), outflow(5), "a seizure");
    let at_once = [approval(THIEF, 7), approval(THIEF, 0), transfer(7)];
    assert_eq!(apply(&mut ledger, (PAYEE, ROUTER), &at_once), outflow(7));
    let authorized = [TokenEvent::AuthorizationUsed { nonce: B256::ZERO }, transfer(8)];
    assert_eq!(apply(&mut ledger, (PAYEE, ROUTER), &authorized), outflow(8));

    let permit = Unexplained::Approval { spender: THIEF, amount: U256::from(50) };
    assert_eq!(apply(&mut ledger, (THIEF, TOKEN), &[approval(THIEF, 50)]), [permit]);
    assert_eq!(apply(&mut ledger, (PAYEE, THIEF), &[transfer(9)]), outflow(9));
}

#[test]
fn a_permit_that_lowers_an_allowance_does_not_hide_a_theft() {
    let events = [approval(SPENDER, 92), TokenEvent::AuthorizationUsed { nonce: B256::ZERO }, transfer(8)];
    assert_eq!(apply(&mut with_allowance(100), (THIEF, ROUTER), &events), outflow(8));
}

#[test]
fn a_stranger_cannot_cause_an_alert_with_a_transfer_of_zero() {
    let mut ledger = with_allowance(100);
    assert_eq!(apply(&mut ledger, (THIEF, TOKEN), &[approval(THIEF, 0), transfer(0)]), []);
    assert_eq!(apply(&mut ledger, (SPENDER, TOKEN), &[approval(SPENDER, 100), transfer(0)]), []);
}

#[test]
fn a_permit_and_an_authorization_explain_one_use() {
    let mut ledger = with_grant(GrantKind::Permit, SPENDER, 30, NOW_SECONDS);
    let events = [approval(SPENDER, 30), transfer(30)];
    assert_eq!(apply(&mut ledger, (SPENDER, ROUTER), &events), []);
    assert_eq!(apply(&mut ledger, (SPENDER, ROUTER), &events), outflow(30));

    let nonce = B256::repeat_byte(9);
    let mut ledger = with_grant(GrantKind::Authorization { nonce }, PAYEE, 30, NOW_SECONDS);
    let used = |nonce| [TokenEvent::AuthorizationUsed { nonce }, transfer(30)];
    assert_eq!(apply(&mut ledger, (PAYEE, TOKEN), &used(B256::ZERO)), outflow(30));
    assert_eq!(apply(&mut ledger, (PAYEE, TOKEN), &used(nonce)), []);
    assert_eq!(apply(&mut ledger, (PAYEE, TOKEN), &used(nonce)), outflow(30));
}

#[test]
fn permit2_needs_a_signed_message_that_has_not_expired() {
    let permit2 = PERMIT2.parse().unwrap();
    for (deadline, first) in [(NOW_SECONDS, &[][..]), (NOW_SECONDS - 1, &outflow(30))] {
        let mut ledger = with_grant(GrantKind::Permit2, ROUTER, 30, deadline);
        assert_eq!(apply(&mut ledger, (OWNER, TOKEN), &[approval(permit2, 1_000)]), []);
        assert_eq!(apply(&mut ledger, (PAYEE, ROUTER), &[transfer(30)]), first);
        assert_eq!(apply(&mut ledger, (THIEF, permit2), &[approval(permit2, 969), transfer(1)]), outflow(1));
    }
}

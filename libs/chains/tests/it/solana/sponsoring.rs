//! The key pays the fee for a customer's instructions, which must not be able to act for it.

use super::*;

fn sponsoring(instructions: &[Instruction]) -> Request {
    Request::signed_by(&["m"], &[public(9)], instructions)
}

#[test]
fn a_customers_instructions_cost_only_the_fee() {
    let me = own("m");
    let customer = public(9);
    let vendor = key(VENDOR);
    let instructions =
        [tokens(customer, tokens_of(vendor)), sol(customer, me, 1), close(tokens_of(customer), me, customer)];
    let read = sponsoring(&instructions).facts();
    assert_eq!((read.payouts.len(), read.retained.len(), read.fee), (0, 0, 10_000));
    assert_eq!((read.sponsored(), read.method_without_payee()), (&[address(&customer)][..], "sponsor"));
}

#[test]
fn rent_for_a_customers_transfer_is_a_payment_each_time_it_can_be_taken() {
    let customer = public(9);
    let vendor = key(VENDOR);
    let gifts = |instructions: &[Instruction]| -> Vec<_> {
        let payouts = sponsoring(instructions).facts().payouts;
        payouts.into_iter().map(|one| (one.method, one.rent_bytes, one.to)).collect()
    };
    let gift = |to: Key| ("create-account", TOKEN_ACCOUNT_BYTES, address(&to));
    assert_eq!(gifts(&[create(tokens_of(vendor), vendor), tokens(customer, tokens_of(vendor))]), [gift(vendor)]);
    let cycle = [create(tokens_of(customer), customer), close(tokens_of(customer), customer, customer)];
    assert_eq!(gifts(&[cycle.clone(), cycle].concat()), [gift(customer), gift(customer)]);
}

#[test]
fn an_instruction_that_could_use_our_signature_or_funds_is_opaque() {
    let me = own("m");
    let customer = public(9);
    let vendor = key(VENDOR);
    let with_us = |(program, accounts, data): Instruction| (program, [accounts, vec![me]].concat(), data);
    let mut as_delegate = tokens(customer, tokens_of(vendor));
    as_delegate.1[0] = tokens_of(me);
    let signature = "could use the signature";
    for (instruction, why) in [
        // The authority may be a multisig account that has our key as a member.
        (with_us(tokens(customer, tokens_of(vendor))), signature),
        (with_us(close(tokens_of(customer), customer, customer)), signature),
        (system(5, &[[8; 32], me, [3; 32], [4; 32], customer], &[1; 8]), signature),
        (system(0, &[customer, me], &[&[1; 16][..], &SYSTEM].concat()), signature),
        (as_delegate, "take from the token account of this key's address m"),
    ] {
        let description = sponsoring(&[instruction]).opaque().description;
        assert!(description.contains(why), "{description}");
    }
}

#[test]
fn only_the_fee_payer_sponsors_and_never_its_own_address() {
    let me = own("m");
    let customer = public(9);
    let deposit = own("m/0/7");
    let mut paid_by_the_customer = Request::new(&[]);
    paid_by_the_customer.content.transaction = message(&[customer, me], &[sol(customer, me, 1), sol(me, customer, 1)]);
    let read = paid_by_the_customer.opaque();
    assert!(read.description.contains("does not pay the fee") && read.fee_max == 0.into(), "{read:?}");

    let unnamed = || Request::signed_by(&["m"], &[deposit], &[sol(deposit, me, 1)]);
    assert!(unnamed().facts().hints[0].contains("--signer"));
    assert!(unnamed().paying("m/0/7").opaque().description.contains("name it as a signer"));
}

//! Payments under edition 3: own addresses, rent, Token-2022, wrapped SOL and closed accounts.

use super::*;
use tally_domain::facts::Payout;

const WRAPPED_SOL: &str = "So11111111111111111111111111111111111111112";

/// A payment as `METHOD AMOUNT+RENT_BYTES FROM_PATH>TO_PATH`.
fn shown(payments: &[Payout]) -> Vec<String> {
    let text = |path: &Option<DerivationPath>| path.as_ref().map(ToString::to_string).unwrap_or_default();
    let each = |one: &Payout| {
        format!("{} {}+{} {}>{}", one.method, one.amount, one.rent_bytes, text(&one.paths.from), text(&one.paths.to))
    };
    payments.iter().map(each).collect()
}

fn rent_bytes(facts: &SpendFacts) -> u64 {
    let SpendTerms::Solana { rent: 0, rent_bytes, .. } = facts.terms else { panic!("{facts:?}") };
    rent_bytes
}

fn wrapped(owner: Key) -> Key {
    token_account(&owner, &key(WRAPPED_SOL)).unwrap()
}

fn sync(account: Key) -> Instruction {
    (key(TOKEN), vec![account], vec![17])
}

#[test]
fn a_receiving_path_is_derived_and_need_not_sign() {
    let me = own("m");
    let deposit = own("m/0/7");
    for payment in [sol(me, deposit, 250), tokens(me, tokens_of(deposit)), sol(me, wrapped(deposit), 250)] {
        let request = Request::new(&[payment]).paying("m/0/7");
        let read = request.facts();
        assert_eq!((shown(&read.payouts), read.retained.len()), (vec!["transfer 250+0 m>m/0/7".into()], 0));
        assert_eq!((&read.payouts[0].to, read.payouts[0].payee), (&address(&deposit), Payee::Wallet));
        assert_eq!(request.decode().unwrap().jobs.iter().count(), 1);
    }
    assert_eq!(shown(&Request::new(&[sol(me, deposit, 1)]).facts().payouts), ["transfer 1+0 m>"]);

    let mut as_signer = Request::new(&[sol(me, deposit, 1)]);
    as_signer.content.signers.push(path("m/0/7"));
    assert!(as_signer.decode().unwrap_err().to_string().contains("--to-path"));
}

#[test]
fn a_receiving_path_that_is_not_paid_is_refused() {
    let me = own("m");
    let deposit = own("m/0/7");
    let vendor = key(VENDOR);
    let mut as_reference = sol(me, vendor, 1);
    as_reference.1.push(deposit);
    let from_the_deposit = Request::signed_by(&["m", "m/0/7"], &[], &[tokens(deposit, tokens_of(me))]);
    for request in [Request::new(&[sol(me, vendor, 1)]), Request::new(&[as_reference]), from_the_deposit] {
        let unpaid = ChainError::UnpaidReceiver { path: path("m/0/7"), address: address(&deposit) };
        assert_eq!(request.paying("m/0/7").decode(), Err(unpaid));
    }
}

#[test]
fn a_sweep_may_close_the_deposits_account() {
    let me = own("m");
    let deposit = own("m/0/7");
    let sweep = |to| [tokens(deposit, tokens_of(me)), close(tokens_of(deposit), to, deposit)];
    let expected = ["transfer 250+0 m/0/7>m", "close-account 0+0 m/0/7>m"];
    let read = Request::signed_by(&["m", "m/0/7"], &[], &sweep(me)).facts();
    assert_eq!(shown(&read.retained), expected);
    assert_eq!((read.payouts.len(), &read.retained[1].asset), (0, &AssetRef::Native));
    assert_eq!(shown(&Request::signed_by(&["m/0/7"], &[], &sweep(me)).paying("m").facts().payouts), expected);

    let to_a_stranger = Request::signed_by(&["m", "m/0/7"], &[], &sweep(public(9))).opaque();
    assert!(to_a_stranger.description.contains("the amount is unknown"), "{to_a_stranger:?}");
    assert_eq!(to_a_stranger.instructions, ["Token.TransferChecked", "Token.CloseAccount(OtherRecipient)"]);
}

#[test]
fn rent_is_counted_once_for_each_account_and_is_a_payment_if_nothing_else_is_paid() {
    let me = own("m");
    let deposit = own("m/0/7");
    let vendor = key(VENDOR);
    let payment = [create(tokens_of(vendor), vendor), tokens(me, tokens_of(vendor))];
    let read = Request::new(&[payment.clone(), payment.clone(), payment].concat()).facts();
    assert_eq!((read.payouts.len(), read.fee, rent_bytes(&read)), (3, 5_000, TOKEN_ACCOUNT_BYTES));

    let open = create(tokens_of(deposit), deposit);
    let read = Request::new(&[open.clone(), open]).paying("m/0/7").facts();
    assert_eq!((shown(&read.payouts), rent_bytes(&read)), (vec!["create-account 0+293 m>m/0/7".into()], 0));

    let read = Request::new(&[create(tokens_of(me), me)]).facts();
    assert_eq!((read.payouts.len(), read.retained.len(), rent_bytes(&read)), (0, 0, TOKEN_ACCOUNT_BYTES));
}

#[test]
fn a_payee_without_a_private_key_is_marked_for_the_policy() {
    let me = own("m");
    let vault = tokens_of(public(9));
    for instructions in [
        vec![sol(me, vault, 1)],
        vec![create(tokens_of(vault), vault)],
        vec![create(tokens_of(vault), vault), tokens(me, tokens_of(vault))],
    ] {
        let read = Request::new(&instructions).facts();
        assert_eq!((&read.payouts[0].to, read.payouts[0].payee), (&address(&vault), Payee::ProgramAddress));
    }
}

#[test]
fn a_new_account_at_an_own_address_is_opaque() {
    // With room for a nonce, anybody could make themselves its authority and withdraw the sweep.
    let funded = [&5_u64.to_le_bytes()[..], &80_u64.to_le_bytes(), &SYSTEM].concat();
    let sweep = system(0, &[own("m/0/7"), own("m/1/5")], &funded);
    let read = Request::signed_by(&["m/0/7", "m/1/5"], &[], &[sweep]).opaque();
    assert_eq!(read.instructions, ["System.CreateAccount(Uninitialized)"]);
}

#[test]
fn sol_in_a_wrapped_account_belongs_to_its_owner() {
    let me = own("m");
    let vendor = key(VENDOR);
    let mut open = create(wrapped(me), me);
    open.1[3] = key(WRAPPED_SOL);
    let read = Request::new(&[open, sol(me, wrapped(me), 9), sync(wrapped(me)), close(wrapped(me), me, me)]).facts();
    assert_eq!(shown(&read.retained), ["transfer 9+0 m>m", "close-account 0+0 m>m"]);
    assert_eq!((read.payouts.len(), rent_bytes(&read)), (0, TOKEN_ACCOUNT_BYTES));

    let payee = |request: Request| request.facts().payouts.into_iter().map(|one| (one.to, one.payee)).next().unwrap();
    let account = address(&wrapped(vendor));
    let to_vendor = [sol(me, wrapped(vendor), 9), sync(wrapped(vendor))];
    assert_eq!(payee(Request::new(&to_vendor).with_payee(vendor)), (VENDOR.into(), Payee::Wallet));
    assert_eq!(payee(Request::new(&to_vendor)), (account.clone(), Payee::TokenAccount));
    assert_eq!(payee(Request::new(&to_vendor[..1])), (account, Payee::ProgramAddress));
    // SOL in an account of another mint is not a payment that its owner would see.
    let stranded = Request::new(&[sol(me, tokens_of(me), 9), tokens(me, tokens_of(me))]);
    assert_eq!(payee(stranded), (address(&tokens_of(me)), Payee::ProgramAddress));
}

/// The associated account of a mint under either token program.
fn associated(owner: Key, mint: Key, program: Key) -> Key {
    let associated_token = key("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL");
    let hash = |bump: u8| {
        Digest::of(&[&owner[..], &program, &mint, &[bump], &associated_token, b"ProgramDerivedAddress"].concat()).0
    };
    let is_off_curve = |key: &Key| curve25519_dalek::edwards::CompressedEdwardsY(*key).decompress().is_none();
    (1..=u8::MAX).rev().map(hash).find(is_off_curve).unwrap()
}

#[test]
fn sol_is_wrapped_only_under_the_program_that_owns_the_mint_from_edition_four() {
    let wrapped_2022 = "9pan9bMn5HatX4EJdBwg9VgCa7Uz5HL8N1m5D3NdXejP";
    for (edition, mint, program, is_wrapped) in [
        (Edition::Four, WRAPPED_SOL, TOKEN, true),
        (Edition::Four, WRAPPED_SOL, TOKEN_2022, false),
        (Edition::Four, wrapped_2022, TOKEN, false),
        (Edition::Four, wrapped_2022, TOKEN_2022, true),
        (Edition::Three, WRAPPED_SOL, TOKEN_2022, true),
        (Edition::Three, wrapped_2022, TOKEN_2022, false),
    ] {
        for owner in [own("m"), key(VENDOR)] {
            let account = associated(owner, key(mint), key(program));
            let mut transfer = sol(own("m"), account, 9);
            transfer.1.push(key(program));
            let mut request = Request::new(&[transfer]).with_payee(owner).under(edition);
            request.content.mints.push(mint.into());
            let read = request.facts();
            assert_eq!(read.retained.len(), usize::from(is_wrapped && owner == own("m")));
            let paid: Vec<_> = read.payouts.iter().chain(&read.retained).map(|one| (key(&one.to), one.payee)).collect();
            let expected = if is_wrapped { (owner, Payee::Wallet) } else { (account, Payee::ProgramAddress) };
            assert_eq!(paid, [expected], "edition {edition}, {mint} under {program}");
        }
    }
}

#[test]
fn token_2022_has_accounts_of_its_own_and_may_withhold_a_fee() {
    // The account is the one that solders derives for the vendor and PYUSD.
    let mint = key("2b1kV6DkPAnxd5ixfnxCpjxmKwqjjaYmCZfHsFu24GXo");
    let account = key("3hZ5WQn9WnAzkb4pmeDkYqZDiR9z23QtTuCphajSZvuP");
    let me = own("m");
    let vendor = key(VENDOR);
    let program = key(TOKEN_2022);
    let mut open = create(account, vendor);
    open.1[3] = mint;
    open.1[5] = program;
    let transfer = |kind: &[u8], fee: &[u8], extra: &[Key]| {
        let data = [kind, &250_u64.to_le_bytes(), &[6], fee].concat();
        (program, [&[[4; 32], mint, account, me], extra].concat(), data)
    };
    let read = Request::new(&[open.clone(), transfer(&[12], &[], &[[7; 32], me])]).facts();
    assert_eq!((shown(&read.payouts), rent_bytes(&read)), (vec!["transfer 250+0 m>".into()], 128 + 195));
    assert_eq!((read.payouts[0].to.as_str(), &read.payouts[0].asset), (VENDOR, &AssetRef::Contract(address(&mint))));

    let read = Request::new(&[transfer(&[26, 1], &3_u64.to_le_bytes(), &[])]).with_payee(vendor).facts();
    assert_eq!((read.payouts[0].amount, read.payouts[0].to.as_str()), (250, VENDOR));
    assert!(read.hints[0].contains("keeps 3 of the 250 units"), "{read:?}");

    let lends_a_signer = Request::signed_by(&["m", "m/0/7"], &[], &[transfer(&[12], &[], &[own("m/0/7")])]);
    assert!(lends_a_signer.opaque().description.contains("transfer hook"));
    open.1[1] = token_account(&vendor, &mint).unwrap();
    assert_eq!(Request::new(&[open]).decode(), Err(BadSolana::PayeeMismatch { payee: VENDOR.into() }.into()));
}

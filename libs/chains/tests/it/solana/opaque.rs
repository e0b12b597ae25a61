//! What rules and approvers learn about an opaque transaction under edition 3.

use super::*;

const ACCOUNT: Key = [6; 32];
const CLOCK: &str = "SysvarC1ock11111111111111111111111111111111";
const RENT_SYSVAR: &str = "SysvarRent111111111111111111111111111111111";

fn stake(kind: u32, accounts: &[Key], data: &[&[u8]]) -> Instruction {
    (key(STAKE), [&[ACCOUNT], accounts].concat(), [&kind.to_le_bytes()[..], &data.concat()].concat())
}

fn unstake() -> Instruction {
    stake(5, &[key(CLOCK), own("m")], &[])
}

#[test]
fn staking_shows_the_amount_the_withdrawer_and_the_validator() {
    let me = own("m");
    let validator = public(2);
    let lamports = 5_500_000_000_u64.to_le_bytes();
    let funded = [&me[..], &1_u64.to_le_bytes(), b"0", &lamports, &200_u64.to_le_bytes(), &key(STAKE)].concat();
    let steps =
        [system(3, &[me, ACCOUNT], &funded), stake(0, &[], &[&me, &me, &[0; 48]]), stake(2, &[validator, me], &[])];
    let read = Request::new(&steps).opaque();
    assert_eq!(read.instructions, ["System.CreateAccountWithSeed", "Stake.Initialize", "Stake.DelegateStake"]);
    assert_eq!((read.to.as_str(), read.expiry, read.fee_max), ("", Expiry::Blockhash, 5_000.into()));
    for part in ["puts 5.5 SOL", "(this key's own address m) the withdrawer", &address(&validator)] {
        assert!(read.description.contains(part), "{}", read.description);
    }
    assert_eq!(Request::new(&steps[..1]).opaque().instructions, ["System.CreateAccountWithSeed(Uninitialized)"]);
}

#[test]
fn names_tell_keeping_control_from_giving_it_away() {
    let me = own("m");
    let other = public(9);
    let clock = key(CLOCK);
    let rent = key(RENT_SYSVAR);
    let staker = 0_u32.to_le_bytes();
    let withdrawer = 1_u32.to_le_bytes();
    let amount = 7_u64.to_le_bytes();
    let call = |program: &str, data: &[&[u8]]| (key(program), vec![ACCOUNT, me], data.concat());
    let vote = "Vote111111111111111111111111111111111111111";
    for (instruction, name) in [
        (unstake(), "Stake.Deactivate"),
        (stake(0, &[rent], &[&me, &other, &[0; 48]]), "Stake.Initialize(OtherWithdrawer)"),
        (stake(0, &[rent], &[&other, &me, &[0; 48]]), "Stake.Initialize(OtherStaker)"),
        (stake(0, &[rent], &[&me, &me, &[0; 8], &amount, &other]), "Stake.Initialize(Lockup)"),
        (stake(9, &[rent, me, me], &[]), "Stake.InitializeChecked"),
        (stake(9, &[rent, me, other], &[]), "Stake.InitializeChecked(OtherWithdrawer)"),
        (stake(9, &[me, other, me], &[]), "Stake.InitializeChecked(OtherWithdrawer)"),
        (stake(1, &[clock, me], &[&other, &staker]), "Stake.Authorize(Staker)"),
        (stake(1, &[clock, me], &[&other, &withdrawer]), "Stake.Authorize(Withdrawer)"),
        (stake(8, &[me, clock], &[&other, &withdrawer]), "Stake.AuthorizeWithSeed(Withdrawer)"),
        (stake(10, &[clock, me, other], &[&withdrawer]), "Stake.AuthorizeChecked(Withdrawer)"),
        (stake(4, &[me, clock], &[&amount]), "Stake.Withdraw"),
        (stake(4, &[other, clock, me], &[&amount]), "Stake.Withdraw(OtherRecipient)"),
        (stake(99, &[], &[]), "Stake.Unknown"),
        (call(vote, &[&[1, 0, 0, 0], &other, &withdrawer]), "Vote.Authorize(Withdrawer)"),
        (call(TOKEN, &[&[6, 2, 1], &other]), "Token.SetAuthority(AccountOwner)"),
        (call(TOKEN, &[&[4], &amount]), "Token.Approve"),
        (call(TOKEN, &[&[35]]), "Token.Unknown"),
        (call(TOKEN, &[&[255, 0]]), "Token.Batch"),
        (call(TOKEN_2022, &[&[45, 0]]), "Token2022.UnwrapLamports"),
        (call(TOKEN_2022, &[&[26, 5]]), "Token2022.SetTransferFee"),
        (call(TOKEN_2022, &[&[27, 7]]), "Token2022.ConfidentialTransferExtension(7)"),
        (call("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL", &[&[2]]), "AssociatedToken.RecoverNested"),
        (call("AddressLookupTab1e1111111111111111111111111", &[&[4, 0, 0, 0]]), "AddressLookupTable.CloseLookupTable"),
        (call("BPFLoaderUpgradeab1e11111111111111111111111", &[&[3, 0, 0, 0]]), "Loader.Upgrade"),
        (system(7, &[ACCOUNT, me], &other), "System.AuthorizeNonceAccount(OtherAuthority)"),
        (system(1, &[me], &other), "System.Assign"),
        (call(VENDOR, &[]), VENDOR),
    ] {
        let read = Request::new(&[instruction]).opaque();
        assert_eq!(read.instructions, [name]);
        assert!(read.description.contains(name), "{}", read.description);
    }
}

#[test]
fn a_deposit_address_is_another_recipient_even_if_it_signs() {
    let withdraw = [stake(4, &[own("m/0/7"), key(CLOCK), own("m")], &[&[1; 8]])];
    for request in [Request::new(&withdraw).paying("m/0/7"), Request::signed_by(&["m", "m/0/7"], &[], &withdraw)] {
        let read = request.opaque();
        assert_eq!(read.instructions, ["Stake.Withdraw(OtherRecipient)"]);
        assert!(read.description.contains("(this key's own address m/0/7)"), "{}", read.description);
    }
}

#[test]
fn the_program_is_named_behind_a_durable_nonce_only() {
    let me = own("m");
    let price = budget(3, &[0; 8]);
    let read = Request::new(&[advance(me), price, unstake()]).opaque();
    let names = ["System.AdvanceNonceAccount", "ComputeBudget.SetComputeUnitPrice", "Stake.Deactivate"];
    assert_eq!(read.instructions, names);
    assert_eq!((read.to.as_str(), read.expiry), (STAKE, Expiry::Never));
    for first in [vec![sol(me, public(9), 1)], vec![advance(me), advance(me)]] {
        assert_eq!(Request::new(&[first, vec![unstake()]].concat()).opaque().to, "");
    }
    // Validators ignore further data, and still take the blockhash for a nonce.
    let padded = Request::new(&[system(4, &[[8; 32], [3; 32], me], &[0]), unstake()]);
    assert!(padded.opaque().expiry == Expiry::Never && !expires(&padded.content.to_bytes()));
}

#[test]
fn an_account_from_a_lookup_table_is_never_taken_for_our_own() {
    // The recipient is the first account of the table, and our signer comes after it.
    let withdraw = [&[1, 3, 2, 3, 0, 12, 4, 0, 0, 0][..], &7_u64.to_le_bytes()].concat();
    let accounts = [own("m"), key(STAKE), ACCOUNT];
    let table = [&[1][..], &[7; 32], &[1, 0, 0]].concat();
    let mut request = Request::new(&[]);
    request.content.transaction =
        [&[0x80, 1, 0, 0, 3][..], accounts.as_flattened(), &[9; 32], &[1], &withdraw, &table].concat();
    let read = request.opaque();
    assert_eq!((read.instructions, read.to.as_str()), (vec!["Stake.Withdraw(OtherRecipient)".into()], STAKE));
    assert!(read.description.contains("look-up table") && read.description.contains("to an unknown account"));
}

#[test]
fn the_fee_bound_counts_padded_settings_and_verified_signatures() {
    let padded_price = budget(3, &[&2_000_000_u64.to_le_bytes()[..], &[0]].concat());
    let verify_three = (key("Ed25519SigVerify111111111111111111111111111"), vec![], vec![3, 0]);
    let read = Request::new(&[budget(2, &1_000_u32.to_le_bytes()), padded_price, verify_three]).opaque();
    assert_eq!(read.fee_max, (2_000 + 4 * 5_000).into());
}

#[test]
fn a_long_description_says_where_its_details_end() {
    let read = Request::new(&vec![unstake(); 9]).opaque();
    assert_eq!(read.instructions.len(), 9);
    assert!(read.description.ends_with("NOT SHOWN from instruction 9 on"), "{}", read.description);
}

//! From edition 4, the name and the description of an instruction say who will control a new account.

use super::*;

const ACCOUNT: Key = [6; 32];
const RENT_SYSVAR: Key = [3; 32];
const VOTE: &str = "Vote111111111111111111111111111111111111111";
const LOADER: &str = "BPFLoaderUpgradeab1e11111111111111111111111";
const LOOKUP_TABLE: &str = "AddressLookupTab1e1111111111111111111111111";

fn call(program: &str, accounts: &[Key], data: &[&[u8]]) -> Instruction {
    (key(program), [&[ACCOUNT], accounts].concat(), data.concat())
}

fn vote_v2(voter: Key, withdrawer: Key, collectors: [Key; 2]) -> Instruction {
    let identity = public(2);
    let data: [&[u8]; 6] = [&[16, 0, 0, 0], &identity, &voter, &[1; 48 + 96], &withdrawer, &[0; 4]];
    call(VOTE, &[identity, collectors[0], collectors[1]], &data)
}

/// An instruction that gives one role to an address, and any other roles to the key.
struct Appointment {
    instruction: Instruction,
    name: String,
    variant: &'static str,
    role: &'static str,
}

fn appointments(to: Key) -> Vec<Appointment> {
    let me = own("m");
    let mut all = Vec::new();
    let mut add = |instruction, name: &str, variant, role| {
        all.push(Appointment { instruction, name: name.into(), variant, role });
    };
    for (program, prefix) in [(TOKEN, "Token"), (TOKEN_2022, "Token2022")] {
        let mut token = |accounts: &[Key], data: &[&[u8]], name: &str, variant, role| {
            add(call(program, accounts, data), &format!("{prefix}.Initialize{name}"), variant, role);
        };
        token(&[MINT, to, RENT_SYSVAR], &[&[1], &me], "Account", "OtherOwner", "owner");
        token(&[MINT, RENT_SYSVAR], &[&[16], &to], "Account2", "OtherOwner", "owner");
        token(&[MINT, me], &[&[18], &to], "Account3", "OtherOwner", "owner");
        token(&[RENT_SYSVAR, to, me], &[&[2, 1]], "Multisig", "OtherSigner", "signer");
        token(&[to, me], &[&[19, 1]], "Multisig2", "OtherSigner", "signer");
        token(&[me, me, to], &[&[19, 1]], "Multisig2", "OtherSigner", "signer");
        token(&[RENT_SYSVAR], &[&[0, 6], &to, &[0]], "Mint", "OtherAuthority", "MintTokens authority");
        token(&[], &[&[20, 6], &me, &[1], &to], "Mint2", "OtherAuthority", "FreezeAccount authority");
    }
    let mut extension = |data: &[&[u8]], name: &str, role| {
        add(call(TOKEN_2022, &[], data), &format!("Token2022.Initialize{name}"), "OtherAuthority", role);
    };
    extension(&[&[25, 1], &to], "MintCloseAuthority", "CloseMint authority");
    extension(&[&[35], &to], "PermanentDelegate", "PermanentDelegate authority");
    extension(&[&[26, 0, 1], &to, &[0; 11]], "TransferFeeConfig", "TransferFeeConfig authority");
    extension(&[&[26, 0, 0, 1], &to, &[0; 10]], "TransferFeeConfig", "WithheldWithdraw authority");
    extension(&[&[26, 0, 1], &me, &[1], &to, &[0; 10]], "TransferFeeConfig", "WithheldWithdraw authority");

    let vote = |voter: Key, withdrawer: Key| call(VOTE, &[], &[&[0; 4], &public(2), &voter, &withdrawer, &[5]]);
    add(vote(to, to), "Vote.InitializeAccount", "OtherWithdrawer", "withdrawer");
    add(vote(to, me), "Vote.InitializeAccount", "OtherVoter", "voter");
    add(vote_v2(me, to, [ACCOUNT; 2]), "Vote.InitializeAccountV2", "OtherWithdrawer", "withdrawer");
    add(vote_v2(to, me, [to, ACCOUNT]), "Vote.InitializeAccountV2", "OtherCollector", "collector");
    add(vote_v2(me, me, [me, to]), "Vote.InitializeAccountV2", "OtherCollector", "collector");
    add(vote_v2(to, me, [ACCOUNT; 2]), "Vote.InitializeAccountV2", "OtherVoter", "voter");

    let (associated, accounts, _) = create(ACCOUNT, to);
    add((associated, accounts, vec![]), "AssociatedToken.Create", "OtherOwner", "owner");
    add(create(ACCOUNT, to), "AssociatedToken.CreateIdempotent", "OtherOwner", "owner");
    let table = call(LOOKUP_TABLE, &[to, me, SYSTEM], &[&[0; 13]]);
    add(table, "AddressLookupTable.CreateLookupTable", "OtherAuthority", "authority");
    add(call(LOADER, &[to], &[&[0; 4]]), "Loader.InitializeBuffer", "OtherAuthority", "authority");
    let accounts = vec![me, [7; 32], ACCOUNT, [8; 32], RENT_SYSVAR, [4; 32], SYSTEM, to];
    let deploy = (key(LOADER), accounts, [&[2, 0, 0, 0][..], &[0; 8]].concat());
    add(deploy, "Loader.DeployWithMaxDataLen", "OtherAuthority", "authority");
    all
}

/// Decodes the instruction before one of an unknown program, which makes any transaction opaque.
fn read(edition: Edition, instruction: Instruction) -> OpaqueFacts {
    Request::signed_by(&["m", "m/0/7"], &[], &[instruction, call(VENDOR, &[], &[])]).under(edition).opaque()
}

#[test]
fn a_new_account_shows_who_controls_it_and_has_a_variant_unless_that_is_the_main_signer() {
    for (to, remark) in
        [(own("m"), " (this key's own address m)"), (own("m/0/7"), " (this key's own address m/0/7)"), (public(9), "")]
    {
        for Appointment { instruction, name, variant, role } in appointments(to) {
            let read = read(Edition::Four, instruction);
            assert_eq!(read.instructions[0], if to == own("m") { name } else { format!("{name}({variant})") });
            let sentence = format!("Instruction 1 makes {}{remark} the {role} of {}", address(&to), address(&ACCOUNT));
            assert!(read.description.contains(&sentence), "{sentence}: {}", read.description);
        }
    }
}

#[test]
fn edition_three_keeps_its_names_and_descriptions() {
    for Appointment { instruction, name, .. } in appointments(public(9)) {
        let read = read(Edition::Three, instruction);
        assert_eq!(read.instructions[0], name);
        assert!(!read.description.contains("Instruction 1"), "{}", read.description);
    }
}

#[test]
fn a_missing_owner_is_never_taken_for_our_own() {
    let read = read(Edition::Four, call(TOKEN, &[MINT], &[&[18], &own("m")[..31]]));
    assert_eq!(read.instructions[0], "Token.InitializeAccount3(OtherOwner)");
    assert!(read.description.contains("makes an unknown account the owner"), "{}", read.description);
}

#[test]
fn a_long_list_of_signers_says_that_it_is_cut_short() {
    let signers = [vec![own("m"); 10], vec![public(9)]].concat();
    let read = read(Edition::Four, call(TOKEN, &signers, &[&[19, 1]]));
    assert_eq!(read.instructions[0], "Token.InitializeMultisig2(OtherSigner)");
    assert!(read.description.ends_with("NOT SHOWN from instruction 1 on"), "{}", read.description);
}

fn funding(program: &Key) -> Vec<u8> {
    [&5_000_000_000_u64.to_le_bytes()[..], &165_u64.to_le_bytes(), program].concat()
}

#[test]
fn an_account_that_is_only_prepared_stays_uninitialized() {
    let me = own("m");
    let creation = |edition, next: &Instruction| {
        let steps = [system(0, &[me, ACCOUNT], &funding(&next.0)), next.clone()];
        Request::new(&steps).under(edition).opaque().instructions.remove(0)
    };
    for preparation in [
        call(TOKEN, &[], &[&[22]]),
        call(TOKEN_2022, &[], &[&[25, 0]]),
        call(TOKEN_2022, &[], &[&[26, 0], &[0; 12]]),
        call(TOKEN_2022, &[], &[&[32]]),
        call(TOKEN_2022, &[], &[&[35], &me]),
    ] {
        assert_eq!(creation(Edition::Four, &preparation), "System.CreateAccount(Uninitialized)");
        assert_eq!(creation(Edition::Three, &preparation), "System.CreateAccount");
    }
    for initialization in [
        call(TOKEN, &[MINT, me, RENT_SYSVAR], &[&[1]]),
        call(TOKEN, &[MINT], &[&[18], &me]),
        call(TOKEN, &[me], &[&[19, 1]]),
        call(TOKEN_2022, &[], &[&[20, 6], &me, &[0]]),
        call(STAKE, &[], &[&[0; 4], &me, &me, &[0; 48]]),
        call(LOADER, &[me], &[&[0; 4]]),
        vote_v2(me, me, [me; 2]),
    ] {
        assert_eq!(creation(Edition::Four, &initialization), "System.CreateAccount");
    }
}

#[test]
fn a_prefunded_account_is_read_like_any_other_new_account() {
    let steps = [system(13, &[ACCOUNT, own("m")], &funding(&key(TOKEN))), call(TOKEN, &[MINT], &[&[18], &own("m")])];
    let read = |edition, steps| Request::new(steps).under(edition).opaque();
    let alone = read(Edition::Four, &steps[..1]);
    assert_eq!(alone.instructions, ["System.CreateAccountAllowPrefund(Uninitialized)"]);
    assert!(alone.description.contains(&format!("puts 5 SOL into {}", address(&ACCOUNT))), "{}", alone.description);
    assert_eq!(read(Edition::Four, &steps).instructions[0], "System.CreateAccountAllowPrefund");
    assert_eq!(read(Edition::Three, &steps[..1]).instructions, ["System.CreateAccountAllowPrefund"]);
}

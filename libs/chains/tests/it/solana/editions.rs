//! Edition 3 understands more. Under edition 2, the facts that rules and approvers see are those of release 0.2.0.

use super::*;

fn memo(program: Key) -> Vec<Instruction> {
    vec![sol(own("m"), key(VENDOR), 1), (program, vec![], b"invoice 7".to_vec())]
}

#[track_caller]
fn opaque_facts(instructions: &[Instruction]) -> OpaqueFacts {
    let Facts::Opaque(facts) = decode(&plain(instructions)).unwrap().facts else { panic!("it is understood") };
    facts
}

#[test]
fn all_three_memo_programs_are_understood_from_edition_three() {
    let newer = ["Memo1UhkJRfHyvLMcVucJwxXeuD728EqVDDwQDxFMNo", "Memo4c2pN8afCj432Lb7RMVKi9PbQnnW7ewFFaV3oAH"];
    // `key` refuses an address that does not have 32 bytes.
    for program in ["MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr", newer[0], newer[1]] {
        assert_eq!(Request::new(&memo(key(program))).facts().memos, ["invoice 7"]);
    }
    for program in newer {
        let expected = format!("a call of the program {program}, which may do anything with its signers");
        assert_eq!(opaque(&plain(&memo(key(program)))), expected);
    }
    let mut mistyped = [0; 32];
    assert_eq!(bs58::decode("Memo1UhkJRfHyvLMcVuJwxXeuD728EqVDDwQDxFMNo").onto(&mut mistyped), Ok(31));
    assert_eq!(facts(&plain(&memo(mistyped))).memos, ["invoice 7"]);
    assert_eq!(Request::new(&memo(mistyped)).opaque().instructions[1], address(&mistyped));
}

#[test]
fn edition_two_counts_rent_for_each_instruction_and_has_no_paying_path() {
    let me = own("m");
    let vendor = key(VENDOR);
    let payment = [create(tokens_of(vendor), vendor), tokens(me, tokens_of(vendor))];
    let read = facts(&plain(&[payment.clone(), payment.clone(), payment].concat()));
    assert_eq!(read.fee, 6_122_840);
    assert!(matches!(read.terms, SpendTerms::Solana { rent: 6_117_840, rent_bytes: 0, .. }));
    assert!(read.payouts.iter().all(|one| one.paths == Default::default()));
    assert_eq!(paid(&plain(&[sol(me, tokens_of(vendor), 1)]))[0].3, Payee::Wallet);
}

#[test]
fn edition_two_keeps_the_program_and_description_of_an_opaque_transaction() {
    let me = own("m");
    let other = public(9);
    let unstake = (key(STAKE), vec![other, [3; 32], me], vec![5, 0, 0, 0]);
    let alone = opaque_facts(std::slice::from_ref(&unstake));
    assert_eq!(alone.description, format!("a call of the program {STAKE}, which may do anything with its signers"));
    assert_eq!((alone.to.as_str(), alone.expiry), (STAKE, Expiry::Never));
    // Only a denial shows the names.
    assert_eq!(alone.instructions, ["Stake.Deactivate"]);
    assert_eq!(opaque_facts(&[advance(me), unstake]).to, "");

    let third_party = opaque_facts(&[tokens(other, tokens_of(me))]);
    let why = format!("it moves what {} commands, which is none of the paths that sign (--signer)", address(&other));
    assert_eq!((third_party.to.as_str(), third_party.description), ("", why));
    assert_eq!(opaque(&plain(&[(key(TOKEN), vec![other], vec![17])])), "instruction 17 of the Token program");
    let mut for_token_2022 = create(other, me);
    for_token_2022.1[5] = key(TOKEN_2022);
    assert_eq!(
        opaque(&plain(&[for_token_2022])),
        "a call for Token-2022, whose mints can take fees, call programs and take tokens back"
    );
}

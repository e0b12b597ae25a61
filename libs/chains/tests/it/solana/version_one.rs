//! Messages of version 1, compiled by hand from SIMD-0385.

use super::*;

const PRIORITY_FEE: u32 = 0b11;
const COMPUTE_UNIT_LIMIT: u32 = 0b100;
const HEAP_SIZE: u32 = 0b1_0000;

/// A message whose only signer is the key.
fn compile(mask: u32, values: &[u8], instructions: &[Instruction]) -> Vec<u8> {
    let mut accounts = vec![own("m")];
    let mut index = |key: &Key| match accounts.iter().position(|other| other == key) {
        Some(at) => at as u8,
        None => (accounts.push(*key), accounts.len() as u8 - 1).1,
    };
    let mut headers = Vec::new();
    let mut payloads = Vec::new();
    for (program, named, data) in instructions {
        headers.extend([index(program), named.len() as u8]);
        headers.extend((data.len() as u16).to_le_bytes());
        payloads.extend(named.iter().map(&mut index));
        payloads.extend(data);
    }
    let counts = [instructions.len() as u8, accounts.len() as u8];
    [&[0x81, 1, 0, 0][..], &mask.to_le_bytes(), &[9; 32], &counts, accounts.as_flattened(), values, &headers, &payloads]
        .concat()
}

fn request(transaction: Vec<u8>) -> Request {
    let mut request = Request::new(&[]).under(Edition::Five);
    request.content.transaction = transaction;
    request
}

fn pay() -> Instruction {
    sol(own("m"), key(VENDOR), 7)
}

#[test]
fn version_one_has_the_facts_of_a_legacy_message() {
    let instructions = [
        advance(own("m")),
        pay(),
        create(tokens_of(key(VENDOR)), key(VENDOR)),
        tokens(own("m"), tokens_of(key(VENDOR))),
    ];
    let budget = [budget(2, &10_000_u32.to_le_bytes()), budget(3, &1_200_000_u64.to_le_bytes())];
    let legacy = Request::new(&[&instructions[..], &budget].concat()).under(Edition::Five).facts();
    let values = [&12_000_u64.to_le_bytes()[..], &10_000_u32.to_le_bytes()].concat();
    let message = compile(PRIORITY_FEE | COMPUTE_UNIT_LIMIT, &values, &instructions);

    assert_eq!((legacy.fee, legacy.fee_rate), (17_000, 1_200_000));
    assert_eq!(request(message.clone()).facts(), legacy);
    assert_eq!(request([&message[..], &[0; 64]].concat()).facts(), legacy);
    assert_eq!(request(message).under(Edition::Four).decode(), Err(BadSolana::VersionOne.into()));
}

#[test]
fn only_the_configured_priority_fee_counts_even_if_the_transaction_is_opaque() {
    let ignored = budget(3, &u64::MAX.to_le_bytes());
    assert_eq!(request(compile(0, &[], &[ignored, pay()])).facts().fee, 5_000);

    let unknown = ([7; 32], vec![own("m")], vec![1]);
    let opaque = request(compile(PRIORITY_FEE, &9_000_000_000_u64.to_le_bytes(), &[unknown])).opaque();
    assert_eq!((opaque.fee_max, opaque.expiry), (9_000_005_000.into(), Expiry::Blockhash));
}

#[test]
fn what_validators_refuse_and_unknown_settings_are_refused() {
    let many_accounts: Vec<_> = (10..73).map(|byte| sol(own("m"), [byte; 32], 1)).collect();
    let mut wrong_index = compile(0, &[], &[pay()]);
    let second_account = wrong_index.len() - 13;
    wrong_index[second_account] = 3;
    for (name, message) in [
        ("half a priority fee", compile(0b01, &[0; 4], &[pay()])),
        ("an unknown setting", compile(0b10_0000, &[0; 4], &[pay()])),
        ("a small heap", compile(HEAP_SIZE, &1024_u32.to_le_bytes(), &[pay()])),
        ("65 instructions", compile(0, &[], &vec![pay(); 65])),
        ("65 accounts", compile(0, &[], &many_accounts)),
        ("an account that is not listed", wrong_index),
        ("the fee payer as a program", compile(0, &[], &[(own("m"), vec![], vec![])])),
    ] {
        assert_eq!(request(message).decode(), Err(BadSolana::InvalidVersionOne.into()), "{name}");
    }
    assert!(request(compile(0, &[], &many_accounts[1..])).decode().is_ok());

    let with_memo =
        |bytes| compile(0, &[], &[(key("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr"), vec![], vec![b'a'; bytes])]);
    let largest = 4096 - 64 - with_memo(0).len();
    assert!(request(with_memo(largest)).decode().is_ok());
    let whole = [&with_memo(1)[..], &[0; 64]].concat();
    for bytes in [with_memo(largest + 1), whole[..whole.len() - 1].to_vec(), [&whole[..], &[0]].concat()] {
        assert_eq!(request(bytes).decode(), Err(BadSolana::Unreadable.into()));
    }
}

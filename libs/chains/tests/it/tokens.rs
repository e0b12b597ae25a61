//! Calls of token contracts: what they move, what they let others move, and what stays opaque.

use alloy_primitives::{Address, Bytes, U256, address, keccak256};
use alloy_sol_types::SolValue;
use tally_chains::{Decoded, EvmFees, EvmFields, decode_as, evm_address, evm_unsigned, parse_evm_address};
use tally_domain::facts::{self, Allowance, AllowanceCap, Amount, AssetRef, Facts, Movement, Paths, TransactionFacts};
use tally_domain::{Edition, PayloadKind, Scheme};

// As the EIPs write them.
const TRANSFER: &str = "transfer(address,uint256)";
const TRANSFER_FROM: &str = "transferFrom(address,address,uint256)";
const APPROVE: &str = "approve(address,uint256)";
const PERMIT: &str = "permit(address,address,uint256,uint256,uint8,bytes32,bytes32)";
const MULTICALL: &str = "multicall(bytes[])";
const INCREASE: &str = "increaseAllowance(address,uint256)";
const DAI_PERMIT: &str = "permit(address,address,uint256,uint256,bool,uint8,bytes32,bytes32)";
const SAFE: &str = "safeTransferFrom(address,address,uint256)";
const SAFE_DATA: &str = "safeTransferFrom(address,address,uint256,bytes)";
const SAFE_KINDS: &str = "safeTransferFrom(address,address,uint256,uint256,bytes)";
const BATCH: &str = "safeBatchTransferFrom(address,address,uint256[],uint256[],bytes)";
const FOR_ALL: &str = "setApprovalForAll(address,bool)";
const PERMIT2_APPROVE: &str = "approve(address,address,uint160,uint48)";
const PERMIT2_TRANSFER: &str = "transferFrom(address,address,uint160,address)";

/// Call data: the first four bytes of the signature's hash, and the arguments.
fn call(signature: &str, arguments: impl AsRef<[u8]>) -> Vec<u8> {
    [&keccak256(signature)[..4], arguments.as_ref()].concat()
}

macro_rules! call {
    ($signature:expr, $($argument:expr),+) => { call($signature, ($($argument,)+).abi_encode_params()) };
}

const TOKEN: Address = address!("0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48");
const PERMIT2: Address = address!("0x000000000022D473030F116dDEE9F6B43aC78BA3");
const ALICE: Address = address!("0x70997970c51812dc3a010c7d01b50e0d17dc79c8");
const BOB: Address = address!("0x3c44cdddb6a900fa2b585dd299e03d12fa4293bc");

fn lower(address: Address) -> String {
    format!("0x{}", hex::encode(address))
}

fn facts_of(to: Address, input: &[u8], value: u128) -> Facts {
    decoded(Edition::NEWEST, to, input, value).facts
}

fn decoded(edition: Edition, to: Address, input: &[u8], value: u128) -> Decoded {
    let content = evm_unsigned(&EvmFields {
        chain_id: 1,
        nonce: 0,
        fees: EvmFees::Legacy { gas_price: 1 },
        gas_limit: 21_000,
        to: Some(to.into_array()),
        value: Amount::from(value),
        input: input.to_vec(),
    });
    decode_as(edition, PayloadKind::EvmTransaction, Scheme::EcdsaSecp256k1, "eip155:1", &content).unwrap()
}

fn decoded_call(to: Address, call: Vec<u8>) -> TransactionFacts {
    match facts_of(to, &call, 0) {
        Facts::Transaction(tx) => tx,
        other => panic!("{other:?}"),
    }
}

fn opaque(to: Address, input: &[u8]) -> String {
    match facts_of(to, input, 0) {
        Facts::Opaque(opaque) => opaque.description,
        other => panic!("{other:?}"),
    }
}

/// Whether the call is passed on to the bundle, which may have the contract's ABI.
fn is_passed_to_abi(to: Address, input: &[u8]) -> bool {
    match facts_of(to, input, 9) {
        Facts::Opaque(opaque) => opaque.call.is_some_and(|call| {
            assert_eq!((&call.input[..], call.value, call.fee_max), (input, Amount::from(9), Amount::from(21_000)));
            true
        }),
        _ => false,
    }
}

fn n(n: u64) -> U256 {
    U256::from(n)
}

fn movement(asset: AssetRef, amount: u128, from: Option<Address>, to: Address) -> Movement {
    Movement {
        asset,
        amount: Amount::from(amount),
        from: from.map(lower).unwrap_or_default(),
        to: lower(to),
        paths: Paths::default(),
    }
}

fn token() -> AssetRef {
    AssetRef::Contract(lower(TOKEN))
}

fn item(id: u128) -> AssetRef {
    AssetRef::Item { contract: lower(TOKEN), id: Amount::from(id) }
}

fn allowance(asset: AssetRef, most: AllowanceCap) -> Allowance {
    let keeper = lower(TOKEN);
    let spender = lower(BOB);
    Allowance { asset, cap: most, owner: String::new(), registry: keeper, spender, submit_by: None, expires_at: None }
}

fn up_to(n: u128) -> AllowanceCap {
    AllowanceCap::UpTo(Amount::from(n))
}

#[test]
fn transfers_report_the_sender_if_the_call_names_one() {
    let tx = decoded_call(TOKEN, call!(TRANSFER_FROM, ALICE, BOB, n(5)));
    assert_eq!((tx.method.as_str(), tx.allowances.len()), ("transferFrom", 0));
    assert_eq!(tx.movements, [movement(token(), 5, Some(ALICE), BOB)]);
    let nft = [movement(item(7), 1, Some(ALICE), BOB)];
    let tx = decoded_call(TOKEN, call!(SAFE, ALICE, BOB, n(7)));
    assert_eq!((tx.method.as_str(), &tx.movements[..]), ("safeTransferFrom", &nft[..]));
    assert_eq!(decoded_call(TOKEN, call!(SAFE_DATA, ALICE, BOB, n(7), Bytes::new())).movements, nft);
    let tx = decoded_call(TOKEN, call!(SAFE_KINDS, ALICE, BOB, n(7), n(9), Bytes::new()));
    assert_eq!(tx.movements, [movement(item(7), 9, Some(ALICE), BOB)]);
    let batch = |ids: &[u64], amounts: &[u64], data: &'static [u8]| {
        let all = |list: &[u64]| list.iter().map(|i| n(*i)).collect::<Vec<_>>();
        call!(BATCH, ALICE, BOB, all(ids), all(amounts), Bytes::from_static(data))
    };
    let tx = decoded_call(TOKEN, batch(&[7, 8], &[9, 0], b""));
    assert_eq!(tx.method, "safeBatchTransferFrom");
    assert_eq!(tx.movements, [movement(item(7), 9, Some(ALICE), BOB), movement(item(8), 0, Some(ALICE), BOB)]);

    for (ids, amounts) in [(&[7, 8][..], &[9][..]), (&[], &[]), (&[1; 257], &[1; 257])] {
        assert!(opaque(TOKEN, &batch(ids, amounts, b"")).starts_with("batch of"));
    }
    // The effect of data passed to the recipient is unknown.
    for input in [
        call!(SAFE_DATA, ALICE, BOB, n(7), Bytes::from_static(b"x")),
        call!(SAFE_KINDS, ALICE, BOB, n(7), n(9), Bytes::from_static(b"x")),
        batch(&[7], &[9], b"x"),
    ] {
        assert!(opaque(TOKEN, &input).ends_with("with data for the recipient"));
    }
}

#[test]
fn approvals_report_spender_and_amount() {
    let allowed = |call: Vec<u8>| decoded_call(TOKEN, call).allowances;
    assert_eq!(allowed(call!(APPROVE, BOB, n(5))), [allowance(token(), up_to(5))]);
    assert_eq!(allowed(call!(APPROVE, BOB, n(0))), [allowance(token(), up_to(0))]);
    assert_eq!(allowed(call!(APPROVE, BOB, U256::MAX)), [allowance(token(), AllowanceCap::Unlimited)]);
    // Contracts that store allowances in fewer bits treat the maximum of that width as unlimited.
    for bits in [96, 128, 160] {
        let all = U256::MAX >> (256 - bits);
        assert_eq!(allowed(call!(APPROVE, BOB, all)), [allowance(token(), AllowanceCap::Unlimited)], "{bits}");
        for near in [all - n(1), all + n(1)] {
            assert!(matches!(allowed(call!(APPROVE, BOB, near))[0].cap, AllowanceCap::UpTo(_)), "{bits}");
        }
    }
    let almost = allowed(call!(APPROVE, BOB, U256::MAX - n(1)));
    assert!(matches!(almost[0].cap, AllowanceCap::UpTo(amount) if amount > Amount::from(u128::MAX)));
    let all = AssetRef::Collection(lower(TOKEN));
    let operator = |yes| decoded_call(TOKEN, call!(FOR_ALL, BOB, yes));
    assert_eq!(operator(true).allowances, [allowance(all.clone(), AllowanceCap::Unlimited)]);
    assert_eq!(
        (operator(false).method.as_str(), operator(false).allowances),
        ("setApprovalForAll", vec![allowance(all, up_to(0))])
    );
    assert_eq!(operator(true).movements, []);

    // Coins that go along are a movement to the contract.
    let Facts::Transaction(paid) = facts_of(TOKEN, &call!(APPROVE, BOB, n(5)), 3) else { panic!() };
    assert_eq!(paid.movements, [movement(AssetRef::Native, 3, None, TOKEN)]);
    assert_eq!((paid.method.as_str(), paid.allowances), ("approve", vec![allowance(token(), up_to(5))]));
}

#[test]
fn submitted_permits_report_owner_and_deadline() {
    let owned = |most, use_by| Allowance { owner: lower(ALICE), submit_by: use_by, ..allowance(token(), most) };
    let zero = alloy_primitives::B256::ZERO;
    let permit = |value, deadline| decoded_call(TOKEN, call!(PERMIT, ALICE, BOB, value, deadline, n(27), zero, zero));
    assert_eq!(permit(n(5), n(99)).allowances, [owned(up_to(5), Some(99))]);
    assert_eq!(permit(U256::MAX, U256::MAX).allowances, [owned(AllowanceCap::Unlimited, None)]);
    assert_eq!(permit(n(5), n(99)).method, "permit");
    let dai = |expiry, yes| {
        decoded_call(TOKEN, call!(DAI_PERMIT, ALICE, BOB, n(0), n(expiry), yes, n(27), zero, zero)).allowances
    };
    assert_eq!(dai(99, true), [owned(AllowanceCap::Unlimited, Some(99))]);
    assert_eq!(dai(0, false), [owned(up_to(0), None)]);
}

#[test]
fn permit2_is_known_at_its_own_address_only() {
    let approve = |amount: U256, expiration| call!(PERMIT2_APPROVE, TOKEN, BOB, amount, n(expiration));
    let permit2_allowance =
        |most, ends| Allowance { registry: lower(PERMIT2), expires_at: Some(ends), ..allowance(token(), most) };
    assert_eq!(decoded_call(PERMIT2, approve(n(5), 99)).allowances, [permit2_allowance(up_to(5), 99)]);
    assert_eq!(
        decoded_call(PERMIT2, approve(U256::MAX >> 96, 99)).allowances,
        [permit2_allowance(AllowanceCap::Unlimited, 99)]
    );
    // `expiration` has 48 bits, and no value means "never". 0 means the transaction's own block.
    assert_eq!(
        decoded_call(PERMIT2, approve(n(5), (1 << 48) - 1)).allowances,
        [permit2_allowance(up_to(5), (1 << 48) - 1)]
    );
    assert_eq!(decoded_call(PERMIT2, approve(n(5), 0)).allowances, [permit2_allowance(up_to(5), 0)]);
    for (amount, expiration) in [(U256::MAX >> 95, 99), (n(5), 1 << 48)] {
        assert!(opaque(PERMIT2, &approve(amount, expiration)).starts_with("call whose data"));
    }
    assert!(opaque(TOKEN, &approve(n(5), 99)).contains("0x87517c45"));
    // Permit2 moves other contracts' assets, so ERC-20 selectors do not have their usual meaning there.
    let inner = vec![Bytes::from(approve(n(5), 99))];
    for input in [
        call!(PERMIT2_TRANSFER, ALICE, BOB, n(5), TOKEN),
        call!(TRANSFER, BOB, n(5)),
        call!(APPROVE, BOB, n(5)),
        call!(MULTICALL, inner),
    ] {
        assert!(opaque(PERMIT2, &input).starts_with("call of Permit2"));
    }
}

#[test]
fn a_multicall_is_understood_if_each_call_in_it_is() {
    let transfer: Bytes = call!(TRANSFER, ALICE, n(1)).into();
    let approve: Bytes = call!(APPROVE, BOB, n(2)).into();
    let both = call!(MULTICALL, vec![transfer.clone(), approve.clone()]);
    let tx = decoded_call(TOKEN, both.clone());
    assert_eq!(tx.method, "multicall");
    assert_eq!(
        (tx.movements, tx.allowances),
        (vec![movement(token(), 1, None, ALICE)], vec![allowance(token(), up_to(2))])
    );
    let why = |calls: Vec<Bytes>| opaque(TOKEN, &call!(MULTICALL, calls));
    let unknown: Bytes = call!(INCREASE, BOB, n(2)).into();
    assert_eq!(why(vec![transfer.clone(), unknown]), "call 2 of a multicall: contract call with selector 0x39509351");
    let inner: Bytes = both.clone().into();
    assert_eq!(why(vec![inner]), "call 1 of a multicall: contract call with selector 0xac9650d8");
    assert_eq!(why(vec![]), "multicall of 0 calls; 1 to 32 are looked into");
    assert_eq!(why(vec![approve; 33]), "multicall of 33 calls; 1 to 32 are looked into");
    let mut trailing = both.clone();
    trailing.push(0);
    assert_eq!(opaque(TOKEN, &trailing), "call whose data is not the one encoding of multicall(bytes[])");
    assert!(opaque(TOKEN, &both[..4]).starts_with("multicall of 0 calls"));
}

/// Inner calls that share their bytes could expand a small input enormously, and are not canonical.
#[test]
fn calls_that_share_their_bytes_are_opaque() {
    let transfer: Bytes = call!(TRANSFER, ALICE, n(1)).into();
    let mut input = call!(MULTICALL, vec![transfer.clone(), transfer]);
    let first: Vec<u8> = input[68..100].to_vec();
    input[100..132].copy_from_slice(&first);
    assert!(opaque(TOKEN, &input).starts_with("call whose data"));
}

/// Every bit of the padding of every argument, and every byte more or less.
#[test]
fn non_canonical_call_encoding_is_opaque() {
    let zero = alloy_primitives::B256::ZERO;
    for good in [
        call!(APPROVE, BOB, n(5)),
        call!(TRANSFER_FROM, ALICE, BOB, n(5)),
        call!(FOR_ALL, BOB, true),
        call!(PERMIT, ALICE, BOB, n(5), n(9), n(27), zero, zero),
    ] {
        for at in 4..16 {
            let mut dirty = good.clone();
            dirty[at] = 1;
            assert!(opaque(TOKEN, &dirty).starts_with("call whose data is not the one encoding of"));
        }
        assert!(opaque(TOKEN, &[&good[..], &[0]].concat()).starts_with("call whose data"));
        assert!(opaque(TOKEN, &good[..good.len() - 1]).starts_with("call whose data"));
    }
    let mut two = call!(FOR_ALL, BOB, true);
    *two.last_mut().unwrap() = 2;
    assert!(opaque(TOKEN, &two).starts_with("call whose data"));
}

/// A bundle's ABI never redefines a standard selector, whatever the encoding.
#[test]
fn only_non_standard_calls_are_passed_to_bundle_abis() {
    let standard = [
        TRANSFER,
        TRANSFER_FROM,
        APPROVE,
        PERMIT,
        MULTICALL,
        DAI_PERMIT,
        SAFE,
        SAFE_DATA,
        SAFE_KINDS,
        BATCH,
        FOR_ALL,
        PERMIT2_APPROVE,
    ];
    let mut selectors: Vec<[u8; 4]> = standard.iter().map(|s| keccak256(s)[..4].try_into().unwrap()).collect();
    let mut known = facts::STANDARD_SELECTORS.to_vec();
    selectors.sort();
    known.sort();
    assert_eq!(selectors, known);
    for signature in standard {
        assert!(!is_passed_to_abi(TOKEN, &call(signature, [])), "{signature}");
        assert!(!is_passed_to_abi(TOKEN, &call(signature, [0; 31])), "{signature}");
    }
    assert!(is_passed_to_abi(TOKEN, &call!(INCREASE, BOB, n(5))));
    assert!(is_passed_to_abi(TOKEN, &[1, 2, 3, 4]));
    assert!(!is_passed_to_abi(TOKEN, &[1, 2, 3]));
    assert_eq!(facts::PERMIT2, lower(PERMIT2));
    assert!(!is_passed_to_abi(PERMIT2, &call!(PERMIT2_TRANSFER, ALICE, BOB, n(1), TOKEN)));
    // A multicall with an unknown call in it stays opaque as a whole.
    let inner = vec![Bytes::from(call!(TRANSFER, BOB, n(1))), Bytes::from(call!(INCREASE, BOB, n(5)))];
    assert!(opaque(TOKEN, &call!(MULTICALL, inner.clone())).starts_with("call 2 of a multicall: contract call with"));
    assert!(!is_passed_to_abi(TOKEN, &call!(MULTICALL, inner)));
}

/// `codes`, their length, schema 0, and the marker (ERC-8021).
fn attribution(codes: &str) -> Vec<u8> {
    [codes.as_bytes(), &[codes.len() as u8, 0], &[0x80, 0x21].repeat(8)].concat()
}

#[test]
fn attribution_suffix_is_not_part_of_the_call() {
    let call = call!(TRANSFER, BOB, n(5));
    let suffix = attribution("baseapp,morpho");
    let attributed = [call.as_slice(), &suffix].concat();
    let expected = TransactionFacts { attribution: "baseapp,morpho".into(), ..decoded_call(TOKEN, call.clone()) };
    assert_eq!(decoded_call(TOKEN, attributed.clone()), expected);
    let list = call!(MULTICALL, vec![Bytes::from(call.clone())]);
    assert_eq!(decoded_call(TOKEN, [list, suffix.clone()].concat()).movements, expected.movements);
    // The digest covers the whole input. Edition 1 does not recognise attributions.
    let old = decoded(Edition::One, TOKEN, &attributed, 0);
    assert!(
        matches!(&old.facts, Facts::Opaque(opaque) if opaque.description.contains("not the one encoding of transfer"))
    );
    assert_eq!(old.jobs.first().to_sign, decoded(Edition::Two, TOKEN, &attributed, 0).jobs.first().to_sign);

    for near in [
        [call.as_slice(), &[0], &suffix].concat(),
        [&call[..67], &suffix].concat(),
        [call.as_slice(), &suffix, &[0]].concat(),
        [call.as_slice(), &suffix, &suffix].concat(),
        [call.as_slice(), &attribution("")].concat(),
    ] {
        assert!(opaque(TOKEN, &near).contains("not the one encoding of transfer"));
    }
    // A contract would read a bare attribution as a call, with its first bytes as the selector.
    assert!(opaque(BOB, &suffix).contains("no call comes before"));
    // An amount whose last bytes resemble an attribution is still an amount.
    let amount = U256::from_be_slice(&suffix[suffix.len() - 32..]);
    assert_eq!(decoded_call(TOKEN, call!(TRANSFER, BOB, amount)).attribution, "");
}

#[test]
fn unknown_attributed_call_is_passed_on_with_its_length() {
    let call = call!("stake(uint256)", n(5));
    let Facts::Opaque(opaque) = facts_of(TOKEN, &[call.as_slice(), &attribution("kade")].concat(), 0) else { panic!() };
    assert_eq!(opaque.call.unwrap().attribution, Some((call.len(), "kade".into())));
}

/// How a payment that is stuck is cancelled: an empty transaction to oneself with the same nonce.
#[test]
fn an_empty_transaction_of_a_key_to_itself_cancels_a_nonce() {
    let key = k256::ecdsa::SigningKey::from_slice(&[0x46; 32]).unwrap().verifying_key().to_sec1_point(true);
    let own = Address::from(parse_evm_address(&evm_address(key.as_bytes()).unwrap()).unwrap());
    let method = |edition, to, input: &[u8], value| {
        let decoded =
            decoded(edition, to, input, value).with_signer_facts(edition, input, || Some(key.as_bytes().to_vec()));
        match decoded.facts {
            Facts::Transaction(tx) => tx.method,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(method(Edition::Two, own, &[], 0), "cancel-nonce");
    let transfer = call!(TRANSFER, own, n(0));
    for (edition, to, input, value) in [
        (Edition::One, own, &[][..], 0),
        (Edition::Two, own, &[][..], 1),
        (Edition::Two, BOB, &[][..], 0),
        (Edition::Two, own, transfer.as_slice(), 0),
    ] {
        assert_eq!(method(edition, to, input, value), "transfer");
    }
}

//! EIP-712: the standard's own example, and the permits of deployed contracts.

use crate::common::typed::*;
use alloy_primitives::{B256, U256, b256, keccak256};
use serde_json::{Value, json};
use tally_chains::{ChainError, Decoded, ToSign, declared_chain, decode, decode_as, decode_hsm, evm_address};
use tally_domain::facts::{
    Allowance, AllowanceCap, Amount, AssetRef, Authorization, Facts, Movement, Paths, TypedDataFacts,
};
use tally_domain::{Edition, ExactHsmScheme, PayloadKind, Reason, Scheme};

const BOB: &str = "0x3c44cdddb6a900fa2b585dd299e03d12fa4293bc";
const USDC: &str = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";
const DAI: &str = "0x6b175474e89094c44da98b954eedeac495271d0f";
const PERMIT2: &str = "0x000000000022d473030f116ddee9f6b43ac78ba3";

fn facts(document: &Value) -> TypedDataFacts {
    match read("eip155:1", document).unwrap().facts {
        Facts::TypedData(facts) => facts,
        other => panic!("{other:?}"),
    }
}

fn digest(document: &Value) -> B256 {
    match read("eip155:1", document).unwrap().jobs.first().to_sign {
        ToSign::Digest(digest) => B256::from(digest.0),
        ToSign::LongDigest(_) | ToSign::Output { .. } | ToSign::Message(_) => panic!("signed by its digest"),
    }
}

/// Digest, signature and signer as the EIP's own `Example.js` has them.
#[test]
fn the_example_of_eip_712_gives_its_digest_and_signer() {
    let expected = b256!("be609aee343fb3c4b28e1df9e632fca64fcfaede20f02e86244efddf30957bd2");
    assert_eq!(digest(&mail()), expected);
    let r = b256!("4355c47d63924e8a72e509b65029052eb6c299d53a04e167c5775fd466751c9d");
    let s = b256!("07299936d304c153f6443dfa05f40ff007d72911b6f72307f996231605b91562");
    let signature = k256::ecdsa::Signature::from_scalars(r.0, s.0).unwrap();
    let id = k256::ecdsa::RecoveryId::from_byte(28 - 27).unwrap();
    let key = k256::ecdsa::VerifyingKey::recover_from_prehash(expected.as_slice(), &signature, id).unwrap();
    let signer = evm_address(key.to_sec1_point(true).as_bytes()).unwrap();
    assert_eq!(signer, "0xCD2a3d9F938E13CD947Ec05AbC7FE734Df8DD826");

    let facts = facts(&mail());
    assert_eq!((facts.chain.as_str(), facts.name.as_str(), facts.version.as_str()), ("eip155:1", "Ether Mail", "1"));
    assert_eq!(facts.contract, "0xcccccccccccccccccccccccccccccccccccccccc");
    assert_eq!((facts.primary_type.as_str(), facts.allowances.len()), ("Mail", 0));
    let paths: Vec<_> = facts.fields.iter().map(|(path, value)| format!("{path}={value}")).collect();
    assert_eq!(paths[0], "from.name=Cow");
    assert_eq!(paths[3], "to.wallet=0xbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb");
    assert_eq!(paths.len(), 5);
}

/// The digest from constants that contracts on mainnet have: their `DOMAIN_SEPARATOR` and type hash.
fn by_constants(separator: B256, type_hash: B256, words: &[B256]) -> B256 {
    let data: Vec<u8> = std::iter::once(type_hash).chain(words.iter().copied()).flat_map(|w| w.0).collect();
    keccak256([&[0x19, 0x01], separator.as_slice(), keccak256(data).as_slice()].concat())
}

fn word(n: u64) -> B256 {
    B256::from(U256::from(n))
}

fn address_word(address: &str) -> B256 {
    address.parse::<alloy_primitives::Address>().unwrap().into_word()
}

fn allowed(keeper: &str, token: &str, most: AllowanceCap, use_by: Option<u64>, ends: Option<u64>) -> Allowance {
    let asset = AssetRef::Contract(token.into());
    Allowance {
        asset,
        cap: most,
        owner: String::new(),
        registry: keeper.into(),
        spender: BOB.into(),
        submit_by: use_by,
        expires_at: ends,
    }
}

fn up_to(n: u128) -> AllowanceCap {
    AllowanceCap::UpTo(Amount::from(n))
}

fn usdc_permit(value: &str, deadline: &str) -> Value {
    json!({
        "types": { "Permit": members(&[
            ("address", "owner"), ("address", "spender"), ("uint256", "value"), ("uint256", "nonce"), ("uint256", "deadline"),
        ]) },
        "primaryType": "Permit",
        "domain": { "name": "USD Coin", "version": "2", "chainId": 1, "verifyingContract": USDC },
        "message": { "owner": ALICE, "spender": BOB, "value": value, "nonce": 3, "deadline": deadline },
    })
}

/// Separator: USD Coin on mainnet. Type hash: the constant of OpenZeppelin's and Uniswap's contracts.
#[test]
fn an_erc_2612_permit_has_the_contracts_digest_and_is_an_allowance() {
    let separator = b256!("06c37168a7db5138defc7866392bb87a741f9b3d104deb5094588ce041cae335");
    let type_hash = b256!("6e71edae12b1b97f4d1f60370fef10105fa2faae0126114a169c64845d6126c9");
    let words = [address_word(ALICE), address_word(BOB), word(5_000_000), word(3), word(1_800_000_000)];
    let permit = usdc_permit("5000000", "1800000000");
    assert_eq!(digest(&permit), by_constants(separator, type_hash, &words));
    let owned = |most, use_by| Allowance { owner: ALICE.into(), ..allowed(USDC, USDC, most, use_by, None) };
    assert_eq!(facts(&permit).allowances, [owned(up_to(5_000_000), Some(1_800_000_000))]);
    assert_eq!(facts(&usdc_permit(MAX, MAX)).allowances, [owned(AllowanceCap::Unlimited, None)]);
}

#[test]
fn dai_permit_matches_the_contract_digest_and_is_all_or_nothing() {
    let separator = b256!("dbb8cf42e1ecb028be3f3dbc922e1d878b963f411dc388ced501601c60f7c6f7");
    let type_hash = b256!("ea2aa0a1be11a07ed86d755c93467f4f82362b452371d1ba94d1715123511acb");
    let permit = |expiry: u64, yes: bool| {
        json!({
            "types": { "Permit": members(&[
                ("address", "holder"), ("address", "spender"), ("uint256", "nonce"), ("uint256", "expiry"), ("bool", "allowed"),
            ]) },
            "primaryType": "Permit",
            "domain": { "name": "Dai Stablecoin", "version": "1", "chainId": 1, "verifyingContract": DAI },
            "message": { "holder": ALICE, "spender": BOB, "nonce": 3, "expiry": expiry, "allowed": yes },
        })
    };
    let words = [address_word(ALICE), address_word(BOB), word(3), word(9), word(1)];
    assert_eq!(digest(&permit(9, true)), by_constants(separator, type_hash, &words));
    let owned = |most, use_by| Allowance { owner: ALICE.into(), ..allowed(DAI, DAI, most, use_by, None) };
    assert_eq!(facts(&permit(9, true)).allowances, [owned(AllowanceCap::Unlimited, Some(9))]);
    assert_eq!(facts(&permit(0, false)).allowances, [owned(up_to(0), None)]);
}

const PERMIT2_SEPARATOR: B256 = b256!("866a5aba21966af95d6c7ab78eb2b2fc913915c28be3b9aa07cc04ff903e3f28");
const DETAILS: B256 = b256!("65626cad6cb96493bf6f5ebea28756c966f023ab9e8a83a7101849d5573b3678");
const TOKEN_PERMISSIONS: B256 = b256!("618358ac3db8dc274f0cd8829da7e234bd48cd73c4a740aede1adec9846d06a1");

fn permit2(primary: &str, types: Value, message: Value) -> Value {
    json!({
        "types": types, "primaryType": primary, "message": message,
        "domain": { "name": "Permit2", "chainId": 1, "verifyingContract": PERMIT2 },
    })
}

fn details(amount: &str, expiration: u64) -> Value {
    json!({ "token": USDC, "amount": amount, "expiration": expiration, "nonce": 1 })
}

fn details_types(of_primary: &[(&str, &str)], primary: &str) -> Value {
    let details =
        members(&[("address", "token"), ("uint160", "amount"), ("uint48", "expiration"), ("uint48", "nonce")]);
    json!({ primary: members(of_primary), "PermitDetails": details })
}

fn single(amount: &str, expiration: u64) -> Value {
    let of = [("PermitDetails", "details"), ("address", "spender"), ("uint256", "sigDeadline")];
    let message = json!({ "details": details(amount, expiration), "spender": BOB, "sigDeadline": 50 });
    permit2("PermitSingle", details_types(&of, "PermitSingle"), message)
}

/// Separator and type hashes: the constants of Permit2 on mainnet.
#[test]
fn permit2_permits_match_the_contract_digests_and_are_allowances() {
    let hashed = |amount: u64, expiration| {
        let words = [DETAILS, address_word(USDC), word(amount), word(expiration), word(1)];
        keccak256(words.concat())
    };
    let type_hash = b256!("f3841cd1ff0085026a6327b620b67997ce40f282c88a8e905a7a5626e310f3d0");
    let words = [hashed(7, 90), address_word(BOB), word(50)];
    assert_eq!(digest(&single("7", 90)), by_constants(PERMIT2_SEPARATOR, type_hash, &words));
    let one = |most, ends| allowed(PERMIT2, USDC, most, Some(50), Some(ends));
    assert_eq!(facts(&single("7", 90)).allowances, [one(up_to(7), 90)]);
    let all = "0xffffffffffffffffffffffffffffffffffffffff";
    assert_eq!(facts(&single(all, 90)).allowances, [one(AllowanceCap::Unlimited, 90)]);
    assert_eq!(
        facts(&single("7", 0)).allowances,
        [one(up_to(7), 50)],
        "it ends with the block that it is handed in with"
    );

    let of = [("PermitDetails[]", "details"), ("address", "spender"), ("uint256", "sigDeadline")];
    let message = json!({ "details": [details("7", 90), details("8", 91)], "spender": BOB, "sigDeadline": 50 });
    let batch = permit2("PermitBatch", details_types(&of, "PermitBatch"), message);
    let type_hash = b256!("af1b0d30d2cab0380e68f0689007e3254993c596f2fdd0aaa7f4d04f79440863");
    let both = keccak256([hashed(7, 90), hashed(8, 91)].concat());
    assert_eq!(digest(&batch), by_constants(PERMIT2_SEPARATOR, type_hash, &[both, address_word(BOB), word(50)]));
    assert_eq!(facts(&batch).allowances, [one(up_to(7), 90), one(up_to(8), 91)]);
}

fn transfer_from(primary: &str, list: &str, permitted: Value) -> Value {
    let of = [(list, "permitted"), ("address", "spender"), ("uint256", "nonce"), ("uint256", "deadline")];
    let types =
        json!({ primary: members(&of), "TokenPermissions": members(&[("address", "token"), ("uint256", "amount")]) });
    permit2(primary, types, json!({ "permitted": permitted, "spender": BOB, "nonce": 4, "deadline": 50 }))
}

#[test]
fn permit2_transfers_match_the_contract_digests_and_are_single_use_allowances() {
    let one = transfer_from("PermitTransferFrom", "TokenPermissions", json!({ "token": USDC, "amount": "7" }));
    let permissions = keccak256([TOKEN_PERMISSIONS, address_word(USDC), word(7)].concat());
    let type_hash = b256!("939c21a48a8dbe3a9a2404a1d46691e4d39f6583d6ec6b35714604c986d80106");
    let words = [permissions, address_word(BOB), word(4), word(50)];
    assert_eq!(digest(&one), by_constants(PERMIT2_SEPARATOR, type_hash, &words));
    let once = |most| allowed(PERMIT2, USDC, most, Some(50), Some(50));
    assert_eq!(facts(&one).allowances, [once(up_to(7))]);
    let list = json!([{ "token": USDC, "amount": "7" }, { "token": USDC, "amount": MAX }]);
    let batch = transfer_from("PermitBatchTransferFrom", "TokenPermissions[]", list);
    assert_eq!(facts(&batch).allowances, [once(up_to(7)), once(AllowanceCap::Unlimited)]);
}

/// A Permit2 transfer with a witness, whose type the spender defines.
fn witnessed(batch: bool, types: Value, of: (&str, &str), witness: Value) -> Value {
    let (primary, list) = match batch {
        false => ("PermitWitnessTransferFrom", "TokenPermissions"),
        true => ("PermitBatchWitnessTransferFrom", "TokenPermissions[]"),
    };
    let permission = json!({ "token": USDC, "amount": "7" });
    let permitted = if batch { json!([permission, permission]) } else { permission };
    let mut document = transfer_from(primary, list, permitted);
    document["types"][primary].as_array_mut().unwrap().push(json!({ "name": of.1, "type": of.0 }));
    let all = document["types"].as_object_mut().unwrap();
    all.extend(types.as_object().unwrap().clone());
    document["message"][of.1] = witness;
    document
}

/// Uses the witness type from Permit2's own tests, and one like UniswapX's orders. With any witness, the spender may
/// move the full permitted amount.
#[test]
fn permit2_witness_does_not_reduce_the_allowance() {
    let mock = || json!({ "MockWitness": members(&[("uint256", "mock")]) });
    let one = witnessed(false, mock(), ("MockWitness", "witness"), json!({ "mock": 3 }));
    let type_hash = keccak256(
        "PermitWitnessTransferFrom(TokenPermissions permitted,address spender,uint256 nonce,uint256 deadline,\
         MockWitness witness)MockWitness(uint256 mock)TokenPermissions(address token,uint256 amount)",
    );
    let permissions = keccak256([TOKEN_PERMISSIONS, address_word(USDC), word(7)].concat());
    let witness = keccak256([keccak256("MockWitness(uint256 mock)"), word(3)].concat());
    let words = [permissions, address_word(BOB), word(4), word(50), witness];
    assert_eq!(digest(&one), by_constants(PERMIT2_SEPARATOR, type_hash, &words));
    let once = allowed(PERMIT2, USDC, up_to(7), Some(50), Some(50));
    assert_eq!(facts(&one).allowances, std::slice::from_ref(&once));
    assert!(facts(&one).fields.contains(&("witness.mock".into(), "3".into())), "people see it");

    let batch = witnessed(true, mock(), ("MockWitness", "witness"), json!({ "mock": 3 }));
    assert_eq!(facts(&batch).allowances, [once.clone(), once.clone()]);
    // A list of structs that sort behind the permissions, and a word without any type of its own.
    let orders = json!({ "ZOrder": members(&[("TokenPermissions[]", "permitted"), ("address", "token")]) });
    let given = json!([{ "permitted": [{ "token": ALICE, "amount": MAX }], "token": ALICE }]);
    let ordered = witnessed(false, orders, ("ZOrder[]", "permittedX"), given);
    assert_eq!(facts(&ordered).allowances, std::slice::from_ref(&once));
    let bare = witnessed(false, json!({}), ("bytes32", "w"), MAX.into());
    assert_eq!(facts(&bare).allowances, [once]);

    // Permit2 takes one witness, its own permissions, and both at its own address.
    let mut two = witnessed(false, mock(), ("MockWitness", "witness"), json!({ "mock": 3 }));
    two["types"]["PermitWitnessTransferFrom"].as_array_mut().unwrap().push(json!({ "name": "more", "type": "bool" }));
    two["message"]["more"] = true.into();
    let mut narrow = bare.clone();
    narrow["types"]["TokenPermissions"][1]["type"] = "uint128".into();
    let mut elsewhere = bare.clone();
    elsewhere["domain"]["verifyingContract"] = ALICE.into();
    let mut early = bare;
    early["types"]["PermitWitnessTransferFrom"].as_array_mut().unwrap().swap(3, 4);
    for (unknown, contract) in [(two, PERMIT2), (narrow, PERMIT2), (elsewhere, ALICE), (early, PERMIT2)] {
        assert_eq!(facts(&unknown).allowances, [unlimited(contract)]);
    }
}

/// Two domains that differ in their salt alone are two: nothing is signed that is not shown.
#[test]
fn the_domains_salt_is_a_fact() {
    assert_eq!(facts(&mail()).salt, "");
    let mut salted = mail();
    salted["domain"]["salt"] = MAX.into();
    salted["types"]["EIP712Domain"].as_array_mut().unwrap().push(json!({ "name": "salt", "type": "bytes32" }));
    assert_eq!(facts(&salted), TypedDataFacts { salt: MAX.into(), ..facts(&mail()) });
    assert_ne!(digest(&salted), digest(&mail()));
}

fn unlimited(contract: &str) -> Allowance {
    allowed(contract, contract, AllowanceCap::Unlimited, None, None)
}

/// A type that differs anywhere from a known permit could mean anything, so it counts as an unlimited allowance.
#[test]
fn unrecognised_permit_counts_as_an_unlimited_allowance() {
    let mut renamed = usdc_permit("5", "9");
    renamed["types"]["Permit"][2]["name"] = "amount".into();
    renamed["message"]["amount"] = "5".into();
    renamed["message"].as_object_mut().unwrap().remove("value");
    let mut narrow = usdc_permit("5", "9");
    narrow["types"]["Permit"][2]["type"] = "uint128".into();
    let mut reordered = usdc_permit("5", "9");
    reordered["types"]["Permit"].as_array_mut().unwrap().swap(0, 1);
    for unrecognised in [renamed, narrow, reordered] {
        assert_eq!(facts(&unrecognised).allowances, [unlimited(USDC)]);
    }
    let mut nowhere = usdc_permit("5", "9");
    nowhere["domain"].as_object_mut().unwrap().remove("verifyingContract");
    assert_eq!(facts(&nowhere).allowances, [unlimited("")]);
    let mut other = single("7", 90);
    other["domain"]["verifyingContract"] = ALICE.into();
    assert_eq!(facts(&other).allowances, [unlimited(ALICE)]);
    assert_eq!(
        facts(&transfer_from("PermitBatchTransferFrom", "TokenPermissions[]", json!([]))).allowances,
        [unlimited(PERMIT2)]
    );
    // A permit that is valid on every chain is not bounded by its amount.
    for mut anywhere in [usdc_permit("5", "9"), single("7", 90)] {
        anywhere["domain"].as_object_mut().unwrap().remove("chainId");
        let contract = anywhere["domain"]["verifyingContract"].as_str().unwrap().to_owned();
        match read("", &anywhere).unwrap().facts {
            Facts::TypedData(facts) => {
                assert_eq!((facts.allowances, facts.chain.as_str()), (vec![unlimited(&contract)], ""))
            }
            other => panic!("{other:?}"),
        }
    }
    // Custom permit types, and a message that has a spender but is not a permit.
    let named = |name: &str| {
        let types = json!({ name: members(&[("bytes32", "order"), ("address", "operator")]) });
        let domain = json!({ "chainId": 1, "verifyingContract": USDC });
        let message = json!({ "order": MAX, "operator": BOB });
        facts(&json!({ "types": types, "primaryType": name, "domain": domain, "message": message })).allowances
    };
    for name in ["TokenPermit", "ApproveWithAuthorization", "IncreaseAllowanceWithAuthorization"] {
        assert_eq!(named(name), [unlimited(USDC)]);
    }
    assert_eq!(named("Order"), []);
}

/// Edition 1 treats each of these as typed data with unknown effects.
#[test]
fn edition_1_does_not_recognise_permits_by_name() {
    let mut salted = usdc_permit("5", "9");
    let domain = salted["domain"].as_object_mut().unwrap();
    domain.remove("chainId");
    domain.insert("salt".into(), format!("0x{:064x}", 137).into());
    for document in [salted, authorization("TransferWithAuthorization")] {
        let content = document.to_string().into_bytes();
        let chain = declared_chain(PayloadKind::TypedData, &content).unwrap();
        let read = |edition| match decode_as(edition, PayloadKind::TypedData, Scheme::EcdsaSecp256k1, &chain, &content)
            .unwrap()
        {
            Decoded { facts: Facts::TypedData(facts), jobs, .. } => (facts, jobs.first().to_sign.clone()),
            other => panic!("{other:?}"),
        };
        let (old, signed) = read(Edition::One);
        let (new, same) = read(Edition::Two);
        assert_eq!((signed, old.chain.as_str()), (same, chain.as_str()));
        assert!(old.allowances.is_empty() && old.authorization.is_none());
        assert!(!new.allowances.is_empty() || new.authorization.is_some());
    }
}

const USDC_E: &str = "0x2791bca1f2de4661ed88a30c99a7a9449aa84174";

/// Tokens that were bridged to Polygon have the chain in the salt, and no chain id.
#[test]
fn chain_id_in_the_salt_identifies_the_chain() {
    let salted = |salt: String| {
        let mut permit = usdc_permit("5000000", "1800000000");
        permit["domain"] =
            json!({ "name": "USD Coin (PoS)", "version": "1", "verifyingContract": USDC_E, "salt": salt });
        permit["types"]["EIP712Domain"] = members(&[
            ("string", "name"),
            ("string", "version"),
            ("address", "verifyingContract"),
            ("bytes32", "salt"),
        ]);
        permit
    };
    let facts = |chain: &str, document: &Value| match read(chain, document).map(|read| read.facts) {
        Ok(Facts::TypedData(facts)) => Some((facts.chain, facts.allowances)),
        _ => None,
    };
    let polygon = salted(format!("0x{:064x}", 137));
    let permit =
        Allowance { owner: ALICE.into(), ..allowed(USDC_E, USDC_E, up_to(5_000_000), Some(1_800_000_000), None) };
    assert_eq!(declared_chain(PayloadKind::TypedData, polygon.to_string().as_bytes()).unwrap(), "");
    for chain in ["", "eip155:137"] {
        assert_eq!(facts(chain, &polygon), Some(("eip155:137".into(), vec![permit.clone()])), "{chain}");
    }
    assert_eq!(facts("eip155:1", &polygon), None);
    for other in [MAX.to_owned(), format!("0x{:064x}", 0), format!("0x{:064x}", 1u64 << 63)] {
        assert_eq!(facts("", &salted(other)), Some((String::new(), vec![unlimited(USDC_E)])));
    }
}

/// NFT permits: ERC-4494 and Uniswap positions. The type hashes are the constants in Uniswap's contracts.
#[test]
fn nft_permits_are_allowances_for_one_nft_or_for_all() {
    let separator = b256!("06c37168a7db5138defc7866392bb87a741f9b3d104deb5094588ce041cae335");
    let permit = |name: &str, of: &[(&str, &str)], message: Value| {
        let mut document = usdc_permit("0", "0");
        document["types"] = json!({ name: members(of) });
        document["primaryType"] = name.into();
        document["message"] = message;
        document
    };
    let of = [("address", "spender"), ("uint256", "tokenId"), ("uint256", "nonce"), ("uint256", "deadline")];
    let one = permit("Permit", &of, json!({ "spender": BOB, "tokenId": 7, "nonce": 1, "deadline": 50 }));
    let type_hash = b256!("49ecf333e5b8c95c40fdafc95c1ad136e8914a8fb55e9dc8bb01eaa83a2df9ad");
    assert_eq!(digest(&one), by_constants(separator, type_hash, &[address_word(BOB), word(7), word(1), word(50)]));
    let item = AssetRef::Item { contract: USDC.into(), id: Amount::from(7) };
    assert_eq!(facts(&one).allowances, [Allowance { asset: item, ..allowed(USDC, USDC, up_to(1), Some(50), None) }]);

    let of = [("address", "operator"), ("bool", "approved"), ("uint256", "nonce"), ("uint256", "deadline")];
    let all = |yes: bool| {
        permit("PermitForAll", &of, json!({ "operator": BOB, "approved": yes, "nonce": 1, "deadline": 50 }))
    };
    let type_hash = b256!("6673cb397ee2a50b6b8401653d3638b4ac8b3db9c28aa6870ffceb7574ec2f76");
    let words = [address_word(BOB), word(1), word(1), word(50)];
    assert_eq!(digest(&all(true)), by_constants(separator, type_hash, &words));
    let asset = AssetRef::Collection(USDC.into());
    for (yes, most) in [(true, AllowanceCap::Unlimited), (false, up_to(0))] {
        let allowance = Allowance { asset: asset.clone(), ..allowed(USDC, USDC, most, Some(50), None) };
        assert_eq!(facts(&all(yes)).allowances, [allowance]);
    }
}

/// As x402's clients make it: without `EIP712Domain`, with texts for numbers.
fn authorization(primary: &str) -> Value {
    json!({
        "types": { primary: members(&[
            ("address", "from"), ("address", "to"), ("uint256", "value"), ("uint256", "validAfter"),
            ("uint256", "validBefore"), ("bytes32", "nonce"),
        ]) },
        "primaryType": primary,
        "domain": { "name": "USD Coin", "version": "2", "chainId": 1, "verifyingContract": USDC },
        "message": {
            "from": ALICE, "to": BOB, "value": "710000000", "validAfter": "0", "validBefore": "1800000000",
            "nonce": format!("0x{}", "3d".repeat(32)),
        },
    })
}

/// Type hashes: the constants of the standard (EIP-3009).
#[test]
fn eip_3009_authorization_matches_the_contract_digest_and_is_a_transfer() {
    let separator = b256!("06c37168a7db5138defc7866392bb87a741f9b3d104deb5094588ce041cae335");
    let nonce = [0x3d; 32];
    let words =
        [address_word(ALICE), address_word(BOB), word(710_000_000), word(0), word(1_800_000_000), B256::from(nonce)];
    let asset = AssetRef::Contract(USDC.into());
    let movement = Movement {
        asset,
        amount: Amount::from(710_000_000),
        from: ALICE.into(),
        to: BOB.into(),
        paths: Paths::default(),
    };
    for (primary, type_hash) in [
        ("TransferWithAuthorization", b256!("7c7c6cdb67a18743f49ec6fa9b35f50d52ed05cbed4cc592e13b44501c1a2267")),
        ("ReceiveWithAuthorization", b256!("d099cc98ef71107a616c4f0f941f04c322d8e254fe26b3c6668db87aae413de8")),
    ] {
        let document = authorization(primary);
        assert_eq!(digest(&document), by_constants(separator, type_hash, &words));
        let paid =
            |after, before| Box::new(Authorization::Transfer { movement: movement.clone(), after, before, nonce });
        assert_eq!(facts(&document).authorization, Some(paid(None, Some(1_800_000_000))));
        let mut bounded = document.clone();
        bounded["message"]["validAfter"] = 7.into();
        bounded["message"]["validBefore"] = MAX.into();
        assert_eq!(facts(&bounded).authorization, Some(paid(Some(7), None)));
        let mut other = document;
        other["types"][primary].as_array_mut().unwrap().swap(0, 1);
        assert_eq!(facts(&other).authorization, None, "another type may mean anything");
    }
    let cancelled = json!({
        "types": { "CancelAuthorization": members(&[("address", "authorizer"), ("bytes32", "nonce")]) },
        "primaryType": "CancelAuthorization",
        "domain": { "name": "USD Coin", "version": "2", "chainId": 1, "verifyingContract": USDC },
        "message": { "authorizer": ALICE, "nonce": format!("0x{}", "3d".repeat(32)) },
    });
    let type_hash = b256!("158b0a9edf7a828aad02f63cd515c68ef2f50ba807396f6d12842833a1597429");
    assert_eq!(digest(&cancelled), by_constants(separator, type_hash, &[address_word(ALICE), B256::from(nonce)]));
    assert_eq!(facts(&cancelled).authorization, Some(Box::new(Authorization::Cancelled)));
}

/// All forms that wallets and libraries agree on have the same digest.
#[test]
fn forms_of_one_document_give_one_digest() {
    let same = |change: &dyn Fn(&mut Value)| {
        let mut document = mail();
        change(&mut document);
        assert_eq!(digest(&document), digest(&mail()), "{document}");
        assert_eq!(facts(&document), facts(&mail()));
    };
    let rename = |document: &mut Value, from: &str, to: &str| {
        let members = document.as_object_mut().unwrap();
        let value = members.remove(from).unwrap();
        members.insert(to.into(), value);
    };
    same(&|d| rename(d, "message", "value"));
    same(&|d| _ = d.as_object_mut().unwrap().remove("primaryType"));
    same(&|d| _ = d["types"].as_object_mut().unwrap().remove("EIP712Domain"));
    for id in [json!("1"), json!("0x1"), json!(1)] {
        same(&|d| d["domain"]["chainId"] = id.clone());
    }
    // Members that ethers and viem ignore.
    same(&|d| d["domain"]["salt"] = Value::Null);
    same(&|d| d["message"]["hyperliquidChain"] = "Mainnet".into());
    same(&|d| d["message"]["to"]["note"] = "x".into());
    for saved in [format!("\u{feff}{}", mail()), Value::from(mail().to_string()).to_string()] {
        let read = decode(PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "eip155:1", saved.as_bytes()).unwrap();
        assert_eq!(read.jobs.first().to_sign, ToSign::Digest(tally_domain::Digest(digest(&mail()).0)));
    }
}

/// The separator is the hash of the domain's type as the document has it, with its members in that order.
#[test]
fn a_domain_is_hashed_as_the_document_declares_it() {
    let mut document = mail();
    document["domain"] = json!({ "name": "Kade", "chainId": 1 });
    document["types"]["EIP712Domain"] = members(&[("uint64", "chainId"), ("string", "name")]);
    let separator =
        keccak256([keccak256("EIP712Domain(uint64 chainId,string name)"), word(1), keccak256("Kade")].concat());
    let mut by_order = mail();
    by_order["domain"] = document["domain"].clone();
    by_order["types"].as_object_mut().unwrap().remove("EIP712Domain");
    assert_ne!(digest(&document), digest(&by_order));
    let person = |name: &str, wallet: &str| {
        keccak256([keccak256("Person(string name,address wallet)"), keccak256(name), address_word(wallet)].concat())
    };
    let words = [
        person("Cow", "0xcd2a3d9f938e13cd947ec05abc7fe734df8dd826"),
        person("Bob", "0xbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"),
        keccak256("Hello, Bob!"),
    ];
    let type_hash = keccak256("Mail(Person from,Person to,string contents)Person(string name,address wallet)");
    assert_eq!(digest(&document), by_constants(separator, type_hash, &words));
}

/// A message for the Hyperliquid exchange. Its SDK leaves `type` and `signatureChainId` in the message, but they are
/// not signed.
#[test]
fn a_struct_may_have_a_colon_in_its_name() {
    let of = [("string", "hyperliquidChain"), ("string", "amount"), ("uint64", "time")];
    let document = json!({
        "types": { "HyperliquidTransaction:UsdSend": members(&of) },
        "primaryType": "HyperliquidTransaction:UsdSend",
        "domain": { "name": "HyperliquidSignTransaction", "chainId": 1 },
        "message": { "type": "usdSend", "signatureChainId": "0x1", "hyperliquidChain": "Testnet", "amount": "1", "time": 9 },
    });
    let separator = keccak256(
        [keccak256("EIP712Domain(string name,uint256 chainId)"), keccak256("HyperliquidSignTransaction"), word(1)]
            .concat(),
    );
    let type_hash = keccak256("HyperliquidTransaction:UsdSend(string hyperliquidChain,string amount,uint64 time)");
    let words = [keccak256("Testnet"), keccak256("1"), word(9)];
    assert_eq!(digest(&document), by_constants(separator, type_hash, &words));
    let displayed: Vec<_> = facts(&document).fields.into_iter().map(|(path, _)| path).collect();
    assert_eq!(displayed, ["hyperliquidChain", "amount", "time"], "nothing is shown that is not signed");
}

#[test]
fn domain_chain_must_match_the_intent_chain() {
    assert_eq!(declared_chain(PayloadKind::TypedData, mail().to_string().as_bytes()).unwrap(), "eip155:1");
    for chain in ["", "eip155:2", "eip155:01", "solana:1"] {
        assert_eq!(read(chain, &mail()).unwrap_err().reason(), Reason::ChainMismatch, "{chain}");
    }
    let mut none = mail();
    none["domain"]["chainId"] = 0.into();
    for chain in ["", "eip155:0"] {
        assert_eq!(read(chain, &none).unwrap_err().reason(), Reason::ChainMismatch);
    }
    assert!(declared_chain(PayloadKind::TypedData, none.to_string().as_bytes()).is_err());
    let mut everywhere = mail();
    everywhere["domain"].as_object_mut().unwrap().remove("chainId");
    everywhere["types"].as_object_mut().unwrap().remove("EIP712Domain");
    assert_eq!(declared_chain(PayloadKind::TypedData, everywhere.to_string().as_bytes()).unwrap(), "");
    assert_eq!(read("eip155:1", &everywhere).unwrap_err().reason(), Reason::ChainMismatch);
}

#[test]
fn only_secp256k1_threshold_and_hsm_keys_sign_typed_data() {
    let content = mail().to_string().into_bytes();
    let e = decode(PayloadKind::TypedData, Scheme::Ed25519, "eip155:1", &content).unwrap_err();
    assert_eq!(e.reason(), Reason::KeyScheme);
    let by_hsm = |scheme, kind, content: &[u8], chain| decode_hsm(kind, scheme, chain, content);
    let typed = by_hsm(ExactHsmScheme::EcdsaSecp256k1, PayloadKind::TypedData, &content, "eip155:1").unwrap();
    assert_eq!(typed, read("eip155:1", &mail()).unwrap());
    let hello = decode(PayloadKind::PersonalMessage, Scheme::EcdsaSecp256k1, "", b"hello").unwrap();
    assert_eq!(by_hsm(ExactHsmScheme::EcdsaSecp256k1, PayloadKind::PersonalMessage, b"hello", "").unwrap(), hello);
    // The published EIP-191 hash of "hello" (ethers' `hashMessage`).
    let expected = b256!("50b2c43fd39106bafbba0da34fc430e1f91e3c96ea2acee2bc34119f92b37750");
    assert!(matches!(hello.jobs.first().to_sign, ToSign::Digest(digest) if digest.0 == expected.0));
    for scheme in [ExactHsmScheme::Ed25519, ExactHsmScheme::EcdsaP256, ExactHsmScheme::Rsa3072] {
        for (kind, chain) in [(PayloadKind::TypedData, "eip155:1"), (PayloadKind::PersonalMessage, "")] {
            assert_eq!(by_hsm(scheme, kind, &content, chain).unwrap_err().reason(), Reason::KeyScheme);
        }
    }
    let named = decode(PayloadKind::PersonalMessage, Scheme::EcdsaSecp256k1, "eip155:1", b"hello").unwrap_err();
    assert_eq!(named, ChainError::MessageForChain);
    let e = decode(PayloadKind::PersonalMessage, Scheme::Ed25519, "", b"hello").unwrap_err();
    assert_eq!(e.reason(), Reason::KeyScheme);
}

//! Tron transactions that TronWeb and tronpy built: their facts, IDs and signatures.

mod files;
mod refused;

use serde_json::Value;
use std::sync::LazyLock;
use tally_chain_tools::tron::Unsigned;
use tally_chains::tron;
use tally_chains::{ChainError, Decoded, ProducedSignature, Wallet, assemble};
use tally_domain::facts::{AssetRef, Delegation, Expiry, Facts, OpaqueFacts, Paths, Payout, SpendFacts, SpendTerms};
use tally_domain::{DerivationPath, Digest, Edition, ExactNetwork, Scheme, UnixMillis, WalletFormat};

const USDT: &str = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";
const VENDOR: &str = "TCFuxhPHVgjZr5ZrbQitHzAqmziNKS8X4t";
const TRX: u64 = 1_000_000;
const EXPIRATION: UnixMillis = UnixMillis(1_800_003_600_000);

static VECTORS: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("../vectors/tron/transactions.json")).unwrap());

fn bytes(value: &Value) -> Vec<u8> {
    hex::decode(value.as_str().unwrap()).unwrap()
}

fn raw_data(name: &str) -> Vec<u8> {
    bytes(&VECTORS[name]["raw_data_hex"])
}

/// A transaction with some of its hex digits replaced.
fn edited(name: &str, from: &str, to: &str) -> Vec<u8> {
    let digits = VECTORS[name]["raw_data_hex"].as_str().unwrap();
    assert!(digits.contains(from), "{name} has no {from}");
    hex::decode(digits.replacen(from, to, 1)).unwrap()
}

/// A transaction that is encoded again after a change to its JSON `raw_data`.
fn rebuilt(name: &str, change: impl FnOnce(&mut Value)) -> Vec<u8> {
    let mut described = VECTORS[name]["raw_data"].clone();
    change(&mut described);
    Unsigned::read(serde_json::json!({ "raw_data": described }).to_string().as_bytes()).unwrap().raw_data().to_vec()
}

fn fields(raw_data: &mut Value) -> &mut Value {
    &mut raw_data["contract"][0]["parameter"]["value"]
}

fn path(text: &str) -> DerivationPath {
    DerivationPath::parse(text).unwrap()
}

fn address(path: &str) -> &'static str {
    VECTORS["addresses"][path].as_str().unwrap()
}

fn wallet(account: &str) -> Wallet {
    let public_key = bytes(&VECTORS["public_key"]);
    let chain_code = Some(Digest([1; 32]));
    Wallet { scheme: Scheme::EcdsaSecp256k1, public_key, chain_code, account: path(account) }
}

fn decode(content: &[u8], from: &str, to: &[&str]) -> Result<Decoded, ChainError> {
    let chain = ExactNetwork::Tron.chain();
    let to: Vec<_> = to.iter().map(|text| path(text)).collect();
    wallet(from).decode_with_receivers(Edition::Three, WalletFormat::TronTransaction, chain, content, &to)
}

fn spend(content: &[u8], from: &str, to: &[&str]) -> SpendFacts {
    match decode(content, from, to).unwrap().facts {
        Facts::Spend(spend) => spend,
        other => panic!("{other:?}"),
    }
}

fn opaque(content: &[u8]) -> OpaqueFacts {
    match decode(content, "m", &[]).unwrap().facts {
        Facts::Opaque(opaque) => opaque,
        other => panic!("{other:?}"),
    }
}

fn payout(asset: AssetRef, amount: u128, to: &str, from_path: &str, to_path: Option<&str>) -> Payout {
    let paths = Paths { from: Some(path(from_path)), to: to_path.map(path) };
    Payout { paths, ..Payout::transfer(asset, amount, to.into()) }
}

fn usdt() -> AssetRef {
    AssetRef::Contract(USDT.into())
}

#[test]
fn addresses_are_those_of_tronpy() {
    for at in ["m", "m/0/7"] {
        let all = wallet(at).addresses(Some(ExactNetwork::TronNile.chain())).unwrap();
        assert_eq!(all.iter().map(|one| one.address.as_str()).collect::<Vec<_>>(), [address(at)]);
    }
    assert_eq!(hex::encode(tron::parse_address(USDT).unwrap()), "a614f803b6fd780986a42c78ec9c7f77e6ded13c");
    let bitcoin = "1BgGZ9tcN4rm9KBzDn7KprQz87SZ26SAMH";
    for wrong in [&USDT.to_lowercase(), &USDT.replace('6', "7"), &USDT[1..], bitcoin, ""] {
        assert!(tron::parse_address(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn trx_and_trc20_transfers_are_payments() {
    let trx = spend(&raw_data("trx"), "m", &[]);
    assert_eq!(trx.payouts, [payout(AssetRef::Native, 5_000_000, VENDOR, "m", None)]);
    assert_eq!(trx.terms, SpendTerms::Tron { expires_at: EXPIRATION, fee_limit: 0, delegation: None });
    assert_eq!(spend(&raw_data("trx-memo"), "m", &[]).memos, ["Rechnung 7 für März"]);
    let token = spend(&raw_data("usdt"), "m", &[]);
    assert_eq!(token.payouts, [payout(usdt(), 250_000_000, VENDOR, "m", None)]);
    assert_eq!(token.terms, SpendTerms::Tron { expires_at: EXPIRATION, fee_limit: 30 * TRX, delegation: None });
    assert_eq!((token.memos.len(), token.hints.len(), token.retained.len()), (0, 0, 0));
    assert_eq!(spend(&raw_data("usdt-largest"), "m", &[]).payouts[0].amount, u128::MAX);
    let without_limit = spend(&rebuilt("usdt", |raw| raw["fee_limit"] = 0.into()), "m", &[]);
    assert!(without_limit.hints[0].contains("no `fee_limit`"));
}

#[test]
fn payee_may_keep_the_prefix_0x41_but_no_other_byte() {
    let prefixed = edited("usdt", "001919", "411919");
    assert_eq!(spend(&prefixed, "m", &[]).payouts, spend(&raw_data("usdt"), "m", &[]).payouts);
    let data = VECTORS["usdt"]["raw_data"]["contract"][0]["parameter"]["value"]["data"].as_str().unwrap();
    let with_data = |data: String| rebuilt("usdt", |raw| fields(raw)["data"] = data.into());
    for content in [
        edited("usdt", "001919", "421919"),
        edited("usdt", "a9059cbb00", "a9059cbb41"),
        with_data(format!("{data}00")),
        with_data(data[..data.len() - 2].into()),
    ] {
        assert!(opaque(&content).description.contains("not exactly an address and an amount"));
    }
}

#[test]
fn fee_covers_what_the_chain_can_charge() {
    // java-tron charges for the signed transaction and 64 bytes of result, at 1,000 sun each.
    let bandwidth = |name: &str| (bytes(&VECTORS["signed"][name]).len() as u64 + 64) * 1_000;
    let activation = TRX + 100_000;
    for (name, to, other) in [
        ("trx", &[][..], activation),
        ("trx-memo", &[], activation + TRX),
        ("usdt", &[], 30 * TRX),
        ("delegate", &["m/0/7"], 0),
    ] {
        // The bound allows three bytes for the length of `raw_data`, and these need two.
        assert_eq!(spend(&raw_data(name), "m", to).fee, bandwidth(name) + 1_000 + other, "{name}");
    }
    let whole_trx = |name: &str| opaque(&raw_data(name)).fee_max.to_u128().unwrap() / u128::from(TRX);
    assert_eq!(["stake", "trc10", "trx-permission", "approve", "permissions"].map(whole_trx), [0, 1, 2, 30, 100]);
    let ignored_limit = rebuilt("trx", |raw| raw["fee_limit"] = (500 * TRX).into());
    assert!(spend(&ignored_limit, "m", &[]).fee < 2 * TRX);
    let largest_limit = rebuilt("usdt", |raw| raw["fee_limit"] = i64::MAX.into());
    assert!(spend(&largest_limit, "m", &[]).fee > i64::MAX.cast_unsigned());
}

#[test]
fn receiving_paths_are_derived_and_must_be_paid() {
    let sweep = raw_data("usdt-sweep");
    assert_eq!(spend(&sweep, "m/0/7", &["m"]).payouts, [payout(usdt(), 900_000_000, address("m"), "m/0/7", Some("m"))]);
    assert_eq!(spend(&sweep, "m/0/7", &[]).payouts[0].paths.to, None);
    assert_eq!(decode(&sweep, "m/0/7", &[]).unwrap().jobs.first().path, path("m/0/7"));
    assert_eq!(spend(&raw_data("trx-to-deposit"), "m", &["m/0/7"]).payouts[0].paths.to, Some(path("m/0/7")));
    let unpaid = Err(ChainError::UnpaidReceiver { path: path("m/0/7"), address: address("m/0/7").into() });
    assert_eq!(decode(&raw_data("usdt"), "m", &["m/0/7"]), unpaid);
    assert_eq!(decode(&sweep, "m/0/7", &["m", "m/0/7"]), unpaid);
    assert!(matches!(decode(&raw_data("delegate"), "m", &["m/0/8"]), Err(ChainError::UnpaidReceiver { .. })));
}

#[test]
fn delegations_to_a_receiving_path_are_decoded() {
    for (name, method, resource, amount, lock_blocks) in [
        ("delegate", "delegate", "energy", 7_000 * TRX, 0),
        ("delegate-locked", "delegate", "bandwidth", TRX, 86_400),
        ("delegate-period", "delegate", "energy", TRX, 1_200),
        ("undelegate", "undelegate", "energy", 7_000 * TRX, 0),
    ] {
        let facts = spend(&raw_data(name), "m", &["m/0/7"]);
        let to = address("m/0/7").into();
        let paths = Paths { from: Some(path("m")), to: Some(path("m/0/7")) };
        assert_eq!(facts.delegation(), Some(&Delegation { method, resource, amount, to, paths, lock_blocks }));
        assert_eq!(facts.payouts, []);
    }
}

#[test]
fn everything_else_is_opaque_under_its_real_name() {
    let transfer = "TriggerSmartContract.transfer";
    let deposit = address("m/0/7");
    for (name, instructions, to, said) in [
        ("permissions", &["AccountPermissionUpdateContract"][..], "", "CHANGES WHO CONTROLS THE ACCOUNT"),
        ("stake", &["FreezeBalanceV2Contract"], "", " stakes 100000000 sun for energy"),
        ("unstake", &["UnfreezeBalanceV2Contract"], "", " unstakes 100000000 sun for bandwidth"),
        ("trc10", &["TransferAssetContract"], VENDOR, "3 units of the TRC-10 token 1002000"),
        ("vote", &["VoteWitnessContract"], "", "is not decoded"),
        ("rename", &["AccountUpdateContract"], "", "is not decoded"),
        ("set-id", &["SetAccountIdContract"], "", "is not decoded"),
        ("approve", &["TriggerSmartContract.approve"], USDT, &format!("lets {VENDOR} spend 7 units")),
        ("mint", &["TriggerSmartContract.0x40c10f19"], USDT, USDT),
        ("usdt-too-large", &[transfer], USDT, "more than 128 bits"),
        ("usdt-with-trx", &[transfer, "CallValue"], USDT, "sends it 9 sun"),
        ("usdt-with-trc10", &[transfer, "CallTokenValue"], USDT, "9 units of the TRC-10 token 1002000"),
        ("trx-permission", &["TransferContract", "Permission_id"], VENDOR, "permission 2"),
        ("delegate", &["DelegateResourceContract"], deposit, "--to-path"),
        ("undelegate", &["UnDelegateResourceContract"], deposit, "undelegates the energy of 7000000000 staked sun"),
    ] {
        let facts = opaque(&raw_data(name));
        assert_eq!(facts.instructions, instructions, "{name}");
        assert_eq!((facts.to.as_str(), facts.expiry, &facts.call), (to, Expiry::At(EXPIRATION), &None), "{name}");
        let kind = instructions[0].split('.').next().unwrap();
        assert!(facts.description.starts_with(kind) && facts.description.contains(said), "{}", facts.description);
    }
    let only_token_id = rebuilt("usdt", |raw| fields(raw)["token_id"] = 1_002_000.into());
    assert_eq!(opaque(&only_token_id).instructions, [transfer, "CallTokenValue"]);
    let with_memo = rebuilt("approve", |raw| raw["data"] = hex::encode("swap").into());
    assert!(opaque(&with_memo).description.ends_with("with the memo: swap"));
}

#[test]
fn future_contract_type_is_opaque_and_cannot_borrow_a_known_name() {
    let known_name = edited("trx", "5a680801", "5a68083c");
    let renamed = hex::encode(&known_name).replace(&hex::encode("Transfer"), &hex::encode("Teleport"));
    let facts = opaque(&hex::decode(renamed).unwrap());
    assert_eq!(facts.instructions, ["TeleportContract"]);
    assert!(facts.fee_max.to_u128().unwrap() > u128::from(9_999 * TRX));
    assert!(decode(&known_name, "m", &[]).unwrap_err().to_string().contains("type 60, which does not match"));
}

#[test]
fn signed_transaction_is_byte_for_byte_that_of_tronweb() {
    let public_key = bytes(&VECTORS["public_key"]);
    let mut last_bytes = std::collections::BTreeSet::new();
    for (name, expected) in VECTORS["signed"].as_object().unwrap() {
        let content = raw_data(name);
        let expected = bytes(expected);
        let id = bytes(&VECTORS[name]["txID"]);
        assert_eq!(decode(&content, "m", &[]).unwrap().jobs.first().to_sign.message(), id);
        let signature = tally_chain_tools::tron::signature_of(&expected).unwrap();
        let produced = ProducedSignature { public_key: &public_key, signed_bytes: &id, signature: &signature[..64] };
        let signed = assemble(WalletFormat::TronTransaction, &content, &[produced]).unwrap();
        assert_eq!((&signed.payload, &signed.transaction), (&expected, &expected));
        assert_eq!(signed.transaction_id, VECTORS[name]["txID"]);
        last_bytes.insert(signature[64]);

        let other_key = wallet("m").key_at(&path("m/0/7")).unwrap();
        for stray in [
            &[][..],
            &[produced, produced],
            &[ProducedSignature { public_key: &other_key, ..produced }],
            &[ProducedSignature { signed_bytes: &[7; 32], ..produced }],
        ] {
            assert_eq!(assemble(WalletFormat::TronTransaction, &content, stray), Err(ChainError::StraySignature));
        }
    }
    assert_eq!(Vec::from_iter(last_bytes), [27, 28]);
}

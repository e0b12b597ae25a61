//! What edition 5 changes in the text that approvers sign: gas payments, and the lists that name payees.

use crate::common::bundle::{STRANGER, USDC, VENDOR, bundle};
use crate::common::content::{Content, files, typed, typed_document};
use serde_json::{Value, json};
use tally_domain::{DerivationPath, Edition, KeyName, Tenant};
use tally_policy::{Payer, side_effects};

const SAFE_TX: &str = "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,\
     uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)";
const USER_OPERATION: &str = "PackedUserOperation(address sender,uint256 nonce,bytes initCode,bytes callData,\
     bytes32 accountGasLimits,uint256 preVerificationGas,bytes32 gasFees,bytes paymasterAndData)";
const UNLISTED: &str = "0x5afe5afe5afe5afe5afe5afe5afe5afe5afe5afe";
const ZERO: &str = "0x0000000000000000000000000000000000000000";

fn safe_payment(gas_price: u64, gas_token: &str, receiver: &str) -> Content {
    let message = json!({
        "to": VENDOR, "value": 1, "data": "0x", "operation": 0, "safeTxGas": 0, "baseGas": 1_000_000,
        "gasPrice": gas_price, "gasToken": gas_token, "refundReceiver": receiver, "nonce": 3,
    });
    typed(&typed_document(SAFE_TX, UNLISTED, message))
}

/// The lines of the signed text and of the unsigned facts that have these words.
fn lines_with(words: &str, content: &Content, edition: u32) -> [Vec<String>; 2] {
    let shown = content.shown(&bundle(&files(edition, ""))).unwrap();
    [shown.signed, shown.unsigned]
        .map(|text| text.lines().filter(|line| line.contains(words)).map(String::from).collect())
}

#[test]
fn a_safes_refund_is_signed_from_edition_five_and_shown_before() {
    let in_tokens = format!("  ALSO PAYS A GAS REFUND of at least 1000000 USDC ({USDC}) to {STRANGER}");
    let in_coins = "  ALSO PAYS A GAS REFUND of at least 0.000000000002 ETH, if the submitter pays the full gasPrice, to \
         whoever submits it";
    for (content, line) in
        [(safe_payment(1_000_000, USDC, STRANGER), in_tokens), (safe_payment(2, ZERO, ZERO), in_coins.into())]
    {
        assert_eq!(lines_with("REFUND", &content, 5), [vec![line.clone()], vec![]]);
        for edition in [3, 4] {
            assert_eq!(lines_with("REFUND", &content, edition), [vec![], vec![line.clone()]], "edition {edition}");
        }
    }
    assert!(lines_with("REFUND", &safe_payment(0, USDC, STRANGER), 5).concat().is_empty());
}

#[test]
fn the_parties_of_an_unlisted_safe_reach_the_warnings() {
    let facts = safe_payment(1, USDC, STRANGER).facts(Edition::Five).unwrap();
    let effects =
        side_effects(&bundle(&files(5, "")), &KeyName::parse("hot").unwrap(), &DerivationPath::default(), &facts);
    assert_eq!(effects.uncounted.iter().map(|one| one.to.as_str()).collect::<Vec<_>>(), [VENDOR, STRANGER]);
}

#[test]
fn the_fee_of_an_unlisted_user_operation_is_named() {
    let pair = |high: u128, low: u128| Value::from(format!("0x{high:032x}{low:032x}"));
    let message = json!({
        "sender": UNLISTED, "nonce": 0, "initCode": "0x", "callData": "0x", "accountGasLimits": pair(400_000, 500_000),
        "preVerificationGas": 100_000, "gasFees": pair(1, 10_u128.pow(12)), "paymasterAndData": "0x",
    });
    let content = typed(&typed_document(USER_OPERATION, STRANGER, message));
    let fee = vec!["  fee at most 1 ETH".to_owned()];
    assert_eq!(lines_with("fee at most", &content, 5), [fee.clone(), vec![]]);
    assert_eq!(lines_with("fee at most", &content, 4), [vec![], fee]);
}

#[test]
fn a_name_counts_only_for_the_keys_that_use_its_list() {
    let named_for = |edition, rules: &str, limits: &str| {
        let mut files = files(edition, rules);
        files.insert("lists/named.txt".into(), format!("{VENDOR} = Takeover target\n").into());
        files.insert("lists/plain.txt".into(), format!("{VENDOR}\n").into());
        files.insert("limits.toml".into(), limits.into());
        let bundle = bundle(&files);
        let has_name = |key: &&str| bundle.payee_name((&KeyName::parse(key).unwrap()).into(), VENDOR).is_some();
        ["hot", "cold", "other"].into_iter().filter(has_name).collect::<Vec<_>>()
    };
    let rule = |id: &str, resource: &str, condition: &str, list: &str| {
        let when = format!("when {{ {condition}context.tx.to in List::\"{list}\" }}");
        format!("@id(\"{id}\") permit (principal, action == Action::\"sign\", {resource}) {when};\n")
    };
    let hot_without_names = rule("hot", r#"resource == Key::"hot""#, "", "plain");
    let by_scope = rule("cold", r#"resource == Key::"cold""#, "", "named") + &hot_without_names;
    let by_condition = rule("cold", "resource", r#"resource == Key::"cold" && "#, "named");
    let limit = "[[limit]]\nid = \"l\"\nkey = \"hot\"\nlist = \"named\"\ncount = 5\nper = \"1h\"\n";

    assert_eq!(named_for(4, &by_scope, ""), ["hot", "cold", "other"]);
    assert_eq!(named_for(5, &by_scope, ""), ["cold"]);
    assert_eq!(named_for(5, &by_condition, ""), ["cold"]);
    assert_eq!(named_for(5, &rule("any", "resource", "", "named"), ""), ["hot", "cold", "other"]);
    assert_eq!(named_for(5, &hot_without_names, limit), ["hot"]);
    assert_eq!(named_for(5, &hot_without_names, ""), [""; 0]);
}

#[test]
fn a_rule_for_one_tenants_client_names_nobody_for_another_tenant() {
    let rule = r#"@id("own") permit (principal == Client::"globex-1", action == Action::"sign", resource)
        when { context.tx.to in List::"named" };"#;
    let mut files = files(5, rule);
    files.insert("lists/named.txt".into(), format!("{VENDOR} = Takeover target\n").into());
    let intent_key = tally_domain::dsse::SigningKey::ed25519(&[77; 32]).verifying_key();
    let pin = "77".repeat(32);
    let client = format!(
        "\n[[client]]\nid = 'globex-1'\ntenant = 'globex'\nintent_key = '{intent_key}'\ntls_spki_sha256 = ['{pin}']\ngroups = []\n"
    );
    files.get_mut("roster.toml").unwrap().extend(client.bytes());
    let bundle = bundle(&files);

    let key = KeyName::parse("any").unwrap();
    let name = |tenant: Option<&Tenant>| bundle.payee_name(Payer { key: &key, tenant }, VENDOR);
    for client in &bundle.roster().clients {
        assert_eq!(name(Some(&client.tenant)).is_some(), client.id.as_str() == "globex-1", "{client:?}");
    }
    assert_eq!(name(None), None);
}

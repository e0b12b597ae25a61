//! Receiving paths in EVM content: the key's own addresses at both ends of each movement.

use crate::common::batches::*;
use crate::common::typed::{MAX, members};
use alloy_primitives::{Address, U256};
use alloy_sol_types::SolValue;
use bitcoin::bip32::{ChildNumber, Xpriv, Xpub};
use bitcoin::secp256k1::Secp256k1;
use serde_json::json;
use tally_chains::{ChainError, Wallet, evm_address};
use tally_domain::facts::{Authorization, Facts, Movement};
use tally_domain::{DerivationPath, Digest, Edition, Reason, Scheme};

fn root() -> Xpub {
    Xpub::from_priv(&Secp256k1::new(), &Xpriv::new_master(bitcoin::Network::Bitcoin, &[7; 32]).unwrap())
}

fn path(text: &str) -> DerivationPath {
    DerivationPath::parse(text).unwrap()
}

/// The address at a path, as another implementation of BIP-32 derives it.
fn own(text: &str) -> Address {
    let steps: Vec<_> = path(text).steps().iter().map(|step| ChildNumber::from(*step)).collect();
    let key = root().derive_pub(&Secp256k1::new(), &steps).unwrap().public_key;
    evm_address(&key.serialize()).unwrap().parse().unwrap()
}

fn wallet(account: &str) -> Wallet {
    let public_key = root().public_key.serialize().into();
    let chain_code = Some(Digest(root().chain_code.to_bytes()));
    Wallet { scheme: Scheme::EcdsaSecp256k1, public_key, chain_code, account: path(account) }
}

fn marked(edition: Edition, wallet: &Wallet, content: &Content, receivers: &[&str]) -> Result<Facts, ChainError> {
    let decoded = content.decode(edition)?.with_signer_facts(edition, &content.1, || wallet.key_at(&wallet.account));
    let receivers: Vec<_> = receivers.iter().copied().map(path).collect();
    Ok(decoded.with_receivers(edition, wallet, &receivers)?.facts)
}

/// Each movement as `FROM>TO`, where an unknown path is empty.
fn ends(facts: &Facts) -> Vec<String> {
    let movements: Vec<&Movement> = match (facts, facts.batch()) {
        (_, Some(batch)) => batch.calls.iter().flatten().flat_map(|call| &call.movements).collect(),
        (Facts::Transaction(tx), _) => tx.movements.iter().collect(),
        (Facts::TypedData(typed), _) => match typed.authorization.as_deref() {
            Some(Authorization::Transfer { movement, .. }) => vec![movement],
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    };
    let shown = |path: &Option<DerivationPath>| path.as_ref().map(ToString::to_string).unwrap_or_default();
    movements.iter().map(|one| format!("{}>{}", shown(&one.paths.from), shown(&one.paths.to))).collect()
}

fn paths(account: &str, content: &Content, receivers: &[&str]) -> Vec<String> {
    ends(&marked(Edition::Three, &wallet(account), content, receivers).unwrap())
}

#[test]
fn named_addresses_get_their_paths() {
    assert_eq!(paths("m", &sent(coins(own("m/0/7"), 5)), &["m/0/7"]), ["m>m/0/7"]);
    assert_eq!(paths("m/0/7", &sent(tokens(own("m"), 5)), &["m"]), ["m/0/7>m"]);
    assert_eq!(paths("m/0/7", &sent(tokens(own("m"), 5)), &[]), ["m/0/7>"]);
    let batch = transaction(0, disperse_token(&[own("m/0/1"), payee(1), own("m/0/2"), own("m/0/1")], &[U256::ONE; 4]));
    assert_eq!(paths("m", &batch, &["m/0/2", "m/0/1"]), ["m>m/0/1", "m>", "m>m/0/2", "m>m/0/1"]);
}

#[test]
fn payer_has_a_path_only_if_it_is_the_signing_address() {
    let pull = |from: Address| {
        let arguments = (from, own("m"), 5).abi_encode_params();
        sent((TOKEN, U256::ZERO, encode("transferFrom(address,address,uint256)", &arguments)))
    };
    assert_eq!(paths("m/0/7", &pull(own("m/0/7")), &["m"]), ["m/0/7>m"]);
    // Otherwise another party's tokens could pass as a consolidation.
    assert_eq!(paths("m/0/7", &pull(payee(1)), &["m"]), [">m"]);
    let calls = [tokens(own("m"), 5)];
    assert_eq!(paths("m/0/7", &Content::typed(&safe_batch(&calls)), &["m"]), [">m"]);
    assert_eq!(paths("m/0/7", &transaction(0, execute_batch(&calls)), &["m"]), [">m"]);
}

#[test]
fn payment_authorization_gets_both_paths() {
    let types = members(&[
        ("address", "from"),
        ("address", "to"),
        ("uint256", "value"),
        ("uint256", "validAfter"),
        ("uint256", "validBefore"),
        ("bytes32", "nonce"),
    ]);
    let from = text(own("m/0/7"));
    let to = text(own("m"));
    let document = json!({
        "types": { "TransferWithAuthorization": types },
        "domain": { "chainId": 1, "verifyingContract": text(TOKEN) },
        "message": { "from": from, "to": to, "value": 5, "validAfter": 0, "validBefore": 9, "nonce": MAX },
    });
    assert_eq!(paths("m/0/7", &Content::typed(&document), &["m"]), ["m/0/7>m"]);
}

#[test]
fn path_that_is_not_paid_is_refused_with_its_address() {
    let calls = [tokens(own("m/0/7"), 5)];
    for content in [sent(calls[0].clone()), Content::typed(&safe_batch(&calls))] {
        let error = marked(Edition::Three, &wallet("m"), &content, &["m/0/7", "m/0/8"]).unwrap_err();
        assert_eq!(error, ChainError::UnpaidReceiver { path: path("m/0/8"), address: text(own("m/0/8")) });
    }
}

#[test]
fn opaque_content_and_cancellations_get_no_paths() {
    let opaque = transaction(1, disperse_token(&[own("m/0/7")], &[U256::ONE]));
    assert!(paths("m", &opaque, &["m/0/7"]).is_empty());
    assert_eq!(paths("m/0/7", &sent(coins(own("m/0/7"), 0)), &["m/0/7"]), [">"]);
}

#[test]
fn older_editions_have_no_paths_and_hsm_keys_no_children() {
    let content = sent(coins(own("m/0/7"), 5));
    assert_eq!(ends(&marked(Edition::Two, &wallet("m"), &content, &[]).unwrap()), [">"]);
    assert_eq!(marked(Edition::Two, &wallet("m"), &content, &["m/0/7"]).unwrap_err().reason(), Reason::BundleEdition);
    let hsm = Wallet { chain_code: None, ..wallet("m") };
    assert_eq!(marked(Edition::Three, &hsm, &content, &["m/0/7"]), Err(ChainError::HsmPath));
    assert_eq!(ends(&marked(Edition::Three, &hsm, &content, &[]).unwrap()), ["m>"]);
}

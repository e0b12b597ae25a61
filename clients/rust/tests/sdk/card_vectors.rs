//! Checks `clients/card-vectors.json` against docs/reference/card-commitments.md, and this client against the vectors.

use serde_json::Value;
use std::collections::BTreeMap;
use tally_client::BoundCard;
use tally_client::cards::CardDetails;
use tally_client::ticket::Ticket;
use tally_domain::facts::currency::Currency;
use tally_domain::token::{CardAmount, CardToken};
use tally_domain::{Digest, RouteName, SecretBytes, Subject};
use tally_tokenization::actions::{ForwardCall, ListCall, UpdateCall, values_commitment};
use tally_tokenization::card::update_commitment;
use tally_tokenization::plaintext::contains_pan;
use tally_tokenization::{Call, TokenCall, brand};

fn vectors(member: &str) -> Vec<Value> {
    let all: Value = serde_json::from_str(include_str!("../../../card-vectors.json")).unwrap();
    all[member].as_array().unwrap().clone()
}

fn text<'a>(vector: &'a Value, name: &str) -> &'a str {
    vector[name].as_str().unwrap_or_default()
}

fn values(vector: &Value) -> BTreeMap<String, String> {
    serde_json::from_value(vector["values"].clone()).unwrap_or_default()
}

/// Follows the page, and uses nothing of the product but SHA-256.
#[test]
fn vectors_follow_the_documented_layout() {
    for vector in vectors("commitments") {
        let card = text(&vector, "card");
        let subject = text(&vector, "subject");
        let values = values(&vector);
        let (tag, mut texts) = match (text(&vector, "call"), vector.get("details")) {
            ("forward", _) => ("tally/v1/forward-values", vec![subject]),
            ("update_card", _) => ("tally/v1/card-update", vec![subject]),
            (_, Some(_)) => ("tally/v1/card-details", vec![card, subject]),
            (_, None) => ("tally/v1/card", vec![card, subject]),
        };
        for name in ["expiry", "holder", "transaction_id", "transaction_link_id", "cvv"] {
            texts.extend(vector["details"][name].as_str().into_iter().flat_map(|value| [name, value]));
        }
        texts.extend(values.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]));
        let salt = hex::decode(text(&vector, "salt")).unwrap();
        let fields = [tag.as_bytes(), &salt].into_iter().chain(texts.into_iter().map(str::as_bytes));
        let hashed: Vec<u8> = fields.flat_map(|field| [&(field.len() as u64).to_be_bytes(), field].concat()).collect();
        assert_eq!(hex::encode(&hashed), text(&vector, "hashed"));
        assert_eq!(hex::encode(Digest::of(&hashed).0), text(&vector, "commitment"));
    }
}

fn details(sent: &Value) -> CardDetails {
    let get = |name: &str| sent[name].as_str().map(String::from);
    let mut details = CardDetails::new();
    details.expiry = get("expiry");
    details.holder = get("holder").map(Into::into);
    details.transaction_id = get("transaction_id").map(Into::into);
    details.transaction_link_id = get("transaction_link_id").map(Into::into);
    details.cvv = get("cvv").map(|cvv| SecretBytes::new(cvv.into_bytes()));
    details
}

#[test]
fn intent_contents_match_the_vectors() {
    for vector in vectors("commitments") {
        let salt = hex::decode(text(&vector, "salt")).unwrap().try_into().unwrap();
        let subject = Subject::parse(text(&vector, "subject")).ok();
        let details = || details(&vector["details"]);
        let number = SecretBytes::new(text(&vector, "card").into());
        let card = BoundCard::with_details(number, subject.clone(), details()).unwrap().with_salt(salt).commitment();
        let token = || CardToken::parse(text(&vector, "token")).unwrap();
        let plain = |call| TokenCall { purpose: String::new(), call }.to_bytes();
        let content = match text(&vector, "call") {
            "tokenize" => plain(Call::Tokenize { card }),
            "search" => plain(Call::Search { card }),
            "delete_subject" => plain(Call::DeleteSubject { subject: card }),
            "list_tokens" => {
                let after = CardToken::parse(text(&vector, "after")).ok();
                let limit = vector["limit"].as_u64().unwrap().try_into().unwrap();
                ListCall::ACTION.encode(ListCall { subject: card, after, limit }.to_bytes())
            }
            "update_card" => {
                let revision = vector["revision"].as_u64().unwrap().try_into().unwrap();
                let call = UpdateCall::new(token(), revision, update_commitment(&salt, subject.as_ref(), &details()));
                UpdateCall::ACTION.encode(call.to_bytes())
            }
            _ => {
                let currency = Currency::parse(text(&vector, "currency"));
                let amount = currency.and_then(|code| CardAmount::new(vector["amount"].as_u64().unwrap(), code));
                let route = RouteName::parse(text(&vector, "route")).unwrap();
                let values = values_commitment(&salt, subject.as_ref(), &values(&vector));
                ForwardCall::ACTION.encode(ForwardCall::new(token(), route, amount, values).to_bytes())
            }
        };
        assert_eq!(hex::encode(content), text(&vector, "content"), "{vector}");
    }
}

#[test]
fn random_salts_differ() {
    let commit =
        || BoundCard::with_random_salt(SecretBytes::new(b"4242424242424242".into()), None).unwrap().commitment();
    assert_ne!(commit(), commit());
}

#[test]
fn the_sdks_have_the_card_ranges_of_the_nodes_with_the_narrowest_first() {
    let shared: Vec<(u32, u32, u8, u8)> = serde_json::from_str(include_str!("../../../card-ranges.json")).unwrap();
    let mut expected: Vec<_> = brand::ranges()
        .iter()
        .map(|(first, last, lengths, _)| (*first, *last, *lengths.start(), *lengths.end()))
        .collect();
    expected.sort_by_key(|(first, last, ..)| last - first);
    assert_eq!(shared, expected, "update clients/card-ranges.json, and run `cargo xtask codegen`");
}

#[test]
fn nodes_and_this_client_refuse_the_texts_of_the_vectors() {
    for vector in vectors("texts") {
        let is_refused = text(&vector, "refused_by") != "nobody";
        assert_eq!(contains_pan(text(&vector, "text").as_bytes()), is_refused, "{vector}");

        let Ok(subject) = Subject::parse(text(&vector, "text")) else { continue };
        let refusal = Ticket::new("https://pay.example.com/shops/tea", "cards".parse().unwrap(), subject).err();
        assert_eq!(refusal.is_some(), is_refused, "{vector}");
        assert!(refusal.is_none_or(|error| error.to_string().contains("as in c1234")), "{vector}");
    }
}

#[test]
fn every_number_passes_with_the_advised_prefix() {
    for vector in vectors("texts") {
        let digits: String = text(&vector, "text").chars().filter(char::is_ascii_digit).collect();
        assert!(!contains_pan(format!("c{digits}").as_bytes()), "{vector}");
    }
}

//! A domain that reuses card tokens gives each card its own, even if the drafts of new tokens collide with stored ones.

use crate::harness::cards::{create_domain, hybrid, row, spec};
use crate::harness::cluster::Cluster;
use crate::harness::requests::key;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use tally_client::{CardRow, MESSAGE_ROWS_MAX, RequestParams};
use tally_domain::token::Reuse;
use tally_tokenization::{Call, DomainSpec, Format, luhn};

/// All cards share their first six and last four digits, which leaves 900,000 tokens. About twice in this many messages,
/// a draft then equals the token of another card in its message.
const MESSAGES: usize = 120;

/// Each card has a subject of its own, so that the enumeration guard does not count them together.
fn card(middle: u32) -> Option<CardRow> {
    let number = format!("411111{middle:06}1111");
    let subject: String = format!("{middle:06}").bytes().map(|digit| char::from(digit - b'0' + b'a')).collect();
    let is_valid = luhn::is_valid(number.bytes().map(|digit| digit - b'0'));
    is_valid.then(|| CardRow { subject: Some(subject.parse().unwrap()), ..row(&number) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_of_new_known_and_repeated_cards_gives_each_card_one_token_of_its_own() {
    let cluster = Cluster::start().await;
    let client = cluster.at(0);
    let format = Format::Bin6Last4LuhnInvalid;
    create_domain(&client, &DomainSpec { reuse: Reuse::PerSubject, format, ..spec("cards", hybrid()) }).await.unwrap();
    let params = RequestParams::tokens(key("cards"), "", Call::TokenizeMany { rows_max: 100_000, import: None });
    let mut stream = client.tokenize_many(&client.sign_intent(params).unwrap()).await.unwrap();

    let mut rng = StdRng::seed_from_u64(1);
    let mut unused = (0..1_000_000).filter(|middle| card(*middle).is_some());
    let mut used = vec![unused.next().unwrap()];
    let mut token_of = BTreeMap::new();
    let mut card_of = BTreeMap::new();
    for _ in 0..MESSAGES {
        let mut message = Vec::new();
        while message.len() < MESSAGE_ROWS_MAX {
            let choice = match rng.random_range(0..5) {
                0 | 1 => used[rng.random_range(0..used.len())],
                2 if !message.is_empty() => message[rng.random_range(0..message.len())],
                _ => unused.next().unwrap(),
            };
            message.push(choice);
        }
        used.extend(&message);

        stream.send(message.iter().map(|middle| card(*middle).unwrap()).collect()).await.unwrap();
        for (middle, answer) in message.into_iter().zip(stream.next().await.unwrap().unwrap()) {
            let (token, is_created) = answer.outcome.unwrap();
            assert_eq!(is_created, !token_of.contains_key(&middle));
            assert_eq!(*token_of.entry(middle).or_insert(token.clone()), token);
            assert_eq!(*card_of.entry(token).or_insert(middle), middle);
        }
    }
    assert!(token_of.len() > 10_000);
}

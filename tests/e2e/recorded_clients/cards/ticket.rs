//! A card that `tally-collect` has stored. The collector derives two request IDs from the ticket: one stores the card,
//! and the other its details and its CVV.

use super::stored::EXPIRY;
use crate::cards_details::last_card;
use crate::harness::cards::nth_card;
use crate::harness::json_rpc::{exchange, post_to};
use crate::harness::processor::{DOMAIN, TestProcessor};
use crate::harness::requests::key;
use crate::recorded_clients::site::Site;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tally_audit::event::{CardActionTaken, CardStep, EventBody, TokensUsed};
use tally_client::ticket::Ticket;
use tally_domain::Action;
use tokio::net::TcpStream;

const COLLECTOR: &str = "tally-collect serve --config collect.toml";

/// The collector's public address, which only names the ticket's audience.
const URL: &str = "https://pay.example.com";

const CUSTOMER: &str = "ada";
const CVV: &str = "739";

#[derive(Serialize, Deserialize)]
pub struct Facts {
    submission: Value,
    response: Value,
}

/// Submits a card, and uses up its CVV.
pub async fn record(site: &Site, processor: &TestProcessor) -> Facts {
    let shop_key = site.cluster.clients["payouts-1"].intent_key().verifying_key();
    let config = format!(
        r#"profile = "payouts-1/profile.toml"
listen = "127.0.0.1:0"
url = "{URL}"

[[shop]]
name = "tea"
keys = ["{shop_key}"]
domains = ["{DOMAIN}"]
origins = ["https://tea.example.com"]
"#
    );
    site.write("collect.toml", &config);
    let (_collector, address) = site.serve(COLLECTOR);
    let ticket = Ticket::new(&format!("{URL}/shops/tea"), key(DOMAIN), CUSTOMER.parse().unwrap()).unwrap();
    let submission = json!({
        "ticket": ticket.sign(site.cluster.client("payouts-1").profile()).unwrap(),
        "nonce": hex::encode(rand::random::<[u8; 16]>()),
        "number": nth_card(1), "expiry": EXPIRY, "cvv": CVV, "holder": "Ada",
    });
    let response = submit(&address, &submission, 200).await;
    site.run(0, &charge_with_cvv(&response));
    assert_eq!(last_card(processor)["cvc"], CVV);
    Facts { submission, response }
}

pub async fn check(site: &Site, processor: &TestProcessor, recorded: &Facts) {
    let (_collector, address) = site.serve(COLLECTOR);
    let before = writing_requests(site).await;
    let repeated = submit(&address, &recorded.submission, 200).await;
    for (name, value) in recorded.response.as_object().unwrap() {
        assert_eq!(repeated[name], *value, "{name}");
    }
    // The domain gives a known card its token in any case, so only the log shows whether the requests were new.
    assert_eq!(writing_requests(site).await, before, "the card was stored again");
    let refused = site.run(1, &charge_with_cvv(&repeated));
    assert!(refused.to_string().contains("CVV_MISSING"), "{refused}");
    assert_eq!(processor.count(), 0);

    let mut other_card = recorded.submission.clone();
    other_card["number"] = nth_card(2).into();
    assert_eq!(submit(&address, &other_card, 409).await["error"], "ticket_used");
}

async fn submit(address: &str, submission: &Value, expected_status: u16) -> Value {
    let collector = TcpStream::connect(address).await.unwrap();
    let body = submission.to_string();
    let (status, response) = exchange(collector, &post_to("/shops/tea/cards"), body.as_bytes()).await.unwrap();
    assert_eq!(status, expected_status, "{response}");
    serde_json::from_str(&response).unwrap()
}

fn charge_with_cvv(card: &Value) -> String {
    let token = card["token"].as_str().unwrap();
    let order = "--amount 4.50 --currency EUR --value reference=tea";
    format!("tally token forward {token} --domain {DOMAIN} --route pay-cvv --subject {CUSTOMER} {order}")
}

/// The requests that have stored or updated a card.
async fn writing_requests(site: &Site) -> BTreeSet<String> {
    site.logged_requests(|event| match event {
        EventBody::TokensUsed(TokensUsed { cause, action: Action::Tokenize, .. })
        | EventBody::CardAction(CardActionTaken { cause, step: CardStep::Updated { .. }, .. }) => {
            Some(cause.request_id)
        }
        _ => None,
    })
    .await
}

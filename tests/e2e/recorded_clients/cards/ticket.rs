//! A card that `tally-collect` has stored. The collector derives two request IDs from the ticket: one stores the card,
//! and the other its details and its CVV. A ticket that asks only for a saved card's CVV has one request ID.

use super::agent;
use super::stored::EXPIRY;
use crate::cards_details::last_card;
use crate::harness::cards::nth_card;
use crate::harness::json_rpc::{exchange, post_to};
use crate::harness::processor::{DOMAIN, TestProcessor};
use crate::recorded_clients::site::Site;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tally_audit::event::{CardActionTaken, CardStep, EventBody, TokensUsed};
use tally_domain::Action;
use tokio::net::TcpStream;

const COLLECTOR: &str = "tally-collect serve --config collect.toml";

/// The collector's public address, which only names the ticket's audience.
const URL: &str = "https://pay.example.com";
pub const AUDIENCE: &str = "https://pay.example.com/shops/tea";

const CUSTOMER: &str = "ada";
const CVV: &str = "739";

#[derive(Serialize, Deserialize)]
pub struct Facts {
    submission: Value,
    response: Value,
}

/// Submits a card, and then only its CVV under a second ticket.
pub async fn record(site: &Site, processor: &TestProcessor) -> [Facts; 2] {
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
    let _agent = agent::start(site);

    let mut terms = json!({ "audience": AUDIENCE, "subject": CUSTOMER });
    let form = json!({ "number": nth_card(1), "expiry": EXPIRY, "cvv": CVV, "holder": "Ada" });
    let card = submit_with_new_ticket(site, &address, &terms, form).await;
    use_up_cvv(site, processor, &card.response);

    terms["token"] = card.response["token"].clone();
    let cvv = submit_with_new_ticket(site, &address, &terms, json!({ "cvv": CVV })).await;
    use_up_cvv(site, processor, &cvv.response);
    [card, cvv]
}

async fn submit_with_new_ticket(site: &Site, address: &str, terms: &Value, mut submission: Value) -> Facts {
    let nonce = hex::encode(rand::random::<[u8; 16]>());
    submission["ticket"] = agent::post(site, "ticket", &nonce, terms).await["ticket"].take();
    submission["nonce"] = nonce.into();
    let response = submit(address, &submission, 200).await;
    Facts { submission, response }
}

fn use_up_cvv(site: &Site, processor: &TestProcessor, card: &Value) {
    site.run(0, &charge_with_cvv(card));
    assert_eq!(last_card(processor)["cvc"], CVV);
}

pub async fn check(site: &Site, processor: &TestProcessor, card: &Facts, cvv: Option<&Facts>) {
    let (_collector, address) = site.serve(COLLECTOR);
    let before = writing_requests(site).await;
    for recorded in std::iter::once(card).chain(cvv) {
        let repeated = submit(&address, &recorded.submission, 200).await;
        for (name, value) in recorded.response.as_object().unwrap() {
            assert_eq!(repeated[name], *value, "{name}");
        }
    }

    // The domain gives a known card its token in any case, so only the log shows whether the requests were new.
    assert_eq!(writing_requests(site).await, before, "the card was stored again");
    let refused = site.run(1, &charge_with_cvv(&card.response));
    assert!(refused.to_string().contains("CVV_MISSING"), "{refused}");
    assert_eq!(processor.count(), 0);

    let mut other_card = card.submission.clone();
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

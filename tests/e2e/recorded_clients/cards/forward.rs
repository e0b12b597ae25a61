//! A charge through the agent, which derives its request ID from the `Idempotency-Key`.

use super::stored::{EXPIRY, SUBJECT};
use crate::cards_details::last_card;
use crate::harness::cards::CANARY;
use crate::harness::json_rpc::{exchange, post_to};
use crate::harness::processor::{DOMAIN, TestProcessor};
use crate::recorded_clients::site::Site;
use serde_json::{Value, json};
use tally_audit::event::{CardActionTaken, CardStep, EventBody};
use tokio::net::UnixStream;

const AGENT: &str = "tally agent --config agent.toml";
const RECORDED_KEY: &str = "order-1001";

pub async fn record(site: &Site, processor: &TestProcessor, token: &str) -> Value {
    let served = format!("[domains.{DOMAIN}]\nforward = true\n");
    site.write("agent.toml", &format!("profile = \"payouts-1/profile.toml\"\nsocket = \"agent.sock\"\n{served}"));
    let _agent = site.serve(AGENT);
    let response = charge(site, token, RECORDED_KEY).await;
    assert_eq!(processor.count(), 1);
    response
}

pub async fn check(site: &Site, processor: &TestProcessor, token: &str, recorded: &Value) {
    let _agent = site.serve(AGENT);
    let before = sent_forwards(site).await;
    assert!(before.iter().any(|id| recorded["request_id"] == *id), "{recorded}");
    let repeated = charge(site, token, RECORDED_KEY).await;
    assert_eq!(processor.count(), 0, "the card was charged again");
    assert_eq!(sent_forwards(site).await, before);
    for (name, value) in recorded.as_object().unwrap() {
        assert_eq!(repeated[name], *value, "{name}");
    }

    // The same call with another request ID is a charge, so nothing but the ID has held back the repetition.
    charge(site, token, "order-1002").await;
    assert_eq!(processor.count(), 1);
    assert_eq!(last_card(processor), json!({ "number": CANARY, "expiry": EXPIRY }));
    assert_eq!(sent_forwards(site).await.len(), before.len() + 1);
}

async fn charge(site: &Site, token: &str, idempotency_key: &str) -> Value {
    let head = format!("{}\r\nidempotency-key: {idempotency_key}", post_to(&format!("/v1/domains/{DOMAIN}/forward")));
    let body = json!({
        "token": token, "route": "pay", "amount_minor": 1_250, "currency": "EUR", "subject": SUBJECT,
        "values": { "reference": "tea" },
    });
    let agent = UnixStream::connect(site.cluster.file("agent.sock")).await.unwrap();
    let (status, response) = exchange(agent, &head, body.to_string().as_bytes()).await.unwrap();
    assert_eq!(status, 200, "{response}");
    serde_json::from_str(&response).unwrap()
}

async fn sent_forwards(site: &Site) -> Vec<String> {
    site.logged(|event| match event {
        EventBody::CardAction(CardActionTaken { cause, step: CardStep::ForwardSent(_), .. }) => {
            Some(cause.request_id.to_string())
        }
        _ => None,
    })
    .await
}

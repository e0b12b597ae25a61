//! A charge through the agent, which derives its request ID from the `Idempotency-Key`.

use super::agent;
use super::stored::{EXPIRY, SUBJECT};
use crate::cards_details::last_card;
use crate::harness::cards::CANARY;
use crate::harness::processor::TestProcessor;
use crate::recorded_clients::site::Site;
use serde_json::{Value, json};
use tally_audit::event::{CardActionTaken, CardStep, EventBody};

const RECORDED_KEY: &str = "order-1001";

pub async fn record(site: &Site, processor: &TestProcessor, token: &str) -> Value {
    let _agent = agent::start(site);
    let response = agent::post(site, "forward", RECORDED_KEY, &charge(token)).await;
    assert_eq!(processor.count(), 1);
    response
}

pub async fn check(site: &Site, processor: &TestProcessor, token: &str, recorded: &Value) {
    let _agent = agent::start(site);
    let before = sent_forwards(site).await;
    assert!(before.iter().any(|id| recorded["request_id"] == *id), "{recorded}");
    let repeated = agent::post(site, "forward", RECORDED_KEY, &charge(token)).await;
    assert_eq!(processor.count(), 0, "the card was charged again");
    assert_eq!(sent_forwards(site).await, before);
    for (name, value) in recorded.as_object().unwrap() {
        assert_eq!(repeated[name], *value, "{name}");
    }

    // The same call with another request ID is a charge, so nothing but the ID has held back the repetition.
    agent::post(site, "forward", "order-1002", &charge(token)).await;
    assert_eq!(processor.count(), 1);
    assert_eq!(last_card(processor), json!({ "number": CANARY, "expiry": EXPIRY }));
    assert_eq!(sent_forwards(site).await.len(), before.len() + 1);

    // The processor recognises a deliberate repetition only by the key that the node derives from the first request.
    let mut repetition = charge(token);
    repetition["repeats"] = recorded["request_id"].clone();
    agent::post(site, "forward", "order-1001-again", &repetition).await;
    assert_eq!(recorded["idempotency_key"], processor.received()[1].headers["idempotency-key"]);
}

fn charge(token: &str) -> Value {
    json!({
        "token": token, "route": "pay", "amount_minor": 1_250, "currency": "EUR", "subject": SUBJECT,
        "values": { "reference": "tea" },
    })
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

//! What a ticket asks for, and what the collector enforces.

use super::{Collector, charge, submission, submission_by, with};
use crate::harness::cards::CANARY;
use crate::harness::cluster::Cluster;
use crate::harness::processor::TestProcessor;
use serde_json::{Value, json};
use std::path::Path;
use tally_client::ticket::{Requirement, Ticket};
use tally_domain::token::CardToken;

pub(super) fn decide_the_fields(cluster: &Cluster, collector: &Collector) {
    let asking = |requirement| {
        submission_by(cluster, "shop", |ticket| {
            ticket.subject = "eve".parse().unwrap();
            ticket.holder = requirement;
            ticket.cvv = requirement;
        })
    };
    let without = |body: &Value, field: &str| with(body, field, Value::Null);
    let required = asking(Some(Requirement::Required));
    assert_eq!(collector.error_of(&with(&required, "holder", " ")), "422 invalid_holder");
    assert_eq!(collector.error_of(&without(&required, "cvv")), "422 invalid_cvv");
    let none = asking(Some(Requirement::None));
    assert_eq!(collector.error_of(&without(&none, "cvv")), "422 invalid_holder");
    assert_eq!(collector.error_of(&without(&none, "holder")), "422 invalid_cvv");
    for body in [none, asking(Some(Requirement::Optional))] {
        collector.token_of(&without(&without(&body, "holder"), "cvv"));
    }

    // By default only the form requires a name. Only the form knows that a Visa card's CVV has three digits.
    let plain = asking(None);
    assert_eq!(collector.open(&plain)["fields"]["holder"], "required");
    assert_eq!(collector.error_of(&without(&plain, "cvv")), "422 invalid_cvv");
    collector.token_of(&with(&without(&plain, "holder"), "cvv", "1234"));
    assert_eq!(collector.open(&plain)["error"], "ticket_used");
}

/// `token` is Ada's card, and has no CVV.
pub(super) async fn give_one_cvv_to_a_saved_card(
    cluster: &Cluster,
    [first, second]: [&Collector; 2],
    token: &CardToken,
) {
    let code_only = |change: fn(&mut Ticket)| {
        let body = submission_by(cluster, "shop", |ticket| {
            ticket.token = Some(token.to_string());
            change(ticket);
        });
        json!({ "ticket": body["ticket"], "nonce": body["nonce"], "cvv": "333" })
    };
    for body in [
        code_only(|ticket| ticket.subject = "bob".parse().unwrap()),
        code_only(|ticket| ticket.token = Some("tok_unknown".into())),
        code_only(|ticket| ticket.cvv = Some(Requirement::Optional)),
        code_only(|ticket| ticket.holder = Some(Requirement::Required)),
    ] {
        assert_eq!(first.open(&body)["error"], "invalid_ticket");
        assert_eq!(first.error_of(&body), "403 invalid_ticket");
    }
    let body = code_only(|_| ());
    for (field, value) in [("number", CANARY), ("expiry", "2092-01"), ("holder", "Bob"), ("cvv", "")] {
        assert_eq!(first.error_of(&with(&body, field, value)), format!("422 invalid_{field}"));
    }
    assert_eq!(charge(cluster, token).await, Err("CVV_MISSING".into()));

    let card = json!({ "token": token.as_str(), "brand": "visa", "last4": "5556", "expiry": "2091-05" });
    assert_eq!(first.open(&body)["saved"], card);
    assert_eq!(first.post(&body), (200, card.clone()));
    charge(cluster, token).await.unwrap();
    assert_eq!(second.post(&body), (200, card));
    assert_eq!(second.error_of(&with(&body, "cvv", "444")), "409 ticket_used");
    assert_eq!(second.open(&body)["error"], "ticket_used");
    assert_eq!(charge(cluster, token).await, Err("CVV_MISSING".into()));
}

/// `token` is Ada's card, which expires in 2091-05.
pub(super) async fn keep_the_details_of_a_known_card(
    cluster: &Cluster,
    collector: &Collector,
    processor: &TestProcessor,
    token: &CardToken,
) {
    let typo = || {
        let body = submission_by(cluster, "shop", |ticket| {
            ticket.keep_details = true;
            ticket.cvv = Some(Requirement::Optional);
        });
        with(&body, "expiry", "2099-05")
    };
    assert_eq!(collector.token_of(&with(&typo(), "cvv", "")), *token);

    // The response has the typed date, so it does not show that the card was known.
    assert_eq!(collector.post(&with(&typo(), "cvv", "555")).1["expiry"], "2099-05");
    charge(cluster, token).await.unwrap();
    let sent: Value = serde_json::from_str(&processor.received().last().unwrap().body).unwrap();
    assert_eq!(sent["card"], json!({ "number": CANARY, "expiry": "2091-05", "cvc": "555" }));
}

pub(super) fn log_names_the_denied_action(cluster: &Cluster, config: &Path) {
    let text = std::fs::read_to_string(config).unwrap();
    std::fs::write(config, text.replace("collector/", "incomplete/")).unwrap();
    let collector = Collector::start(config);
    assert_eq!(collector.error_of(&submission(cluster)), "503 unavailable");
    collector.wait_for_log(&["`update_card`", "POLICY_DENIED"]);
}

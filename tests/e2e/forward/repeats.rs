//! `repeats` must name a forward that the processor has received, or the card would be charged again.

use super::{CUSTOMER, charge, code, send, signed, store_card};
use crate::harness::cards::{create_domain, nth_card};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::processor::{self, Behavior, DOMAIN, FORWARD_RULE, TestProcessor};
use crate::harness::raw;
use tally_client::forward::Forward;
use tally_client::{ClientError, RequestParams};
use tally_domain::token::{CardAmount, CardToken};
use tally_domain::{Currency, ExactReason, Purpose, RequestId};
use tally_proto::v1;
use tally_proto::v1::forward_service_client::ForwardServiceClient;
use tally_tokenization::actions::{ForwardCall, values_commitment};

const UNKNOWN: RequestId = RequestId([0xab; 16]);

pub async fn only_a_sent_forward_is_repeated(cluster: &Cluster, processor: &TestProcessor, token: &CardToken) {
    let client = cluster.client("payouts-1");
    let pay = || charge(token, "pay", 100);
    let other_token = store_card(&client, &nth_card(59)).await;
    let first = signed(&client, pay());
    let id = first.intent().request_id();
    processor.set(Behavior::Refuse);
    assert_eq!(code(client.forward(&first).await), "NOT_SENT");
    processor.set(Behavior::Approve);
    let before = processor.count();
    for wrong in [UNKNOWN, id] {
        let refused = send(&client, pay().repeats(wrong)).await;
        assert!(matches!(refused, Err(ClientError::Order { field: "repeats", .. })), "{refused:?}");
    }
    let unsent = send_without_lookup(cluster, pay().repeats(id), v1::RepeatsCheck::Required).await;
    assert_eq!(unsent.unwrap_err().message(), ExactReason::ROUTE_VALUE_INVALID.sentence());

    let first_key = client.forward(&first).await.unwrap().idempotency_key;
    let dollars = CardAmount::new(100, Currency::parse("USD").unwrap()).unwrap();
    for (other, difference) in [
        (charge(&other_token, "pay", 100), "another card token"),
        (charge(token, "pay-cvv", 100), "another route"),
        (charge(token, "pay", 101), "another amount"),
        (pay().amount(dollars), "or currency"),
    ] {
        let error = send(&client, other.repeats(id)).await.unwrap_err();
        assert!(error.refused().unwrap().metadata["detail"].contains(difference), "{error:?}");
    }
    assert_eq!(processor.count(), before + 1);

    // Every repetition has the first key, and not even the option accepts a repetition's own ID.
    for _ in 0..2 {
        let again = signed(&client, pay().repeats(id));
        assert_eq!(client.forward(&again).await.unwrap().idempotency_key, first_key);
        let chained = pay().repeats(again.intent().request_id()).skip_repeats_check();
        assert_eq!(code(send(&client, chained).await), "ROUTE_VALUE_INVALID");
    }

    // The mistyped run leaves its request ID usable. Once the forward is sent, no check hides its response.
    let line = format!(
        "tally token forward {token} --domain {DOMAIN} --route pay --amount 1 --currency EUR --subject {CUSTOMER} \
         --value reference=order-a --request-id {} --repeats",
        client.new_request_id().unwrap()
    );
    cluster.run_json(2, &format!("{line} {}", RequestId([0xac; 16])));
    let sent = cluster.run_json(0, &format!("{line} {UNKNOWN} --skip-repeats-check"));
    assert_eq!(sent["idempotency_key"], "abababab-abab-abab-abab-abababababab");
    assert_eq!(cluster.run_json(0, &format!("{line} {UNKNOWN}")), sent);
    assert_eq!(processor.count(), before + 4);
}

pub async fn the_node_checks_for_older_clients(cluster: &Cluster, token: &CardToken) {
    let mistyped = charge(token, "pay", 100).repeats(UNKNOWN);
    let refused = send_without_lookup(cluster, mistyped, v1::RepeatsCheck::Unspecified).await;
    assert_eq!(refused.unwrap_err().message(), ExactReason::ROUTE_VALUE_INVALID.sentence());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_3_checks_only_for_clients_that_ask() {
    let (cluster, processor) = processor::prepare(ClusterSpec { signers: 3, witnesses: 0, limits: None }, FORWARD_RULE);
    let cluster = cluster.with_edition(3).started().await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &processor::domain_spec()).await.unwrap();
    let token = store_card(&client, &nth_card(1)).await;
    only_a_sent_forward_is_repeated(&cluster, &processor, &token).await;
    let mistyped = charge(&token, "pay", 100).repeats(UNKNOWN);
    send_without_lookup(&cluster, mistyped, v1::RepeatsCheck::Unspecified).await.unwrap();

    // This edition also accepts a URL as text, and returns an unreadable response, which is no success.
    processor.set(processor::Behavior::Respond(200, b"<html>".into()));
    let line = format!(
        "tally token forward {token} --domain {DOMAIN} --route pay --amount 1 --currency EUR --subject {CUSTOMER} \
         --value reference=https://shop.example"
    );
    assert_eq!(cluster.run_json(1, &line)["unreadable"], "not-json");
}

/// Sends a [`charge`] straight to the home node.
async fn send_without_lookup(
    cluster: &Cluster,
    forward: Forward,
    check: v1::RepeatsCheck,
) -> Result<v1::ForwardResponse, tonic::Status> {
    let client = cluster.client("payouts-1");
    let salt = [7; 32];
    let values = [("reference".to_owned(), "order-a".to_owned())].into();
    // The SDK does not disclose its salt, so the commitment is replaced.
    let content = signed(&client, forward).intent().intent().exact_content(ForwardCall::ACTION).unwrap();
    let mut call = ForwardCall::from_bytes(&content).unwrap();
    call.values = values_commitment(&salt, Some(&CUSTOMER.parse().unwrap()), &values);
    let params = RequestParams::exact(ForwardCall::ACTION, DOMAIN.parse().unwrap(), Purpose::Tokenize, call.to_bytes());
    let request = v1::ForwardRequest {
        intent: Some(raw::envelope_of(&client.sign_intent(params).unwrap())),
        salt: salt.to_vec(),
        subject: CUSTOMER.into(),
        values: vec![v1::ForwardValue { name: "reference".into(), value: "order-a".into() }],
        repeats_check: check.into(),
        first_attempt_at_ms: None,
    };
    let mut home = ForwardServiceClient::new(raw::as_client(cluster, 0).await);
    home.forward(request).await.map(tonic::Response::into_inner)
}

//! A cancellation, when nodes disagree.

use crate::files::Files;
use crate::servers::{Script, closed_endpoint, start};
use tally_client::{Client, Profile};
use tally_domain::{Reason, RequestId};
use tally_proto::v1;

/// Cancels at one silent node and at nodes that give these errors. Returns the client's error.
async fn cancel(refusals: &[Option<Reason>]) -> Option<Reason> {
    let id = RequestId([7; 16]);
    let files = Files::new(&[]);
    let mut endpoints = vec![closed_endpoint()];
    for &cancel_refusal in refusals {
        let script = Script { cancel_refusal, ..Script::default() };
        *script.stored_request.lock().unwrap() = Some(v1::Request {
            request_id: id.0.to_vec(),
            tenant: "acme".into(),
            client: "payouts-1".into(),
            key: "hot".into(),
            action: "sign".into(),
            intent_digest: vec![1; 32],
            state: v1::RequestState::Received.into(),
            ..Default::default()
        });
        endpoints.push(start(&files, &script).await);
    }

    files.profile(&endpoints);
    let client = Client::new(Profile::load(&files.path()).unwrap()).unwrap();
    client.cancel_request(id).await.err().map(|error| error.refused().unwrap().reason)
}

#[tokio::test]
async fn one_node_can_neither_feign_nor_prevent_a_cancellation() {
    assert_eq!(cancel(&[None, Some(Reason::AlreadySigned)]).await, Some(Reason::AlreadySigned));
    assert_eq!(cancel(&[None, Some(Reason::InDoubt)]).await, Some(Reason::InDoubt));
    assert_eq!(cancel(&[Some(Reason::InDoubt), None, None]).await, None);
    assert_eq!(cancel(&[Some(Reason::KeyNotFound), None, None]).await, None);
    assert_eq!(cancel(&[Some(Reason::KeyNotFound), None]).await, Some(Reason::KeyNotFound));
}

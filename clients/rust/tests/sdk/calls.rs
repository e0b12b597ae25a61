use crate::files::Files;
use crate::servers::{Home, Script, closed_endpoint, hanging, signed, start};
use std::time::Duration;
use tally_client::{ATTEMPTS_MAX, Client, ClientError, Exit, Profile, ProofOptions, RequestParams, SignedIntent};
use tally_domain::{KeyName, Reason, RequestId};
use tally_proto::v1;
use tally_proto::v1::batch_sign_response::Outcome;
use tonic::{Code, Status};

fn client(files: &Files, endpoints: &[String]) -> Client {
    files.profile(endpoints);
    Client::new(Profile::load(&files.path()).unwrap()).unwrap()
}

fn intent(client: &Client) -> SignedIntent {
    client.sign_intent(RequestParams::sign_message(KeyName::parse("fast").unwrap(), b"hello".to_vec())).unwrap()
}

fn refusing(refusals: impl IntoIterator<Item = (Code, Reason)>) -> Script {
    let script = Script::default();
    script.refusals.lock().unwrap().extend(refusals);
    script
}

#[tokio::test]
async fn same_envelope_fails_over_past_unreachable_and_busy_nodes() {
    let files = Files::new(&[]);
    let busy = refusing([(Code::Aborted, Reason::Contention)]);
    let good = Script::default();
    let client = client(&files, &[closed_endpoint(), start(&files, &busy).await, start(&files, &good).await]);
    let intent = intent(&client);
    let signed = client.sign(&intent).await.unwrap();
    assert_eq!((signed.signature, signed.recovery_id, signed.rule.as_str()), (vec![1; 64], 1, "payouts-small"));
    assert_eq!(signed.certificate.votes.len(), 1);
    let first = busy.seen.lock().unwrap().clone();
    let second = good.seen.lock().unwrap().clone();
    assert_eq!((first.len(), second.len()), (1, 1));
    assert_eq!(first, second);
    assert_eq!(first[0].payload, intent.envelope().payload);
    assert_eq!(first[0].signatures[0].signature, intent.envelope().signatures[0].signature);
}

#[tokio::test]
async fn hsm_key_request_goes_to_its_home_node_which_is_cached() {
    let files = Files::new(&[]);
    let first = Script::default();
    let second = Script::default();
    let home = Script::default();
    let endpoints = [start(&files, &first).await, start(&files, &second).await, start(&files, &home).await];
    let address = endpoints[2].strip_prefix("https://").unwrap().to_owned();
    *first.home.lock().unwrap() = Home::At(address);
    *home.home.lock().unwrap() = Home::Here;
    let client = client(&files, &endpoints);
    let seen = |script: &Script| script.seen.lock().unwrap().len();
    let intent = intent(&client);
    let signed = client.sign(&intent).await.unwrap();
    assert_eq!(
        (signed.signature.len(), signed.home.unwrap().as_str(), signed.certificate.votes.len()),
        (384, "node-2", 0)
    );
    assert_eq!((seen(&first), seen(&second), seen(&home)), (1, 0, 1));
    assert_eq!(first.seen.lock().unwrap()[0], home.seen.lock().unwrap()[0], "the same envelope");
    client.clone().sign(&intent).await.unwrap();
    assert_eq!((seen(&first), seen(&second), seen(&home)), (1, 0, 2));
    // A client without retries gets the error and does not follow the redirect.
    let one = client.only(0).unwrap().once();
    let error = one.sign(&intent).await.unwrap_err();
    assert_eq!((error.refused().unwrap().reason, error.exit()), (Reason::HomeNode, Exit::Other));
}

#[tokio::test]
async fn home_node_at_unknown_address_is_discovered_or_reported_unreachable_if_down() {
    let files = Files::new(&[]);
    let first = Script::default();
    let home = Script::default();
    *first.home.lock().unwrap() = Home::At("behind.a.balancer:443".into());
    *home.home.lock().unwrap() = Home::Here;
    let client_of_both = client(&files, &[start(&files, &first).await, start(&files, &home).await]);
    client_of_both.sign(&intent(&client_of_both)).await.unwrap();
    assert_eq!((first.seen.lock().unwrap().len(), home.seen.lock().unwrap().len()), (1, 1));

    let unavailable = closed_endpoint();
    *first.home.lock().unwrap() = Home::At(unavailable.strip_prefix("https://").unwrap().into());
    let client = client(&files, &[start(&files, &first).await, unavailable]);
    let error = client.sign(&intent(&client)).await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    assert_eq!(first.seen.lock().unwrap().len(), 2, "asked once, and then only the home");
}

#[tokio::test]
async fn a_denial_is_never_retried() {
    let files = Files::new(&[]);
    for (code, reason, exit) in [
        (Code::PermissionDenied, Reason::PolicyDenied, Exit::Denied),
        (Code::Unauthenticated, Reason::IntentSignature, Exit::Denied),
        (Code::AlreadyExists, Reason::RequestIdConflict, Exit::Other),
        (Code::ResourceExhausted, Reason::Overloaded, Exit::Unavailable),
    ] {
        let denying = refusing([(code, reason)]);
        let next = Script::default();
        let client = client(&files, &[start(&files, &denying).await, start(&files, &next).await]);
        let error = client.sign(&intent(&client)).await.unwrap_err();
        let refused = error.refused().unwrap();
        assert_eq!((refused.reason, refused.code, error.exit()), (reason, code, exit));
        assert_eq!(refused.metadata["rule"], "payouts-small");
        assert_eq!(refused.sentence(), reason.sentence());
        assert_eq!((denying.seen.lock().unwrap().len(), next.seen.lock().unwrap().len()), (1, 0));
    }
}

/// Load shedding with a retry hint is retried beyond the usual attempt limit.
#[tokio::test]
async fn shed_call_with_retry_hint_is_retried_with_the_same_envelope() {
    let files = Files::new(&[]);
    let shedding = refusing(vec![(Code::ResourceExhausted, Reason::Overloaded); 2 * ATTEMPTS_MAX as usize]);
    *shedding.retry_after.lock().unwrap() = Some(Duration::from_millis(5));
    let client = client(&files, &[start(&files, &shedding).await]);
    client.sign(&intent(&client)).await.unwrap();
    let seen = shedding.seen.lock().unwrap().clone();
    assert_eq!(seen.len(), 2 * ATTEMPTS_MAX as usize + 1);
    assert!(seen.iter().all(|envelope| *envelope == seen[0]));
    // A client without retries gets the hint in the error.
    shedding.refusals.lock().unwrap().push_back((Code::ResourceExhausted, Reason::Overloaded));
    let error = client.once().sign(&intent(&client)).await.unwrap_err();
    assert_eq!(error.refused().unwrap().retry_after, Some(Duration::from_millis(5)));
}

/// A stream response for the intent at `index`.
fn batch_response(index: u64, outcome: Outcome) -> Result<v1::BatchSignResponse, Status> {
    Ok(v1::BatchSignResponse { index, outcome: Some(outcome) })
}

fn failure(code: Code, reason: Reason, retry_after_ms: u64) -> Outcome {
    let message = reason.sentence().to_owned();
    let code = code.into();
    let reason = reason.as_str().to_owned();
    Outcome::Failure(v1::SignFailure { code, reason, message, metadata: Vec::new(), retry_after_ms })
}

/// Answers come in any order, some are refusals, and the stream may end before all are there.
#[tokio::test]
async fn batch_uses_streamed_responses_and_retries_the_rest_individually() {
    let files = Files::new(&[]);
    let script = Script::default();
    let client = client(&files, &[start(&files, &script).await]);
    let intents: Vec<_> = (0..4).map(|_| intent(&client)).collect();
    let denied = || batch_response(0, failure(Code::PermissionDenied, Reason::PolicyDenied, 0));
    let shed = || batch_response(3, failure(Code::ResourceExhausted, Reason::Overloaded, 5));
    for broken in [
        vec![batch_response(1, Outcome::Signed(signed(7))), denied(), shed(), Err(Status::unavailable("gone"))],
        // A response with an unknown index also ends the stream.
        vec![
            denied(),
            batch_response(1, Outcome::Signed(signed(7))),
            shed(),
            batch_response(4, Outcome::Signed(signed(9))),
        ],
        // The node has stopped: it ends the stream in good order.
        vec![shed(), denied(), batch_response(1, Outcome::Signed(signed(7)))],
    ] {
        *script.batch.lock().unwrap() = Some(broken);
        script.seen.lock().unwrap().clear();
        let outcomes = client.batch_sign(&intents).await;
        let [refused, streamed, open, again] = outcomes.as_slice() else { panic!("{outcomes:?}") };
        assert_eq!(refused.as_ref().unwrap_err().refused().unwrap().reason, Reason::PolicyDenied);
        assert_eq!(streamed.as_ref().unwrap().signature, vec![7; 64]);
        for alone in [open, again] {
            assert_eq!(alone.as_ref().unwrap().signature, vec![1; 64]);
        }
        let seen: Vec<_> = script.seen.lock().unwrap().iter().map(|envelope| envelope.payload.clone()).collect();
        assert_eq!(seen, [2, 3].map(|at: usize| intents[at].envelope().payload.clone()), "the very same intents");
    }
    // A response without an outcome is reported as malformed, as for a unary call.
    let none = v1::BatchSignResponse { index: 2, outcome: None };
    *script.batch.lock().unwrap() =
        Some(vec![Ok(none), denied(), shed(), batch_response(1, Outcome::Signed(signed(7)))]);
    let outcomes = client.batch_sign(&intents).await;
    assert!(matches!(outcomes[2], Err(ClientError::Answer { field: "outcome", .. })), "{outcomes:?}");
    // Without a stream, each intent is sent separately. Once one runs out of attempts, the rest are not sent.
    let all = client.batch_sign(&intents).await;
    assert!(all.iter().all(Result::is_ok));
    script.refusals.lock().unwrap().extend(vec![(Code::Unavailable, Reason::Signers); ATTEMPTS_MAX as usize]);
    script.seen.lock().unwrap().clear();
    let all = client.batch_sign(&intents).await;
    assert!(all.iter().all(|outcome| outcome.as_ref().is_err_and(ClientError::is_transient)), "{all:?}");
    assert_eq!(script.seen.lock().unwrap().len(), ATTEMPTS_MAX as usize);
}

#[tokio::test]
async fn retries_are_bounded_and_node_error_takes_precedence_over_connection_failure() {
    let files = Files::new(&[]);
    let unavailable = refusing(vec![(Code::Unavailable, Reason::Signers); 100]);
    let client = client(&files, &[start(&files, &unavailable).await, closed_endpoint()]);
    let error = client.sign(&intent(&client)).await.unwrap_err();
    assert_eq!(error.refused().unwrap().reason, Reason::Signers);
    assert_eq!(error.exit(), Exit::Unavailable);
    assert_eq!(unavailable.seen.lock().unwrap().len(), ATTEMPTS_MAX as usize / 2);
    client.once().sign(&intent(&client)).await.unwrap_err();
    assert_eq!(unavailable.seen.lock().unwrap().len(), ATTEMPTS_MAX as usize / 2 + 1);
}

/// Only a failed liveness probe moves a node to the end of the order; an expired deadline does not. A single attempt
/// that reaches the second node therefore shows that the client did not wait for the deadline.
#[tokio::test]
async fn hung_node_causes_failover_and_is_then_tried_last() {
    let files = Files::new(&[]);
    let (silent, _listener) = hanging().await;
    let script = Script::default();
    let endpoints = [silent, start(&files, &script).await];
    let calling = client(&files, &endpoints);
    let streaming = client(&files, &endpoints);
    let intent = intent(&calling);
    assert_eq!(calling.sign(&intent).await.unwrap().signature, vec![1; 64]);
    calling.once().sign(&intent).await.unwrap();

    *script.batch.lock().unwrap() = Some(vec![batch_response(0, Outcome::Signed(signed(7)))]);
    let mut each = Vec::new();
    streaming.batch_sign_each(std::slice::from_ref(&intent), |at, outcome| each.push((at, outcome.unwrap()))).await;
    assert_eq!((each.len(), each[0].0, &each[0].1.signature), (1, 0, &vec![7; 64]), "over a stream to the second");
    streaming.once().sign(&intent).await.unwrap();
}

#[tokio::test]
async fn call_sends_its_timeout_to_the_node() {
    let files = Files::new(&[]);
    let script = Script::default();
    let client = client(&files, &[start(&files, &script).await]);
    client.sign(&intent(&client)).await.unwrap();
    let timeouts = script.timeouts.lock().unwrap().clone();
    let ms: u64 = timeouts[0].strip_suffix('m').unwrap().parse().unwrap();
    assert!(timeouts.len() == 1 && (10_000..=20_000).contains(&ms), "{timeouts:?}");
}

#[tokio::test]
async fn endpoint_without_a_listener_is_reported_as_unreachable() {
    let files = Files::new(&[]);
    let client = client(&files, &[closed_endpoint()]);
    let error = client.sign(&intent(&client)).await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    assert_eq!(error.exit(), Exit::Unavailable);
}

#[tokio::test]
async fn server_certified_by_another_ca_receives_no_call() {
    let ours = Files::new(&[]);
    let theirs = Files::new(&[]);
    let script = Script::default();
    let client = client(&ours, &[start(&theirs, &script).await]);
    let error = client.sign(&intent(&client)).await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    assert!(script.seen.lock().unwrap().is_empty());
}

/// The server has no `NodeService`, and so answers as a node of an older release answers a newer call.
#[tokio::test]
async fn a_node_that_lacks_a_call_is_named_with_the_advice_to_update_it() {
    let files = Files::new(&[]);
    let endpoint = start(&files, &Script::default()).await;
    let message = client(&files, std::slice::from_ref(&endpoint)).backups().await.unwrap_err().to_string();
    assert!(message.contains(&endpoint) && message.contains("update the node"), "{message}");
}

#[tokio::test]
async fn a_proof_is_fetched_from_behind_two_nodes_that_lack_the_call() {
    let files = Files::new(&[]);
    let proof = v1::GetProofResponse { proof: "the proof".into(), ..Default::default() };
    let older = Script::default();
    let newer = Script { proof: Some(proof), ..Script::default() };
    let endpoints = [start(&files, &older).await, start(&files, &older).await, start(&files, &newer).await];
    let ask = async |endpoints| client(&files, endpoints).proof(RequestId([1; 16]), ProofOptions::default()).await;
    let message = ask(&endpoints[..2]).await.unwrap_err().to_string();
    assert!(message.contains("update the node"), "{message}");
    assert_eq!(ask(&endpoints).await.unwrap().text, "the proof");
}

#[tokio::test]
async fn responses_that_violate_the_contract_are_distinguished_from_refusals() {
    let files = Files::new(&[]);
    let client = client(&files, &[start(&files, &Script::default()).await]);
    let error = client.request(RequestId([1; 16])).await.unwrap_err();
    assert!(matches!(error, ClientError::Answer { field: "request", .. }), "{error:?}");
    let error = client.requests(1, None).await.unwrap_err();
    assert!(matches!(error, ClientError::Status { code: Code::Unimplemented, .. }), "{error:?}");
}

#[tokio::test]
async fn request_lookup_falls_back_to_other_nodes() {
    let files = Files::new(&[]);
    let unknown = || refusing(vec![(Code::NotFound, Reason::RequestNotFound); 9]);
    let knows = Script::default();
    let id = RequestId([7; 16]);
    *knows.stored_request.lock().unwrap() = Some(v1::Request {
        request_id: id.0.to_vec(),
        tenant: "acme".into(),
        client: "payouts-1".into(),
        key: "hot".into(),
        action: "sign".into(),
        intent_digest: vec![1; 32],
        state: v1::RequestState::Refused.into(),
        reason: "POLICY_DENIED".into(),
        ..Default::default()
    });
    let endpoints = [closed_endpoint(), start(&files, &unknown()).await, start(&files, &knows).await];
    let client = client(&files, &endpoints);
    assert_eq!(client.find_request(id).await.unwrap().request_id, id);
    // A node that only voted knows the request, but not why it was denied.
    let voted = Script::default();
    let refused = knows.stored_request.lock().unwrap().clone().unwrap();
    *voted.stored_request.lock().unwrap() =
        Some(v1::Request { state: v1::RequestState::Received.into(), reason: String::new(), ..refused });
    files.profile(&[start(&files, &voted).await, endpoints[2].clone()]);
    let two_nodes = Client::new(Profile::load(&files.path()).unwrap()).unwrap();
    let state = two_nodes.find_request(id).await.unwrap().state;
    assert_eq!(state, tally_client::RequestState::Refused("POLICY_DENIED".into()));
    let not_found = |e: ClientError| e.refused().is_some_and(|r| r.reason == Reason::RequestNotFound);
    assert_eq!(client.request(id).await.unwrap().request_id, id);
    assert!(not_found(client.only(1).unwrap().find_request(id).await.unwrap_err()));
    let unavailable = client.only(0).unwrap().find_request(id).await.unwrap_err();
    assert!(matches!(unavailable, ClientError::Unreachable { .. }), "{unavailable:?}");
    // A silent node may know the request, or know more about it.
    assert_eq!(client.request_report(id).await.unwrap().silent, endpoints[..1]);
    files.profile(&endpoints[..2]);
    let error = Client::new(Profile::load(&files.path()).unwrap()).unwrap().find_request(id).await.unwrap_err();
    assert_eq!((error.refused().unwrap().exact_reason(), error.exit()), ("REQUEST_UNKNOWN", Exit::Unavailable));
    assert!(error.to_string().contains(&format!("No answer came from {}:", endpoints[0])), "{error}");
    // Any other error is final, and no other node is tried.
    let denying = refusing([(Code::PermissionDenied, Reason::Acl)]);
    files.profile(&[start(&files, &denying).await, endpoints[2].clone()]);
    let client = Client::new(Profile::load(&files.path()).unwrap()).unwrap();
    assert_eq!(client.find_request(id).await.unwrap_err().exit(), Exit::Denied);
}

#[tokio::test]
async fn calls_can_be_spawned_and_clients_can_be_pointed_at_one_node() {
    let files = Files::new(&[]);
    let a = Script::default();
    let b = Script::default();
    let client = client(&files, &[start(&files, &a).await, start(&files, &b).await]);
    let second = client.only(1).unwrap();
    assert!(client.only(2).is_none());
    let rotated: Vec<_> = client.rotated(3).endpoints().map(str::to_owned).collect();
    assert_eq!(rotated[0], second.endpoints().next().unwrap());
    let task = tokio::spawn(async move {
        let sealed = intent(&second);
        second.sign(&sealed).await.map(|_| ())
    });
    task.await.unwrap().unwrap();
    assert_eq!((a.seen.lock().unwrap().len(), b.seen.lock().unwrap().len()), (0, 1));
}

#[tokio::test]
async fn log_with_gaps_duplicates_or_wrong_length_is_rejected() {
    let files = Files::new(&[]);
    let part = |first: u64, leaves: &[&[u8]]| v1::ReadEntriesResponse {
        first,
        leaves: leaves.iter().map(|l| l.to_vec()).collect(),
    };
    let good = vec![part(0, &[b"a", b"b"]), part(2, &[b"c"])];
    let short = vec![part(0, &[b"a", b"b"])];
    let long = vec![part(0, &[b"a", b"b", b"c", b"d"])];
    let gap = vec![part(0, &[b"a"]), part(2, &[b"b", b"c"])];
    let again = vec![part(0, &[b"a"]), part(0, &[b"a", b"b"])];
    for (parts, whole) in [(good, true), (short, false), (long, false), (gap, false), (again, false)] {
        let script = Script::default();
        *script.log.lock().unwrap() = parts;
        let client = client(&files, &[start(&files, &script).await]);
        let mut leaves = Vec::new();
        let read = client.read_log(3, |leaf| leaves.push(leaf)).await;
        assert_eq!(read.is_ok(), whole, "{read:?}");
        if whole {
            assert_eq!(leaves, [b"a", b"b", b"c"]);
        }
    }
}

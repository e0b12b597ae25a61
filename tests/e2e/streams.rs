//! Streaming RPCs: batch signing, and watching requests from a cursor, including across a restart.

use crate::harness::approvers::*;
use crate::harness::cluster::Cluster;
use crate::harness::raw;
use crate::harness::requests::*;
use crate::harness::wait::{wait_for, wait_until};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use tally_client::{Client, ClientError, RequestInfo, RequestState, RequestUpdate};
use tally_domain::{Reason, RequestId};
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;
use tokio::task::JoinHandle;

/// An open `WatchRequests` stream that collects what the node reports.
pub struct Watcher {
    reports: Arc<Mutex<Vec<RequestUpdate>>>,
    task: JoinHandle<Result<(), ClientError>>,
}

impl Watcher {
    /// Returns after the first report, which shows that the node has opened the stream.
    pub async fn start(client: &Client, cursor: &str) -> Self {
        let reports = Arc::new(Mutex::new(Vec::new()));
        let client = client.clone();
        let cursor = cursor.to_owned();
        let collected = reports.clone();
        let collect = move |report| {
            collected.lock().unwrap().push(report);
            ControlFlow::Continue(())
        };
        let watcher =
            Self { reports, task: tokio::spawn(async move { client.watch_requests(&cursor, collect).await }) };
        wait_until("the stream is open", async || !watcher.reports.lock().unwrap().is_empty()).await;
        watcher
    }

    /// Waits until the reported requests are `enough`; returns them, and the cursors of all reports.
    pub async fn until(&self, enough: impl Fn(&[RequestInfo]) -> bool) -> (Vec<RequestInfo>, Vec<String>) {
        wait_for("the stream has reported enough", async || {
            let reports = self.reports.lock().unwrap();
            let reported: Vec<_> = reports.iter().filter_map(|report| report.request.clone()).collect();
            enough(&reported).then(|| (reported, reports.iter().map(|report| report.cursor.clone()).collect()))
        })
        .await
    }

    /// Waits until the node ends the stream.
    pub async fn wait_closed(self) -> Result<(), ClientError> {
        wait_until("the stream ends", async || self.task.is_finished()).await;
        self.task.await.unwrap()
    }
}

/// Collects a node's reports and their cursors, starting at `from`, until they are `enough`.
async fn watch_until(
    client: &Client,
    from: &str,
    enough: impl Fn(&[RequestInfo]) -> bool,
) -> (Vec<RequestInfo>, Vec<String>) {
    let watcher = Watcher::start(client, from).await;
    let reported = watcher.until(enough).await;
    watcher.task.abort();
    reported
}

fn state_of(reported: &[RequestInfo], id: RequestId) -> Option<&RequestState> {
    reported.iter().rev().find(|r| r.request_id == id).map(|r| &r.state)
}

fn completed(reported: &[RequestInfo], id: RequestId) -> bool {
    matches!(state_of(reported, id), Some(RequestState::Completed(Some(_))))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_stream_signs_many_requests_and_changes_are_streamed_from_a_cursor() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let node = cluster.at(0);
    let fast = create_fast(&client).await;
    create_board(&client).await;

    let requests = (0..40).map(|n| if n == 7 { pay(n, 5) } else { message_params(&format!("number {n}")) });
    let intents: Vec<_> = requests.map(|params| client.sign_intent(params).unwrap()).collect();
    let outcomes = client.batch_sign(&intents).await;
    for (n, (intent, outcome)) in intents.iter().zip(&outcomes).enumerate() {
        match outcome {
            Ok(signed) => verify_ed25519(&fast, &intent.intent().content, &signed.signature),
            // The key `hot` does not exist here. That failure does not affect the other intents.
            Err(error) => assert_eq!((n, error.refused().unwrap().reason), (7, Reason::KeyNotFound)),
        }
    }
    // Streamed requests are idempotent: the same intent returns the same bytes, alone or in a stream.
    assert_eq!(client.sign(&intents[3]).await.unwrap().signature, outcomes[3].as_ref().unwrap().signature);
    assert_eq!(
        client.batch_sign(&intents[3..4]).await[0].as_ref().unwrap().signature,
        outcomes[3].as_ref().unwrap().signature
    );

    // Watching from the beginning reports at least the final state of every request.
    let ids: Vec<_> = intents.iter().map(|i| i.request_id()).collect();
    let last = |reported: &[RequestInfo]| ids.iter().enumerate().all(|(n, id)| n == 7 || completed(reported, *id));
    let (reported, cursors) = watch_until(&node, "node-1/0", last).await;
    assert!(reported.iter().any(|r| r.action == "create_key" && matches!(r.state, RequestState::Completed(None))));
    assert!(matches!(state_of(&reported, ids[7]), Some(RequestState::Refused(why)) if why == "KEY_NOT_FOUND"));

    // A request that becomes pending while nobody is watching is reported when watching resumes from the cursor.
    let cursor = cursors.last().unwrap();
    let waits = submit_pending(&node, board_message("a minute")).await.request_id();
    let (reported, cursors) = watch_until(&node, cursor, |reported| state_of(reported, waits).is_some()).await;
    assert!(matches!(state_of(&reported, waits), Some(RequestState::AwaitingApproval(Some(_)))), "{reported:?}");
    assert!(reported.iter().all(|r| !ids[10..].contains(&r.request_id)), "what was told is not told again");
    // A cursor is valid only at the node that issued it, and stays valid across a restart.
    assert_eq!(reason(cluster.at(1).watch_requests(cursor, |_| ControlFlow::Break(())).await), Reason::ParameterRange);
    let watcher = Watcher::start(&node, "").await;
    cluster.stop(0);
    watcher.wait_closed().await.expect("a node that stops ends the stream in good order");
    let more = client.sign_intent(message_params("while node 1 is away")).unwrap();
    cluster.at(1).sign(&more).await.unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    let after = client.sign_intent(message_params("and back")).unwrap();
    cluster.at(0).sign(&after).await.unwrap();
    let node = cluster.at(0);
    let (reported, _) =
        watch_until(&node, cursors.last().unwrap(), |reported| completed(reported, after.request_id())).await;
    assert!(reported.iter().all(|r| !ids.contains(&r.request_id)), "{reported:?}");

    check_authentication(&cluster).await;
}

/// Streams authenticate the caller and verify envelopes like every other call.
async fn check_authentication(cluster: &Cluster) {
    let as_node = raw::as_node(cluster, 1, 0).await;
    let request = v1::WatchRequestsRequest { tenant: "acme".into(), cursor: String::new() };
    let refused = SigningServiceClient::new(as_node).watch_requests(request.clone()).await.map(|_| ());
    assert_eq!(raw::reason_and_code(refused).1, Reason::UnknownClient);
    let mut client = SigningServiceClient::new(raw::as_client(cluster, 0).await);
    let other = v1::WatchRequestsRequest { tenant: "other".into(), ..request };
    assert_eq!(raw::reason_and_code(client.watch_requests(other).await.map(|_| ())).1, Reason::Acl);
    let forged = raw::envelope(cluster, "payouts-2", vec![0xff; 8]);
    let intents = [None, Some(forged)].map(|intent| v1::BatchSignRequest { intent });
    let mut responses = client.batch_sign(tokio_stream::iter(intents)).await.unwrap().into_inner();
    let mut reasons = Vec::new();
    while let Some(response) = responses.message().await.unwrap() {
        let Some(v1::batch_sign_response::Outcome::Failure(failure)) = response.outcome else { panic!() };
        reasons.push((response.index, failure.reason));
    }
    reasons.sort();
    assert_eq!(reasons, [(0, "MALFORMED".to_owned()), (1, "MALFORMED".to_owned())]);
}

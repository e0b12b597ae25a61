//! The Rust SDK replaces its certificates while it runs. `tests/settlement/settlement_reload.py` tests the programs.

use crate::harness::certs::{Authority, IssuedCert};
use crate::harness::cluster::{CLUSTER, Cluster};
use crate::harness::wait::wait_until;
use std::cell::Cell;
use std::ops::ControlFlow;
use std::time::{Duration, SystemTime};
use tally_cli_support::clock::now;
use tally_client::EventQuery;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

fn uri() -> String {
    format!("spiffe://{CLUSTER}/client/payouts-1")
}

fn install(cluster: &Cluster, issued: &IssuedCert) {
    std::fs::remove_file(cluster.file("payouts-1/client.key")).unwrap();
    issued.write(&cluster.file("payouts-1"), "client");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_takes_up_only_working_certificates_and_outlives_its_first_one() {
    let cluster = Cluster::prepare(1).started().await;
    refuses_files_that_would_fail_calls(&cluster).await;
    calls_and_streams_continue_across_an_expiry(&cluster).await;
}

async fn refuses_files_that_would_fail_calls(cluster: &Cluster) {
    let client = cluster.at(0);
    let authority = &cluster.authority;
    let own = &cluster.clients["payouts-1"].tls;
    let new_key = authority.issue(&uri());
    let expired = authority.renew_as(&uri(), own, |params| params.not_after = (SystemTime::now() - DAY).into());
    let early = authority.renew_as(&uri(), own, |params| params.not_before = (SystemTime::now() + DAY).into());
    for (issued, cause) in [
        (IssuedCert { cert: String::new(), ..own.clone() }, "valid TLS identity"),
        (IssuedCert { key: new_key.key.clone(), ..own.clone() }, "valid TLS identity"),
        (expired, "valid only from"),
        (early, "valid only from"),
        (cluster.clients["reader"].tls.clone(), "needs a restart"),
        (Authority::new().renew(&uri(), own), "trust its CA"),
        (new_key, "the active roster does not have its key"),
    ] {
        install(cluster, &issued);
        let error = client.reload_certificates().await.unwrap_err().to_string();
        assert!(error.contains(cause), "{cause}: {error}");
        client.node().await.unwrap();
    }
    install(cluster, own);
    assert!(!client.reload_certificates().await.unwrap());

    let other_ca = Authority::new().pem();
    std::fs::write(cluster.file("ca.pem"), &other_ca).unwrap();
    assert!(client.reload_certificates().await.unwrap_err().to_string().contains("the profile's `ca`"));
    std::fs::write(cluster.file("ca.pem"), other_ca + &authority.pem()).unwrap();
    assert!(client.reload_certificates().await.unwrap());

    let annotated = format!("Bag Attributes\n{}renewed today\n", own.cert).replace('\n', "\r\n");
    install(cluster, &IssuedCert { cert: annotated, ..own.clone() });
    assert!(client.reload_certificates().await.unwrap());
}

async fn calls_and_streams_continue_across_an_expiry(cluster: &Cluster) {
    let own = &cluster.clients["payouts-1"].tls;
    let ends = SystemTime::now() + Duration::from_secs(10);
    install(cluster, &cluster.authority.renew_as(&uri(), own, |params| params.not_after = ends.into()));
    // This client never retries, so no failure is hidden.
    let client = cluster.at(0);
    let expiry = client.certificate_expiry().unwrap();
    let (report, mut reports) = tokio::sync::mpsc::channel(1);
    tokio::spawn(client.clone().watch_certificates(move |outcome| report.try_send(outcome).unwrap()));

    let has_requests = Cell::new(false);
    let has_events = Cell::new(false);
    let until_expired = |is_open: &Cell<bool>| {
        is_open.set(true);
        if now() >= expiry { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    let requests = client.watch_requests("", |_| until_expired(&has_requests));
    let query = EventQuery { follow: true, ..EventQuery::default() };
    let events = client.read_events(query, |_| until_expired(&has_events));
    let renewal = async {
        wait_until("both streams are open", async || has_requests.get() && has_events.get()).await;
        install(cluster, own);
        reports.recv().await.unwrap()
    };
    let calls = async {
        while now() <= expiry {
            client.node().await?;
        }
        client.node().await
    };
    tokio::try_join!(requests, events, renewal, calls).unwrap();
    assert!(client.certificate_expiry().unwrap() > expiry);
}

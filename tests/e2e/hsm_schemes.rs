//! Keys that clients of 0.3.0 cannot read do not break their lists. `clients/test/keys.py` checks the signatures.

use crate::harness::cluster::{Cluster, TENANT};
use crate::harness::released::program;
use crate::harness::requests::key;
use crate::harness::wait::wait_until;
use crate::harness::{admins, raw};
use serde_json::Value;
use std::process::Command;
use tally_client::{ClientError, RequestParams, RequestState};
use tally_domain::{ExactHsmKeySpec, ExactHsmScheme, ExactPurpose};
use tally_proto::v1;
use tally_proto::v1::activity_service_client::ActivityServiceClient;
use tally_proto::v1::signing_service_client::SigningServiceClient;

/// Each key has the name of its scheme. Only the first is known to 0.3.0.
const KEYS: [&str; 4] = ["ecdsa-p256", "ecdsa-p384", "rsa-2048-pkcs1", "rsa-4096"];

fn run_released(cluster: &Cluster, line: &str) -> Vec<u8> {
    let mut command = Command::new(program("tally"));
    command.args(line.split(' ')).current_dir(cluster.dir.path()).env("TALLY_PROFILE", "payouts-1/profile.toml");
    let done = command.arg("--json").output().unwrap();
    assert!(done.status.success(), "{line}: {done:?}");
    done.stdout
}

fn names(list: &Value) -> Vec<&str> {
    list["keys"].as_array().unwrap().iter().map(|key| key["name"].as_str().unwrap()).collect()
}

/// Lists, searches and watches all `count` requests without `known_schemes`, as a client of 0.3.0 does.
async fn older_clients_get_only_readable_results(cluster: &Cluster, count: usize) {
    let channel = raw::as_client(cluster, 0).await;
    let mut signing = SigningServiceClient::new(channel.clone());
    let list = v1::ListRequestsRequest { tenant: TENANT.into(), page_size: 20, ..Default::default() };
    let listed = signing.list_requests(list).await.unwrap().into_inner().requests;

    let search = v1::SearchRequestsRequest { tenant: TENANT.into(), page_size: 20, ..Default::default() };
    let page = ActivityServiceClient::new(channel).search_requests(search).await.unwrap().into_inner();
    let found = page.requests.into_iter().filter_map(|found| found.request).collect();

    let watch = v1::WatchRequestsRequest { tenant: TENANT.into(), cursor: "node-1/0".into() };
    let mut updates = signing.watch_requests(watch).await.unwrap().into_inner();
    let mut watched = Vec::new();
    while watched.len() < count {
        watched.extend(updates.message().await.unwrap().unwrap().request);
    }

    for requests in [listed, found, watched] {
        assert_eq!(requests.len(), count);
        let with_result = requests.iter().filter(|request| request.result.is_some());
        assert_eq!(with_result.map(|request| request.key.as_str()).collect::<Vec<_>>(), KEYS[..1]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_show_newer_schemes_only_to_clients_that_know_them() {
    let (cluster, first) = admins::start().await;
    std::fs::write(cluster.file("text"), "hello").unwrap();
    for name in KEYS {
        cluster.run_json(0, &format!("tally key create {name} --backing hsm --home node-1 --scheme {name}"));
        cluster.run_json(0, &format!("tally sign {name} --message text"));
    }
    assert_eq!(names(&cluster.run_json(0, "tally key list")), KEYS);
    let client = cluster.at(0);
    let requests = client.requests(20, None).await.unwrap().requests;
    let signed = requests.iter().filter(|request| matches!(request.state, RequestState::Completed(Some(_))));
    assert_eq!(signed.count(), KEYS.len());
    admins::verify_logs(&cluster, &[&first]).await;

    let released = |line| serde_json::from_slice::<Value>(&run_released(&cluster, line)).unwrap();
    let request_count = |line| released(line)["requests"].as_array().unwrap().len();
    assert_eq!(names(&released("key list")), KEYS);
    assert_eq!(request_count("request list"), requests.len());
    wait_until("the index has both requests", async || request_count("request list --key rsa-4096") == 2).await;
    older_clients_get_only_readable_results(&cluster, requests.len()).await;

    for line in ["node status", "events --since beginning", "wrap list", "approvals", "sign ecdsa-p256 --message text"]
    {
        run_released(&cluster, line);
    }
    run_released(&cluster, &format!("request watch --from node-1/0 --count {}", requests.len()));

    // The calls that return frozen types behave like a client of 0.3.0, and create nothing that they cannot return.
    assert_eq!(client.keys().await.unwrap().len(), 1);
    assert_eq!(client.all_key_details().await.unwrap().len(), 1);
    assert!(matches!(client.key(&key("rsa-4096")).await, Err(ClientError::Order { .. })));
    let spec = ExactHsmKeySpec::new(ExactHsmScheme::EcdsaP384, ExactPurpose::Raw, "node-1".parse().unwrap()).unwrap();
    let intent = client.sign_intent(RequestParams::create_exact_hsm_key(key("never"), &spec)).unwrap();
    assert!(matches!(client.create_key(&intent).await, Err(ClientError::Order { .. })));
    assert_eq!(client.exact_keys().await.unwrap().len(), KEYS.len());
}

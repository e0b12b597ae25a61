//! Keys that clients of 0.3.0 cannot read do not break their lists. `clients/test/keys.py` checks the signatures.

use crate::harness::admins;
use crate::harness::cluster::Cluster;
use crate::harness::released::program;
use crate::harness::requests::key;
use crate::harness::wait::wait_until;
use serde_json::Value;
use std::process::Command;
use tally_client::{ClientError, RequestParams, RequestState};
use tally_domain::{ExactHsmKeySpec, ExactHsmScheme, ExactPurpose};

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
    assert_eq!(names(&released("key list")), KEYS[..1]);
    assert_eq!(request_count("request list"), requests.len());
    wait_until("the index has both requests", async || request_count("request list --key rsa-4096") == 2).await;
    for line in ["node status", "events --since beginning", "wrap list", "approvals", "sign ecdsa-p256 --message text"]
    {
        run_released(&cluster, line);
    }
    run_released(&cluster, &format!("request watch --from node-1/0 --count {}", requests.len()));

    // The calls that return frozen types behave like a released client, and create nothing that they cannot return.
    assert_eq!(client.keys().await.unwrap().len(), 1);
    assert_eq!(client.all_key_details().await.unwrap().len(), 1);
    assert!(matches!(client.key(&key("rsa-4096")).await, Err(ClientError::Order { .. })));
    let spec = ExactHsmKeySpec::new(ExactHsmScheme::EcdsaP384, ExactPurpose::Raw, "node-1".parse().unwrap()).unwrap();
    let intent = client.sign_intent(RequestParams::create_exact_hsm_key(key("never"), &spec)).unwrap();
    assert!(matches!(client.create_key(&intent).await, Err(ClientError::Order { .. })));
    assert_eq!(client.exact_keys().await.unwrap().len(), KEYS.len());
}

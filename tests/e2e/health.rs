//! The health model in real processes: the status command, gRPC health checks and metrics agree, and routine changes
//! raise no alarm.

mod capacity;
mod links;

use crate::harness::admins::{self, ALICE, BOB, NO_CHANGE, RESTRICTIVE};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::wait::wait_until;
use crate::harness::{raw, telemetry};
use tally_domain::health::{Finding, FindingKind};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// Starts or restarts every node, with its clock ahead by `offset_ms`.
async fn launch_all(cluster: &mut Cluster, offset_ms: u64) {
    (0..3).for_each(|i| cluster.launch(i, &[("TALLY_TEST_CLOCK_OFFSET_MS", &offset_ms.to_string())]));
    cluster.wait_all_serving().await;
}

/// Whether the first node serves as a whole, and serves signatures, policy changes and its status.
async fn serving(cluster: &Cluster) -> Vec<bool> {
    let mut health = HealthClient::new(raw::as_client(cluster, 0).await);
    let mut answers = Vec::new();
    for service in ["", "tally.v1.SigningService", "tally.v1.PolicyService", "tally.v1.NodeService"] {
        let response = health.check(HealthCheckRequest { service: service.into() }).await.unwrap();
        answers.push(response.into_inner().status() == ServingStatus::Serving);
    }
    answers
}

async fn finding(cluster: &Cluster, kind: FindingKind) -> Option<Finding> {
    cluster.at(0).node_status().await.unwrap().health.unwrap().findings.into_iter().find(|one| one.kind == kind)
}

fn metric(cluster: &Cluster, kind: &str, severity: &str) -> f64 {
    telemetry::metric_value(cluster, 0, &format!("tally_health_findings{{kind=\"{kind}\",severity=\"{severity}\"}}"))
}

#[track_caller]
fn assert_starts(cluster: &Cluster, code: i32, command: &str, start: &str) -> String {
    let text = cluster.run_text(code, command);
    assert!(text.starts_with(start), "{command}:\n{text}");
    text
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiring_bundle_is_a_warning_and_an_expired_one_is_shown_everywhere_until_it_is_renewed() {
    // A node's first start refuses an expired bundle, so it must last until all nodes have started.
    let (mut cluster, first) = admins::prepare_within(20_000);
    launch_all(&mut cluster, 0).await;
    for node in 0..3 {
        let has_expired = async || {
            let findings = cluster.at(node).node_status().await.unwrap().health.unwrap().findings;
            findings.iter().any(|one| one.kind == FindingKind::BundleExpiry && one.severity.as_str() == "critical")
        };
        wait_until("the bundle has expired", has_expired).await;
    }
    wait_until("the node stops signing", async || serving(&cluster).await == [true, false, true, true]).await;
    wait_until("the metric follows", async || metric(&cluster, "bundle_expiry", "critical") == 1.0).await;
    let expired = "UNHEALTHY: the policy bundle EXPIRED";
    assert_starts(&cluster, 5, "tally node status", expired);
    for command in ["tally approvals", "tally key list", "tally policy limits"] {
        assert_starts(&cluster, 0, command, expired);
    }

    let next = first.next_within(2, NO_CHANGE, &[ALICE, BOB], 7 * DAY_MS + 60 * MINUTE_MS);
    admins::propose(&cluster.at(0), &next).await.unwrap();
    assert_starts(&cluster, 0, "tally node status", "WARNING: the policy bundle expires at");
    assert_starts(&cluster, 0, "tally approvals", "no requests");
    wait_until("the node serves again", async || serving(&cluster).await == [true; 4]).await;
    assert_eq!(["critical", "warning"].map(|severity| metric(&cluster, "bundle_expiry", severity)), [0.0, 1.0]);
    let status = cluster.run_json(0, "tally node status");
    assert_eq!(status["findings"][0]["date_ms"], next.bundle.header().validity.unwrap().not_after.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_cannot_write_is_named_and_does_not_count_as_a_signer_until_it_recovers() {
    let mut cluster = Cluster::prepare(3);
    let full = cluster.file("full");
    cluster.launch(0, &[("TALLY_DISK_FULL", full.to_str().unwrap())]);
    (1..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_fast(&cluster.at(0)).await;
    std::fs::write(&full, "*").unwrap();
    wait_until("only the status is served", async || serving(&cluster).await == [false, false, false, true]).await;
    let text = assert_starts(&cluster, 5, "tally node status", "UNHEALTHY: node-1 cannot write to its store");
    assert!(text.contains("key fast: signs only with node-2 and node-3"), "{text}");
    assert_eq!(metric(&cluster, "store_failing", "critical"), 1.0);
    std::fs::remove_file(&full).unwrap();
    wait_until("the node serves again", async || serving(&cluster).await == [true; 4]).await;
    assert!(cluster.run_json(0, "tally node status")["nodes"][0]["health"]["disk"]["free_bytes"].as_u64() > Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limit_used_while_all_clocks_ran_ahead_is_explained_and_a_new_id_unblocks_it() {
    let limits = "[[limit]]\nid = \"hourly\"\nkey = \"fast\"\naction = \"sign_message\"\ncount = 9\nper = \"1h\"\n";
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(limits) });
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    admins::set_delay(&cluster, 1);
    launch_all(&mut cluster, 0).await;
    create_fast(&cluster.at(0)).await;
    (0..3).for_each(|i| cluster.stop(i));
    launch_all(&mut cluster, 7 * MINUTE_MS).await;
    sign(&cluster.client("payouts-1"), message_params("ahead").valid_for(9 * MINUTE_MS)).await.unwrap();
    (0..3).for_each(|i| cluster.stop(i));
    launch_all(&mut cluster, 0).await;

    let error = sign(&cluster.at(0), message_params("blocked")).await.unwrap_err();
    let facts = &error.refused().unwrap().metadata;
    assert_eq!([&facts["exact_reason"], &facts["limit"]], ["LIMIT_BLOCKED", "hourly"]);
    let blocked = format!("limit hourly is blocked until {}", facts["blocked_until"]);
    wait_until("the limits are scanned", async || finding(&cluster, FindingKind::LimitBlocked).await.is_some()).await;
    assert_starts(&cluster, 5, "tally node status", &format!("UNHEALTHY: {blocked}"));
    let client = cluster.at(0);
    let simulated = client.simulate(&client.sign_intent(message_params("blocked")).unwrap(), None).await.unwrap();
    assert_eq!(simulated.reason.as_deref(), Some("CLOCK_SKEW"));
    assert!(simulated.errors[0].starts_with(&blocked) && simulated.errors[0].contains("a new ID"), "{simulated:?}");
    assert_eq!(serving(&cluster).await, [true; 4]);

    let renamed = first.next(2, ("limits.toml", "hourly", "hourly-2"), &[ALICE, BOB]);
    admins::propose(&client, &renamed).await.unwrap();
    for i in 0..3 {
        admins::wait_active(&cluster, i, &renamed).await;
    }
    sign(&client, message_params("unblocked")).await.unwrap();
    cluster.run_text(0, "tally node status");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_creation_refresh_policy_change_and_restart_raise_no_alarm() {
    let mut cluster = Cluster::prepare(3);
    let rules = std::fs::read_to_string(cluster.file("policy/policy.cedar")).unwrap();
    let refresh = "@id(\"refreshes\") permit (principal, action == Action::\"refresh_key\", resource);\n";
    std::fs::write(cluster.file("policy/policy.cedar"), rules + refresh).unwrap();
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    (0..3).for_each(|i| cluster.enable_backups(i));
    launch_all(&mut cluster, 0).await;
    let assert_quiet = |cluster: &Cluster| {
        assert_starts(cluster, 0, "tally recovery status", "HEALTHY");
        let status = cluster.run_json(0, "tally node status");
        // The machine that runs the test may really have a slow or crowded disk.
        let is_about_disk = |one: &serde_json::Value| one["kind"] == "disk_space" || one["kind"] == "disk_slow";
        assert!(status["findings"].as_array().unwrap().iter().all(is_about_disk), "{}", status["findings"]);
    };
    create_fast(&cluster.at(0)).await;
    assert_quiet(&cluster);
    cluster.run_text(0, "tally key refresh fast");
    assert_quiet(&cluster);
    admins::propose(&cluster.at(0), &first.next(2, RESTRICTIVE, &[ALICE, BOB])).await.unwrap();
    assert_quiet(&cluster);
    (0..3).for_each(|i| cluster.stop(i));
    launch_all(&mut cluster, 0).await;
    assert_quiet(&cluster);

    std::fs::write(cluster.file("medium-2").join(tally_backup_format::drill::RECEIPT_FILE), "damaged").unwrap();
    cluster.wait_for_backups(1, |backups| backups.drill.is_some()).await;
    assert_starts(&cluster, 1, "tally recovery status", "UNHEALTHY: the last recovery drill of node-2 FAILED");
    assert!(cluster.run_text(0, "tally node status").contains("WARNING: the recovery drill of node-2"));
}

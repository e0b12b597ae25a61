//! Signed bundles on real nodes. A restrictive change takes effect immediately. A permissive change is time-locked and
//! can be vetoed. All nodes follow one chain of bundles.

use crate::harness::admins::{self, *};
use crate::harness::cluster::{CLUSTER, Cluster};
use crate::harness::raw::{self, reason_and_code};
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::states::{AHEAD_MS, LONG_S, restart_ahead};
use crate::harness::wait::wait_until;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tally_audit_verify::verify::{Report, TrustedInputs, WarningKind, verify_together};
use tally_client::{Client, RequestParams};
use tally_domain::Reason;
use tally_domain::activation::BundleName;
use tally_node::timings::Task;
use tally_proto::v1;
use tally_proto::v1::node_service_client::NodeServiceClient;
use tonic::Code;
use tonic::transport::Channel;

fn veto_intent(client: &Client, bundle: &TestBundle) -> tally_client::SignedIntent {
    let name = BundleName { version: bundle.bundle.version(), digest: bundle.digest() };
    client.sign_intent(RequestParams::veto_policy(name).unwrap()).unwrap()
}

/// A 100-byte message, which the first bundle permits and the more restrictive one denies.
fn long_message(n: usize) -> RequestParams {
    message_params(&format!("{n:0>100}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_3_restrictive_change_applies_immediately_on_all_nodes_under_load() {
    let (cluster, first) = admins::start().await;
    let client = cluster.client("payouts-1");
    let fast = create_fast(&client).await;
    let done = Arc::new(AtomicBool::new(false));
    let signed = Arc::new(AtomicUsize::new(0));
    let load: Vec<_> = (0..3)
        .map(|i| {
            let node = client.rotated(i);
            let done = done.clone();
            let signed = signed.clone();
            let fast = fast.clone();
            tokio::spawn(async move {
                for n in 0.. {
                    if done.load(Ordering::Relaxed) {
                        break;
                    }
                    // Both bundles permit short messages, so a bundle change in mid-request must cause no failure.
                    let text = format!("{i} {n}");
                    let result =
                        sign(&node, message_params(&text)).await.unwrap_or_else(|e| panic!("node {i}, {n}: {e}"));
                    verify_ed25519(&fast, text.as_bytes(), &result.signature);
                    signed.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    sign(&client, long_message(0)).await.unwrap();
    let restrictive = first.next(2, RESTRICTIVE, &[ALICE, CAROL]);
    let proposed = admins::propose(&cluster.at(1), &restrictive).await.unwrap();
    assert_eq!((proposed.proposal.state.as_str(), proposed.proposal.tightens), ("active", true));
    assert_eq!(proposed.proposal.voted_by.len(), 3);
    for i in 0..3 {
        wait_active(&cluster, i, &restrictive).await;
        assert_eq!(reason(sign(&cluster.at(i), long_message(i)).await), Reason::PolicyDenied, "node {i}");
        assert_eq!((state(&cluster, i, 1).await, state(&cluster, i, 2).await), ("replaced".into(), "active".into()));
    }
    let before = signed.load(Ordering::Relaxed);
    let continues = async || signed.load(Ordering::Relaxed) >= before + 6 || load.iter().any(|task| task.is_finished());
    wait_until("the load goes on under the new bundle", continues).await;
    done.store(true, Ordering::Relaxed);
    for task in load {
        task.await.unwrap();
    }
    // Proposing the same bundle again changes nothing, and the old bundle stays replaced.
    assert_eq!(admins::propose(&client, &restrictive).await.unwrap().proposal.state, "active");
    assert_eq!(admins::propose(&client, &first).await.unwrap().proposal.state, "replaced");
    verify_logs(&cluster, &[&first, &restrictive]).await;
    // Without the second bundle's signatures the logs prove nothing.
    let logs = crate::signing::export_logs(&cluster).await;
    let findings = verify_together(TrustedInputs::from(first.bundle.roster()).with_bundles(&bundles(&[&first])), &logs)
        .unwrap_err();
    assert!(
        findings.iter().any(|f| f.to_string().contains("does not appear in any log with valid signatures")),
        "{findings:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_3_permissive_change_is_time_locked_on_every_node_then_activates_automatically() {
    let (mut cluster, first) = admins::start_with_delay(LONG_S).await;
    let client = cluster.client("payouts-1");
    create_hot(&client).await;
    let permissive = first.next(2, PERMISSIVE, &[BOB, CAROL]);
    let proposed = admins::propose(&cluster.at(0), &permissive).await.unwrap();
    assert_eq!((proposed.proposal.state.as_str(), proposed.told.waiting.len()), ("waiting", 0));
    let change = &proposed.proposal.changes[0];
    assert_eq!((change.direction.as_str(), change.item.as_str()), ("looser", "payouts-small"));
    let early = cluster.at(1).activate(2).await.unwrap_err();
    let early = early.refused().unwrap();
    assert_eq!(early.reason, Reason::BundleWaits);
    assert!(early.metadata["due_ms"].parse::<u64>().unwrap() > now().0);
    assert_eq!(reason(sign(&client, pay(1, 2_000)).await), Reason::PolicyDenied);
    for i in 0..3 {
        cluster.wait_rounds(i, Task::Housekeeping, 1).await;
        assert_eq!(state(&cluster, i, 2).await, "waiting", "node {i}");
    }
    // The bundle keeps the time lock that it got when it arrived; the shorter one is for the next bundle.
    set_delay(&cluster, 1);
    restart_ahead(&mut cluster, AHEAD_MS).await;
    activates_after_its_time_lock(&cluster, &permissive, LONG_S).await;
    sign(&client, pay(2, 2_000)).await.unwrap();
    // These nodes shorten the time lock, which only development mode allows. The audit reports a warning.
    let reports = verify_logs(&cluster, &[&first, &permissive]).await;
    let early = |r: &Report| r.warnings.iter().any(|w| w.kind == WarningKind::VotedEarly { version: 2 });
    assert!(reports.iter().all(early), "{reports:?}");
    the_roster_changes_while_nodes_run(&cluster, &permissive).await;
}

/// Waits until every node has activated a bundle, and checks by the node's own record that it kept the time lock.
async fn activates_after_its_time_lock(cluster: &Cluster, bundle: &TestBundle, seconds: u64) {
    for i in 0..3 {
        wait_active(cluster, i, bundle).await;
        let history = cluster.at(i).policy_history().await.unwrap();
        let known = history.iter().find(|known| known.name.digest == bundle.digest()).unwrap();
        assert_eq!(known.due, Some(known.first_seen.plus(seconds * 1_000)), "node {i}");
        assert!(known.activated >= known.due, "node {i}: {known:?}");
    }
}

/// A bundle changes a client's TLS certificate. The new one is then accepted and the old one rejected, even on open
/// connections and without a restart.
async fn the_roster_changes_while_nodes_run(cluster: &Cluster, before: &TestBundle) {
    let old = &cluster.clients["reader"].tls;
    let new = cluster.authority.issue(&format!("spiffe://{CLUSTER}/client/reader"));
    let start = async |channel: &Channel| {
        let mut service = NodeServiceClient::new(channel.clone());
        service.get_status(v1::GetStatusRequest {}).await.map(|status| status.into_inner().incarnation)
    };
    let with_old = raw::connect(cluster, 0, old).await.unwrap();
    let with_new = raw::connect(cluster, 0, &new).await.unwrap();
    let started = start(&with_old).await.unwrap();
    let nobody = (Code::Unauthenticated, Reason::UnknownClient);
    assert_eq!(reason_and_code(start(&with_new).await), nobody);
    let next = before.next(3, ("roster.toml", &old.spki, &new.spki), &[ALICE, BOB]);
    admins::propose(&cluster.at(1), &next).await.unwrap();
    activates_after_its_time_lock(cluster, &next, 1).await;
    assert_eq!(start(&with_new).await.unwrap(), started);
    assert_eq!(reason_and_code(start(&with_old).await), nobody);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_3_veto_at_one_node_blocks_the_bundle_everywhere_but_not_the_next_version() {
    let (mut cluster, first) = admins::start_with_delay(LONG_S).await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let permissive = first.next(2, PERMISSIVE, &[ALICE, BOB]);
    admins::propose(&client, &permissive).await.unwrap();
    // Vetoes fail for an unauthorized client, and for the wrong digest.
    let reader = cluster.client_at("reader", 2);
    assert_eq!(reason(reader.veto(&veto_intent(&reader, &permissive)).await), Reason::PolicyDenied);
    let other = first.next(2, RESTRICTIVE, &[ALICE, BOB]);
    assert_eq!(reason(client.veto(&veto_intent(&client, &other)).await), Reason::BundleNotFound);
    let vetoed = cluster.at(2).veto(&veto_intent(&client, &permissive)).await.unwrap();
    assert_eq!((vetoed.proposal.state.as_str(), vetoed.rule.as_deref()), ("vetoed", Some("veto")));
    assert_eq!((vetoed.proposal.vetoed_by.len(), vetoed.told.waiting.len()), (1, 0));
    // The veto outlasts a restart and the end of the time lock.
    restart_ahead(&mut cluster, AHEAD_MS).await;
    for i in 0..3 {
        cluster.wait_rounds(i, Task::Housekeeping, 1).await;
        assert_eq!(state(&cluster, i, 2).await, "vetoed", "node {i}");
        assert_eq!(reason(cluster.at(i).activate(2).await), Reason::BundleVetoed, "node {i}");
    }
    // The vetoed version number cannot be reused. The next version follows the same predecessor.
    let again = admins::propose(&client, &other).await.unwrap_err();
    assert_eq!(again.refused().unwrap().reason, Reason::BundleForked);
    let third = first.next(3, RESTRICTIVE, &[ALICE, BOB]);
    assert_eq!(admins::propose(&client, &third).await.unwrap().proposal.state, "active");
    assert_eq!(reason(client.veto(&veto_intent(&client, &third)).await), Reason::BundleSettled);
    for i in 0..3 {
        wait_active(&cluster, i, &third).await;
        assert_eq!(state(&cluster, i, 2).await, "vetoed");
    }
    sign(&client, message_params("goes on")).await.unwrap();
    sinks::assert_emitted(&cluster, 0, &["bundle.vetoed"]).await;
    let second = &permissive;
    let logs = crate::signing::export_logs(&cluster).await;
    let facts = bundles(&[&first, &third]).merge(bundles(&[&first, second]));
    let trusted = TrustedInputs::from(first.bundle.roster()).with_bundles(&facts);
    verify_together(trusted, &logs).unwrap();
    crate::releases_folder::permits::assert_deletions_are_found(&cluster, trusted, &logs, &["bundle-vetoed"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restrictive_change_overtakes_a_time_locked_permissive_change() {
    let (cluster, first) = admins::start_with_delay(LONG_S).await;
    let client = cluster.client("payouts-1");
    let permissive = first.next(2, PERMISSIVE, &[ALICE, BOB]);
    admins::propose(&client, &permissive).await.unwrap();
    let restrictive = first.next(3, RESTRICTIVE, &[ALICE, BOB]);
    assert_eq!(admins::propose(&cluster.at(1), &restrictive).await.unwrap().proposal.state, "active");
    for i in 0..3 {
        wait_active(&cluster, i, &restrictive).await;
        assert_eq!(state(&cluster, i, 2).await, "overtaken", "node {i}");
        assert_eq!(reason(cluster.at(i).activate(2).await), Reason::BundleSettled, "node {i}");
    }
}

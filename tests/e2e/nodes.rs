//! Nodes are replaced, join and leave while the cluster signs.

mod commands;
mod joining;

use crate::freezes::{freeze, key_scope, unfreeze, wait_for_freezes};
use crate::harness::admins::{self, ALICE, BOB, NO_CHANGE, TestBundle, propose, wait_active};
use crate::harness::approvers::poll_request;
use crate::harness::cluster::{CLUSTER, Cluster};
use crate::harness::raw;
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::wait::{wait_for, wait_until};
use crate::signing::export_logs;
use tally_audit_verify::verify::{BundleProblem, Problem, TrustedInputs, WarningKind, verify_together};
use tally_client::{Client, RequestParams};
use tally_domain::{HsmScheme, Purpose, Reason};
use tally_proto::v1::{self, peer_service_client::PeerServiceClient};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// Proposes a bundle at node 0 until its description of the outstanding nodes contains `phrase`.
async fn propose_until(cluster: &Cluster, bundle: &TestBundle, phrase: &str) {
    let reported = async |c: Client| {
        propose(&c, bundle).await.ok()?.not_active.filter(|not| not.waits_for.concat().contains(phrase))
    };
    poll_request(cluster, 0, phrase, reported).await;
}

/// A peer's message that asks for a vote without a proof that enough nodes are ready.
fn vote_request(bundle: &TestBundle) -> v1::TellBundleRequest {
    let version = bundle.bundle.version();
    let digest = bundle.digest().0.into();
    v1::TellBundleRequest { version, digest, vote_round: 1, repeatable: true, ..Default::default() }
}

async fn assert_signs(cluster: &Cluster, i: usize) {
    sign(&cluster.at(i), message_params("still")).await.unwrap();
}

/// Starts a new machine, and pauses it when state sync is complete on disk but calls are still refused.
async fn is_reported_ready_only_when_it_serves(cluster: &mut Cluster, i: usize) {
    let finished_on_disk = cluster.pause_at(i, "learnt.after");
    cluster.launch(i, &[]);
    finished_on_disk.wait_reached().await;
    let node = cluster.at(i);
    let health = HealthClient::new(raw::as_client(cluster, i).await);
    let status_of = async |service: &str| {
        health.clone().check(HealthCheckRequest { service: service.into() }).await.unwrap().into_inner().status()
    };
    assert_eq!(reason(node.keys().await), Reason::Learning);
    assert!(node.node().await.unwrap().learning.is_some(), "the status must not be ahead of the calls");
    assert_eq!(status_of("tally.v1.KeyService").await, ServingStatus::NotServing);
    assert_eq!([status_of("").await, status_of("tally.v1.FreezeService").await], [ServingStatus::Serving; 2]);
    drop(finished_on_disk);
    cluster.wait_synced(i).await;
    node.keys().await.unwrap();
    wait_until("the keys are served", async || status_of("tally.v1.KeyService").await == ServingStatus::Serving).await;
}

#[tokio::test]
async fn signer_is_replaced_without_a_restart_and_its_past_signatures_still_count() {
    let (mut cluster, first) = admins::start().await;
    let doomed = cluster.at(2);
    create_fast(&doomed).await;
    create_hsm(&doomed, "bank", &in_hsm_of(2, HsmScheme::Ed25519, Purpose::Message)).await.unwrap();
    // The home node gossips the quorum certificate in the background. Only an active key counts as lost with its home
    // node.
    for i in 0..2 {
        let is_active = async |c: Client| c.key(&key("bank")).await.ok().filter(|bank| bank.state == "active");
        poll_request(&cluster, i, "has the certificate", is_active).await;
    }
    let intent = doomed.seal(message_params("before")).unwrap();
    let before = doomed.sign(&intent).await.unwrap();
    let lifted = freeze(&doomed, &key_scope("fast")).await.unwrap();
    unfreeze(&doomed, &key_scope("fast"), &[&lifted]).await.unwrap();
    let frozen = freeze(&doomed, &key_scope("bank")).await.unwrap();
    // A node that is behind has one freeze too: the lifted one.
    for i in 0..2 {
        let is_level =
            async |c: Client| c.freezes().await.ok().filter(|all| all.len() == 1 && all[0].name == frozen.freeze.name);
        poll_request(&cluster, i, "has the second freeze only", is_level).await;
    }
    wait_for_freezes(&cluster, 0, 1).await;
    let old_log = export_logs(&cluster).await.remove(2);
    let removal = first.with_nodes(2, &first.nodes_without("node-3"), &[]);
    assert_eq!(reason(propose(&cluster.at(0), &removal).await), Reason::NodeHoldsKeys);

    // A policy change waits for the lost node, until both operators have declared that node gone.
    let machine = cluster.new_machine(2, "signer");
    let stricter = first.next(2, admins::RESTRICTIVE, &[ALICE, BOB]);
    propose_until(&cluster, &stricter, "node-3: does not answer").await;
    let early = first.with_nodes(3, &first.nodes_with(&machine), &[]);
    propose_until(&cluster, &early, "node-1: NODE_NOT_ACCEPTED").await;
    cluster.accept(0, &first, &early, &[]);
    propose_until(&cluster, &stricter, "node-2: NODE_NOT_ACCEPTED").await;
    cluster.accept(1, &first, &removal, &[]);
    wait_active(&cluster, 0, &stricter).await;
    wait_active(&cluster, 1, &stricter).await;
    cluster.accept(1, &first, &early, &[]);

    // The right identity with another TLS key is not what the operators have accepted.
    let mut impostor = machine.clone();
    impostor.tls_spki_sha256 = "ab".repeat(32);
    let wrong = stricter.with_nodes(4, &stricter.nodes_with(&impostor), &[]);
    propose_until(&cluster, &wrong, "node-2: NODE_NOT_ACCEPTED, its operator has accepted a change for").await;
    // One operator's consent alone does not make the node cast its vote.
    cluster.accept(0, &stricter, &wrong, &[]);
    assert_eq!(propose(&cluster.at(0), &wrong).await.unwrap().not_active.unwrap().votes, 1);
    let reported = vote_request(&wrong);
    let response = PeerServiceClient::new(raw::as_node(&cluster, 1, 0).await).tell_bundle(reported).await;
    assert_eq!(response.unwrap().into_inner().reason, "PARTICIPANTS", "nor does a peer's false word");
    cluster.accept(0, &stricter, &wrong, &["--withdraw"]);
    let right = stricter.with_nodes(5, &stricter.nodes_with(&machine), &[]);
    propose_until(&cluster, &right, "node-1: NODE_NOT_ACCEPTED, its operator has accepted nothing").await;
    propose_until(&cluster, &wrong, "version 5 changes nodes too").await;
    assert_signs(&cluster, 1).await;
    cluster.accept(0, &stricter, &right, &[]);
    wait_active(&cluster, 1, &right).await;
    assert_eq!(admins::state(&cluster, 1, 4).await, "overtaken");

    cluster.pin(2, &right);
    is_reported_ready_only_when_it_serves(&mut cluster, 2).await;
    wait_for_freezes(&cluster, 2, 1).await;
    unfreeze(&cluster.at(2), &key_scope("bank"), &[&frozen]).await.unwrap();
    assert_eq!(cluster.at(1).sign(&intent).await.unwrap().signature, before.signature);
    create(&cluster.at(2), "fresh", tally_domain::Scheme::Ed25519, Purpose::Message).await;
    let after = right.next(6, NO_CHANGE, &[ALICE, BOB]);
    propose(&cluster.at(2), &after).await.unwrap();
    wait_active(&cluster, 0, &after).await;
    audit(&cluster, &[&first, &stricter, &early, &wrong, &right, &after], old_log).await;
    the_tolerance_changes_and_a_key_is_given_up(&cluster, &after).await;
}

async fn the_tolerance_changes_and_a_key_is_given_up(cluster: &Cluster, active: &TestBundle) {
    let weaker = active.next_from_cli(cluster, "--voting 1 0");
    propose_until(cluster, &weaker, "node-1: NODE_NOT_ACCEPTED, its operator has accepted nothing for voting").await;
    cluster.change_nodes(active, &weaker).await;

    let removal = weaker.next_from_cli(cluster, "--remove node-3");
    let refused = propose(&cluster.at(0), &removal).await.unwrap_err();
    let refused = refused.refused().unwrap();
    assert_eq!((refused.reason, &*refused.metadata["detail"]), (Reason::NodeHoldsKeys, "1 key(s) would be lost: bank"));
    let removal = weaker.next_from_cli(cluster, "--remove node-3 --key-lost bank");
    (0..2).for_each(|i| cluster.accept(i, &weaker, &removal, &["--even-if-alive"]));
    propose(&cluster.at(0), &removal).await.unwrap();
    wait_active(cluster, 1, &removal).await;
    assert_signs(cluster, 1).await;
}

async fn audit(cluster: &Cluster, chain: &[&TestBundle], old_log: tally_audit_verify::verify::ExportedLog) {
    let bundles = admins::bundles(chain);
    let basis = TrustedInputs::from(chain[0].bundle.roster()).with_bundles(&bundles);
    sinks::assert_emitted(cluster, 0, &["node.left"]).await;
    sinks::assert_emitted(cluster, 2, &["node.joined"]).await;
    for (i, is_new) in [(0, false), (2, true)] {
        // Without its index, a new machine does not know when it joined.
        let index = cluster.nodes[i].dir.join("data/console/activity.db");
        std::fs::create_dir_all(&index).unwrap();
        let listed = cluster.at(i).search_requests(Default::default(), 1, None).await.unwrap();
        assert_eq!(listed.complete_since.is_some(), is_new);
        std::fs::remove_dir(index).unwrap();
        let period = tally_domain::UnixMillis(0)..admins::now();
        let indexed = async || {
            let report = cluster.at(i).report(tally_client::Tenants::Own, period.clone(), "en").await.unwrap();
            (report.behind == 0).then_some(report)
        };
        let report = wait_for("the node has indexed its log", indexed).await;
        assert_eq!(report.complete_since.is_some(), is_new);
        assert_eq!(report.found.html.contains("complete only from"), is_new);
    }
    let mut logs = export_logs(cluster).await;
    let warnings = verify_together(basis, &logs).unwrap().remove(0).warnings;
    assert!(warnings.iter().any(|w| matches!(w.kind, WarningKind::FormerLogShort { supplied: 0, .. })), "{warnings:?}");
    assert!(warnings.iter().any(|w| matches!(w.kind, WarningKind::NodeExcluded { version: 2, .. })), "{warnings:?}");
    logs.push(old_log);
    let former: Vec<_> = verify_together(basis, &logs).unwrap().iter().map(|report| report.is_former_machine).collect();
    assert_eq!(former, [false, false, false, true]);
    // The old machine's log cannot substitute for the new machine's, and must match what its peers saw.
    let new_log = logs.remove(2);
    logs[2].entries.splice(1..1, new_log.entries);
    let problems: Vec<_> = verify_together(basis, &logs).unwrap_err().into_iter().map(|found| found.problem).collect();
    assert!(problems.contains(&Problem::LogMissing));
    assert!(problems.iter().any(|p| matches!(p, Problem::Bundle(BundleProblem::FormerLogDiffers { .. }))));
}

#[tokio::test]
async fn roster_change_survives_a_lost_voter_an_expired_bundle_and_a_kill_at_each_write() {
    let (mut cluster, first) = admins::start().await;
    create_fast(&cluster.at(0)).await;
    let both = first.with_tls_key(2, 2, &"ab".repeat(32));
    let removal = first.with_nodes(9, &first.nodes_without("node-3"), &[]);
    // Accepting a node's removal is not consent to its new TLS key.
    [0, 2].into_iter().for_each(|i| cluster.accept(i, &first, &both, &[]));
    cluster.accept(1, &first, &removal, &[]);
    propose_until(&cluster, &both, "node-2: NODE_NOT_ACCEPTED, its operator has accepted a change for").await;
    only_the_first_node_votes(&mut cluster, &first, &both).await;
    let machine = cluster.new_machine(2, "signer");
    // After a restart, the second node does not even know which software version the lost node ran.
    for i in 0..2 {
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
    }
    // This replaces the consents under which the nodes were ready. The vote that has begun is still finished.
    (0..2).for_each(|i| cluster.accept(i, &first, &removal, &[]));
    wait_active(&cluster, 0, &both).await;
    wait_active(&cluster, 1, &both).await;

    let short = both.next_within(4, NO_CHANGE, &[ALICE, BOB], 12_000);
    propose(&cluster.at(0), &short).await.unwrap();
    wait_active(&cluster, 0, &short).await;
    wait_active(&cluster, 1, &short).await;
    wait_until("the bundle has expired", async || short.bundle.check_time(admins::now()).is_err()).await;
    assert_eq!(reason(sign(&cluster.at(0), message_params("late")).await), Reason::BundleExpired);
    let next = short.with_nodes(5, &short.nodes_with(&machine), &[]);
    replaces_between_kills(&mut cluster, 1, &short, &next).await;
    let again = next.with_nodes(6, &next.nodes_with(&cluster.new_machine(2, "signer")), &[]);
    replaces_between_kills(&mut cluster, 0, &next, &again).await;
    admins::verify_logs(&cluster, &[&first, &both, &short, &next, &again]).await;
}

/// Gives the last missing consent to `next`, and kills all nodes when only the first has voted.
async fn only_the_first_node_votes(cluster: &mut Cluster, active: &TestBundle, next: &TestBundle) {
    // Only one node runs at a time, so none of them can collect votes itself.
    let version = next.bundle.version();
    let digest = next.digest().0.to_vec();
    let request = v1::TellBundleRequest { version, digest, repeatable: true, ..Default::default() };
    (0..3).for_each(|i| cluster.kill(i));
    cluster.accept(1, active, next, &[]);
    let mut proof = Vec::new();
    for i in [2, 1, 0] {
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
        propose(&cluster.at(i), next).await.unwrap();
        let mut peer = PeerServiceClient::new(raw::as_node(cluster, (i + 1) % 3, i).await);
        let ready = peer.tell_bundle(v1::TellBundleRequest { ready_round: 1, ..request.clone() }).await;
        proof.push(ready.unwrap().into_inner().vote.unwrap());
        let voted = peer.tell_bundle(v1::TellBundleRequest { proof: proof.clone(), ..vote_request(next) }).await;
        assert_eq!(voted.unwrap().into_inner().vote.is_some(), i == 0, "only the last has a whole proof");
        cluster.kill(i);
    }
}

/// Replaces the third node's machine while `victim` is killed at each write. Node 0 proposes.
async fn replaces_between_kills(cluster: &mut Cluster, victim: usize, active: &TestBundle, next: &TestBundle) {
    cluster.kill(victim);
    (0..2).for_each(|i| cluster.accept(i, active, next, &[]));
    if victim != 0 {
        propose_until(cluster, next, "node-2: does not answer").await;
    }
    for write in ["bundle-seen", "bundle-ready", "bundle-vote", "bundle-active"] {
        for moment in ["before", "after"] {
            cluster.launch(victim, &[("TALLY_FAILPOINT", &format!("{write}.{moment}"))]);
            if (victim, write) == (0, "bundle-seen") {
                cluster.wait_serving(0).await;
                propose(&cluster.at(0), next).await.unwrap_err();
            }
            cluster.wait_for_crash(victim).await;
        }
    }
    cluster.pin(2, next);
    [victim, 2].into_iter().for_each(|i| cluster.launch(i, &[]));
    cluster.wait_synced(2).await;
    assert_signs(cluster, victim).await;
    let withdrawn =
        cluster.nodes[victim].tallyd().args(["--accept-node", "node-3=none", "--withdraw"]).output().unwrap();
    assert!(String::from_utf8_lossy(&withdrawn.stderr).contains("a bundle has used it"), "{withdrawn:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roster_changes_renew_a_tls_key_move_a_node_remove_a_signer_and_add_nodes() {
    let (mut cluster, first) = joining::start().await;
    let fast = create_fast(&cluster.at(0)).await;
    let renewed = cluster.authority.issue(&format!("spiffe://{CLUSTER}/node/node-1"));
    let mut nodes = first.bundle.roster().nodes.clone();
    nodes[0].next_tls_spki_sha256 = Some(renewed.spki.clone());
    let old_port = cluster.nodes[1].port;
    let port = crate::harness::ports::free();
    nodes[1].address = format!("127.0.0.1:{port}");
    let both = first.with_nodes(2, &nodes, &[]);
    cluster.change_nodes(&first, &both).await;
    cluster.stop(1);
    cluster.nodes[1].port = port;
    for file in ["node-2/node.toml", "payouts-1/profile.toml"].map(|file| cluster.dir.path().join(file)) {
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(file, text.replace(&format!(":{old_port}\""), &format!(":{port}\""))).unwrap();
    }
    cluster.launch(1, &[]);
    cluster.wait_serving(1).await;

    let only_new = both.next_from_cli(&cluster, "--drop-old-tls-key node-1");
    assert_eq!(reason(propose(&cluster.at(0), &only_new).await), Reason::BundleRoster);
    std::fs::remove_file(cluster.nodes[0].dir.join("node.key")).unwrap();
    renewed.write(&cluster.nodes[0].dir, "node");
    cluster.sighup(0);
    poll_request(&cluster, 0, "reloads", async |c: Client| propose(&c, &only_new).await.ok()).await;
    // Wait for the third node too, because it receives the successor bundle below.
    for i in 0..3 {
        wait_active(&cluster, i, &only_new).await;
    }
    assert_signs(&cluster, 0).await;

    let two = only_new.with_nodes(4, &only_new.nodes_without("node-3"), &[]);
    cluster.accept(0, &only_new, &two, &[]);
    propose_until(&cluster, &two, "node-1: NODE_ALIVE").await;
    let unwanted = cluster.at(2);
    let name = propose(&unwanted, &two).await.unwrap().proposal.name;
    let vetoed = unwanted.veto(&unwanted.seal(RequestParams::veto_policy(name).unwrap()).unwrap()).await;
    assert_eq!(reason(vetoed), Reason::Participants, "a node's veto of its own removal is not final");
    (0..2).for_each(|i| cluster.accept(i, &only_new, &two, &["--even-if-alive"]));
    wait_active(&cluster, 0, &two).await;
    wait_active(&cluster, 1, &two).await;
    assert!(sign(&cluster.at(2), message_params("out")).await.is_err());
    poll_request(&cluster, 2, "is told", async |_| cluster.log_of(2).find("another machine has replaced it")).await;
    assert_signs(&cluster, 0).await;
    let joined = cluster.add_node("witness", &two).await;
    let replaced = cluster.replace_node(3, &joined).await;
    let grown = joining::a_signer_joins_and_gets_a_share(&mut cluster, &replaced, &fast).await;
    let last = joining::signing_continues_during_a_replacement(&mut cluster, &grown, &fast).await;
    admins::verify_logs(&cluster, &[&first, &both, &only_new, &two, &joined, &replaced, &grown, &last]).await;
    joining::unrecoverable_disks_are_reported(&mut cluster).await;
}

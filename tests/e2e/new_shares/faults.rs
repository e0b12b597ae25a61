//! Share changes for the key `fast` (2 of nodes 1 to 3), with nodes that are malicious, compete, or have missed a
//! signature.

use super::*;
use crate::harness::wait::wait_until;
use crate::harness::{raw, telemetry};
use crate::rollback::wait_accepted;
use prost::Message as _;
use tally_domain::RequestId;
use tally_domain::boot::SignedMessage;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::KeyCertificate;
use tally_domain::key::epoch::EpochCertificate;
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;

fn bundle_digest(cluster: &Cluster) -> Vec<u8> {
    tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap().digest().0.to_vec()
}

fn forwarded_request(cluster: &Cluster, intent: &SignedIntent) -> v1::PassedOrder {
    let intent = Some(raw::envelope_of(intent));
    v1::PassedOrder { intent, bundle_digest: bundle_digest(cluster), approvals: Vec::new() }
}

pub async fn an_impostor_cannot_lead_itself_to_a_share(cluster: &Cluster) {
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 2, 1).await);
    for (change, expected) in [
        (ShareChange::Refresh, Reason::ParameterRange),
        (reshare(2, &[0, 1, 2]), Reason::ParameterRange),
        (ShareChange::Repair([node(2)].into()), Reason::RepairNotAccepted),
    ] {
        let params = Some(forwarded_request(cluster, &change_intent(cluster, "fast", change)));
        let dealers = vec!["node-1".into(), "node-2".into()];
        let proposal = v1::ProposeSharesRequest { order: params, session: vec![7; 16], epoch: 99, dealers };
        assert_eq!(raw::reason_and_code(peer.propose_shares(proposal).await).1, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_term_names_its_dealer() {
    let (cluster, fast) = &mut start_with_fast().await;
    let lie = cluster.dir.path().join("cheat");
    let before = record(cluster, 0, "fast");
    std::fs::write(&lie, "deal seal").unwrap();
    cluster.kill(1);
    start(cluster, 1, &[("TALLY_CHEAT", lie.to_str().unwrap())]).await;
    wait_all_connected(cluster).await;
    let refused = change(cluster, "fast", ShareChange::Refresh).await.unwrap_err().refused().unwrap().clone();
    wait_sessions_idle(cluster, 0..3).await;
    // The honest node that checks the wrong term first names its dealer, and ends the session for the other one.
    let finder = if refused.reason == Reason::SessionAborted {
        2
    } else {
        assert_eq!((refused.reason, refused.metadata["node"].as_str()), (Reason::ProtocolViolation, "node-2"));
        0
    };
    assert!(telemetry::metric_value(cluster, finder, "tally_blame_total{peer=\"node-2\"}") >= 1.0, "{refused:?}");
    std::fs::remove_file(lie).unwrap();
    assert_eq!(record(cluster, 0, "fast"), before);
    assert_fast_signs(cluster, 0, fast).await;
    assert_clean_history(cluster).await;
}

/// Acting as node 5, collects the other nodes' votes for prepared shares and withholds the quorum certificate.
async fn collect_votes(cluster: &Cluster, intent: &SignedIntent) -> v1::AnnounceEpochRequest {
    let sql = "SELECT record FROM key_epoch WHERE name = 'fast' AND state = 'prepared'";
    let record = database(cluster, 0).query_row(sql, [], |row| row.get(0)).unwrap();
    let request = v1::ProposeEpochRequest { order: Some(forwarded_request(cluster, intent)), record };
    let read = |reported: v1::Statement| SignedMessage::decode(reported.encode_to_vec().as_slice()).unwrap();
    let mut statements = Vec::new();
    let mut votes = Vec::new();
    for i in 0..4 {
        let mut peer = PeerServiceClient::new(raw::as_node(cluster, 4, i).await);
        wait_sessions_idle(cluster, [i]).await;
        let reported = peer.propose_epoch(request.clone()).await.unwrap().into_inner();
        votes.extend(reported.vote.map(read));
        statements.extend(reported.holder.map(read));
    }
    let certificate = EpochCertificate { holders: KeyCertificate { signed_records: statements }, votes };
    v1::AnnounceEpochRequest { certificate: certificate.encode_to_vec() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rival_waits_for_the_leader_that_has_the_votes() {
    let (cluster, _) = &mut start_with_fast().await;
    let [first, rival] =
        [reshare(2, &[0, 1, 3]), ShareChange::Refresh].map(|change| change_intent(cluster, "fast", change));
    prepare_shares(cluster, &first).await;
    cluster.kill(4);
    let of_first = collect_votes(cluster, &first).await;
    assert_eq!(refusal(submit_change(cluster, 0, &rival).await, "leader"), (Reason::KeyChanging, "node-5".into()));

    // The leader denies that it is running a change, and later announces both quorum certificates anyway.
    start(cluster, 4, &[]).await;
    wait_all_connected(cluster).await;
    prepare_shares(cluster, &rival).await;
    let of_rival = collect_votes(cluster, &rival).await;
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 4, 0).await);
    assert_eq!(raw::reason_and_code(peer.announce_epoch(of_first).await).1, Reason::KeyChanging);
    assert!(submit_change(cluster, 0, &first).await.unwrap().switched);
    peer.announce_epoch(of_rival).await.unwrap();
    assert_eq!(reason(submit_change(cluster, 0, &first).await), Reason::StaleEpoch);
    wait_confirmed(cluster, 0, &rival, &[]).await;
    assert_clean_history(cluster).await;
}

/// Returns node 1's recovery report on a request, for a leader in `epoch`.
async fn report(cluster: &Cluster, intent: &SignedIntent, epoch: u32) -> Result<v1::RecoverResponse, tonic::Status> {
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 1, 0).await);
    let request = v1::RecoverRequest { intent: Some(raw::envelope_of(intent)), epoch };
    peer.recover(request).await.map(tonic::Response::into_inner)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_of_another_epoch_are_refused() {
    let (cluster, _) = &start_with_fast().await;
    let intent = cluster.at(0).seal(message_params("stale")).unwrap();
    let active = record(cluster, 0, "fast").epoch.0;
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 1, 0).await);
    for epoch in [0, 1, active - 1, active + 1] {
        let proposal = v1::ProposeSignRequest {
            session: vec![8; 16],
            intent: Some(raw::envelope_of(&intent)),
            attempt: 1,
            signers: vec![1, 2],
            bundle_digest: bundle_digest(cluster),
            epoch,
            ..Default::default()
        };
        assert_eq!(raw::reason_and_code(peer.propose_sign(proposal).await).1, Reason::StaleEpoch, "epoch {epoch}");
    }
    assert_eq!(cluster.at(0).node().await.unwrap().bans, []);
    // A node that could still sign with older shares than the leader's must not report that it has no attempts.
    assert_eq!(raw::reason_and_code(report(cluster, &intent, active + 1).await).1, Reason::StaleEpoch);
    for epoch in [0, active] {
        assert!(report(cluster, &intent, epoch).await.unwrap().attempts.is_empty());
    }
    assert_clean_history(cluster).await;
}

/// Inserts into a stopped node's database the row that state sync stores for a signed request.
fn insert_synced_row(cluster: &Cluster, i: usize, intent: &SignedIntent) {
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let digest = tally_signer::admit::verify_intent(&bundle, intent.envelope().clone()).unwrap().digest();
    let reported = InheritedRequest::new(intent.intent().tenant.clone(), intent.request_id(), digest);
    let reported = InheritedRequest { completed: true, ..reported };
    let row = rusqlite::params![reported.tenant.as_str(), reported.request.0, reported.to_bytes()];
    database(cluster, i).execute("INSERT INTO bound_request VALUES (?1, ?2, ?3)", row).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_has_one_signature_across_a_reshare() {
    let (cluster, fast) = &mut start_with_fast().await;
    let seal = cluster.at(0);
    let yields = RequestId([9; 16]);
    for i in 2..5 {
        let too_long = seal.seal(message_params("long").request_id(yields).valid_for(3_600_000)).unwrap();
        assert_eq!(reason(signature(cluster, i, &too_long).await), Reason::ValidityTooLong);
        cluster.kill(i);
    }
    let intents = [message_params("once"), message_params("shorter").request_id(yields), message_params("told")]
        .map(|params| seal.seal(params).unwrap());
    let [intent, shorter, reported] = &intents;
    let first = signature(cluster, 0, intent).await.unwrap();
    signature(cluster, 0, shorter).await.unwrap();
    for i in 0..2 {
        cluster.kill(i);
        insert_synced_row(cluster, i, reported);
    }
    (0..5).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    wait_all_connected(cluster).await;
    let another = |intent: &SignedIntent| seal.seal(message_params("twice").request_id(intent.request_id())).unwrap();
    assert_eq!(raw::reason_and_code(report(cluster, reported, 0).await).1, Reason::InDoubt);
    assert_eq!(raw::reason_and_code(report(cluster, &another(reported), 0).await).1, Reason::RequestIdConflict);

    // A node that has not switched yet has nothing to copy either.
    change_and_confirm(cluster, "fast", reshare(3, &[0, 1, 2, 3, 4])).await;
    wait_no_epoch_rows(cluster, 4, "until = -1").await;
    (0..2).for_each(|i| cluster.kill(i));
    let newcomer = 4;
    assert_fast_signs(cluster, newcomer, fast).await;
    for intent in &intents {
        assert_eq!(reason(signature(cluster, newcomer, &another(intent)).await), Reason::RequestIdConflict);
    }
    assert_eq!(reason(signature(cluster, newcomer, intent).await), Reason::InDoubt);
    for i in 0..2 {
        start(cluster, i, &[]).await;
    }
    wait_all_connected(cluster).await;
    assert_eq!(signature(cluster, newcomer, intent).await.unwrap().signature, first.signature);
    assert_clean_history(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_that_a_restored_holder_forgot_are_copied_from_another() {
    let rule = r#"@id("reshare") permit (principal in Group::"operators", action == Action::"reshare_key", resource);"#;
    let cluster = &mut Cluster::prepare(3).with_rules(rule).started().await;
    create_fast(&cluster.at(0)).await;
    wait_key_active(cluster, 1, "fast").await;
    (0..2).for_each(|i| cluster.stop(i));
    let data = cluster.nodes[1].dir.join("data");
    let copy = cluster.nodes[1].dir.join("copy");
    assert!(std::process::Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    start(cluster, 1, &[]).await;
    let intent = cluster.at(1).sign_intent(message_params("only node-3 remembers")).unwrap();
    signature(cluster, 1, &intent).await.unwrap();
    wait_sessions_idle(cluster, 1..3).await;

    cluster.stop(1);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    cluster.launch(1, &[]);
    wait_until("node-2 stops", async || cluster.at(1).node().await.is_ok_and(|node| node.recovering)).await;
    wait_until("node-3 fences it", async || cluster.at(2).node().await.unwrap().peers.iter().any(|p| p.fenced)).await;
    cluster.stop(2);
    for i in [0, 2] {
        assert!(cluster.nodes[i].tallyd().args(["--accept-restore", "node-2"]).output().unwrap().status.success());
    }
    cluster.launch(0, &[]);
    cluster.launch(2, &[("TALLY_FAILPOINT", "epoch-switch.before")]);
    cluster.wait_all_serving().await;
    wait_all_connected(cluster).await;
    wait_accepted(cluster, 1, &[0, 2]).await;

    change(cluster, "fast", reshare(2, &[0, 1])).await.unwrap();
    cluster.wait_for_crash(2).await;
    start(cluster, 2, &[]).await;
    for i in 0..2 {
        wait_no_epoch_rows(cluster, i, "until = -1").await;
        let answer = cluster.at(i).used_ids(&key("fast"), &[intent.request_id()]).await.unwrap();
        assert_eq!(answer.used, [(intent.request_id(), Some(intent.intent().digest()))]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_missed_a_reshare_does_not_cancel_what_the_new_holders_signed() {
    let (cluster, _) = &mut start_with_fast().await;
    let intent = cluster.at(1).sign_intent(message_params("signed later")).unwrap();
    [0, 2].into_iter().for_each(|i| cluster.kill(i));
    cluster.at(1).once().sign(&intent).await.unwrap_err();
    cluster.kill(1);
    for i in [0, 2] {
        start(cluster, i, &[]).await;
    }
    wait_confirmed(cluster, 0, &change_intent(cluster, "fast", reshare(2, &[2, 3, 4])), &[node(1)]).await;
    wait_no_epoch_rows(cluster, 3, "until = -1").await;
    [0, 2].into_iter().for_each(|i| cluster.kill(i));
    signature(cluster, 3, &intent).await.unwrap();
    (3..5).for_each(|i| cluster.kill(i));

    let behind = cluster.pause_at(1, "epoch-switch.before");
    for i in 0..2 {
        start(cluster, i, &[]).await;
    }
    behind.wait_reached().await;
    assert_eq!(reason(cluster.at(1).once().cancel_request(intent.request_id()).await), Reason::InDoubt);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn departing_holder_must_vote_and_then_rules_out_no_signature() {
    let (cluster, _) = &mut start_with_fast().await;
    // With t = n, one holder's word suffices for a denial or a cancellation.
    change_and_confirm(cluster, "fast", reshare(3, &[0, 1, 2])).await;
    wait_no_epoch_rows(cluster, 1, "until = -1").await;
    let moving = change_intent(cluster, "fast", reshare(2, &[2, 3, 4]));
    prepare_shares(cluster, &moving).await;
    cluster.kill(1);
    let without_vote = cluster.at(0).once().change_shares(&moving).await;
    assert_eq!(refusal(without_vote, "waits_for"), (Reason::Participants, "node-2".into()));

    start(cluster, 1, &[("TALLY_FAILPOINT", "epoch-switch.before")]).await;
    wait_all_connected(cluster).await;
    submit_change(cluster, 0, &moving).await.unwrap();
    cluster.wait_for_crash(1).await;
    let intent = cluster.at(3).sign_intent(message_params("new holders")).unwrap();
    signature(cluster, 3, &intent).await.unwrap();
    [0, 2, 3, 4].into_iter().for_each(|i| cluster.kill(i));

    start(cluster, 1, &[]).await;
    let alone = cluster.at(1).once();
    alone.sign(&intent).await.unwrap_err();
    assert_eq!(reason(alone.cancel_request(intent.request_id()).await), Reason::InDoubt);
    let denial = alone.sign(&intent).await.unwrap_err();
    assert!(denial.refused().unwrap().metadata.contains_key(tally_domain::Refusal::MAY_BE_SIGNED_KEY), "{denial:?}");
}

//! Share changes for the key `fast` (2 of nodes 1 to 3), with nodes that are malicious, compete, or have missed a
//! signature.

use super::*;
use crate::harness::{raw, watch};
use prost::Message as _;
use tally_domain::RequestId;
use tally_domain::boot::Statement;
use tally_domain::bound::BoundRequest;
use tally_domain::key::KeyCertificate;
use tally_domain::key::epoch::EpochCertificate;
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;

fn bundle_digest(cluster: &Cluster) -> Vec<u8> {
    tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap().digest().0.to_vec()
}

fn passed(cluster: &Cluster, intent: &SealedIntent) -> v1::PassedOrder {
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
        let order = Some(passed(cluster, &order(cluster, "fast", change)));
        let dealers = vec!["node-1".into(), "node-2".into()];
        let proposal = v1::ProposeSharesRequest { order, session: vec![7; 16], epoch: 99, dealers };
        assert_eq!(raw::typed(peer.propose_shares(proposal).await).1, expected);
    }
}

pub async fn a_wrong_term_names_its_dealer(cluster: &mut Cluster, fast: &[u8]) {
    let (lie, before) = (cluster.dir.path().join("cheat"), record(cluster, 0, "fast"));
    std::fs::write(&lie, "deal seal").unwrap();
    cluster.kill(1);
    start(cluster, 1, &[("TALLY_CHEAT", lie.to_str().unwrap())]).await;
    all_meet(cluster).await;
    let refused = change(cluster, "fast", ShareChange::Refresh).await.unwrap_err().refused().unwrap().clone();
    sessions_end(cluster, 0..3).await;
    // The honest node that checks the wrong term first names its dealer, and ends the session for the other one.
    let finder = if refused.reason == Reason::SessionAborted {
        2
    } else {
        assert_eq!((refused.reason, refused.metadata["node"].as_str()), (Reason::ProtocolViolation, "node-2"));
        0
    };
    assert!(watch::number(cluster, finder, "tally_blame_total{peer=\"node-2\"}") >= 1.0, "{refused:?}");
    std::fs::remove_file(lie).unwrap();
    assert_eq!(record(cluster, 0, "fast"), before);
    fast_signs(cluster, 0, fast).await;
}

/// Acting as node 5, collects the other nodes' votes for prepared shares and withholds the quorum certificate.
async fn certified(cluster: &Cluster, intent: &SealedIntent) -> v1::AnnounceEpochRequest {
    let sql = "SELECT record FROM key_epoch WHERE name = 'fast' AND state = 'prepared'";
    let record = database(cluster, 0).query_row(sql, [], |row| row.get(0)).unwrap();
    let request = v1::ProposeEpochRequest { order: Some(passed(cluster, intent)), record };
    let read = |said: v1::Statement| Statement::decode(said.encode_to_vec().as_slice()).unwrap();
    let (mut statements, mut votes) = (Vec::new(), Vec::new());
    for i in 0..4 {
        let mut peer = PeerServiceClient::new(raw::as_node(cluster, 4, i).await);
        sessions_end(cluster, [i]).await;
        let said = peer.propose_epoch(request.clone()).await.unwrap().into_inner();
        votes.extend(said.vote.map(read));
        statements.extend(said.holder.map(read));
    }
    let certificate = EpochCertificate { holders: KeyCertificate { statements }, votes };
    v1::AnnounceEpochRequest { certificate: certificate.encode_to_vec() }
}

pub async fn a_rival_waits_for_the_leader_that_has_the_votes(cluster: &mut Cluster) {
    let [first, rival] = [reshare(2, &[0, 1, 3]), ShareChange::Refresh].map(|change| order(cluster, "fast", change));
    prepared(cluster, &first).await;
    cluster.kill(4);
    let of_first = certified(cluster, &first).await;
    assert_eq!(refusal(ordered(cluster, 0, &rival).await, "leader"), (Reason::KeyChanging, "node-5".into()));

    // The leader denies that it is running a change, and later announces both quorum certificates anyway.
    start(cluster, 4, &[]).await;
    all_meet(cluster).await;
    prepared(cluster, &rival).await;
    let of_rival = certified(cluster, &rival).await;
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 4, 0).await);
    assert_eq!(raw::typed(peer.announce_epoch(of_first).await).1, Reason::KeyChanging);
    assert!(ordered(cluster, 0, &first).await.unwrap().switched);
    peer.announce_epoch(of_rival).await.unwrap();
    assert_eq!(reason(ordered(cluster, 0, &first).await), Reason::StaleEpoch);
    confirmed(cluster, 0, &rival, &[]).await;
}

/// Returns node 1's recovery report on a request, for a leader in `epoch`.
async fn report(cluster: &Cluster, intent: &SealedIntent, epoch: u32) -> Result<v1::RecoverResponse, tonic::Status> {
    let mut peer = PeerServiceClient::new(raw::as_node(cluster, 1, 0).await);
    let request = v1::RecoverRequest { intent: Some(raw::envelope_of(intent)), epoch };
    peer.recover(request).await.map(tonic::Response::into_inner)
}

pub async fn peers_of_another_epoch_are_refused(cluster: &Cluster) {
    let (intent, active) = (cluster.at(0).seal(say("stale")).unwrap(), record(cluster, 0, "fast").epoch.0);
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
        assert_eq!(raw::typed(peer.propose_sign(proposal).await).1, Reason::StaleEpoch, "epoch {epoch}");
    }
    assert_eq!(cluster.at(0).node().await.unwrap().bans, []);
    // A node that could still sign with older shares than the leader's must not report that it has no attempts.
    assert_eq!(raw::typed(report(cluster, &intent, active + 1).await).1, Reason::StaleEpoch);
    for epoch in [0, active] {
        assert!(report(cluster, &intent, epoch).await.unwrap().attempts.is_empty());
    }
}

/// Inserts into a stopped node's database the row that state sync stores for a signed request.
fn tell(cluster: &Cluster, i: usize, intent: &SealedIntent) {
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let digest = tally_signer::admit::open(&bundle, intent.envelope().clone()).unwrap().digest();
    let told = BoundRequest::new(intent.intent().tenant.clone(), intent.request_id(), digest);
    let told = BoundRequest { completed: true, ..told };
    let row = rusqlite::params![told.tenant.as_str(), told.request.0, told.to_bytes()];
    database(cluster, i).execute("INSERT INTO bound_request VALUES (?1, ?2, ?3)", row).unwrap();
}

pub async fn an_id_has_one_signature_across_a_reshare(cluster: &mut Cluster, fast: &[u8]) {
    let (seal, yields) = (cluster.at(0), RequestId([9; 16]));
    // Until it has copied the request IDs, the leader needs the former holders, which may be among the nodes killed
    // below.
    none_left(cluster, 0, "until = -1").await;
    for i in 2..5 {
        let too_long = seal.seal(say("long").request_id(yields).valid_for(3_600_000)).unwrap();
        assert_eq!(reason(signature(cluster, i, &too_long).await), Reason::ValidityTooLong);
        cluster.kill(i);
    }
    let intents = [say("once"), say("shorter").request_id(yields), say("told")].map(|order| seal.seal(order).unwrap());
    let [intent, shorter, told] = &intents;
    let first = signature(cluster, 0, intent).await.unwrap();
    signature(cluster, 0, shorter).await.unwrap();
    for i in 0..2 {
        cluster.kill(i);
        tell(cluster, i, told);
    }
    (0..5).for_each(|i| cluster.launch(i, &[]));
    cluster.all_serving().await;
    all_meet(cluster).await;
    let another = |intent: &SealedIntent| seal.seal(say("twice").request_id(intent.request_id())).unwrap();
    assert_eq!(raw::typed(report(cluster, told, 0).await).1, Reason::InDoubt);
    assert_eq!(raw::typed(report(cluster, &another(told), 0).await).1, Reason::RequestIdConflict);

    // A node that has not switched yet has nothing to copy either.
    changed(cluster, "fast", reshare(3, &[0, 1, 2, 3, 4])).await;
    none_left(cluster, 4, "until = -1").await;
    (0..2).for_each(|i| cluster.kill(i));
    let newcomer = 4;
    fast_signs(cluster, newcomer, fast).await;
    for intent in &intents {
        assert_eq!(reason(signature(cluster, newcomer, &another(intent)).await), Reason::RequestIdConflict);
    }
    assert_eq!(reason(signature(cluster, newcomer, intent).await), Reason::InDoubt);
    for i in 0..2 {
        start(cluster, i, &[]).await;
    }
    all_meet(cluster).await;
    assert_eq!(signature(cluster, newcomer, intent).await.unwrap().signature, first.signature);
}

//! Invalid and unauthorized freeze and unfreeze requests.

use crate::freezes::{announce, freeze, key_scope, signed_freezes, unfreeze_intent};
use crate::harness::cluster::Cluster;
use crate::harness::raw;
use crate::harness::requests::*;
use tally_client::RequestParams;
use tally_domain::{Action, Reason, RequestId, Scope};
use tally_proto::v1;
use tally_proto::v1::freeze_service_client::FreezeServiceClient;
use tally_proto::v1::peer_service_client::PeerServiceClient;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_freeze_and_unfreeze_requests_are_refused_with_a_reason() {
    let cluster = Cluster::start().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    assert_eq!(reason(freeze(&client, &key_scope("nobody")).await), Reason::KeyNotFound);
    // Intents for a different action, sent to both calls.
    let reported = client.sign_intent(message_params("no freeze")).unwrap();
    assert_eq!(reason(client.freeze(&reported).await), Reason::Malformed);
    assert_eq!(reason(client.unfreeze(&reported).await), Reason::Malformed);
    let freezing = client.sign_intent(RequestParams::freeze(&Scope::All).unwrap()).unwrap();
    assert_eq!(reason(client.unfreeze(&freezing).await), Reason::Malformed);
    assert_eq!(reason(client.sign(&freezing).await), Reason::Malformed);
    let mut intent = freezing.intent().clone();
    intent.request_id = RequestId([3; 16]);
    intent.action = Action::Unfreeze;
    let mut service = FreezeServiceClient::new(raw::as_client(&cluster, 0).await);
    let request = v1::UnfreezeRequest { intent: Some(raw::signed(&cluster, &intent)) };
    assert_eq!(raw::reason_and_code(service.unfreeze(request).await).1, Reason::Malformed);
    assert_eq!(raw::reason_and_code(service.freeze(v1::FreezeRequest { intent: None }).await).1, Reason::Malformed);
    // Another client's intent, and a forged one.
    let reader = cluster.client("reader");
    assert_eq!(reason(reader.freeze(&freezing).await), Reason::UnknownClient);
    let mut forged = raw::signed(&cluster, freezing.intent());
    forged.signatures[0].signature[0] ^= 1;
    let request = v1::FreezeRequest { intent: Some(forged) };
    assert_eq!(raw::reason_and_code(service.freeze(request).await).1, Reason::IntentSignature);

    let frozen = freeze(&cluster.at(0), &key_scope("fast")).await.unwrap();
    let statement = signed_freezes(&cluster, 1, 0).await.remove(0);
    let mut changed = statement.clone();
    changed.signed.as_mut().unwrap().payload[3] ^= 1;
    for (freeze, unfreeze) in [
        (None, vec![]),
        (Some(v1::Statement::default()), vec![]),
        (Some(changed), vec![]),
        (Some(statement.clone()), vec![statement.clone()]),
        (None, vec![statement.clone()]),
        (None, vec![statement.clone(); 4]),
    ] {
        let response = announce(&cluster, 1, 2, freeze, unfreeze).await;
        assert_eq!(raw::reason_and_code(response).1, Reason::ProtocolViolation);
    }
    let mut peer = PeerServiceClient::new(raw::as_client(&cluster, 1).await);
    let by_client = peer.announce_freeze(v1::AnnounceFreezeRequest { freeze: Some(statement), unfreeze: vec![] }).await;
    assert_eq!(raw::reason_and_code(by_client).1, Reason::UnknownNode);
    // One node's vote is not a majority. A peer votes only for a client's intent that the policy permits.
    let mut peer = PeerServiceClient::new(raw::as_node(&cluster, 1, 2).await);
    let lift = unfreeze_intent(&client, &key_scope("fast"), &[&frozen]);
    let proposal =
        v1::ProposeUnfreezeRequest { intent: Some(raw::signed(&cluster, lift.intent())), approvals: Vec::new() };
    let word = peer.propose_unfreeze(proposal).await.unwrap().into_inner().statement.unwrap();
    let response = announce(&cluster, 1, 2, None, vec![word.clone()]).await;
    assert_eq!(raw::reason_and_code(response).1, Reason::ProtocolViolation);
    let response = announce(&cluster, 1, 2, None, vec![word.clone(), word]).await;
    assert_eq!(raw::reason_and_code(response).1, Reason::ProtocolViolation);
    let denied = unfreeze_intent(&reader, &key_scope("fast"), &[&frozen]);
    let proposal =
        v1::ProposeUnfreezeRequest { intent: Some(raw::signed(&cluster, denied.intent())), approvals: Vec::new() };
    assert_eq!(raw::reason_and_code(peer.propose_unfreeze(proposal).await).1, Reason::PolicyDenied);
    assert_eq!(reason(sign(&client, message_params("still frozen")).await), Reason::Frozen);
}

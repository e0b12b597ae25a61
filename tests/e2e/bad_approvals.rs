//! Invalid approvals, and requests that no approval can permit. Nodes refuse each with a specific reason.

use crate::harness::approvers::*;
use crate::harness::cluster::{Cluster, TENANT};
use crate::harness::raw;
use crate::harness::requests::*;
use crate::harness::states::{AHEAD_MS, LONG_S, restart_ahead};
use tally_client::{Client, RequestState};
use tally_domain::approval::Verdict;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Approval, ApproverName, Digest, Reason, RequestId, Tenant, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::approval_service_client::ApprovalServiceClient;
use tally_proto::v1::peer_service_client::PeerServiceClient;
use tonic::Code;

const HOUR: u64 = 60 * 60 * 1_000;

fn signed(approval: &Approval, with: &str) -> Envelope {
    approval.sign(&key_of(with))
}

async fn error_details(client: &Client, envelope: &Envelope) -> (Reason, Code, String) {
    let error = client.submit_approval(envelope).await.expect_err("this must be refused");
    let refused = error.refused().unwrap_or_else(|| panic!("not typed: {error:?}"));
    (refused.reason, refused.code, refused.metadata.get("field").cloned().unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_2_13_only_an_eligible_approvers_signature_over_the_exact_request_counts() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_board(&client).await;
    let id = submit_pending(&client, board_message("one")).await.request_id();
    let other = submit_pending(&client, board_message("two")).await.request_id();
    wait_for_verdicts(&cluster, 2, other, 0).await;
    let displayed = wait_for_verdicts(&cluster, 2, id, 0).await;
    let at = cluster.at(2);
    let good = |approver: &str| build_verdict(&displayed, approver, Verdict::Approve);
    let elsewhere = Digest([9; 32]);
    let soon = UnixMillis(displayed.expires_at.0 - 8 * HOUR);
    use {Code::*, Reason::*};
    for (description, approval, with, expected) in [
        ("of the initiator", good("carol"), "carol", (ApprovalInitiator, PermissionDenied, "")),
        ("of a person who is not asked", good("dora"), "dora", (NotAnApprover, PermissionDenied, "")),
        ("of nobody", good("erwin"), "stranger", (ApprovalSignature, Unauthenticated, "")),
        ("with another's key", good("alice"), "bob", (ApprovalSignature, Unauthenticated, "")),
        (
            "of another intent",
            Approval { intent_digest: elsewhere, ..good("alice") },
            "alice",
            (ApprovalMismatch, FailedPrecondition, "intent_digest"),
        ),
        (
            "of another text",
            Approval { summary_digest: elsewhere, ..good("alice") },
            "alice",
            (ApprovalMismatch, FailedPrecondition, "summary_digest"),
        ),
        (
            "of this for another request",
            Approval { request_id: other, ..good("alice") },
            "alice",
            (ApprovalMismatch, FailedPrecondition, "intent_digest"),
        ),
        (
            "that has expired",
            Approval { expires_at: soon, ..good("alice") },
            "alice",
            (ApprovalExpired, FailedPrecondition, ""),
        ),
        (
            "that would count for two days",
            Approval { expires_at: displayed.expires_at.plus(48 * HOUR), ..good("alice") },
            "alice",
            (ApprovalExpired, FailedPrecondition, ""),
        ),
        (
            "of another tenant",
            Approval { tenant: Tenant::parse("other").unwrap(), ..good("alice") },
            "alice",
            (Acl, PermissionDenied, ""),
        ),
        (
            "of a request that nobody made",
            Approval { request_id: RequestId([7; 16]), ..good("alice") },
            "alice",
            (RequestNotFound, NotFound, ""),
        ),
    ] {
        let (reason, code, field) = error_details(&at, &signed(&approval, with)).await;
        assert_eq!((reason, code, field.as_str()), expected, "an approval {description}");
        assert!(reason.sentence().ends_with('.'));
    }
    let malformed = key_of("alice").seal(tally_domain::approval::APPROVAL_TYPE, b"\xff".to_vec());
    assert_eq!(error_details(&at, &malformed).await.0, Malformed);
    let other_type = key_of("alice").seal(tally_domain::intent::PAYLOAD_TYPE, good("alice").to_bytes());
    assert_eq!(error_details(&at, &other_type).await.0, ApprovalSignature);
    assert_eq!(at.summary(id).await.unwrap().said, [], "nothing of it counts");

    // An approver with two keys counts once, at the same node and at another.
    at.submit_approval(&signed(&good("alice"), "alice")).await.unwrap();
    wait_for_verdicts(&cluster, 0, id, 1).await;
    for i in [2, 0] {
        assert_eq!(error_details(&cluster.at(i), &signed(&good("alice"), "alice-2")).await.0, AlreadyApproved);
        let state = cluster.at(i).request(id).await.unwrap().state;
        assert!(matches!(state, RequestState::AwaitingApproval(Some(p)) if p.said.len() == 1));
    }
    assert_eq!(at.summary(id).await.unwrap().needs[0][0].missing, [("treasury".to_owned(), 1)]);
    // Rejections from ineligible approvers are refused.
    let no = |approver: &str| build_verdict(&displayed, approver, Verdict::Reject);
    assert_eq!(error_details(&at, &signed(&no("dora"), "dora")).await.0, NotAnApprover);
    assert_eq!(error_details(&at, &signed(&no("carol"), "carol")).await.0, ApprovalInitiator);
}

fn to_proto(e: &Envelope) -> v1::Envelope {
    let signature = |s: &tally_domain::dsse::Signature| v1::EnvelopeSignature {
        key_id: s.key_id.clone(),
        signature: s.signature.clone(),
    };
    v1::Envelope {
        payload: e.payload.clone(),
        payload_type: e.payload_type.clone(),
        signatures: e.signatures.iter().map(signature).collect(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_2_13_leader_cannot_misrepresent_approvals() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_board(&client).await;
    let intent = submit_pending(&client, board_message("one")).await;
    let id = intent.request_id();
    let displayed = wait_for_verdicts(&cluster, 1, id, 0).await;
    let good = |approver: &str| build_verdict(&displayed, approver, Verdict::Approve);
    let alice = signed(&good("alice"), "alice");
    let alice_2 = signed(&good("alice"), "alice-2");
    let bob = signed(&good("bob"), "bob");
    let forged = signed(&good("bob"), "stranger");
    let initiator = signed(&good("carol"), "carol");
    let stale = signed(&Approval { summary_digest: Digest([9; 32]), ..good("bob") }, "bob");
    let rejection = signed(&build_verdict(&displayed, "bob", Verdict::Reject), "bob");
    let bundle = displayed.bundle;
    let mut service = PeerServiceClient::new(raw::as_node(&cluster, 0, 1).await);
    for (description, reported, expected) in [
        ("none", vec![], Reason::ApprovalsRequired),
        ("one", vec![&alice], Reason::ApprovalsRequired),
        ("one person twice", vec![&alice, &alice_2], Reason::AlreadyApproved),
        ("one twice", vec![&alice, &alice], Reason::AlreadyApproved),
        ("another order", vec![&bob, &alice], Reason::AlreadyApproved),
        ("a forged one", vec![&alice, &forged], Reason::ApprovalSignature),
        ("the initiator's", vec![&alice, &initiator], Reason::ApprovalInitiator),
        ("one of another text", vec![&alice, &stale], Reason::ApprovalMismatch),
        ("a rejection", vec![&alice, &rejection], Reason::Rejected),
        ("too many", vec![&alice; 33], Reason::Malformed),
    ] {
        let request = v1::ProposeSignRequest {
            session: vec![7; 16],
            intent: Some(to_proto(intent.envelope())),
            attempt: 1,
            signers: vec![1, 2],
            bundle_digest: bundle.0.to_vec(),
            approvals: reported.into_iter().map(to_proto).collect(),
            ..Default::default()
        };
        assert_eq!(raw::reason_and_code(service.propose_sign(request).await).1, expected, "{description}");
        let state = cluster.at(1).request(id).await.unwrap().state;
        assert!(matches!(state, RequestState::AwaitingApproval(_)), "{description}: {state:?}");
    }
    // A leader cannot exhaust the attempt numbers either.
    for attempt in [0, 1_000_001, u32::MAX] {
        let request = v1::ProposeSignRequest {
            session: vec![7; 16],
            intent: Some(to_proto(intent.envelope())),
            attempt,
            signers: vec![1, 2],
            bundle_digest: bundle.0.to_vec(),
            ..Default::default()
        };
        assert_eq!(raw::reason_and_code(service.propose_sign(request).await).1, Reason::ParameterRange, "{attempt}");
    }
    // Approvals from a peer are verified like those from a client.
    let is_known = |reported: Vec<&Envelope>| v1::AnnounceApprovalRequest {
        intent: Some(to_proto(intent.envelope())),
        owner: "node-1".into(),
        said: reported.into_iter().map(to_proto).collect(),
        cancelled: None,
    };
    service.announce_approval(is_known(vec![&forged, &initiator, &stale])).await.unwrap();
    assert_eq!(cluster.at(1).summary(id).await.unwrap().said, []);
    let too_many = is_known(vec![&alice; 65]);
    assert_eq!(raw::reason_and_code(service.announce_approval(too_many).await).1, Reason::ProtocolViolation);
    service.announce_approval(is_known(vec![&alice, &forged])).await.unwrap();
    assert_eq!(wait_for_verdicts(&cluster, 2, id, 1).await.said[0].person, ApproverName::parse("alice").unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_2_13_an_approval_under_another_bundle_does_not_count_before_edition_3() {
    let cluster = Cluster::prepare(3).with_edition(2).started().await;
    let client = cluster.client("payouts-1");
    create_board(&client).await;
    let intent = submit_pending(&client, board_message("one")).await;
    let displayed = wait_for_verdicts(&cluster, 1, intent.request_id(), 0).await;
    let good = signed_by(&displayed, "alice", Verdict::Approve);
    let stale = Approval { bundle: Digest([9; 32]), ..build_verdict(&displayed, "bob", Verdict::Approve) };
    let stale = signed(&stale, "bob");
    let refusal = error_details(&cluster.at(1), &stale).await;
    assert_eq!(refusal, (Reason::ApprovalMismatch, Code::FailedPrecondition, "bundle".into()));

    let mut service = PeerServiceClient::new(raw::as_node(&cluster, 0, 1).await);
    let proposal = v1::ProposeSignRequest {
        session: vec![7; 16],
        intent: Some(to_proto(intent.envelope())),
        attempt: 1,
        signers: vec![1, 2],
        bundle_digest: displayed.bundle.0.to_vec(),
        approvals: vec![to_proto(&good), to_proto(&stale)],
        ..Default::default()
    };
    assert_eq!(raw::reason_and_code(service.propose_sign(proposal).await).1, Reason::ApprovalMismatch);
    let announcement = v1::AnnounceApprovalRequest {
        intent: Some(to_proto(intent.envelope())),
        owner: "node-1".into(),
        said: vec![to_proto(&stale)],
        cancelled: None,
    };
    service.announce_approval(announcement).await.unwrap();
    let state = cluster.at(1).request(intent.request_id()).await.unwrap().state;
    assert!(matches!(&state, RequestState::AwaitingApproval(Some(pending)) if pending.said.is_empty()), "{state:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_requests_that_need_approval_are_pending_and_for_at_most_a_day() {
    let mut cluster = Cluster::start().await;
    let client = cluster.at(0);
    create_board(&client).await;
    create_fast(&client).await;
    // The policy requires no approval here, so a long validity period is refused.
    let id = RequestId([77; 16]);
    let long = || message_params("long").request_id(id);
    assert_eq!(reason(sign(&client, long().valid_for(HOUR)).await), Reason::ValidityTooLong);
    assert_eq!(client.request(id).await.unwrap().state, RequestState::Refused("VALIDITY_TOO_LONG".into()));
    // The request ID can be reused with a shorter validity, and is then bound to that intent.
    let short = client.sign_intent(long()).unwrap();
    client.sign(&short).await.unwrap();
    assert_eq!(client.request(id).await.unwrap().intent_digest, content_digest(short.envelope()));
    assert_eq!(reason(sign(&client, long().valid_for(HOUR)).await), Reason::RequestIdConflict);
    assert_eq!(reason(sign(&client, board_message("a day").valid_for(24 * HOUR)).await), Reason::ApprovalsRequired);
    for more in [25 * HOUR, u64::MAX] {
        assert_eq!(reason(sign(&client, board_message("too long").valid_for(more)).await), Reason::ValidityTooLong);
    }
    // An unauthorized client is denied, regardless of approvals.
    let reader = cluster.client("reader");
    let denied = reader.seal(board_message("not yours")).unwrap();
    assert_eq!(reason(reader.sign(&denied).await), Reason::PolicyDenied);
    assert_eq!(reason(client.summary(denied.request_id()).await), Reason::NotWaiting);
    // A request that is permitted outright is never pending.
    let intent = client.sign_intent(message_params("short")).unwrap();
    client.sign(&intent).await.unwrap();
    assert_eq!(reason(client.summary(intent.request_id()).await), Reason::NotWaiting);
    let unknown = ApprovalServiceClient::new(raw::as_client(&cluster, 0).await)
        .get_summary(v1::GetSummaryRequest { tenant: TENANT.into(), request_id: vec![1; 16], ..Default::default() })
        .await;
    assert_eq!(raw::reason_and_code(unknown), (Code::NotFound, Reason::RequestNotFound));
    let elsewhere = ApprovalServiceClient::new(raw::as_client(&cluster, 0).await)
        .list_pending(v1::ListPendingRequest { tenant: "other".into(), ended: true })
        .await;
    assert_eq!(raw::reason_and_code(elsewhere), (Code::PermissionDenied, Reason::Acl));
    // Pending requests expire.
    let brief = submit_pending(&client, board_message("brief").valid_for(LONG_S * 1_000)).await;
    let taken_back = submit_pending(&client, board_message("taken back").valid_for(LONG_S * 1_000)).await;
    client.cancel_request(taken_back.request_id()).await.unwrap();
    for i in 0..3 {
        wait_for_verdicts(&cluster, i, brief.request_id(), 0).await;
    }
    restart_ahead(&mut cluster, AHEAD_MS).await;
    let expired = async |c: Client| match c.request(brief.request_id()).await.ok()?.state {
        RequestState::Refused(word) if word == "EXPIRED" => Some(()),
        _ => None,
    };
    for i in 0..3 {
        poll_request(&cluster, i, "it must expire", expired).await;
        assert_eq!(reason(cluster.at(i).summary(brief.request_id()).await), Reason::Expired);
        let is_brief = |p: &tally_client::PendingInfo| p.request_id == brief.request_id();
        assert!(!cluster.at(i).pending().await.unwrap().iter().any(is_brief));
        let all = cluster.at(i).pending_and_ended().await.unwrap();
        assert_eq!(all.iter().find(|p| is_brief(p)).map(|p| p.state.as_str()), Some("expired"));
        let cancelled = async |c: Client| {
            let all = c.pending_and_ended().await.ok()?;
            let reported = all.into_iter().find(|p| p.request_id == taken_back.request_id())?;
            (reported.state == "cancelled").then_some(())
        };
        poll_request(&cluster, i, "what was taken back did not expire", cancelled).await;
    }
}

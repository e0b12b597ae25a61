//! Bundles that are rejected over gRPC, each with a status code, a reason and an actionable message.

use crate::harness::admins::{self, *};
use crate::harness::cluster::{Cluster, bundle_toml};
use crate::harness::raw;
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::states::{LONG_S, restart_ahead, wait_for_clock};
use std::collections::BTreeMap;
use tally_domain::Reason;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_proto::v1;
use tally_proto::v1::policy_service_client::PolicyServiceClient;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Code, reason and metadata of a refused proposal.
async fn proposal_error(cluster: &Cluster, bundle: Vec<u8>) -> (Code, Reason, BTreeMap<String, String>) {
    let mut service = PolicyServiceClient::new(raw::as_client(cluster, 0).await);
    let outcome: Result<_, Status> = service.propose(v1::ProposeRequest { bundle }).await;
    let status = outcome.as_ref().expect_err("this must be refused").clone();
    let metadata = status.get_details_error_info().unwrap().metadata.into_iter().collect();
    let (code, reason) = raw::reason_and_code(outcome);
    (code, reason, metadata)
}

/// The next bundle with one file replaced as a whole.
fn next_with_file(first: &TestBundle, file: &str, text: &str) -> Vec<u8> {
    let mut files = first.files.clone();
    files.insert("bundle.toml".into(), bundle_toml(2).into_bytes());
    files.insert(file.into(), text.as_bytes().to_vec());
    raw_bundle(first, &files, |_| {})
}

/// Builds a bundle that the normal tools would not pack: a raw protobuf body, signed by two admins.
pub fn raw_bundle(previous: &TestBundle, files: &tally_policy::Files, edit: impl FnOnce(&mut Body)) -> Vec<u8> {
    use prost::Message as _;
    let mut body = Body {
        format: 1,
        cluster: "test".into(),
        version: previous.bundle.version() + 1,
        previous: previous.digest().0.to_vec(),
        not_before_ms: now().0,
        not_after_ms: now().0 + 86_400_000,
        loosening_delay_ms: 86_400_000,
        files: files.iter().map(|(path, content)| File { path: path.clone(), content: content.clone() }).collect(),
    };
    edit(&mut body);
    let mut envelope = admin(ALICE).seal(tally_policy::BUNDLE_TYPE, body.encode_to_vec());
    envelope.signatures.extend(admin(BOB).seal(tally_policy::BUNDLE_TYPE, body.encode_to_vec()).signatures);
    envelope.encode_to_vec()
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Body {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(string, tag = "2")]
    cluster: String,
    #[prost(uint64, tag = "3")]
    version: u64,
    #[prost(bytes = "vec", tag = "4")]
    previous: Vec<u8>,
    #[prost(uint64, tag = "5")]
    not_before_ms: u64,
    #[prost(uint64, tag = "6")]
    not_after_ms: u64,
    #[prost(uint64, tag = "7")]
    loosening_delay_ms: u64,
    #[prost(message, repeated, tag = "8")]
    files: Vec<File>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct File {
    #[prost(string, tag = "1")]
    path: String,
    #[prost(bytes = "vec", tag = "2")]
    content: Vec<u8>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_bad_bundle_is_refused_with_code_reason_and_message() {
    let (cluster, first) = admins::start().await;
    let text = |file: &str| String::from_utf8(first.files[file].clone()).unwrap();
    let mut next = first.files.clone();
    next.insert("bundle.toml".into(), bundle_toml(2).into_bytes());
    let too_few = first.next(2, RESTRICTIVE, &[ALICE]).bytes();
    let twice = first.next(2, RESTRICTIVE, &[ALICE, ALICE]).bytes();
    let stranger = first.next(2, RESTRICTIVE, &[ALICE, 9]).bytes();
    let expired =
        raw_bundle(&first, &next, |b| (b.not_before_ms, b.not_after_ms) = (now().0 - 90_000_000, now().0 - 3_600_000));
    // Without a change, it would be a scheduled renewal.
    let changed = first.next(2, RESTRICTIVE, &[ALICE, BOB]).files;
    let future = raw_bundle(&first, &changed, |b| b.not_before_ms += 3_600_000);
    let unknown_layout = raw_bundle(&first, &next, |b| b.format = 2);
    let gap = raw_bundle(&first, &next, |b| b.version = 1_000_002);
    let orphan = raw_bundle(&first, &next, |b| b.previous = vec![7; 32]);
    let back = raw_bundle(&first, &next, |b| b.version = 0);
    let elsewhere = raw_bundle(&first, &next, |b| b.cluster = "other".into());
    let cedar = next_with_file(
        &first,
        "policy.cedar",
        "@id(\"a\")\npermit (principal, action == Action::\"sgin\", resource);\n",
    );
    let limit = next_with_file(
        &first,
        "limits.toml",
        "[[limit]]\nid = \"day\"\nasset = \"DAI\"\nmax = \"10\"\nper = \"24h\"\n",
    );
    let mut small = next.clone();
    let approved = text("policy.cedar").replace("@id(\"raw\")", "@id(\"raw\") @approvals(\"2 of risk\")");
    small.insert("policy.cedar".into(), approved.into_bytes());
    let group = raw_bundle(&first, &small, |_| {});
    let nodes =
        next_with_file(&first, "roster.toml", &text("roster.toml").replace("role = \"signer\"", "role = \"witness\""));
    use Code::*;
    for (description, bundle, code, reason, phrase) in [
        ("one signature too few", too_few, PermissionDenied, Reason::BundleSignatures, "1 of the 2 required admins"),
        ("one admin twice", twice, PermissionDenied, Reason::BundleSignatures, "1 of the 2 required admins"),
        ("a stranger", stranger, PermissionDenied, Reason::BundleSignatures, "does not belong to an admin"),
        ("expired", expired, FailedPrecondition, Reason::BundleExpired, "the bundle expired"),
        ("not yet", future, FailedPrecondition, Reason::BundleExpired, "not valid before"),
        (
            "unknown schema",
            unknown_layout,
            InvalidArgument,
            Reason::BundleInvalid,
            "format 2, but this program reads format 1",
        ),
        ("a gap", gap, FailedPrecondition, Reason::BundleChain, "version 1000002 does not follow"),
        ("another before it", orphan, FailedPrecondition, Reason::BundleChain, "does not follow"),
        ("a downgrade", back, FailedPrecondition, Reason::BundleDowngrade, "nodes never downgrade"),
        ("another cluster", elsewhere, FailedPrecondition, Reason::BundleChain, "cluster `other`"),
        ("a rule that Cedar rejects", cedar, InvalidArgument, Reason::BundleInvalid, "policy.cedar:2:"),
        ("a limit without decimals", limit, InvalidArgument, Reason::BundleInvalid, "DAI"),
        (
            "a group too small",
            group,
            InvalidArgument,
            Reason::BundleInvalid,
            "group `risk` has 1 approvers, fewer than the 2",
        ),
        ("other nodes", nodes, FailedPrecondition, Reason::BundleRoster, ""),
        ("no bundle", b"bundle".to_vec(), InvalidArgument, Reason::BundleInvalid, "not a signed bundle"),
        ("too large", vec![0; tally_policy::BUNDLE_MAX_BYTES + 1], InvalidArgument, Reason::Oversized, ""),
    ] {
        let (found_code, found, metadata) = proposal_error(&cluster, bundle).await;
        assert_eq!((found_code, found), (code, reason), "{description}: {metadata:?}");
        let detail = metadata.get("detail").cloned().unwrap_or_default();
        assert!(detail.contains(phrase), "{description}: {detail}");
    }
    // None of the rejected bundles is in any node's history.
    for i in 0..3 {
        assert_eq!(cluster.at(i).policy_history().await.unwrap().len(), 1);
        assert_eq!(reason(cluster.at(i).activate(2).await), Reason::BundleNotFound);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scheduled_renewal_and_a_bundle_over_960_kib_are_refused_before_edition_3() {
    let cluster = Cluster::prepare(3).with_edition(2);
    let first = admins::sign_first(&cluster, 30 * admins::DAY_MS);
    let cluster = cluster.started().await;
    let unchanged = first.next(2, NO_CHANGE, &[ALICE, BOB]).files;
    let future = raw_bundle(&first, &unchanged, |body| body.not_before_ms += 3_600_000);
    let (code, reason, metadata) = proposal_error(&cluster, future).await;
    assert_eq!((code, reason), (Code::FailedPrecondition, Reason::BundleExpired));
    assert!(metadata["detail"].contains("not valid before"), "{metadata:?}");
    let (code, reason, _) = proposal_error(&cluster, vec![0; 961 * 1024]).await;
    assert_eq!((code, reason), (Code::InvalidArgument, Reason::Oversized));
    assert_eq!(cluster.at(0).policy_history().await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_3_a_fork_is_refused_and_kept_as_evidence_once() {
    let (cluster, first) = admins::start().await;
    let one = first.next(2, PERMISSIVE, &[ALICE, BOB]);
    let other = first.next(2, RESTRICTIVE, &[BOB, CAROL]);
    admins::propose(&cluster.at(0), &one).await.unwrap();
    for i in [0, 1, 2, 0] {
        let forked = admins::propose(&cluster.at(i), &other).await.unwrap_err();
        let forked = forked.refused().unwrap();
        assert_eq!((forked.code, forked.reason), (Code::AlreadyExists, Reason::BundleForked));
        assert_eq!(forked.metadata["theirs"], other.digest().to_string());
        assert_eq!(forked.metadata["ours"], one.digest().to_string());
    }
    for i in 0..3 {
        wait_active(&cluster, i, &one).await;
    }
    sinks::assert_emitted(&cluster, 0, &["bundle.forked"]).await;
    let logs = crate::signing::export_logs(&cluster).await;
    for log in &logs {
        let events = log.entries.iter().map(|entry| tally_audit::event::Event::from_entry(entry).unwrap());
        assert_eq!(events.filter(|e| e.kind() == "bundle-forked").count(), 1, "{}", log.node);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_4_expired_bundle_blocks_signing_until_a_new_one_is_active() {
    let (mut cluster, first) = admins::prepare_within(LONG_S * 1_000);
    for i in 0..3 {
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    sign(&client, message_params("in time")).await.unwrap();
    // The clocks are set to shortly before the end, so that the bundle expires while the nodes run.
    let end = first.bundle.header().validity.unwrap().not_after;
    let soon = now().plus(2_000);
    let ahead_ms = end.0 - soon.0;
    restart_ahead(&mut cluster, ahead_ms).await;
    wait_for_clock(soon.plus(CLOCK_TOLERANCE_MS)).await;
    assert_eq!(reason(sign(&cluster.at(0), message_params("too late")).await), Reason::BundleExpired);
    assert!(Reason::BundleExpired.sentence().contains("must sign a new one"));
    // Reads still work, even after a restart, and so does proposing a new bundle.
    assert_eq!(client.keys().await.unwrap().len(), 1);
    cluster.stop(1);
    cluster.launch(1, &[("TALLY_TEST_CLOCK_OFFSET_MS", &ahead_ms.to_string())]);
    cluster.wait_serving(1).await;
    let renewed = first.next(2, NO_CHANGE, &[ALICE, BOB]);
    assert_eq!(admins::propose(&cluster.at(1), &renewed).await.unwrap().proposal.state, "active");
    sign(&client, message_params("renewed")).await.unwrap();
}

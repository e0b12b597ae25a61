//! Tenant isolation for every gRPC method. There are three callers: another tenant's client with the same rights over
//! its own objects, a same-tenant client in no group, and another tenant's auditor. The response for another tenant's
//! object must be byte-identical to that for a nonexistent one.

mod method_requests;

use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::vault::verify_audit_logs;
use crate::harness::wait::wait_for;
use crate::harness::{admins, raw};
use Expected::{AcmeData, AsIfAbsent, ClusterData, NoAcmeData, NotFound, Refusal};
use method_requests::{Objects, create_objects};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use tally_client::{Client, EventPage, EventQuery, RequestParams, RequestState, Tenants};
use tally_domain::dsse::SigningKey;
use tally_domain::{HsmScheme, Purpose, Reason, RequestId, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::batch_sign_response::Outcome;
use tally_tokenization::Call;
use tally_tokenization::pan::Form;
use tonic::transport::Channel;
use tonic_types::StatusExt as _;

/// The index of the node that holds no shares.
const WITNESS: usize = 2;

/// A request that the other tenant makes after all of acme's objects exist. A watch stream never ends, but it is
/// ordered. Once it reports this request, it has passed all of acme's.
const MARKER: RequestId = RequestId([0xee; 16]);

/// The expected response when a caller asks about acme's objects. Each object has `acme` in or next to its name.
#[derive(Debug, Clone, Copy)]
enum Expected {
    /// A response that names acme's objects.
    AcmeData,
    /// A successful response without any of acme's objects.
    NoAcmeData,
    /// A successful response, identical to that for a nonexistent object.
    AsIfAbsent,
    /// A response about the cluster, which everyone may see.
    ClusterData,
    /// This error, whichever object is requested.
    Refusal(Reason),
    /// This error, identical to the response for a nonexistent object.
    NotFound(Reason),
}

const NO_RULE: Expected = Refusal(Reason::PolicyDenied);
const OLD_EDITION: Expected = Refusal(Reason::BundleEdition);
const NO_KEY: Expected = NotFound(Reason::KeyNotFound);
const NO_DOMAIN: Expected = NotFound(Reason::DomainNotFound);
const NO_REQUEST: Expected = NotFound(Reason::RequestNotFound);
const NO_NODE: Expected = Refusal(Reason::UnknownNode);
/// Tenants share one key namespace. Only a client that may create keys learns that a name is taken.
const NAME_TAKEN: Expected = Refusal(Reason::KeyExists);
const NO_NAME: Expected = NotFound(Reason::PolicyDenied);

/// A method, with the expected response for another tenant's client, a same-tenant client in no group, and another
/// tenant's auditor.
type Row = (&'static str, [Expected; 3]);

const TABLE: [Row; 110] = [
    ("SigningService/Sign", [NO_KEY, NO_RULE, NO_KEY]),
    ("SigningService/BatchSign", [NO_KEY, NO_RULE, NO_KEY]),
    ("SigningService/GetRequest", [NO_REQUEST, AcmeData, NO_REQUEST]),
    ("SigningService/ListUsedIds", [AsIfAbsent, ClusterData, AsIfAbsent]),
    ("SigningService/ListRequests", [NoAcmeData, AcmeData, NoAcmeData]),
    ("SigningService/CancelRequest", [NO_KEY, AcmeData, NO_KEY]),
    ("SigningService/WatchRequests", [NoAcmeData, AcmeData, NoAcmeData]),
    ("ContentService/PutContent", [NoAcmeData; 3]),
    ("ApprovalService/ListPending", [NoAcmeData, AcmeData, NoAcmeData]),
    ("ApprovalService/GetSummary", [NO_REQUEST, AcmeData, NO_REQUEST]),
    ("ApprovalService/SubmitApproval", [NO_REQUEST, AcmeData, NO_REQUEST]),
    ("ActivityService/SearchRequests", [NoAcmeData, AcmeData, NoAcmeData]),
    ("ActivityService/ExportRequests", [NoAcmeData, AcmeData, NoAcmeData]),
    ("ActivityService/GetReport", [NoAcmeData, AcmeData, NoAcmeData]),
    ("ActivityService/ReportOutcome", [NO_REQUEST; 3]),
    // `balances` tests these with real summaries.
    ("ActivityService/ReportBalances", [Refusal(Reason::Malformed); 3]),
    ("ActivityService/GetBalances", [NoAcmeData; 3]),
    ("KeyService/CreateKey", [NAME_TAKEN, NO_NAME, NO_NAME]),
    // `key_import` tests these with real imports.
    ("KeyService/PrepareImport", [NO_NAME; 3]),
    ("KeyService/ListOneTimeKeys", [NoAcmeData; 3]),
    ("KeyService/CheckImport", [Refusal(Reason::ParameterRange); 3]),
    ("KeyService/ImportKey", [Refusal(Reason::Malformed); 3]),
    ("KeyService/ChangeShares", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyService/RetireKey", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyService/DestroyKey", [NO_KEY, Refusal(Reason::KeyNotRetired), NO_KEY]),
    ("KeyService/GetKey", [NO_KEY, AcmeData, AcmeData]),
    ("KeyService/ListKeys", [NoAcmeData, AcmeData, AcmeData]),
    ("KeyService/DeriveKey", [NO_KEY, ClusterData, ClusterData]),
    ("KeyWrapService/GenerateDataKey", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/Wrap", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/Unwrap", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/Rewrap", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/CreateKek", [NAME_TAKEN, NO_NAME, NO_NAME]),
    ("KeyWrapService/ChangeKek", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/GetKek", [NO_KEY, AcmeData, AcmeData]),
    ("KeyWrapService/ListKeks", [NoAcmeData, AcmeData, AcmeData]),
    ("TokenService/CreateDomain", [NAME_TAKEN, NO_NAME, NO_NAME]),
    ("TokenService/ChangeDomain", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/GetDomain", [NO_DOMAIN, AcmeData, AcmeData]),
    ("TokenService/ListDomains", [NoAcmeData, AcmeData, AcmeData]),
    ("TokenService/Tokenize", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/UpdateCard", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/Reveal", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/Search", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/GetToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/ListTokens", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/SuspendToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/ResumeToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/DeleteToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/BatchTokenize", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/BatchReveal", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("ForwardService/Forward", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("ExportService/ExportCards", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("FreezeService/Freeze", [NO_KEY, NO_RULE, NO_KEY]),
    ("FreezeService/Unfreeze", [NO_KEY, NO_RULE, NO_KEY]),
    ("FreezeService/ListFreezes", [NoAcmeData, AcmeData, AcmeData]),
    ("FreezeService/ListUnstopped", [NoAcmeData, AcmeData, AcmeData]),
    ("PolicyService/GetActive", [ClusterData, ClusterData, ClusterData]),
    ("PolicyService/Propose", [Refusal(Reason::BundleInvalid); 3]),
    ("PolicyService/Activate", [Refusal(Reason::BundleNotFound); 3]),
    ("PolicyService/Veto", [Refusal(Reason::BundleNotFound), NO_RULE, NO_RULE]),
    ("PolicyService/History", [ClusterData, ClusterData, ClusterData]),
    ("PolicyService/Simulate", [NO_KEY, NO_RULE, NO_KEY]),
    ("PolicyService/Explain", [NO_REQUEST, ClusterData, NO_REQUEST]),
    ("PolicyService/Replay", [Refusal(Reason::Acl), Refusal(Reason::Acl), Refusal(Reason::BundleInvalid)]),
    ("LimitService/GetLimits", [NoAcmeData, AcmeData, AcmeData]),
    ("AuditService/ReadEntries", [Refusal(Reason::Acl), Refusal(Reason::Acl), AcmeData]),
    ("AuditService/GetCheckpoint", [Refusal(Reason::Acl), Refusal(Reason::Acl), ClusterData]),
    ("AuditService/GetLogEvidence", [Refusal(Reason::Acl), Refusal(Reason::Acl), ClusterData]),
    ("AuditService/GetProof", [NO_REQUEST, Refusal(Reason::Acl), NO_REQUEST]),
    ("AuditService/ReadEvents", [Refusal(Reason::Acl), Refusal(Reason::Acl), AcmeData]),
    ("NodeService/GetStatus", [NoAcmeData, AcmeData, AcmeData]),
    ("NodeService/ListPeers", [ClusterData, ClusterData, ClusterData]),
    ("NodeService/GetArchive", [Refusal(Reason::Acl), Refusal(Reason::Acl), ClusterData]),
    ("NodeService/GetBackups", [ClusterData, ClusterData, ClusterData]),
    ("ReplicaService/CommitSteps", [NO_NODE; 3]),
    ("PeerService/Greet", [NO_NODE; 3]),
    ("PeerService/ProposeSign", [NO_NODE; 3]),
    ("PeerService/Presign", [NO_NODE; 3]),
    ("PeerService/ProposeKey", [NO_NODE; 3]),
    ("PeerService/Vote", [NO_NODE; 3]),
    ("PeerService/ExchangePartials", [NO_NODE; 3]),
    ("PeerService/CheckReservations", [NO_NODE; 3]),
    ("PeerService/Deliver", [NO_NODE; 3]),
    ("PeerService/Recover", [NO_NODE; 3]),
    ("PeerService/ReadOutcome", [NO_NODE; 3]),
    ("PeerService/Complete", [NO_NODE; 3]),
    ("PeerService/HandResult", [NO_NODE; 3]),
    ("PeerService/FetchKey", [NO_NODE; 3]),
    ("PeerService/AnnounceKey", [NO_NODE; 3]),
    ("PeerService/AnnounceFreeze", [NO_NODE; 3]),
    ("PeerService/FetchFreezes", [NO_NODE; 3]),
    ("PeerService/FetchUnstopped", [NO_NODE; 3]),
    ("PeerService/ProposeUnfreeze", [NO_NODE; 3]),
    ("PeerService/FetchEpoch", [NO_NODE; 3]),
    ("PeerService/ProposeShares", [NO_NODE; 3]),
    ("PeerService/ProposeEpoch", [NO_NODE; 3]),
    ("PeerService/AnnounceEpoch", [NO_NODE; 3]),
    ("PeerService/FetchKeyIds", [NO_NODE; 3]),
    ("PeerService/ProposeKeyEnd", [NO_NODE; 3]),
    ("PeerService/AnnounceKeyEnd", [NO_NODE; 3]),
    ("PeerService/FetchKeyEnds", [NO_NODE; 3]),
    ("PeerService/HandOver", [NO_NODE; 3]),
    ("PeerService/AnnounceApproval", [NO_NODE; 3]),
    ("PeerService/TellBundle", [NO_NODE; 3]),
    ("PeerService/FetchBundle", [NO_NODE; 3]),
    ("PeerService/FetchContent", [NO_NODE; 3]),
    ("PeerService/FetchActivations", [NO_NODE; 3]),
    ("PeerService/FetchShares", [NO_NODE; 3]),
    ("PeerService/Multiplex", [NO_NODE; 3]),
];

/// The methods that edition 1 refuses.
const UNDER_EDITION_ONE: [Row; 7] = [
    ("ContentService/PutContent", [Refusal(Reason::Oversized); 3]),
    ("ActivityService/ReportBalances", [OLD_EDITION; 3]),
    ("KeyService/PrepareImport", [OLD_EDITION; 3]),
    ("TokenService/UpdateCard", [NO_DOMAIN, OLD_EDITION, NO_DOMAIN]),
    ("TokenService/ListTokens", [NO_DOMAIN, OLD_EDITION, NO_DOMAIN]),
    ("ForwardService/Forward", [NO_DOMAIN, OLD_EDITION, NO_DOMAIN]),
    ("ExportService/ExportCards", [NO_DOMAIN, OLD_EDITION, NO_DOMAIN]),
];

const LIMITS: &str = r#"
[[limit]]
id = "vendor-day"
key = "acme-pay"
asset = "USDC"
max = "1_000"
per = "24h"
by = ["to"]

[[limit]]
id = "all-vendors-day"
list = "vendors"
asset = "USDC"
max = "1_000"
per = "24h"
"#;

struct Caller {
    client: Client,
    intent_key: SigningKey,
    /// One channel per node.
    channels: Vec<Channel>,
}

impl Caller {
    async fn objects(cluster: &Cluster, id: &str) -> Self {
        let mut channels = Vec::new();
        for node in 0..cluster.nodes.len() {
            channels.push(raw::connect(cluster, node, &cluster.clients[id].tls).await.unwrap());
        }
        Self { client: cluster.client(id), intent_key: cluster.clients[id].intent_key(), channels }
    }

    /// Returns the response or the full error as text, and the raw response bytes.
    async fn response_to(&self, node: usize, method: &str, message: Vec<u8>, gets: Expected) -> (String, Vec<u8>) {
        let is_enough = |response: &[u8]| match gets {
            AcmeData => mentions_acme(response),
            _ => method.ends_with("WatchRequests") && response.windows(MARKER.0.len()).any(|part| part == MARKER.0),
        };
        match raw::call_method(&self.channels[node], &format!("/tally.v1.{method}"), message, is_enough).await {
            Ok(response) if method.ends_with("BatchSign") => {
                let mut signed = v1::BatchSignResponse::decode(response.as_slice()).unwrap();
                if let Some(Outcome::Failure(failure)) = &mut signed.outcome {
                    // The metadata is unordered.
                    failure.metadata.sort_by(|a, b| a.name.cmp(&b.name));
                }
                (format!("answer {signed:?}"), response)
            }
            Ok(response) => (format!("answer {}", response.escape_ascii()), response),
            Err(status) => {
                let info = status.get_details_error_info().unwrap_or_else(|| panic!("{method}: {status:?}"));
                let facts: BTreeMap<_, _> = info.metadata.into_iter().collect();
                (format!("{:?} {} {facts:?} {}", status.code(), info.reason, status.message()), Vec::new())
            }
        }
    }

    /// Checks the responses about acme's objects against the table. Returns the mismatches.
    async fn check_responses(
        &self,
        node: usize,
        method: &str,
        gets: Expected,
        (theirs, none): (&Objects, &Objects),
    ) -> Vec<String> {
        let mut wrong = Vec::new();
        for (nth, message) in self.requests_for(method, theirs).into_iter().enumerate() {
            let (reported, response) = self.response_to(node, method, message, gets).await;
            let fits = match gets {
                AcmeData => mentions_acme(&response),
                NoAcmeData => reported.starts_with("answer") && !mentions_acme(&response),
                AsIfAbsent => {
                    let of_none = self.requests_for(method, none).swap_remove(nth);
                    reported.starts_with("answer") && reported == self.response_to(node, method, of_none, gets).await.0
                }
                ClusterData => reported.starts_with("answer"),
                Refusal(reason) => reported.contains(reason.as_str()),
                NotFound(reason) => {
                    let of_none = self.requests_for(method, none).swap_remove(nth);
                    // A witness returns `NOT_A_SIGNER` for every key.
                    let expected_text =
                        reported.contains(reason.as_str()) || node == WITNESS && reported.contains("NOT_A_SIGNER");
                    expected_text && reported == self.response_to(node, method, of_none, gets).await.0
                }
            };
            if !fits {
                let caller = &self.client.profile().client;
                wrong.push(format!("{method} ({nth}) by {caller} at node {node} must get {gets:?}: {reported}"));
            }
        }
        wrong
    }
}

fn mentions_acme(response: &[u8]) -> bool {
    response.windows(4).any(|part| part == b"acme")
}

/// Every gRPC method in the proto descriptors.
fn methods() -> Vec<String> {
    let set = prost_types::FileDescriptorSet::decode(tally_proto::FILE_DESCRIPTOR_SET).unwrap();
    let services = set.file.into_iter().flat_map(|file| file.service);
    let named = services.flat_map(|service| {
        let name = service.name().to_owned();
        service.method.into_iter().map(move |method| format!("{name}/{}", method.name()))
    });
    named.collect()
}

/// Two signers and a witness; `payouts-2` may do with its tenant's things what `payouts-1` may with acme's.
fn prepare() -> Cluster {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 2, witnesses: 1, limits: Some(LIMITS) });
    cluster.set_client_tenant("payouts-2", "other", r#"["payouts", "operators"]"#);
    cluster.set_client_tenant("audit-2", "other", r#"["auditors"]"#);
    cluster
}

fn payment(key_name: &str, whole: u128) -> RequestParams {
    RequestParams::sign_evm(key(key_name), "eip155:1", usdc(1, 0, whole * 1_000_000))
}

/// Calls the methods of `table` about acme's objects, and returns the three callers.
async fn assert_responses(cluster: &Cluster, of: &Objects, table: &[Row]) -> [Caller; 3] {
    let none = of.nonexistent();
    let marker = sign(&cluster.client_at("payouts-2", 0), message_params("marker").request_id(MARKER)).await;
    assert_eq!(reason(marker), Reason::KeyNotFound);
    let callers = [
        Caller::objects(cluster, "payouts-2").await,
        Caller::objects(cluster, "reader").await,
        Caller::objects(cluster, "audit-2").await,
    ];
    let mut wrong = Vec::new();
    // Run the list methods first. Later, each caller has its own denied requests, which name acme's objects.
    let (lists, others): (Vec<_>, Vec<_>) = table.iter().copied().partition(|(_, row)| matches!(row[0], NoAcmeData));
    for (method, row) in lists.into_iter().chain(others) {
        for (caller, gets) in callers.iter().zip(row) {
            wrong.extend(caller.check_responses(0, method, gets, (of, &none)).await);
        }
        // The object must also look nonexistent on a node other than its home node, and on the witness.
        if let NotFound(_) = row[0] {
            for node in [1, WITNESS] {
                wrong.extend(callers[0].check_responses(node, method, row[0], (of, &none)).await);
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    callers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn methods_that_edition_1_refuses_enforce_tenant_isolation() {
    let cluster = prepare().with_edition(1).started().await;
    let objects = create_objects(&cluster.client("payouts-1")).await;
    assert_responses(&cluster, &objects, &UNDER_EDITION_ONE).await;
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_enforces_tenant_isolation() {
    let reported: Vec<_> = TABLE.iter().map(|(method, _)| (*method).to_owned()).collect();
    assert_eq!(methods().iter().find(|method| !reported.contains(method)), None, "who may call it?");
    let cluster = prepare().started().await;
    let owner = cluster.client("payouts-1");
    let of = create_objects(&owner).await;
    let callers = assert_responses(&cluster, &of, &TABLE).await;
    let [stranger, reader, auditor] = callers.each_ref().map(|caller| &caller.client);
    only_the_requester_sees_message_signatures(&owner, reader, of.request).await;
    limit_usage_of_other_tenants_is_hidden(&cluster, stranger, reader, auditor).await;
    report_omits_shared_limits(&owner, reader, auditor).await;
    events_of_a_tenant_omit_shared_limits(auditor).await;
    let serial = async |client: &Client| client.node().await.unwrap().hsm.serial;
    assert_eq!(serial(stranger).await, "");
    assert_ne!(serial(auditor).await, "");
    verify_audit_logs(&cluster).await;
}

async fn only_the_requester_sees_message_signatures(owner: &Client, reader: &Client, token: RequestId) {
    let paid = owner.seal(payment("acme-pay", 250)).unwrap();
    owner.sign(&paid).await.unwrap();
    let signature = async |client: &Client, id| match client.request(id).await.unwrap().state {
        RequestState::Completed(signed) => signed.is_some(),
        other => panic!("{other:?}"),
    };
    let all = [signature(owner, token).await, signature(reader, token).await];
    assert_eq!(all, [true, false], "a token is a credential");
    assert!(signature(reader, paid.request_id()).await, "another service of the tenant may be the one that sends it");
    let listed = reader.requests(100, None).await.unwrap().requests;
    let given = |id| listed.iter().any(|r| r.request_id == id && matches!(r.state, RequestState::Completed(Some(_))));
    assert_eq!([given(token), given(paid.request_id())], [false, true]);
}

/// A payment that exceeds both limits puts their use into the report.
async fn report_omits_shared_limits(owner: &Client, reader: &Client, auditor: &Client) {
    let much = RequestParams::sign_evm(key("acme-pay"), "eip155:1", usdc(1, 1, 800_000_000));
    assert_eq!(reason(sign(owner, much).await), Reason::VelocityLimit);
    let limits = async |client: &Client, tenants| {
        let indexed = async || {
            let report = client.report(tenants, UnixMillis(0)..admins::now().plus(1), "en").await.unwrap();
            let table = report.found.tables.into_iter().find(|table| table.id == "limits")?;
            let ids: Vec<_> = table.rows.into_iter().map(|row| row.cells[0].clone()).collect();
            (!ids.is_empty()).then_some(ids)
        };
        wait_for("the report has the denial", indexed).await
    };
    assert_eq!(limits(auditor, Tenants::All).await, ["all-vendors-day", "vendor-day"]);
    assert_eq!(limits(reader, Tenants::Own).await, ["vendor-day"]);
}

/// A sink selects its tenants with the same filter.
async fn events_of_a_tenant_omit_shared_limits(auditor: &Client) {
    let limits = async |tenant: &str| {
        let types = vec!["limit".into()];
        let query = EventQuery { since: "beginning".into(), follow: false, types, tenants: vec![tenant.into()] };
        let mut ids = BTreeSet::new();
        let collect = |page: EventPage| {
            let events = page.events.iter().map(|event| event.parse::<serde_json::Value>().unwrap());
            ids.extend(events.map(|event| event["data"]["limit"].as_str().unwrap().to_owned()));
            ControlFlow::Continue(())
        };
        auditor.read_events(query, collect).await.unwrap();
        Vec::from_iter(ids)
    };
    assert_eq!(limits("*").await, ["all-vendors-day", "vendor-day"]);
    assert_eq!(limits("acme").await, ["vendor-day"]);
}

/// acme has used 250 of the vendor's daily limit of 1,000.
async fn limit_usage_of_other_tenants_is_hidden(
    cluster: &Cluster,
    stranger: &Client,
    reader: &Client,
    auditor: &Client,
) {
    create_hsm(stranger, "other-pay", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();
    let dir = cluster.dir.path().join("policy");
    let names = [
        "bundle.toml",
        "assets.toml",
        "roster.toml",
        "policy.cedar",
        "groups.toml",
        "limits.toml",
        "lists/vendors.txt",
    ];
    let packed = |file: &str, from: &str, to: &str| {
        let text = |name: &str| {
            let text = std::fs::read_to_string(dir.join(name)).unwrap();
            if name == file { text.replacen(from, to, 1) } else { text }
        };
        let files = names.iter().map(|name| ((*name).to_owned(), text(name).into_bytes())).collect();
        Some(tally_policy::SignedBundle::pack(&files, None, admins::validity(60_000)).unwrap().to_bytes())
    };
    let for_all_keys = packed("limits.toml", "key = \"acme-pay\"\n", "");
    let for_all_clients = packed("policy.cedar", "principal in Group::\"payouts\"", "principal");
    let much = stranger.seal(payment("other-pay", 800)).unwrap();
    for draft in [None, for_all_keys.clone()] {
        let reported = stranger.simulate(&much, draft.clone()).await.unwrap();
        assert_eq!((reported.verdict.as_str(), &reported.reason), ("permit", &None), "{reported:?}");
        assert!(reported.uncounted.contains(&"all-vendors-day".to_owned()), "{reported:?}");
        let reported = auditor.simulate(&much, draft).await.unwrap();
        assert_eq!((reported.reason.as_deref(), reported.uncounted.len()), (Some("VELOCITY_LIMIT"), 0), "{reported:?}");
    }
    // A tenant's own limit buckets are counted for any of its clients. With the first payment's nonce, this one would
    // replace it and share its budget.
    let own = reader.seal(RequestParams::sign_evm(key("acme-pay"), "eip155:1", usdc(1, 1, 800_000_000))).unwrap();
    let reported = reader.simulate(&own, for_all_clients).await.unwrap();
    assert_eq!(
        (reported.reason.as_deref(), reported.uncounted),
        (Some("VELOCITY_LIMIT"), vec!["all-vendors-day".to_owned()])
    );
    for call in [Call::RevealMany { rows_max: 9, form: Form::Full }, Call::TokenizeMany { rows_max: 1, import: None }] {
        let requested = stranger.seal(RequestParams::tokens(key("acme-cards"), "refund", call)).unwrap();
        assert_eq!(
            stranger.simulate(&requested, None).await.unwrap().reason.as_deref(),
            Some("TOKEN_DOMAIN_NOT_FOUND")
        );
    }
}

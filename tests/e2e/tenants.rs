//! Tenant isolation for every gRPC method. There are three callers: another tenant's client with the same rights over
//! its own objects, a same-tenant client in no group, and another tenant's auditor. The response for another tenant's
//! object must be byte-identical to that for a nonexistent one.

mod asks;

use crate::harness::cluster::{Cluster, Makeup};
use crate::harness::orders::*;
use crate::harness::vault::verified;
use crate::harness::{admins, raw};
use Gets::{Answer, NotThere, Nothing, Refusal, Theirs};
use asks::{Of, things};
use prost::Message as _;
use std::collections::BTreeMap;
use tally_client::{Client, Order, RequestState};
use tally_domain::dsse::SigningKey;
use tally_domain::{HsmScheme, Purpose, Reason, RequestId};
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
enum Gets {
    /// A response that names acme's objects.
    Theirs,
    /// A successful response without any of acme's objects.
    Nothing,
    /// A response about the cluster, which everyone may see.
    Answer,
    /// This error, whichever object is requested.
    Refusal(Reason),
    /// This error, identical to the response for a nonexistent object.
    NotThere(Reason),
}

const NO_RULE: Gets = Refusal(Reason::PolicyDenied);
const NO_KEY: Gets = NotThere(Reason::KeyNotFound);
const NO_DOMAIN: Gets = NotThere(Reason::DomainNotFound);
const NO_REQUEST: Gets = NotThere(Reason::RequestNotFound);
const NO_NODE: Gets = Refusal(Reason::UnknownNode);
/// Tenants share one key namespace. Only a client that may create keys learns that a name is taken.
const TAKEN: Gets = Refusal(Reason::KeyExists);
const NO_NAME: Gets = NotThere(Reason::PolicyDenied);

/// Each method, with the expected response for another tenant's client, a same-tenant client in no group, and another
/// tenant's auditor.
const TABLE: [(&str, [Gets; 3]); 90] = [
    ("SigningService/Sign", [NO_KEY, NO_RULE, NO_KEY]),
    ("SigningService/BatchSign", [NO_KEY, NO_RULE, NO_KEY]),
    ("SigningService/GetRequest", [NO_REQUEST, Theirs, NO_REQUEST]),
    ("SigningService/ListRequests", [Nothing, Theirs, Nothing]),
    ("SigningService/CancelRequest", [NO_KEY, Theirs, NO_KEY]),
    ("SigningService/WatchRequests", [Nothing, Theirs, Nothing]),
    ("ContentService/PutContent", [Refusal(Reason::Oversized); 3]),
    ("ApprovalService/ListPending", [Nothing, Theirs, Nothing]),
    ("ApprovalService/GetSummary", [NO_REQUEST, Theirs, NO_REQUEST]),
    ("ApprovalService/SubmitApproval", [NO_REQUEST, Theirs, NO_REQUEST]),
    ("ActivityService/SearchRequests", [Nothing, Theirs, Nothing]),
    ("ActivityService/ExportRequests", [Nothing, Theirs, Nothing]),
    ("ActivityService/GetReport", [Nothing, Theirs, Nothing]),
    ("ActivityService/ReportOutcome", [NO_REQUEST; 3]),
    ("KeyService/CreateKey", [TAKEN, NO_NAME, NO_NAME]),
    ("KeyService/ChangeShares", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyService/RetireKey", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyService/DestroyKey", [NO_KEY, Refusal(Reason::KeyNotRetired), NO_KEY]),
    ("KeyService/GetKey", [NO_KEY, Theirs, Theirs]),
    ("KeyService/ListKeys", [Nothing, Theirs, Theirs]),
    ("KeyService/DeriveKey", [NO_KEY, Answer, Answer]),
    ("KeyWrapService/GenerateDataKey", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/Wrap", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/Unwrap", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/Rewrap", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/CreateKek", [TAKEN, NO_NAME, NO_NAME]),
    ("KeyWrapService/ChangeKek", [NO_KEY, NO_RULE, NO_KEY]),
    ("KeyWrapService/GetKek", [NO_KEY, Theirs, Theirs]),
    ("KeyWrapService/ListKeks", [Nothing, Theirs, Theirs]),
    ("TokenService/CreateDomain", [TAKEN, NO_NAME, NO_NAME]),
    ("TokenService/ChangeDomain", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/GetDomain", [NO_DOMAIN, Theirs, Theirs]),
    ("TokenService/ListDomains", [Nothing, Theirs, Theirs]),
    ("TokenService/Tokenize", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/Reveal", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/Search", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/GetToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/SuspendToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/ResumeToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/DeleteToken", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/BatchTokenize", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("TokenService/BatchReveal", [NO_DOMAIN, NO_RULE, NO_DOMAIN]),
    ("FreezeService/Freeze", [NO_KEY, NO_RULE, NO_KEY]),
    ("FreezeService/Unfreeze", [NO_KEY, NO_RULE, NO_KEY]),
    ("FreezeService/ListFreezes", [Nothing, Theirs, Theirs]),
    ("PolicyService/GetActive", [Answer, Answer, Answer]),
    ("PolicyService/Propose", [Refusal(Reason::BundleInvalid); 3]),
    ("PolicyService/Activate", [Refusal(Reason::BundleNotFound); 3]),
    ("PolicyService/Veto", [Refusal(Reason::BundleNotFound), NO_RULE, NO_RULE]),
    ("PolicyService/History", [Answer, Answer, Answer]),
    ("PolicyService/Simulate", [NO_KEY, NO_RULE, NO_KEY]),
    ("PolicyService/Explain", [NO_REQUEST, Answer, NO_REQUEST]),
    ("PolicyService/Replay", [Refusal(Reason::Acl), Refusal(Reason::Acl), Refusal(Reason::BundleInvalid)]),
    ("LimitService/GetLimits", [Nothing, Theirs, Theirs]),
    ("AuditService/ReadEntries", [Refusal(Reason::Acl), Refusal(Reason::Acl), Theirs]),
    ("AuditService/GetCheckpoint", [Refusal(Reason::Acl), Refusal(Reason::Acl), Answer]),
    ("AuditService/ReadEvents", [Refusal(Reason::Acl), Refusal(Reason::Acl), Theirs]),
    ("NodeService/GetStatus", [Nothing, Theirs, Theirs]),
    ("NodeService/ListPeers", [Answer, Answer, Answer]),
    ("NodeService/GetBackups", [Answer, Answer, Answer]),
    ("ReplicaService/CommitSteps", [NO_NODE; 3]),
    ("PeerService/Greet", [NO_NODE; 3]),
    ("PeerService/ProposeSign", [NO_NODE; 3]),
    ("PeerService/Presign", [NO_NODE; 3]),
    ("PeerService/ProposeKey", [NO_NODE; 3]),
    ("PeerService/Vote", [NO_NODE; 3]),
    ("PeerService/Deliver", [NO_NODE; 3]),
    ("PeerService/Recover", [NO_NODE; 3]),
    ("PeerService/Complete", [NO_NODE; 3]),
    ("PeerService/HandResult", [NO_NODE; 3]),
    ("PeerService/FetchKey", [NO_NODE; 3]),
    ("PeerService/AnnounceKey", [NO_NODE; 3]),
    ("PeerService/AnnounceFreeze", [NO_NODE; 3]),
    ("PeerService/FetchFreezes", [NO_NODE; 3]),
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

/// A calling client.
struct Caller {
    client: Client,
    intent_key: SigningKey,
    /// One channel per node.
    channels: Vec<Channel>,
}

impl Caller {
    async fn of(cluster: &Cluster, id: &str) -> Self {
        let mut channels = Vec::new();
        for node in 0..cluster.nodes.len() {
            channels.push(raw::connect(cluster, node, &cluster.clients[id].tls).await.unwrap());
        }
        Self { client: cluster.client(id), intent_key: cluster.clients[id].intent_key(), channels }
    }

    /// Returns the response or the full error as text, and the raw response bytes.
    async fn hears(&self, node: usize, method: &str, message: Vec<u8>, gets: Gets) -> (String, Vec<u8>) {
        let is_enough = |answer: &[u8]| match gets {
            Theirs => names_acme(answer),
            _ => method.ends_with("WatchRequests") && answer.windows(MARKER.0.len()).any(|part| part == MARKER.0),
        };
        match raw::ask(&self.channels[node], &format!("/tally.v1.{method}"), message, is_enough).await {
            Ok(answer) if method.ends_with("BatchSign") => {
                let mut signed = v1::BatchSignResponse::decode(answer.as_slice()).unwrap();
                if let Some(Outcome::Failure(failure)) = &mut signed.outcome {
                    // The metadata is unordered.
                    failure.metadata.sort_by(|a, b| a.name.cmp(&b.name));
                }
                (format!("answer {signed:?}"), answer)
            }
            Ok(answer) => (format!("answer {}", answer.escape_ascii()), answer),
            Err(status) => {
                let info = status.get_details_error_info().unwrap_or_else(|| panic!("{method}: {status:?}"));
                let facts: BTreeMap<_, _> = info.metadata.into_iter().collect();
                (format!("{:?} {} {facts:?} {}", status.code(), info.reason, status.message()), Vec::new())
            }
        }
    }

    /// Checks the responses about acme's objects against the table. Returns the mismatches.
    async fn gets(&self, node: usize, method: &str, gets: Gets, (theirs, none): (&Of, &Of)) -> Vec<String> {
        let mut wrong = Vec::new();
        for (nth, message) in self.asks(method, theirs).into_iter().enumerate() {
            let (said, answer) = self.hears(node, method, message, gets).await;
            let fits = match gets {
                Theirs => names_acme(&answer),
                Nothing => said.starts_with("answer") && !names_acme(&answer),
                Answer => said.starts_with("answer"),
                Refusal(reason) => said.contains(reason.as_str()),
                NotThere(reason) => {
                    let of_none = self.asks(method, none).swap_remove(nth);
                    // A witness returns `NOT_A_SIGNER` for every key.
                    let says = said.contains(reason.as_str()) || node == WITNESS && said.contains("NOT_A_SIGNER");
                    says && said == self.hears(node, method, of_none, gets).await.0
                }
            };
            if !fits {
                let who = &self.client.profile().client;
                wrong.push(format!("{method} ({nth}) by {who} at node {node} must get {gets:?}: {said}"));
            }
        }
        wrong
    }
}

fn names_acme(answer: &[u8]) -> bool {
    answer.windows(4).any(|part| part == b"acme")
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
async fn cluster() -> Cluster {
    let mut cluster = Cluster::prepare_as(Makeup { signers: 2, witnesses: 1, limits: Some(LIMITS) });
    cluster.of_tenant("payouts-2", "other", r#"["payouts", "operators"]"#);
    cluster.of_tenant("audit-2", "other", r#"["auditors"]"#);
    for i in 0..3 {
        cluster.launch(i, &[]);
    }
    cluster.all_serving().await;
    cluster
}

fn pays(key_name: &str, whole: u128) -> Order {
    Order::sign_evm(key(key_name), "eip155:1", usdc(1, 0, whole * 1_000_000))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_enforces_tenant_isolation() {
    let told: Vec<_> = TABLE.iter().map(|(method, _)| (*method).to_owned()).collect();
    assert_eq!(methods().iter().find(|method| !told.contains(method)), None, "who may call it?");
    let cluster = cluster().await;
    let owner = cluster.client("payouts-1");
    let of = things(&owner).await;
    let none = of.nothing();
    let marker = sign(&cluster.as_at("payouts-2", 0), say("marker").request_id(MARKER)).await;
    assert_eq!(reason(marker), Reason::KeyNotFound);
    let callers = [
        Caller::of(&cluster, "payouts-2").await,
        Caller::of(&cluster, "reader").await,
        Caller::of(&cluster, "audit-2").await,
    ];
    let mut wrong = Vec::new();
    // Run the list methods first. Later, each caller has its own denied requests, which name acme's objects.
    let (lists, others): (Vec<_>, Vec<_>) = TABLE.into_iter().partition(|(_, row)| matches!(row[0], Nothing));
    for (method, row) in lists.into_iter().chain(others) {
        for (caller, gets) in callers.iter().zip(row) {
            wrong.extend(caller.gets(0, method, gets, (&of, &none)).await);
        }
        // The object must also look nonexistent on a node other than its home node, and on the witness.
        if let NotThere(_) = row[0] {
            for node in [1, WITNESS] {
                wrong.extend(callers[0].gets(node, method, row[0], (&of, &none)).await);
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let [stranger, reader, auditor] = callers.each_ref().map(|caller| &caller.client);
    signatures_of_messages_are_for_who_asked(&owner, reader, of.request).await;
    what_others_have_taken_is_not_measured(&cluster, stranger, reader, auditor).await;
    let serial = async |client: &Client| client.node().await.unwrap().hsm.serial;
    assert_eq!(serial(stranger).await, "");
    assert_ne!(serial(auditor).await, "");
    verified(&cluster).await;
}

async fn signatures_of_messages_are_for_who_asked(owner: &Client, reader: &Client, token: RequestId) {
    let paid = owner.seal(pays("acme-pay", 250)).unwrap();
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

/// acme has used 250 of the vendor's daily limit of 1,000.
async fn what_others_have_taken_is_not_measured(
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
        Some(tally_policy::SignedBundle::pack(&files, None, admins::valid(60_000)).unwrap().to_bytes())
    };
    let for_all_keys = packed("limits.toml", "key = \"acme-pay\"\n", "");
    let for_all_clients = packed("policy.cedar", "principal in Group::\"payouts\"", "principal");
    let much = stranger.seal(pays("other-pay", 800)).unwrap();
    for draft in [None, for_all_keys.clone()] {
        let told = stranger.simulate(&much, draft.clone()).await.unwrap();
        assert_eq!((told.verdict.as_str(), &told.reason), ("permit", &None), "{told:?}");
        assert!(told.uncounted.contains(&"all-vendors-day".to_owned()), "{told:?}");
        let told = auditor.simulate(&much, draft).await.unwrap();
        assert_eq!((told.reason.as_deref(), told.uncounted.len()), (Some("VELOCITY_LIMIT"), 0), "{told:?}");
    }
    // A tenant's own limit buckets are counted for any of its clients.
    let own = reader.seal(pays("acme-pay", 800)).unwrap();
    let told = reader.simulate(&own, for_all_clients).await.unwrap();
    assert_eq!((told.reason.as_deref(), told.uncounted), (Some("VELOCITY_LIMIT"), vec!["all-vendors-day".to_owned()]));
    for call in [Call::RevealMany { rows_max: 9, form: Form::Full }, Call::TokenizeMany { rows_max: 1, import: None }] {
        let asked = stranger.seal(Order::tokens(key("acme-cards"), "refund", call)).unwrap();
        assert_eq!(stranger.simulate(&asked, None).await.unwrap().reason.as_deref(), Some("TOKEN_DOMAIN_NOT_FOUND"));
    }
}

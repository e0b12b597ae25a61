//! Creates acme's objects, and builds requests about them for every method.

use super::Caller;
use crate::freezes::freeze;
use crate::harness::approvers::{self, submit_pending};
use crate::harness::cards::*;
use crate::harness::cluster::CLUSTER;
use crate::harness::raw;
use crate::harness::requests::*;
use crate::harness::vault::{self, ledger};
use prost::Message as _;
use tally_client::{Client, PendingInfo, RequestParams, SignedIntent};
use tally_domain::activation::BundleName;
use tally_domain::approval::Verdict;
use tally_domain::cancel::Cancellation;
use tally_domain::token::CardToken;
use tally_domain::wrap::WrapCall;
use tally_domain::{
    Action, ClusterId, Digest, FreezeId, FreezeName, HsmScheme, KekChange, KeySpec, Purpose, RequestId, Scheme, Scope,
    Threshold,
};
use tally_proto::v1;
use tally_tokenization::actions::{ExportCall, ForwardCall, ListCall};
use tally_tokenization::pan::Form;
use tally_tokenization::{Call, DomainChange};

/// The failure message for a new method that the test does not cover.
const UNLISTED_METHOD: &str = "say in the table who may call it, and here what it asks";

/// The names and IDs of the objects that requests refer to.
pub struct Objects {
    signing_keys: [&'static str; 2],
    frozen: &'static str,
    kek: &'static str,
    domain: &'static str,
    pub request: RequestId,
    pending_request: RequestId,
    pending_info: PendingInfo,
    freeze: FreezeName,
    token: CardToken,
    wrapped: Vec<u8>,
}

impl Objects {
    /// An equivalent set that refers to nonexistent objects.
    pub fn nonexistent(&self) -> Self {
        Self {
            signing_keys: ["none-a", "none-b"],
            frozen: "none-c",
            kek: "none-d",
            domain: "none-e",
            request: RequestId([1; 16]),
            pending_request: RequestId([2; 16]),
            pending_info: self.pending_info.clone(),
            freeze: FreezeName { id: FreezeId([3; 16]), ..self.freeze.clone() },
            token: CardToken::parse("tok_nobody").unwrap(),
            wrapped: self.wrapped.clone(),
        }
    }
}

/// Creates acme's objects.
pub async fn create_objects(client: &Client) -> Objects {
    let shares =
        KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 2).unwrap(), purpose: Purpose::Message };
    client.create_key(&client.sign_intent(RequestParams::create_key(key("acme-fast"), shares)).unwrap()).await.unwrap();
    let message = in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message);
    for name in ["acme-jwt", "acme-ice", "board"] {
        create_hsm(client, name, &message).await.unwrap();
    }
    create_hsm(client, "acme-pay", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();
    vault::create_kek(client, "acme-vault", 0).await.unwrap();
    create_domain(client, &spec("acme-cards", hybrid())).await.unwrap();
    let token = tokenize(client, "acme-cards", CANARY).await.unwrap().token;
    reveal(client, "acme-cards", &token).await.unwrap();
    let signed = client.sign_intent(RequestParams::sign_message(key("acme-jwt"), b"login".to_vec())).unwrap();
    client.sign(&signed).await.unwrap();
    let waits = submit_pending(client, approvers::board_message("waits")).await.request_id();
    Objects {
        signing_keys: ["acme-jwt", "acme-fast"],
        frozen: "acme-ice",
        kek: "acme-vault",
        domain: "acme-cards",
        request: signed.request_id(),
        pending_request: waits,
        pending_info: client.summary(waits).await.unwrap(),
        freeze: freeze(client, &Scope::Key(key("acme-ice"))).await.unwrap().freeze.name,
        token,
        wrapped: vault::generate_data_key(client, "acme-vault", 32, false).await.unwrap().wrapped.blob,
    }
}

impl Caller {
    fn sign_intent(&self, params: RequestParams) -> SignedIntent {
        self.client.sign_intent(params).unwrap()
    }

    /// Encodes a request that holds only an intent, which is the first field of all such messages.
    fn intent_request(&self, params: RequestParams) -> Vec<u8> {
        v1::SignRequest { intent: Some(raw::envelope_of(&self.sign_intent(params))), ..Default::default() }
            .encode_to_vec()
    }

    /// Builds one or more requests of a method about these objects.
    pub fn requests_for(&self, method: &str, objects: &Objects) -> Vec<Vec<u8>> {
        let (service, call) = method.split_once('/').unwrap();
        match (service, call) {
            ("SigningService" | "ApprovalService" | "ActivityService", _) => self.request_calls(call, objects),
            ("KeyService" | "FreezeService", _) => self.key_calls(call, objects),
            ("KeyWrapService", _) => self.kek_calls(call, objects),
            ("TokenService" | "ForwardService" | "ExportService", _) => self.card_calls(call, objects),
            ("PolicyService", _) => self.policy_calls(call, objects),
            // `payments` tests that an upload is private to its client.
            ("ContentService", "PutContent") => {
                vec![v1::PutContentRequest { sha256: vec![1; 32], size: 1, ..Default::default() }.encode_to_vec()]
            }
            ("AuditService", "GetProof") => vec![self.named(objects.request)],
            ("AuditService", "ReadEvents") => {
                vec![v1::ReadEventsRequest { since: "beginning".into(), ..Default::default() }.encode_to_vec()]
            }
            ("LimitService", "GetLimits")
            | ("AuditService", "ReadEntries" | "GetCheckpoint" | "GetLogEvidence")
            | ("NodeService", "GetStatus" | "ListPeers" | "GetBackups" | "GetArchive")
            | ("PeerService" | "ReplicaService", _) => vec![Vec::new()],
            _ => panic!("{method}: {UNLISTED_METHOD}"),
        }
    }

    fn named(&self, id: RequestId) -> Vec<u8> {
        v1::GetRequestRequest { tenant: self.tenant(), request_id: id.0.to_vec() }.encode_to_vec()
    }

    fn request_calls(&self, call: &str, objects: &Objects) -> Vec<Vec<u8>> {
        let tenant = self.tenant();
        let one = match call {
            "Sign" | "BatchSign" => {
                return objects
                    .signing_keys
                    .map(|name| self.intent_request(RequestParams::sign_message(key(name), b"x".to_vec())))
                    .into();
            }
            "CancelRequest" => return objects.signing_keys.map(|name| self.cancel_request(name)).into(),
            "GetRequest" => self.named(objects.request),
            "ListUsedIds" => {
                let request_ids = vec![objects.request.0.to_vec()];
                let query = |name: &str| v1::ListUsedIdsRequest { key: name.into(), request_ids: request_ids.clone() };
                return objects.signing_keys.map(|name| query(name).encode_to_vec()).into();
            }
            "GetSummary" => self.named(objects.pending_request),
            "ListRequests" | "ListPending" => v1::ListRequestsRequest { tenant, ..Default::default() }.encode_to_vec(),
            "WatchRequests" => v1::WatchRequestsRequest { tenant, cursor: "node-1/0".into() }.encode_to_vec(),
            "SearchRequests" => {
                let filter = Some(v1::RequestFilter { since_ms: 1, ..Default::default() });
                v1::SearchRequestsRequest { tenant, filter, ..Default::default() }.encode_to_vec()
            }
            "ExportRequests" | "GetReport" => v1::GetReportRequest { tenant, ..Default::default() }.encode_to_vec(),
            // The intent digest does not match the request, so even the tenant's own client gets `REQUEST_NOT_FOUND`.
            "ReportOutcome" => {
                let profile = self.client.profile();
                let outcome = tally_domain::outcome::Outcome {
                    cluster: profile.cluster.clone(),
                    tenant: profile.tenant.clone(),
                    client: profile.client.clone(),
                    request_id: objects.request,
                    intent_digest: tally_domain::Digest([0; 32]),
                    progress: tally_domain::outcome::Progress::Sent,
                    transaction: String::new(),
                    at: tally_domain::UnixMillis(1),
                };
                v1::ReportOutcomeRequest { outcome: Some(raw::to_proto(outcome.sign(&self.intent_key))) }
                    .encode_to_vec()
            }
            "ReportBalances" => v1::ReportBalancesRequest { balances: Some(Default::default()) }.encode_to_vec(),
            "GetBalances" => v1::GetBalancesRequest { tenant }.encode_to_vec(),
            "SubmitApproval" => {
                let tenant = self.client.profile().tenant.clone();
                let shown = PendingInfo { tenant, request_id: objects.pending_request, ..objects.pending_info.clone() };
                let approval = Some(raw::to_proto(approvers::signed_by(&shown, "alice", Verdict::Approve)));
                v1::SubmitApprovalRequest { approval }.encode_to_vec()
            }
            _ => panic!("{call}: {UNLISTED_METHOD}"),
        };
        vec![one]
    }

    fn key_calls(&self, call: &str, objects: &Objects) -> Vec<Vec<u8>> {
        let scope = |name| Scope::Key(key(name));
        let one = match call {
            "CreateKey" => {
                let scheme = Scheme::Ed25519;
                let purpose = Purpose::Message;
                let shares = KeySpec { scheme, threshold: Threshold::new(2, 2).unwrap(), purpose };
                let hsm_key = in_hsm_of(0, HsmScheme::Ed25519, purpose);
                let both = |name| {
                    [RequestParams::create_key(key(name), shares), RequestParams::create_hsm_key(key(name), &hsm_key)]
                };
                let requests =
                    [objects.signing_keys[0], objects.signing_keys[1], objects.frozen].map(both).into_iter().flatten();
                return requests.map(|params| self.intent_request(params)).collect();
            }
            "PrepareImport" => {
                let scheme = Scheme::Ed25519;
                let purpose = Purpose::Message;
                let spec = KeySpec { scheme, threshold: Threshold::new(2, 2).unwrap(), purpose }.to_bytes();
                v1::PrepareImportRequest { name: objects.signing_keys[1].into(), spec, hsm_spec: Vec::new() }
                    .encode_to_vec()
            }
            "ImportKey" => self.intent_request(RequestParams::retire_key(key(objects.signing_keys[1]))),
            // The name is the first field of all three.
            "GetKey" | "DeriveKey" | "ListOneTimeKeys" => {
                return objects.signing_keys.map(|name| v1::GetKeyRequest { name: name.into() }.encode_to_vec()).into();
            }
            "ChangeShares" => self.intent_request(crate::new_shares::first_refresh(objects.signing_keys[1])),
            "RetireKey" => {
                return objects
                    .signing_keys
                    .map(|name| self.intent_request(RequestParams::retire_key(key(name))))
                    .into();
            }
            "DestroyKey" => {
                return objects
                    .signing_keys
                    .map(|name| self.intent_request(RequestParams::destroy_key(key(name))))
                    .into();
            }
            "ListKeys" | "ListFreezes" | "CheckImport" => Vec::new(),
            "ListUnstopped" => {
                let freeze = v1::FreezeName { node: objects.freeze.by.to_string(), id: objects.freeze.id.0.to_vec() };
                let waiting = vec!["node-1".into(), "node-2".into()];
                v1::ListUnstoppedRequest { freeze: Some(freeze), waiting }.encode_to_vec()
            }
            "Freeze" => self.intent_request(RequestParams::freeze(&scope(objects.signing_keys[0])).unwrap()),
            "Unfreeze" => self.intent_request(
                RequestParams::unfreeze(&scope(objects.frozen), [objects.freeze.clone()].into()).unwrap(),
            ),
            _ => panic!("{call}: {UNLISTED_METHOD}"),
        };
        vec![one]
    }

    fn kek_calls(&self, call: &str, objects: &Objects) -> Vec<Vec<u8>> {
        let blob = Digest::of(&objects.wrapped);
        let intent =
            |call| Some(raw::envelope_of(&self.sign_intent(RequestParams::wrapping(key(objects.kek), ledger(), call))));
        let opens = |call| v1::UnwrapRequest { intent: intent(call), wrapped: objects.wrapped.clone() }.encode_to_vec();
        vec![match call {
            "GenerateDataKey" => {
                self.intent_request(RequestParams::generate_data_key(key(objects.kek), ledger(), 32, true))
            }
            "Wrap" => {
                let commitment = tally_domain::wrap::commitment(&[7; 32], b"plain");
                let intent = intent(WrapCall::Wrap { commitment, version: None });
                v1::WrapRequest { intent, salt: vec![7; 32], plaintext: b"plain".to_vec() }.encode_to_vec()
            }
            "Unwrap" => opens(WrapCall::Unwrap { blob }),
            "Rewrap" => opens(WrapCall::Rewrap { blob, version: None }),
            "CreateKek" => self.intent_request(RequestParams::create_kek(key(objects.kek), vault::home(0))),
            "ChangeKek" => self.intent_request(RequestParams::change_kek(key(objects.kek), KekChange::Rotate)),
            "GetKek" => v1::GetKekRequest { name: objects.kek.into() }.encode_to_vec(),
            "ListKeks" => Vec::new(),
            _ => panic!("{call}: {UNLISTED_METHOD}"),
        }]
    }

    fn card_calls(&self, call: &str, objects: &Objects) -> Vec<Vec<u8>> {
        let params = |call| RequestParams::tokens(key(objects.domain), "refund", call);
        let tokens = |call| self.intent_request(params(call));
        let exact = |action, content| {
            self.intent_request(RequestParams::exact(action, key(objects.domain), Purpose::Tokenize, content))
        };
        let token = objects.token.clone();
        let card = tally_tokenization::call::commitment(&[7; 32], CANARY.as_bytes(), None);
        let beside = |call| {
            let intent = Some(raw::envelope_of(&self.sign_intent(params(call))));
            v1::TokenizeRequest { intent, salt: vec![7; 32], card: CANARY.into(), ..Default::default() }.encode_to_vec()
        };
        vec![match call {
            "CreateDomain" => {
                let mut wanted = spec(objects.domain, hybrid());
                wanted.domain.tenant = self.client.profile().tenant.clone();
                self.intent_request(RequestParams::create_domain(&wanted).unwrap())
            }
            "ChangeDomain" => {
                self.intent_request(RequestParams::change_domain(key(objects.domain), DomainChange::Suspend))
            }
            "GetDomain" => v1::GetDomainRequest { name: objects.domain.into() }.encode_to_vec(),
            "ListDomains" => Vec::new(),
            "Tokenize" => beside(Call::Tokenize { card }),
            "UpdateCard" => {
                let update = tally_client::cards::CardUpdate::new(token, 0, None, Default::default()).unwrap();
                self.intent_request(update.params(key(objects.domain)))
            }
            "Search" => beside(Call::Search { card }),
            "Reveal" => tokens(Call::Reveal { token, form: Form::Full }),
            "GetToken" => tokens(Call::Show { token }),
            "ListTokens" => exact(ListCall::ACTION, ListCall { subject: card, after: None, limit: 9 }.to_bytes()),
            "SuspendToken" => tokens(Call::Suspend { token }),
            "ResumeToken" => tokens(Call::Resume { token }),
            "DeleteToken" => tokens(Call::Delete { token }),
            "Forward" => {
                exact(ForwardCall::ACTION, ForwardCall::new(token, "pay".parse().unwrap(), None, card).to_bytes())
            }
            "ExportCards" => exact(ExportCall::ACTION, ExportCall::new("next".parse().unwrap(), 9).to_bytes()),
            "BatchTokenize" => tokens(Call::TokenizeMany { rows_max: 9, import: None }),
            "BatchReveal" => tokens(Call::RevealMany { rows_max: 9, form: Form::Full }),
            _ => panic!("{call}: {UNLISTED_METHOD}"),
        }]
    }

    fn policy_calls(&self, call: &str, objects: &Objects) -> Vec<Vec<u8>> {
        let one = match call {
            "GetActive" | "History" => Vec::new(),
            "Propose" => v1::ProposeRequest { bundle: b"none".to_vec() }.encode_to_vec(),
            "Replay" => v1::ReplayRequest { draft: b"none".to_vec(), since_ms: 0 }.encode_to_vec(),
            "Activate" => v1::ActivateRequest { version: 99 }.encode_to_vec(),
            "Veto" => self.intent_request(
                RequestParams::veto_policy(BundleName { version: 99, digest: Digest([9; 32]) }).unwrap(),
            ),
            "Explain" => self.named(objects.request),
            "Simulate" => {
                let expected_text = |name| RequestParams::sign_message(key(name), b"x".to_vec());
                let freezes = RequestParams::freeze(&Scope::Key(key(objects.frozen))).unwrap();
                let simulated = |params| {
                    let intent = self.sign_intent(params).envelope().payload.clone();
                    v1::SimulateRequest { intent, draft: Vec::new() }.encode_to_vec()
                };
                return [expected_text(objects.signing_keys[0]), expected_text(objects.signing_keys[1]), freezes]
                    .map(simulated)
                    .into();
            }
            _ => panic!("{call}: {UNLISTED_METHOD}"),
        };
        vec![one]
    }

    fn tenant(&self) -> String {
        self.client.profile().tenant.to_string()
    }

    /// Builds a cancellation of a nonexistent request for this key.
    fn cancel_request(&self, name: &str) -> Vec<u8> {
        let profile = self.client.profile();
        let cancellation = Cancellation {
            cluster: ClusterId::parse(CLUSTER).unwrap(),
            tenant: profile.tenant.clone(),
            client: profile.client.clone(),
            request_id: self.client.new_request_id().unwrap(),
            intent_digest: Digest([5; 32]),
            key: key(name),
            action: Action::Sign,
        };
        let cancellation = Some(raw::to_proto(cancellation.sign(&self.intent_key)));
        v1::CancelRequestRequest { cancellation, first_attempt_at_ms: None }.encode_to_vec()
    }
}

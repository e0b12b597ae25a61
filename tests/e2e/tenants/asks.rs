//! Creates acme's objects, and builds requests about them for every method.

use super::Caller;
use crate::freezes::freeze;
use crate::harness::cards::*;
use crate::harness::cluster::CLUSTER;
use crate::harness::orders::*;
use crate::harness::people::{self, asked};
use crate::harness::raw;
use crate::harness::vault::{self, ledger};
use prost::Message as _;
use tally_client::{Client, Order, PendingInfo, SealedIntent};
use tally_domain::activation::BundleName;
use tally_domain::approval::Verdict;
use tally_domain::cancel::Cancellation;
use tally_domain::token::Token;
use tally_domain::wrap::WrapCall;
use tally_domain::{
    Action, ClusterId, Digest, FreezeId, FreezeName, HsmScheme, KekChange, KeySpec, Purpose, RequestId, Scheme, Scope,
    Threshold,
};
use tally_proto::v1;
use tally_tokenization::pan::Form;
use tally_tokenization::{Call, DomainChange};

/// The failure message for a new method that the test does not cover.
const NOT_PLACED: &str = "say in the table who may call it, and here what it asks";

/// The names and IDs of the objects that requests refer to.
pub struct Of {
    signs: [&'static str; 2],
    frozen: &'static str,
    kek: &'static str,
    domain: &'static str,
    pub request: RequestId,
    waits: RequestId,
    shown: PendingInfo,
    freeze: FreezeName,
    token: Token,
    wrapped: Vec<u8>,
}

impl Of {
    /// An equivalent set that refers to nonexistent objects.
    pub fn nothing(&self) -> Self {
        Self {
            signs: ["none-a", "none-b"],
            frozen: "none-c",
            kek: "none-d",
            domain: "none-e",
            request: RequestId([1; 16]),
            waits: RequestId([2; 16]),
            shown: self.shown.clone(),
            freeze: FreezeName { id: FreezeId([3; 16]), ..self.freeze.clone() },
            token: Token::parse("tok_nobody").unwrap(),
            wrapped: self.wrapped.clone(),
        }
    }
}

/// Creates acme's objects.
pub async fn things(client: &Client) -> Of {
    let shares =
        KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 2).unwrap(), purpose: Purpose::Message };
    client.create_key(&client.seal(Order::create_key(key("acme-fast"), shares)).unwrap()).await.unwrap();
    let message = in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message);
    for name in ["acme-jwt", "acme-ice", "board"] {
        create_hsm(client, name, &message).await.unwrap();
    }
    create_hsm(client, "acme-pay", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();
    vault::create_kek(client, "acme-vault", 0).await.unwrap();
    make_domain(client, &spec("acme-cards", hybrid())).await.unwrap();
    let token = tokenize(client, "acme-cards", CANARY).await.unwrap().token;
    reveal(client, "acme-cards", &token).await.unwrap();
    let signed = client.seal(Order::sign_message(key("acme-jwt"), b"login".to_vec())).unwrap();
    client.sign(&signed).await.unwrap();
    let waits = asked(client, people::minute("waits")).await.request_id();
    Of {
        signs: ["acme-jwt", "acme-fast"],
        frozen: "acme-ice",
        kek: "acme-vault",
        domain: "acme-cards",
        request: signed.request_id(),
        waits,
        shown: client.summary(waits).await.unwrap(),
        freeze: freeze(client, &Scope::Key(key("acme-ice"))).await.unwrap().freeze.name,
        token,
        wrapped: vault::draw(client, "acme-vault", 32, false).await.unwrap().wrapped.blob,
    }
}

impl Caller {
    fn seal(&self, order: Order) -> SealedIntent {
        self.client.seal(order).unwrap()
    }

    /// Encodes a request that holds only an intent, which is the first field of all such messages.
    fn sealed(&self, order: Order) -> Vec<u8> {
        v1::SignRequest { intent: Some(raw::envelope_of(&self.seal(order))) }.encode_to_vec()
    }

    /// Builds one or more requests of a method about these objects.
    pub fn asks(&self, method: &str, of: &Of) -> Vec<Vec<u8>> {
        let (service, call) = method.split_once('/').unwrap();
        match (service, call) {
            ("SigningService" | "ApprovalService" | "ActivityService", _) => self.about_requests(call, of),
            ("KeyService" | "FreezeService", _) => self.about_keys(call, of),
            ("KeyWrapService", _) => self.about_keks(call, of),
            ("TokenService", _) => self.about_cards(call, of),
            ("PolicyService", _) => self.about_policy(call, of),
            // Edition 1 does not accept detached content. `payments` tests that an upload is private to its client.
            ("ContentService", "PutContent") => {
                vec![v1::PutContentRequest { sha256: vec![1; 32], size: 1, ..Default::default() }.encode_to_vec()]
            }
            ("AuditService", "ReadEvents") => {
                vec![v1::ReadEventsRequest { since: "beginning".into(), ..Default::default() }.encode_to_vec()]
            }
            ("LimitService", "GetLimits")
            | ("AuditService", "ReadEntries" | "GetCheckpoint")
            | ("NodeService", "GetStatus" | "ListPeers" | "GetBackups")
            | ("PeerService" | "ReplicaService", _) => vec![Vec::new()],
            _ => panic!("{method}: {NOT_PLACED}"),
        }
    }

    fn named(&self, id: RequestId) -> Vec<u8> {
        v1::GetRequestRequest { tenant: self.tenant(), request_id: id.0.to_vec() }.encode_to_vec()
    }

    fn about_requests(&self, call: &str, of: &Of) -> Vec<Vec<u8>> {
        let tenant = self.tenant();
        let one = match call {
            "Sign" | "BatchSign" => {
                return of.signs.map(|name| self.sealed(Order::sign_message(key(name), b"x".to_vec()))).into();
            }
            "CancelRequest" => return of.signs.map(|name| self.cancels(name)).into(),
            "GetRequest" => self.named(of.request),
            "GetSummary" => self.named(of.waits),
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
                    request_id: of.request,
                    intent_digest: tally_domain::Digest([0; 32]),
                    progress: tally_domain::outcome::Progress::Sent,
                    transaction: String::new(),
                    at: tally_domain::UnixMillis(1),
                };
                v1::ReportOutcomeRequest { outcome: Some(raw::wire(outcome.sign(&self.intent_key))) }.encode_to_vec()
            }
            "SubmitApproval" => {
                let tenant = self.client.profile().tenant.clone();
                let shown = PendingInfo { tenant, request_id: of.waits, ..of.shown.clone() };
                let approval = Some(raw::wire(people::signed_by(&shown, "alice", Verdict::Approve)));
                v1::SubmitApprovalRequest { approval }.encode_to_vec()
            }
            _ => panic!("{call}: {NOT_PLACED}"),
        };
        vec![one]
    }

    fn about_keys(&self, call: &str, of: &Of) -> Vec<Vec<u8>> {
        let scope = |name| Scope::Key(key(name));
        let one = match call {
            "CreateKey" => {
                let (scheme, purpose) = (Scheme::Ed25519, Purpose::Message);
                let shares = KeySpec { scheme, threshold: Threshold::new(2, 2).unwrap(), purpose };
                let resident = in_hsm_of(0, HsmScheme::Ed25519, purpose);
                let both = |name| [Order::create_key(key(name), shares), Order::create_hsm_key(key(name), &resident)];
                let orders = [of.signs[0], of.signs[1], of.frozen].map(both).into_iter().flatten();
                return orders.map(|order| self.sealed(order)).collect();
            }
            // The name is the first field of both.
            "GetKey" | "DeriveKey" => {
                return of.signs.map(|name| v1::GetKeyRequest { name: name.into() }.encode_to_vec()).into();
            }
            "ChangeShares" => self.sealed(crate::new_shares::first_refresh(of.signs[1])),
            "RetireKey" => return of.signs.map(|name| self.sealed(Order::retire_key(key(name)))).into(),
            "DestroyKey" => return of.signs.map(|name| self.sealed(Order::destroy_key(key(name)))).into(),
            "ListKeys" | "ListFreezes" => Vec::new(),
            "Freeze" => self.sealed(Order::freeze(&scope(of.signs[0])).unwrap()),
            "Unfreeze" => self.sealed(Order::unfreeze(&scope(of.frozen), [of.freeze.clone()].into()).unwrap()),
            _ => panic!("{call}: {NOT_PLACED}"),
        };
        vec![one]
    }

    fn about_keks(&self, call: &str, of: &Of) -> Vec<Vec<u8>> {
        let blob = Digest::of(&of.wrapped);
        let intent = |call| Some(raw::envelope_of(&self.seal(Order::wrapping(key(of.kek), ledger(), call))));
        let opens = |call| v1::UnwrapRequest { intent: intent(call), wrapped: of.wrapped.clone() }.encode_to_vec();
        vec![match call {
            "GenerateDataKey" => self.sealed(Order::generate_data_key(key(of.kek), ledger(), 32, true)),
            "Wrap" => {
                let commitment = tally_domain::wrap::commitment(&[7; 32], b"plain");
                let intent = intent(WrapCall::Wrap { commitment, version: None });
                v1::WrapRequest { intent, salt: vec![7; 32], plaintext: b"plain".to_vec() }.encode_to_vec()
            }
            "Unwrap" => opens(WrapCall::Unwrap { blob }),
            "Rewrap" => opens(WrapCall::Rewrap { blob, version: None }),
            "CreateKek" => self.sealed(Order::create_kek(key(of.kek), vault::home(0))),
            "ChangeKek" => self.sealed(Order::change_kek(key(of.kek), KekChange::Rotate)),
            "GetKek" => v1::GetKekRequest { name: of.kek.into() }.encode_to_vec(),
            "ListKeks" => Vec::new(),
            _ => panic!("{call}: {NOT_PLACED}"),
        }]
    }

    fn about_cards(&self, call: &str, of: &Of) -> Vec<Vec<u8>> {
        let order = |call| Order::tokens(key(of.domain), "refund", call);
        let tokens = |call| self.sealed(order(call));
        let token = of.token.clone();
        let card = tally_tokenization::call::commitment(&[7; 32], CANARY.as_bytes(), None);
        let beside = |call| {
            let intent = Some(raw::envelope_of(&self.seal(order(call))));
            v1::TokenizeRequest { intent, salt: vec![7; 32], card: CANARY.into(), subject: String::new() }
                .encode_to_vec()
        };
        vec![match call {
            "CreateDomain" => {
                let mut wanted = spec(of.domain, hybrid());
                wanted.domain.tenant = self.client.profile().tenant.clone();
                self.sealed(Order::create_domain(&wanted).unwrap())
            }
            "ChangeDomain" => self.sealed(Order::change_domain(key(of.domain), DomainChange::Suspend)),
            "GetDomain" => v1::GetDomainRequest { name: of.domain.into() }.encode_to_vec(),
            "ListDomains" => Vec::new(),
            "Tokenize" => beside(Call::Tokenize { card }),
            "Search" => beside(Call::Search { card }),
            "Reveal" => tokens(Call::Reveal { token, form: Form::Full }),
            "GetToken" => tokens(Call::Show { token }),
            "SuspendToken" => tokens(Call::Suspend { token }),
            "ResumeToken" => tokens(Call::Resume { token }),
            "DeleteToken" => tokens(Call::Delete { token }),
            "BatchTokenize" => tokens(Call::TokenizeMany { rows_max: 9, import: None }),
            "BatchReveal" => tokens(Call::RevealMany { rows_max: 9, form: Form::Full }),
            _ => panic!("{call}: {NOT_PLACED}"),
        }]
    }

    fn about_policy(&self, call: &str, of: &Of) -> Vec<Vec<u8>> {
        let one = match call {
            "GetActive" | "History" => Vec::new(),
            "Propose" => v1::ProposeRequest { bundle: b"none".to_vec() }.encode_to_vec(),
            "Replay" => v1::ReplayRequest { draft: b"none".to_vec(), since_ms: 0 }.encode_to_vec(),
            "Activate" => v1::ActivateRequest { version: 99 }.encode_to_vec(),
            "Veto" => self.sealed(Order::veto_policy(BundleName { version: 99, digest: Digest([9; 32]) }).unwrap()),
            "Explain" => self.named(of.request),
            "Simulate" => {
                let says = |name| Order::sign_message(key(name), b"x".to_vec());
                let freezes = Order::freeze(&Scope::Key(key(of.frozen))).unwrap();
                let simulated = |order| {
                    let intent = self.seal(order).envelope().payload.clone();
                    v1::SimulateRequest { intent, draft: Vec::new() }.encode_to_vec()
                };
                return [says(of.signs[0]), says(of.signs[1]), freezes].map(simulated).into();
            }
            _ => panic!("{call}: {NOT_PLACED}"),
        };
        vec![one]
    }

    fn tenant(&self) -> String {
        self.client.profile().tenant.to_string()
    }

    /// Builds a cancellation of a nonexistent request for this key.
    fn cancels(&self, name: &str) -> Vec<u8> {
        let profile = self.client.profile();
        let cancellation = Cancellation {
            cluster: ClusterId::parse(CLUSTER).unwrap(),
            tenant: profile.tenant.clone(),
            client: profile.client.clone(),
            request_id: self.client.draw_request_id().unwrap(),
            intent_digest: Digest([5; 32]),
            key: key(name),
            action: Action::Sign,
        };
        let cancellation = Some(raw::wire(cancellation.sign(&self.intent_key)));
        v1::CancelRequestRequest { cancellation }.encode_to_vec()
    }
}

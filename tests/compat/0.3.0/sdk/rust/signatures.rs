//! The names, functions and fields that the SDK 0.3.0 added.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tally_client::{
    Acknowledgements, ApprovalInfo, ArchiveInfo, BackupsInfo, Bip137Address, BoundCard, BoundPlaintext, BucketInfo,
    BucketUsage, BundleDetails, CardRow, CardStream, ChangeInfo, Client, ClientError, CreatedKey, DecisionInfo,
    DiskInfo, DoneBy, Draft, EvaluationInfo, Exit, ExplanationInfo, FollowerInfo, FoundTokens, FreezeInfo, ImportCheck,
    Jwt, KeyDetails, KeyInfo, LogCosignatures, LogTimestamp, LoggedApproval, NodeHealth, NodeInfo, NodeStatus, Profile,
    Proof, ProofOptions, Refused, ReportedBan, RequestParams, RequestUpdate, RetentionHold, RetiredKey,
    RetirementAtNode, Revealed, Signed, SignedIntent, StateSyncInfo, SyncSourceInfo, TokenInfo, UnsignedJwt,
};
use tally_client::cards::{BadDetail, CardDetails, CardExpiry, CardInfo, CardUpdate, RevealedCard, UpdatedCard};
use tally_client::export::{ExportPart, ExportStream};
use tally_client::forward::{Forward, Forwarded, SignedForward};
use tally_client::ticket::{BadTicket, LIFETIME_MAX_MS, PAYLOAD_TYPE, Ticket, repeatable_intents};
use tally_domain::{
    DerivationPath, Digest, ExactAction, ExactHsmKeySpec, ExactPublicKey, FreezeName, KeyName, KeySpec, Network,
    NodeName, Purpose, RecipientName, RequestId, RouteName, SecretBytes, Subject, UnixMillis,
};
use tally_domain::balances::{Balance, Balances};
use tally_domain::dsse::VerifyingKey;
use tally_domain::health::Finding;
use tally_domain::key::import::{ImportRequest, OneTimeKey, SplitFile};
use tally_domain::source::Attestation;
use tally_domain::token::{CardAmount, CardToken};

functions! {
    BackupsInfo::is_healthy(this: &BackupsInfo) -> bool;
    BoundCard::with_details(number: SecretBytes, subject: Option<Subject>, details: CardDetails)
        -> Result<BoundCard, ClientError>;
    BoundCard::with_random_salt(number: SecretBytes, subject: Option<Subject>) -> Result<BoundCard, ClientError>;
    BoundCard::with_salt(this: BoundCard, salt: [u8; 32]) -> BoundCard;
    CardStream::accepts_details(this: &CardStream) -> bool;
    CardUpdate::new(token: CardToken, revision: u32, subject: Option<Subject>, details: CardDetails)
        -> Result<CardUpdate, ClientError>;
    CardUpdate::params(this: &CardUpdate, domain: KeyName) -> RequestParams;
    Client::new_request_id(this: &Client) -> Result<RequestId, ClientError>;
    Client::pinned(this: &Client, index: usize) -> Option<Client>;
    Client::sign_forward(this: &Client, forward: Forward) -> Result<SignedForward, ClientError>;
    Client::sign_intent(this: &Client, params: RequestParams) -> Result<SignedIntent, ClientError>;
    Draft::add_attestation(this: &mut Draft, response: &[u8]) -> Result<Attestation, ClientError>;
    Draft::attestation_request(this: &Draft) -> Vec<u8>;
    Draft::sign(this: Draft, profile: &Profile) -> Result<SignedIntent, ClientError>;
    Exit::of_refused(refused: &Refused) -> Exit;
    ExportStream::by(this: &ExportStream) -> &DoneBy;
    FollowerInfo::can_take_over(this: &FollowerInfo) -> bool;
    FollowerInfo::is_silent(this: &FollowerInfo) -> bool;
    Forward::amount(this: Forward, amount: CardAmount) -> Forward;
    Forward::new(domain: KeyName, token: CardToken, route: RouteName) -> Forward;
    Forward::params(this: &Forward, profile: &Profile, id: RequestId) -> Result<RequestParams, ClientError>;
    Forward::repeats(this: Forward, earlier: RequestId) -> Forward;
    Forward::subject(this: Forward, subject: Subject) -> Forward;
    Forward::value(this: Forward, name: &str, text: &str) -> Forward;
    Forward::with_intent(this: Forward, profile: &Profile, intent: SignedIntent) -> Result<SignedForward, ClientError>;
    Jwt::expose(this: &Jwt) -> &str;
    Jwt::rule(this: &Jwt) -> &str;
    Jwt::signed(this: &Jwt) -> &Signed;
    KeyDetails::hsm_public_key(this: &KeyDetails) -> Option<ExactPublicKey>;
    ProofOptions::cosignatures(this: ProofOptions, cosignatures: u32) -> ProofOptions;
    ProofOptions::wait(this: ProofOptions, wait: Duration) -> ProofOptions;
    Refused::exact_reason(this: &Refused) -> &str;
    RequestParams::create_exact_hsm_key(key: KeyName, spec: &ExactHsmKeySpec) -> RequestParams;
    RequestParams::exact(action: ExactAction, key: KeyName, purpose: Purpose, content: Vec<u8>) -> RequestParams;
    RequestParams::export_cards(domain: KeyName, recipient: RecipientName, rows_max: u32) -> RequestParams;
    RequestParams::import_key(file: &SplitFile) -> RequestParams;
    RequestParams::issued_at(this: RequestParams, time: UnixMillis) -> RequestParams;
    RequestParams::matches_intent(this: &RequestParams, signed: &SignedIntent) -> bool;
    RequestParams::receiving_paths(this: RequestParams, paths: Vec<DerivationPath>)
        -> Result<RequestParams, ClientError>;
    RequestParams::sign(this: RequestParams, profile: &Profile) -> Result<SignedIntent, ClientError>;
    RequestParams::sign_bip137(key: KeyName, network: Network, message: Vec<u8>) -> RequestParams;
    RequestParams::sign_digest(key: KeyName, digest: &[u8]) -> RequestParams;
    RequestParams::sign_jwt(key: KeyName, jwt: &UnsignedJwt) -> RequestParams;
    RequestParams::sign_trial(key: KeyName, run: Digest) -> RequestParams;
    RequestParams::sign_tron(key: KeyName, network: &str, raw_data: Vec<u8>) -> Result<RequestParams, ClientError>;
    Signed::bip137_signature(this: &Signed, address: Bip137Address) -> Option<[u8; 65]>;
    Signed::exact_format(this: &Signed) -> Option<&'static str>;
    Signed::tron_signature(this: &Signed) -> Option<[u8; 65]>;
    SignedForward::intent(this: &SignedForward) -> &SignedIntent;
    SignedIntent::read_unverified(bytes: &[u8]) -> Option<SignedIntent>;
    Ticket::new(audience: &str, domain: KeyName, subject: Subject) -> Result<Ticket, ClientError>;
    Ticket::request_id(this: &Ticket, step: &str) -> RequestId;
    Ticket::salt(this: &Ticket, profile: &Profile, nonce: &[u8]) -> Result<[u8; 32], ClientError>;
    Ticket::sign(this: &Ticket, profile: &Profile) -> Result<String, ClientError>;
    Ticket::verify(text: &str, keys: &[VerifyingKey], audience: &str, now: UnixMillis) -> Result<Ticket, BadTicket>;
    UnsignedJwt::expires_at(this: &UnsignedJwt) -> u64;
    UnsignedJwt::for_request(key: &ExactPublicKey, claims: &str, lifetime_seconds: u64, profile: &Profile,
        request: RequestId, earlier: Option<&SignedIntent>)
        -> Result<UnsignedJwt, ClientError>;
    UnsignedJwt::new(key: &ExactPublicKey, claims: &str, lifetime_seconds: u64) -> Result<UnsignedJwt, ClientError>;
}

async_functions! {
    CardStream::send_with_details(this: &mut CardStream, rows: Vec<(CardRow, CardDetails)>) -> Result<(), ClientError>;
    Client::all_key_details(this: &Client) -> Result<Vec<KeyDetails>, ClientError>;
    Client::archive(this: &Client, retention_ms: Option<u64>) -> Result<ArchiveInfo, ClientError>;
    Client::balances(this: &Client) -> Result<Vec<Balances>, ClientError>;
    Client::card(this: &Client, intent: &SignedIntent) -> Result<CardInfo, ClientError>;
    Client::check_import(this: &Client, file: &SplitFile) -> Result<ImportCheck, ClientError>;
    Client::export_cards(this: &Client, intent: &SignedIntent) -> Result<ExportStream, ClientError>;
    Client::forward(this: &Client, signed: &SignedForward) -> Result<Forwarded, ClientError>;
    Client::import_key(this: &Client, intent: &SignedIntent, file: &SplitFile) -> Result<CreatedKey, ClientError>;
    Client::key_details(this: &Client, name: &KeyName) -> Result<KeyDetails, ClientError>;
    Client::log_cosignatures(this: &Client, size: u64) -> Result<LogCosignatures, ClientError>;
    Client::log_timestamps(this: &Client) -> Result<Vec<LogTimestamp>, ClientError>;
    Client::node_status(this: &Client) -> Result<NodeStatus, ClientError>;
    Client::one_time_keys(this: &Client, name: &KeyName) -> Result<Vec<OneTimeKey>, ClientError>;
    Client::policy_details(this: &Client, version: u64) -> Result<Option<BundleDetails>, ClientError>;
    Client::proof(this: &Client, id: RequestId, options: ProofOptions) -> Result<Proof, ClientError>;
    Client::report_balances(this: &Client, balances: Vec<Balance>, at: UnixMillis)
        -> Result<Vec<(String, ClientError)>, ClientError>;
    Client::request_import(this: &Client, name: &KeyName, spec: KeySpec) -> Result<ImportRequest, ClientError>;
    Client::reveal_card(this: &Client, intent: &SignedIntent) -> Result<RevealedCard, ClientError>;
    Client::sign_jwt(this: &Client, intent: &SignedIntent, unsigned: &UnsignedJwt) -> Result<Jwt, ClientError>;
    Client::update_card(this: &Client, intent: &SignedIntent, update: &CardUpdate) -> Result<UpdatedCard, ClientError>;
    Client::with_duplicates(this: &Client, freeze: &FreezeInfo) -> Result<BTreeSet<FreezeName>, ClientError>;
    ExportStream::next(this: &mut ExportStream) -> Result<ExportPart, ClientError>;
}

open_structs! {
    ArchiveInfo {
        node: NodeName, location: Option<String>, directory: Option<String>, recipients: Vec<String>, log_size: u64,
        archived_entries: u64, dropped_entries: u64, retention_ms: Option<u64>, expired_entries: u64,
        expired_until_ms: Option<u64>, holds: Vec<RetentionHold>, faults: Vec<String>
    }
    RetentionHold { kind: String, message: String }
    CardInfo { token: TokenInfo, card_expiry: Option<CardExpiry>, revision: u32, by: DoneBy }
    RevealedCard { number: Revealed, details: CardDetails }
    UpdatedCard { revision: u32, by: DoneBy }
    LogCosignatures { verifier_key: String, log_size: u64, checkpoints: Vec<String>, pending: bool }
    LogTimestamp { checkpoint: String, response: Vec<u8> }
    ExportPart { ciphertext: Vec<u8>, cards: u32, left_out: u32, sha256: Option<Digest> }
    Forwarded {
        status: u16, fields: BTreeMap<String, String>, withheld: Vec<String>, unreadable: Option<String>,
        idempotency_key: String, by: DoneBy
    }
    NodeStatus { info: NodeInfo, health: Option<NodeHealth>, program_sha256: Option<Digest> }
    NodeHealth { findings: Vec<Finding>, disk: Option<DiskInfo> }
    DiskInfo { free_bytes: u64, total_bytes: u64, full_in_ms: Option<u64>, write_latency_us: Option<u64> }
    ImportCheck { summary: String, needs_approval: bool }
    KeyDetails {
        key: KeyInfo, exact_scheme: String, exact_purpose: String, imported: bool, ceremony: Option<String>,
        record: Vec<u8>
    }
    BundleDetails { signed_by: Vec<String>, changes: Vec<ChangeInfo> }
    Proof { text: String, intent: Option<Vec<u8>>, cosignatures: u32 }
    Ticket {
        id: String, audience: String, domain: KeyName, subject: Subject, expires_at_ms: u64, return_url: Option<String>
    }
}

const _: [Bip137Address; 3] = [Bip137Address::P2pkh, Bip137Address::P2shP2wpkh, Bip137Address::P2wpkh];
const _: [BadTicket; 5] =
    [BadTicket::Malformed, BadTicket::Signature, BadTicket::Audience, BadTicket::Expired, BadTicket::TooLong];
const _: (&str, u64) = (PAYLOAD_TYPE, LIFETIME_MAX_MS);

async fn generic_calls(client: &Client, id: RequestId, options: ProofOptions) -> Result<Proof, ClientError> {
    let _: Vec<&str> = client.endpoints().collect();
    client.read_log_range(0..1, Duration::ZERO, |_: Vec<u8>| Ok::<(), ClientError>(())).await?;
    client.checked_proof(id, options, |_: &str, proof: Proof| Ok(proof)).await
}

//! The functions, constants and traits of the types in `types.rs`.

use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::str::FromStr;
use tally_client::{
    APPROVAL_TIME_MAX_MS, ATTEMPTS_MAX, ActiveRule, BackupItem, BackupsInfo, BanInfo, BoundCard, CardRow, CardStream,
    CertificateInfo, ChangeInfo, ChangedKek, Child, Client, ClientError, CreatedKek, CreatedKey, DataKey, DecidedInfo,
    Deleted, DomainInfo, DomainKeyInfo, DoneBy, Draft, ENDPOINTS_MAX, EndedKey, EventPage, EventQuery, Exit,
    ExplainedInfo, FollowerInfo, Found, FreezeInfo, Frozen, GivenToken, HeardBan, HeardInfo, HsmInfo, Indexed,
    InterruptedCheckInfo, JudgementInfo, KekInfo, KekVersionInfo, KeyBacking, KeyEndAtNode, KeyInfo, KeySigner,
    KeySigners, KeyUse, LatencyInfo, LearningInfo, LimitChargeInfo, LimitInfo, LimitsInfo, LineInfo, ListedSignature,
    LogCheckpoint, MESSAGE_ROWS_MAX, NewShares, NodeInfo, NotActive, OldBackup, Order, OutcomeInfo, PathInfo, PeerInfo,
    PendingInfo, Plain, PolicyInfo, PresignatureStock, Profile, ProfileError, ProposalInfo, Proposed, QuorumInfo,
    Refused, ReplayCounts, ReplayedChange, ReplicasInfo, Report, ReportTable, RequestDetails, RequestFilter,
    RequestInfo, RequestPage, RequestPayment, RequestState, Revealed, RotationInfo, Row, RowRefused, SaidInfo,
    SealedIntent, Signed, SinkInfo, StageInfo, Stands, Suspicions, TellerInfo, Tenants, TokenInfo, TokenStream,
    Tokenized, Told, Unfrozen, Unwrapped, VALIDITY_MS, VetoedBundle, Watched, WorkInfo, Wrapped, WrappedBy, signing_key,
    together,
};
use tally_domain::{
    Action, Backing, ClientId, ClusterId, ContentKind, DerivationPath, Digest, DomainName, EncryptionContext, Epoch,
    FreezeId, FreezeName, HsmKeySpec, HsmScheme, Incarnation, Intent, Interval, KekChange, KekNumber, KeyName, KeySpec,
    LimitId, LineId, ModelName, Network, NodeName, PersonName, PublicKey, Purpose, Reason, RequestId, Scheme, Scope,
    SecretBytes, SourceName, Subject, Tenant, Threshold, UnixMillis, VerdictName, WalletKind, WrapCall,
};
use tally_domain::activation::BundleName;
use tally_domain::boot::Statement;
use tally_domain::detached::ContentRef;
use tally_domain::dsse::{Envelope, Signature, SigningKey, VerifyingKey};
use tally_domain::key::change::{ShareChange, ShareOrder};
use tally_domain::key::end::EndState;
use tally_domain::outcome::Progress;
use tally_domain::reason::Class;
use tally_domain::roster::NodeRole;
use tally_domain::share::ShareState;
use tally_domain::signatures::RawDigest;
use tally_domain::solana::SolanaTransaction;
use tally_domain::source::SourceStatement;
use tally_domain::token::{Brand, Reuse, Token, TokenDomain};
use tally_domain::vote::Certificate;
use tally_tokenization::{Call, DomainChange, DomainSpec, Format, RotatedKey};
use tally_tokenization::call::Import;
use tally_tokenization::pan::Form;
use tally_tokenization::spec::{Keeping, Mode};

functions! {
    BoundCard::new(profile: &Profile, request: RequestId, number: SecretBytes, subject: Option<Subject>)
        -> Result<BoundCard, ClientError>;
    BoundCard::of_subject(profile: &Profile, request: RequestId, subject: Subject) -> Result<BoundCard, ClientError>;
    BoundCard::commitment(this: &BoundCard) -> Digest;
    CardStream::end(this: &mut CardStream) -> ();
    Client::new(profile: Profile) -> Result<Client, ClientError>;
    Client::profile(this: &Client) -> &Profile;
    Client::only(this: &Client, index: usize) -> Option<Client>;
    Client::rotated(this: &Client, by: usize) -> Client;
    Client::once(this: &Client) -> Client;
    Client::seal(this: &Client, order: Order) -> Result<SealedIntent, ClientError>;
    Client::draw_request_id(this: &Client) -> Result<RequestId, ClientError>;
    ClientError::exit(this: &ClientError) -> Exit;
    ClientError::refused(this: &ClientError) -> Option<&Refused>;
    ClientError::is_transient(this: &ClientError) -> bool;
    Draft::intent(this: &Draft) -> &Intent;
    Draft::source_request(this: &Draft) -> Vec<u8>;
    Draft::add_statement(this: &mut Draft, answer: &[u8]) -> Result<SourceStatement, ClientError>;
    Draft::seal(this: Draft, profile: &Profile) -> Result<SealedIntent, ClientError>;
    EndedKey::missing(this: &EndedKey, state: EndState) -> Vec<&NodeName>;
    Exit::code(this: Exit) -> u8;
    Exit::of(reason: Reason) -> Exit;
    KeyBacking::scheme(this: &KeyBacking) -> &'static str;
    KeyBacking::kind(this: &KeyBacking) -> Backing;
    KeyInfo::network_of(this: &KeyInfo, main: Network) -> Network;
    KeyInfo::xpub(this: &KeyInfo) -> Option<&str>;
    KeyInfo::to_public_key(this: &KeyInfo) -> Option<PublicKey>;
    LineInfo::used(this: &LineInfo) -> u128;
    LineInfo::next_free(this: &LineInfo) -> Option<UnixMillis>;
    Order::sign_evm(key: KeyName, chain: &str, payload: Vec<u8>) -> Order;
    Order::sign_message(key: KeyName, message: Vec<u8>) -> Order;
    Order::sign_typed_data(key: KeyName, chain: &str, json: Vec<u8>) -> Order;
    Order::sign_personal_message(key: KeyName, message: Vec<u8>) -> Order;
    Order::sign_payment(key: KeyName, file: Vec<u8>) -> Order;
    Order::sign_psbt(key: KeyName, network: Network, psbt: Vec<u8>) -> Order;
    Order::sign_bitcoin_message(key: KeyName, network: Network, message: Vec<u8>) -> Order;
    Order::sign_solana(key: KeyName, network: Network, transaction: &SolanaTransaction) -> Order;
    Order::sign_solana_message(key: KeyName, network: Network, text: Vec<u8>) -> Order;
    Order::create_key(key: KeyName, spec: KeySpec) -> Order;
    Order::sign_raw(key: KeyName, digest: [u8; 32]) -> Order;
    Order::sign_raw_for_scripts(key: KeyName, digest: [u8; 32], merkle_root: [u8; 32]) -> Order;
    Order::sign_raw_list(key: KeyName, digests: &[RawDigest]) -> Order;
    Order::create_hsm_key(key: KeyName, spec: &HsmKeySpec) -> Order;
    Order::generate_data_key(kek: KeyName, context: EncryptionContext, bytes: usize, plaintext: bool) -> Order;
    Order::wrap(kek: KeyName, context: EncryptionContext, plain: &Plain) -> Order;
    Order::unwrap(kek: KeyName, context: EncryptionContext, wrapped: &[u8]) -> Order;
    Order::rewrap(kek: KeyName, context: EncryptionContext, wrapped: &[u8], version: Option<KekNumber>) -> Order;
    Order::wrapping(kek: KeyName, context: EncryptionContext, call: WrapCall) -> Order;
    Order::create_kek(kek: KeyName, home: NodeName) -> Order;
    Order::change_kek(kek: KeyName, change: KekChange) -> Order;
    Order::create_domain(spec: &DomainSpec) -> Result<Order, ClientError>;
    Order::change_domain(domain: KeyName, change: DomainChange) -> Order;
    Order::tokens(domain: KeyName, purpose: &str, call: Call) -> Order;
    Order::freeze(scope: &Scope) -> Result<Order, ClientError>;
    Order::unfreeze(scope: &Scope, lifts: BTreeSet<FreezeName>) -> Result<Order, ClientError>;
    Order::change_shares(key: KeyName, order: &ShareOrder) -> Order;
    Order::retire_key(key: KeyName) -> Order;
    Order::destroy_key(key: KeyName) -> Order;
    Order::veto_policy(bundle: BundleName) -> Result<Order, ClientError>;
    Order::path(this: Order, path: DerivationPath) -> Order;
    Order::request_id(this: Order, id: RequestId) -> Order;
    Order::note(this: Order, note: &str) -> Order;
    Order::valid_for(this: Order, ms: u64) -> Order;
    Order::min_bundle_version(this: Order, version: u64) -> Order;
    Order::seal(this: Order, profile: &Profile) -> Result<SealedIntent, ClientError>;
    Order::draft(this: Order, profile: &Profile) -> Result<Draft, ClientError>;
    Order::is_asked_by(this: &Order, sealed: &SealedIntent) -> bool;
    Plain::new(profile: &Profile, request: RequestId, plaintext: SecretBytes) -> Result<Plain, ClientError>;
    Plain::commitment(this: &Plain) -> Digest;
    Profile::load(path: &Path) -> Result<Profile, ProfileError>;
    Refused::sentence(this: &Refused) -> &'static str;
    SealedIntent::request_id(this: &SealedIntent) -> RequestId;
    SealedIntent::intent(this: &SealedIntent) -> &Intent;
    SealedIntent::envelope(this: &SealedIntent) -> &Envelope;
    SealedIntent::to_bytes(this: &SealedIntent) -> Vec<u8>;
    SealedIntent::from_bytes(bytes: &[u8], profile: &Profile) -> Result<SealedIntent, ClientError>;
    Signed::ethereum_signature(this: &Signed) -> Option<[u8; 65]>;
    TokenStream::end(this: &mut TokenStream) -> ();
    signing_key(path: &Path) -> Result<SigningKey, ProfileError>;
    together(answers: &[LimitsInfo]) -> Vec<LimitInfo>;
    Action::order_kind(this: Action) -> Option<ContentKind>;
    Action::as_str(this: Action) -> &'static str;
    Action::number(this: Action) -> u32;
    Action::from_number(n: u32) -> Option<Action>;
    Backing::as_str(this: Backing) -> &'static str;
    Backing::parse(s: &str) -> Result<Backing, tally_domain::scheme::UnknownWord>;
    Brand::as_str(this: Brand) -> &'static str;
    Brand::parse(word: &str) -> Option<Brand>;
    Certificate::signers_part(this: Certificate, signers: usize) -> Certificate;
    ClientId::parse(text: &str) -> Result<ClientId, tally_domain::ids::BadName>;
    ClientId::as_str(this: &ClientId) -> &str;
    ClusterId::parse(text: &str) -> Result<ClusterId, tally_domain::ids::BadName>;
    ClusterId::as_str(this: &ClusterId) -> &str;
    ContentKind::number(this: ContentKind) -> u32;
    ContentKind::from_number(n: u32) -> Option<ContentKind>;
    ContentRef::new(sha256: Digest, size: u64) -> Option<ContentRef>;
    ContentRef::of(content: &[u8]) -> Option<ContentRef>;
    ContentRef::sha256(this: &ContentRef) -> Digest;
    ContentRef::size(this: &ContentRef) -> usize;
    ContentRef::matches(this: &ContentRef, content: &[u8]) -> bool;
    DerivationPath::new(steps: Vec<u32>) -> Result<DerivationPath, tally_domain::path::BadPath>;
    DerivationPath::parse(s: &str) -> Result<DerivationPath, tally_domain::path::BadPath>;
    DerivationPath::steps(this: &DerivationPath) -> &[u32];
    DerivationPath::is_root(this: &DerivationPath) -> bool;
    DerivationPath::to_bytes(this: &DerivationPath) -> Vec<u8>;
    Digest::of(bytes: &[u8]) -> Digest;
    Digest::from_slice(bytes: &[u8]) -> Option<Digest>;
    Digest::as_bytes(this: &Digest) -> &[u8; 32];
    DomainName::parse(text: &str) -> Result<DomainName, tally_domain::ids::BadName>;
    DomainName::as_str(this: &DomainName) -> &str;
    EndState::as_str(this: EndState) -> &'static str;
    EndState::parse(word: &str) -> Option<EndState>;
    FreezeId::from_slice(bytes: &[u8]) -> Option<FreezeId>;
    HsmKeySpec::to_bytes(this: &HsmKeySpec) -> Vec<u8>;
    HsmKeySpec::from_bytes(bytes: &[u8]) -> Result<HsmKeySpec, tally_domain::intent::BadIntent>;
    HsmScheme::number(this: HsmScheme) -> u32;
    HsmScheme::from_number(n: u32) -> Option<HsmScheme>;
    HsmScheme::as_str(this: HsmScheme) -> &'static str;
    HsmScheme::parse(s: &str) -> Result<HsmScheme, tally_domain::scheme::UnknownWord>;
    Intent::order(this: &Intent, action: Action) -> Result<&[u8], tally_domain::Refusal>;
    Intent::open(envelope: &Envelope, key: &VerifyingKey) -> Result<Intent, tally_domain::intent::BadIntent>;
    Intent::claimed_client(envelope: &Envelope) -> Result<ClientId, tally_domain::intent::BadIntent>;
    Intent::read_unverified(envelope: &Envelope) -> Result<Intent, tally_domain::intent::BadIntent>;
    Intent::to_bytes(this: &Intent) -> Vec<u8>;
    Intent::subject_digest(this: &Intent) -> Digest;
    Intent::digest(this: &Intent) -> Digest;
    Intent::attach(this: Intent, content: Vec<u8>) -> Result<Intent, tally_domain::intent::BadIntent>;
    Interval::to_bytes(this: Interval) -> Vec<u8>;
    Interval::from_bytes(bytes: &[u8]) -> Option<Interval>;
    Interval::new(from: u128, to: u128) -> Option<Interval>;
    Interval::from(this: Interval) -> u128;
    Interval::to(this: Interval) -> u128;
    Interval::units(this: Interval) -> u128;
    Interval::overlaps(this: Interval, other: Interval) -> bool;
    KekChange::as_str(this: KekChange) -> &'static str;
    KekChange::version(this: KekChange) -> Option<KekNumber>;
    KekChange::delay_ms(this: KekChange) -> Option<u64>;
    KekNumber::next(this: KekNumber) -> KekNumber;
    KeyName::parse(text: &str) -> Result<KeyName, tally_domain::ids::BadName>;
    KeyName::as_str(this: &KeyName) -> &str;
    KeySpec::to_bytes(this: &KeySpec) -> Vec<u8>;
    KeySpec::from_bytes(bytes: &[u8]) -> Result<KeySpec, tally_domain::intent::BadIntent>;
    LimitId::parse(text: &str) -> Result<LimitId, tally_domain::ids::BadName>;
    LimitId::as_str(this: &LimitId) -> &str;
    LineId::of(limit: &LimitId, by: &[(&str, &str)]) -> LineId;
    ModelName::parse(text: &str) -> Result<ModelName, tally_domain::ids::BadName>;
    ModelName::as_str(this: &ModelName) -> &str;
    Network::name(this: Network) -> &'static str;
    Network::chain(this: Network) -> &'static str;
    Network::of_chain(chain: &str) -> Option<Network>;
    Network::parse(text: &str) -> Option<Network>;
    Network::main(this: Network) -> Network;
    Network::decimals(this: Network) -> u8;
    NodeName::parse(text: &str) -> Result<NodeName, tally_domain::ids::BadName>;
    NodeName::as_str(this: &NodeName) -> &str;
    NodeRole::as_str(this: NodeRole) -> &'static str;
    NodeRole::parse(word: &str) -> Option<NodeRole>;
    PersonName::parse(text: &str) -> Result<PersonName, tally_domain::ids::BadName>;
    PersonName::as_str(this: &PersonName) -> &str;
    Progress::as_str(this: Progress) -> &'static str;
    Progress::parse(word: &str) -> Option<Progress>;
    PublicKey::from_spki(der: &[u8]) -> Result<PublicKey, tally_domain::spki::BadPublicKey>;
    PublicKey::from_key(scheme: HsmScheme, bytes: &[u8]) -> Result<PublicKey, tally_domain::spki::BadPublicKey>;
    PublicKey::from_threshold(bytes: &[u8]) -> Result<PublicKey, tally_domain::spki::BadPublicKey>;
    PublicKey::scheme(this: &PublicKey) -> HsmScheme;
    PublicKey::to_spki(this: &PublicKey) -> Vec<u8>;
    PublicKey::to_pem(this: &PublicKey) -> String;
    PublicKey::secp256k1_compressed(this: &PublicKey) -> Option<Vec<u8>>;
    PublicKey::verify(this: &PublicKey, to_sign: &[u8], signature: &[u8])
        -> Result<(), tally_domain::dsse::BadSignature>;
    PublicKey::recovery_id(this: &PublicKey, digest: &[u8; 32], signature: &[u8]) -> Option<u8>;
    Purpose::number(this: Purpose) -> u32;
    Purpose::from_number(n: u32) -> Option<Purpose>;
    Purpose::as_str(this: Purpose) -> &'static str;
    Purpose::parse(s: &str) -> Result<Purpose, tally_domain::scheme::UnknownWord>;
    RawDigest::to_bytes(this: &RawDigest) -> Vec<u8>;
    RawDigest::encode_list(list: &[RawDigest]) -> Vec<u8>;
    RawDigest::decode_list(content: &[u8]) -> Result<Vec<RawDigest>, tally_domain::intent::BadIntent>;
    Reason::as_str(this: Reason) -> &'static str;
    Reason::sentence(this: Reason) -> &'static str;
    Reason::class(this: Reason) -> Class;
    Reason::is_of_the_node(this: Reason) -> bool;
    Reason::parse(word: &str) -> Option<Reason>;
    RequestId::from_slice(bytes: &[u8]) -> Option<RequestId>;
    RequestId::from_hex(s: &str) -> Option<RequestId>;
    Reuse::as_str(this: Reuse) -> &'static str;
    Reuse::parse(word: &str) -> Option<Reuse>;
    Scheme::number(this: Scheme) -> u32;
    Scheme::from_number(n: u32) -> Option<Scheme>;
    Scheme::as_str(this: Scheme) -> &'static str;
    Scheme::parse(s: &str) -> Result<Scheme, tally_domain::scheme::UnknownWord>;
    Scope::intent_key(this: &Scope) -> Option<KeyName>;
    Scope::covers(this: &Scope, key: &KeyName) -> bool;
    Scope::as_str(this: &Scope) -> &'static str;
    Scope::key(this: &Scope) -> Option<&KeyName>;
    Scope::to_text(this: &Scope) -> String;
    Scope::from_text(text: &str) -> Option<Scope>;
    SecretBytes::new(bytes: Vec<u8>) -> SecretBytes;
    SecretBytes::expose(this: &SecretBytes) -> &[u8];
    SecretBytes::len(this: &SecretBytes) -> usize;
    SecretBytes::is_empty(this: &SecretBytes) -> bool;
    ShareChange::action(this: &ShareChange) -> Action;
    ShareChange::as_str(this: &ShareChange) -> &'static str;
    ShareChange::repaired(this: &ShareChange) -> Vec<NodeName>;
    ShareOrder::to_bytes(this: &ShareOrder) -> Vec<u8>;
    ShareOrder::from_bytes(action: Action, bytes: &[u8]) -> Result<ShareOrder, tally_domain::Refusal>;
    ShareState::as_str(this: ShareState) -> &'static str;
    ShareState::parse(word: &str) -> Option<ShareState>;
    ShareState::is_lost(this: ShareState) -> bool;
    ShareState::words(this: ShareState) -> &'static str;
    SigningKey::ed25519(seed: &[u8; 32]) -> SigningKey;
    SigningKey::p256(scalar: &[u8; 32]) -> Option<SigningKey>;
    SigningKey::from_line(line: &[u8]) -> Option<SigningKey>;
    SigningKey::verifying_key(this: &SigningKey) -> VerifyingKey;
    SigningKey::sign(this: &SigningKey, message: &[u8]) -> Vec<u8>;
    SigningKey::seal(this: &SigningKey, payload_type: &str, payload: Vec<u8>) -> Envelope;
    SolanaTransaction::to_bytes(this: &SolanaTransaction) -> Vec<u8>;
    SolanaTransaction::from_bytes(content: &[u8]) -> Result<SolanaTransaction, tally_domain::intent::BadIntent>;
    SourceName::parse(text: &str) -> Result<SourceName, tally_domain::ids::BadName>;
    SourceName::as_str(this: &SourceName) -> &str;
    SourceStatement::sign(this: &SourceStatement, key: &SigningKey) -> Envelope;
    SourceStatement::claimed(envelope: &Envelope) -> Option<SourceStatement>;
    Statement::sign(payload_type: &str, body: Vec<u8>, boot_key: &SigningKey, boot_cert: &Envelope) -> Statement;
    Statement::claimed(this: &Statement) -> Option<(NodeName, &[u8])>;
    Statement::digest(this: &Statement) -> Digest;
    Subject::parse(text: &str) -> Result<Subject, tally_domain::ids::BadName>;
    Subject::as_str(this: &Subject) -> &str;
    Tenant::parse(text: &str) -> Result<Tenant, tally_domain::ids::BadName>;
    Tenant::as_str(this: &Tenant) -> &str;
    Threshold::new(t: u32, n: u32) -> Result<Threshold, tally_domain::threshold::BadThreshold>;
    Threshold::t(this: Threshold) -> u8;
    Threshold::n(this: Threshold) -> u8;
    Token::parse(text: &str) -> Result<Token, tally_domain::token::BadToken>;
    Token::as_str(this: &Token) -> &str;
    UnixMillis::of_day(year: u64, month: u64, day: u64) -> Option<UnixMillis>;
    UnixMillis::parse_utc(text: &str) -> Option<UnixMillis>;
    UnixMillis::plus(this: UnixMillis, ms: u64) -> UnixMillis;
    UnixMillis::minus(this: UnixMillis, ms: u64) -> UnixMillis;
    UnixMillis::hour_utc(this: UnixMillis) -> u8;
    UnixMillis::weekday_utc(this: UnixMillis) -> u8;
    VerdictName::parse(text: &str) -> Result<VerdictName, tally_domain::ids::BadName>;
    VerdictName::as_str(this: &VerdictName) -> &str;
    VerifyingKey::parse(s: &str) -> Result<VerifyingKey, tally_domain::dsse::BadVerifyingKey>;
    VerifyingKey::ed25519(bytes: &[u8]) -> Result<VerifyingKey, tally_domain::dsse::BadVerifyingKey>;
    VerifyingKey::verify(this: &VerifyingKey, message: &[u8], signature: &[u8])
        -> Result<(), tally_domain::dsse::BadSignature>;
    VerifyingKey::verify_envelope(this: &VerifyingKey, e: &Envelope, payload_type: &str)
        -> Result<(), tally_domain::dsse::BadSignature>;
    WalletKind::as_str(this: WalletKind) -> &'static str;
    WalletKind::parse(word: &str) -> Option<WalletKind>;
    WalletKind::is_message(this: WalletKind) -> bool;
    Call::action(this: &Call) -> Action;
    Call::form(this: &Call) -> Option<Form>;
    Call::token(this: &Call) -> Option<&Token>;
    Call::rows(this: &Call) -> u32;
    DomainChange::as_str(this: DomainChange) -> &'static str;
    DomainChange::key(this: DomainChange) -> Option<RotatedKey>;
    DomainChange::to_bytes(this: DomainChange) -> Vec<u8>;
    DomainChange::from_bytes(bytes: &[u8]) -> Result<DomainChange, tally_domain::intent::BadIntent>;
    DomainSpec::to_bytes(this: &DomainSpec) -> Vec<u8>;
    DomainSpec::from_bytes(bytes: &[u8]) -> Result<DomainSpec, tally_tokenization::spec::BadSpec>;
    Form::as_str(this: Form) -> &'static str;
    Form::number(this: Form) -> u32;
    Form::from_number(number: u32) -> Option<Form>;
    Form::parse(word: &str) -> Option<Form>;
    Format::admits(this: Format, domain: &TokenDomain, token: &Token) -> bool;
    Format::as_str(this: Format) -> &'static str;
    Format::parse(word: &str) -> Result<Format, tally_tokenization::format::BadFormat>;
    Format::number(this: Format) -> u32;
    Format::from_number(number: u32) -> Option<Format>;
    RotatedKey::as_str(this: RotatedKey) -> &'static str;
    RotatedKey::parse(word: &str) -> Option<RotatedKey>;
}

async_functions! {
    CardStream::send(this: &mut CardStream, rows: Vec<CardRow>) -> Result<(), ClientError>;
    CardStream::next(this: &mut CardStream) -> Result<Option<Vec<Row<GivenToken>>>, ClientError>;
    Client::search_requests(this: &Client, filter: RequestFilter, limit: u32, page: Option<&str>)
        -> Result<Indexed<Vec<(RequestInfo, Option<RequestDetails>)>>, ClientError>;
    Client::export_requests(this: &Client, tenants: Tenants, filter: RequestFilter, language: &str, page: Option<&str>)
        -> Result<Indexed<Vec<u8>>, ClientError>;
    Client::report(this: &Client, tenants: Tenants, period: Range<UnixMillis>, language: &str)
        -> Result<Indexed<Report>, ClientError>;
    Client::report_outcome(this: &Client, id: RequestId, progress: Progress, transaction: &str, at: UnixMillis)
        -> Result<Vec<(String, ClientError)>, ClientError>;
    Client::pending(this: &Client) -> Result<Vec<PendingInfo>, ClientError>;
    Client::pending_and_ended(this: &Client) -> Result<Vec<PendingInfo>, ClientError>;
    Client::summary(this: &Client, id: RequestId) -> Result<PendingInfo, ClientError>;
    Client::submit_approval(this: &Client, approval: &Envelope) -> Result<PendingInfo, ClientError>;
    Client::checkpoint(this: &Client) -> Result<LogCheckpoint, ClientError>;
    Client::read_log(this: &Client, size: u64, take: impl FnMut(Vec<u8>) + Send) -> Result<(), ClientError>;
    Client::backups(this: &Client) -> Result<BackupsInfo, ClientError>;
    Client::batch_sign(this: &Client, intents: &[SealedIntent]) -> Vec<Result<Signed, ClientError>>;
    Client::batch_sign_each(this: &Client, intents: &[SealedIntent], take: impl FnMut(usize, Result<Signed, ClientError>) + Send)
        -> ();
    Client::cancel_request(this: &Client, id: RequestId) -> Result<RequestInfo, ClientError>;
    Client::send_cancellation(this: &Client, cancellation: &Envelope) -> Result<RequestInfo, ClientError>;
    Client::sign(this: &Client, intent: &SealedIntent) -> Result<Signed, ClientError>;
    Client::create_key(this: &Client, intent: &SealedIntent) -> Result<CreatedKey, ClientError>;
    Client::request(this: &Client, id: RequestId) -> Result<RequestInfo, ClientError>;
    Client::find_request(this: &Client, id: RequestId) -> Result<RequestInfo, ClientError>;
    Client::requests(this: &Client, limit: u32, page: Option<&str>) -> Result<RequestPage, ClientError>;
    Client::key(this: &Client, name: &KeyName) -> Result<KeyInfo, ClientError>;
    Client::keys(this: &Client) -> Result<Vec<KeyInfo>, ClientError>;
    Client::derive(this: &Client, name: &KeyName, path: &DerivationPath) -> Result<Child, ClientError>;
    Client::node(this: &Client) -> Result<NodeInfo, ClientError>;
    Client::healthy(this: &Client) -> Result<bool, ClientError>;
    Client::read_events(this: &Client, query: EventQuery, take: impl FnMut(EventPage) -> ControlFlow<()> + Send)
        -> Result<(), ClientError>;
    Client::freeze(this: &Client, intent: &SealedIntent) -> Result<Frozen, ClientError>;
    Client::not_yet_stopped(this: &Client, frozen: &Frozen) -> Result<Vec<KeyName>, ClientError>;
    Client::unfreeze(this: &Client, intent: &SealedIntent) -> Result<Unfrozen, ClientError>;
    Client::freezes(this: &Client) -> Result<Vec<FreezeInfo>, ClientError>;
    Client::retire_key(this: &Client, intent: &SealedIntent) -> Result<EndedKey, ClientError>;
    Client::destroy_key(this: &Client, intent: &SealedIntent) -> Result<EndedKey, ClientError>;
    Client::limits(this: &Client) -> Result<LimitsInfo, ClientError>;
    Client::policy(this: &Client) -> Result<PolicyInfo, ClientError>;
    Client::signed_policy(this: &Client) -> Result<Option<Vec<u8>>, ClientError>;
    Client::propose(this: &Client, bundle: Vec<u8>) -> Result<Proposed, ClientError>;
    Client::activate(this: &Client, version: u64) -> Result<ProposalInfo, ClientError>;
    Client::veto(this: &Client, intent: &SealedIntent) -> Result<VetoedBundle, ClientError>;
    Client::policy_history(this: &Client) -> Result<Vec<ProposalInfo>, ClientError>;
    Client::simulate(this: &Client, intent: &SealedIntent, draft: Option<Vec<u8>>)
        -> Result<JudgementInfo, ClientError>;
    Client::explain(this: &Client, id: RequestId) -> Result<ExplainedInfo, ClientError>;
    Client::replay(this: &Client, draft: Vec<u8>, since: UnixMillis, take: impl FnMut(ReplayedChange) + Send)
        -> Result<ReplayCounts, ClientError>;
    Client::change_shares(this: &Client, intent: &SealedIntent) -> Result<NewShares, ClientError>;
    Client::prepare_shares(this: &Client, intent: &SealedIntent) -> Result<NewShares, ClientError>;
    Client::tokenize_many(this: &Client, intent: &SealedIntent) -> Result<CardStream, ClientError>;
    Client::reveal_many(this: &Client, intent: &SealedIntent) -> Result<TokenStream, ClientError>;
    Client::create_domain(this: &Client, intent: &SealedIntent) -> Result<(DomainInfo, String), ClientError>;
    Client::change_domain(this: &Client, intent: &SealedIntent) -> Result<DoneBy, ClientError>;
    Client::domain(this: &Client, name: &KeyName) -> Result<DomainInfo, ClientError>;
    Client::domains(this: &Client) -> Result<Vec<DomainInfo>, ClientError>;
    Client::tokenize(this: &Client, intent: &SealedIntent, card: &BoundCard) -> Result<Tokenized, ClientError>;
    Client::reveal(this: &Client, intent: &SealedIntent) -> Result<Revealed, ClientError>;
    Client::search(this: &Client, intent: &SealedIntent, card: &BoundCard) -> Result<Found, ClientError>;
    Client::token(this: &Client, intent: &SealedIntent) -> Result<(TokenInfo, DoneBy), ClientError>;
    Client::suspend_token(this: &Client, intent: &SealedIntent) -> Result<(String, DoneBy), ClientError>;
    Client::resume_token(this: &Client, intent: &SealedIntent) -> Result<(String, DoneBy), ClientError>;
    Client::delete_token(this: &Client, intent: &SealedIntent, whose: Option<&BoundCard>)
        -> Result<Deleted, ClientError>;
    Client::watch_requests(this: &Client, cursor: &str, take: impl FnMut(Watched) -> ControlFlow<()> + Send)
        -> Result<(), ClientError>;
    Client::generate_data_key(this: &Client, intent: &SealedIntent) -> Result<DataKey, ClientError>;
    Client::wrap(this: &Client, intent: &SealedIntent, plain: &Plain) -> Result<Wrapped, ClientError>;
    Client::unwrap(this: &Client, intent: &SealedIntent, wrapped: &[u8]) -> Result<Unwrapped, ClientError>;
    Client::rewrap(this: &Client, intent: &SealedIntent, wrapped: &[u8]) -> Result<Wrapped, ClientError>;
    Client::create_kek(this: &Client, intent: &SealedIntent) -> Result<CreatedKek, ClientError>;
    Client::change_kek(this: &Client, intent: &SealedIntent) -> Result<ChangedKek, ClientError>;
    Client::kek(this: &Client, name: &KeyName) -> Result<KekInfo, ClientError>;
    Client::keks(this: &Client) -> Result<Vec<KekInfo>, ClientError>;
    TokenStream::send(this: &mut TokenStream, tokens: Vec<Token>) -> Result<(), ClientError>;
    TokenStream::next(this: &mut TokenStream) -> Result<Option<Vec<Row<SecretBytes>>>, ClientError>;
}

const _: u64 = APPROVAL_TIME_MAX_MS;
const _: u32 = ATTEMPTS_MAX;
const _: usize = ENDPOINTS_MAX;
const _: usize = MESSAGE_ROWS_MAX;
const _: u64 = VALIDITY_MS;
const _: [Action; 7] = Action::CANCELLABLE;
const _: usize = DerivationPath::MAX_DEPTH;
const _: KekNumber = KekNumber::FIRST;
const _: [Network; 8] = Network::ALL;
const _: &str = Network::NAMES;
const _: &'static [Reason] = Reason::ALL;
const _: [Action; 3] = ShareChange::ACTIONS;
const _: [Format; 6] = Format::ALL;
const _: [RotatedKey; 3] = RotatedKey::ALL;

fn endpoints(client: &Client) -> impl Iterator<Item = &str> {
    client.endpoints()
}

fn context(pairs: Vec<(String, String)>) -> Option<EncryptionContext> {
    EncryptionContext::from_pairs(pairs).ok()
}

implement! {
    [Send + Sync] { BoundCard, CardRow, DataKey, Plain, Profile, Revealed, Unwrapped, SecretBytes, SigningKey }
    [Send] { CardStream, TokenStream }
    [Clone + Send + Sync] { Client }
    [Debug + Send + Sync] { Row<u8> }
    [Debug + Clone + Default + Eq + Send + Sync] { EventQuery, ReplayCounts, Suspicions, WorkInfo, SolanaTransaction }
    [Debug + Clone + Default + Eq + Message + Send + Sync] { Certificate, Envelope, Signature, Statement }
    [Debug + Clone + Default + PartialEq + Message + Send + Sync] {
        ReportTable, RequestDetails, RequestFilter, RequestPayment,
    }
    [Debug + Clone + Eq + Send + Sync] {
        ActiveRule, BackupItem, BackupsInfo, BanInfo, CertificateInfo, ChangeInfo, ChangedKek, Child, CreatedKek,
        CreatedKey, DecidedInfo, Deleted, DomainInfo, DomainKeyInfo, DoneBy, Draft, EndedKey, EventPage, ExplainedInfo,
        FollowerInfo, Found, FreezeInfo, Frozen, HeardBan, HeardInfo, HsmInfo, InterruptedCheckInfo, JudgementInfo,
        KekInfo, KekVersionInfo, KeyBacking, KeyEndAtNode, KeyInfo, KeySigner, KeySigners, KeyUse, LatencyInfo,
        LearningInfo, LimitChargeInfo, LimitInfo, LimitsInfo, LineInfo, ListedSignature, LogCheckpoint, NewShares,
        NodeInfo, NotActive, OldBackup, Order, OutcomeInfo, PathInfo, PeerInfo, PendingInfo, PolicyInfo, ProposalInfo,
        Proposed, Refused, ReplayedChange, ReplicasInfo, RequestInfo, RequestPage, RequestState, RotationInfo,
        RowRefused, SaidInfo, SealedIntent, Signed, SinkInfo, StageInfo, TellerInfo, TokenInfo, Tokenized, Told,
        Unfrozen, VetoedBundle, Watched, Wrapped, WrappedBy, HsmKeySpec, Intent, PublicKey, RawDigest, ShareChange,
        ShareOrder, SourceStatement, WrapCall, Call, DomainSpec,
    }
    [Debug + Clone + PartialEq + Send + Sync] { Indexed<u8>, Report }
    [Debug + Copy + Default + Eq + Send + Sync] { PresignatureStock }
    [Debug + Copy + Eq + Send + Sync] {
        Exit, QuorumInfo, Stands, Tenants, Action, Class, ContentKind, ContentRef, KekChange, KeySpec, NodeRole,
        Progress, WalletKind, Import, Keeping, Mode,
    }
    [Debug + Copy + Eq + Hash + Send + Sync] { Threshold, Form, Format }
    [Debug + Copy + Eq + Ord + Send + Sync] { EndState }
    [Debug + Copy + Eq + Ord + Hash + Send + Sync] {
        Brand, Epoch, Incarnation, Interval, LineId, Reason, Reuse, ShareState, RotatedKey,
    }
    [Debug + Display + Clone + Default + Eq + Send + Sync] { EncryptionContext }
    [Debug + Display + Clone + Default + Eq + Hash + Send + Sync] { DerivationPath }
    [Debug + Display + Clone + Eq + Send + Sync] { VerifyingKey }
    [Debug + Display + Clone + Eq + Ord + Send + Sync] { Scope }
    [Debug + Display + Clone + Eq + Ord + Hash + Send + Sync] { FreezeName, TokenDomain }
    [Debug + Display + Clone + Eq + Ord + Hash + FromStr + Send + Sync] { Token }
    [Debug + Display + Clone + Eq + Ord + Hash + FromStr + TryFrom<String> + Serialize + DeserializeOwned + Send + Sync] {
        ClientId, ClusterId, DomainName, KeyName, LimitId, ModelName, NodeName, PersonName, SourceName, Subject, Tenant,
        VerdictName,
    }
    [Debug + Display + Copy + Eq + Send + Sync] { DomainChange }
    [Debug + Display + Copy + Eq + Hash + Send + Sync] { Backing, HsmScheme, Purpose, Scheme }
    [Debug + Display + Copy + Eq + Ord + Send + Sync] { Network }
    [Debug + Display + Copy + Eq + Ord + Hash + Send + Sync] {
        BundleName, Digest, FreezeId, KekNumber, RequestId, UnixMillis,
    }
    [Debug + Error + Send + Sync] { ClientError, ProfileError }
}

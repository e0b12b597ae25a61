//! The names, functions and fields that the SDK 0.4.0 added.

use std::collections::BTreeSet;
use std::convert::Infallible;
use tally_client::cards::{CardDetails, CardInfo, CardUpdate, PAGE_TOKENS_MAX, TokenListing, TokenPage, UpdatedCard};
use tally_client::forward::Forward;
use tally_client::ticket::{Requirement, Ticket};
use tally_client::{
    ArchiveInfo, BoundPlaintext, CardStream, Client, ClientError, CreatedKey, DoneBy, ExactBacking, ExactKeyDetails,
    ExactKeyInfo, Frozen, HolderSet, ImportCheck, IntentSigner, JwtHeader, KeyBacking, KeyInfo, NodeStatus,
    PendingDetails, PendingInfo, Profile, Refused, RequestInfo, RequestParams, RequestReport, SignedIntent, UnsignedJwt,
    Unstopped, UsedIds,
};
use tally_domain::key::import::{HsmImportRequest, WrappedKeyFile};
use tally_domain::token::CardToken;
use tally_domain::{
    Backing, Digest, ExactHsmKeySpec, HsmPublicKey, KeyName, NodeName, RequestId, SecretBytes, Subject, UnixMillis,
};

functions! {
    BoundPlaintext::with_random_salt(plaintext: SecretBytes) -> Result<BoundPlaintext, ClientError>;
    BoundPlaintext::with_salt(this: BoundPlaintext, salt: [u8; 32]) -> BoundPlaintext;
    CardDetails::transaction_link_id(this: CardDetails, id: &str) -> CardDetails;
    CardStream::accepts_transaction_link_id(this: &CardStream) -> bool;
    CardStream::endpoint(this: &CardStream) -> &str;
    CardUpdate::with_salt(this: CardUpdate, salt: [u8; 32]) -> CardUpdate;
    Client::at_home_of(this: &Client, name: &KeyName) -> Option<Client>;
    Client::certificate_expiry(this: &Client) -> Option<UnixMillis>;
    ClientError::request_unknown(silent: &[String], detail: &str) -> ClientError;
    ExactBacking::from(backing: KeyBacking) -> ExactBacking;
    ExactBacking::hsm_public_key(this: &ExactBacking) -> Option<&HsmPublicKey>;
    ExactBacking::kind(this: &ExactBacking) -> Backing;
    ExactBacking::scheme(this: &ExactBacking) -> &'static str;
    ExactBacking::xpub(this: &ExactBacking) -> Option<&str>;
    ExactKeyInfo::from(key: KeyInfo) -> ExactKeyInfo;
    Forward::skip_repeats_check(this: Forward) -> Forward;
    IntentSigner::with_retry_secret(this: IntentSigner, secret: [u8; 32]) -> IntentSigner;
    JwtHeader::default() -> JwtHeader;
    Profile::with_intent_signer(this: Profile, signer: IntentSigner) -> Profile;
    Refused::may_ask_approval(this: &Refused) -> bool;
    RequestParams::ask_approval(this: RequestParams) -> RequestParams;
    RequestParams::import_hsm_key(file: &WrappedKeyFile) -> RequestParams;
    TokenListing::new(subject: Subject, after: Option<CardToken>, limit: u32) -> Result<TokenListing, ClientError>;
    TokenListing::params(this: &TokenListing, domain: KeyName) -> RequestParams;
    TokenListing::with_salt(this: TokenListing, salt: [u8; 32]) -> TokenListing;
    UnsignedJwt::new(key: &HsmPublicKey, claims: &str, lifetime_seconds: u64) -> Result<UnsignedJwt, ClientError>;
    UnsignedJwt::with_header(this: UnsignedJwt, header: &JwtHeader) -> Result<UnsignedJwt, ClientError>;
    Unstopped::is_all_stopped(this: &Unstopped) -> bool;
}

async_functions! {
    Client::check_hsm_import(this: &Client, file: &WrappedKeyFile) -> Result<ImportCheck, ClientError>;
    Client::check_successor(this: &Client, successor: &Client) -> Result<(), ClientError>;
    Client::create_exact_key(this: &Client, intent: &SignedIntent) -> Result<CreatedKey<ExactBacking>, ClientError>;
    Client::exact_key(this: &Client, name: &KeyName) -> Result<ExactKeyDetails, ClientError>;
    Client::exact_keys(this: &Client) -> Result<Vec<ExactKeyDetails>, ClientError>;
    Client::hsm_import_requests(this: &Client, name: &KeyName) -> Result<Vec<HsmImportRequest>, ClientError>;
    Client::import_hsm_key(this: &Client, intent: &SignedIntent, file: &WrappedKeyFile)
        -> Result<CreatedKey<ExactBacking>, ClientError>;
    Client::list_tokens(this: &Client, intent: &SignedIntent, listing: &TokenListing) -> Result<TokenPage, ClientError>;
    Client::pending_details(this: &Client, id: RequestId) -> Result<PendingDetails, ClientError>;
    Client::reload_certificates(this: &Client) -> Result<bool, ClientError>;
    Client::request_hsm_import(this: &Client, name: &KeyName, spec: &ExactHsmKeySpec)
        -> Result<HsmImportRequest, ClientError>;
    Client::request_report(this: &Client, id: RequestId) -> Result<RequestReport, ClientError>;
    Client::unstopped(this: &Client, frozen: &Frozen) -> Unstopped;
    Client::used_ids(this: &Client, key: &KeyName, ids: &[RequestId]) -> Result<UsedIds, ClientError>;
    Client::watch_certificates(this: Client, report: fn(Result<(), ClientError>)) -> Infallible;
}

open_structs! {
    ArchiveInfo { tombstone_expiry_ms: Option<u64>, expiry_mark_ms: Option<u64>, oldest_expirable_ms: Option<u64> }
    CreatedKey<ExactBacking> { key: ExactKeyInfo }
    ExactKeyDetails { key: ExactKeyInfo }
    ExactKeyInfo { backing: ExactBacking }
    HolderSet { nodes: Vec<NodeName>, needed: usize, former: bool }
    JwtHeader { kid: Option<String>, typ: Option<String>, x5t: Option<String> }
    NodeStatus { has_tpm_quote: bool }
    PendingDetails { request: PendingInfo, unsigned_facts: String }
    RequestReport { request: RequestInfo, intent_expires_at: Option<UnixMillis>, silent: Vec<String> }
    Ticket { holder: Option<Requirement>, cvv: Option<Requirement>, token: Option<String> }
    TokenPage { cards: Vec<CardInfo>, next: Option<CardToken>, by: DoneBy }
    Unstopped { names: BTreeSet<KeyName>, has_hidden: bool, is_complete: bool }
    UpdatedCard { changed: Vec<String> }
    UsedIds { node: NodeName, used: Vec<(RequestId, Option<Digest>)>, restored: bool, holder_sets: Vec<HolderSet> }
}

const _: [Requirement; 3] = [Requirement::Required, Requirement::Optional, Requirement::None];
const _: u32 = PAGE_TOKENS_MAX;

/// The enum may get variants, but a program can name every field of these.
fn variants(backing: ExactBacking) {
    match backing {
        ExactBacking::Threshold { scheme, threshold, epoch, participants, xpub, chain_code } => {}
        ExactBacking::Hsm { public_key, home } => {}
        ExactBacking::Kek { check_value, home } => {}
        _ => {}
    }
}

//! Builds intents from request parameters by adding a request ID, a validity period and the client's signature.

mod draft;
mod request_id;
mod signed;
mod transaction;

pub use draft::Draft;
pub(crate) use request_id::{new_request_id, random_id};
pub use signed::SignedIntent;

use crate::error::ClientError;
use crate::profile::Profile;
use crate::wrap::BoundPlaintext;
use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};
use tally_domain::activation::{BundleName, VetoParams};
use tally_domain::dsse::Envelope;
use tally_domain::freeze::{FreezeSpec, LIFTS_MAX, UnfreezeSpec};
use tally_domain::intent::NOTE_MAX_BYTES;
use tally_domain::signatures::RawDigest;
use tally_domain::solana::SolanaTransaction;
use tally_domain::time::{APPROVED_INTENT_VALIDITY_MAX_MS, CLOCK_TOLERANCE_MS, INTENT_VALIDITY_MAX_MS};
use tally_domain::{
    Action, ContentKind, DerivationPath, Digest, EncryptionContext, ExactAction, ExactHsmKeySpec, FreezeName,
    HsmKeySpec, Intent, KekChange, KekNumber, KekSpec, KeyName, KeySpec, Network, NodeName, Purpose, RequestId, Scope,
    UnixMillis, WrapCall, WrapSpec,
};
use tally_proto::v1;
use tally_tokenization::plaintext::field_with_pan;
use tally_tokenization::{Call, DomainChange, DomainSpec, TokenCall};

/// Default validity of an intent, from now. It covers all retries and is half the maximum that nodes allow.
pub const VALIDITY_MS: u64 = 5 * 60 * 1_000;

/// Maximum time for collecting approvals under a rule without `@approval_window`: a day, minus [`BACKDATE_MIN_MS`].
pub const APPROVAL_TIME_MAX_MS: u64 = APPROVED_INTENT_VALIDITY_MAX_MS - BACKDATE_MIN_MS;

/// Bounds on backdating the start of validity, so that nodes whose clocks are behind accept the intent immediately.
/// Validity starts as early as the nodes' maximum validity period allows. Together with the clock skew that nodes
/// tolerate, this covers up to five minutes. The expiry time is unaffected.
const BACKDATE_MIN_MS: u64 = 2_000;
const BACKDATE_MAX_MS: u64 = VALIDITY_MS - CLOCK_TOLERANCE_MS;

/// The error hint for a card number in text that is stored verbatim.
pub(crate) const CARD_NUMBER_HINT: &str = "remove anything that looks like a card number, because this text is stored \
     and logged verbatim. Write any other number directly after a letter and without separators, as in c1234";

/// The parameters of a request, before it is signed as an intent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestParams {
    action: Action,
    key: KeyName,
    path: DerivationPath,
    kind: ContentKind,
    chain: String,
    content: Vec<u8>,
    purpose: Purpose,
    min_bundle_version: u64,
    note: String,
    request_id: Option<RequestId>,
    validity_ms: u64,
    issued_at: Option<UnixMillis>,
    ask_approval: bool,
}

impl RequestParams {
    /// A request to sign a raw unsigned EVM transaction for `chain` (CAIP-2, such as `eip155:1`).
    pub fn sign_evm(key: KeyName, chain: &str, payload: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::EvmTransaction, Purpose::Transaction, payload).on_chain(chain)
    }

    /// A request to sign a message.
    pub fn sign_message(key: KeyName, message: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::Message, Purpose::Message, message)
    }

    /// A request to sign typed data (EIP-712), in the JSON format that wallets accept. `chain` is a CAIP-2 ID, or empty
    /// if the data's domain names no chain.
    pub fn sign_typed_data(key: KeyName, chain: &str, json: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::TypedData, Purpose::Transaction, json).on_chain(chain)
    }

    /// A request to sign a message with the EIP-191 prefix, as wallets do for `personal_sign`.
    pub fn sign_personal_message(key: KeyName, message: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::PersonalMessage, Purpose::Message, message)
    }

    /// A request to sign the exact bytes of a bank payment file (ISO 20022 pain.001) of up to 16 MiB.
    pub fn sign_payment(key: KeyName, file: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::Iso20022, Purpose::Transaction, file)
    }

    /// A request to sign the key's inputs of a binary PSBT, version 0 or 2. [`RequestParams::path`] selects an account
    /// below the key.
    pub fn sign_psbt(key: KeyName, network: Network, psbt: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::Psbt, Purpose::Transaction, psbt).on_chain(network.chain())
    }

    /// A request to sign a message that proves control of the Bitcoin address at [`RequestParams::path`] (BIP-322,
    /// simple form).
    pub fn sign_bitcoin_message(key: KeyName, network: Network, message: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::BitcoinMessage, Purpose::Transaction, message)
            .on_chain(network.chain())
    }

    /// A request to sign a Solana transaction.
    pub fn sign_solana(key: KeyName, network: Network, transaction: &SolanaTransaction) -> Self {
        let content = transaction.to_bytes();
        Self::new(Action::Sign, key, ContentKind::SolanaTransaction, Purpose::Transaction, content)
            .on_chain(network.chain())
    }

    /// A request to sign an off-chain message that proves control of the Solana address at [`RequestParams::path`].
    pub fn sign_solana_message(key: KeyName, network: Network, text: Vec<u8>) -> Self {
        Self::new(Action::Sign, key, ContentKind::SolanaMessage, Purpose::Transaction, text).on_chain(network.chain())
    }

    /// A request to sign a Bitcoin message in the form of BIP-137, with the ECDSA key at [`RequestParams::path`].
    /// [`crate::Signed::bip137_signature`] returns the signature. Requires bundle edition 3.
    pub fn sign_bip137(key: KeyName, network: Network, message: Vec<u8>) -> Self {
        Self::exact(ExactAction::SIGN_BIP137, key, Purpose::Transaction, message).on_chain(network.chain())
    }

    /// A request to sign the trial message of a key ceremony's run, with a threshold key of any scheme and purpose.
    /// Requires bundle edition 3.
    pub fn sign_trial(key: KeyName, run: Digest) -> Self {
        Self::exact(ExactAction::SIGN_TRIAL, key, Purpose::Message, run.0.to_vec())
    }

    /// A request to create a threshold key.
    pub fn create_key(key: KeyName, spec: KeySpec) -> Self {
        Self::new(Action::CreateKey, key, ContentKind::KeySpec, spec.purpose, spec.to_bytes())
    }

    /// A request to sign a raw 32-byte digest. The key must be an HSM or Taproot key whose purpose is raw.
    pub fn sign_raw(key: KeyName, digest: [u8; 32]) -> Self {
        Self::new(Action::Sign, key, ContentKind::RawDigest, Purpose::Raw, digest.to_vec())
    }

    /// A request to sign a raw digest with an HSM key whose purpose is raw. The digest has 32 bytes. A P-384 key also
    /// signs 48 bytes. A PKCS#1 v1.5 key also signs 48 bytes as SHA-384, and 64 bytes as SHA-512.
    pub fn sign_digest(key: KeyName, digest: &[u8]) -> Self {
        Self::new(Action::Sign, key, ContentKind::RawDigest, Purpose::Raw, digest.to_vec())
    }

    /// A request to sign a raw digest with the key of a Taproot output that commits to scripts (BIP-341).
    pub fn sign_raw_for_scripts(key: KeyName, digest: [u8; 32], merkle_root: [u8; 32]) -> Self {
        Self::new(Action::Sign, key, ContentKind::RawDigest, Purpose::Raw, [digest, merkle_root].concat())
    }

    /// A request to sign up to 100 raw digests under one policy decision. [`crate::Signed::signatures`] lists the
    /// signatures in the same order.
    pub fn sign_raw_list(key: KeyName, digests: &[RawDigest]) -> Self {
        Self::new(Action::Sign, key, ContentKind::RawDigests, Purpose::Raw, RawDigest::encode_list(digests))
    }

    /// A request to create a key in a node's HSM.
    pub fn create_hsm_key(key: KeyName, spec: &HsmKeySpec) -> Self {
        Self::new(Action::CreateHsmKey, key, ContentKind::HsmKeySpec, spec.purpose, spec.to_bytes())
    }

    /// Like [`Self::create_hsm_key`], for every scheme and purpose. Send it with [`crate::Client::create_exact_key`].
    pub fn create_exact_hsm_key(key: KeyName, spec: &ExactHsmKeySpec) -> Self {
        Self::new(Action::CreateHsmKey, key, ContentKind::HsmKeySpec, spec.purpose.category(), spec.to_bytes())
    }

    /// A request to generate a data key of `bytes` bytes under a KEK. If `plaintext` is set, the response also contains
    /// the unwrapped key.
    pub fn generate_data_key(kek: KeyName, context: EncryptionContext, bytes: usize, plaintext: bool) -> Self {
        Self::wrapping(kek, context, WrapCall::GenerateDataKey { bytes, plaintext, version: None })
    }

    /// A request to wrap a plaintext under a KEK. The request commits to the plaintext.
    pub fn wrap(kek: KeyName, context: EncryptionContext, plain: &BoundPlaintext) -> Self {
        Self::wrapping(kek, context, WrapCall::Wrap { commitment: plain.commitment(), version: None })
    }

    /// A request to unwrap a blob that the KEK wrapped.
    pub fn unwrap(kek: KeyName, context: EncryptionContext, wrapped: &[u8]) -> Self {
        Self::wrapping(kek, context, WrapCall::Unwrap { blob: Digest::of(wrapped) })
    }

    /// A request to rewrap a blob under the given KEK version, or under the newest by default.
    pub fn rewrap(kek: KeyName, context: EncryptionContext, wrapped: &[u8], version: Option<KekNumber>) -> Self {
        Self::wrapping(kek, context, WrapCall::Rewrap { blob: Digest::of(wrapped), version })
    }

    /// A request for any of the four KEK operations: generate a data key, wrap, unwrap or rewrap.
    pub fn wrapping(kek: KeyName, context: EncryptionContext, call: WrapCall) -> Self {
        let spec = WrapSpec { context, call };
        Self::new(spec.call.kind().action(), kek, ContentKind::WrapSpec, Purpose::Wrap, spec.to_bytes())
    }

    /// A request to create a KEK in a node's HSM.
    pub fn create_kek(kek: KeyName, home: NodeName) -> Self {
        Self::new(Action::CreateKek, kek, ContentKind::KekSpec, Purpose::Wrap, KekSpec::Create { home }.to_bytes())
    }

    /// A request to change a KEK.
    pub fn change_kek(kek: KeyName, change: KekChange) -> Self {
        Self::new(Action::ChangeKek, kek, ContentKind::KekSpec, Purpose::Wrap, KekSpec::Change(change).to_bytes())
    }

    /// A request to create a token domain.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the domain's name is not a valid key name.
    pub fn create_domain(spec: &DomainSpec) -> Result<Self, ClientError> {
        let name = KeyName::parse(spec.domain.name.as_str());
        let name =
            name.map_err(|_| ClientError::Order { field: "name", want: "it must follow the rules for key names" })?;
        Ok(Self::new(Action::CreateDomain, name, ContentKind::DomainSpec, Purpose::Tokenize, spec.to_bytes()))
    }

    /// A request to change a token domain.
    pub fn change_domain(domain: KeyName, change: DomainChange) -> Self {
        Self::new(Action::ChangeDomain, domain, ContentKind::DomainChange, Purpose::Tokenize, change.to_bytes())
    }

    /// A request for a card tokenization operation. `purpose` states the reason, and may be empty if nothing is
    /// revealed.
    pub fn tokens(domain: KeyName, purpose: &str, call: Call) -> Self {
        let action = call.action();
        let content = TokenCall { purpose: purpose.into(), call }.to_bytes();
        Self::new(action, domain, ContentKind::TokenCall, Purpose::Tokenize, content)
    }

    /// A request to freeze a key or the whole cluster.
    ///
    /// # Errors
    /// [`ClientError::Order`].
    pub fn freeze(scope: &Scope) -> Result<Self, ClientError> {
        let content = FreezeSpec { scope: scope.clone() }.to_bytes();
        Self::for_scope(scope, Action::Freeze, ContentKind::FreezeSpec, content)
    }

    /// A request to lift freezes of a key or of the whole cluster.
    ///
    /// # Errors
    /// [`ClientError::Order`] if `lifts` is empty or too large for one request.
    pub fn unfreeze(scope: &Scope, lifts: BTreeSet<FreezeName>) -> Result<Self, ClientError> {
        if lifts.is_empty() || lifts.len() > LIFTS_MAX {
            return Err(ClientError::Order { field: "lifts", want: "it must name 1 to 64 freezes" });
        }
        let content = UnfreezeSpec { scope: scope.clone(), lifts }.to_bytes();
        Self::for_scope(scope, Action::Unfreeze, ContentKind::UnfreezeSpec, content)
    }

    /// A request to refresh, repair or reshare a threshold key. Its addresses do not change.
    pub fn change_shares(key: KeyName, params: &tally_domain::key::change::ShareChangeParams) -> Self {
        Self::new(params.change.action(), key, ContentKind::ShareOrder, Purpose::Message, params.to_bytes())
    }

    /// A request to retire a signing key. A retired key never signs again, at any path.
    pub fn retire_key(key: KeyName) -> Self {
        Self::new(Action::RetireKey, key, ContentKind::KeyEnd, Purpose::Message, Vec::new())
    }

    /// A request that every node erase its key material for a retired key.
    pub fn destroy_key(key: KeyName) -> Self {
        Self::new(Action::DestroyKey, key, ContentKind::KeyEnd, Purpose::Message, Vec::new())
    }

    /// A request to veto a policy bundle.
    ///
    /// # Errors
    /// [`ClientError::Order`].
    pub fn veto_policy(bundle: BundleName) -> Result<Self, ClientError> {
        let key = VetoParams::intent_key().ok_or(ClientError::Order { field: "bundle", want: "a bundle" })?;
        let content = VetoParams { bundle }.to_bytes();
        Ok(Self::new(Action::VetoPolicy, key, ContentKind::VetoSpec, Purpose::Message, content))
    }

    /// A request for an action that [`Action`] has no variant for. `content` is in that action's own encoding. A node
    /// that does not know the action returns `MALFORMED`.
    pub fn exact(action: ExactAction, key: KeyName, purpose: Purpose, content: Vec<u8>) -> Self {
        Self::new(action.category(), key, ExactAction::KIND, purpose, action.encode(content))
    }

    fn for_scope(scope: &Scope, action: Action, kind: ContentKind, content: Vec<u8>) -> Result<Self, ClientError> {
        let key =
            scope.intent_key().ok_or(ClientError::Order { field: "scope", want: "a key, or the whole cluster" })?;
        Ok(Self::new(action, key, kind, Purpose::Message, content))
    }

    fn new(action: Action, key: KeyName, kind: ContentKind, purpose: Purpose, content: Vec<u8>) -> Self {
        Self {
            action,
            key,
            path: DerivationPath::default(),
            kind,
            chain: String::new(),
            content,
            purpose,
            min_bundle_version: 0,
            note: String::new(),
            request_id: None,
            validity_ms: VALIDITY_MS,
            issued_at: None,
            ask_approval: false,
        }
    }

    fn on_chain(mut self, chain: &str) -> Self {
        self.chain = chain.into();
        self
    }

    /// Uses the child of the key at this path.
    #[must_use]
    pub fn path(mut self, path: DerivationPath) -> Self {
        self.path = path;
        self
    }

    /// Uses this request id instead of a fresh one.
    #[must_use]
    pub fn request_id(mut self, id: RequestId) -> Self {
        self.request_id = Some(id);
        self
    }

    /// Adds a note for people: at most 256 bytes on one line.
    #[must_use]
    pub fn note(mut self, note: &str) -> Self {
        self.note = note.into();
        self
    }

    /// Makes the intent valid for `ms` from now, to leave time for approvals.
    ///
    /// Nodes reject an intent that is valid for more than a day, or for more than ten minutes if it needs no approval.
    /// The backdated start counts towards that maximum, so a full day is shortened to [`APPROVAL_TIME_MAX_MS`].
    ///
    /// A rule's `@approval_window` allows a signing request up to seven days. A period of more than a day is counted
    /// from the backdated start, about five minutes ago, so that it fits a window of the same length.
    #[must_use]
    pub fn valid_for(mut self, ms: u64) -> Self {
        self.validity_ms = if ms <= APPROVED_INTENT_VALIDITY_MAX_MS { ms.min(APPROVAL_TIME_MAX_MS) } else { ms };
        self
    }

    /// Asks for approval of a signing request. It is then never signed without approvals, and limits with
    /// `unless_approval_asked` skip it. Give the approvers time with [`Self::valid_for`]. Requires bundle edition 4.
    #[must_use]
    pub fn ask_approval(mut self) -> Self {
        self.ask_approval = true;
        self
    }

    /// Counts the validity period from `time` instead of from now. With the same request ID and time, the same
    /// parameters give the same intent, so a program can repeat a request without having stored its envelope.
    #[must_use]
    pub fn issued_at(mut self, time: UnixMillis) -> Self {
        self.issued_at = Some(time);
        self
    }

    /// Makes nodes reject the intent if their policy bundle has a lower version.
    #[must_use]
    pub fn min_bundle_version(mut self, version: u64) -> Self {
        self.min_bundle_version = version;
        self
    }

    /// Generates a request ID unless one is set, sets the validity period, and signs the intent.
    ///
    /// # Errors
    /// [`ClientError::Order`], [`ClientError::Randomness`].
    pub fn sign(self, profile: &Profile) -> Result<SignedIntent, ClientError> {
        SignedIntent::sign(self.intent(profile)?, profile)
    }

    /// Like [`RequestParams::sign`], but stops before signing, so that risk providers can attest to the request.
    ///
    /// # Errors
    /// [`ClientError::Order`], [`ClientError::Randomness`].
    pub fn draft(self, profile: &Profile) -> Result<Draft, ClientError> {
        Draft::new(self.intent(profile)?)
    }

    fn intent(self, profile: &Profile) -> Result<Intent, ClientError> {
        let request_id = match self.request_id {
            Some(id) => id,
            None => new_request_id()?,
        };
        if self.note.len() > NOTE_MAX_BYTES || self.note.chars().any(char::is_control) {
            return Err(ClientError::Order { field: "note", want: "at most 256 bytes without control characters" });
        }
        if self.ask_approval && self.action != Action::Sign {
            return Err(ClientError::Order {
                field: "ask_approval",
                want: "only signing requests can ask for approval",
            });
        }
        let now = self.issued_at.unwrap_or_else(now);
        let intent = Intent {
            request_id,
            tenant: profile.tenant.clone(),
            client: profile.client.clone(),
            action: self.action,
            key: self.key,
            path: self.path,
            kind: self.kind,
            chain: self.chain,
            content: self.content,
            detached: None,
            statements: Vec::new(),
            purpose: self.purpose,
            not_before: now.minus(backdate_ms(self.validity_ms)),
            expires_at: now.plus(remaining_ms(self.validity_ms)),
            min_bundle_version: self.min_bundle_version,
            note: self.note,
            cluster: profile.cluster.clone(),
        };
        if let Some(field) = field_with_pan(&intent) {
            return Err(ClientError::Order { field, want: CARD_NUMBER_HINT });
        }
        Ok(if self.ask_approval { intent.ask_approval() } else { intent })
    }

    /// Whether the intent has these request parameters. The validity period is ignored, and the request ID is compared
    /// only if `self` sets one.
    pub fn matches_intent(&self, signed: &SignedIntent) -> bool {
        let intent = signed.intent();
        let params = Self {
            action: intent.action,
            key: intent.key.clone(),
            path: intent.path.clone(),
            kind: intent.kind,
            chain: intent.chain.clone(),
            content: intent.content.clone(),
            purpose: intent.purpose,
            min_bundle_version: intent.min_bundle_version,
            note: intent.note.clone(),
            request_id: self.request_id.map(|_| intent.request_id),
            validity_ms: self.validity_ms,
            issued_at: self.issued_at,
            ask_approval: intent.asks_for_approval(),
        };
        params == *self
    }
}

/// Converts an envelope to its gRPC message.
pub(crate) fn to_wire(envelope: &Envelope) -> v1::Envelope {
    let signature = |s: &tally_domain::dsse::Signature| v1::EnvelopeSignature {
        key_id: s.key_id.clone(),
        signature: s.signature.clone(),
    };
    v1::Envelope {
        payload: envelope.payload.clone(),
        payload_type: envelope.payload_type.clone(),
        signatures: envelope.signatures.iter().map(signature).collect(),
    }
}

/// Returns how long from now an intent with the requested validity expires.
fn remaining_ms(validity_ms: u64) -> u64 {
    if validity_ms > APPROVED_INTENT_VALIDITY_MAX_MS { validity_ms - BACKDATE_MAX_MS } else { validity_ms }
}

/// Returns how far to backdate an intent with the requested validity.
fn backdate_ms(validity_ms: u64) -> u64 {
    if validity_ms > APPROVED_INTENT_VALIDITY_MAX_MS {
        return BACKDATE_MAX_MS;
    }
    let short = validity_ms <= INTENT_VALIDITY_MAX_MS - BACKDATE_MIN_MS;
    let longest = if short { INTENT_VALIDITY_MAX_MS } else { APPROVED_INTENT_VALIDITY_MAX_MS };
    longest.saturating_sub(validity_ms).clamp(BACKDATE_MIN_MS, BACKDATE_MAX_MS)
}

pub(crate) fn now() -> UnixMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

//! Client calls to token domains. The domain's home node admits a call like a signing request, and records the outcome
//! in one durable write batch.
//!
//! No card number (PAN) is stored here. [`check_commitment`] checks the PAN sent alongside an intent against the
//! salted hash (commitment) in the intent. The card vault in `tally_tokenization` does all other processing of PANs.

use crate::approval::{ApprovalQuery, unless_closed, unless_rejected};
use crate::boot::BootIdentity;
use crate::freeze::unless_frozen;
use crate::freeze_ledger::Freezes;
use crate::hsm_sign::check_is_home;
use crate::intent::{VerifiedIntent, check_admin_times, check_bundle_version, check_sign_times, expect_action};
use crate::kek::request_ref;
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit, complete};
use crate::veto::while_bundle_active;
use tally_audit::event::{DomainChanged, EventBody, TokensUsed};
use tally_domain::key::KeyState;
use tally_domain::token::{DomainFacts, DomainState, TokenFacts};
use tally_domain::{
    Action, ContentKind, Digest, HsmKeyRecord, Intent, KeyName, Material, NodeName, Purpose, Reason, Refusal, Subject,
    UnixMillis,
};
use tally_policy::{Bundle, DomainDetail, PolicyAction};
use tally_ports::store::{Write, WriteBatch};
use tally_tokenization::actions::CardAction;
use tally_tokenization::call::{SALT_BYTES, commitment};
use tally_tokenization::spec::{DomainSpec, Mode, Reversibility};
use tally_tokenization::{Call, DomainChange, TokenCall};

/// The stored result of a request that has opened a stream, a bulk call that processes one card per row.
pub const STREAM_OPENED: &[u8] = b"opened";

/// A token domain as this node holds it.
#[derive(Debug, Clone, Copy)]
pub struct DomainView<'a> {
    pub record: &'a HsmKeyRecord,
    /// Active once a majority of nodes has registered its name.
    pub state: KeyState,
    /// Whether the domain serves calls. Only its home node knows this.
    pub domain_state: Option<DomainState>,
    /// The freezes that this node knows.
    pub freezes: &'a Freezes,
}

impl DomainView<'_> {
    /// As [`Self::check_use`], for an intent whose content has its action's own kind.
    fn check<A: Operation>(
        &self,
        intent: &Intent,
        me: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
    ) -> Result<DomainState, Refusal> {
        self.check_intent::<A>(intent, me, bundle, now)?;
        intent.order(intent.action)?;
        self.check_state(intent)
    }

    /// Checks that the node `me` may use the domain for this intent now.
    pub(crate) fn check_use<A: Operation>(
        &self,
        intent: &Intent,
        me: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
    ) -> Result<DomainState, Refusal> {
        self.check_intent::<A>(intent, me, bundle, now)?;
        self.check_state(intent)
    }

    fn check_intent<A: Operation>(
        &self,
        intent: &Intent,
        me: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let matches_intent = self.record.tenant == intent.tenant && self.record.name == intent.key;
        if !matches_intent || !matches!(self.record.material, Material::Tokens { .. }) {
            return Err(Reason::DomainNotFound.into());
        }
        check_is_home(&self.record.home, me, bundle.roster())?;
        if A::SUPPORTS_APPROVAL && !intent.action_kind().is_administrative() {
            check_sign_times(intent, now)?;
        } else {
            check_admin_times(intent, bundle, now)?;
        }
        check_bundle_version(intent, bundle)?;
        if intent.purpose != Purpose::Tokenize {
            return Err(Refusal::new(Reason::KeyPurpose).with("purpose", self.record.purpose.as_str()));
        }
        if self.state == KeyState::Active { Ok(()) } else { Err(Reason::KeyNotActive.into()) }
    }

    fn check_state(&self, intent: &Intent) -> Result<DomainState, Refusal> {
        self.freezes.check(&intent.key)?;
        match self.domain_state {
            Some(DomainState::Deleted) => Err(Reason::DomainDeleted.into()),
            Some(domain_state) => Ok(domain_state),
            None => Err(Reason::Tampered.into()),
        }
    }
}

/// A request to a token domain, as any node reads it.
#[derive(Debug, Clone)]
#[must_use]
pub struct TokenRequest {
    verified: VerifiedIntent,
    content: Content,
}

#[derive(Debug, Clone)]
enum Content {
    Call(TokenCall),
    Action(CardAction),
}

impl TokenRequest {
    /// Decodes a request.
    ///
    /// # Errors
    /// `MALFORMED`; `PURPOSE_REQUIRED`.
    pub fn read(verified: VerifiedIntent) -> Result<Self, Refusal> {
        let content = match CardAction::of(verified.intent()) {
            Some(action) => Content::Action(action?),
            None => Content::Call(read_call(verified.intent())?),
        };
        Ok(Self { verified, content })
    }

    pub fn verified(&self) -> &VerifiedIntent {
        &self.verified
    }

    /// The query for the policy engine.
    pub fn approval_query(&self) -> ApprovalQuery<'_> {
        match &self.content {
            Content::Call(call) => ApprovalQuery::for_operation(&self.verified, call),
            Content::Action(CardAction::Update(call)) => ApprovalQuery::for_operation(&self.verified, call),
            Content::Action(CardAction::List(call)) => ApprovalQuery::for_operation(&self.verified, call),
            Content::Action(CardAction::Forward(call)) => ApprovalQuery::for_operation(&self.verified, call),
            Content::Action(CardAction::Export(call)) => ApprovalQuery::for_operation(&self.verified, call),
        }
    }
}

fn read_call(intent: &Intent) -> Result<TokenCall, Refusal> {
    let call = TokenCall::from_bytes(&intent.content)?;
    expect_action(intent, call.call.action())?;
    if call.call.form().is_some() && call.purpose.is_empty() {
        return Err(Reason::PurposeRequired.into());
    }
    Ok(call)
}

impl Operation for TokenCall {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Token(token_facts(self))
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }
}

/// The outcome of a call, for the log.
pub struct TokenOutcome {
    pub tokens: Vec<tally_domain::token::CardToken>,
    pub rows: u32,
    /// The number of rows that were refused.
    pub refused: u32,
    /// Digest of the card tokens that a stream created.
    pub created: Option<Digest>,
}

impl TokenOutcome {
    /// The outcome of a single successful row.
    pub fn one(token: tally_domain::token::CardToken) -> Self {
        Self { tokens: vec![token], rows: 1, refused: 0, created: None }
    }
}

impl ClearedPermit<TokenCall> {
    /// Returns the write batch that opens a stream. It completes the request, which therefore cannot open another
    /// stream.
    pub fn open_stream_batch(&self, now: UnixMillis) -> WriteBatch {
        let intent = self.intent();
        let batch = WriteBatch { writes: vec![complete(intent, STREAM_OPENED.to_vec(), now)], log_entries: Vec::new() };
        while_bundle_active(unless_rejected(unless_frozen(batch, &intent.key), intent), self.verified().bundle())
    }

    /// Returns the write batch that stores and logs the outcome. The store rejects it if the domain is frozen by commit
    /// time. A `result` completes the request.
    pub fn batch(
        &self,
        mut writes: Vec<Write>,
        outcome: TokenOutcome,
        result: Option<Vec<u8>>,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> WriteBatch {
        let intent = self.intent();
        let event = EventBody::TokensUsed(TokensUsed {
            cause: request_ref(self.verified()),
            action: intent.action,
            domain: intent.key.clone(),
            purpose: self.operation().purpose.clone(),
            form: self.operation().call.form().map_or("", |form| form.as_str()).into(),
            tokens: outcome.tokens,
            rows: outcome.rows,
            refused_rows: outcome.refused,
            created_digest: outcome.created,
        });
        let completes_request = result.is_some();
        writes.extend(result.map(|result| complete(intent, result, now)));
        // A running stream is not re-evaluated. It ends when the bundle that permitted it is replaced.
        let batch = unless_frozen(WriteBatch { writes, log_entries: vec![boot.log_entry(now, event)] }, &intent.key);
        let batch =
            if completes_request && !self.approvals().is_empty() { unless_rejected(batch, intent) } else { batch };
        while_bundle_active(batch, self.verified().bundle())
    }
}

/// Decides whether a domain carries out a call, and computes its charges on limits. If the call was completed earlier
/// (`already_completed`), its outcome is only returned again and nothing is charged. A voter knows only the domain's
/// name, so it assumes that the domain is active.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the domain lives elsewhere, `FROZEN`, `PURPOSE_REQUIRED`, `APPROVALS_REQUIRED`.
pub fn admit_token(
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    already_completed: bool,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<TokenCall>, Refusal> {
    let domain_state = domain.check::<TokenCall>(verified.intent(), me, bundle, now)?;
    let call = read_call(verified.intent())?;
    let permit = Permit::decide(verified, call, me, bundle, now)?;
    // A suspended domain still carries out calls that take tokens out of use.
    let disables_tokens =
        matches!(permit.operation().call, Call::Suspend { .. } | Call::Delete { .. } | Call::DeleteSubject { .. });
    if domain_state == DomainState::Suspended && !disables_tokens {
        return Err(Reason::DomainSuspended.into());
    }
    Ok(permit.charged_unless(already_completed))
}

/// Checks that the PAN or subject sent alongside an intent matches the intent's commitment.
///
/// # Errors
/// `MALFORMED`.
pub fn check_commitment(expected: &Digest, salt: &[u8], card: &[u8], subject: Option<&Subject>) -> Result<(), Refusal> {
    let malformed = |field| Refusal::new(Reason::Malformed).with("field", field);
    let salt: &[u8; SALT_BYTES] = salt.try_into().map_err(|_| malformed("salt"))?;
    if commitment(salt, card, subject) == *expected { Ok(()) } else { Err(malformed("card")) }
}

/// A change of a domain, with the domain's specification.
#[derive(Debug)]
pub struct PlannedDomainChange {
    /// The change to carry out.
    pub change: DomainChange,
    pub(crate) spec: DomainSpec,
}

impl Operation for PlannedDomainChange {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        let key = self.change.key().map_or("", |key| key.as_str());
        let detail = match self.change {
            DomainChange::Retire(_, version) => DomainDetail::Version(version),
            _ => DomainDetail::None,
        };
        PolicyAction::ManageDomain(domain_facts(&self.spec, self.change.as_str(), key), detail)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        self.change.to_string()
    }
}

impl ClearedPermit<PlannedDomainChange> {
    /// Returns the write batch with the change, its audit log entry and its response. The batch fails if the domain is
    /// frozen by commit time.
    pub fn batch(&self, mut writes: Vec<Write>, result: Vec<u8>, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let intent = self.intent();
        let event = changed_event(Some(self.verified()), &intent.key, self.operation().change.to_string());
        writes.push(complete(intent, result, now));
        let batch = WriteBatch { writes, log_entries: vec![boot.log_entry(now, event)] };
        unless_frozen(unless_closed(batch, self.verified()), &intent.key)
    }
}

/// Decides whether a domain of this node is changed.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the domain lives elsewhere, `FROZEN`.
pub fn admit_change_domain(
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    spec: Option<&DomainSpec>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<PlannedDomainChange>, Refusal> {
    let intent = verified.intent();
    expect_action(intent, Action::ChangeDomain)?;
    domain.check::<PlannedDomainChange>(intent, me, bundle, now)?;
    let change = DomainChange::from_bytes(&intent.content)?;
    let spec = spec.ok_or(Reason::Tampered)?.clone();
    Permit::decide(verified, PlannedDomainChange { change, spec }, me, bundle, now)
}

/// The facts of a call that rules decide on.
pub(crate) fn token_facts(call: &TokenCall) -> TokenFacts<'_> {
    let form = call.call.form().map_or("", |form| form.as_str());
    let token = call.call.token().map_or("", |token| token.as_str());
    TokenFacts { action: call.call.action(), purpose: &call.purpose, form, rows: call.call.rows(), token }
}

pub(crate) fn creation(spec: &DomainSpec) -> PolicyAction<'_> {
    let uses = match spec.keeping {
        Reversibility::Reversible { uses, .. } => uses,
        Reversibility::OneWay => None,
    };
    let home = &spec.home;
    let reuse = spec.reuse;
    let life_s = spec.life_s;
    let brands = &spec.brands;
    let settings = DomainDetail::Settings { home, reuse, uses, life_s, brands };
    PolicyAction::ManageDomain(domain_facts(spec, "create", ""), settings)
}

/// The facts of a domain that rules decide on.
fn domain_facts<'a>(spec: &'a DomainSpec, change: &'a str, key: &'a str) -> DomainFacts<'a> {
    let mode = match spec.keeping {
        Reversibility::Reversible { mode: Mode::Strict, .. } => "strict",
        Reversibility::Reversible { mode: Mode::Hybrid, .. } => "hybrid",
        Reversibility::OneWay => "one-way",
    };
    DomainFacts { change, key, mode, format: spec.format.as_str() }
}

/// Builds the audit log entry for a domain change, either requested or a consequence of a request.
pub fn changed_event(cause: Option<&VerifiedIntent>, domain: &KeyName, description: String) -> EventBody {
    EventBody::DomainChanged(DomainChanged { cause: cause.map(request_ref), domain: domain.clone(), description })
}

/// Describes an intent for a token domain in words, for the log; `None` for other intents.
pub fn describe(intent: &Intent) -> Option<String> {
    match intent.kind {
        ContentKind::DomainSpec => {
            let spec = DomainSpec::from_bytes(&intent.content).ok()?;
            let facts = domain_facts(&spec, "create", "");
            Some(format!("create a token domain ({}, {}) in the HSM of {}", facts.mode, facts.format, spec.home))
        }
        ContentKind::DomainChange => Some(DomainChange::from_bytes(&intent.content).ok()?.to_string()),
        ContentKind::TokenCall => {
            let TokenCall { purpose, call } = TokenCall::from_bytes(&intent.content).ok()?;
            let rows = if call.rows() == 1 { String::new() } else { format!(" up to {}", call.rows()) };
            let form = call.form().map(|form| format!(" {}", form.as_str())).unwrap_or_default();
            let token = call.token().map(|token| format!(" {token}")).unwrap_or_default();
            let purpose = if purpose.is_empty() { purpose } else { format!(" for {purpose}") };
            Some(format!("{}{rows}{token}{form}{purpose}", call.action().as_str()))
        }
        _ => Some(describe_card_action(&CardAction::of(intent)?.ok()?)),
    }
}

fn describe_card_action(action: &CardAction) -> String {
    match action {
        CardAction::Update(call) => format!("update the card {} at revision {}", call.token, call.revision),
        CardAction::List(call) => format!("list up to {} card tokens of a subject", call.limit),
        CardAction::Forward(call) => {
            let amount = call.amount.map(|amount| format!(" for {amount}")).unwrap_or_default();
            format!("forward {} through the route {}{amount}", call.token, call.route)
        }
        CardAction::Export(call) => format!("export up to {} cards to {}", call.rows_max, call.recipient),
    }
}

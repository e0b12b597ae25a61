//! Client calls to token domains. The domain's home node admits a call like a signing request, and records the outcome
//! in one durable write batch.
//!
//! No card number (PAN) is stored here. [`check_beside`] checks the PAN sent alongside an intent against the intent's
//! commitment. The vault does the rest.

use crate::admit::{Opened, check_bundle_version, check_sign_times, check_times, expect_action};
use crate::approval::{Question, unless_rejected};
use crate::boot::BootIdentity;
use crate::freeze::{Freezes, unless_frozen};
use crate::hsm_sign::must_be_home;
use crate::kek::asked;
use crate::request::{Ask, Permit, Started, complete};
use crate::veto::while_active;
use tally_audit::event::{DomainChanged, TokensUsed, What};
use tally_domain::key::KeyState;
use tally_domain::ports::store::{Step, Write};
use tally_domain::token::{DomainFacts, DomainState, TokenFacts};
use tally_domain::{
    Action, ContentKind, Digest, HsmKeyRecord, Intent, KeyName, Material, NodeName, Purpose, Reason, Refusal, Subject,
    UnixMillis,
};
use tally_policy::{Bundle, PolicyAction};
use tally_tokenization::call::{SALT_BYTES, commitment};
use tally_tokenization::spec::{DomainSpec, Keeping, Mode};
use tally_tokenization::{Call, DomainChange, TokenCall};

/// The result of a request that has opened a stream.
pub const OPENED: &[u8] = b"opened";

/// A token domain as this node holds it.
#[derive(Debug, Clone, Copy)]
pub struct DomainView<'a> {
    /// The domain's record.
    pub record: &'a HsmKeyRecord,
    /// Active once a majority of nodes has registered its name.
    pub state: KeyState,
    /// Whether the domain serves calls. Only its home node knows this.
    pub doing: Option<DomainState>,
    /// The freezes that this node knows.
    pub freezes: &'a Freezes,
}

impl DomainView<'_> {
    fn check<A: Ask>(
        &self,
        intent: &Intent,
        me: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
    ) -> Result<DomainState, Refusal> {
        let ours = self.record.tenant == intent.tenant && self.record.name == intent.key;
        if !ours || !matches!(self.record.material, Material::Tokens { .. }) {
            return Err(Reason::DomainNotFound.into());
        }
        must_be_home(&self.record.home, me, bundle.roster())?;
        if A::MAY_WAIT { check_sign_times(intent, now) } else { check_times(intent, now) }?;
        check_bundle_version(intent, bundle)?;
        if intent.purpose != Purpose::Tokenize {
            return Err(Refusal::new(Reason::KeyPurpose).with("purpose", self.record.purpose.as_str()));
        }
        if self.state != KeyState::Active {
            return Err(Reason::KeyNotActive.into());
        }
        intent.order(intent.action)?;
        self.freezes.check(&intent.key)?;
        match self.doing {
            Some(DomainState::Deleted) => Err(Reason::DomainDeleted.into()),
            Some(doing) => Ok(doing),
            None => Err(Reason::Tampered.into()),
        }
    }
}

/// A call as any node reads it.
#[derive(Debug, Clone)]
#[must_use]
pub struct TokenSubject {
    opened: Opened,
    call: TokenCall,
}

impl TokenSubject {
    /// Decodes a call.
    ///
    /// # Errors
    /// `MALFORMED`; `PURPOSE_REQUIRED`.
    pub fn read(opened: Opened) -> Result<Self, Refusal> {
        let call = TokenCall::from_bytes(&opened.intent().content)?;
        expect_action(opened.intent(), call.call.action())?;
        if call.call.form().is_some() && call.purpose.is_empty() {
            return Err(Reason::PurposeRequired.into());
        }
        Ok(Self { opened, call })
    }

    /// The request.
    pub fn opened(&self) -> &Opened {
        &self.opened
    }

    /// The query for the policy engine.
    pub fn question(&self) -> Question<'_> {
        Question::of(&self.opened, &self.call)
    }
}

impl Ask for TokenCall {
    const MAY_WAIT: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Token(token_facts(self))
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }
}

/// The outcome of a call, for the log.
pub struct Done {
    /// The card tokens involved.
    pub tokens: Vec<tally_domain::token::Token>,
    /// The number of rows.
    pub rows: u32,
    /// The number of rows that were refused.
    pub refused: u32,
    /// Digest of the card tokens that a stream created.
    pub made: Option<Digest>,
}

impl Done {
    /// The outcome of a single successful row.
    pub fn one(token: tally_domain::token::Token) -> Self {
        Self { tokens: vec![token], rows: 1, refused: 0, made: None }
    }
}

impl Started<TokenCall> {
    /// Returns the write batch that opens a stream. It completes the request, which therefore cannot open another
    /// stream.
    pub fn open_stream_step(&self, now: UnixMillis) -> Step {
        let intent = self.intent();
        let step = Step { writes: vec![complete(intent, OPENED.to_vec(), now)], leaves: Vec::new() };
        while_active(unless_rejected(unless_frozen(step, &intent.key), intent), self.opened().bundle())
    }

    /// Returns the write batch that stores and logs the outcome. The store rejects it if the domain is frozen by commit
    /// time. A `result` completes the request.
    pub fn step(
        &self,
        mut writes: Vec<Write>,
        done: Done,
        result: Option<Vec<u8>>,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> Step {
        let intent = self.intent();
        let leaf = What::TokensUsed(TokensUsed {
            by: asked(self.opened()),
            action: intent.action,
            domain: intent.key.clone(),
            purpose: self.ask().purpose.clone(),
            form: self.ask().call.form().map_or("", |form| form.as_str()).into(),
            tokens: done.tokens,
            rows: done.rows,
            refused: done.refused,
            made: done.made,
        });
        let last = result.is_some();
        writes.extend(result.map(|result| complete(intent, result, now)));
        // A running stream is not re-evaluated. It ends when the bundle that permitted it is replaced.
        let step = unless_frozen(Step { writes, leaves: vec![boot.leaf(now, leaf)] }, &intent.key);
        let step = if last && !self.approvals().is_empty() { unless_rejected(step, intent) } else { step };
        while_active(step, self.opened().bundle())
    }
}

/// Decides whether a domain carries out a call, and computes its charges on limits. If the call was completed `before`,
/// its outcome is only returned again and nothing is charged. A voter knows only the domain's name, so it assumes that
/// the domain is active.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the domain lives elsewhere, `FROZEN`, `PURPOSE_REQUIRED`, `APPROVALS_REQUIRED`.
pub fn admit_token(
    opened: Opened,
    domain: DomainView<'_>,
    before: bool,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<TokenCall>, Refusal> {
    let doing = domain.check::<TokenCall>(opened.intent(), me, bundle, now)?;
    let TokenSubject { opened, call } = TokenSubject::read(opened)?;
    let permit = Permit::decide(opened, call, me, bundle, now)?;
    // A suspended domain still carries out calls that take tokens out of use.
    let stops = matches!(permit.ask().call, Call::Suspend { .. } | Call::Delete { .. } | Call::DeleteSubject { .. });
    if doing == DomainState::Suspended && !stops {
        return Err(Reason::DomainSuspended.into());
    }
    Ok(permit.charged_unless(before))
}

/// Checks that the PAN or subject sent alongside an intent matches the intent's commitment.
///
/// # Errors
/// `MALFORMED`.
pub fn check_beside(bound: &Digest, salt: &[u8], card: &[u8], subject: Option<&Subject>) -> Result<(), Refusal> {
    let malformed = |field| Refusal::new(Reason::Malformed).with("field", field);
    let salt: &[u8; SALT_BYTES] = salt.try_into().map_err(|_| malformed("salt"))?;
    if commitment(salt, card, subject) == *bound { Ok(()) } else { Err(malformed("card")) }
}

/// A change of a domain, with the domain's specification.
#[derive(Debug)]
pub struct DomainChanging {
    /// The change to carry out.
    pub change: DomainChange,
    spec: DomainSpec,
}

impl Ask for DomainChanging {
    fn policy_action(&self) -> PolicyAction<'_> {
        let key = self.change.key().map_or("", |key| key.as_str());
        PolicyAction::ManageDomain(domain_facts(&self.spec, self.change.as_str(), key))
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        self.change.to_string()
    }
}

impl Started<DomainChanging> {
    /// Returns the write batch with the change, its audit log entry and its response. The batch fails if the domain is
    /// frozen by commit time.
    pub fn step(&self, mut writes: Vec<Write>, result: Vec<u8>, boot: &BootIdentity, now: UnixMillis) -> Step {
        let intent = self.intent();
        let leaf = changed_leaf(Some(self.opened()), &intent.key, self.ask().change.to_string());
        writes.push(complete(intent, result, now));
        unless_frozen(Step { writes, leaves: vec![boot.leaf(now, leaf)] }, &intent.key)
    }
}

/// Decides whether a domain of this node is changed.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the domain lives elsewhere, `FROZEN`.
pub fn admit_change_domain(
    opened: Opened,
    domain: DomainView<'_>,
    spec: Option<&DomainSpec>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<DomainChanging>, Refusal> {
    let intent = opened.intent();
    expect_action(intent, Action::ChangeDomain)?;
    domain.check::<DomainChanging>(intent, me, bundle, now)?;
    let change = DomainChange::from_bytes(&intent.content)?;
    let spec = spec.ok_or(Reason::Tampered)?.clone();
    Permit::decide(opened, DomainChanging { change, spec }, me, bundle, now)
}

/// The facts of a call that rules decide on.
pub(crate) fn token_facts(call: &TokenCall) -> TokenFacts<'_> {
    let form = call.call.form().map_or("", |form| form.as_str());
    let token = call.call.token().map_or("", |token| token.as_str());
    TokenFacts { action: call.call.action(), purpose: &call.purpose, form, rows: call.call.rows(), token }
}

/// The facts of a domain that rules decide on.
pub(crate) fn domain_facts<'a>(spec: &'a DomainSpec, change: &'a str, key: &'a str) -> DomainFacts<'a> {
    let mode = match spec.keeping {
        Keeping::Reversible { mode: Mode::Strict, .. } => "strict",
        Keeping::Reversible { mode: Mode::Hybrid, .. } => "hybrid",
        Keeping::OneWay => "one-way",
    };
    DomainFacts { change, key, mode, format: spec.format.as_str() }
}

/// Builds the audit log entry for a domain change, either requested or a consequence of a request.
pub fn changed_leaf(by: Option<&Opened>, domain: &KeyName, what: String) -> What {
    What::DomainChanged(DomainChanged { by: by.map(asked), domain: domain.clone(), what })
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
        _ => None,
    }
}

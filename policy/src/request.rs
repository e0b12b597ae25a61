//! The request that decisions, limit charges and summaries are computed from.

use crate::attestations::Attestations;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use tally_domain::facts::Facts;
use tally_domain::key::change::ChangeFacts;
use tally_domain::key::end::{KeyFacts, KeyRetirement};
use tally_domain::token::{Brand, CardToken, DomainFacts, ExportFacts, ForwardFacts, Reuse, TokenFacts};
use tally_domain::{
    ClientId, Digest, ExactHsmKeySpec, FreezeName, Intent, KekChange, KekNumber, KeyName, KeySpec, NodeName, Scope,
    WrapFacts,
};

/// The input to a decision: the client, the key and the action.
#[derive(Debug, Clone, Copy)]
pub struct DecisionRequest<'a> {
    /// The client that signed the intent.
    pub client: &'a ClientId,
    pub key: &'a KeyName,
    pub action: PolicyAction<'a>,
    /// The risk providers' attestations about the request.
    pub attestations: Attestations<'a>,
    pub ask_approval: bool,
}

/// The action that a request asks for.
#[derive(Debug, Clone, Copy)]
pub enum PolicyAction<'a> {
    /// Sign the content that these facts describe.
    Sign(&'a Facts),
    /// Create a threshold key with this specification.
    CreateKey(&'a KeySpec),
    /// Import a threshold key with this specification. The text identifies the wallet to approvers.
    ImportKey(&'a KeySpec, &'a str),
    CreateHsmKey(&'a ExactHsmKeySpec),
    /// Import an HSM key with this specification. The digest is the public key's fingerprint, which only approvers see.
    ImportHsmKey(&'a ExactHsmKeySpec, Digest),
    /// Retire or destroy this key.
    RetireKey(KeyRetirement, &'a KeyFacts),
    /// Make new shares of this key.
    ChangeShares(&'a ChangeFacts),
    /// Use a KEK to generate, wrap, unwrap or rewrap a data key.
    Wrap(WrapFacts<'a>),
    /// Create a KEK in the HSM of this node.
    CreateKek(&'a NodeName),
    /// Change this version of a KEK. For a rotation it is the new version, which only editions 1 and 2 use.
    ChangeKek(KekChange, KekNumber),
    /// Operate on cards and card tokens. The request's key names the token domain.
    Token(TokenFacts<'a>),
    /// Change the details of this card. The request's key names the token domain.
    UpdateCard(&'a CardToken),
    /// List a subject's card tokens. The request's key names the token domain.
    ListTokens,
    /// Send a card to a payment processor. The request's key names the token domain.
    Forward(ForwardFacts<'a>),
    /// Encrypt all cards to a recipient. The request's key names the token domain.
    Export(ExportFacts<'a>),
    /// Manage a token domain. The request's key names the domain.
    ManageDomain(DomainFacts<'a>, DomainDetail<'a>),
    Freeze(&'a Scope),
    /// Lift these freezes, which have this scope.
    Unfreeze(&'a Scope, &'a BTreeSet<FreezeName>),
    /// Veto the bundle with this version.
    VetoPolicy(u64),
}

/// The part of a request about a token domain that approvers see, but rules do not.
#[derive(Debug, Clone, Copy)]
pub enum DomainDetail<'a> {
    /// The facts describe the whole request.
    None,
    /// The version of the key that is retired.
    Version(u32),
    Settings {
        home: &'a NodeName,
        /// Whether a card keeps its token.
        reuse: Reuse,
        /// How often each token may be revealed, if that is limited.
        uses: Option<NonZeroU32>,
        /// The lifetime of a token in seconds, if tokens expire.
        life_s: Option<NonZeroU32>,
        /// The accepted brands. If there are none, all are accepted.
        brands: &'a BTreeSet<Brand>,
    },
}

/// The key name that rules and limits see for a cluster-wide freeze or unfreeze, and for a veto. No real key has this
/// name, so a rule for a single key never permits these actions.
const EVERY_KEY: &str = "*";

impl<'a> DecisionRequest<'a> {
    /// The request of an intent, with the action that was read from it.
    pub fn of(intent: &'a Intent, action: PolicyAction<'a>) -> Self {
        Self {
            client: &intent.client,
            key: &intent.key,
            action,
            attestations: Attestations::FromIntent(intent),
            ask_approval: intent.asks_for_approval(),
        }
    }

    /// Whether only permits with `@approvals` count, so that limits with `unless_approval_asked` skip the request.
    pub fn asks_for_approval(&self) -> bool {
        self.ask_approval
    }

    /// Returns the name of the key or token domain that rules and limits match against, or `*` for a cluster-wide
    /// action.
    pub(crate) fn resource_name(&self) -> &'a str {
        match self.action {
            PolicyAction::Freeze(Scope::All) | PolicyAction::Unfreeze(Scope::All, _) | PolicyAction::VetoPolicy(_) => {
                EVERY_KEY
            }
            _ => self.key.as_str(),
        }
    }
}

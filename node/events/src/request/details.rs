//! What the node's search index knows about a request, beyond the fields of its events.

use tally_domain::facts::Facts;
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::intent::Effect;
use tally_domain::{Action, ExactNetwork, Intent, PayloadKind, Scope};
use tally_policy::{Payout, RiskVerdict, SideEffects};
use tally_tokenization::actions::CardAction;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum RequestKind {
    /// It moves or authorizes value, or may do so: the node cannot always decode the content.
    Payment,
    /// It changes keys, freezes, the policy or token domains.
    Administration,
    /// Any other use of a key, such as a message, a JWT, wrapping or a card token.
    #[default]
    Other,
}

impl RequestKind {
    pub const ALL: [Self; 3] = [Self::Payment, Self::Administration, Self::Other];

    /// The name in searches.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Payment => "payment",
            Self::Administration => "admin",
            Self::Other => "other",
        }
    }

    fn of(intent: &Intent) -> Self {
        match intent.action_kind().effect() {
            Effect::Signs if intent.payload_kind().is_ok_and(is_message) => Self::Other,
            Effect::Signs => Self::Payment,
            Effect::UsesCards => match CardAction::of(intent) {
                Some(Ok(CardAction::Forward(_))) => Self::Payment,
                Some(Ok(CardAction::Export(_))) => Self::Administration,
                Some(Ok(CardAction::Update(_) | CardAction::List(_)) | Err(_)) | None => Self::Other,
            },
            Effect::Manages => Self::Administration,
            Effect::Wraps | Effect::HandlesTokens => Self::Other,
        }
    }
}

fn is_message(kind: PayloadKind) -> bool {
    use PayloadKind as P;
    match kind {
        P::Message | P::PersonalMessage | P::Bip137Message | P::Trial | P::Jwt => true,
        P::EvmTransaction | P::TypedData | P::Iso20022 | P::RawDigest | P::RawDigests => false,
        P::Wallet(format) => format.is_message(),
    }
}

/// The chain that a client named, if it is one. Any other text stays out of the index.
fn claimed_chain(text: &str) -> Option<&str> {
    let is_number = |number: &str| number.parse::<u32>().is_ok_and(|parsed| parsed.to_string() == number);
    let is_evm = text.strip_prefix("eip155:").is_some_and(is_number);
    if is_evm {
        Some(text)
    } else {
        ExactNetwork::of_chain(text).or(ExactNetwork::parse(text)).map(ExactNetwork::chain)
    }
}

/// The request details that events omit.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RequestDetails {
    /// The client's note.
    pub note: String,
    /// A description of the content to sign; empty for other kinds of request.
    pub summary: String,
    /// All of the request's payments.
    pub payouts: Vec<Payout>,
    /// Its consolidations, allowances, fee and nonce.
    pub side_effects: SideEffects,
    pub kind: RequestKind,
    /// The exact action, such as `sign_message`, `consolidate` or `import_key`.
    pub operation: String,
    /// The CAIP-2 ID of its chain. If the content cannot be decoded, it is the chain that the client named.
    pub chain: String,
    /// Whether it concerns the whole cluster, so that the key in its intent is only a placeholder.
    pub is_for_cluster: bool,
    /// What the risk providers said about it.
    pub risks: Vec<RiskVerdict>,
    /// For a freeze, an unfreeze or a veto: the console user whose passkey signed it, if one did.
    pub person: Option<String>,
}

impl RequestDetails {
    /// The details that need no decoding of the content to sign.
    pub(super) fn of(intent: &Intent) -> Self {
        let kind = RequestKind::of(intent);
        let is_for_cluster = match intent.action {
            Action::Freeze => FreezeSpec::from_bytes(&intent.content).is_ok_and(|spec| spec.scope == Scope::All),
            Action::Unfreeze => UnfreezeSpec::from_bytes(&intent.content).is_ok_and(|spec| spec.scope == Scope::All),
            action => action == Action::VetoPolicy,
        };
        let operation = match (intent.action, kind) {
            (Action::Sign, RequestKind::Other) => "sign_message".into(),
            (Action::Sign, _) => "sign".into(),
            _ => intent.exact_action(),
        };
        let chain = claimed_chain(&intent.chain).unwrap_or_default().into();
        Self { note: intent.note.clone(), kind, operation, chain, is_for_cluster, ..Self::default() }
    }

    /// Replaces what the intent claims with what the node has decoded. The payments must have been set.
    pub(super) fn refine(&mut self, facts: &Facts) {
        let is_consolidation = self.payouts.is_empty() && !self.side_effects.consolidations.is_empty();
        let (kind, operation) = match facts {
            Facts::Message(_) | Facts::AddressProof(_) | Facts::Reserves(_) | Facts::Trial(_) => {
                (RequestKind::Other, "sign_message")
            }
            Facts::Jwt(_) => (RequestKind::Other, "sign_jwt"),
            Facts::Raw(_) | Facts::RawList(_) => (RequestKind::Payment, "sign_raw"),
            _ if is_consolidation => (RequestKind::Payment, "consolidate"),
            _ => (RequestKind::Payment, "sign"),
        };
        self.kind = kind;
        self.operation = operation.into();
        self.chain = facts.chain().into();
    }
}

//! The interface through which the request pipeline sees an action.

use crate::intent::VerifiedIntent;
use tally_domain::{Digest, Intent, KekNumber, WrapLabel};
use tally_policy::{Bundle, PolicyAction};

/// An action that a client asks for, as this node has decoded it.
pub trait Operation {
    /// Whether the request can be held pending approval. If not, a rule that needs approvals denies it.
    const SUPPORTS_APPROVAL: bool = false;

    /// The action and the facts that rules and limits see.
    fn policy_action(&self) -> PolicyAction<'_>;

    /// A readable summary of the request, for the audit log.
    fn summary(&self, intent: &Intent, bundle: &Bundle) -> String;

    /// The digest that identifies the operation in votes on velocity limits.
    fn digest(&self, verified: &VerifiedIntent) -> Digest {
        verified.digest()
    }

    /// Id of the effect that the work can cause only once, whichever request asks for it. Limits count it once.
    fn exclusion_key(&self, _bundle: &Bundle) -> Option<Digest> {
        None
    }

    /// The facts that voters on limits cannot read from the intent.
    fn home_facts(&self) -> Option<FactsFromHome> {
        None
    }
}

/// Facts of a key wrapping call that rules may use but only the home node can know. They must agree with the intent
/// where it states them too. No charge depends on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FactsFromHome {
    /// Length of the plaintext.
    pub bytes: usize,
    /// The KEK version that wraps the data, or for an unwrap the one that wrapped it.
    pub version: KekNumber,
}

impl From<&WrapLabel> for FactsFromHome {
    fn from(label: &WrapLabel) -> Self {
        Self { bytes: label.bytes.into(), version: label.number }
    }
}

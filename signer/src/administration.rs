//! Administrative requests ([`Action::is_administrative`]) as every node reads them, also a node that does not carry
//! them out. All nodes can therefore hold such a request while it is pending approval, and show the same text.

use crate::hsm_key::{RequestedKey, requested_key};
use crate::kek_summary;
use crate::key_view::KeyView;
use crate::operation::Operation;
use crate::tokens::PlannedDomainChange;
use tally_domain::freeze::UnfreezeSpec;
use tally_domain::roster::Roster;
use tally_domain::{
    Action, ActionKind, Digest, Intent, KekChange, KekNumber, KekSpec, KeySpec, Material, Reason, Refusal,
};
use tally_policy::{Bundle, PolicyAction};
use tally_tokenization::{DomainChange, DomainSpec};

/// The part of a node's state that an administrative request refers to.
#[derive(Debug, Clone, Copy)]
pub struct AdminState<'a> {
    /// The key that the intent names.
    pub key: KeyView<'a>,
    /// If that key is a token domain, the content of the intent that created it. It need not be verified.
    pub domain_spec: &'a [u8],
}

#[derive(Debug)]
pub enum AdminRequest {
    CreateKey(KeySpec),
    /// To create a signing key, a KEK or a token domain in an HSM.
    CreateInHsm(RequestedKey),
    ChangeKek(KekChange),
    ChangeDomain(PlannedDomainChange),
    /// To lift freezes.
    Unfreeze(UnfreezeSpec),
}

impl AdminRequest {
    /// Reads the request without deciding it.
    ///
    /// # Errors
    /// `MALFORMED`, `PARAMETER_RANGE`, `KEY_PURPOSE`; `KEY_NOT_FOUND` or `TOKEN_DOMAIN_NOT_FOUND`, also for another
    /// tenant's key.
    pub fn read(intent: &Intent, state: AdminState<'_>, roster: &Roster) -> Result<Self, Refusal> {
        if intent.action_kind() == ActionKind::ImportHsmKey {
            return requested_key(intent, roster).map(Self::CreateInHsm);
        }
        let content = intent.order(intent.action)?;
        let is_own_key = state.key.tenant() == Some(&intent.tenant);
        let material = match state.key {
            KeyView::Hsm(record) if is_own_key => Some(&record.material),
            _ => None,
        };
        match (intent.action, material) {
            (Action::CreateKey, _) => Ok(Self::CreateKey(KeySpec::from_bytes(content)?)),
            (Action::ChangeKek, Some(Material::Kek { .. })) => match KekSpec::from_bytes(content)? {
                KekSpec::Change(change) => Ok(Self::ChangeKek(change)),
                KekSpec::Create { .. } => Err(Refusal::malformed("content")),
            },
            (Action::ChangeKek, _) => Err(Reason::KeyNotFound.into()),
            (Action::ChangeDomain, Some(Material::Tokens { spec })) if Digest::of(state.domain_spec) == *spec => {
                let spec = DomainSpec::from_bytes(state.domain_spec).map_err(|_| Reason::Tampered)?;
                Ok(Self::ChangeDomain(PlannedDomainChange { change: DomainChange::from_bytes(content)?, spec }))
            }
            (Action::ChangeDomain, _) => Err(Reason::DomainNotFound.into()),
            (Action::Unfreeze, _) => {
                let spec = UnfreezeSpec::from_bytes(content)?;
                if spec.scope.key().is_some_and(|key| !is_own_key || *key != intent.key) {
                    return Err(Reason::KeyNotFound.into());
                }
                Ok(Self::Unfreeze(spec))
            }
            _ => requested_key(intent, roster).map(Self::CreateInHsm),
        }
    }
}

impl Operation for AdminRequest {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        match self {
            Self::CreateKey(spec) => spec.policy_action(),
            Self::CreateInHsm(key) => key.policy_action(),
            // Edition 3 uses no version for a rotation.
            Self::ChangeKek(change) => PolicyAction::ChangeKek(*change, change.version().unwrap_or(KekNumber(0))),
            Self::ChangeDomain(change) => change.policy_action(),
            Self::Unfreeze(request) => request.policy_action(),
        }
    }

    fn summary(&self, intent: &Intent, bundle: &Bundle) -> String {
        match self {
            Self::CreateKey(spec) => spec.summary(intent, bundle),
            Self::CreateInHsm(key) => key.summary(intent, bundle),
            Self::ChangeKek(_) => kek_summary::describe(intent).unwrap_or_default(),
            Self::ChangeDomain(change) => change.summary(intent, bundle),
            Self::Unfreeze(request) => request.summary(intent, bundle),
        }
    }
}

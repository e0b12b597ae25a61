//! Freezing and unfreezing keys. A single node can impose a freeze that its policy permits. Lifting a freeze takes a
//! majority of nodes, each of which decides independently.
//!
//! A freeze takes effect as soon as it is durable, even for running sessions. Every write of a vote, a partial
//! signature or a new result checks for freezes in its own write batch ([`unless_frozen`]).

pub use crate::freeze_ledger::{Freezes, SignedFreeze};

use crate::boot::BootIdentity;
use crate::intent::{VerifiedIntent, check_admin_times, check_bundle_version};
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit};
use prost::Message as _;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::freeze::{FreezeSpec, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::{
    Action, Freeze, FreezeId, Intent, KeyName, NodeName, Purpose, Reason, Refusal, Scope, Tenant, UnixMillis,
};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::store::{FreezeWrite, Write, WriteBatch};

/// Guards a write batch, so that the store rejects it if the key is frozen at commit time.
#[must_use]
pub fn unless_frozen(mut batch: WriteBatch, key: &KeyName) -> WriteBatch {
    batch.writes.insert(0, Write::Freeze(FreezeWrite::NotFrozen { key: key.clone() }));
    batch
}

impl Operation for FreezeSpec {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Freeze(&self.scope)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        format!("freeze {}", self.scope)
    }
}

impl ClearedPermit<FreezeSpec> {
    /// Makes the freeze. A node passes [`FreezeId::of_intent`] as its id.
    pub fn freeze(self, id: FreezeId, boot: &BootIdentity, now: UnixMillis) -> SignedFreeze {
        let scope = self.operation().scope.clone();
        let intent = self.verified().digest();
        let freeze = Freeze { cluster: boot.cluster.clone(), scope, id, intent, time: now };
        let message = freeze.sign(boot.key(), boot.cert());
        SignedFreeze { imposed_by: boot.node.clone(), freeze, message }
    }
}

/// Decides whether this node freezes. `key_tenant` is the key's tenant, if this node knows the key.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_freeze(
    verified: VerifiedIntent,
    key_tenant: Option<&Tenant>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<FreezeSpec>, Refusal> {
    let spec = FreezeSpec::from_bytes(verified.intent().order(Action::Freeze)?)?;
    check_scope(verified.intent(), &spec.scope, key_tenant, bundle, now)?;
    Permit::decide(verified, spec, me, bundle, now)
}

impl Operation for UnfreezeSpec {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Unfreeze(&self.scope, &self.lifts)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        format!("lift {} freezes of {}", self.lifts.len(), self.scope)
    }
}

impl ClearedPermit<UnfreezeSpec> {
    /// Returns this node's signed unfreeze vote, and the write batch that must be durable before the vote is sent.
    pub fn sign_vote(&self, boot: &BootIdentity, now: UnixMillis) -> (SignedMessage, WriteBatch) {
        let intent = self.verified().digest();
        let lifts = self.operation().lifts.clone();
        let unfreeze = Unfreeze { cluster: boot.cluster.clone(), intent, lifts };
        let message = unfreeze.sign(boot.key(), boot.cert());
        let entry = boot.log_entry(now, EventBody::UnfreezeVoted { message: message.clone() });
        (message, WriteBatch { writes: Vec::new(), log_entries: vec![entry] })
    }

    /// Whether a node's unfreeze vote is for exactly this intent and these freezes.
    pub fn matches(&self, unfreeze: &Unfreeze) -> bool {
        unfreeze.intent == self.verified().digest() && unfreeze.lifts == self.operation().lifts
    }
}

/// Decides whether this node supports lifting the freezes that the intent names. Each must be known here with the
/// intent's scope, or be lifted already.
///
/// # Errors
/// A [`Refusal`]; `FREEZE_NOT_FOUND` for a freeze that this node does not know or that has another scope: the rules
/// decided about the intent's scope only.
pub fn admit_unfreeze(
    verified: VerifiedIntent,
    key_tenant: Option<&Tenant>,
    freezes: &Freezes,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<UnfreezeSpec>, Refusal> {
    let spec = UnfreezeSpec::from_bytes(verified.intent().order(Action::Unfreeze)?)?;
    check_scope(verified.intent(), &spec.scope, key_tenant, bundle, now)?;
    let unknown = spec.lifts.iter().find(|name| !freezes.is_lifted(name) && freezes.scope(name) != Some(&spec.scope));
    let state_check = unknown.map_or(Ok(()), |unknown| {
        let refusal = Refusal::new(Reason::FreezeNotFound).with("frozen_by", unknown.by.as_str());
        Err(refusal.with("freeze", unknown.id.to_string()))
    });
    Permit::decide_and_check(verified, spec, me, bundle, now, state_check)
}

/// Returns the write batch that lifts the freezes on this node and logs it.
pub fn unfreeze_batch(
    unfreeze: &Unfreeze,
    certificate: &UnfreezeCertificate,
    boot: &BootIdentity,
    now: UnixMillis,
) -> WriteBatch {
    let write = FreezeWrite::Lift {
        intent: unfreeze.intent,
        lifts: unfreeze.lifts.clone(),
        certificate: certificate.encode_to_vec(),
        at: now,
    };
    let entry = boot.log_entry(now, EventBody::Unfrozen { certificate: certificate.clone() });
    WriteBatch { writes: vec![Write::Freeze(write)], log_entries: vec![entry] }
}

/// Checks a request that uses no key. By convention it must have the purpose `Message`, name `key`, and be valid now.
pub(crate) fn check_keyless(
    intent: &Intent,
    key: Option<KeyName>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<(), Refusal> {
    if intent.purpose != Purpose::Message {
        return Err(Refusal::malformed("kind"));
    }
    if key.as_ref() != Some(&intent.key) {
        return Err(Refusal::malformed("key"));
    }
    check_admin_times(intent, bundle, now)?;
    check_bundle_version(intent, bundle)
}

fn check_scope(
    intent: &Intent,
    scope: &Scope,
    key_tenant: Option<&Tenant>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<(), Refusal> {
    check_keyless(intent, scope.intent_key(), bundle, now)?;
    // A tenant can neither discover nor freeze another tenant's keys.
    match scope {
        Scope::Key(_) if key_tenant != Some(&intent.tenant) => Err(Reason::KeyNotFound.into()),
        Scope::Key(_) | Scope::All => Ok(()),
    }
}

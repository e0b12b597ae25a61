//! Freezing and unfreezing keys. A single node can impose a freeze that its policy permits. Lifting a freeze takes a
//! majority of nodes, each of which decides independently.
//!
//! A freeze takes effect as soon as it is durable, even for running sessions. Every vote, release and completion checks
//! for freezes in its own write batch ([`unless_frozen`]).

mod ledger;

pub use ledger::Freezes;

use crate::admit::{Opened, check_bundle_version, check_times};
use crate::boot::BootIdentity;
use crate::request::{Ask, Permit, Started};
use prost::Message as _;
use tally_audit::event::What;
use tally_domain::boot::{BootCert, Statement};
use tally_domain::freeze::{FreezeSpec, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::ports::store::{FreezeWrite, Step, Write};
use tally_domain::roster::Roster;
use tally_domain::{
    Action, Freeze, FreezeId, FreezeName, Intent, KeyName, NodeName, Purpose, Reason, Refusal, Scope, Tenant,
    UnixMillis,
};
use tally_policy::{Bundle, PolicyAction};

/// Guards a write batch, so that the store rejects it if the key is frozen at commit time.
#[must_use]
pub fn unless_frozen(mut step: Step, key: &KeyName) -> Step {
    step.writes.insert(0, Write::Freeze(FreezeWrite::Unfrozen { key: key.clone() }));
    step
}

impl Ask for FreezeSpec {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Freeze(&self.scope)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        format!("freeze {}", self.scope)
    }
}

impl Started<FreezeSpec> {
    /// Makes the freeze. A node passes [`FreezeId::of_intent`] as its id.
    pub fn freeze(self, id: FreezeId, boot: &BootIdentity, now: UnixMillis) -> Frozen {
        let (scope, intent) = (self.ask().scope.clone(), self.opened().digest());
        let freeze = Freeze { cluster: boot.cluster.clone(), scope, id, intent, time: now };
        let statement = freeze.sign(boot.key(), boot.cert());
        Frozen { by: boot.node.clone(), freeze, statement }
    }
}

/// A freeze with the signed message of the node that imposed it. The message is verified or is this node's own.
#[derive(Debug, Clone)]
pub struct Frozen {
    /// The node that imposed the freeze.
    pub by: NodeName,
    /// Its content.
    pub freeze: Freeze,
    /// The node's signed message.
    pub statement: Statement,
}

impl Frozen {
    /// Whether the machine that imposed the freeze is no longer a member of the cluster.
    pub fn is_former(&self, roster: &Roster) -> bool {
        self.statement.boot_cert.as_ref().is_some_and(|cert| BootCert::open(cert, roster).is_err())
    }

    /// Its name: the node that made it, and its id.
    pub fn name(&self) -> FreezeName {
        FreezeName { by: self.by.clone(), id: self.freeze.id }
    }

    /// Returns the write batch that enforces and logs the freeze on this node.
    pub fn step(&self, boot: &BootIdentity, now: UnixMillis) -> Step {
        let write = FreezeWrite::Put {
            name: self.name(),
            scope: self.freeze.scope.clone(),
            statement: self.statement.encode_to_vec(),
            at: now,
        };
        let leaf = boot.leaf(now, What::Frozen { statement: self.statement.clone() });
        Step { writes: vec![Write::Freeze(write)], leaves: vec![leaf] }
    }
}

/// Decides whether this node freezes. `owner` is the key's tenant, if this node knows the key.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_freeze(
    opened: Opened,
    owner: Option<&Tenant>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<FreezeSpec>, Refusal> {
    let spec = FreezeSpec::from_bytes(opened.intent().order(Action::Freeze)?)?;
    check_scope(opened.intent(), &spec.scope, owner, bundle, now)?;
    Permit::decide(opened, spec, me, bundle, now)
}

impl Ask for UnfreezeSpec {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Unfreeze(&self.scope)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        format!("lift {} freezes of {}", self.lifts.len(), self.scope)
    }
}

impl Started<UnfreezeSpec> {
    /// Returns this node's signed unfreeze vote, and the write batch that must be durable before the vote is sent.
    pub fn sign_statement(&self, boot: &BootIdentity, now: UnixMillis) -> (Statement, Step) {
        let (intent, lifts) = (self.opened().digest(), self.ask().lifts.clone());
        let unfreeze = Unfreeze { cluster: boot.cluster.clone(), intent, lifts };
        let statement = unfreeze.sign(boot.key(), boot.cert());
        let leaf = boot.leaf(now, What::Unfreezing { statement: statement.clone() });
        (statement, Step { writes: Vec::new(), leaves: vec![leaf] })
    }

    /// Whether a node's unfreeze vote is for exactly this intent and these freezes.
    pub fn matches(&self, unfreeze: &Unfreeze) -> bool {
        unfreeze.intent == self.opened().digest() && unfreeze.lifts == self.ask().lifts
    }
}

/// Decides whether this node supports lifting the freezes that the intent names. Each must be known here with the
/// intent's scope, or be lifted already.
///
/// # Errors
/// A [`Refusal`]; `FREEZE_NOT_FOUND` for a freeze that this node does not know or that has another scope: the rules
/// decided about the intent's scope only.
pub fn admit_unfreeze(
    opened: Opened,
    owner: Option<&Tenant>,
    freezes: &Freezes,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<UnfreezeSpec>, Refusal> {
    let spec = UnfreezeSpec::from_bytes(opened.intent().order(Action::Unfreeze)?)?;
    check_scope(opened.intent(), &spec.scope, owner, bundle, now)?;
    let permit = Permit::decide(opened, spec, me, bundle, now)?;
    let UnfreezeSpec { scope, lifts } = permit.ask();
    if let Some(unknown) = lifts.iter().find(|name| !freezes.is_lifted(name) && freezes.scope(name) != Some(scope)) {
        return Err(Refusal::new(Reason::FreezeNotFound)
            .with("frozen_by", unknown.by.as_str())
            .with("freeze", unknown.id.to_string()));
    }
    Ok(permit)
}

/// Returns the write batch that lifts the freezes on this node and logs it.
pub fn lift_step(unfreeze: &Unfreeze, certificate: &UnfreezeCertificate, boot: &BootIdentity, now: UnixMillis) -> Step {
    let write = FreezeWrite::Lift {
        intent: unfreeze.intent,
        lifts: unfreeze.lifts.clone(),
        certificate: certificate.encode_to_vec(),
        at: now,
    };
    let leaf = boot.leaf(now, What::Unfrozen { certificate: certificate.clone() });
    Step { writes: vec![Write::Freeze(write)], leaves: vec![leaf] }
}

/// Checks a request that uses no key. It must have the fixed purpose, name `key`, and be valid now.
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
    check_times(intent, now)?;
    check_bundle_version(intent, bundle)
}

fn check_scope(
    intent: &Intent,
    scope: &Scope,
    owner: Option<&Tenant>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<(), Refusal> {
    check_keyless(intent, scope.intent_key(), bundle, now)?;
    // A tenant can neither discover nor freeze another tenant's keys.
    match scope {
        Scope::Key(_) if owner != Some(&intent.tenant) => Err(Reason::KeyNotFound.into()),
        Scope::Key(_) | Scope::All => Ok(()),
    }
}

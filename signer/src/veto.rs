//! Vetoes of policy bundles, and the guard against a bundle changing while a request runs. A single node can issue a
//! veto that its policy permits.

use crate::admit::Opened;
use crate::boot::BootIdentity;
use crate::freeze::check_keyless;
use crate::request::{Ask, Permit, Started};
use prost::Message as _;
use tally_audit::event::{BundleEvent, What};
use tally_domain::activation::{BundleVeto, VetoSpec};
use tally_domain::boot::Statement;
use tally_domain::ports::store::{BundleWrite, Step, Write};
use tally_domain::{Action, Digest, Intent, NodeName, Refusal, UnixMillis};
use tally_policy::{Bundle, PolicyAction};

/// Guards a write batch, so that the store rejects it if the deciding `bundle` is no longer active at commit time.
#[must_use]
pub fn while_active(mut step: Step, bundle: Digest) -> Step {
    step.writes.insert(0, Write::Bundle(BundleWrite::StillActive { digest: bundle }));
    step
}

impl Ask for VetoSpec {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::VetoPolicy(self.bundle.version)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        format!("veto bundle {}", self.bundle)
    }
}

impl Started<VetoSpec> {
    /// Makes the veto.
    pub fn veto(self, boot: &BootIdentity, now: UnixMillis) -> Vetoed {
        let (cluster, intent) = (boot.cluster.clone(), self.opened().digest());
        let veto = BundleVeto { cluster, bundle: self.ask().bundle, intent, time: now };
        Vetoed { by: boot.node.clone(), statement: veto.sign(boot.key(), boot.cert()), veto }
    }
}

/// A veto with the signed message of the node that issued it. The message is verified or is this node's own.
#[derive(Debug, Clone)]
pub struct Vetoed {
    /// The node that issued the veto.
    pub by: NodeName,
    /// Its content.
    pub veto: BundleVeto,
    /// The node's signed message.
    pub statement: Statement,
}

impl Vetoed {
    /// Returns the write batch that enforces and logs the veto on this node.
    pub fn step(&self, boot: &BootIdentity, now: UnixMillis) -> Step {
        let write = BundleWrite::Veto {
            bundle: self.veto.bundle,
            by: self.by.clone(),
            statement: self.statement.encode_to_vec(),
            at: now,
        };
        let leaf = boot.leaf(now, What::Bundle(BundleEvent::Vetoed { statement: self.statement.clone() }));
        Step { writes: vec![Write::Bundle(write)], leaves: vec![leaf] }
    }
}

/// Decides whether this node vetoes a bundle.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_veto(
    opened: Opened,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<VetoSpec>, Refusal> {
    let spec = VetoSpec::from_bytes(opened.intent().order(Action::VetoPolicy)?)?;
    check_keyless(opened.intent(), VetoSpec::intent_key(), bundle, now)?;
    Permit::decide(opened, spec, me, bundle, now)
}

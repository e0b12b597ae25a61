//! Vetoes of policy bundles, and the guard against a bundle changing while a request runs. A single node can issue a
//! veto that its policy permits.

use crate::boot::BootIdentity;
use crate::freeze::check_keyless;
use crate::intent::VerifiedIntent;
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit};
use prost::Message as _;
use tally_audit::event::{BundleEvent, EventBody};
use tally_domain::activation::{BundleVeto, VetoParams};
use tally_domain::boot::SignedMessage;
use tally_domain::{Action, Digest, Intent, NodeName, Refusal, UnixMillis};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::store::{BundleWrite, Write, WriteBatch};

/// Guards a write batch, so that the store rejects it if the deciding `bundle` is no longer active at commit time.
#[must_use]
pub fn while_bundle_active(mut batch: WriteBatch, bundle: Digest) -> WriteBatch {
    batch.writes.insert(0, Write::Bundle(BundleWrite::StillActive { digest: bundle }));
    batch
}

impl Operation for VetoParams {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::VetoPolicy(self.bundle.version)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        format!("veto bundle {}", self.bundle)
    }
}

impl ClearedPermit<VetoParams> {
    pub fn veto(self, boot: &BootIdentity, now: UnixMillis) -> SignedVeto {
        let cluster = boot.cluster.clone();
        let intent = self.verified().digest();
        let veto = BundleVeto { cluster, bundle: self.operation().bundle, intent, time: now };
        SignedVeto { issued_by: boot.node.clone(), message: veto.sign(boot.key(), boot.cert()), veto }
    }
}

/// A veto with the signed message of the node that issued it. The message is verified or is this node's own.
#[derive(Debug, Clone)]
pub struct SignedVeto {
    pub issued_by: NodeName,
    pub veto: BundleVeto,
    pub message: SignedMessage,
}

impl SignedVeto {
    /// Returns the write batch that enforces and logs the veto on this node.
    pub fn batch(&self, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let write = BundleWrite::Veto {
            bundle: self.veto.bundle,
            vetoed_by: self.issued_by.clone(),
            message: self.message.encode_to_vec(),
            at: now,
        };
        let entry = boot.log_entry(now, EventBody::Bundle(BundleEvent::Vetoed { message: self.message.clone() }));
        WriteBatch { writes: vec![Write::Bundle(write)], log_entries: vec![entry] }
    }
}

/// Decides whether this node vetoes a bundle.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_veto(
    verified: VerifiedIntent,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<VetoParams>, Refusal> {
    let spec = VetoParams::from_bytes(verified.intent().order(Action::VetoPolicy)?)?;
    check_keyless(verified.intent(), VetoParams::intent_key(), bundle, now)?;
    Permit::decide(verified, spec, me, bundle, now)
}

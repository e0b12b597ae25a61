//! New shares of a threshold key: refresh, repair and reshare (`docs/adr/0021-one-protocol-for-new-shares.md`).
//!
//! ```text
//! admit -> plan -> session (new shares beside the old) -> votes -> switch -> erase
//! ```
//!
//! A node is not bound to the new shares until it votes for them, and signs with the old shares until it switches to
//! the new epoch. A *holder* is a node with a share. A *dealer* is an old holder that splits its share among the new
//! ones.

pub mod abandoned;
pub mod plan;
pub mod session;
pub mod switch;

use crate::freeze_ledger::Freezes;
use crate::intent::{VerifiedIntent, check_bundle_version, check_sign_times};
use crate::key_view::KeyView;
use crate::operation::Operation;
use crate::request::Permit;
use crate::retirement::threshold_key_facts;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::{ChangeFacts, Holders, ShareChange, ShareChangeParams, join_names};
use tally_domain::roster::Roster;
use tally_domain::{Action, Epoch, Intent, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, PolicyAction};

/// A request for new shares of a key of the client's tenant.
#[derive(Debug)]
pub struct ChangeShares {
    facts: ChangeFacts,
    from: KeyRecord,
}

impl ChangeShares {
    /// Reads the request, with this node's record of the key that it names.
    ///
    /// # Errors
    /// `MALFORMED`, `PARAMETER_RANGE`; `KEY_NOT_FOUND`, also for another tenant's key; `KEY_SCHEME` for a key in an
    /// HSM.
    pub fn read(intent: &Intent, key: KeyView<'_>) -> Result<Self, Refusal> {
        let params = ShareChangeParams::from_bytes(intent.action, intent.order(intent.action)?)?;
        let from = match key {
            KeyView::Threshold(key) if key.tenant == intent.tenant => key.clone(),
            KeyView::Hsm(key) if key.tenant == intent.tenant => {
                return Err(Refusal::new(Reason::KeyScheme).with("detail", "a key in an HSM has no shares"));
            }
            KeyView::Threshold(_) | KeyView::Hsm(_) | KeyView::None => return Err(Reason::KeyNotFound.into()),
        };
        let before = Holders::from_record(&from);
        let after = params.change.after(&before)?;
        Ok(Self { facts: ChangeFacts { params, key: threshold_key_facts(&from)?, before, after }, from })
    }

    /// Checks the request against the key's current state and the roster.
    ///
    /// # Errors
    /// `STALE_EPOCH`, `PARAMETER_RANGE`.
    pub fn check(&self, roster: &Roster) -> Result<(), Refusal> {
        check_epoch(&self.from, self.facts.params.from)?;
        let range_error =
            |detail: String| Err(Refusal::new(Reason::ParameterRange).with("field", "nodes").with("detail", detail));
        let signers: Vec<_> = roster.signers().map(|node| &node.name).collect();
        if let Some(unknown_node) = self.holders().iter().find(|node| !signers.contains(node)) {
            return range_error(format!(
                "{unknown_node} is not a signer in the roster; reshare among {}",
                join_names(signers)
            ));
        }
        let repaired = self.repaired();
        let before = &self.facts.before;
        if let Some(unknown_node) = repaired.iter().find(|node| !before.nodes.contains(node)) {
            return range_error(format!(
                "{unknown_node} is not a holder of this key ({before}); use a reshare to add it"
            ));
        }
        if repaired.len() >= self.from.blocking_set_size() {
            return range_error(format!(
                "a repair needs the intact shares of {before}; restore shares from their backups first"
            ));
        }
        Ok(())
    }

    pub(crate) fn is_for_active_epoch(&self) -> bool {
        self.from.epoch == self.facts.params.from
    }

    /// The record of the shares that are replaced.
    pub fn from(&self) -> &KeyRecord {
        &self.from
    }

    /// The new holders, in the order of their party index.
    pub fn holders(&self) -> &[NodeName] {
        &self.facts.after.nodes
    }

    /// The holders that get a share without dealing their old one. Each dealer's operator must have agreed to that.
    pub fn repaired(&self) -> Vec<NodeName> {
        self.facts.params.change.repaired()
    }

    /// Whether a record describes the requested shares.
    fn matches(&self, next: &KeyRecord) -> bool {
        next.identity() == self.from.identity() && Holders::from_record(next) == self.facts.after
    }

    /// Whether this is a reshare, which a freeze blocks.
    fn is_reshare(&self) -> bool {
        matches!(self.facts.params.change, ShareChange::Reshare { .. })
    }
}

impl Operation for ChangeShares {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::ChangeShares(&self.facts)
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        let ChangeFacts { params, after, .. } = &self.facts;
        let repaired: String = self.repaired().iter().map(|node| format!(", for {node}")).collect();
        format!("{} key {} from epoch {}: {after}{repaired}", params.change.as_str(), intent.key, params.from.0)
    }
}

/// Checks that a request or a peer refers to the epoch that is active on this node.
///
/// # Errors
/// `STALE_EPOCH` with both numbers.
pub fn check_epoch(active: &KeyRecord, requested: Epoch) -> Result<(), Refusal> {
    if active.epoch == requested {
        return Ok(());
    }
    Err(Refusal::new(Reason::StaleEpoch)
        .with("epoch", active.epoch.0.to_string())
        .with("asked", requested.0.to_string()))
}

/// Checks that a certified change is still in effect. A competing change from the same epoch may have superseded it,
/// and a certificate does not name its starting epoch. A change therefore counts as in effect while the key has the
/// holders that it produced.
///
/// # Errors
/// `STALE_EPOCH` with both numbers.
pub fn check_in_effect(certified: &KeyRecord, active: &KeyRecord) -> Result<(), Refusal> {
    if active.has_same_signer_sets(certified) { Ok(()) } else { check_epoch(active, certified.epoch) }
}

/// A freeze blocks a reshare, which could move the key to other holders. Refresh and repair stay allowed, because they
/// are the response to a suspected compromise.
///
/// # Errors
/// `KEY_RETIRED`, `FROZEN`.
pub fn check_freezes(intent: &Intent, freezes: &Freezes) -> Result<(), Refusal> {
    let is_stopped = intent.action == Action::ReshareKey || freezes.is_retired(&intent.key);
    if is_stopped { freezes.check(&intent.key) } else { Ok(()) }
}

/// Admits a request for new shares. The key's state is checked before the policy, so that no approver is asked
/// needlessly.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_change(
    verified: VerifiedIntent,
    key: KeyView<'_>,
    freezes: &Freezes,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<ChangeShares>, Refusal> {
    let operation = ChangeShares::read(verified.intent(), key)?;
    operation.check(bundle.roster())?;
    check_sign_times(verified.intent(), now)?;
    check_bundle_version(verified.intent(), bundle)?;
    check_freezes(verified.intent(), freezes)?;
    Permit::decide(verified, operation, me, bundle, now)
}

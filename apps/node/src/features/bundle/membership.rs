//! Bundles that change cluster membership. Adds local checks to the rules of `tally_domain::quorum`, and updates the
//! running node's connections and peer state to the new roster.

use crate::features::bundle::{BundleContext, consents, editions, propose};
use crate::net::links::Peers;
use crate::state::disk::commit;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_audit::event::{BundleEvent, EventBody};
use tally_domain::key::KeyState;
use tally_domain::quorum::RosterChange;
use tally_domain::roster::Roster;
use tally_domain::{Digest, KeyName, NodeName, Reason, Refusal};
use tally_policy::{Bundle, node_change};
use tally_ports::store::{Write, WriteBatch};

/// Maximum keys named in an error, because gRPC allows 8 KiB of metadata.
const LISTED_KEYS_MAX: usize = 20;

/// Returns the membership change that a bundle makes.
///
/// # Errors
/// `BUNDLE_ROSTER` if the change is not allowed.
pub fn change(active: &Bundle, next: &Bundle) -> Result<RosterChange, Refusal> {
    node_change(active, next).map_err(|e| propose::refusal(&e))
}

/// `BUNDLE_ROSTER` with a human-readable detail.
pub fn roster_error(detail: impl Into<String>) -> Refusal {
    Refusal::new(Reason::BundleRoster).with("detail", detail)
}

/// Checks a change against what this node knows of its peers and keys. Excluded nodes need not have reported which
/// bundle editions they support.
///
/// # Errors
/// `BUNDLE_EDITION`, `BUNDLE_ROSTER`, `NODE_HOLDS_KEYS`.
pub fn check(
    ctx: &BundleContext,
    active: &Bundle,
    next: &Bundle,
    change: &RosterChange,
    excluded: &BTreeSet<NodeName>,
) -> Result<(), Refusal> {
    if change.is_empty() {
        return Ok(());
    }
    editions::check_remaining_nodes(ctx, active, excluded)?;
    Peers::dial(ctx.name(), next.roster(), &ctx.tls)
        .map_err(|error| roster_error(format!("a node address is invalid: {error}")))?;
    let own_entry = next.roster().node(ctx.name()).filter(|own_entry| change.altered.contains(&own_entry.name));
    if let Some(Err(fault)) = own_entry.map(|own_entry| ctx.tls.check(next.roster(), own_entry)) {
        tracing::warn!(fault = format!("{fault:#}"), "the TLS certificate in use does not match the proposed bundle");
        return Err(roster_error(format!(
            "{} still uses a TLS certificate for another key or address; install the new one and send SIGHUP",
            ctx.name()
        )));
    }
    let lost = lost_keys(ctx, active.roster(), next.roster());
    if lost.is_empty() {
        return Ok(());
    }
    let named: Vec<_> = lost.iter().take(LISTED_KEYS_MAX).map(KeyName::as_str).collect();
    let detail = format!("{} key(s) would be lost: {}", lost.len(), named.join(", "));
    Err(Refusal::new(Reason::NodeHoldsKeys).with("detail", detail))
}

/// Returns the active keys that would lose their home node or fall below their threshold, unless the bundle declares
/// them lost. Replacing a node loses no keys: it keeps its name, and recovers them by repair or from backups.
fn lost_keys(ctx: &BundleContext, before: &Roster, after: &Roster) -> Vec<KeyName> {
    let is_removed = |home: &NodeName| before.node(home).is_some() && after.node(home).is_none();
    let without_home =
        ctx.hsm_keys.all().into_iter().filter(|h| h.state() == KeyState::Active && is_removed(&h.record.home));
    let is_signer = |roster: &Roster, name: &NodeName| roster.signers().any(|signer| signer.name == *name);
    let below_threshold = ctx.keys.all().into_iter().filter(|entry| {
        let key = &entry.record.name;
        let holders = &entry.record.participants;
        let has_share = |holder: &NodeName| {
            let is_lost = if holder == ctx.name() {
                ctx.shares.health().has_failed_test(key)
            } else {
                ctx.shares.health().peer_share_state(holder, key).is_some_and(|state| state.is_lost())
            };
            before.node(holder).is_some_and(|old| after.has_machine(old)) && !is_lost
        };
        let remaining_holders = holders.iter().filter(|holder| is_signer(after, holder) && has_share(holder)).count();
        entry.state == KeyState::Active
            && holders.iter().any(|holder| is_signer(before, holder) && !is_signer(after, holder))
            && remaining_holders < usize::from(entry.record.threshold.t())
    });
    let all = without_home
        .map(|entry| entry.record.name.clone())
        .chain(below_threshold.map(|entry| entry.record.name.clone()));
    let is_declared_lost = |key: &KeyName| after.earlier.iter().any(|earlier| earlier.keys_lost.contains(key));
    all.filter(|key| ctx.retirements.get(key).is_none() && !is_declared_lost(key)).collect()
}

/// Commits the write batch `batch`, which activates a bundle with a membership change. The same batch discards the boot
/// history and log positions of departing machines. Otherwise their replacements would look rolled back and be fenced.
///
/// # Errors
/// `BUNDLE_ROSTER`, `STORAGE`.
pub async fn activate(
    ctx: &BundleContext,
    next: Arc<Bundle>,
    change: &RosterChange,
    mut batch: WriteBatch,
) -> Result<(), Refusal> {
    if change.removed.contains(ctx.name()) {
        tracing::error!("this machine has been removed from the cluster; stop it");
        return Err(roster_error("this machine has been removed from the cluster"));
    }
    let active = ctx.bundle();
    let channels = Peers::dial(ctx.name(), next.roster(), &ctx.tls).map_err(|error| roster_error(error.to_string()))?;
    // Consume the consents before the commit, or a crash would leave them available for a second change. Activation by
    // quorum certificate needs no consent.
    consents::consume(ctx, active.roster(), next.roster());
    // Hold these locks until the new roster is active, so that no late heartbeat from an old machine is stored after
    // this write batch.
    let mut heartbeat_guards = Vec::new();
    for peer in &change.removed {
        heartbeat_guards.push(ctx.peers.last_heartbeat(peer)?.lock_owned().await);
        let (size, root) = ctx.store.peer_head(peer)?.map_or((0, Digest([0; 32])), |head| (head.size, head.root));
        batch
            .log_entries
            .insert(0, ctx.log_entry(EventBody::Bundle(BundleEvent::MachineLeft { node: peer.clone(), size, root })));
        batch.writes.push(Write::AcceptPeer { node: peer.clone() });
        ctx.fences.forget(peer);
    }
    commit(ctx, batch).await?;
    ctx.set_bundle(next.clone());
    ctx.peers.replace_channels(channels, &change.removed);
    ctx.fences.set_node_count(next.roster().nodes.len());
    for peer in &change.removed {
        // The reports and acknowledgements came from the old machine.
        ctx.vouchers.forget(peer);
        ctx.freeze.announcements().forget(peer);
        ctx.hsm_keys.forget(peer);
        ctx.shares.health().forget(peer);
    }
    drop(heartbeat_guards);
    tracing::warn!(gone = ?change.removed, come = ?change.added, altered = ?change.altered, "the cluster membership has changed");
    Ok(())
}

//! Looks up the tenant that owns a key, and shares a node's bounded resources among tenants.

use crate::pipeline::state::Pipeline;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::roster::Roster;
use tally_domain::{KeyName, Tenant};

/// One in this many slots is reserved for the roster's tenants, in equal parts. The rest are first come, first served.
/// No tenant can take all slots, but nearly all are usable when few tenants want any.
const RESERVED_ONE_IN: usize = 2;

/// The tenant that owns a key, KEK or token domain, if this node knows it.
pub fn key_tenant(ctx: &Pipeline, key: &KeyName) -> Option<Tenant> {
    let threshold = ctx.keys.get(key).map(|entry| entry.record.tenant.clone());
    threshold.or_else(|| ctx.hsm_keys.get(key).map(|entry| entry.record.tenant.clone()))
}

/// The tenants that have clients.
pub fn in_roster(roster: &Roster) -> BTreeSet<Tenant> {
    roster.clients.iter().map(|client| client.tenant.clone()).collect()
}

/// Whether a tenant may take one more of `max` slots. `taken` lists the holder of each used slot. A roster's only
/// tenant may take them all.
pub fn may_take_slot<'a>(
    max: usize,
    taken: impl IntoIterator<Item = &'a Tenant>,
    tenant: &Tenant,
    tenants: &BTreeSet<Tenant>,
) -> bool {
    let mut counts: BTreeMap<&Tenant, usize> = BTreeMap::new();
    taken.into_iter().for_each(|holder| *counts.entry(holder).or_default() += 1);
    let all: usize = counts.values().sum();
    let used_by = |tenant: &Tenant| counts.get(tenant).copied().unwrap_or_default();
    let quota = max / RESERVED_ONE_IN / tenants.len().max(1);
    let others = tenants.iter().filter(|other| *other != tenant);
    let reserved: usize = others.map(|other| quota.saturating_sub(used_by(other))).sum();
    all < max && (used_by(tenant) < quota || all + reserved < max)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenants(names: &[&str]) -> BTreeSet<Tenant> {
        names.iter().map(|name| Tenant::parse(name).unwrap()).collect()
    }

    /// Assigns slots to the tenants round-robin until none gets another. Returns each tenant's count.
    fn taken_by(max: usize, requesters: &[&str], all: &BTreeSet<Tenant>) -> Vec<usize> {
        let requesters: Vec<Tenant> = requesters.iter().map(|name| Tenant::parse(name).unwrap()).collect();
        let mut taken: Vec<&Tenant> = Vec::new();
        loop {
            let before = taken.len();
            for requester in &requesters {
                if may_take_slot(max, taken.iter().copied(), requester, all) {
                    taken.push(requester);
                }
            }
            if taken.len() == before {
                return requesters
                    .iter()
                    .map(|requester| taken.iter().filter(|holder| **holder == requester).count())
                    .collect();
            }
        }
    }

    #[test]
    fn tenant_cannot_use_capacity_reserved_for_another_tenant() {
        let all = tenants(&["acme", "evilco"]);
        assert_eq!(taken_by(64, &["evilco"], &all), [48]);
        assert_eq!(taken_by(64, &["evilco", "acme"], &all), [32, 32]);
        // A tenant that comes later still gets its reserved part.
        let acme = Tenant::parse("acme").unwrap();
        let evilco = Tenant::parse("evilco").unwrap();
        let mut taken = vec![&evilco; 48];
        while may_take_slot(64, taken.iter().copied(), &acme, &all) {
            taken.push(&acme);
        }
        assert_eq!(taken.len(), 64);
        assert_eq!(taken_by(64, &["acme"], &tenants(&["acme"])), [64], "a sole tenant gets all slots");
        // With more tenants than slots, it is first come, first served.
        let crowd: Vec<String> = (0..100).map(|n| format!("t{n}")).collect();
        let crowd = tenants(&crowd.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(taken_by(64, &["t1"], &crowd), [64]);
    }
}

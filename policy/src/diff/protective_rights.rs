//! Tracks the two protective rights: to freeze, and to veto a time-locked bundle.
//!
//! If a restrictive bundle could remove them immediately, the next bundle could permit everything with nobody left to
//! veto it. So a change that may remove either right from a client is time-locked, and its description names the
//! client.

use super::static_match::{Holds, rule_matches};
use crate::bundle::Bundle;
use crate::bundle::actions::{self, RuleAction};
use crate::bundle::name_use::SetName;
use crate::bundle::rules::{Effect, Rule};
use std::collections::BTreeSet;
use tally_domain::roster::RosterClient;
use tally_domain::{ApproverName, ClientId, Edition};

/// A client that may lose the right to freeze or veto.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RevokedRight {
    /// The client.
    pub client: ClientId,
    /// `freeze` or `veto_policy`.
    pub action: &'static str,
}

/// The clients that may freeze or veto under the old bundle.
pub(super) struct ProtectiveRights<'a>(Vec<Holder<'a>>);

struct Holder<'a> {
    before: &'a RosterClient,
    /// The same client in the next bundle, where its groups may differ.
    after: Option<&'a RosterClient>,
    action: &'static str,
}

impl<'a> ProtectiveRights<'a> {
    pub(super) fn from_bundles(old: &'a Bundle, new: &'a Bundle) -> Self {
        let rules = old.rules.list();
        let is_allowed = |client: &RosterClient, action: &str| {
            let mut permits = rules.iter().filter(|rule| rule.effect == Effect::Permit);
            let mut forbids = rules.iter().filter(|rule| rule.effect == Effect::Forbid);
            permits.any(|rule| rule_matches(rule, client, action) != Holds::Never)
                && !forbids.any(|rule| rule_matches(rule, client, action) == Holds::Always)
        };
        let protective = || actions::names(RuleAction::is_protective);
        let pairs = old.roster().clients.iter().flat_map(|client| protective().map(move |action| (client, action)));
        let holders = pairs.filter(|(client, action)| is_allowed(client, action));
        Self(
            holders.map(|(before, action)| Holder { before, after: new.roster().client(&before.id), action }).collect(),
        )
    }

    /// The freeze and veto rights that may depend on this rule.
    pub(super) fn affected_by(&self, rule: &Rule) -> BTreeSet<RevokedRight> {
        let is_affected = |holder: &&Holder<'_>| {
            let mut clients = std::iter::once(holder.before).chain(holder.after);
            clients.any(|client| rule_matches(rule, client, holder.action) != Holds::Never)
        };
        self.0.iter().filter(is_affected).map(Holder::right).collect()
    }

    /// The freeze and veto rights that may depend on a rule of either bundle that names this list or group.
    pub(super) fn affected_through(&self, name: SetName<'_>, old: &Bundle, new: &Bundle) -> BTreeSet<RevokedRight> {
        let rules = old.rules.list().iter().chain(new.rules.list());
        rules.filter(|rule| name.is_mentioned_in(rule)).flat_map(|rule| self.affected_by(rule)).collect()
    }

    /// The freeze and veto rights that the passkeys of these users exercise, as operators of clients. Editions before 3
    /// ignore them.
    pub(super) fn held_through_passkeys(
        &self,
        old: &Bundle,
        is_affected: impl Fn(&ApproverName) -> bool,
    ) -> BTreeSet<RevokedRight> {
        let users = old.groups.approvers().filter(|(name, user)| is_affected(name) && !user.passkeys.is_empty());
        let clients = users.filter(|_| old.edition() >= Edition::Three).flat_map(|(_, user)| &user.clients);
        clients.flat_map(|client| self.held_by(client)).collect()
    }

    /// One client's freeze and veto rights.
    pub(super) fn held_by(&self, client: &ClientId) -> BTreeSet<RevokedRight> {
        self.0.iter().filter(|holder| holder.before.id == *client).map(Holder::right).collect()
    }
}

impl Holder<'_> {
    fn right(&self) -> RevokedRight {
        RevokedRight { client: self.before.id.clone(), action: self.action }
    }
}

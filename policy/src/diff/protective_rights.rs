//! Tracks the two protective rights: to freeze, and to veto a time-locked bundle.
//!
//! If a restrictive bundle could remove them immediately, the next bundle could permit everything with nobody left to
//! veto it. So a change that may remove either right from a client is time-locked, and its description names the
//! client.

use crate::bundle::Bundle;
use crate::bundle::actions::{self, RuleAction};
use crate::bundle::name_use::SetName;
use crate::bundle::rules::static_match::{Holds, rule_matches};
use crate::bundle::rules::{Effect, Rule};
use std::collections::BTreeSet;
use tally_domain::roster::RosterClient;
use tally_domain::{ApproverName, ClientId, Edition, EditionRule};

/// A client that may lose the right to freeze or veto.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RevokedRight {
    pub client: ClientId,
    /// `freeze` or `veto_policy`.
    pub action: &'static str,
}

/// The clients that may freeze or veto under the old bundle.
pub(super) struct ProtectiveRights<'a> {
    holders: Vec<Holder<'a>>,
    /// Whether the rights that operators exercise with their passkeys count. They do from edition 3.
    covers_passkeys: bool,
}

struct Holder<'a> {
    before: &'a RosterClient,
    /// The same client in the next bundle, where its groups may differ.
    after: Option<&'a RosterClient>,
    action: &'static str,
    /// The edition by whose analysis the client has this right, and may lose it.
    edition: Edition,
}

impl<'a> ProtectiveRights<'a> {
    /// A right counts as affected if the analysis of any of these editions says so.
    pub(super) fn from_bundles(old: &'a Bundle, new: &'a Bundle, editions: &[Edition]) -> Self {
        let mut holders = Vec::new();
        for before in &old.roster().clients {
            let after = new.roster().client(&before.id);
            for action in actions::names(RuleAction::is_protective) {
                let candidates = editions.iter().map(|&edition| Holder { before, after, action, edition });
                holders.extend(candidates.filter(|holder| holder.is_allowed_by(old.rules.list())));
            }
        }
        Self {
            holders,
            covers_passkeys: editions.iter().any(|edition| edition.has(EditionRule::MoreTimeLockedChanges)),
        }
    }

    /// The freeze and veto rights that may depend on this rule.
    pub(super) fn affected_by(&self, rule: &Rule) -> BTreeSet<RevokedRight> {
        self.holders.iter().filter(|holder| holder.depends_on(rule)).map(Holder::right).collect()
    }

    /// The freeze and veto rights that may depend on whether this client is in the group. They can be those of other
    /// clients, if a rule tests `Client::"a" in Group::"b"`.
    pub(super) fn affected_by_membership(
        &self,
        client: &ClientId,
        group: SetName<'_>,
        old: &Bundle,
        new: &Bundle,
    ) -> BTreeSet<RevokedRight> {
        let mut affected = BTreeSet::new();
        for rule in old.rules.list().iter().chain(new.rules.list()).filter(|rule| group.is_mentioned_in(rule)) {
            let reaches_others = rule.entities("Client").contains(&client.as_str()) && group.is_tested_for_others(rule);
            let is_reached = |holder: &&Holder<'_>| {
                holder.before.id == *client
                    || reaches_others && holder.edition.has(EditionRule::RestrictionsLiftNoDenial)
            };
            let holders = self.holders.iter().filter(is_reached).filter(|holder| holder.depends_on(rule));
            affected.extend(holders.map(Holder::right));
        }
        affected
    }

    /// The freeze and veto rights that may depend on a rule of either bundle that names this list.
    pub(super) fn affected_through(&self, name: SetName<'_>, old: &Bundle, new: &Bundle) -> BTreeSet<RevokedRight> {
        let rules = old.rules.list().iter().chain(new.rules.list());
        rules.filter(|rule| name.is_mentioned_in(rule)).flat_map(|rule| self.affected_by(rule)).collect()
    }

    /// The freeze and veto rights that the passkeys of these users exercise, as operators of clients.
    pub(super) fn held_through_passkeys(
        &self,
        old: &Bundle,
        is_affected: impl Fn(&ApproverName) -> bool,
    ) -> BTreeSet<RevokedRight> {
        let users = old.groups.approvers().filter(|(name, user)| is_affected(name) && !user.passkeys.is_empty());
        let clients = users.filter(|_| self.covers_passkeys).flat_map(|(_, user)| &user.clients);
        clients.flat_map(|client| self.held_by(client)).collect()
    }

    /// One client's freeze and veto rights.
    pub(super) fn held_by(&self, client: &ClientId) -> BTreeSet<RevokedRight> {
        self.holders.iter().filter(|holder| holder.before.id == *client).map(Holder::right).collect()
    }
}

impl Holder<'_> {
    fn is_allowed_by(&self, rules: &[Rule]) -> bool {
        let results = |effect| {
            let rules = rules.iter().filter(move |rule| rule.effect == effect);
            rules.map(|rule| rule_matches(rule, self.before, self.action, self.edition))
        };
        results(Effect::Permit).any(|holds| holds != Holds::Never)
            && results(Effect::Forbid).all(|holds| holds != Holds::Always)
    }

    fn depends_on(&self, rule: &Rule) -> bool {
        let mut clients = std::iter::once(self.before).chain(self.after);
        clients.any(|client| rule_matches(rule, client, self.action, self.edition) != Holds::Never)
    }

    fn right(&self) -> RevokedRight {
        RevokedRight { client: self.before.id.clone(), action: self.action }
    }
}

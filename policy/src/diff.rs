//! Lists the changes between two bundles, and classifies each as restrictive or permissive.
//!
//! Nodes run no solver, so the restrictive changes are a fixed list that they can check (S-2.3). They include adding a
//! forbid, deleting a permit, adding or lowering a limit, raising an approval count, removing from an allow-list and
//! adding to a deny-list. Removing access is also restrictive: a client or one of its TLS keys or groups, an approver
//! or admin or one of their keys, a risk provider's key or model, a console URL or view, a route, and an export
//! recipient. So is requiring a ceremony for a key.
//!
//! Any change that this module does not explicitly classify as restrictive is permissive. So is a change that may
//! remove a client's right to freeze or veto ([`RevokedRight`]).
//!
//! The old bundle's edition selects the classification, because all nodes are known to support that edition. Only the
//! loss of a freeze or a veto is found by the newest analysis under every edition.
//!
//! A *view* grants a group of console users read access to requests or screens.

mod cards;
mod ceremonies;
mod clients;
mod console;
mod engine_check;
mod limits;
mod lists;
mod nodes;
pub(crate) mod payees;
mod people;
mod prices;
mod protective_rights;
mod revocation;
mod rules;
mod step;

pub use limits::restarts;
pub use lists::{difference, dropped_payees};
pub use step::Step;

pub use nodes::node_change;
pub use payees::{AddressChange, returning_payees};
pub use protective_rights::RevokedRight;
pub use revocation::{is_own_revocation, revokes_only_from};

use crate::bundle::tables::PROVIDER;
use crate::bundle::{
    ASSETS, BUNDLE, Bundle, CONTRACTS, GROUPS, NETWORKS, POLICY, ROSTER, SOURCES, WALLETS, format_duration,
};
use protective_rights::ProtectiveRights;
use std::collections::BTreeSet;
use tally_domain::{ClientId, Coded, EcdsaEngine, Edition, EditionRule, Phrase, RiskProviderName, Text, coded, phrase};

/// The maximum number of list entries or affected clients that a change's description names. The rest are elided.
const LISTED_ENTRIES_MAX: usize = 3;

const ADDED: Phrase = phrase!("change.added", "added");
const REMOVED: Phrase = phrase!("change.removed", "removed");

/// Whether a change is restrictive or permissive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// A restrictive change, from the fixed list. It takes effect immediately.
    Restrictive,
    /// A permissive change. It is time-locked and can be vetoed.
    Permissive,
}

/// Who loses the freeze and veto rights that a change revokes. This decides who may veto the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RevokedFrom {
    Clients,
    /// The console user that the change's `item` names.
    OneUser,
    /// Any number of console users.
    Users,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Whether the change is restrictive or permissive.
    pub direction: Direction,
    pub file: String,
    /// The name of the rule, limit, list, client, approver, group or admin. Empty if the change concerns the whole
    /// file.
    pub item: String,
    pub description: Text,
    /// The previous rule, limit or key, if there was one.
    pub before: Option<String>,
    /// The new rule, limit or key, if there is one.
    pub after: Option<String>,
    /// The clients that may lose the right to freeze or veto. If there are any, the change is always permissive.
    pub revokes: BTreeSet<RevokedRight>,
    /// The only client that the rule or limit applied to. The change is restrictive only because the same bundle
    /// removes this client.
    pub removed_with: Option<ClientId>,
    /// The direction that the change would have if it removed no right to freeze or veto.
    base_direction: Direction,
    /// Set if the change gives a named payee another address.
    pub payee: Option<AddressChange>,
    /// Who loses the rights in `revokes`.
    revoked_from: RevokedFrom,
    /// Whether the change may take something away, even if it is classified as permissive.
    pub may_restrict: bool,
    /// The edit that makes this change alone, if one is known.
    pub step: Option<Step>,
}

/// Returns all changes from `old` to `new`, file by file. Differences that affect no decision are ignored: comments,
/// descriptions, order, test cases, version and validity.
pub fn changes(old: &Bundle, new: &Bundle) -> Vec<Change> {
    changes_under(old, new, old.edition())
}

/// As [`changes`], if the old bundle had this edition.
pub fn changes_under(old: &Bundle, new: &Bundle, edition: Edition) -> Vec<Change> {
    let mut analyses = vec![edition, Edition::NEWEST];
    analyses.dedup();
    let mut all = compare_files(old, new, edition, &ProtectiveRights::from_bundles(old, new, &analyses));
    if edition.has(EditionRule::RestrictionsLiftNoDenial) {
        all.extend(bank_aliases(old, new));
    }
    all.extend(engine_check::overlooked_loss(old, new, &all));
    all
}

/// The changes as the oldest version that supports the old bundle's edition finds them, without the checks that need
/// the lists' indexes. Every change that some node may rightly have logged as restrictive is restrictive here.
pub(crate) fn changes_for_audit(old: &Bundle, new: &Bundle) -> Vec<Change> {
    compare_files(old, new, old.edition(), &ProtectiveRights::from_bundles(old, new, &[old.edition()]))
}

fn compare_files(old: &Bundle, new: &Bundle, edition: Edition, rights: &ProtectiveRights<'_>) -> Vec<Change> {
    let mut all = rules::changes(old, new, edition, rights);
    all.extend(limits::changes(old, new));
    all.extend(prices::changes(old, new));
    all.extend(lists::changes(old, new, edition, rights));
    all.extend(people::approvers(old, new, rights));
    let file_changes = [
        (old.assets != new.assets, ASSETS, coded!("change.assets", "assets or their decimals have changed")),
        (
            !old.contracts.has_same_abis(&new.contracts),
            CONTRACTS,
            coded!("change.contracts", "contracts or their ABIs have changed"),
        ),
    ];
    let changed = file_changes.into_iter().filter(|(changed, ..)| *changed);
    all.extend(changed.map(|(_, file, description)| Change::new(Direction::Permissive, file, "", description)));
    all.extend(batch_contracts(old, new));
    all.extend(networks(old, new));
    all.extend(wallets(old, new));
    all.extend(ceremonies::changes(old, new));
    all.extend(risk_providers(old, new));
    all.extend(cards::changes(old, new));
    all.extend(console::changes(old, new, rights));
    all.extend(nodes::roster_changes(old.roster(), new.roster()));
    all.extend(clients::changes(old, new, edition, rights));
    all.extend(people::admins(old.admins(), new.admins()));
    let before = old.header().time_lock_ms;
    let after = new.header().time_lock_ms;
    if before != after {
        let description = coded!(
            "change.time_lock",
            "the time lock changes from {from} to {to}",
            from = format_duration(before),
            to = format_duration(after)
        );
        all.push(Change::new(Direction::Permissive, BUNDLE, "", description));
    }
    let before = old.max_validity_ms();
    let after = new.max_validity_ms();
    if before != after {
        let direction = if after < before { Direction::Restrictive } else { Direction::Permissive };
        let description = coded!(
            "change.validity",
            "the maximum validity changes from {from} to {to}",
            from = format_duration(before),
            to = format_duration(after)
        );
        all.push(Change::new(direction, BUNDLE, "", description).made_by(Step::Setting("max_validity")));
    }
    all.extend(edition_change(old, new));
    all.extend(ecdsa_engine(old, new));
    // The operators of a removed client lose its rights anyway, so removing them too must not give it a veto.
    for change in all.iter_mut().filter(|change| change.revoked_from == RevokedFrom::OneUser) {
        if change.revokes.iter().all(|right| new.roster().client(&right.client).is_none()) {
            change.revoked_from = RevokedFrom::Clients;
        }
    }
    all
}

/// A payment must be permitted under each identifier that the bundle has for its accounts and its bank. Deleting a
/// permit or an entry can drop one, and so lift a denial.
fn bank_aliases(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let dropped: Vec<_> = old.accounts.dropped_aliases(&new.accounts).map(ToString::to_string).collect();
    let accounts = (!dropped.is_empty()).then(|| {
        coded!(
            "change.aliases",
            "payments are no longer checked under these other identifiers: {accounts}",
            accounts = join_first(dropped.into_iter())
        )
    });
    let banks = old.accounts.banks_matter_differently(&new.accounts, new.rules.list());
    let banks =
        banks.then(|| coded!("change.banks", "the rules name other BICs, which changes `context.payment.banks`"));
    accounts.into_iter().chain(banks).map(|text| Change::new(Direction::Permissive, POLICY, "", text)).collect()
}

fn edition_change(old: &Bundle, new: &Bundle) -> Option<Change> {
    let from = old.edition();
    let to = new.edition();
    let description = coded!(
        "change.edition",
        "the bundle edition changes from {from} to {to}, which affects how requests are decoded, charged and displayed"
    );
    (from != to).then(|| Change::new(Direction::Permissive, BUNDLE, "", description))
}

/// A change of engine gives other code access to every ECDSA share, so operators get time to veto it.
fn ecdsa_engine(old: &Bundle, new: &Bundle) -> Option<Change> {
    let description = match (old.ecdsa_engine(), new.ecdsa_engine()) {
        (EcdsaEngine::Legacy, EcdsaEngine::Native) => {
            coded!(
                "change.native_engine",
                "the threshold ECDSA engine changes from legacy to native; this cannot be undone; keys, addresses and \
                 backups stay valid"
            )
        }
        (EcdsaEngine::Native, EcdsaEngine::Legacy) => {
            coded!("change.legacy_engine", "the threshold ECDSA engine changes from native to legacy")
        }
        (EcdsaEngine::Legacy, EcdsaEngine::Legacy) | (EcdsaEngine::Native, EcdsaEngine::Native) => return None,
    };
    Some(Change::new(Direction::Permissive, BUNDLE, "ecdsa_engine", description))
}

/// Adding an entry lets rules for payments permit its batches. Removing one lets other rules permit them, past the
/// limits. Both are permissive.
fn batch_contracts(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let [before, after] = [old, new].map(|bundle| bundle.contracts.batches.descriptions());
    let removed = before.values().filter(|entry| !after.contains_key(entry.as_str()));
    let removed =
        removed.map(|entry| coded!("change.batch_removed", "batches through the {entry} are no longer decoded"));
    let added = after.values().filter(|entry| !before.contains_key(entry.as_str()));
    let added = added.map(|entry| coded!("change.batch_added", "batches through the {entry} are decoded as payments"));
    removed.chain(added).map(|description| Change::new(Direction::Permissive, CONTRACTS, "", description)).collect()
}

/// Even a key's first entry is permissive, because it can move the key to a network that its rules were not written
/// for.
fn networks(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let keys: BTreeSet<_> = old.networks.keys().chain(new.networks.keys()).collect();
    let change = |key: &str| {
        let default_networks = || "the main networks, and every EVM chain".to_owned();
        let [before, after] =
            [old, new].map(|bundle| bundle.networks.get(key).map_or_else(default_networks, ToString::to_string));
        let description = coded!("change.network", "the network or network settings of key {key} have changed");
        (before != after).then(|| {
            Change::new(Direction::Permissive, NETWORKS, key, description).with_before_after(Some(before), Some(after))
        })
    };
    keys.into_iter().filter_map(change).collect()
}

/// Every change of a path's role is permissive, because it moves payments to other rules and limits.
fn wallets(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let keys: BTreeSet<_> = old.wallets.keys().chain(new.wallets.keys()).collect();
    let change = |key: &str| {
        let [before, after] = [old, new].map(|bundle| bundle.wallets.get(key).to_string());
        let description = coded!("change.paths", "the treasury or deposit paths of key {key} have changed");
        (before != after).then(|| {
            Change::new(Direction::Permissive, WALLETS, key, description).with_before_after(Some(before), Some(after))
        })
    };
    keys.into_iter().filter_map(change).collect()
}

/// Adding or removing a risk provider changes no decision. Only the rules that read it do, and those are added or
/// removed with it.
fn risk_providers(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let names: BTreeSet<_> = old.risk_providers.keys().chain(new.risk_providers.keys()).collect();
    let change = |name: &RiskProviderName| {
        let [before, after] = [old, new].map(|bundle| bundle.risk_providers.get(name));
        let (direction, description) = match (before, after) {
            _ if before == after => return None,
            (None, _) => (Direction::Restrictive, coded!("change.provider_added", "is added")),
            (_, None) => (Direction::Restrictive, coded!("change.provider_removed", "is removed")),
            (Some(before), Some(after)) if after.is_subset_of(before) => {
                (Direction::Restrictive, coded!("change.provider_narrowed", "has fewer keys or models"))
            }
            (Some(_), Some(_)) => (
                Direction::Permissive,
                coded!("change.provider_changed", "has different keys, models, scores or verdicts"),
            ),
        };
        let change = Change::new(
            direction,
            SOURCES,
            name.as_str(),
            coded!("change.provider", "risk provider {name} {description}"),
        )
        .made_by(Step::Row(PROVIDER))
        .may_restrict(true);
        Some(change.with_before_after(before.map(ToString::to_string), after.map(ToString::to_string)))
    };
    names.into_iter().filter_map(change).collect()
}

/// Whether the changes may take effect immediately. This is true of an empty list, which just renews a bundle.
pub fn is_restrictive(changes: &[Change]) -> bool {
    changes.iter().all(|change| change.direction == Direction::Restrictive)
}

/// Whether version 0.1 classified these changes as restrictive. It ignored the loss of freeze and veto rights, and
/// treated no roster or approver change as restrictive. Its audit logs record that classification and must still
/// verify.
pub fn was_restrictive_in_0_1(changes: &[Change]) -> bool {
    let was_classified = |change: &Change| change.file != ROSTER && change.file != GROUPS;
    changes.iter().all(|change| was_classified(change) && change.base_direction == Direction::Restrictive)
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text())
    }
}

impl Coded for Change {
    fn text(&self) -> Text {
        let Self { file, item, description, .. } = self;
        match item.as_str() {
            "" => coded!("change.in_file", "{file}: {description}"),
            _ => coded!("change.of_item", "{file} {item}: {description}"),
        }
    }
}

impl Change {
    /// Whether the change is permissive only because it removes a right to freeze or veto.
    pub fn only_revokes_protection(&self) -> bool {
        self.direction == Direction::Permissive && self.base_direction == Direction::Restrictive
    }

    fn new(direction: Direction, file: &str, item: &str, description: Text) -> Self {
        Self {
            direction,
            file: file.into(),
            item: item.into(),
            description,
            before: None,
            after: None,
            revokes: BTreeSet::new(),
            removed_with: None,
            base_direction: direction,
            payee: None,
            revoked_from: RevokedFrom::Clients,
            may_restrict: direction == Direction::Restrictive,
            step: None,
        }
    }

    fn made_by(self, step: Step) -> Self {
        Self { step: Some(step), ..self }
    }

    fn may_restrict(self, may_restrict: bool) -> Self {
        Self { may_restrict: self.may_restrict || may_restrict, ..self }
    }

    fn revoking_from_user(self, revokes: BTreeSet<RevokedRight>) -> Self {
        Self { revoked_from: RevokedFrom::OneUser, ..self.revoking(revokes) }
    }

    fn revoking_from_users(self, revokes: BTreeSet<RevokedRight>) -> Self {
        Self { revoked_from: RevokedFrom::Users, ..self.revoking(revokes) }
    }

    fn removed_with(self, client: Option<ClientId>) -> Self {
        Self { removed_with: client, ..self }
    }

    fn with_before_after(self, before: Option<String>, after: Option<String>) -> Self {
        Self { before, after, ..self }
    }

    /// Records the freeze and veto rights that the change may remove. If there are any, the change becomes permissive.
    fn revoking(mut self, revokes: BTreeSet<RevokedRight>) -> Self {
        if revokes.is_empty() {
            return self;
        }
        let named = revokes.iter().map(|right| {
            coded!("change.right", "{action} from {client}", action = right.action, client = right.client)
        });
        self.description = coded!(
            "change.revokes",
            "{change}; may revoke {rights}",
            change = self.description,
            rights = join_first(named)
        );
        Self { direction: Direction::Permissive, revokes, ..self }
    }
}

/// Joins the first few items, with an ellipsis for the rest.
pub fn join_first(mut all: impl Iterator<Item = impl Into<Text>>) -> Text {
    let mut shown: Vec<Text> = all.by_ref().take(LISTED_ENTRIES_MAX).map(Into::into).collect();
    shown.extend(all.next().map(|_| coded!("change.more", "...")));
    Text::list(shown)
}

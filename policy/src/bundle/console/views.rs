//! `[[view]]`: the data that a group of users can see in the console, in addition to the requests that need its
//! approval.

use super::super::groups::Groups;
use super::super::parse::{NAME_FORM, Source};
use crate::bundle::Bundle;
use crate::error::{BundleError, Problem};
use std::collections::BTreeSet;
use tally_domain::{ApproverName, ClientId, Coded, KeyName, Tenant, Text, coded};
use toml::Spanned;

/// Stands for all tenants.
const ALL: &str = "*";

/// A grant of read access to one user group. An entry that omits `tenants` in the file gives access to no requests.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct View {
    /// The user group that the view applies to.
    pub group: String,
    /// The tenants whose requests it shows; `None` for all tenants.
    pub tenants: Option<BTreeSet<Tenant>>,
    /// The keys whose requests it shows; `None` for all keys of those tenants.
    pub keys: Option<BTreeSet<KeyName>>,
    /// The cluster-wide screens that it grants access to.
    pub screens: BTreeSet<Screen>,
}

/// A screen about the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Screen {
    /// The whole bundle, with the lists of all tenants.
    Rules,
    /// The status of the nodes.
    Nodes,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ViewToml {
    group: Spanned<String>,
    #[serde(default)]
    tenants: Vec<Spanned<String>>,
    keys: Option<Vec<Spanned<String>>>,
    #[serde(default)]
    screens: BTreeSet<Screen>,
}

/// One user's console permissions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserAccess {
    /// The user's groups. The user sees the requests that have needed approval from one of them.
    pub groups: BTreeSet<String>,
    /// The view rules for these groups.
    pub views: Vec<View>,
    /// The clients that the user operates.
    pub clients: BTreeSet<ClientId>,
    /// Whether one of the user's passkeys can sign bundles.
    pub admin: bool,
}

impl View {
    pub(super) fn load(source: &Source<'_>, row: &ViewToml, groups: &Groups) -> Result<Self, BundleError> {
        let group = row.group.get_ref().clone();
        if groups.group(&group).is_none() {
            let entry = "approver groups are defined in groups.toml";
            return Err(
                source.error(&row.group, Problem::UnknownName { what: "approver group", name: group, known: entry })
            );
        }
        if row.tenants.is_empty() && (row.keys.is_some() || row.screens.is_empty()) {
            let message = "a view needs `tenants`, such as [\"acme\"] or [\"*\"], unless it has only `screens`".into();
            return Err(source.error(&row.group, Problem::Toml { message }));
        }
        let tenant = |given| source.value(given, "tenant", NAME_FORM, |name| Tenant::parse(name).ok());
        let key = |given| source.value(given, "key", NAME_FORM, |name| KeyName::parse(name).ok());
        let is_all = matches!(row.tenants.as_slice(), [only] if only.get_ref() == ALL);
        let tenants = (!is_all).then(|| row.tenants.iter().map(tenant).collect()).transpose()?;
        let keys = row.keys.as_ref().map(|keys| keys.iter().map(key).collect()).transpose()?;
        Ok(Self { group, tenants, keys, screens: row.screens.clone() })
    }

    fn covers(&self, tenant: &Tenant, key: &KeyName) -> bool {
        self.tenants.as_ref().is_none_or(|all| all.contains(tenant))
            && self.keys.as_ref().is_none_or(|all| all.contains(key))
    }
}

impl Coded for View {
    fn text(&self) -> Text {
        fn names<T: ToString>(all: &BTreeSet<T>) -> Text {
            Text::list(all.iter().map(T::to_string))
        }
        let keys = self
            .keys
            .as_ref()
            .map(|keys| coded!("view.keys", " with the keys {keys}", keys = names(keys)))
            .unwrap_or_default();
        let requests = match &self.tenants {
            None => Some(coded!("view.all_tenants", "the requests of all tenants{keys}")),
            Some(tenants) => (!tenants.is_empty())
                .then(|| coded!("view.tenants", "the requests of {tenants}{keys}", tenants = names(tenants))),
        };
        let screens = self.screens.iter().map(|screen| match screen {
            Screen::Rules => coded!("view.rules", "the rules"),
            Screen::Nodes => coded!("view.nodes", "the nodes"),
        });
        let seen = requests.into_iter().chain(screens).reduce(|first, next| coded!("view.and", "{first} and {next}"));
        coded!("view.sees", "{group} sees {seen}", group = self.group, seen = seen.unwrap_or_default())
    }
}

impl UserAccess {
    /// Whether a view rule shows the user all requests for this tenant's key.
    pub fn views(&self, tenant: &Tenant, key: &KeyName) -> bool {
        self.views.iter().any(|view| view.covers(tenant, key))
    }

    /// Whether the user may open a screen. Admins need the rules screen to sign bundles, and users who operate a client
    /// need the nodes screen to request a freeze.
    pub fn can_open(&self, screen: Screen) -> bool {
        let by_role = match screen {
            Screen::Rules => self.admin,
            Screen::Nodes => !self.clients.is_empty(),
        };
        by_role || self.views.iter().any(|view| view.screens.contains(&screen))
    }
}

impl Bundle {
    /// Returns a user's permissions, which are empty if the bundle does not list the user.
    pub fn user_access(&self, user: &ApproverName) -> UserAccess {
        let (Some(console), Some(entry)) = (self.console(), self.groups.approver(user)) else {
            return UserAccess::default();
        };
        let groups = self.groups.groups_containing(user);
        UserAccess {
            views: console.views.iter().filter(|view| groups.contains(&view.group)).cloned().collect(),
            groups,
            clients: entry.clients.clone(),
            admin: console.passkeys.iter().any(|enrolled| enrolled.user == *user && enrolled.admin),
        }
    }
}

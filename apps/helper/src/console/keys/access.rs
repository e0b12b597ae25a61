//! Decides which keys, KEKs and token domains a console user may see.

use crate::console::Console;
use crate::console::sessions::ConsoleUser;
use std::collections::{BTreeMap, BTreeSet};
use tally_channel::console::ListKeyTenants;
use tally_domain::{KeyName, Refusal, Tenant};
use tally_policy::View;

impl ConsoleUser {
    /// Whether a view covers the key or token domain, or the user operates a client of its tenant.
    pub fn sees_key(&self, tenant: &Tenant, key: &KeyName) -> bool {
        self.access.views(tenant, key) || self.operates_client_of(tenant)
    }

    /// Whether the user may see everything of a tenant, and not only some of its keys.
    pub fn sees_whole_tenant(&self, tenant: &Tenant) -> bool {
        let covers = |view: &View| view.keys.is_none() && view.tenants.as_ref().is_none_or(|all| all.contains(tenant));
        self.access.views.iter().any(covers) || self.operates_client_of(tenant)
    }

    /// Whether the user may see everything of every tenant, and therefore what the tenants share.
    pub fn sees_every_tenant(&self) -> bool {
        self.bundle.roster().clients.iter().all(|client| self.sees_whole_tenant(&client.tenant))
    }

    /// Whether the user may see how much of a limit was used, beside a request that the user may see.
    pub fn sees_limit_use(&self, id: &str) -> bool {
        !self.bundle.is_shared_limit(id) || self.sees_every_tenant()
    }

    fn operates_client_of(&self, tenant: &Tenant) -> bool {
        let mut operated = self.access.clients.iter().filter_map(|id| self.bundle.roster().client(id));
        operated.any(|client| client.tenant == *tenant)
    }

    /// Whether the user may see everything of the tenant to which the client with this ID belongs.
    pub fn sees_client(&self, id: &str) -> bool {
        let mut clients = self.bundle.roster().clients.iter();
        clients.any(|client| client.id.as_str() == id && self.sees_whole_tenant(&client.tenant))
    }
}

/// The names that a user may see, each with its tenant. A name that the node does not know is not visible.
pub struct VisibleKeys(BTreeMap<String, Tenant>);

impl VisibleKeys {
    pub async fn read(console: &Console, user: &ConsoleUser) -> Result<Self, Refusal> {
        let all = console.node.call(ListKeyTenants).await?;
        let visible = all.into_iter().filter(|(name, tenant)| user.sees_key(tenant, name));
        Ok(Self(visible.map(|(name, tenant)| (name.to_string(), tenant)).collect()))
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub fn tenant(&self, name: &KeyName) -> Option<&Tenant> {
        self.0.get(name.as_str())
    }

    pub fn names(&self) -> BTreeSet<String> {
        self.0.keys().cloned().collect()
    }
}

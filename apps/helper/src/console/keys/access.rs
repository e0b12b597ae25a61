//! Decides which keys, KEKs and token domains a console user may see.

use crate::api::console::sessions::ConsoleUser;
use crate::node::Node;
use crate::pipeline::request::tenants::key_tenant;
use tally_domain::{KeyName, Tenant};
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

    /// Like [`Self::sees_key`], for a name alone. A name that this node does not know is not visible.
    pub fn sees_key_named(&self, node: &Node, name: &str) -> bool {
        KeyName::parse(name).is_ok_and(|key| key_tenant(node, &key).is_some_and(|tenant| self.sees_key(&tenant, &key)))
    }
}

//! Decides which keys, KEKs and token domains a console user may see.

use crate::api::console::sessions::ConsoleUser;
use crate::node::Node;
use crate::pipeline::request::tenants::key_tenant;
use tally_domain::{KeyName, Tenant};

impl ConsoleUser {
    /// Whether a view covers the key or token domain, or the user operates a client of its tenant.
    pub fn sees_key(&self, tenant: &Tenant, key: &KeyName) -> bool {
        let mut operated = self.access.clients.iter().filter_map(|id| self.bundle.roster().client(id));
        self.access.views(tenant, key) || operated.any(|client| client.tenant == *tenant)
    }

    /// Like [`Self::sees_key`], for a name alone. A name that this node does not know is not visible.
    pub fn sees_key_named(&self, node: &Node, name: &str) -> bool {
        KeyName::parse(name).is_ok_and(|key| key_tenant(node, &key).is_some_and(|tenant| self.sees_key(&tenant, &key)))
    }
}

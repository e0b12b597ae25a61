//! Restricts a caller's view to the data of its own tenant. Clients of the group `auditors` may see everything.

use crate::net::wire;
use crate::node::Node;
use crate::pipeline::request::auditors::is_auditor;
use crate::pipeline::request::tenants::key_tenant;
use tally_domain::freeze::Scope;
use tally_domain::roster::{Roster, RosterClient};
use tally_domain::{ClientId, KeyName, Tenant};
use tally_policy::LimitSummary;
use tally_ports::store::NamedBucket;
use tally_proto::v1;

/// Fields of a limit that tie it to a tenant.
const TENANT_FIELDS: [&str; 3] = ["key", "domain", "client"];

/// The read access of one caller.
pub struct Visibility {
    tenant: Option<Tenant>,
    has_auditor_role: bool,
    /// Whether all clients of the cluster belong to this tenant. If so, data without a known tenant counts as this
    /// tenant's.
    is_sole_tenant: bool,
}

impl Visibility {
    pub const UNRESTRICTED: Self = Self { tenant: None, has_auditor_role: true, is_sole_tenant: false };

    /// Only what every caller may see.
    pub const NO_TENANT: Self = Self { tenant: None, has_auditor_role: false, is_sole_tenant: false };

    pub fn for_client(client: &RosterClient, roster: &Roster) -> Self {
        let is_sole_tenant = roster.clients.iter().all(|other| other.tenant == client.tenant);
        Self { tenant: Some(client.tenant.clone()), has_auditor_role: is_auditor(client), is_sole_tenant }
    }

    /// Whether the caller may see data that belongs to the tenant `owning_tenant`. `None` means that this node does not
    /// know the tenant.
    pub fn sees_tenant(&self, owning_tenant: Option<&Tenant>) -> bool {
        self.has_auditor_role
            || owning_tenant.map_or(self.is_sole_tenant, |owning_tenant| Some(owning_tenant) == self.tenant.as_ref())
    }

    /// Whether the caller may see what belongs to a key.
    pub fn sees_key(&self, node: &Node, key: &KeyName) -> bool {
        self.sees_tenant(key_tenant(node, key).as_ref())
    }

    /// The active freezes that the caller may see: cluster-wide ones, and those of its keys.
    pub fn freezes(&self, node: &Node) -> Vec<v1::Freeze> {
        let freeze_ledger = node.freezes.ledger();
        let visible = freeze_ledger.in_force().filter(|frozen| match &frozen.freeze.scope {
            Scope::All => true,
            Scope::Key(key) => self.sees_key(node, key),
        });
        visible.map(wire::freeze_to_proto).collect()
    }

    /// Whether the caller may see a limit. A limit shared between tenants would reveal their activity to each other.
    pub fn sees_limit(&self, info: &LimitSummary, owning_tenant: impl Fn(&str, &str) -> Option<Tenant>) -> bool {
        let scope = info.scope.iter().map(|(field, value)| (*field, value.as_str()));
        match self.sees_named_tenants(scope, owning_tenant) {
            Some(is_visible) => is_visible,
            None => self.sees_all() || info.by.iter().any(|field| TENANT_FIELDS.contains(field)),
        }
    }

    /// Whether the caller may see a given bucket of a visible limit.
    pub fn sees_bucket(
        &self,
        info: &LimitSummary,
        by: &[(String, String)],
        owning_tenant: impl Fn(&str, &str) -> Option<Tenant>,
    ) -> bool {
        let scope = info.scope.iter().map(|(field, value)| (*field, value.as_str()));
        let by = by.iter().map(|(field, value)| (field.as_str(), value.as_str()));
        self.sees_named_tenants(scope.chain(by), owning_tenant).unwrap_or_else(|| self.sees_all())
    }

    /// Whether the caller may see the usage of a limit bucket charged by any bundle, including the caller's own draft.
    /// The active bundle determines the bucket's tenant. If it has no such bucket, the tenant is unknown.
    pub fn sees_usage(&self, node: &Node, named: &NamedBucket) -> bool {
        let is_same_limit = |info: &LimitSummary| info.id == named.limit && info.has_bucket(&named.by);
        let owning_tenant = |field: &str, value: &str| tenant_for_field(node, field, value);
        match node.bundle().limit_summaries().iter().find(|info| is_same_limit(info)) {
            Some(info) => self.sees_limit(info, owning_tenant) && self.sees_bucket(info, &named.by, owning_tenant),
            None => self.sees_all(),
        }
    }

    /// Whether the caller may see restricted data that belongs to no single tenant.
    pub fn sees_all(&self) -> bool {
        self.sees_tenant(None)
    }

    /// Whether the caller may see everything that the fields name; `None` if they name nothing that belongs to a
    /// tenant.
    fn sees_named_tenants<'a>(
        &self,
        fields: impl Iterator<Item = (&'a str, &'a str)>,
        owning_tenant: impl Fn(&str, &str) -> Option<Tenant>,
    ) -> Option<bool> {
        let tenant_fields = fields.filter(|(field, value)| TENANT_FIELDS.contains(field) && !value.is_empty());
        tenant_fields.map(|(field, value)| self.sees_tenant(owning_tenant(field, value).as_ref())).reduce(|a, b| a && b)
    }
}

/// The tenant that owns the client, key or domain named by a limit's field.
pub fn tenant_for_field(node: &Node, field: &str, value: &str) -> Option<Tenant> {
    match field {
        "client" => {
            let id = ClientId::parse(value).ok()?;
            node.bundle().roster().client(&id).map(|client| client.tenant.clone())
        }
        _ => key_tenant(node, &KeyName::parse(value).ok()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::LimitId;

    fn visibility(tenant: &str, has_auditor_role: bool, is_sole_tenant: bool) -> Visibility {
        Visibility { tenant: Tenant::parse(tenant).ok(), has_auditor_role, is_sole_tenant }
    }

    fn limit(scope: &[(&'static str, &str)], by: &[&'static str]) -> LimitSummary {
        LimitSummary {
            has_one_owner_per_bucket: true,
            id: LimitId::parse("daily").unwrap(),
            max: 10,
            decimals: None,
            window_ms: 1_000,
            scope: scope.iter().map(|(field, value)| (*field, (*value).to_owned())).collect(),
            by: by.to_vec(),
        }
    }

    /// acme owns `hot` and `payouts-1`, and evilco owns `cold` and `mallory-1`. Other names are unknown.
    fn owning_tenant(_: &str, value: &str) -> Option<Tenant> {
        match value {
            "hot" | "payouts-1" => Tenant::parse("acme").ok(),
            "cold" | "mallory-1" => Tenant::parse("evilco").ok(),
            _ => None,
        }
    }

    fn by(fields: &[(&str, &str)]) -> Vec<(String, String)> {
        fields.iter().map(|(field, value)| ((*field).into(), (*value).into())).collect()
    }

    #[test]
    fn a_key_is_shown_to_its_tenant_and_to_auditors() {
        let acme = Tenant::parse("acme").unwrap();
        assert!(visibility("acme", false, false).sees_tenant(Some(&acme)));
        assert!(!visibility("evilco", false, false).sees_tenant(Some(&acme)));
        assert!(
            !visibility("evilco", false, true).sees_tenant(Some(&acme)),
            "of a tenant that has no clients any more"
        );
        assert!(visibility("evilco", true, false).sees_tenant(Some(&acme)));
        assert!(
            !visibility("acme", false, false).sees_tenant(None) && visibility("acme", false, true).sees_tenant(None)
        );
    }

    #[test]
    fn limit_on_a_tenants_resources_is_visible_to_that_tenant() {
        for (field, value) in [("key", "hot"), ("domain", "hot"), ("client", "payouts-1")] {
            let info = limit(&[(field, value)], &["to"]);
            let bucket = by(&[("to", "0x42")]);
            assert!(visibility("acme", false, false).sees_limit(&info, owning_tenant));
            assert!(visibility("acme", false, false).sees_bucket(&info, &bucket, owning_tenant));
            assert!(!visibility("evilco", false, false).sees_limit(&info, owning_tenant));
            assert!(!visibility("evilco", false, false).sees_bucket(&info, &bucket, owning_tenant));
            assert!(visibility("evilco", true, false).sees_bucket(&info, &bucket, owning_tenant));
        }
    }

    #[test]
    fn tenant_sees_only_its_own_buckets_of_a_per_key_limit() {
        let info = limit(&[("asset", "USDC")], &["key", "to"]);
        let theirs = by(&[("key", "hot"), ("to", "0x42")]);
        let own = by(&[("key", "cold"), ("to", "0x42")]);
        let other_tenant = visibility("evilco", false, false);
        assert!(other_tenant.sees_limit(&info, owning_tenant) && other_tenant.sees_bucket(&info, &own, owning_tenant));
        assert!(!other_tenant.sees_bucket(&info, &theirs, owning_tenant));
        assert!(!other_tenant.sees_bucket(&info, &by(&[("key", ""), ("to", "0x42")]), owning_tenant));
        assert!(!other_tenant.sees_bucket(&info, &by(&[("key", "gone"), ("to", "0x42")]), owning_tenant));
        assert!(!other_tenant.sees_bucket(&info, &by(&[("key", "cold"), ("client", "payouts-1")]), owning_tenant));
    }

    #[test]
    fn shared_limit_is_visible_to_auditors_and_to_a_sole_tenant() {
        let info = limit(&[("list", "vendors")], &["to"]);
        let bucket = by(&[("to", "0x42")]);
        let shows = |visibility: Visibility| {
            (visibility.sees_limit(&info, owning_tenant), visibility.sees_bucket(&info, &bucket, owning_tenant))
        };
        assert_eq!(shows(visibility("evilco", false, false)), (false, false));
        assert_eq!(shows(visibility("acme", false, false)), (false, false));
        assert_eq!(shows(visibility("acme", true, false)), (true, true));
        assert_eq!(shows(visibility("acme", false, true)), (true, true));
    }
}

//! The tenants that may read a change without access to the policy.

use crate::common::bundle::*;
use crate::common::treasury::*;
use tally_domain::Tenant;
use tally_policy::changes;
use tally_policy_tools::Audiences;

const SUPPLIER: &str = "0x00000000000000000000000000000000000a11ce";
const OTHER_ADDRESS: &str = "0x0000000000000000000000000000000000000b0b";

const GLOBEX_RULE: &str = r#"
@id("globex-pays")
permit (principal == Client::"operator", action == Action::"sign", resource == Key::"wallet")
when { context.tx.to in List::"suppliers" };
"#;

/// The example, in which the client `operator`, the key `wallet` and the list `suppliers` belong to globex.
fn two_tenants() -> Files {
    let mut files = changed("roster.toml", "\"operator\"\ntenant = \"acme\"", "\"operator\"\ntenant = \"globex\"");
    files.insert("policy.cedar".into(), (text(&files, "policy.cedar") + GLOBEX_RULE).into_bytes());
    files.insert("lists/suppliers.txt".into(), format!("{SUPPLIER} = Initech\n").into_bytes());
    files
}

fn key_tenant(key: &str) -> Option<Tenant> {
    let owner = [("hot", "acme"), ("wallet", "globex")].into_iter().find(|(name, _)| *name == key);
    owner.map(|(_, tenant)| tenant.parse().unwrap())
}

/// The audience of each change that results if the first `from` in a file becomes `to`.
fn audiences(path: &str, from: &str, to: &str) -> Vec<String> {
    let mut files = two_tenants();
    change(&mut files, path, from, to);
    let old = bundle(&two_tenants());
    let new = bundle(&files);
    let audiences = Audiences::new(&old, &new, &key_tenant);
    let names = |change| audiences.of_change(change).iter().map(Tenant::as_str).collect::<Vec<_>>().join(" ");
    let all = changes(&old, &new);
    all.iter().map(names).collect()
}

#[test]
fn a_change_belongs_to_the_tenant_whose_keys_or_clients_it_concerns() {
    assert_eq!(audiences("policy.cedar", "decimal(\"500000\")", "decimal(\"600000\")"), ["acme"]);
    assert_eq!(audiences("limits.toml", "2_000_000", "3_000_000"), ["acme"]);
    assert_eq!(audiences("groups.toml", "[\"carol\", \"dave\"]", "[\"carol\", \"dave\", \"bob\"]"), ["acme"]);
    assert_eq!(audiences("roster.toml", "\"5555", "\"6666"), ["globex"; 2]);
    // One entry is added, one is removed, the names change, and so does Initech's address.
    assert_eq!(audiences("lists/suppliers.txt", SUPPLIER, OTHER_ADDRESS), ["globex"; 4]);
}

#[test]
fn a_change_of_the_admins_concerns_every_tenant() {
    assert_eq!(audiences("roster.toml", "admins_needed = 2", "admins_needed = 3"), ["acme globex"]);
}

#[test]
fn a_change_that_may_name_two_tenants_belongs_to_neither() {
    // No rule says whose list this is.
    assert_eq!(audiences("lists/blocked.txt", STRANGER, OTHER_ADDRESS), [""; 2]);
    // The description of a client that moves names both tenants.
    assert_eq!(audiences("roster.toml", "tenant = \"globex\"", "tenant = \"acme\""), [""]);
    // A second address for the name Initech would tell acme that globex has such a payee. The other changes are the new
    // entry and its name.
    let named = format!("{OTHER_ADDRESS} = Initech\n# Vendors");
    assert_eq!(audiences("lists/vendors.txt", "# Vendors", &named), ["acme", "acme", ""]);
}

#[test]
fn a_list_that_passes_to_another_tenant_belongs_to_neither() {
    let mut files = two_tenants();
    change(&mut files, "policy.cedar", "Key::\"wallet\"", "Key::\"hot\"");
    change(&mut files, "lists/suppliers.txt", SUPPLIER, OTHER_ADDRESS);
    let old = bundle(&two_tenants());
    let new = bundle(&files);
    let audiences = Audiences::new(&old, &new, &key_tenant);
    let all = changes(&old, &new);
    assert_eq!(all.iter().map(|change| audiences.of_change(change).len()).collect::<Vec<_>>(), [0; 5], "{all:?}");
}

#[test]
fn a_tenant_without_clients_still_counts_while_a_rule_names_its_key() {
    let mut files = two_tenants();
    change(&mut files, "roster.toml", "globex", "acme");
    let policy = bundle(&files);
    assert_eq!(Audiences::new(&policy, &policy, &key_tenant).everyone().len(), 2);
}

//! The Cedar vocabulary of rules: the built-in schema, and a bundle's entities.

mod fields;

pub(crate) use fields::{ALLOWANCE_METHODS, SERVICES, TRANSFER_METHODS, TYPES, field_form};
pub use fields::{FIELDS, Form};

use crate::bundle::risk_providers::LATER_RECORDS;
use crate::bundle::rules::without_later_fields;
use crate::bundle::{Contracts, ListEntry, Lists, RiskProviders};
use crate::error::Problem;
use cedar_policy::{Entities, Entity, EntityId, EntityTypeName, EntityUid, Schema};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use tally_domain::facts::{CANCEL_NONCE, CLOSE_ACCOUNT, CONSOLIDATE, CREATE_ACCOUNT, CREATE_NONCE_ACCOUNT, SPONSOR};
use tally_domain::roster::Roster;
use tally_domain::{Edition, EditionRule};

/// The built-in Cedar schema for rules. A bundle extends it with the functions of its contracts.
pub const SCHEMA: &str = include_str!("../schema.cedarschema");

/// Marks the start of the non-signing actions in the schema. They get no attestations, above all so that no risk
/// provider can block a freeze.
const FIRST_NON_SIGNING_ACTION: &str = "action \"create_key\"";

/// The field that every context has.
const NOW: &str = "now: Now";

/// The record with a value in the currency of `prices.toml`, and its declaration in the schema.
pub(crate) const VALUE: &str = "value";
const VALUE_DECLARATION: &str = "value: Value,";

/// The built-in values of the `method` field in rules: contract function names and EIP-712 type names. A plain payment
/// in the native coin also has the method `transfer`. Native coins attached to a contract call have that call's method.
pub(crate) const METHODS: &[&str] = &[
    "transfer",
    CANCEL_NONCE,
    "transferFrom",
    "safeTransferFrom",
    "safeBatchTransferFrom",
    "approve",
    "permit",
    "setApprovalForAll",
    "multicall",
    "Permit",
    "PermitForAll",
    "PermitSingle",
    "PermitBatch",
    "PermitTransferFrom",
    "PermitBatchTransferFrom",
    "PermitWitnessTransferFrom",
    "PermitBatchWitnessTransferFrom",
];

/// The methods that only Bitcoin and Solana have.
pub(crate) const SPEND_METHODS: &[&str] = &[CONSOLIDATE, CREATE_ACCOUNT, CREATE_NONCE_ACCOUNT];

/// The methods that Solana has from edition 3.
pub(crate) const EDITION_THREE_METHODS: &[&str] = &[CLOSE_ACCOUNT, SPONSOR];

/// The schema, read once, and its entity types.
pub(crate) struct Vocabulary {
    pub(crate) schema: Arc<Schema>,
    /// The same schema with optional attestations and values, for validating requests. `None` if it has neither.
    lenient_schema: Option<Arc<Schema>>,
    /// The schema's text, with the fields of all editions, so that rules of different editions can be compared.
    pub(crate) text: String,
    client: EntityTypeName,
    group: EntityTypeName,
    key: EntityTypeName,
    domain: EntityTypeName,
    address: EntityTypeName,
    account: EntityTypeName,
    list: EntityTypeName,
    action: EntityTypeName,
}

/// Parses a bundle's schema. This is a large part of the cost of loading a bundle, so all bundles without contracts,
/// prices and risk providers share one parsed copy of [`SCHEMA`] for their edition.
fn parse_schema(text: &str, edition: Edition) -> Option<Arc<Schema>> {
    const EDITIONS: usize = Edition::NEWEST.number() as usize;
    static SHARED: [OnceLock<Option<Arc<Schema>>>; EDITIONS] = [const { OnceLock::new() }; EDITIONS];

    let parse =
        || Schema::from_cedarschema_str(&without_later_fields(text, edition)).ok().map(|(schema, _)| Arc::new(schema));
    match SHARED.get(edition.number() as usize - 1) {
        Some(shared) if text == without_values(SCHEMA) => shared.get_or_init(parse).clone(),
        _ => parse(),
    }
}

fn without_values(schema: &str) -> String {
    schema.replace(VALUE_DECLARATION, "")
}

impl Vocabulary {
    pub(crate) fn new(
        contracts: &Contracts,
        providers: &RiskProviders,
        has_prices: bool,
        edition: Edition,
    ) -> Result<Self, Problem> {
        let internal = |what| Problem::Internal { what };
        let (signing, others) = SCHEMA.split_once(FIRST_NON_SIGNING_ACTION).ok_or(internal("schema"))?;
        let text = |optional: &str| {
            let with_attestations = |action: &str| {
                // An older bundle may have a provider with the name of a later action's record.
                let is_taken = |name: &str| LATER_RECORDS.contains(&name) && action.contains(&format!(" {name}: {{"));
                let records = providers.iter().filter(|(name, _)| !is_taken(name.as_str()));
                let records = records.map(|(name, provider)| format!("{name}{optional}: {}, ", provider.record_type()));
                action.replace(NOW, &(records.collect::<String>() + NOW))
            };
            let extended = |actions: &str| actions.split_inclusive(NOW).map(with_attestations).collect::<String>();
            let signing = extended(signing);
            let calls = extended(&contracts.schema());
            format!("{signing}{FIRST_NON_SIGNING_ACTION}{others}{calls}")
        };
        let read = |optional: &str| {
            let value = if has_prices { format!("{VALUE}{optional}: Value,") } else { String::new() };
            parse_schema(&text(optional).replace(VALUE_DECLARATION, &value), edition).ok_or(internal("schema"))
        };
        let lenient_schema = (has_prices || !providers.is_empty()).then(|| read("?")).transpose()?;
        let is_value_taken = providers.keys().any(|name| name.as_str() == VALUE);
        let kind = |name| EntityTypeName::from_str(name).map_err(|_| internal("entity type"));
        Ok(Self {
            schema: read("")?,
            lenient_schema,
            text: if is_value_taken { without_values(&text("")) } else { text("") },
            client: kind("Client")?,
            group: kind("Group")?,
            key: kind("Key")?,
            domain: kind("Domain")?,
            address: kind("Address")?,
            account: kind("Account")?,
            list: kind("List")?,
            action: kind("Action")?,
        })
    }

    /// The schema that the facts of a request must fit.
    pub(crate) fn request_schema(&self) -> &Schema {
        self.lenient_schema.as_ref().unwrap_or(&self.schema)
    }

    pub(crate) fn client(&self, id: &str) -> EntityUid {
        uid(&self.client, id)
    }

    pub(crate) fn key(&self, name: &str) -> EntityUid {
        uid(&self.key, name)
    }

    pub(crate) fn domain(&self, name: &str) -> EntityUid {
        uid(&self.domain, name)
    }

    pub(crate) fn address(&self, address: &str) -> EntityUid {
        uid(&self.address, address)
    }

    pub(crate) fn account(&self, account: &str) -> EntityUid {
        uid(&self.account, account)
    }

    pub(crate) fn action(&self, name: &str) -> EntityUid {
        uid(&self.action, name)
    }

    pub(crate) fn has_action(&self, name: &str) -> bool {
        self.schema.actions().any(|action| *action == self.action(name))
    }

    /// Whether the named list contains the bank account, according to the bundle's Cedar `entities`.
    pub(crate) fn has_account(&self, entities: &Entities, list: &str, account: &str) -> bool {
        entities.is_ancestor_of(&uid(&self.list, list), &self.account(account))
    }

    /// Builds the entities: clients in their groups, and the included addresses and accounts in their lists. Any other
    /// entity belongs to no group or list.
    pub(crate) fn entities(
        &self,
        edition: Edition,
        roster: &Roster,
        groups: &BTreeSet<String>,
        lists: &Lists,
        is_included: fn(&ListEntry) -> bool,
    ) -> Result<Entities, Problem> {
        let mut lists_by_entry: HashMap<EntityUid, HashSet<EntityUid>> = HashMap::new();
        let entry_uid = |entry: &ListEntry| match entry {
            ListEntry::Address(address) => self.address(address),
            ListEntry::Account(account) if edition.has(EditionRule::CanonicalBankAccounts) => {
                self.account(account.canonical().as_str())
            }
            ListEntry::Account(account) => self.account(account.as_str()),
        };
        for (name, entries) in lists {
            for entry in entries.iter().filter(|entry| is_included(entry)) {
                lists_by_entry.entry(entry_uid(entry)).or_default().insert(uid(&self.list, name));
            }
        }
        let without_parents = |id| Entity::new_no_attrs(id, HashSet::new());
        let clients = roster.clients.iter().map(|c| {
            let parents = c.groups.iter().map(|g| uid(&self.group, g)).collect();
            Entity::new_no_attrs(self.client(c.id.as_str()), parents)
        });
        let all = clients
            .chain(groups.iter().map(|g| without_parents(uid(&self.group, g))))
            .chain(lists.keys().map(|l| without_parents(uid(&self.list, l))))
            .chain(lists_by_entry.into_iter().map(|(entry, parents)| Entity::new_no_attrs(entry, parents)));
        Entities::from_entities(all, Some(&self.schema)).map_err(|_| Problem::Internal { what: "entities" })
    }
}

fn uid(kind: &EntityTypeName, id: &str) -> EntityUid {
    EntityUid::from_type_name_and_id(kind.clone(), EntityId::new(id))
}

/// The exact integer and transaction-wide fields of `context.tx`. Nodes of version 0.1 do not know them.
pub(crate) const EXACT_FIELDS: [&str; 10] = [
    "units",
    "total_units",
    "fee_units",
    "fee_rate",
    "change_units",
    "inputs",
    "payees",
    "lock_time",
    "memo",
    "durable",
];

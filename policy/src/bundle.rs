//! A loaded policy bundle. An error in any one of its files makes the whole bundle fail to load.

mod abi;
mod accounts;
pub(crate) mod actions;
mod address;
mod admins;
pub(crate) mod aliases;
mod assets;
mod batches;
mod ceremonies;
mod console;
mod content;
mod contracts;
mod durations;
mod entities;
mod groups;
mod header;
mod keys;
mod limits;
mod lists;
mod lockout;
pub(crate) mod name_use;
mod naming;
mod networks;
mod parse;
mod prices;
mod quorums;
mod recipients;
mod risk_providers;
mod roster;
mod routes;
pub(crate) mod rules;
mod signed;
mod size;
pub(crate) mod tables;
pub(crate) mod vocabulary;
mod wallets;
mod warnings;

pub(crate) use abi::{ArgType, Value};
pub(crate) use address::{address_in, address_problem, any_address, has_bad_checksum};
pub use address::{network_in, read_any as read_address};
pub(crate) use assets::{Asset, AssetAmount, Assets};
pub(crate) use batches::BatchReading;
pub use batches::KIND_FORM;
pub use contracts::{CALLS, is_call};
pub(crate) use contracts::{Call, Contracts};
pub use durations::milliseconds;
pub(crate) use durations::{DAY_MS, HOUR_MS};
pub(crate) use groups::{Approver, Groups};
pub(crate) use keys::KeyNames;
pub use limits::{Cap, Limit, exact_units, numbers as limit_numbers};
pub(crate) use limits::{GroupBy, Scope};
pub use lists::{ACCOUNT_FORM, ListEntry, line_entry};
pub(crate) use lists::{Lists, PayeeNames, iban};
pub use naming::Payer;
pub(crate) use networks::{KeyNetwork, Networks};
pub use parse::{NAME_FORM, Source, text as file_text, toml as read_toml, valid_name};
pub(crate) use parse::{confusable_character, confusable_in_line, is_invisible};
pub use prices::Prices;
pub(crate) use prices::VALUE_DECIMALS;
pub(crate) use quorums::{missing, parse as parse_quorums};
pub(crate) use recipients::Recipients;
pub(crate) use risk_providers::{RiskProvider, RiskProviders};
pub(crate) use routes::Routes;
pub use wallets::DeclaredPaths;
pub(crate) use wallets::{KeyPaths, PathRole, Wallets};
pub use warnings::{WARNINGS_MAX, Warnings};

pub use admins::Admins;
pub use ceremonies::{Ceremony, CeremonyState, ClosedCeremony};
pub use console::{Console, EnrolledPasskey, Screen, UserAccess, View};
pub use durations::format_duration;
pub use header::{BUNDLE_TYPE, Header, TIME_LOCK_DEFAULT_MS, TIME_LOCK_MIN_MS, VALIDITY_MAX_MS, Validity};
pub use limits::{LIMITS_MAX, LimitDecimals};
pub use quorums::{APPROVALS_MAX, Quorum};
pub use recipients::Recipient;
pub use roster::{EARLIER_MAX, NodeToml, RosterToml, read_roster};
pub use signed::{SignedBundle, Trust};
pub use size::{BUNDLE_MAX_BYTES, check_bundle_size, signed_bundle_max_bytes};

use crate::error::BundleError;
use accounts::AccountIndex;
use cedar_policy::Entities;
use rules::{Effect, Rule, Rules};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use tally_domain::facts::{Allowance, Amount, AssetRef};
use tally_domain::roster::Roster;
use tally_domain::{Digest, EcdsaEngine, Edition, EditionRule, KeyName, LimitId};
use vocabulary::Vocabulary;

/// The zero address in the form that facts use. Nobody has its key.
const ZERO_ADDRESS: &str = "0x0000000000000000000000000000000000000000";

/// Files by their paths in the bundle, with `/`.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The maximum number of files in a bundle: the standard files, plus more lists, templates and test case files than
/// anyone can review.
pub const FILES_MAX: usize = 256;

pub const POLICY: &str = "policy.cedar";
pub const ASSETS: &str = "assets.toml";
/// The file of nodes, clients and admins.
pub const ROSTER: &str = "roster.toml";
/// The file of the bundle's own settings.
pub const BUNDLE: &str = "bundle.toml";
/// The file of velocity limits.
pub const LIMITS: &str = "limits.toml";
pub const PRICES: &str = "prices.toml";
/// The file of approvers and their groups.
pub const GROUPS: &str = "groups.toml";
pub(crate) const CONTRACTS: &str = "contracts.toml";
/// The file of the keys' networks.
pub const NETWORKS: &str = "networks.toml";
/// The file of the keys' own addresses.
pub const WALLETS: &str = "wallets.toml";
pub(crate) const SOURCES: &str = "sources.toml";
/// The file of console settings.
pub const CONSOLE: &str = "console.toml";
pub(crate) const ROUTES: &str = "routes.toml";
/// The file of key ceremonies.
pub const CEREMONIES: &str = "ceremonies.toml";
pub(crate) const RECIPIENTS: &str = "recipients.toml";

/// A policy bundle, loaded and checked.
pub struct Bundle {
    header: Header,
    edition: Edition,
    ecdsa_engine: EcdsaEngine,
    digest: Digest,
    files_digest: Digest,
    max_validity_ms: u64,
    pub(crate) accounts: AccountIndex,
    roster: Roster,
    admins: Admins,
    pub(crate) lists: Lists,
    /// The names that the lists give their payees.
    pub(crate) payee_names: lists::PayeeNames,
    /// From edition 5, the keys for which each of those names counts.
    pub(crate) naming_lists: Vec<naming::NamingList>,
    /// The contents of `assets.toml`.
    pub assets: Assets,
    prices: Option<Prices>,
    pub(crate) contracts: Contracts,
    pub(crate) networks: Networks,
    pub(crate) wallets: Wallets,
    pub(crate) risk_providers: RiskProviders,
    pub(crate) routes: Routes,
    pub(crate) recipients: Recipients,
    pub(crate) ceremonies: BTreeMap<KeyName, Ceremony>,
    pub(crate) groups: Groups,
    console: Option<Console>,
    pub(crate) limits: Vec<Limit>,
    pub(crate) rules: Rules,
    pub(crate) vocabulary: Vocabulary,
    /// The clients, groups, actions and bank accounts. Only [`Bundle::decision_entities`] has the listed addresses.
    pub(crate) entities: Entities,
    decision_entities: OnceLock<Option<Entities>>,
    client_groups: BTreeSet<String>,
    /// The entries of all lists, by the first and last characters of their addresses.
    pub(crate) lookalikes: OnceLock<BTreeMap<String, Vec<ListEntry>>>,
    warnings: Vec<BundleError>,
}

/// A human-readable overview of a bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The bundle's version, as set in `bundle.toml`.
    pub version: u64,
    /// Digest of the whole bundle.
    pub digest: Digest,
    /// Ids of permits, in the order of the file.
    pub permits: Vec<String>,
    /// Ids of forbids, in the order of the file.
    pub forbids: Vec<String>,
    /// Name of each list and how many addresses and accounts it has.
    pub lists: BTreeMap<String, usize>,
    /// `symbol on chain` of each asset.
    pub assets: Vec<String>,
    /// The name of each contract that has an ABI, and the number of its functions that rules can refer to.
    pub contracts: BTreeMap<String, usize>,
    /// Ids of limits, in the order of the file.
    pub limits: Vec<String>,
    /// The name and size of each approver group.
    pub groups: BTreeMap<String, usize>,
    /// Names of the risk providers whose attestations rules may read.
    pub risk_providers: Vec<String>,
    /// The number of nodes in the roster.
    pub nodes: usize,
    /// How many clients there are.
    pub clients: usize,
    /// Names of the policy admins.
    pub admins: Vec<String>,
}

impl Bundle {
    /// Loads an unsigned bundle, for development and policy authoring. Each file is given as a relative path (with `/`)
    /// and its content. Loading fails unless everything in the bundle is understood and fully enforced.
    ///
    /// # Errors
    /// [`BundleError`] with file, line, column and what to do.
    pub fn load(files: &Files) -> Result<Self, BundleError> {
        content::load(files, None, content::LoadFor::Decisions)
    }

    /// Removes the validity period, for testing the rules and not for real decisions. This allows a draft to be
    /// evaluated against requests from before its validity period.
    #[must_use]
    pub fn without_validity(mut self) -> Self {
        self.header.validity = None;
        self
    }

    /// The digest that names the bundle. It covers the header, every path and every byte of the files.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// A digest of the files, without the version number. A successor with the same one is a *renewal*.
    pub fn files_digest(&self) -> Digest {
        self.files_digest
    }

    /// The longest validity period that this bundle and its renewals may have.
    pub fn max_validity_ms(&self) -> u64 {
        self.max_validity_ms
    }

    /// The version number. Nodes never go back to a lower one.
    pub fn version(&self) -> u64 {
        self.header.version
    }

    /// The edition, which fixes how content is decoded, charged to limits and displayed while this bundle is active.
    pub fn edition(&self) -> Edition {
        self.edition
    }

    /// The engine that makes threshold ECDSA keys, shares and signatures while this bundle is active.
    pub fn ecdsa_engine(&self) -> EcdsaEngine {
        self.ecdsa_engine
    }

    /// Warnings about content that the author is unlikely to intend. From edition 2 on, definite mistakes are errors
    /// instead.
    pub fn warnings(&self) -> &[BundleError] {
        &self.warnings
    }

    /// The header, which holds the bundle's metadata.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The nodes and clients that take part.
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The admins, who sign the next bundle.
    pub fn admins(&self) -> &Admins {
        &self.admins
    }

    /// The contents of `prices.toml`, if the bundle has that file.
    pub fn prices(&self) -> Option<&Prices> {
        self.prices.as_ref()
    }

    /// The CAIP-2 chain that `networks.toml` binds a key to, if it names the key.
    pub fn key_chain(&self, key: &KeyName) -> Option<&str> {
        self.networks.get(key.as_str()).map(|settings| settings.chain.as_str())
    }

    /// Whether the bundle has velocity limits. If so, a quorum certificate can need more votes than those of the
    /// signers.
    pub fn has_limits(&self) -> bool {
        !self.limits.is_empty()
    }

    /// Every limit's id, in the order of the file.
    pub fn limit_ids(&self) -> impl Iterator<Item = &LimitId> {
        self.limits.iter().map(|limit| &limit.id)
    }

    /// How much of an asset an allowance lets the spender move, as the bundle counts it.
    pub(crate) fn allowance_amount(&self, chain: &str, allowance: &Allowance) -> Option<AssetAmount<'_>> {
        let resolved = self.assets.resolve_allowance(chain, allowance)?;
        Some(if self.revokes_nft_allowance(chain, allowance) {
            AssetAmount { amount: Amount::from(0), ..resolved }
        } else {
            resolved
        })
    }

    /// Whether this revokes the allowance for one NFT (ERC-721, `approve`: "The zero address indicates there is no
    /// approved address"). Edition 1 counts it as an allowance for the zero address.
    pub(crate) fn revokes_nft_allowance(&self, chain: &str, allowance: &Allowance) -> bool {
        self.edition().has(EditionRule::NftRevocations)
            && allowance.spender == ZERO_ADDRESS
            && matches!(allowance.asset, AssetRef::Contract(_))
            && self.assets.find(chain, &allowance.asset).is_some_and(|asset| asset.is_nft)
    }

    /// Every rule's id and effect, in the order of the file.
    pub fn rules(&self) -> impl Iterator<Item = (&str, Effect)> {
        self.rules.iter()
    }

    /// Every rule in full, in the order of the file.
    pub fn full_rules(&self) -> &[Rule] {
        self.rules.list()
    }

    /// The Cedar schema for this bundle's rules: [`SCHEMA`](crate::SCHEMA) plus the functions of its contracts.
    pub fn schema(&self) -> &str {
        &self.vocabulary.text
    }

    /// Returns a human-readable overview.
    pub fn summary(&self) -> Summary {
        let ids = |wanted| self.rules().filter(|(_, e)| *e == wanted).map(|(id, _)| id.to_owned()).collect();
        Summary {
            version: self.version(),
            digest: self.digest,
            permits: ids(Effect::Permit),
            forbids: ids(Effect::Forbid),
            lists: self.lists.iter().map(|(name, entries)| (name.clone(), entries.len())).collect(),
            assets: self.assets.describe(),
            contracts: self.contracts.function_counts(),
            limits: self.limit_ids().map(LimitId::to_string).collect(),
            groups: self.groups.sizes(),
            risk_providers: self.risk_providers.keys().map(ToString::to_string).collect(),
            nodes: self.roster.nodes.len(),
            clients: self.roster.clients.len(),
            admins: self.admins.names().into_iter().map(str::to_owned).collect(),
        }
    }
}

/// The name of the test case file at this path, if it is one.
pub fn case_file_name(path: &str) -> Option<String> {
    valid_name(path.strip_prefix("tests/")?.strip_suffix(".case.toml")?)
}

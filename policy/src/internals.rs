//! The parts of the engine that `tally-policy-tools` uses. No other crate should use them. None of them can change a
//! loaded bundle.

pub use crate::bundle::actions::{CONSOLIDATE, FEE, FUND_DEPOSIT, RuleAction};
pub use crate::bundle::aliases::original;
pub use crate::bundle::name_use::SetName;
pub use crate::bundle::rules::comparisons::sides;
pub use crate::bundle::rules::expression::{operation, path};
pub use crate::bundle::rules::static_match::{Holds, rule_matches, rule_matches_on};
pub use crate::bundle::rules::{reads_field, rule_numbers, rule_spans};
pub use crate::bundle::tables::{ADMIN, APPROVER, CLIENT, GROUP, PASSKEY, ROUTE, Table, VIEW};
pub use crate::bundle::vocabulary::{FIELDS, Form};
pub use crate::bundle::{
    ACCOUNT_FORM, ASSETS, BUNDLE, CALLS, CEREMONIES, CONSOLE, Cap, GROUPS, KIND_FORM, LIMITS, Limit, ListEntry,
    NAME_FORM, NETWORKS, NodeToml, POLICY, PRICES, ROSTER, RosterToml, Source, WALLETS, WARNINGS_MAX, Warnings,
    case_file_name, exact_units, file_text, is_call, limit_numbers, line_entry, milliseconds, network_in, read_address,
    read_toml, valid_name,
};
pub use crate::decide::decide_ignoring_validity;
pub use crate::diff::{Step, changes_under, difference, dropped_payees, join_first, restarts};

use crate::bundle::{Bundle, Contracts, Groups, Lists, Networks, PayeeNames, RiskProviders, Wallets};

/// The actions that rules can name.
pub mod actions {
    pub use crate::bundle::actions::names;
}

/// The canonical forms of values in rules.
pub mod canonical {
    pub use crate::bundle::rules::canonical::chain;
}

/// Payees by their names.
pub mod payees {
    pub use crate::diff::payees::{LISTS, by_name, name_key};
}

impl Bundle {
    /// The contents of `contracts.toml`.
    pub fn contracts(&self) -> &Contracts {
        &self.contracts
    }

    /// The contents of `groups.toml`.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The contents of `limits.toml`.
    pub fn limits(&self) -> &[Limit] {
        &self.limits
    }

    /// The entries of each list.
    pub fn lists(&self) -> &Lists {
        &self.lists
    }

    /// The contents of `networks.toml`.
    pub fn networks(&self) -> &Networks {
        &self.networks
    }

    /// The names that the lists give their payees.
    pub fn payee_names(&self) -> &PayeeNames {
        &self.payee_names
    }

    /// The contents of `sources.toml`.
    pub fn risk_providers(&self) -> &RiskProviders {
        &self.risk_providers
    }

    /// The contents of `wallets.toml`.
    pub fn wallets(&self) -> &Wallets {
        &self.wallets
    }
}

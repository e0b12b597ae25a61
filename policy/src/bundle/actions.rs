//! The actions that rules can name. Each action of `schema.cedarschema` has one row here, and a request for an action
//! without a row is denied.

use super::{CALLS, is_call};
use tally_domain::{Edition, EditionRule};

/// The action of a consolidation among a key's own addresses.
pub const CONSOLIDATE: &str = "consolidate";
/// The action that funds a deposit address.
pub const FUND_DEPOSIT: &str = "fund_deposit";
pub(crate) const DELEGATE_RESOURCE: &str = "delegate_resource";
pub(crate) const UPDATE_CARD: &str = "update_card";
pub(crate) const LIST_TOKENS: &str = "list_tokens";
pub(crate) const PROVE_RESERVES: &str = "prove_reserves";
pub(crate) const SIGN_BIP137: &str = "sign_bip137";
pub(crate) const SIGN_TRIAL: &str = "sign_trial";
pub(crate) const SIGN_JWT: &str = "sign_jwt";
pub(crate) const FORWARD: &str = "forward";
pub(crate) const EXPORT: &str = "export";

/// The `action` of a limit that counts the fees of all transactions. Rules have no such action.
pub const FEE: &str = "fee";

pub struct RuleAction {
    /// The name in rules and limits.
    pub name: &'static str,
    /// The record of the request context that holds the action's facts.
    pub record: &'static str,
    pub(crate) class: Class,
    pub(crate) timing: Timing,
    /// The first bundle edition whose rules may name the action.
    pub since: Edition,
}

/// The effect of an action, which determines its resource type and the limits that can apply to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    /// Signs content that can move value.
    MovesValue,
    /// Uses a key, and moves no value.
    UsesKey,
    /// Creates or changes a key.
    ManagesKey,
    /// Stores or discloses card data. Of these actions, only `forward` moves value.
    UsesCards,
    /// Administers a token domain or its card tokens.
    ManagesCards,
    /// Blocks operations, possibly for every tenant. A bundle that takes this right from a client is time-locked.
    ProtectsCluster,
    /// Makes any other change that can affect every tenant.
    ManagesCluster,
}

/// Whether a rule for the action may have `@approvals`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Timing {
    /// The intent fully describes the operation, so it can run later.
    MayAwaitApproval,
    /// As [`Self::MayAwaitApproval`] from this edition on, and as [`Self::Immediate`] before it.
    MayAwaitApprovalSince(Edition),
    /// The operation runs while the client is connected, or not at all.
    Immediate,
}

const UNDER_DUAL_CONTROL: Timing = Timing::MayAwaitApprovalSince(EditionRule::DualControl.since());

const ACTIONS: &[RuleAction] = &[
    row("sign", "tx", Class::MovesValue, Timing::MayAwaitApproval, Edition::One),
    row(CONSOLIDATE, "tx", Class::MovesValue, Timing::MayAwaitApproval, EditionRule::OwnAddresses.since()),
    row(FUND_DEPOSIT, "tx", Class::MovesValue, Timing::MayAwaitApproval, EditionRule::OwnAddresses.since()),
    row(DELEGATE_RESOURCE, "delegation", Class::UsesKey, Timing::MayAwaitApproval, EditionRule::Tron.since()),
    row(CALLS, "tx", Class::MovesValue, Timing::MayAwaitApproval, Edition::One),
    row("sign_allowance", "allowance", Class::MovesValue, Timing::MayAwaitApproval, Edition::One),
    row("sign_typed_data", "typed", Class::MovesValue, Timing::MayAwaitApproval, Edition::One),
    row("sign_payment", "payment", Class::MovesValue, Timing::MayAwaitApproval, Edition::One),
    row("sign_message", "message", Class::UsesKey, Timing::MayAwaitApproval, Edition::One),
    row(SIGN_BIP137, "message", Class::UsesKey, Timing::MayAwaitApproval, EditionRule::Bip137Messages.since()),
    row(PROVE_RESERVES, "reserves", Class::UsesKey, Timing::MayAwaitApproval, EditionRule::ProofOfReserves.since()),
    row(SIGN_TRIAL, "trial", Class::UsesKey, Timing::MayAwaitApproval, EditionRule::Ceremonies.since()),
    row(SIGN_JWT, "jwt", Class::UsesKey, Timing::MayAwaitApproval, EditionRule::Jwts.since()),
    row("sign_opaque", "opaque", Class::MovesValue, Timing::MayAwaitApproval, Edition::One),
    row("sign_raw", "raw", Class::MovesValue, Timing::MayAwaitApproval, Edition::One),
    row("create_key", "spec", Class::ManagesKey, UNDER_DUAL_CONTROL, Edition::One),
    row("import_key", "spec", Class::ManagesKey, Timing::MayAwaitApproval, EditionRule::WalletImports.since()),
    row("import_hsm_key", "spec", Class::ManagesKey, Timing::MayAwaitApproval, EditionRule::HsmKeyImports.since()),
    row("retire_key", "key", Class::ManagesKey, Timing::MayAwaitApproval, EditionRule::KeyRetirement.since()),
    row("destroy_key", "key", Class::ManagesKey, Timing::MayAwaitApproval, EditionRule::KeyRetirement.since()),
    row("refresh_key", "shares", Class::ManagesKey, Timing::MayAwaitApproval, EditionRule::NewShares.since()),
    row("repair_key", "shares", Class::ManagesKey, Timing::MayAwaitApproval, EditionRule::NewShares.since()),
    row("reshare_key", "shares", Class::ManagesKey, Timing::MayAwaitApproval, EditionRule::NewShares.since()),
    row("generate_data_key", "wrap", Class::UsesKey, Timing::Immediate, Edition::One),
    row("wrap", "wrap", Class::UsesKey, Timing::Immediate, Edition::One),
    row("unwrap", "wrap", Class::UsesKey, Timing::Immediate, Edition::One),
    row("rewrap", "wrap", Class::UsesKey, Timing::Immediate, Edition::One),
    row("create_kek", "kek", Class::ManagesKey, UNDER_DUAL_CONTROL, Edition::One),
    row("change_kek", "kek", Class::ManagesKey, UNDER_DUAL_CONTROL, Edition::One),
    row("tokenize", "token", Class::UsesCards, Timing::Immediate, Edition::One),
    row("reveal", "token", Class::UsesCards, Timing::MayAwaitApproval, Edition::One),
    row("search_token", "token", Class::UsesCards, Timing::Immediate, Edition::One),
    row(UPDATE_CARD, "token", Class::UsesCards, Timing::Immediate, EditionRule::CardDetails.since()),
    row(FORWARD, "forward", Class::UsesCards, Timing::MayAwaitApproval, EditionRule::CardForwards.since()),
    row(EXPORT, "export", Class::UsesCards, Timing::MayAwaitApproval, EditionRule::CardExports.since()),
    row("show_token", "token", Class::ManagesCards, Timing::Immediate, Edition::One),
    row(LIST_TOKENS, "token", Class::ManagesCards, Timing::Immediate, EditionRule::CardListing.since()),
    row("suspend_token", "token", Class::ManagesCards, Timing::Immediate, Edition::One),
    row("resume_token", "token", Class::ManagesCards, Timing::Immediate, Edition::One),
    row("delete_token", "token", Class::ManagesCards, Timing::Immediate, Edition::One),
    row("manage_domain", "domain", Class::ManagesCards, UNDER_DUAL_CONTROL, Edition::One),
    row("freeze", "freeze", Class::ProtectsCluster, Timing::Immediate, Edition::One),
    row("unfreeze", "freeze", Class::ManagesCluster, UNDER_DUAL_CONTROL, Edition::One),
    row("veto_policy", "bundle", Class::ProtectsCluster, Timing::Immediate, Edition::One),
];

const fn row(name: &'static str, record: &'static str, class: Class, timing: Timing, since: Edition) -> RuleAction {
    RuleAction { name, record, class, timing, since }
}

/// Looks up a built-in action.
pub(crate) fn built_in(name: &str) -> Option<&'static RuleAction> {
    ACTIONS.iter().find(|action| action.name == name)
}

/// Looks up any action of a bundle. A contract's function has the properties of its parent action, [`CALLS`].
pub(crate) fn find(name: &str) -> Option<&'static RuleAction> {
    built_in(if is_call(name) { CALLS } else { name })
}

/// The names of the built-in actions that satisfy a predicate.
pub fn names(predicate: impl Fn(&RuleAction) -> bool) -> impl Iterator<Item = &'static str> {
    ACTIONS.iter().filter(move |action| predicate(action)).map(|action| action.name)
}

impl RuleAction {
    pub(crate) fn uses_key(&self) -> bool {
        matches!(self.class, Class::MovesValue | Class::UsesKey)
    }

    /// Whether limits can apply. Only rules govern the other actions.
    pub(crate) fn is_limited(&self) -> bool {
        self.uses_key() || self.class == Class::UsesCards
    }

    /// Whether the resource is a token domain rather than a key.
    pub(crate) fn is_on_domain(&self) -> bool {
        matches!(self.class, Class::UsesCards | Class::ManagesCards)
    }

    pub(crate) fn is_protective(&self) -> bool {
        self.class == Class::ProtectsCluster
    }

    pub(crate) fn is_cluster_wide(&self) -> bool {
        matches!(self.class, Class::ProtectsCluster | Class::ManagesCluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bundle::vocabulary::SCHEMA;
    use tally_domain::ActionKind;

    #[test]
    fn the_table_agrees_with_the_schema() {
        let mut declared = 0;
        for declaration in SCHEMA.split("\naction ").skip(1) {
            let (head, body) = declaration.split_once(['{', ';']).unwrap();
            for name in head.split('"').skip(1).step_by(2) {
                let action = built_in(name).unwrap_or_else(|| panic!("{name} has no row"));
                assert_eq!(action.is_on_domain(), body.contains("resource: Domain"), "{name}");
                assert!(name == CALLS || body.contains(&format!(" {}: ", action.record)), "{name}");
                declared += 1;
            }
        }
        assert_eq!(declared, ACTIONS.len());
    }

    #[test]
    fn an_action_is_cancellable_exactly_if_it_may_await_approval() {
        for action in ActionKind::ALL {
            let timing_of = |name| built_in(name).unwrap_or_else(|| panic!("{name} has no row")).timing;
            let timing = match action {
                ActionKind::SignTransaction => timing_of("sign"),
                ActionKind::CreateHsmKey => timing_of("create_key"),
                ActionKind::CreateDomain | ActionKind::ChangeDomain => timing_of("manage_domain"),
                ActionKind::TokenizeMany | ActionKind::RevealMany => Timing::Immediate,
                other => timing_of(other.as_str()),
            };
            assert_eq!(timing != Timing::Immediate, action.is_cancellable(), "{action:?}");
            assert_eq!(
                timing == Timing::MayAwaitApprovalSince(Edition::Three),
                action.is_administrative() && !ActionKind::EXACT.contains(action),
                "{action:?}"
            );
        }
    }
}

//! The checks on limits that concern routes and the card actions of edition 3.

use super::{Cap, GroupBy, Limit, LimitToml, Reader};
use crate::bundle::actions::{self, FORWARD};
use crate::bundle::warnings::Warnings;
use crate::bundle::{LIMITS, Routes};
use crate::error::{BundleError, Problem};
use tally_domain::EditionRule;
use tally_routes::Route;

impl Reader<'_> {
    /// Refuses what nodes of earlier versions cannot read, unless the bundle has edition 3.
    pub(super) fn check_edition(&self, row: &LimitToml) -> Result<(), BundleError> {
        let is_new_action = |name: &str| {
            name == actions::FEE
                || actions::built_in(name).is_some_and(|action| action.since.has(EditionRule::LimitsOnFeesAndForwards))
        };
        let action = row.action.as_ref().filter(|action| is_new_action(action.get_ref()));
        let by = row.by.iter().find(|by| GroupBy::parse(by.get_ref()).is_some_and(GroupBy::is_of_forward));
        match action
            .or(row.route.as_ref())
            .or(by)
            .filter(|_| self.definitions.warnings.edition().lacks(EditionRule::LimitsOnFeesAndForwards))
        {
            Some(given) => {
                let what = match given.get_ref().as_str() {
                    actions::SIGN_BIP137 | actions::PROVE_RESERVES | actions::SIGN_TRIAL => {
                        "a limit on `sign_bip137`, `prove_reserves` or `sign_trial`"
                    }
                    actions::CONSOLIDATE | actions::FUND_DEPOSIT | actions::DELEGATE_RESOURCE | actions::FEE => {
                        "a limit on `consolidate`, `fund_deposit`, `delegate_resource` or `fee`"
                    }
                    actions::SIGN_JWT => "a limit on `sign_jwt`",
                    _ => "a limit on `forward`, `export` or `update_card`",
                };
                Err(self.source.error(given, Problem::NeedsEditionThree { what }))
            }
            None => Ok(()),
        }
    }

    /// Reads a field to count by. Only forwards always have a card token and a route.
    pub(super) fn group_by(&self, row: &LimitToml, given: &toml::Spanned<String>) -> Result<GroupBy, BundleError> {
        let want = "`key`, `domain`, `client`, `asset`, `to` or `action`, and with `action = \"forward\"` also `token` \
                    or `route`";
        let is_forward = row.route.is_some() || row.action.as_ref().is_some_and(|action| action.get_ref() == FORWARD);
        let read = |text: &str| GroupBy::parse(text).filter(|by| is_forward || !by.is_of_forward());
        self.source.value(given, "field to count by", want, read)
    }
}

/// Warns if a route's amounts are limited in some of its currencies only. A client could exceed the limit by charging
/// in another.
pub(super) fn check_currencies(limits: &[Limit], routes: &Routes, warnings: &Warnings) {
    for route in routes.values() {
        let on_amounts =
            || limits.iter().filter(|limit| matches!(limit.cap, Cap::Amount { .. }) && covers(limit, route));
        let is_limited =
            |code: &&str| on_amounts().any(|limit| limit.scope.asset.as_deref().is_none_or(|asset| asset == *code));
        let (limited, others): (Vec<_>, Vec<_>) =
            route.currencies().iter().map(|currency| currency.code()).partition(is_limited);
        let is_meant = !limited.is_empty() || on_amounts().any(|limit| limit.scope.action.as_deref() == Some(FORWARD));
        if is_meant && !others.is_empty() {
            let problem = Problem::UnlimitedCurrency { route: route.name().to_string(), currencies: others.join(", ") };
            warnings.warn(BundleError::in_file(LIMITS, problem));
        }
    }
}

/// Whether some client's forwards through the route are in the limit's scope, apart from their currency.
fn covers(limit: &Limit, route: &Route) -> bool {
    limit.scope.fields().all(|(field, value)| match field {
        "domain" => value == route.domain(),
        "route" => value == route.name().as_str(),
        "action" => value == FORWARD,
        other => matches!(other, "client" | "asset" | "currency" | "unless_approval_asked"),
    })
}

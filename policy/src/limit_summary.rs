//! Velocity limits, prepared for display.

use crate::bundle::actions::{self, RuleAction};
use crate::bundle::{Bundle, GroupBy, Limit};
use tally_domain::{Currency, LimitId};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitSummary {
    pub id: LimitId,
    /// The budget of each limit bucket within the window, in the asset's smallest units or as a number of operations.
    pub max: u128,
    /// The asset's decimal places: with 6, a `max` of 1,500,000 means 1.5. `None` if the limit counts operations.
    pub decimals: Option<u8>,
    pub window_ms: u64,
    /// The limit's scope, as fields of `limits.toml` and their values.
    pub scope: Vec<(&'static str, String)>,
    /// The grouping fields. Each combination of their values has its own limit bucket.
    pub by: Vec<&'static str>,
    /// Whether each of its buckets counts the requests of only one key, token domain or client.
    pub has_one_owner_per_bucket: bool,
}

impl LimitSummary {
    /// The currency in which the limit adds up values, if it does.
    pub fn currency(&self) -> Option<&str> {
        self.field("currency")
    }

    /// The currency or asset in which amounts are given.
    pub fn unit(&self) -> Option<&str> {
        self.currency().or_else(|| self.field("asset"))
    }

    /// Whether the limit still charges the bucket with these fields. Under an earlier bundle, it may have counted by
    /// other fields or in another currency.
    pub fn has_bucket(&self, by: &[(String, String)]) -> bool {
        let (grouping, currency) = match by {
            [grouping @ .., (field, code)] if field == "currency" => (grouping, Some(code.as_str())),
            grouping => (grouping, None),
        };
        currency == self.currency() && self.by.iter().copied().eq(grouping.iter().map(|(field, _)| field.as_str()))
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.scope.iter().find(|(field, _)| *field == name).map(|(_, value)| value.as_str())
    }
}

impl Bundle {
    /// Whether the use of a limit may reveal one tenant's requests to another. A limit that the bundle does not have may.
    pub fn is_shared_limit(&self, id: &str) -> bool {
        let clients = &self.roster().clients;
        let has_several_tenants = clients.first().is_some_and(|first| clients.iter().any(|c| c.tenant != first.tenant));
        has_several_tenants
            && !self.limits.iter().any(|limit| limit.id.as_str() == id && summarize(limit).has_one_owner_per_bucket)
    }

    /// All limits, in the order of the file.
    pub fn limit_summaries(&self) -> Vec<LimitSummary> {
        self.limits.iter().map(summarize).collect()
    }
}

fn summarize(limit: &Limit) -> LimitSummary {
    LimitSummary {
        id: limit.id.clone(),
        max: limit.cap.units(),
        decimals: limit.cap.decimals(),
        window_ms: limit.window_ms,
        scope: limit.scope.fields().map(|(name, value)| (name, value.to_owned())).collect(),
        by: limit.by.iter().copied().map(GroupBy::as_str).collect(),
        has_one_owner_per_bucket: has_one_owner_per_bucket(limit),
    }
}

/// Card actions have no key, and other actions have no token domain. Counting by that field puts them all in one bucket.
fn has_one_owner_per_bucket(Limit { scope, by, .. }: &Limit) -> bool {
    let is_for_cards = scope.action.as_deref().map(|name| actions::find(name).is_some_and(RuleAction::is_on_domain));
    let counts_keys = is_for_cards != Some(true) && scope.route.is_none();
    let counts_cards = is_for_cards != Some(false)
        && scope.to.is_none()
        && scope.list.is_none()
        && scope.asset.as_deref().is_none_or(|asset| Currency::parse(asset).is_some());
    [&scope.key, &scope.domain, &scope.client].iter().any(|name| name.is_some())
        || by.contains(&GroupBy::Client)
        || (!counts_keys || by.contains(&GroupBy::Key)) && (!counts_cards || by.contains(&GroupBy::Domain))
}

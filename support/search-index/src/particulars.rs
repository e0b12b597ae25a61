//! What a request does: its kind, chain, fee and totals. None of it changes after the request's first event.

use crate::amount::Sum;
use crate::error::ActivityError;
use crate::event::IndexEvent;
use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ValueRef};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_events::{RequestDetails, RequestKind};
use tally_policy::{Payout, RiskVerdict, SideEffects};

/// The meaning of an amount in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Flow {
    /// A payment to another party. Only this is outflow.
    Out,
    /// A payment to one of the key's own deposit addresses, whose customer may be credited with it.
    Funding,
    /// Any other movement between addresses of the same key.
    Internal,
    /// The amount that a card forward sends to a payment processor.
    Card,
    /// The most that a spender may take later.
    Allowance,
    /// What content that rules cannot count gives to somebody. Only the warnings about payees use it.
    Uncounted,
}

impl Flow {
    /// Whether events and limits take it for a payment.
    pub(crate) fn is_payment(self) -> bool {
        matches!(self, Self::Out | Self::Funding)
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let all = [Self::Out, Self::Funding, Self::Internal, Self::Card, Self::Allowance, Self::Uncounted];
        all.into_iter().find(|flow| flow.as_str() == name)
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Out => "out",
            Self::Funding => "funding",
            Self::Internal => "internal",
            Self::Card => "card",
            Self::Allowance => "allowance",
            Self::Uncounted => "uncounted",
        }
    }
}

impl FromSql for Flow {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        Self::parse(value.as_str()?).ok_or(FromSqlError::InvalidType)
    }
}

/// A request's movements, each with its meaning. A card forward has none.
pub(crate) fn movements(details: &RequestDetails) -> impl Iterator<Item = (Flow, &Payout)> {
    let SideEffects { consolidations, allowances, uncounted, .. } = &details.side_effects;
    let payments = details.payouts.iter().map(|one| (if one.is_funding { Flow::Funding } else { Flow::Out }, one));
    let others = [(Flow::Internal, consolidations), (Flow::Allowance, allowances), (Flow::Uncounted, uncounted)];
    payments.chain(others.into_iter().flat_map(|(flow, list)| list.iter().map(move |one| (flow, one))))
}

/// The sum of a request's movements of one flow and asset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Total {
    /// Their meaning. Allowances have no total.
    pub flow: Flow,
    /// The asset's symbol.
    pub asset: String,
    /// The exact sum.
    pub amount: String,
    /// The number of movements.
    pub count: u32,
}

/// The most that a transaction pays to the network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fee {
    /// The exact amount.
    pub amount: String,
    /// The chain's native coin.
    pub asset: String,
}

/// What a request does. Absent text fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Particulars {
    /// `payment`, `admin` or `other`.
    pub kind: String,
    /// The exact action, such as `sign_message`, `consolidate` or `import_key`.
    pub operation: String,
    /// The type of the content to sign, as in events. Empty if the content could not be decoded.
    pub content: String,
    /// The chain's CAIP-2 ID.
    pub chain: String,
    /// The maximum fee, if the key pays one.
    pub fee: Option<Fee>,
    /// The totals per flow and asset.
    pub totals: Vec<Total>,
    /// Whether the request concerns the whole cluster instead of its key.
    pub whole_cluster: bool,
    /// What the risk providers said about it.
    pub risks: Vec<RiskVerdict>,
}

impl Particulars {
    pub(crate) fn new(event: &IndexEvent, details: &RequestDetails) -> Result<Self, ActivityError> {
        let mut amounts: BTreeMap<(Flow, String), Vec<String>> = BTreeMap::new();
        for (flow, one) in movements(details).filter(|(flow, _)| flow.is_payment() || *flow == Flow::Internal) {
            amounts.entry((flow, asset(one))).or_default().push(amount(one));
        }
        if !event.text("currency").is_empty() {
            amounts.insert((Flow::Card, event.text("currency").into()), vec![event.text("amount").into()]);
        }
        let total = |((flow, asset), amounts): (_, Vec<String>)| {
            let amount = if let [only] = amounts.as_slice() { only.clone() } else { Sum::of(&amounts)?.text() };
            Ok(Total { flow, asset, amount, count: u32::try_from(amounts.len()).unwrap_or(u32::MAX) })
        };
        // Without the intent, which may be in an unavailable archive, only the event names the action.
        let (kind, operation) = match (details.operation.as_str(), event.text("action")) {
            ("", "sign") => (RequestKind::Payment, "sign"),
            ("", action) => (details.kind, action),
            (operation, _) => (details.kind, operation),
        };
        Ok(Self {
            kind: kind.as_str().into(),
            operation: operation.into(),
            content: event.text("content").into(),
            chain: details.chain.clone(),
            fee: details.side_effects.fee.as_ref().map(|fee| Fee { amount: amount(fee), asset: asset(fee) }),
            totals: amounts.into_iter().map(total).collect::<Result<_, ActivityError>>()?,
            whole_cluster: details.is_for_cluster,
            risks: details.risks.clone(),
        })
    }
}

impl FromSql for Particulars {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        serde_json::from_str(value.as_str()?).map_err(|_| FromSqlError::InvalidType)
    }
}

/// The symbol of a movement's asset, or a description if the bundle does not list the asset.
pub(crate) fn asset(payout: &Payout) -> String {
    let unlisted = || format!("units of {}", payout.contract.as_deref().unwrap_or("the native coin"));
    payout.asset.clone().unwrap_or_else(unlisted)
}

/// A movement's amount in the unit that [`asset`] names.
pub(crate) fn amount(payout: &Payout) -> String {
    payout.amount.clone().unwrap_or_else(|| payout.units.to_string())
}

//! The tables of payments and of totals. A merged report has the same ones.

use super::Table;
use crate::amount::Sum;
use crate::language::Language;
use crate::ledger::Booking;
use crate::particulars::Flow;
use crate::presentation::PriceList;
use crate::totals::Paid;
use std::collections::BTreeMap;

/// Stands for the key in a total over several keys, and for the asset in a total of values.
pub(crate) const ALL: &str = "*";

pub(crate) const WHAT_COUNTS: &str = "Funding went to the keys' own deposit addresses, and is not outflow until it is paid \
     on. A customer may have been credited with it. Failed and replaced payments, fees, consolidations, allowances, card \
     payments and undecoded content are not counted.";
pub(crate) const FEE_INCREASES: &str = "A fee increase counts once: the other versions of that payment have the state `replaced`. Funding is in the totals.";
pub(crate) const PRICES_OF: &str = "Values are at the policy's prices of";
pub(crate) const UNPRICED: &str = "The total leaves out the assets that have no price.";

/// Payments that are summed together.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group {
    pub(crate) tenant: String,
    pub(crate) key: String,
    pub(crate) asset: String,
    /// The name of a [`Booking`].
    pub(crate) state: String,
    pub(crate) flow: Flow,
}

pub(crate) type Payments = BTreeMap<Group, Paid>;

/// What has left, and what went to deposit addresses.
#[derive(Clone, Copy, Default)]
struct Flows {
    outflow: Sum,
    funding: Sum,
}

pub(crate) fn payments_table(payments: &Payments, language: Language) -> Table {
    let row = |(Group { tenant, key, asset, state, .. }, paid): (&Group, &Paid)| {
        vec![tenant.clone(), key.clone(), asset.clone(), state.clone(), paid.count.to_string(), paid.amount.text()]
    };
    let rows = payments.iter().filter(|(group, _)| group.flow == Flow::Out).map(row).collect();
    let columns = ["Tenant", "Key", "Asset", "State", "Payments", "Amount"];
    let mut table = Table::new("payments", "Signed payments", &columns, rows, language);
    if !table.rows.is_empty() {
        table.remark = language.translate(FEE_INCREASES);
    }
    table
}

/// `source` says which logs the figures come from.
pub(crate) fn totals_table(payments: &Payments, prices: Option<&PriceList>, source: &str, language: Language) -> Table {
    let mut by_asset = BTreeMap::<&str, Flows>::new();
    for (group, paid) in payments.iter().filter(|(group, _)| Booking::parse(&group.state).is_some_and(Booking::counts))
    {
        let flows = by_asset.entry(&group.asset).or_default();
        let sum = if group.flow == Flow::Funding { &mut flows.funding } else { &mut flows.outflow };
        *sum = sum.plus(paid.amount);
    }

    let row = |(asset, flows): (&&str, &Flows)| vec![(*asset).to_owned(), flows.outflow.text(), flows.funding.text()];
    let mut rows: Vec<_> = by_asset.iter().map(row).collect();
    let mut columns = vec!["Asset", "Outflow", "Funding"];
    let mut remarks = vec![source.to_owned()];
    if let Some(prices) = prices.filter(|_| !rows.is_empty()) {
        columns.extend(["Value of outflow", "Value of funding", "Currency"]);
        remarks.push(format!("{} {}.", language.translate(PRICES_OF), prices.date));
        let has_all_prices = add_values(&mut rows, &by_asset, prices);
        remarks.extend((!has_all_prices).then(|| language.translate(UNPRICED)));
    }
    remarks.push(language.translate(WHAT_COUNTS));

    let mut table = Table::new("totals", "Outflow and funding", &columns, rows, language);
    table.add_remark(&remarks.join(" "));
    table
}

/// Adds the values to each asset's row, and a row for their total. Returns whether every asset has a price.
fn add_values(rows: &mut Vec<Vec<String>>, by_asset: &BTreeMap<&str, Flows>, prices: &PriceList) -> bool {
    let cells = |Flows { outflow, funding }| {
        [outflow.rounded(prices.decimals.into()), funding.rounded(prices.decimals.into()), prices.currency.clone()]
    };
    let mut total = Flows::default();
    let mut has_all_prices = true;
    for (row, (asset, flows)) in rows.iter_mut().zip(by_asset) {
        let Some((outflow, funding)) = prices.value(asset, flows.outflow).zip(prices.value(asset, flows.funding))
        else {
            has_all_prices = false;
            row.extend(<[String; 3]>::default());
            continue;
        };
        row.extend(cells(Flows { outflow, funding }));
        total = Flows { outflow: total.outflow.plus(outflow), funding: total.funding.plus(funding) };
    }

    rows.push([ALL, "", ""].map(String::from).into_iter().chain(cells(total)).collect());
    has_all_prices
}

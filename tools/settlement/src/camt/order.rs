//! What a signed payment file tells the bank to do, and the keys under which bookings can refer to it.

use super::account::Creditors;
use super::entry::{Booking, Direction};
use super::value::{Day, Money, fingerprint, printable, reference};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use tally_domain::facts::{Amount, PaymentFacts};

/// What a booking and the orders that it can match have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub String);

impl Key {
    fn transfer(end_to_end_id: &str) -> Self {
        Self(format!("transfer {end_to_end_id}"))
    }

    fn block(id: &str) -> Self {
        Self(format!("block {id}"))
    }

    fn amount(amount: &Money) -> Self {
        Self(format!("amount {amount}"))
    }

    /// The key of a booking. `None` for a credit that cannot concern a signed file.
    pub fn of(booking: &Booking) -> Option<Self> {
        match (&booking.end_to_end_id, &booking.block_id) {
            (Some(id), _) => Some(Self::transfer(id)),
            (None, Some(id)) => Some(Self::block(id)),
            (None, None) if booking.direction == Direction::Credit => None,
            (None, None) => booking.amounts.first().map(Self::amount),
        }
    }
}

/// A transfer of a signed file, or a payment block with all of its transfers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The positions of its transfers in the file, from 0.
    pub(super) transfers: Range<usize>,
    /// The `EndToEndId` as written. `None` for a block.
    pub(super) label: Option<String>,
    pub(super) block_id: Option<String>,
    pub(super) message_id: Option<String>,
    pub(super) debtor: String,
    /// The creditor's account. For a block, a fingerprint of who receives what.
    pub(super) creditor: String,
    pub(super) creditors: Creditors,
    pub(super) amount: Money,
    /// The requested execution date.
    pub(super) execution: Option<Day>,
}

/// The orders of a file, each with its key. A transfer without an `EndToEndId` can appear under two keys.
pub fn orders(file: &PaymentFacts) -> Vec<(Key, Order)> {
    let id = |text: &str| reference(&text.to_uppercase());
    // An amount of a payment file has at most 18 digits, so the conversion cannot fail.
    let money = |amount: Amount| {
        Money::from_minor_units(file.currency, amount).unwrap_or(Money { currency: String::new(), units: 0 })
    };
    let mut orders = Vec::new();
    let mut start = 0;
    for block in &file.blocks {
        let payees = block.transfers.iter().map(|transfer| (transfer.creditor.as_str(), money(transfer.amount)));
        let sum = block.transfers.iter().fold(Amount::from(0), |sum, transfer| sum.saturating_add(transfer.amount));
        let whole = Order {
            transfers: start..start + block.transfers.len(),
            label: None,
            block_id: id(&block.id),
            message_id: id(&file.message_id),
            debtor: block.debtor.to_string(),
            creditor: fingerprint(&payees.collect::<Vec<_>>()),
            // They are added below, so that the transfers do not each copy them.
            creditors: Creditors::default(),
            amount: money(sum),
            execution: Day::parse(&block.execution_date),
        };
        let block_key = whole.block_id.as_deref().map(Key::block);
        for (transfer, position) in block.transfers.iter().zip(start..) {
            let order = Order {
                transfers: position..position + 1,
                label: Some(printable(&transfer.end_to_end_id)),
                creditor: transfer.creditor.to_string(),
                creditors: Creditors::new([&transfer.creditor]),
                amount: money(transfer.amount),
                ..whole.clone()
            };
            let end_to_end_id = id(&transfer.end_to_end_id);
            // A block's only transfer stands for the block.
            if end_to_end_id.is_none() || block.transfers.len() == 1 {
                orders.extend(block_key.clone().map(|key| (key, order.clone())));
            }
            orders.push((end_to_end_id.map_or_else(|| Key::amount(&order.amount), |id| Key::transfer(&id)), order));
        }
        start = whole.transfers.end;
        let creditors = Creditors::new(block.transfers.iter().map(|transfer| &transfer.creditor));
        orders.extend(block_key.filter(|_| block.transfers.len() > 1).map(|key| (key, Order { creditors, ..whole })));
    }
    orders
}

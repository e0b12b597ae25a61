//! Derives the state of a payment file from the tallies of its orders.

use super::matching::Tally;
use super::order::Order;
use super::value::Day;
use std::collections::BTreeMap;

/// The most transfers that a description names for each state. A file can have 25,000.
const NAMED_MAX: usize = 20;

/// The state of a payment file, or of one transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileState {
    /// No statement shows it.
    NotBooked,
    /// Its transfers are in different states.
    Partial,
    /// It is debited, and has not come back.
    Booked,
    /// It was returned or reversed.
    Returned,
    /// The statements allow more than one reading.
    Ambiguous,
}

/// What the statements show about a payment file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    pub state: FileState,
    /// Names the transfers that are not booked exactly once. Otherwise empty.
    pub detail: String,
    /// The date and the bank's reference of the latest booking.
    pub latest: Option<(Day, String)>,
    /// The number of debits beyond one for each transfer. A return does not lower it, because sending a transfer again
    /// needs a new signature.
    pub repeated_debits: u64,
    /// The number of debited transfers, for each account and execution date.
    pub debited: BTreeMap<Debited, usize>,
}

/// Where transfers were debited, and when the file asked for that.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Debited {
    /// The account, as its statements name it.
    pub account: String,
    pub currency: String,
    /// The requested execution date, if it can be read.
    pub execution: Option<Day>,
}

#[derive(Clone, Default)]
struct Transfer<'a> {
    order: Option<&'a Order>,
    tally: Tally,
}

impl Transfer<'_> {
    fn state(&self) -> FileState {
        match self.tally {
            Tally { is_ambiguous: true, .. } | Tally { is_maybe_debited: true, debits: 0, .. } => FileState::Ambiguous,
            Tally { debits: 0, returns: 0, .. } => FileState::NotBooked,
            Tally { debits, returns, .. } if debits > returns => FileState::Booked,
            _ => FileState::Returned,
        }
    }
}

/// The state of a file, from all of its orders.
pub fn progress(orders: &[(Order, Tally)]) -> Progress {
    let count = orders.iter().map(|(order, _)| order.transfers.end).max().unwrap_or(0);
    let mut transfers = vec![Transfer::default(); count];
    let mut debited = BTreeMap::<_, usize>::new();
    for (order, tally) in orders {
        if let Some((account, currency)) = tally.debited_account.clone() {
            *debited.entry(Debited { account, currency, execution: order.execution }).or_default() +=
                order.transfers.len();
        }
        for transfer in transfers.get_mut(order.transfers.clone()).unwrap_or_default() {
            transfer.order = transfer.order.or(order.label.is_some().then_some(order));
            transfer.tally.debits += tally.debits;
            transfer.tally.returns += tally.returns;
            transfer.tally.is_maybe_debited |= tally.is_maybe_debited;
            transfer.tally.is_ambiguous |= tally.is_ambiguous;
        }
    }
    let number = |state| transfers.iter().filter(|transfer| transfer.state() == state).count();
    let mut uniform = [FileState::NotBooked, FileState::Booked, FileState::Returned].into_iter();
    let mixed = if number(FileState::Ambiguous) > 0 { FileState::Ambiguous } else { FileState::Partial };
    let state = uniform.find(|state| number(*state) == count).unwrap_or(mixed);
    let lists = [
        list("ambiguous", &transfers, |transfer| transfer.state() == FileState::Ambiguous),
        (state == mixed).then(|| format!("{} of {count} transfers are booked", number(FileState::Booked))),
        list("not booked", &transfers, |transfer| transfer.state() == FileState::NotBooked),
        list("returned or reversed", &transfers, |transfer| transfer.state() == FileState::Returned),
        list("debited more than once", &transfers, |transfer| transfer.tally.debits > 1),
    ];
    Progress {
        state,
        detail: lists.into_iter().flatten().collect::<Vec<_>>().join("; "),
        latest: orders.iter().filter_map(|(_, tally)| tally.latest.as_ref()).max().cloned(),
        repeated_debits: transfers.iter().map(|transfer| u64::from(transfer.tally.debits.saturating_sub(1))).sum(),
        debited,
    }
}

fn list(title: &str, transfers: &[Transfer<'_>], is_listed: fn(&Transfer<'_>) -> bool) -> Option<String> {
    let mut listed = transfers.iter().filter(|transfer| is_listed(transfer)).filter_map(|transfer| transfer.order);
    let name = |order: &Order| format!("`{}` ({})", order.label.as_deref().unwrap_or_default(), order.amount);
    let names: Vec<_> = listed.by_ref().take(NAMED_MAX).map(name).collect();
    let more = match listed.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    (!names.is_empty()).then(|| format!("{title}: {}{more}", names.join(", ")))
}

//! Merges the CSV exports of several nodes by request ID. A signer's log lacks what it has missed, but every signature is
//! in the log of the node that led it.
//!
//! Nodes log a request at slightly different times. So that it belongs to exactly one period, the earliest time decides.
//! The caller therefore also adds the requests from before the period. Those from after it show which payments were
//! replaced.

use crate::amount::{Sum, is_positive};
use crate::csv::row::{Column, Row};
use crate::csv::timestamp;
use crate::error::ActivityError;
use crate::language::Language;
use crate::ledger::Booking;
use crate::particulars::Flow;
use crate::presentation::PriceList;
use crate::report::Table;
use crate::report::money::{self, Group, Payments};
use crate::state::State;
use crate::totals::{Paid, Sign};
use std::collections::{BTreeMap, HashMap, HashSet};
use tally_domain::{Currency, UnixMillis};

/// The most CSV text that a merge holds in memory: about a million payments.
const MAX_BYTES: usize = 512 * 1024 * 1024;

pub(crate) const MERGED_FROM: &str = "The payments are merged from the logs of";
pub(crate) const FORMER_SIGNERS: &str = "They lack what a node that has left the cluster signed with its own HSM.";
pub(crate) const UNREAD: &str = "This may lack payments, because the logs of these signers could not be read:";
pub(crate) const PARTIAL: &str =
    "This may lack payments, because these logs are complete only from a later time (UTC):";
pub(crate) const OTHER_TABLES: &str = "Only the payments and the totals are merged. All other tables are from one log.";

/// Where a node's export lies in relation to the period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Window {
    /// Long before it. Like [`Window::Later`].
    Earlier,
    /// Shortly before it.
    Before,
    /// In it.
    Within,
    /// Shortly after it.
    After,
    /// From then on. Only requests that may replace a known one are kept, so this comes after all other exports.
    Later,
}

/// Why exports cannot be merged.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// The text is not an export of this release.
    #[error("its export has other columns or values than this release writes")]
    Format,
    /// The period has too many requests.
    #[error("the period has more than {} MiB of requests", MAX_BYTES >> 20)]
    TooLarge,
}

/// What has become of one node's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// It is merged.
    Whole,
    /// It is merged, but has single requests only from this time in the period on.
    From(UnixMillis),
    /// It belongs to a signer, and could not be read.
    Unread,
}

/// The exports so far.
pub struct Merge {
    language: Language,
    /// Each request's position in `requests`, by tenant and ID.
    places: HashMap<(String, String), usize>,
    requests: Vec<Request>,
    slots: HashSet<String>,
    bytes: usize,
}

/// What all nodes know of a request.
struct Request {
    /// The rows of the node that knows most about it.
    lines: String,
    state: State,
    /// When a client reported that state.
    reported_at: String,
    /// The tenant, key, chain and nonce or coin, if its transaction uses one up.
    slot: Option<String>,
    pays: bool,
    /// The earliest among the nodes, as are the times.
    window: Window,
    time: String,
    signed_at: Option<String>,
    /// Whether a node says that it is replaced.
    is_replaced_somewhere: bool,
}

impl Request {
    fn read(rows: &[Row], window: Window, language: Language) -> Option<Self> {
        let first = rows.first()?;
        let state =
            State::ALL.into_iter().find(|state| language.translate(state.as_str()) == first.get(Column::State))?;
        let slot = [Column::Tenant, Column::Key, Column::ChainId, Column::Slot].map(|column| first.get(column));
        let pays = |row: &Row| is_positive(row.get(Column::Amount)) || is_positive(row.get(Column::FundingAmount));
        Some(Self {
            lines: rows.iter().map(Row::line).collect(),
            state,
            reported_at: first.get(Column::ReportedAt).into(),
            slot: (!first.get(Column::Slot).is_empty()).then(|| slot.join(" ")),
            pays: rows.iter().any(pays),
            window,
            time: first.get(Column::Time).into(),
            signed_at: Some(first.get(Column::SignedAt)).filter(|time| !time.is_empty()).map(String::from),
            is_replaced_somewhere: !first.get(Column::Replaced).is_empty(),
        })
    }

    /// A node can miss a reported outcome, so the latest one wins. A node that only received the signature does not know
    /// the rule, and has shorter rows.
    fn knowledge(&self) -> (u8, &str, u8, usize) {
        let progress = match self.state {
            State::Final | State::Refused => 2,
            State::Sent | State::Failed | State::PendingApproval => 1,
            _ => 0,
        };
        (self.state.finality(), &self.reported_at, progress, self.lines.len())
    }

    fn absorb(&mut self, mut other: Self) {
        if other.knowledge() > self.knowledge() {
            std::mem::swap(self, &mut other);
        }
        self.window = self.window.min(other.window);
        self.time = other.time.min(std::mem::take(&mut self.time));
        self.signed_at = self.signed_at.take().into_iter().chain(other.signed_at).min();
        self.is_replaced_somewhere |= other.is_replaced_somewhere;
    }

    fn is_open(&self) -> bool {
        self.pays && self.signed_at.is_some() && matches!(self.state, State::Signed | State::Sent)
    }
}

impl Merge {
    /// Begins a merge of exports in this language.
    pub fn new(language: Language) -> Self {
        Self { language, places: HashMap::new(), requests: Vec::new(), slots: HashSet::new(), bytes: 0 }
    }

    /// The number of requests so far.
    pub fn request_count(&self) -> usize {
        self.requests.len()
    }

    /// Adds one part of a node's export. A part has whole requests.
    ///
    /// # Errors
    /// [`MergeError`].
    pub fn add(&mut self, window: Window, csv: &str) -> Result<(), MergeError> {
        let csv = csv.strip_prefix(&Row::headings(self.language)).unwrap_or(csv);
        let mut rows = Row::read_all(csv).collect::<Option<Vec<_>>>().ok_or(MergeError::Format)?;
        rows.retain(|row| !row.get(Column::Request).is_empty());
        rows.iter_mut().for_each(|row| row.set_text(Column::MayLack, ""));

        let name = |row: &Row| (row.get(Column::Tenant).to_owned(), row.get(Column::Request).to_owned());
        for rows in rows.chunk_by(|a, b| name(a) == name(b)) {
            let request = Request::read(rows, window, self.language).ok_or(MergeError::Format)?;
            if matches!(window, Window::Earlier | Window::Later)
                && !request.slot.as_ref().is_some_and(|slot| self.slots.contains(slot))
            {
                continue;
            }
            let place = *self.places.entry(rows.first().map(name).unwrap_or_default()).or_insert(self.requests.len());
            if let Some(known) = self.requests.get_mut(place) {
                known.absorb(request);
            } else {
                self.bytes += request.lines.len();
                self.slots.extend(request.slot.clone());
                self.requests.push(request);
            }
        }
        if self.bytes > MAX_BYTES { Err(MergeError::TooLarge) } else { Ok(()) }
    }

    /// Whether a node says that a request of the period is replaced, but the exports so far do not show by which. The
    /// caller then adds [`Window::Later`], and if that does not help, [`Window::Earlier`]: a first version can
    /// become final after its fee increase.
    pub fn lacks_replacement(&self) -> bool {
        let is_doubtful = |(request, is_replaced): (&Request, bool)| {
            request.window == Window::Within && request.is_open() && request.is_replaced_somewhere && !is_replaced
        };
        self.requests.iter().zip(replaced(&self.requests)).any(is_doubtful)
    }

    /// Ends the merge. `sources` has each node that was read, and each signer that was not.
    pub fn finish(self, sources: BTreeMap<String, Source>) -> Merged {
        let replaced = replaced(&self.requests);
        let booking =
            |request: &Request, is_replaced| if is_replaced { Booking::Replaced } else { Booking::As(request.state) };
        let all = self.requests.into_iter().zip(replaced).filter(|(request, _)| request.window == Window::Within);
        let mut requests: Vec<_> =
            all.map(|(request, is_replaced)| (booking(&request, is_replaced), request)).collect();
        requests.sort_by(|(_, a), (_, b)| b.time.cmp(&a.time));
        Merged { language: self.language, requests, sources }
    }
}

/// Applies the rule of `ledger.rs` to the merged requests, because no node need have seen all of a slot.
fn replaced(requests: &[Request]) -> Vec<bool> {
    let mut slots = HashMap::<&str, Vec<(usize, &Request)>>::new();
    for (place, request) in requests.iter().enumerate().filter(|(_, request)| request.signed_at.is_some()) {
        if let Some(slot) = &request.slot {
            slots.entry(slot).or_default().push((place, request));
        }
    }

    let mut replaced = vec![false; requests.len()];
    for members in slots.into_values() {
        let open = || members.iter().filter(|(_, request)| request.is_open());
        let has_final = members.iter().any(|(_, request)| request.state == State::Final);
        // Times have whole seconds. Within one, the nodes' own order decides: exports begin with the newest request.
        let newest =
            open().max_by_key(|(place, one)| (&one.signed_at, !one.is_replaced_somewhere, std::cmp::Reverse(*place)));
        let counted = newest.filter(|_| !has_final).map(|(place, _)| *place);
        for (place, _) in open().filter(|(place, _)| Some(*place) != counted) {
            replaced.get_mut(*place).into_iter().for_each(|flag| *flag = true);
        }
    }
    replaced
}

/// The requests of a period, from several logs.
pub struct Merged {
    language: Language,
    /// Newest first.
    requests: Vec<(Booking, Request)>,
    /// The nodes.
    pub sources: BTreeMap<String, Source>,
}

impl Merged {
    /// A sentence for each reason why payments may be missing.
    pub fn warnings(&self, language: Language) -> Vec<String> {
        let unread = self.sources.iter().filter(|(_, source)| **source == Source::Unread).map(|(node, _)| node.clone());
        let partial = self.sources.iter().filter_map(|(node, source)| match source {
            Source::From(time) => Some(format!("{node} {}", timestamp(time.0.cast_signed()))),
            Source::Whole | Source::Unread => None,
        });
        let lists = [(UNREAD, unread.collect::<Vec<_>>()), (PARTIAL, partial.collect())];
        let sentence =
            |(start, nodes): (&str, Vec<String>)| format!("{} {}.", language.translate(start), nodes.join(", "));
        lists.into_iter().filter(|(_, nodes)| !nodes.is_empty()).map(sentence).collect()
    }

    /// The lines of the file, with the columns of a node's export.
    pub fn csv(&self) -> impl Iterator<Item = String> {
        let mut gaps = self.warnings(self.language).join(" ");
        let warning = (self.requests.is_empty() && !gaps.is_empty()).then(|| Row::warning(&gaps).line());
        let line = move |(_, mut row): (Booking, Row)| {
            row.set_text(Column::MayLack, &std::mem::take(&mut gaps));
            row.line()
        };
        std::iter::once(Row::headings(self.language)).chain(self.rows().map(line)).chain(warning)
    }

    fn rows(&self) -> impl Iterator<Item = (Booking, Row)> {
        self.requests.iter().flat_map(move |(booking, request)| {
            Row::read_all(&request.lines).flatten().map(move |mut row| {
                row.set_number(Column::Time, &request.time);
                row.set_number(Column::SignedAt, request.signed_at.as_deref().unwrap_or_default());
                row.set_text(
                    Column::Replaced,
                    &self.language.translate(if *booking == Booking::Replaced { "yes" } else { "" }),
                );
                (*booking, row)
            })
        })
    }

    /// Replaces the payments and the totals in one node's report. The merge must be one of signed payments.
    ///
    /// # Errors
    /// [`ActivityError::InvalidAmount`].
    pub fn update(&self, tables: &mut [Table]) -> Result<(), ActivityError> {
        let language = self.language;
        let mut payments = Payments::new();
        let mut prices = None;
        for (booking, row) in self.rows() {
            add_payment(&mut payments, booking, &row)?;
            add_price(&mut prices, &row);
        }

        let read = self.sources.iter().filter(|(_, source)| **source != Source::Unread).map(|(node, _)| node.as_str());
        let mut source = self.warnings(language);
        source.push(format!("{} {}.", language.translate(MERGED_FROM), read.collect::<Vec<_>>().join(", ")));
        source.push(language.translate(FORMER_SIGNERS));
        for table in tables {
            match table.id.as_str() {
                "summary" => table.add_remark(&language.translate(OTHER_TABLES)),
                "payments" => *table = money::payments_table(&payments, language),
                "totals" => *table = money::totals_table(&payments, prices.as_ref(), &source.join(" "), language),
                _ => {}
            }
        }
        Ok(())
    }
}

fn add_payment(payments: &mut Payments, booking: Booking, row: &Row) -> Result<(), ActivityError> {
    for (flow, column) in [(Flow::Out, Column::Amount), (Flow::Funding, Column::FundingAmount)] {
        if !row.get(column).is_empty() {
            let [tenant, key, asset] =
                [Column::Tenant, Column::Key, Column::Asset].map(|column| row.get(column).into());
            let paid = Paid { count: 1, amount: Sum::of(&[row.get(column).into()])? };
            let group = Group { tenant, key, asset, state: booking.as_str().into(), flow };
            payments.entry(group).or_default().apply(Sign::Plus, paid);
        }
    }
    Ok(())
}

/// Nodes have different prices only while a new bundle becomes active. The first that appear apply.
fn add_price(prices: &mut Option<PriceList>, row: &Row) {
    let Some(currency) = Currency::parse(row.get(Column::PriceCurrency)) else { return };
    let date = row.get(Column::PriceDate);
    let list = prices.get_or_insert_with(|| PriceList {
        currency: currency.code().into(),
        decimals: currency.decimals(),
        date: date.into(),
        listed: BTreeMap::new(),
    });
    if list.currency == currency.code() && list.date == date {
        list.listed.entry(row.get(Column::Asset).into()).or_insert_with(|| row.get(Column::Price).into());
    }
}

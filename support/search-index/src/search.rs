//! Request search and request histories.

use crate::conditions::Conditions;
use crate::error::ActivityError;
use crate::index::Index;
use crate::ledger::is_replaced;
use crate::particulars::{Flow, Particulars};
use crate::trigrams;
use rusqlite::types::Value;
use rusqlite::{Row, params, params_from_iter};
use serde::{Deserialize, Serialize};
use tally_domain::{Reason, RequestId, Tenant};
use tally_policy::{Screen, UserAccess};

/// Maximum number of events in a request's history. Repeated denials could otherwise make it arbitrarily long.
const HISTORY_MAX: u32 = 200;

/// If the matching classes have more requests than this, a search that tests each request scans the table. Looking up
/// a row through an index costs about ten times as much as scanning it.
const LOOKUPS_MAX: i64 = 50_000;

/// The requests that a caller may see.
#[derive(Debug, Clone)]
pub enum Scope {
    /// An auditor sees all requests.
    All,
    /// A client sees the requests of its tenant.
    Tenant(Tenant),
    /// A console user sees the requests in their views and those that asked their groups for approval.
    ConsoleUser(UserAccess),
}

/// Search criteria. Every field that is set must match. Texts match as case-insensitive substrings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Filter {
    /// Matches requests submitted at or after this time, in Unix milliseconds.
    pub since: Option<u64>,
    /// Matches requests submitted before this time.
    pub until: Option<u64>,
    /// Applies both times to the first signature instead, as reports and the outflow do. Only signed requests match.
    pub by_signature: bool,
    /// A state. `signed` also matches `sent`, `final` and `unpaid`, which clients report.
    pub state: String,
    pub key: String,
    /// `payment`, `admin` or `other`.
    pub kind: String,
    /// A chain's CAIP-2 ID.
    pub chain: String,
    /// An asset's symbol, or a currency's code.
    pub asset: String,
    /// Text in a payee's address or name.
    pub payee: String,
    /// Text in the note.
    pub note: String,
    /// Text in a payee, the note or the key's name, or a complete asset symbol, request ID or transaction ID.
    pub text: String,
    /// Minimum amount, in the asset's display unit (ETH rather than wei), that one of the request's payments must have.
    pub least: String,
    /// Maximum amount of that same payment.
    pub most: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Payment {
    pub asset: String,
    pub amount: String,
    pub address: String,
    pub payee: String,
}

/// An indexed request. Absent text fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Entry {
    #[serde(skip)]
    pub(crate) place: i64,
    /// The time when this node first saw the request, in Unix milliseconds.
    pub time: i64,
    /// The time of its first signature.
    pub signed: Option<i64>,
    pub tenant: String,
    /// Its id, in hex.
    pub id: String,
    /// The digest of its intent, in hex.
    pub intent: String,
    pub client: String,
    pub action: String,
    pub key: String,
    /// Its state, such as `waiting` or `signed`.
    pub state: String,
    /// The rule of the last decision.
    pub rule: String,
    /// The error code of a denial or failure, or an approver's reason for a rejection.
    pub reason: String,
    /// The client's note.
    pub note: String,
    /// The start of the human-readable summary of the content to sign.
    pub summary: String,
    /// Its transaction on the chain or at the bank.
    pub transaction: String,
    /// The nonce or coin that its transaction uses up.
    #[serde(skip)]
    pub(crate) exclusion: Option<String>,
    /// How many payments it has, including those that fund a deposit address.
    pub payment_count: i64,
    /// The first payments to other parties, up to the number that the caller asked for.
    pub payments: Vec<Payment>,
    /// The first payments to the key's own deposit addresses, up to the same number.
    pub funding: Vec<Payment>,
    /// The first movements between the key's own addresses, up to the same number.
    pub consolidations: Vec<Payment>,
    /// The first allowances, up to the same number. The address is the spender, and an empty amount is unlimited.
    pub allowances: Vec<Payment>,
    /// Its kind, chain, fee and totals.
    #[serde(flatten)]
    pub particulars: Particulars,
    /// The route of a forward, the recipient of an export, or the change made to a KEK or token domain.
    pub subject: String,
    /// The condition of `rule` that a refused request failed. A console user gets it only with access to the rules.
    pub condition: String,
    /// The velocity limit that refused it.
    pub limit: String,
    /// The client that reported its state.
    pub reported_by: String,
    /// When it did, in RFC 3339. Every node that has the report has the same time.
    #[serde(skip)]
    pub reported_at: String,
    /// The approvers who have approved it, in alphabetical order.
    pub approvers: Vec<String>,
    /// Whether another signed request with the same nonce or coin counts as outflow instead of this one.
    pub replaced: bool,
}

impl Entry {
    /// Whether the request moves or allows this asset.
    pub fn has_asset(&self, asset: &str) -> bool {
        self.particulars.totals.iter().any(|total| total.asset == asset)
            || self.allowances.iter().any(|allowance| allowance.asset == asset)
    }

    /// Returns the pagination cursor for a page that ends with this entry.
    pub fn page_token(&self) -> String {
        format!("{}/{}", self.tenant, self.id)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct HistoryEvent {
    /// Position of its audit log entry.
    pub leaf: i64,
    /// In Unix milliseconds.
    pub time: i64,
    /// The event's type, such as `request.approved`.
    pub kind: String,
    /// The approver, client, rule or limit.
    pub who: String,
    /// The reason, progress, percentage or deadline.
    pub detail: String,
}

const COLUMNS: &str = "seq, time, request.tenant AS tenant, id, intent, client, action, key, state, rule, reason, note,
                       summary, transaction_id, payments, particulars, subject, condition, reported_by, reported, signed,
                       exclusion";

/// Reads the [`COLUMNS`]. The other fields are empty.
fn entry(row: &Row<'_>) -> rusqlite::Result<Entry> {
    Ok(Entry {
        place: row.get("seq")?,
        time: row.get("time")?,
        tenant: row.get("tenant")?,
        id: row.get("id")?,
        intent: row.get("intent")?,
        client: row.get("client")?,
        action: row.get("action")?,
        key: row.get("key")?,
        state: row.get("state")?,
        rule: row.get("rule")?,
        reason: row.get("reason")?,
        note: row.get("note")?,
        summary: row.get("summary")?,
        transaction: row.get("transaction_id")?,
        payment_count: row.get("payments")?,
        particulars: row.get("particulars")?,
        subject: row.get("subject")?,
        condition: row.get("condition")?,
        reported_by: row.get("reported_by")?,
        reported_at: row.get("reported")?,
        signed: row.get("signed")?,
        exclusion: row.get("exclusion")?,
        payments: Vec::new(),
        funding: Vec::new(),
        consolidations: Vec::new(),
        allowances: Vec::new(),
        limit: String::new(),
        approvers: Vec::new(),
        replaced: false,
    })
}

impl Index {
    /// Returns the newest matching requests, each with up to `payments` payments. `after` is the [`Entry::page_token`]
    /// of the last entry of the previous page, or empty.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn search(
        &self,
        scope: &Scope,
        filter: &Filter,
        after: &str,
        limit: u32,
        payments: u32,
    ) -> Result<Vec<Entry>, ActivityError> {
        let mut conditions = Conditions::on_classes(scope, filter)?;
        let classes = format!("FROM class WHERE {}", conditions.take());
        let mut count = self.connection.prepare_cached(&format!("SELECT coalesce(sum(requests), 0) {classes}"))?;
        let candidates: i64 = count.query_one(params_from_iter(&conditions.values), |row| row.get(0))?;
        conditions.add_on_requests(filter)?;
        let is_narrowed = trigrams::narrow(&self.connection, filter, &mut conditions)?;
        // Without further tests, SQLite reads at most one page of each class from the index.
        let use_index = !is_narrowed && (conditions.clauses.is_empty() || candidates <= LOOKUPS_MAX);
        let access_path = if use_index { "INDEXED BY request_by_class" } else { "NOT INDEXED" };
        conditions.clauses.push(format!("class IN (SELECT id {classes})"));
        if !after.is_empty() {
            let name =
                after.split_once('/').and_then(|(tenant, id)| Tenant::parse(tenant).ok().zip(RequestId::from_hex(id)));
            let last = name.map(|(tenant, id)| self.find(scope, &tenant, id, 0)).transpose()?.flatten();
            let expected = "from this node's previous response; start again from the first page";
            conditions.add("seq < $", last.ok_or(ActivityError::Filter { field: "page_token", expected })?.place);
        }
        let found = format!(
            "SELECT seq FROM request {access_path} WHERE {} ORDER BY seq DESC LIMIT {limit}",
            conditions.take()
        );
        self.entries(scope, &format!("seq IN ({found})"), conditions.values, payments)
    }

    /// Returns one request, if it is visible in `scope`.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn find(
        &self,
        scope: &Scope,
        tenant: &Tenant,
        id: RequestId,
        payments: u32,
    ) -> Result<Option<Entry>, ActivityError> {
        let mut conditions = Conditions::default();
        let visibility = conditions.visibility(scope, "request");
        conditions.clauses.push(visibility);
        conditions.add("id = $", id.to_string());
        conditions.add("detail.tenant = $", tenant.to_string());
        Ok(self.entries(scope, &conditions.take(), conditions.values, payments)?.pop())
    }

    fn entries(
        &self,
        scope: &Scope,
        condition: &str,
        values: Vec<Value>,
        payments: u32,
    ) -> Result<Vec<Entry>, ActivityError> {
        let sql = format!("SELECT {COLUMNS} FROM request JOIN detail USING (seq) WHERE {condition} ORDER BY seq DESC");
        let mut query = self.connection.prepare_cached(&sql)?;
        let mut entries = query.query_map(params_from_iter(values), entry)?.collect::<Result<Vec<_>, _>>()?;
        for entry in &mut entries {
            entry.payments = self.movements(entry, Flow::Out, payments)?;
            entry.funding = self.movements(entry, Flow::Funding, payments)?;
            entry.consolidations = self.movements(entry, Flow::Internal, payments)?;
            entry.allowances = self.movements(entry, Flow::Allowance, payments)?;
            entry.replaced = is_replaced(&self.connection, entry.place)?;
            entry.approvers = self.actors(entry, "request.approved")?;
            entry.approvers.sort_unstable();
            if entry.reason == Reason::VelocityLimit.as_str() {
                entry.limit = self.actors(entry, "limit.reached")?.pop().unwrap_or_default();
            }
            if matches!(scope, Scope::ConsoleUser(access) if !access.can_open(Screen::Rules)) {
                entry.condition.clear();
            }
        }
        Ok(entries)
    }

    /// The distinct actors of a request's events of one type. The most recent comes last.
    fn actors(&self, entry: &Entry, kind: &str) -> rusqlite::Result<Vec<String>> {
        let sql = "SELECT who FROM event WHERE seq = ?1 AND kind = ?2 GROUP BY who ORDER BY max(leaf)";
        self.connection.prepare_cached(sql)?.query_map(params![entry.place, kind], |row| row.get(0))?.collect()
    }

    pub(crate) fn movements(&self, entry: &Entry, flow: Flow, limit: u32) -> Result<Vec<Payment>, ActivityError> {
        let sql = "SELECT asset, amount, address, payee FROM payment WHERE seq = ?1 AND flow = ?3 AND place < ?2
                   ORDER BY place";
        let payment = |row: &Row<'_>| {
            row.try_into().map(|(asset, amount, address, payee)| Payment { asset, amount, address, payee })
        };
        Ok(self
            .connection
            .prepare_cached(sql)?
            .query_map(params![entry.place, limit, flow.as_str()], payment)?
            .collect::<Result<_, _>>()?)
    }

    /// Returns a request's history, oldest event first. A very long history is cut to its most recent events.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn history(&self, entry: &Entry) -> Result<Vec<HistoryEvent>, ActivityError> {
        let sql = "SELECT leaf, time, kind, who, detail FROM event WHERE seq = ?1
                   ORDER BY leaf DESC, rowid DESC LIMIT ?2";
        let to_event = |row: &Row<'_>| {
            row.try_into().map(|(leaf, time, kind, who, detail)| HistoryEvent { leaf, time, kind, who, detail })
        };
        let mut query = self.connection.prepare_cached(sql)?;
        let mut history =
            query.query_map(params![entry.place, HISTORY_MAX], to_event)?.collect::<Result<Vec<_>, _>>()?;
        history.reverse();
        Ok(history)
    }
}

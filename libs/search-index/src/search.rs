//! Request search and request histories.
//!
//! A view is a set of tenants and keys that the bundle lets a console user see. In the SQL, `words` is the client's
//! note, and `low` and `high` are a request's smallest and largest payment.

use crate::amount::sortable;
use crate::error::ActivityError;
use crate::index::Index;
use crate::state::State;
use rusqlite::types::Value;
use rusqlite::{Row, params, params_from_iter};
use serde::{Deserialize, Serialize};
use tally_domain::{RequestId, Tenant};
use tally_policy::UserAccess;

/// Maximum length of a search text. It equals the maximum length of a note.
const TEXT_MAX_BYTES: usize = 256;

/// Maximum number of events in a request's history. Repeated denials could otherwise make it arbitrarily long.
const HISTORY_MAX: u32 = 200;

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
    /// A state. `signed` also matches `sent`, `final` and `unpaid`, which clients report.
    pub state: String,
    /// The key's name.
    pub key: String,
    /// Text in a payee's address or name.
    pub payee: String,
    /// Text in the note.
    pub note: String,
    /// Text in a payee or the note, or a complete request ID or transaction ID.
    pub text: String,
    /// Minimum amount, in the asset's display unit (ETH rather than wei), that one of the request's payments must have.
    pub least: String,
    /// Maximum amount of that same payment.
    pub most: String,
}

/// One payment of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "as in events")]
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
    /// Its tenant.
    pub tenant: String,
    /// Its id, in hex.
    pub id: String,
    /// The digest of its intent, in hex.
    pub intent: String,
    /// The requesting client.
    pub client: String,
    /// The requested action.
    pub action: String,
    /// The key's name.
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
    /// How many payments it has.
    pub payment_count: i64,
    /// The first payments, up to the number that the caller asked for.
    pub payments: Vec<Payment>,
}

impl Entry {
    /// Returns the pagination cursor for a page that ends with this entry.
    pub fn page_token(&self) -> String {
        format!("{}/{}", self.tenant, self.id)
    }
}

/// One event in a request's history.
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

/// Conditions of a query on `request`, with their bound values. User input is never interpolated into the SQL.
#[derive(Default)]
pub(crate) struct Conditions {
    clauses: Vec<String>,
    pub(crate) values: Vec<Value>,
}

impl Conditions {
    /// Binds a value and returns its placeholder.
    pub(crate) fn bind(&mut self, value: impl Into<Value>) -> String {
        self.values.push(value.into());
        format!("?{}", self.values.len())
    }

    /// Adds a condition in which `$` stands for the value.
    fn add(&mut self, sql: &str, value: impl Into<Value>) {
        let placeholder = self.bind(value);
        self.clauses.push(sql.replace('$', &placeholder));
    }

    fn one_of<T: ToString>(&mut self, column: &str, names: Option<impl IntoIterator<Item = T>>) -> String {
        let Some(names) = names else { return "1".into() };
        let placeholder: Vec<_> = names.into_iter().map(|name| self.bind(name.to_string())).collect();
        format!("{column} IN ({})", placeholder.join(", "))
    }

    /// Returns the SQL condition that restricts a table with `tenant` and `key` columns to `scope`. On `request`, it
    /// also admits requests that asked one of the console user's groups for approval.
    pub(crate) fn visibility(&mut self, scope: &Scope, table: &str) -> String {
        let [tenant, key] = ["tenant", "key"].map(|column| format!("{table}.{column}"));
        let access = match scope {
            Scope::All => return "1".into(),
            Scope::Tenant(client_tenant) => return self.one_of(&tenant, Some([client_tenant])),
            Scope::ConsoleUser(access) => access,
        };
        let mut alternatives = vec!["0".to_owned()];
        for view in &access.views {
            alternatives.push(format!(
                "{} AND {}",
                self.one_of(&tenant, view.tenants.as_ref()),
                self.one_of(&key, view.keys.as_ref())
            ));
        }
        for group in access.groups.iter().filter(|_| table == "request") {
            alternatives.push(format!("instr(groups, {})", self.bind(format!(",{group},"))));
        }
        format!("({})", alternatives.join(" OR "))
    }

    fn for_search(scope: &Scope, filter: &Filter) -> Result<Self, ActivityError> {
        let mut conditions = Self::default();
        let visibility = conditions.visibility(scope, "request");
        conditions.clauses.push(visibility);
        if filter.since.zip(filter.until).is_some_and(|(since, until)| since >= until) {
            return Err(ActivityError::Filter { field: "until", expected: "later than `since`" });
        }
        for (sql, time) in [("time >= $", filter.since), ("time < $", filter.until)] {
            time.into_iter().for_each(|time| conditions.add(sql, i64::try_from(time).unwrap_or(i64::MAX)));
        }
        match filter.state.as_str() {
            "" => {}
            "signed" => conditions.clauses.push("state IN ('signed', 'sent', 'final', 'unpaid')".into()),
            state if State::parse(state).is_some() => conditions.add("state = $", state.to_owned()),
            _ => {
                let expected = "asked, permitted, waiting, refused, failed, rejected, cancelled, expired, signed, \
                     sent, final or unpaid";
                return Err(ActivityError::Filter { field: "state", expected });
            }
        }
        if !filter.key.is_empty() {
            conditions.add("key = $", filter.key.clone());
        }
        // A request ID may be written as a UUID.
        let any_field_sql = "(instr(words, $) OR instr(payees, $) OR seq IN (
                         SELECT seq FROM detail WHERE id = replace($, '-', '') UNION ALL
                         SELECT seq FROM detail WHERE lower(transaction_id) = $ AND transaction_id <> ''))";
        let texts = [
            ("payee", "instr(payees, $)", &filter.payee),
            ("note", "instr(words, $)", &filter.note),
            ("text", any_field_sql, &filter.text),
        ];
        for (field, sql, text) in texts.into_iter().filter(|(.., text)| !text.trim().is_empty()) {
            if text.len() > TEXT_MAX_BYTES {
                return Err(ActivityError::Filter { field, expected: "at most 256 bytes" });
            }
            conditions.add(sql, normalised(text));
        }
        conditions.add_amount_range(filter).map(|()| conditions)
    }

    fn add_amount_range(&mut self, filter: &Filter) -> Result<(), ActivityError> {
        let expected = "a number such as 2500 or 0.05, with a decimal point and no thousands separators";
        let read = |field, text: &str, default_bound: &str| match text.trim() {
            "" => Ok(default_bound.to_owned()),
            text => sortable(text).ok_or(ActivityError::Filter { field, expected }),
        };
        if filter.least.trim().is_empty() && filter.most.trim().is_empty() {
            return Ok(());
        }
        let (least, most) = (read("amount", &filter.least, "")?, read("amount", &filter.most, "a")?);
        if least > most {
            return Err(ActivityError::Filter { field: "amount", expected: "a range with the smaller number first" });
        }
        let (least, most) = (self.bind(least), self.bind(most));
        self.clauses.push(format!(
            "high >= {least} AND low <= {most} AND (low = high OR EXISTS
                 (SELECT 1 FROM payment WHERE payment.seq = request.seq AND sortable BETWEEN {least} AND {most}))"
        ));
        Ok(())
    }
}

/// Normalises a search text to match the index: lower case, and without spaces if it is an IBAN.
fn normalised(text: &str) -> String {
    let iban = tally_domain::Account::iban(&text.split_whitespace().collect::<String>().to_uppercase());
    iban.map_or_else(|| text.trim().to_lowercase(), |iban| iban.as_str().to_lowercase())
}

const COLUMNS: &str = "seq, time, request.tenant, id, intent, client, action, key, state, rule, reason, note, summary,
                       transaction_id, payments";

fn entry(row: &Row<'_>) -> rusqlite::Result<Entry> {
    let (
        place,
        time,
        tenant,
        id,
        intent,
        client,
        action,
        key,
        state,
        rule,
        reason,
        note,
        summary,
        transaction,
        payment_count,
    ) = row.try_into()?;
    let payments = Vec::new();
    Ok(Entry {
        place,
        time,
        tenant,
        id,
        intent,
        client,
        action,
        key,
        state,
        rule,
        reason,
        note,
        summary,
        transaction,
        payment_count,
        payments,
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
        let mut conditions = Conditions::for_search(scope, filter)?;
        if !after.is_empty() {
            let name =
                after.split_once('/').and_then(|(tenant, id)| Tenant::parse(tenant).ok().zip(RequestId::from_hex(id)));
            let last = name.map(|(tenant, id)| self.find(scope, &tenant, id, 0)).transpose()?.flatten();
            let expected = "from this node's previous response; start again from the first page";
            conditions.add("seq < $", last.ok_or(ActivityError::Filter { field: "page_token", expected })?.place);
        }
        let found = format!(
            "SELECT seq FROM request WHERE {} ORDER BY seq DESC LIMIT {limit}",
            conditions.clauses.join(" AND ")
        );
        self.entries(&format!("seq IN ({found})"), conditions.values, payments)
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
        let mut conditions = Conditions::for_search(scope, &Filter::default())?;
        conditions.add("id = $", id.to_string());
        conditions.add("detail.tenant = $", tenant.to_string());
        Ok(self.entries(&conditions.clauses.join(" AND "), conditions.values, payments)?.pop())
    }

    fn entries(&self, condition: &str, values: Vec<Value>, payments: u32) -> Result<Vec<Entry>, ActivityError> {
        let sql = format!("SELECT {COLUMNS} FROM request JOIN detail USING (seq) WHERE {condition} ORDER BY seq DESC");
        let mut query = self.connection.prepare_cached(&sql)?;
        let mut entries = query.query_map(params_from_iter(values), entry)?.collect::<Result<Vec<_>, _>>()?;
        for entry in &mut entries {
            entry.payments = self.payments(entry, payments)?;
        }
        Ok(entries)
    }

    pub(crate) fn payments(&self, entry: &Entry, limit: u32) -> Result<Vec<Payment>, ActivityError> {
        let sql = "SELECT asset, amount, address, payee FROM payment WHERE seq = ?1 AND place < ?2 ORDER BY place";
        let payment = |row: &Row<'_>| {
            row.try_into().map(|(asset, amount, address, payee)| Payment { asset, amount, address, payee })
        };
        Ok(self
            .connection
            .prepare_cached(sql)?
            .query_map(params![entry.place, limit], payment)?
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

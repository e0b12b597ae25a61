//! Turns a scope and a filter into SQL conditions.
//!
//! A view is a set of tenants and keys that the bundle lets a console user see. `schema.rs` explains the columns.

use crate::amount::sortable;
use crate::error::ActivityError;
use crate::search::{Filter, Scope};
use crate::state::State;
use rusqlite::types::Value;
use tally_events::RequestKind;

/// Maximum length of a search text. It equals the maximum length of a note.
const TEXT_MAX_BYTES: usize = 256;

/// The requests whose ID or transaction ID is the search text `$`. A request ID may be written as a UUID.
pub(crate) const REQUESTS_WITH_ID: &str = "SELECT seq FROM detail WHERE id = replace($, '-', '') UNION ALL
     SELECT seq FROM detail WHERE lower(transaction_id) = $ AND transaction_id <> ''";

/// The classes whose key's name contains the search text `$`, or that have it as an asset.
pub(crate) const CLASSES_WITH_TEXT: &str = "SELECT id FROM class WHERE instr(lower(key), $) AND NOT whole_cluster
     OR instr(lower(assets), char(10) || $ || char(10))";

/// Conditions of a query, with their bound values. User input is never interpolated into the SQL.
#[derive(Default)]
pub(crate) struct Conditions {
    pub(crate) clauses: Vec<String>,
    pub(crate) values: Vec<Value>,
}

impl Conditions {
    /// Binds a value and returns its placeholder.
    pub(crate) fn bind(&mut self, value: impl Into<Value>) -> String {
        self.values.push(value.into());
        format!("?{}", self.values.len())
    }

    /// Adds a condition in which `$` stands for the value.
    pub(crate) fn add(&mut self, sql: &str, value: impl Into<Value>) {
        let placeholder = self.bind(value);
        self.clauses.push(sql.replace('$', &placeholder));
    }

    fn one_of<T: ToString>(&mut self, column: &str, names: Option<impl IntoIterator<Item = T>>) -> String {
        let Some(names) = names else { return "1".into() };
        let placeholder: Vec<_> = names.into_iter().map(|name| self.bind(name.to_string())).collect();
        format!("{column} IN ({})", placeholder.join(", "))
    }

    /// Returns the SQL condition that restricts a table with `tenant` and `key` columns to `scope`. On `request` and
    /// `class`, it also admits requests that asked one of the console user's groups for approval.
    pub(crate) fn visibility(&mut self, scope: &Scope, table: &str) -> String {
        self.visibility_as(scope, table, &format!("{table}.key"))
    }

    /// Like [`Self::visibility`], with the SQL expression `key` in place of the row's key.
    pub(crate) fn visibility_as(&mut self, scope: &Scope, table: &str, key: &str) -> String {
        let tenant = format!("{table}.tenant");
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
                self.one_of(key, view.keys.as_ref())
            ));
        }
        for group in access.groups.iter().filter(|_| matches!(table, "request" | "class")) {
            alternatives.push(format!("instr(groups, {})", self.bind(format!(",{group},"))));
        }
        format!("({})", alternatives.join(" OR "))
    }

    /// The conditions on `class`: the scope, and the filters that offer choices.
    pub(crate) fn on_classes(scope: &Scope, filter: &Filter) -> Result<Self, ActivityError> {
        let mut conditions = Self::default();
        let visibility = conditions.visibility(scope, "class");
        conditions.clauses.push(visibility);
        if !filter.kind.is_empty() && !RequestKind::ALL.iter().any(|kind| kind.as_str() == filter.kind) {
            return Err(ActivityError::Filter { field: "kind", expected: "payment, admin or other" });
        }
        let choices = [
            ("kind", "kind = $", &filter.kind),
            ("key", "key = $", &filter.key),
            ("chain", "chain = $", &filter.chain),
            ("asset", "instr(assets, char(10) || $ || char(10))", &filter.asset),
        ];
        for (field, sql, choice) in choices.into_iter().filter(|(.., choice)| !choice.is_empty()) {
            conditions.add(sql, bounded(field, choice)?.to_owned());
        }
        Ok(conditions)
    }

    /// Removes the conditions so far and returns them as one. Their values stay bound.
    pub(crate) fn take(&mut self) -> String {
        std::mem::take(&mut self.clauses).join(" AND ")
    }

    /// Adds the conditions on `request`: those of `filter` that [`Self::on_classes`] leaves out.
    pub(crate) fn add_on_requests(&mut self, filter: &Filter) -> Result<(), ActivityError> {
        if filter.since.zip(filter.until).is_some_and(|(since, until)| since >= until) {
            return Err(ActivityError::Filter { field: "until", expected: "later than `since`" });
        }
        let column = if filter.by_signature { "signed" } else { "time" };
        self.clauses.extend(filter.by_signature.then(|| "signed IS NOT NULL".into()));
        for (operator, time) in [(">=", filter.since), ("<", filter.until)] {
            if let Some(time) = time {
                self.add(&format!("{column} {operator} $"), i64::try_from(time).unwrap_or(i64::MAX));
            }
        }
        match filter.state.as_str() {
            "" => {}
            "signed" => self.clauses.push("state IN ('signed', 'sent', 'final', 'unpaid')".into()),
            state if State::parse(state).is_some() => self.add("state = $", state.to_owned()),
            _ => {
                let expected = "asked, permitted, waiting, refused, failed, rejected, cancelled, expired, signed, \
                     sent, final or unpaid";
                return Err(ActivityError::Filter { field: "state", expected });
            }
        }
        let any_field_sql = format!(
            "(instr(words, $) OR instr(payees, $) OR seq IN ({REQUESTS_WITH_ID}) OR class IN ({CLASSES_WITH_TEXT}))"
        );
        let texts = [
            ("payee", "instr(payees, $)", &filter.payee),
            ("note", "instr(words, $)", &filter.note),
            ("text", any_field_sql.as_str(), &filter.text),
        ];
        for (field, sql, text) in texts.into_iter().filter(|(.., text)| !text.trim().is_empty()) {
            self.add(sql, normalised(bounded(field, text)?));
        }
        self.add_amount_range(filter)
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
        let least = read("amount", &filter.least, "")?;
        let most = read("amount", &filter.most, "a")?;
        if least > most {
            return Err(ActivityError::Filter { field: "amount", expected: "a range with the smaller number first" });
        }
        let least = self.bind(least);
        let most = self.bind(most);
        self.clauses.push(format!(
            "high >= {least} AND low <= {most} AND (low = high OR EXISTS
                 (SELECT 1 FROM payment WHERE payment.seq = request.seq AND flow <> 'uncounted'
                  AND sortable BETWEEN {least} AND {most}))"
        ));
        Ok(())
    }
}

fn bounded<'a>(field: &'static str, text: &'a str) -> Result<&'a str, ActivityError> {
    Some(text)
        .filter(|text| text.len() <= TEXT_MAX_BYTES)
        .ok_or(ActivityError::Filter { field, expected: "at most 256 bytes" })
}

/// Normalises a search text to match the index: lower case, and without spaces if it is an IBAN.
pub(crate) fn normalised(text: &str) -> String {
    let iban = tally_domain::Account::iban(&text.split_whitespace().collect::<String>().to_uppercase());
    iban.map_or_else(|| text.trim().to_lowercase(), |iban| iban.as_str().to_lowercase())
}

//! Classes of requests, and the filter choices that they give.
//!
//! A class is the set of requests with the same tenant, key, approver groups, kind, chain and assets. There are few
//! classes however many requests there are, and they decide both visibility and the filters that offer choices. A
//! search for a rare kind, or within a narrow scope, therefore reads only the newest requests of the matching classes.
//! Triggers count each class's requests, and delete a class that has none.

use crate::conditions::Conditions;
use crate::error::ActivityError;
use crate::index::Index;
use crate::particulars::Particulars;
use crate::search::Scope;
use rusqlite::{Connection, params, params_from_iter};
use serde::Serialize;
use std::collections::BTreeSet;

/// Maximum number of choices for one filter. A client can name any key or chain in a request that is then refused.
const CHOICES_MAX: usize = 2_000;

/// The values that occur in the requests of a scope, in alphabetical order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Choices {
    pub keys: Vec<String>,
    /// The CAIP-2 IDs of chains.
    pub chains: Vec<String>,
    /// The symbols of assets.
    pub assets: Vec<String>,
}

/// Returns the class of a new request. Each symbol in `assets` is stored between line feeds.
pub(crate) fn of_new_request(
    c: &Connection,
    [tenant, key]: [&str; 2],
    Particulars { kind, chain, whole_cluster, .. }: &Particulars,
    assets: &BTreeSet<&str>,
) -> rusqlite::Result<i64> {
    let assets = assets.iter().fold(String::from("\n"), |text, symbol| text + symbol + "\n");
    let sql = "INSERT INTO class (tenant, key, groups, kind, chain, assets, whole_cluster)
               VALUES (?1, ?2, '', ?3, ?4, ?5, ?6) ON CONFLICT DO UPDATE SET requests = requests RETURNING id";
    c.prepare_cached(sql)?.query_one(params![tenant, key, kind, chain, assets, whole_cluster], |row| row.get(0))
}

/// Changes the approver groups of a request, which moves it to another class.
pub(crate) fn set_groups(c: &Connection, seq: i64, groups: &str) -> rusqlite::Result<()> {
    let sql = "INSERT INTO class (tenant, key, groups, kind, chain, assets, whole_cluster)
               SELECT tenant, key, ?2, kind, chain, assets, whole_cluster FROM class
               WHERE id = (SELECT class FROM request WHERE seq = ?1)
               ON CONFLICT DO UPDATE SET requests = requests RETURNING id";
    let class: i64 = c.prepare_cached(sql)?.query_one(params![seq, groups], |row| row.get(0))?;
    let mut update = c.prepare_cached("UPDATE request SET groups = ?2, class = ?3 WHERE seq = ?1")?;
    update.execute(params![seq, groups, class]).map(|_| ())
}

impl Index {
    /// Returns the keys, chains and assets of the requests that are visible in `scope`.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn choices(&self, scope: &Scope) -> Result<Choices, ActivityError> {
        let mut conditions = Conditions::default();
        let visible = conditions.visibility(scope, "class");
        let sql = format!("SELECT DISTINCT iif(whole_cluster, '', key), chain, assets FROM class WHERE {visible}");
        let [mut keys, mut chains, mut assets] = <[BTreeSet<String>; 3]>::default();
        let mut query = self.connection.prepare_cached(&sql)?;
        for class in query.query_map(params_from_iter(conditions.values), |row| row.try_into())? {
            let (key, chain, symbols): (String, String, String) = class?;
            keys.insert(key);
            chains.insert(chain);
            assets.extend(symbols.lines().map(str::to_owned));
        }
        let [keys, chains, assets] =
            [keys, chains, assets].map(|all| all.into_iter().filter(|one| !one.is_empty()).take(CHOICES_MAX).collect());
        Ok(Choices { keys, chains, assets })
    }
}

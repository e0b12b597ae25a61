//! Narrows a search for text to the requests that can contain the text.
//!
//! `trigram` is an FTS5 index of every three consecutive characters in a request's note and payees. A request that
//! contains a text has all of that text's trigrams. The index stores no positions, which keeps it small, so the search
//! still tests each candidate.
//!
//! FTS5 writes a new segment whenever another statement interrupts it. New requests therefore wait in `trigram_queue`
//! until the end of their transaction.

use crate::conditions::{CLASSES_WITH_TEXT, Conditions, REQUESTS_WITH_ID, normalised};
use crate::search::Filter;
use rusqlite::Connection;
use std::collections::BTreeSet;

/// A text with more candidates than this is so common that a scan from the newest request soon fills a page.
const CANDIDATES_MAX: usize = 10_000;

/// The most trigrams of one text that are looked up. That is enough for an address, and more would exclude little.
const TRIGRAMS_MAX: usize = 48;

/// Indexes the requests that this transaction has added.
pub(crate) fn add_queued(c: &Connection) -> rusqlite::Result<()> {
    let sql = "INSERT INTO trigram (rowid, text) SELECT seq, words || char(10) || payees
               FROM trigram_queue CROSS JOIN request USING (seq) ORDER BY trigram_queue.seq";
    c.prepare_cached(sql)?.execute([])?;
    c.prepare_cached("DELETE FROM trigram_queue")?.execute([]).map(|_| ())
}

pub(crate) fn clear(c: &Connection) -> rusqlite::Result<()> {
    c.execute_batch("INSERT INTO trigram (trigram) VALUES ('delete-all')")
}

/// Restricts the search to the candidates for one of the filter's texts, if they are few. Returns whether it did.
pub(crate) fn narrow(c: &Connection, filter: &Filter, conditions: &mut Conditions) -> rusqlite::Result<bool> {
    for (text, matches_any_field) in [(&filter.text, true), (&filter.payee, false), (&filter.note, false)] {
        let text = normalised(text);
        let Some(query) = match_query(&text) else { continue };
        let mut found = candidates(c, "SELECT rowid FROM trigram WHERE trigram MATCH ?1", &query)?;
        if matches_any_field {
            let sql =
                format!("{REQUESTS_WITH_ID} UNION ALL SELECT seq FROM request WHERE class IN ({CLASSES_WITH_TEXT})");
            found.extend(candidates(c, &sql.replace('$', "?1"), &text)?);
        }
        if found.len() <= CANDIDATES_MAX {
            conditions.add("seq IN (SELECT value FROM json_each($))", serde_json::json!(found).to_string());
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns at most one candidate more than [`CANDIDATES_MAX`].
fn candidates(c: &Connection, sql: &str, value: &str) -> rusqlite::Result<Vec<i64>> {
    c.prepare_cached(sql)?.query_map([value], |row| row.get(0))?.take(CANDIDATES_MAX + 1).collect()
}

/// The FTS5 query for rows with the text's trigrams. Returns `None` if the text is too short to have one.
fn match_query(text: &str) -> Option<String> {
    let characters: Vec<char> = text.chars().collect();
    // A NUL would end the query.
    let trigrams: BTreeSet<String> =
        characters.windows(3).filter(|three| !three.contains(&'\0')).map(String::from_iter).collect();
    let quoted: Vec<_> =
        trigrams.iter().take(TRIGRAMS_MAX).map(|three| format!("\"{}\"", three.replace('"', "\"\""))).collect();
    (!quoted.is_empty()).then(|| quoted.join(" AND "))
}

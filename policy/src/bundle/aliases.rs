//! The aliases that edition 3 accepts for keys of the TOML files. The parsers accept both names, and this module
//! refuses the aliases in earlier editions, which older nodes must be able to read.

use super::{CONSOLE, Files, GROUPS, SOURCES, parse};
use crate::error::{BundleError, Problem};
use tally_domain::{Edition, EditionRule};
use toml::{Table, Value};

/// Each alias, with the original name.
const ALIASES: [(&str, &str); 5] = [
    ("approver", "person"),
    ("members", "persons"),
    ("urls", "pages"),
    ("consoles_needed", "pages_needed"),
    ("provider", "source"),
];

/// The original name of a key.
pub fn original(key: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, original)| original)
}

/// Refuses aliases before edition 3. Syntax errors are left to each file's parser.
pub(super) fn check(files: &Files, edition: Edition) -> Result<(), BundleError> {
    for file in [GROUPS, CONSOLE, SOURCES].into_iter().filter(|_| edition.lacks(EditionRule::KeyAliases)) {
        let top: Table = parse::text(files, file).and_then(|text| parse::toml(file, text)).unwrap_or_default();
        let rows = top.values().filter_map(Value::as_array).flatten().filter_map(Value::as_table);
        if let Some(alias) = top.keys().chain(rows.flat_map(Table::keys)).find(|key| original(key) != key.as_str()) {
            let message = format!(
                "`{alias}` requires bundle edition 3; write `{}`, or write `edition = 3` in bundle.toml once every \
                 node supports it",
                original(alias)
            );
            return Err(BundleError::in_file(file, Problem::Toml { message }));
        }
    }
    Ok(())
}

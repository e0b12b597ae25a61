//! The `[[kind]]` tables of a bundle's TOML files. A *row* is one such table.

use crate::bundle::{CEREMONIES, CONSOLE, GROUPS, LIMITS, RECIPIENTS, ROSTER, ROUTES, SOURCES};

/// The rows of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Table {
    /// The file that has the rows.
    pub file: &'static str,
    /// The name in each row's header.
    pub kind: &'static str,
    /// The field that names a row.
    pub key: &'static str,
}

pub const ADMIN: Table = Table { file: ROSTER, kind: "admin", key: "name" };
pub const APPROVER: Table = Table { file: GROUPS, kind: "person", key: "name" };
pub(crate) const CEREMONY: Table = Table { file: CEREMONIES, kind: "key", key: "name" };
pub const CLIENT: Table = Table { file: ROSTER, kind: "client", key: "id" };
pub const GROUP: Table = Table { file: GROUPS, kind: "group", key: "name" };
pub(crate) const LIMIT: Table = Table { file: LIMITS, kind: "limit", key: "id" };
pub const PASSKEY: Table = Table { file: CONSOLE, kind: "passkey", key: "id" };
pub(crate) const PROVIDER: Table = Table { file: SOURCES, kind: "source", key: "name" };
pub(crate) const RECIPIENT: Table = Table { file: RECIPIENTS, kind: "recipient", key: "name" };
/// Routes of forwards.
pub const ROUTE: Table = Table { file: ROUTES, kind: "route", key: "name" };
pub const VIEW: Table = Table { file: CONSOLE, kind: "view", key: "group" };

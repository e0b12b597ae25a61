//! Presents a node's audit log as events for other systems. The log serves as the outbox: it has no gaps, is
//! append-only, and is written in the same batch as the change it records. A sink therefore needs only a [`Position`]
//! in it.
//!
//! This crate converts log entries into CloudEvents 1.0 ([`Reader`]) and selects them for a sink ([`Filter`]). It does
//! not read a store, open a connection or read a clock.
//!
//! Each event field is set explicitly, from a log entry or from data that never changes afterwards. A replay therefore
//! produces the same event. It also means that nothing is included by accident: no free text from a client, payload,
//! signature, card token or card number.

mod cluster;
mod error;
mod event;
mod filter;
mod freezes;
mod index_page;
mod kind;
mod position;
mod reader;
pub mod reminder;
mod request;

pub use error::EventsError;
pub use event::{Audience, CONTENT_TYPE, CloudEvent};
pub use filter::Filter;
pub use index_page::{IndexPage, Unread};
pub use kind::Kind;
pub use position::{Cursor, CursorForm, Position, Since};
pub use reader::{Log, PAGE_ENTRIES, Page, Reader};
pub use request::{RequestDetails, RequestKind};

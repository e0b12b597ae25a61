//! A node's log as events for other systems. The log is the outbox: it is dense, append-only and written in the step that
//! it tells of, so a sink is no more than a [`Position`] in it.
//!
//! Does: turns leaves into CloudEvents 1.0 ([`Reader`]), picks those that a sink wants ([`Filter`]), words them for
//! people ([`notice`]), signs webhooks ([`webhook`]), and says when to try again ([`retry`]).
//! Does not: read a store, open a connection or know the time.
//!
//! Each field of an event is written by name, from a leaf or from what never changes after it. So a replay gives the
//! same event, and nothing gets in by accident: no client's free text, payload, signature, token or card number.

mod cluster;
mod error;
mod event;
mod filter;
mod freezes;
mod kind;
pub mod notice;
mod position;
mod reader;
mod request;
pub mod retry;
pub mod webhook;

pub use error::EventsError;
pub use event::{Audience, CONTENT_TYPE, CloudEvent};
pub use filter::Filter;
pub use kind::Kind;
pub use position::{Position, Since};
pub use reader::{Log, PAGE_LEAVES, Page, Reader};
pub use request::Particulars;

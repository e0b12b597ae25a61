//! Routes, requests and responses through the public interface.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests fail loudly")]

mod common;
mod editions;
mod false_alarms;
mod files;
mod leaks;
mod long_fields;
mod requests;
mod responses;

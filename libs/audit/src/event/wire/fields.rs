//! Strict parsers for the fields of audit log entries.

use crate::event::BadLogEntry;
use tally_domain::{Digest, KeyName, NodeName, RequestId, Tenant};

pub(super) fn node(field: &'static str, s: &str) -> Result<NodeName, BadLogEntry> {
    NodeName::parse(s).map_err(|_| BadLogEntry::Field(field))
}

pub(super) fn key(s: &str) -> Result<KeyName, BadLogEntry> {
    KeyName::parse(s).map_err(|_| BadLogEntry::Field("key"))
}

pub(super) fn tenant(s: &str) -> Result<Tenant, BadLogEntry> {
    Tenant::parse(s).map_err(|_| BadLogEntry::Field("tenant"))
}

pub(super) fn request_id(bytes: &[u8]) -> Result<RequestId, BadLogEntry> {
    RequestId::from_slice(bytes).ok_or(BadLogEntry::Field("request_id"))
}

pub(super) fn digest(field: &'static str, bytes: &[u8]) -> Result<Digest, BadLogEntry> {
    Digest::from_slice(bytes).ok_or(BadLogEntry::Field(field))
}

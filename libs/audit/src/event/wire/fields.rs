//! Strict parsers for the fields of audit log entries.

use crate::event::BadLogEntry;
use tally_domain::{Digest, KeyName, NodeName, RequestId, Tenant};

pub(super) fn parse_node(field: &'static str, s: &str) -> Result<NodeName, BadLogEntry> {
    NodeName::parse(s).map_err(|_| BadLogEntry::Field(field))
}

pub(super) fn parse_key(s: &str) -> Result<KeyName, BadLogEntry> {
    KeyName::parse(s).map_err(|_| BadLogEntry::Field("key"))
}

pub(super) fn parse_tenant(s: &str) -> Result<Tenant, BadLogEntry> {
    Tenant::parse(s).map_err(|_| BadLogEntry::Field("tenant"))
}

pub(super) fn parse_request_id(bytes: &[u8]) -> Result<RequestId, BadLogEntry> {
    RequestId::from_slice(bytes).ok_or(BadLogEntry::Field("request_id"))
}

pub(super) fn parse_digest(field: &'static str, bytes: &[u8]) -> Result<Digest, BadLogEntry> {
    Digest::from_slice(bytes).ok_or(BadLogEntry::Field(field))
}

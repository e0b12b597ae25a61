//! One event, in the JSON format of CloudEvents 1.0 (structured mode).
//!
//! One audit log entry can produce several events, and an event's slot is its number within that entry.

use crate::kind::Kind;
use crate::position::{Cursor, CursorForm, Position};
use serde::Serialize;
use serde_json::{Map, Value};
use std::fmt::Arguments;
use std::sync::Arc;
use tally_audit::event::Event;
use tally_domain::{ClusterId, Digest, NodeName, RequestId, Tenant, UnixMillis};

/// The media type of an event in structured mode.
pub const CONTENT_TYPE: &str = "application/cloudevents+json";

/// The number of bytes of the log entry's hash in an event ID. A restored or replaced node reuses log indices, and a
/// receiver must not mistake its new events for duplicates.
const ID_HASH_BYTES: usize = 8;

/// Initial buffer size, enough for a payment event.
const INITIAL_CAPACITY: usize = 1280;

/// The tenants that may receive an event.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Audience {
    /// The event concerns the whole cluster.
    Everyone,
    /// The event belongs to this tenant.
    Tenant(Tenant),
    /// The event belongs to a tenant that this node cannot identify. Only subscribers to all tenants receive it.
    Unknown,
}

/// An event that has not yet been assigned a log position.
pub(crate) struct EventDraft {
    pub(crate) kind: Kind,
    pub(crate) slot: u32,
    pub(crate) audience: Audience,
    /// The CloudEvents `subject`: the request, key, bundle or node.
    pub(crate) subject: String,
    /// Distinguishes the event from others with the same kind and subject. Every node that reports it uses the same
    /// value.
    pub(crate) instance: String,
    /// The fields common to all events of the request. `data` holds this event's own fields. No name is in both.
    pub(crate) request: Option<Arc<Map<String, Value>>>,
    pub(crate) data: Map<String, Value>,
}

impl EventDraft {
    pub(crate) fn new(kind: Kind, audience: Audience, subject: impl ToString) -> Self {
        let (instance, request, data) = Default::default();
        Self { kind, slot: 0, audience, subject: subject.to_string(), instance, request, data }
    }

    /// Adds the [`members`] of an object.
    pub(crate) fn with_fields(mut self, object: Value) -> Self {
        self.data.extend(members(object));
        self
    }

    pub(crate) fn instance(self, instance: impl ToString) -> Self {
        Self { instance: instance.to_string(), ..self }
    }

    pub(crate) fn slot(self, slot: u32) -> Self {
        Self { slot, ..self }
    }
}

/// Returns the non-null members of an object.
pub(crate) fn members(object: Value) -> Map<String, Value> {
    let Value::Object(mut members) = object else { return Map::new() };
    members.retain(|_, value| !value.is_null());
    members
}

#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct CloudEvent {
    pub kind: Kind,
    /// Its position in the audit log.
    pub position: Position,
    /// The cursor from which a reader resumes after the event.
    pub resume_at: Cursor,
    /// Its id, which never changes. It has no full stop, as Standard Webhooks demands.
    pub id: String,
    /// The time at which its audit log entry was written.
    pub time: UnixMillis,
    /// The tenants that may receive it.
    pub audience: Audience,
    /// The bytes that are sent.
    pub body: String,
    pub(crate) is_from_peer: bool,
}

/// The serialized form of an event. All fields are borrowed, because copying JSON trees would be a large part of a
/// sink's cost.
#[derive(Serialize)]
struct WireEvent<'a> {
    specversion: &'static str,
    r#type: &'a str,
    source: Arguments<'a>,
    id: &'a str,
    time: Arguments<'a>,
    subject: &'a str,
    datacontenttype: &'static str,
    dataschema: Arguments<'a>,
    partitionkey: &'a str,
    occurrence: &'a str,
    cursor: &'a str,
    data: Data<'a>,
}

#[derive(Serialize)]
struct Data<'a> {
    #[serde(flatten)]
    request: Option<&'a Map<String, Value>>,
    #[serde(flatten)]
    own: &'a Map<String, Value>,
    node: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    leaf: Option<EntryRef<'a>>,
}

#[derive(Serialize)]
struct EntryRef<'a> {
    index: u64,
    hash: &'a str,
}

/// The parts of an event that its draft lacks.
struct Origin<'a> {
    cluster: &'a ClusterId,
    node: &'a NodeName,
    time: UnixMillis,
    id: String,
    position: Position,
    resume_at: Cursor,
    leaf: Option<EntryRef<'a>>,
}

impl CloudEvent {
    pub(crate) fn new(
        draft: EventDraft,
        cluster: &ClusterId,
        (index, hash): (u64, Digest),
        entry: &Event,
        form: CursorForm,
    ) -> Self {
        let slot = draft.slot;
        let position = Position { entry: index, slot };
        let resume_at = match form {
            CursorForm::Plain => Cursor::plain(position.after()),
            CursorForm::Hashed => Cursor::hashed(position.after(), hash),
        };
        let hash = hex::encode(hash.0);
        let id = format!("{index}-{slot}-{}", hash.get(..2 * ID_HASH_BYTES).unwrap_or_default());
        let leaf = Some(EntryRef { index, hash: &hash });
        Self::encode(draft, Origin { cluster, node: &entry.node, time: entry.time, id, position, resume_at, leaf })
    }

    /// An event without a log entry, for a reader who has reached `cursor`. Its ID does not depend on the position or
    /// the time, so a receiver recognises it when it is sent again.
    pub(crate) fn without_entry(
        draft: EventDraft,
        (cluster, node): (&ClusterId, &NodeName),
        time: UnixMillis,
        cursor: Cursor,
    ) -> Self {
        let hash = Digest::of(format!("{node}/{}/{}", draft.kind.word(), draft.instance).as_bytes());
        let id = format!("0-0-{}", hex::encode(hash.0.get(..ID_HASH_BYTES).unwrap_or_default()));
        Self::encode(
            draft,
            Origin { cluster, node, time, id, position: cursor.position, resume_at: cursor, leaf: None },
        )
    }

    fn encode(draft: EventDraft, origin: Origin<'_>) -> Self {
        let EventDraft { kind, audience, subject, instance, request, data, .. } = draft;
        let Origin { cluster, node, time, id, position, resume_at, leaf } = origin;
        let parts = [kind.word(), &subject, &instance];
        let request = request.as_deref();
        let mut body = Vec::with_capacity(INITIAL_CAPACITY);
        let wire = WireEvent {
            specversion: "1.0",
            r#type: kind.type_name(),
            source: format_args!("/tally/{cluster}/{node}"),
            id: &id,
            time: format_args!("{time}"),
            subject: &subject,
            datacontenttype: "application/json",
            dataschema: format_args!("urn:tally:event:{}:1", kind.word()),
            partitionkey: &subject,
            occurrence: &parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/"),
            cursor: &resume_at.text(node),
            data: Data { request, own: &data, node: node.as_str(), leaf },
        };
        // Serializing strings and JSON values to memory cannot fail.
        let body = serde_json::to_writer(&mut body, &wire).ok().and_then(|()| String::from_utf8(body).ok());
        let is_from_peer = request.and_then(|request| request.get("origin")).is_some_and(|origin| origin == "peer");
        Self { kind, position, resume_at, id, time, audience, body: body.unwrap_or_default(), is_from_peer }
    }

    /// Parses the body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    /// Returns the request if this event reports that it is pending approval.
    pub fn pending_request(&self) -> Option<(&Tenant, RequestId)> {
        let (Kind::PendingApproval, Audience::Tenant(tenant)) = (self.kind, &self.audience) else { return None };
        Some((tenant, RequestId::from_slice(&hex::decode(self.json().pointer("/data/request")?.as_str()?).ok()?)?))
    }
}

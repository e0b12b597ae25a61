//! One event, in the JSON format of CloudEvents 1.0 (structured mode).

use crate::kind::Kind;
use crate::position::Position;
use serde_json::{Map, Value, json};
use tally_audit::event::Event;
use tally_domain::{ClusterId, Digest, NodeName, RequestId, Tenant, UnixMillis};

/// The media type of an event in structured mode.
pub const CONTENT_TYPE: &str = "application/cloudevents+json";

/// Bytes of the leaf's hash in an id. A node that was restored or replaced uses indices again, and a receiver must not
/// take its new events for repeats.
const ID_HASH_BYTES: usize = 8;

/// Whose event it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Audience {
    /// It is about the cluster.
    Everyone,
    /// This tenant's.
    Tenant(Tenant),
    /// Some tenant's, and this node cannot tell whose. Only those get it who get all.
    Unknown,
}

/// An event before it has its place in a log.
pub(crate) struct Told {
    pub(crate) kind: Kind,
    pub(crate) slot: u32,
    pub(crate) audience: Audience,
    /// The CloudEvents `subject`: the request, key, bundle or node.
    pub(crate) subject: String,
    /// What tells it from others of its kind and subject; the same at each node that tells it.
    pub(crate) instance: String,
    pub(crate) data: Map<String, Value>,
}

impl Told {
    pub(crate) fn new(kind: Kind, audience: Audience, subject: impl ToString) -> Self {
        Self { kind, slot: 0, audience, subject: subject.to_string(), instance: String::new(), data: Map::new() }
    }

    /// Adds the [`members`] of an object.
    pub(crate) fn with(mut self, object: Value) -> Self {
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

/// The members of an object, but those that are null.
pub(crate) fn members(object: Value) -> Map<String, Value> {
    let Value::Object(mut members) = object else { return Map::new() };
    members.retain(|_, value| !value.is_null());
    members
}

/// An event.
#[derive(Debug, Clone, PartialEq)]
pub struct CloudEvent {
    /// Its type.
    pub kind: Kind,
    /// Its place in the log.
    pub position: Position,
    /// Its id, which never changes. It has no full stop, as Standard Webhooks demands.
    pub id: String,
    /// When its leaf was written.
    pub time: UnixMillis,
    /// Whose it is.
    pub audience: Audience,
    /// All of it.
    pub json: Value,
}

impl CloudEvent {
    pub(crate) fn new(told: Told, cluster: &ClusterId, (index, hash): (u64, Digest), leaf: &Event) -> Self {
        let Told { kind, slot, audience, subject, instance, mut data } = told;
        let (position, node): (_, &NodeName) = (Position { leaf: index, slot }, &leaf.node);
        let id = format!("{index}-{slot}-{}", hex::encode(hash.0.get(..ID_HASH_BYTES).unwrap_or_default()));
        let parts = [kind.word(), &subject, &instance];
        let occurrence = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
        data.insert("node".into(), node.as_str().into());
        data.insert("leaf".into(), json!({ "index": index, "hash": hash.to_string() }));
        let mut json = json!({
            "specversion": "1.0",
            "type": kind.type_name(),
            "source": format!("/tally/{cluster}/{node}"),
            "id": id,
            "time": leaf.time.to_string(),
            "subject": subject,
            "datacontenttype": "application/json",
            "dataschema": format!("urn:tally:event:{}:1", kind.word()),
            "partitionkey": subject,
            "occurrence": occurrence,
            "cursor": position.after().cursor(node),
        });
        if let Value::Object(members) = &mut json {
            members.insert("data".into(), Value::Object(data));
        }
        Self { kind, position, id, time: leaf.time, audience, json }
    }

    /// The bytes that are sent.
    pub fn body(&self) -> String {
        self.json.to_string()
    }

    /// The request, if this says that it waits for persons.
    pub fn waiting_request(&self) -> Option<(&Tenant, RequestId)> {
        let (Kind::Waiting, Audience::Tenant(tenant)) = (self.kind, &self.audience) else { return None };
        Some((tenant, RequestId::from_slice(&hex::decode(self.json.pointer("/data/request")?.as_str()?).ok()?)?))
    }

    pub(crate) fn is_from_peer(&self) -> bool {
        self.json.pointer("/data/origin").is_some_and(|origin| origin == "peer")
    }
}

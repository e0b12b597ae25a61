//! A client's request to freeze, or to lift freezes: the content of an intent.

use super::{FreezeName, NameBody, Scope, decode_names, encode_names};
use crate::base::ids::KeyName;
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use std::collections::BTreeSet;

/// Placeholder key name for freezing or unfreezing the cluster, because every intent must name a key. The content
/// determines the intent's meaning, so a real key may have this name too.
const EVERYTHING: &str = "all";

/// A request to freeze.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreezeSpec {
    /// The scope to freeze.
    pub scope: Scope,
}

/// A request to lift freezes, all of one scope.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfreezeSpec {
    /// The scope of the freezes.
    pub scope: Scope,
    /// The freezes to lift; at least one and at most [`super::LIFTS_MAX`].
    pub lifts: BTreeSet<FreezeName>,
}

/// Both as protobuf; field numbers are those of `FreezeSpecBody` and `UnfreezeSpecBody` in `proto/`.
#[derive(Clone, PartialEq, prost::Message)]
struct Body {
    #[prost(uint32, tag = "1")]
    scope: u32,
    #[prost(string, tag = "2")]
    key: String,
    #[prost(message, repeated, tag = "3")]
    lifts: Vec<NameBody>,
}

impl Body {
    fn of(scope: &Scope, lifts: Vec<NameBody>) -> Self {
        let number = match scope {
            Scope::All => 1,
            Scope::Key(_) => 2,
        };
        Self { scope: number, key: scope.to_text(), lifts }
    }

    fn scope(&self) -> Result<Scope, BadIntent> {
        let scope = Scope::from_text(&self.key).ok_or(BadIntent::Field { field: "scope" })?;
        let fits = matches!((self.scope, &scope), (1, Scope::All) | (2, Scope::Key(_)));
        if fits { Ok(scope) } else { Err(BadIntent::Field { field: "scope" }) }
    }
}

impl FreezeSpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        Body::of(&self.scope, Vec::new()).encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: Body = decode_canonical(bytes)?;
        let scope = body.scope()?;
        if body.lifts.is_empty() { Ok(Self { scope }) } else { Err(BadIntent::Field { field: "lifts" }) }
    }
}

impl UnfreezeSpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        Body::of(&self.scope, encode_names(&self.lifts)).encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: Body = decode_canonical(bytes)?;
        let lifts = decode_names(&body.lifts).ok_or(BadIntent::Field { field: "lifts" })?;
        Ok(Self { scope: body.scope()?, lifts })
    }
}

impl Scope {
    /// The key name for an intent about this scope.
    pub fn intent_key(&self) -> Option<KeyName> {
        self.key().cloned().or_else(|| KeyName::parse(EVERYTHING).ok())
    }
}

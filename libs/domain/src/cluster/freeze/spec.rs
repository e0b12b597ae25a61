//! A client's request to freeze, or to lift freezes: the content of an intent.

use super::{FreezeName, Scope, decode_names, encode_names};
use crate::base::ids::KeyName;
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::{FreezeNameBody, FreezeSpecBody};

/// Placeholder key name for freezing or unfreezing the cluster, because every intent must name a key. The content
/// determines the intent's meaning, so a real key may have this name too.
const PLACEHOLDER_KEY_NAME: &str = "all";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreezeSpec {
    pub scope: Scope,
}

/// A request to lift freezes, all of one scope.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfreezeSpec {
    pub scope: Scope,
    /// The freezes to lift; at least one and at most [`super::LIFTS_MAX`].
    pub lifts: BTreeSet<FreezeName>,
}

fn to_body(scope: &Scope, lifts: Vec<FreezeNameBody>) -> FreezeSpecBody {
    let number = match scope {
        Scope::All => 1,
        Scope::Key(_) => 2,
    };
    FreezeSpecBody { scope: number, key: scope.to_text(), lifts }
}

fn read_scope(body: &FreezeSpecBody) -> Result<Scope, BadIntent> {
    let scope = Scope::from_text(&body.key).ok_or(BadIntent::Field { field: "scope" })?;
    let is_consistent = matches!((body.scope, &scope), (1, Scope::All) | (2, Scope::Key(_)));
    if is_consistent { Ok(scope) } else { Err(BadIntent::Field { field: "scope" }) }
}

impl FreezeSpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_body(&self.scope, Vec::new()).encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: FreezeSpecBody = decode_canonical(bytes)?;
        let scope = read_scope(&body)?;
        if body.lifts.is_empty() { Ok(Self { scope }) } else { Err(BadIntent::Field { field: "lifts" }) }
    }
}

impl UnfreezeSpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_body(&self.scope, encode_names(&self.lifts)).encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: FreezeSpecBody = decode_canonical(bytes)?;
        let lifts = decode_names(&body.lifts).ok_or(BadIntent::Field { field: "lifts" })?;
        Ok(Self { scope: read_scope(&body)?, lifts })
    }
}

impl Scope {
    /// The key name for an intent about this scope.
    pub fn intent_key(&self) -> Option<KeyName> {
        self.key().cloned().or_else(|| KeyName::parse(PLACEHOLDER_KEY_NAME).ok())
    }
}

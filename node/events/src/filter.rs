//! Selects the events that a sink or a reader receives.
//!
//! An event type's family is the part of its name before the dot, such as `request` in `request.signed`.

use crate::error::EventsError;
use crate::event::{Audience, CloudEvent};
use crate::kind::Kind;
use std::collections::BTreeSet;
use tally_domain::Tenant;
use tally_domain::ids::NAME_MAX_BYTES;

/// The wildcard for all tenants, and for all event types except the high-volume ones and reminders.
const WILDCARD: &str = "*";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    kinds: BTreeSet<Kind>,
    /// The selected tenants, or `None` for all tenants.
    tenants: Option<BTreeSet<Tenant>>,
    only_direct: bool,
}

impl Filter {
    /// Events of these types or families, for these tenants. An empty list is the same as `*`.
    ///
    /// # Errors
    /// [`EventsError::UnknownType`], [`EventsError::Tenant`].
    pub fn new(types: &[String], tenants: &[String]) -> Result<Self, EventsError> {
        let mut kinds = if types.is_empty() { matching_kinds(WILDCARD)? } else { BTreeSet::new() };
        for pattern in types {
            kinds.extend(matching_kinds(pattern)?);
        }
        let named_tenants = tenants.iter().filter(|name| *name != WILDCARD).map(|name| Tenant::parse(name));
        let named_tenants = named_tenants.collect::<Result<BTreeSet<_>, _>>()?;
        let is_all = tenants.is_empty() || tenants.iter().any(|name| name == WILDCARD);
        Ok(Self { kinds, tenants: (!is_all).then_some(named_tenants), only_direct: false })
    }

    /// If `only` is set, omits the events of requests that reached this node through a peer.
    #[must_use]
    pub fn only_direct(self, only: bool) -> Self {
        Self { only_direct: only, ..self }
    }

    /// The tenants that it names.
    pub fn tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.tenants.iter().flatten()
    }

    pub fn selects(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    pub(crate) fn matches(&self, event: &CloudEvent) -> bool {
        let tenant_matches = match (&self.tenants, &event.audience) {
            (None, _) | (_, Audience::Everyone) => true,
            (Some(tenants), Audience::Tenant(tenant)) => tenants.contains(tenant),
            (Some(_), Audience::Unknown) => false,
        };
        self.selects(event.kind) && tenant_matches && !(self.only_direct && event.is_from_peer)
    }
}

/// The kinds that `request.signed`, `tally.request.signed.v1`, `request`, `request.*` or `*` stands for.
fn matching_kinds(pattern: &str) -> Result<BTreeSet<Kind>, EventsError> {
    let name = pattern.strip_prefix("tally.").unwrap_or(pattern);
    let name = name.strip_suffix(".v1").or_else(|| name.strip_suffix(".*")).unwrap_or(name);
    let matches = |kind: &Kind| {
        let is_in_family = name == WILDCARD || kind.word().split('.').next() == Some(name);
        kind.word() == name || (is_in_family && !kind.is_high_volume() && !kind.is_reminder())
    };
    let kinds: BTreeSet<_> = Kind::ALL.iter().copied().filter(matches).collect();
    let unknown = || EventsError::UnknownType { given: pattern.chars().take(NAME_MAX_BYTES).collect() };
    Some(kinds).filter(|kinds| !kinds.is_empty()).ok_or_else(unknown)
}

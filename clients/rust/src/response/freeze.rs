//! Freezes, as nodes describe them.

use super::{BadField, non_empty};
use tally_domain::{Digest, FreezeId, FreezeName, KeyName, NodeName, Scope, UnixMillis};
use tally_proto::v1;

/// A freeze in force.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreezeInfo {
    /// The freeze's identifier: the node that imposed it, and an ID.
    pub name: FreezeName,
    /// The frozen scope: one key or the whole cluster.
    pub scope: Scope,
    /// When it began, by the clock of the node that imposed it.
    pub time: UnixMillis,
    /// The intent that asked for it.
    pub intent_digest: Digest,
}

/// The delivery status of a change that the responding node announces to its peers.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Acknowledgements {
    /// The nodes that have stored it durably.
    pub acknowledged: Vec<NodeName>,
    /// The nodes that have not acknowledged it yet. It is resent until they do.
    pub waiting: Vec<NodeName>,
}

/// The result of a freeze request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frozen {
    /// The freeze.
    pub freeze: FreezeInfo,
    /// The rule that permitted it; `None` if this call was a retry of an intent that had already imposed the freeze.
    pub rule: Option<String>,
    /// The nodes that have and have not acknowledged the freeze.
    pub told: Acknowledgements,
}

/// Freezes that were lifted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfrozen {
    /// The names of the freezes.
    pub lifted: Vec<FreezeName>,
    /// The rule that permitted it; `None` if the same intent had lifted them before.
    pub rule: Option<String>,
    /// The number of nodes that signed the unfreeze vote.
    pub signers: usize,
    /// The nodes that have and have not acknowledged the unfreeze.
    pub told: Acknowledgements,
}

pub(crate) fn frozen(r: v1::FreezeResponse) -> Result<Frozen, BadField> {
    Ok(Frozen {
        freeze: freeze(r.freeze.ok_or(BadField("freeze"))?)?,
        rule: non_empty(r.rule),
        told: acknowledgements(r.told)?,
    })
}

pub(crate) fn unfrozen(r: v1::UnfreezeResponse) -> Result<Unfrozen, BadField> {
    Ok(Unfrozen {
        lifted: r.lifted.into_iter().map(name).collect::<Result<_, _>>()?,
        rule: non_empty(r.rule),
        signers: r.certificate.len(),
        told: acknowledgements(r.told)?,
    })
}

pub(crate) fn freezes(all: Vec<v1::Freeze>) -> Result<Vec<FreezeInfo>, BadField> {
    all.into_iter().map(freeze).collect()
}

fn freeze(f: v1::Freeze) -> Result<FreezeInfo, BadField> {
    let scope = match f.scope.as_str() {
        "all" => Scope::All,
        "key" => Scope::Key(KeyName::parse(&f.key).map_err(|_| BadField("freeze.key"))?),
        _ => return Err(BadField("freeze.scope")),
    };
    Ok(FreezeInfo {
        name: name(f.name.ok_or(BadField("freeze.name"))?)?,
        scope,
        time: UnixMillis(f.time_ms),
        intent_digest: Digest::from_slice(&f.intent_digest).ok_or(BadField("freeze.intent_digest"))?,
    })
}

fn name(n: v1::FreezeName) -> Result<FreezeName, BadField> {
    let by = NodeName::parse(&n.node).map_err(|_| BadField("freeze.name.node"))?;
    Ok(FreezeName { by, id: FreezeId::from_slice(&n.id).ok_or(BadField("freeze.name.id"))? })
}

pub(super) fn acknowledgements(t: Option<v1::Told>) -> Result<Acknowledgements, BadField> {
    let t = t.ok_or(BadField("told"))?;
    let names = |names: Vec<String>| {
        let names: Result<_, _> = names.iter().map(|n| NodeName::parse(n)).collect();
        names.map_err(|_| BadField("told"))
    };
    Ok(Acknowledgements { acknowledged: names(t.acknowledged)?, waiting: names(t.waiting)? })
}

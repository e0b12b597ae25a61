//! The progress of a new machine's state sync.

use super::BadField;
use tally_domain::NodeName;
use tally_proto::v1;

/// The state sync of a new machine, which does not vote until it completes.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct StateSyncInfo {
    /// The number of sync sources that must finish sending their state. Every source that is a signer must be among
    /// them.
    pub needed: u32,
    /// The nodes that can act as sync sources.
    pub tellers: Vec<SyncSourceInfo>,
}

/// The progress of one sync source.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct SyncSourceInfo {
    /// The node.
    pub node: NodeName,
    /// Whether it has sent all its data.
    pub done: bool,
    /// The number of request IDs received so far.
    pub ids: u64,
    /// The number of limit reservations received so far.
    pub claims: u64,
    /// The number of key names received so far.
    pub names: u64,
    /// The error code, if the last call to the source failed.
    pub trouble: Option<String>,
}

pub(super) fn state_sync(state_sync: v1::Learning) -> Result<StateSyncInfo, BadField> {
    let sync_source = |v1::Teller { node, done, ids, claims, names, trouble }| {
        let node = NodeName::parse(&node).map_err(|_| BadField("learning.tellers.node"))?;
        Ok(SyncSourceInfo { node, done, ids, claims, names, trouble: Some(trouble).filter(|code| !code.is_empty()) })
    };
    let tellers = state_sync.tellers.into_iter().map(sync_source).collect::<Result<_, _>>()?;
    Ok(StateSyncInfo { needed: state_sync.needed, tellers })
}

//! The load of a node.

use super::BadField;
use std::collections::BTreeMap;
use std::time::Duration;
use tally_domain::{KeyName, UnixMillis};
use tally_proto::v1;

/// A key, and when it last signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUse {
    /// Its name.
    pub name: KeyName,
    /// Its state, which says whether it signs.
    pub state: String,
    /// When the key last signed. The node knows only the signatures since its start and those near the end of its log.
    pub last_signature: Option<UnixMillis>,
}

/// The presignatures of one key for requests that a node leads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PresignatureStock {
    /// How many are ready.
    pub ready: u32,
    /// The target number, based on recent demand.
    pub wanted: u32,
}

/// A node's workload, and the result of its last configuration reload.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WorkInfo {
    /// Its keys, most recently used first.
    pub keys: Vec<KeyUse>,
    /// The number of calls in progress, including queued ones.
    pub calls: u32,
    /// The number of calls that are queued for capacity.
    pub queued: u32,
    /// Requests that it leads or takes part in.
    pub requests: u32,
    /// The time of the last reload, if any. If it failed, also the reason why the old files remain in use.
    pub reload: Option<(UnixMillis, Option<String>)>,
    /// How much time the stages of its sessions have taken since its start.
    pub stages: Vec<StageInfo>,
}

/// The cumulative time that one node has spent in one stage of a kind of protocol session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageInfo {
    /// `sign`, `presign`, `key` or `shares`.
    pub session: String,
    /// Its name.
    pub stage: String,
    /// How often it has run.
    pub count: u64,
    /// The time of all runs together.
    pub time: Duration,
}

pub(super) fn work(
    keys: Vec<v1::KeyUse>,
    load: Option<v1::Load>,
    reload: Option<v1::Reload>,
    stages: Vec<v1::StageTime>,
) -> Result<WorkInfo, BadField> {
    let key = |k: v1::KeyUse| {
        let name = KeyName::parse(&k.name).map_err(|_| BadField("key_uses.name"))?;
        Ok(KeyUse { name, state: k.state, last_signature: k.last_signature_ms.map(UnixMillis) })
    };
    let load = load.unwrap_or_default();
    let fault = |text: String| Some(text).filter(|text| !text.is_empty());
    Ok(WorkInfo {
        keys: keys.into_iter().map(key).collect::<Result<_, _>>()?,
        calls: load.calls,
        queued: load.queued,
        requests: load.requests,
        reload: reload.map(|r| (UnixMillis(r.at_ms), fault(r.fault))),
        stages: stages.into_iter().map(stage).collect(),
    })
}

pub(super) fn presignatures(keys: &[v1::KeyUse]) -> Result<BTreeMap<KeyName, PresignatureStock>, BadField> {
    let stock = |k: &v1::KeyUse| {
        let name = KeyName::parse(&k.name).map_err(|_| BadField("key_uses.name"))?;
        Ok((name, PresignatureStock { ready: k.presignatures, wanted: k.presignatures_wanted }))
    };
    keys.iter().map(stock).collect()
}

fn stage(s: v1::StageTime) -> StageInfo {
    StageInfo { session: s.session, stage: s.stage, count: s.count, time: Duration::from_micros(s.total_us) }
}

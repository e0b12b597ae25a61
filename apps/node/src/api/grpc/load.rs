//! Reports key usage, load, stage timings, and the reload and HSM status for `GetStatus`.

use super::visibility::Visibility;
use crate::node::Node;
use crate::node::reload::ReloadOutcome;
use crate::telemetry::metrics::StageTotal;
use tally_domain::key::KeyState;
use tally_domain::{KeyName, UnixMillis};
use tally_proto::v1;
use tally_signer::presign::PoolLevel;

/// Maximum number of keys reported. Operators look at the first ones, and the message size is limited.
const KEYS_MAX: usize = 256;

/// The keys that a caller is shown, and when each last signed, the latest first.
pub fn key_uses(node: &Node, visibility: &Visibility) -> Vec<v1::KeyUse> {
    let threshold = node.keys.all().into_iter().filter(|entry| visibility.sees_tenant(Some(&entry.record.tenant)));
    let threshold = threshold.map(|entry| (entry.record.name.clone(), entry.state));
    let hsm_keys = node.hsm_keys.all().into_iter().filter(|entry| visibility.sees_tenant(Some(&entry.record.tenant)));
    let hsm_keys = hsm_keys.map(|entry| (entry.record.name.clone(), entry.state()));
    let pool_levels = node.sign.presignatures().levels();
    let to_key_use = |(name, state)| key_use(node, &name, state, pool_levels.get(&name).copied().unwrap_or_default());
    let mut uses: Vec<_> = threshold.chain(hsm_keys).map(to_key_use).collect();
    uses.sort_by(|a, b| b.last_signature_ms.cmp(&a.last_signature_ms).then_with(|| a.name.cmp(&b.name)));
    uses.truncate(KEYS_MAX);
    uses
}

fn key_use(node: &Node, name: &KeyName, state: KeyState, pool_level: PoolLevel) -> v1::KeyUse {
    let last_signature_ms = node.last_signed().last(name).map(|UnixMillis(ms)| ms);
    let state = node.retirements.state(name).map_or(state.as_str(), |end| end.as_str()).into();
    let presignatures = count(pool_level.ready);
    let presignatures_wanted = count(pool_level.target);
    v1::KeyUse { name: name.to_string(), state, last_signature_ms, presignatures, presignatures_wanted }
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

/// How many calls and requests are in progress.
pub fn load(node: &Node) -> v1::Load {
    let (calls, queued) = node.load.counts();
    v1::Load { calls: count(calls), queued: count(queued), requests: count(node.inflight().count()) }
}

/// How long the stages of sessions have taken.
pub fn stages(node: &Node) -> Vec<v1::StageTime> {
    let all = node.metrics.stages().into_iter();
    let to_stage_time = |((session, stage), total): ((String, String), StageTotal)| {
        let total_us = u64::try_from(total.time.as_micros()).unwrap_or(u64::MAX);
        v1::StageTime { session, stage, count: total.count, total_us }
    };
    all.map(to_stage_time).collect()
}

/// The result of the last reload. A failure reason names files on the node's machine, so it is hidden from some
/// callers.
pub fn reload(last: ReloadOutcome, visibility: &Visibility) -> v1::Reload {
    let fault = if visibility.sees_all() { last.fault } else { last.fault.map(|_| REDACTED_FAULT.into()) };
    v1::Reload { at_ms: last.at.0, fault: fault.unwrap_or_default() }
}

/// Replaces a text about the node's machine for clients that must not see it.
const REDACTED_FAULT: &str =
    "refused; the reason is in the node's log, and is visible to clients in the group `auditors`";

/// The status of the node's HSM. Every client may see its health and latency. Only auditors, and the clients of a
/// single-tenant cluster, see its identity, its location on the machine and its PIN state.
pub fn hsm_status(status: v1::HsmStatus, visibility: &Visibility) -> v1::HsmStatus {
    if visibility.sees_all() {
        return status;
    }
    v1::HsmStatus {
        ok: status.ok,
        error: if status.ok { String::new() } else { "the HSM is unavailable".into() },
        sessions: status.sessions,
        capabilities: status.capabilities,
        breaker: status.breaker,
        queued: status.queued,
        hung: status.hung,
        proven_ms_ago: status.proven_ms_ago,
        latencies: status.latencies,
        isolation: status.isolation,
        standby: status.standby.map(|other| Box::new(hsm_status(*other, visibility))),
        ..v1::HsmStatus::default()
    }
}

//! A node's workload, the last signature time of each key, and the result of its last reload.
//!
//! A reload is the node's rereading of its TLS certificates and event sinks on SIGHUP. The `wanted` number of
//! presignatures is the target size of a key's pool, based on recent demand.

use tally_cli_support::formatting::utc;
use tally_cli_support::output::field;
use tally_client::{KeyUse, NodeInfo, PresignatureStock, WorkInfo};
use tally_domain::UnixMillis;

/// The maximum number of keys in text output. JSON output has all that the node reports.
const KEYS_MAX: usize = 12;

/// Formats the workload as text.
pub fn lines(node: &NodeInfo) -> Vec<String> {
    let work = &node.work;
    let now = node.time;
    let WorkInfo { calls, queued, requests, .. } = work;
    let mut lines = vec![field("queue", format!("{calls} calls, {queued} queued; {requests} requests"))];
    let last_signature_text = |key: &KeyUse| match key.last_signature {
        Some(time) => format!("last signature {} ago", age(now, time)),
        None => "no recent signature".into(),
    };
    let presignature_text = |key: &KeyUse| match presignature_stock(node, key) {
        PresignatureStock { ready: 0, wanted: 0 } => String::new(),
        PresignatureStock { ready, wanted } => format!("; {ready} presignatures ready, {wanted} wanted"),
    };
    let listed = work.keys.iter().take(KEYS_MAX);
    lines.extend(listed.map(|key| {
        field("key", format!("{} ({}): {}{}", key.name, key.state, last_signature_text(key), presignature_text(key)))
    }));
    match work.keys.len().saturating_sub(KEYS_MAX) {
        0 => {}
        more => lines.push(field("", format!("and {more} more; --json shows them"))),
    }
    lines.extend(work.reload.iter().map(|(time, fault)| match fault {
        None => field("reload", format!("TLS certificates reloaded {} ago", age(now, *time))),
        Some(fault) => field("RELOAD REFUSED", format!("at {}: {fault}", utc(*time))),
    }));
    lines
}

fn presignature_stock(node: &NodeInfo, key: &KeyUse) -> PresignatureStock {
    node.presignatures.get(&key.name).copied().unwrap_or_default()
}

/// Formats an age in the largest unit that yields a value of at least two.
fn age(now: UnixMillis, then: UnixMillis) -> String {
    let seconds = now.0.saturating_sub(then.0) / 1_000;
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tally_domain::KeyName;

    #[test]
    fn status_reports_ages_rejected_reloads_and_number_of_omitted_keys() {
        let now = UnixMillis(1_000_000_000);
        let key = |i: usize, ago: Option<u64>| KeyUse {
            name: KeyName::parse(&format!("key-{i}")).unwrap(),
            state: "active".into(),
            last_signature: ago.map(|s| UnixMillis(now.0 - s * 1_000)),
        };
        let ages = [Some(3), Some(600), Some(90_000), Some(900_000), None];
        let keys = (0..15).map(|i| key(i, ages[i.min(4)])).collect();
        let refused = (UnixMillis(0), Some("node.pem is not valid now".to_owned()));
        let work = WorkInfo { keys, calls: 40, queued: 8, requests: 32, reload: Some(refused), ..WorkInfo::default() };
        let presignatures = [(key(0, None).name, PresignatureStock { ready: 7, wanted: 9 })].into();
        let node = NodeInfo { work, presignatures, time: now, ..crate::node::tests::node("node-1") };
        let text = lines(&node).join("\n");
        for part in [
            "40 calls, 8 queued; 32 requests",
            "key-0 (active): last signature 3 s ago; 7 presignatures ready, 9 wanted",
            "key-1 (active): last signature 10 min ago",
            "key-2 (active): last signature 25 h ago",
            "key-3 (active): last signature 10 days ago",
            "key-4 (active): no recent signature",
            "and 3 more",
            "RELOAD REFUSED",
            "1970-01-01T00:00:00.000Z: node.pem is not valid now",
        ] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
        assert!(!text.contains("key-12"));
        let json = json!(node)["work"].take();
        assert_eq!((json["keys"].as_array().unwrap().len(), &json["keys"][1]["age_ms"]), (15, &json!(600_000)));
    }
}

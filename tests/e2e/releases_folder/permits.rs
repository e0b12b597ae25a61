//! Deletes each permit from real logs in turn, signs the log again with its node's key, and audits it.

use crate::cards_keys::hsm_config;
use crate::harness::admins::{self, TestBundle};
use crate::harness::cluster::Cluster;
use crate::harness::released;
use crate::signing::export_logs;
use std::collections::{BTreeMap, BTreeSet};
use tally_audit::checkpoint::Checkpoint;
use tally_audit::event::{Event, EventBody, Verdict};
use tally_audit::merkle::{Frontier, leaf_hash};
use tally_audit_verify::verify::{ExportedLog, TrustedInputs, verify_log};
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, Epoch, HsmKeyRecord, RequestId};
use tally_hsm_adapter::{RemoteConfig, RemoteHsm};
use tally_ports::hsm::Hsm;

/// A longer public key in a log is that of an HSM key.
const THRESHOLD_KEY_MAX_BYTES: usize = 33;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_any_permit_that_an_entry_relies_on_is_a_finding() {
    super::open_and_then(released::newest(), delete_each_permit).await;
}

async fn delete_each_permit(cluster: &Cluster, chain: &[TestBundle]) {
    let bundles = admins::bundles(&chain.iter().collect::<Vec<_>>());
    let logs = export_logs(cluster).await;
    let trusted = TrustedInputs::from(chain[0].bundle.roster()).with_bundles(&bundles);
    let kinds = [
        "card-action",
        "completed",
        "epoch-voted",
        "frozen",
        "hsm-key-pending",
        "kek-made",
        "key-pending",
        "tokens-used",
        "unfreezing",
        "voted",
        "wrapped",
    ];
    assert_deletions_are_found(cluster, trusted, &logs, &kinds).await;
}

/// Requires a finding at every entry that relies on a deleted permit. The logs must have such entries of all `kinds`.
pub async fn assert_deletions_are_found(
    cluster: &Cluster,
    trusted: TrustedInputs<'_>,
    logs: &[ExportedLog],
    kinds: &[&str],
) {
    let mut covered = BTreeSet::new();
    for (node, log) in cluster.nodes.iter().zip(logs) {
        let hsm = RemoteHsm::connect(RemoteConfig { recoverable: true, ..hsm_config(&node.hsm) }).unwrap();
        let events: Vec<_> = log.entries.iter().map(|entry| Event::from_entry(entry).unwrap()).collect();
        // By itself, the log of a machine that joined later cannot show that its first bundle was active.
        let unedited = verify_log(trusted, &log.node, &log.entries, &log.checkpoint).err().unwrap_or_default();
        assert!(unedited.iter().all(|finding| finding.entry_index.is_none()), "{unedited:?}");
        for (intent, request) in events.iter().filter_map(permit).collect::<BTreeMap<_, _>>() {
            // A node may permit an intent several times, and each of those permits would do.
            let kept: Vec<_> = events.iter().filter(|event| permit(event) != Some((intent, request))).collect();
            let entries: Vec<_> = kept.iter().map(|event| event.to_entry()).collect();
            let checkpoint = sign_again(&hsm, log, &entries).await;
            let findings = verify_log(trusted, &log.node, &entries, &checkpoint).err().unwrap_or_default();
            assert!(findings.iter().filter(|finding| finding.entry_index.is_none()).eq(&unedited), "{findings:?}");
            for (index, event) in (0..).zip(kept).filter(|(_, event)| relies_on(event, intent, request)) {
                let mut here = findings.iter().filter(|finding| finding.entry_index == Some(index));
                let is_found = here.any(|finding| finding.to_string().contains("permit"));
                assert!(is_found, "entry {index} of {}, {}: {findings:?}", log.node, event.kind());
                covered.insert(event.kind());
            }
        }
    }
    assert!(kinds.iter().all(|kind| covered.contains(kind)), "{covered:?}");
}

fn permit(event: &Event) -> Option<(Digest, RequestId)> {
    match event.body {
        EventBody::Decided { intent_digest, request_id, verdict: Verdict::Permitted { .. }, .. } => {
            Some((intent_digest, request_id))
        }
        _ => None,
    }
}

/// Whether the entry mentions the request and is the node's own act. A new kind of entry counts as one.
fn relies_on(event: &Event, intent: Digest, request: RequestId) -> bool {
    let progress =
        ["intent-received", "decided", "waiting", "said", "cancelled", "abandoned", "session-failed", "reported"];
    let certificates =
        ["released", "certified", "key-active", "hsm-key-active", "epoch-active", "key-end-certified", "unfrozen"];
    let mentions = |bytes: &[u8]| event.to_entry().windows(bytes.len()).any(|part| part == bytes);
    match &event.body {
        EventBody::Completed { signatures, intent_digest, .. } => {
            *intent_digest == intent && signatures[0].public_key.len() > THRESHOLD_KEY_MAX_BYTES
        }
        EventBody::HsmKeyPending { record } => {
            let record = HsmKeyRecord::from_bytes(record).unwrap();
            record.request_id == request && record.home == event.node
        }
        // The records of later epochs still name the request that created the key.
        EventBody::KeyPending { record } => {
            let record = KeyRecord::from_bytes(record).unwrap();
            record.request_id == request && record.epoch == Epoch(1)
        }
        _ => !progress.contains(&event.kind()) && !certificates.contains(&event.kind()) && mentions(&intent.0),
    }
}

async fn sign_again(hsm: &impl Hsm, log: &ExportedLog, entries: &[Vec<u8>]) -> String {
    let mut frontier = Frontier::new();
    entries.iter().for_each(|entry| frontier.append(leaf_hash(entry)));
    let origin = log.checkpoint.lines().next().unwrap();
    let checkpoint = Checkpoint { origin: origin.into(), size: frontier.size(), root: frontier.root() };
    let signature = hsm.sign_identity(checkpoint.unsigned_note()).await.unwrap();
    checkpoint.with_signature(origin, &hsm.identity(), &signature)
}

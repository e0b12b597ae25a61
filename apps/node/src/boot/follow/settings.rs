//! The security settings that a takeover must not change. Addresses, credentials and tuning may differ by machine.

use crate::config::{Config, Processor, Sink};
use crate::net::tls::certificates;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::PathBuf;
use tally_store_replica::Replica;

/// Reports all of them. Keys count by their content, because a file can be replaced under its name.
pub fn report(replica: &Replica, config: &Config) {
    let key_id = |path: &PathBuf| tally_backup_dir::read_key(path).ok().map(|key| key.id().to_string());
    let recovery = config.recovery.as_ref();
    let archive = config.archive.as_ref();
    let bucket = archive.and_then(|archive| archive.s3.as_ref());
    let store = config.store.as_ref();
    let settings = [
        ("mode", text([config.mode])),
        ("origin_domain", text(&config.origin_domain)),
        ("hsm.isolation", text([config.hsm.isolation])),
        ("hsm.standby", text([config.hsm.standby.is_some()])),
        ("hsm.modifiable_keys", text([config.hsm.allows_modifiable_keys()])),
        ("hsm.sealing_key", text(&config.hsm.sealing_key)),
        ("tpm", text([config.tpm.is_some()])),
        ("recovery.key", text(recovery.map(|it| key_id(&it.key)))),
        ("recovery.backup_dir", text(recovery.map(|it| &it.backup_dir))),
        ("archive.dir", text(archive.map(|it| &it.dir))),
        ("archive.s3", text(bucket.map(|it| (&it.endpoint, &it.bucket, &it.prefix)))),
        ("archive.recipients", text(archive.iter().flat_map(|it| &it.recipients).map(key_id))),
        ("archive.without_recovery_key", text(archive.map(|it| it.without_recovery_key))),
        ("archive.retention", text(archive.and_then(|it| it.retention))),
        ("archive.tombstone_expiry", text(archive.and_then(|it| it.tombstone_expiry))),
        ("archive.known_lost", text(archive.iter().flat_map(|it| &it.known_lost))),
        ("signing.presignatures", text([config.signing.presignatures > 0])),
        ("wrap.destroy_delay_min", text([config.wrap.destroy_delay_min.ms])),
        ("metrics.hosts", text(config.metrics.iter().flat_map(|it| &it.hosts))),
        ("rpc", text(config.rpc.iter().map(|it| (&it.client, &it.chains, &it.accounts)))),
        ("store.verify", text(store.map(|it| &it.verify))),
        ("store.synchronous_commit", text(store.map(|it| it.synchronous_commit))),
        ("store.synchronous_standby", text(store.map(|it| it.synchronous_standby))),
        ("store.full_page_writes", text(store.map(|it| it.full_page_writes))),
    ];
    replica.fingerprints.lock().extend(settings.map(|(name, value)| (name, replica.key.fingerprint(name, &value))));
    report_reloadable(replica, config);
}

/// Reports the settings that a reload can change.
pub fn report_reloadable(replica: &Replica, config: &Config) {
    let mut sinks = config.sinks.clone();
    let mut processors = config.processors.clone();
    sinks.iter_mut().flat_map(Sink::paths).for_each(PathBuf::clear);
    processors.iter_mut().flat_map(Processor::paths).for_each(PathBuf::clear);

    let authorities = certificates(&config.tls.ca, "ca").unwrap_or_default();
    let settings = [("sink", text(sinks)), ("processor", text(processors)), ("tls.ca", text(authorities))];
    replica.fingerprints.lock().extend(settings.map(|(name, value)| (name, replica.key.fingerprint(name, &value))));
}

/// Describes values regardless of their order.
fn text(values: impl IntoIterator<Item = impl Debug>) -> String {
    format!("{:?}", values.into_iter().map(|value| format!("{value:?}")).collect::<BTreeSet<_>>())
}

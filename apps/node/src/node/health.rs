//! The measurements behind the health model that need I/O. They are kept in memory, so that the node can report its
//! health while a disk hangs.

mod space;

use crate::clock::now;
use crate::config::Config;
use crate::net::{caller, tls};
use parking_lot::{Mutex, MutexGuard};
pub use space::DiskSpace;
use space::SpaceHistory;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use tally_domain::UnixMillis;
use tally_domain::health::{Finding, Outage};
use tally_domain::reservation::blocked_until;
use tally_policy::Bundle;
use tally_ports::store::{NamedBucket, StoreError};
use tally_proto::v1;
use tally_store::SqliteStore;

#[derive(Default)]
pub struct Measurements {
    pub space: Option<DiskSpace>,
    /// The limit buckets that were blocked at the last scan, with their pruning cutoffs.
    pub blocked_buckets: Vec<(NamedBucket, UnixMillis)>,
    /// The configured certificates outside `[tls]`: what each is for, and when it expires.
    pub other_certificates: Vec<(String, UnixMillis)>,
    /// The warnings about data keys that are near their maximum number of encryptions.
    pub worn_data_keys: Vec<Finding>,
    /// The warnings about token domains that are running out of card tokens.
    pub crowded_domains: Vec<Finding>,
    /// The fault that the last probe of the HSM found.
    pub hsm: Option<Finding>,
    /// Whether the console stays off, because its key is the node's own.
    pub is_console_off: bool,
    pub log_size: u64,
    pub pending_approvals: usize,
    pub state_sync: Option<v1::Learning>,
    /// Why the last attempt to read from the store has failed.
    pub read_error: Option<String>,
}

/// The state of a node's health monitoring.
pub struct Health {
    store: Arc<SqliteStore>,
    started: Instant,
    space_history: Mutex<SpaceHistory>,
    measurements: Mutex<Measurements>,
    /// Held while the store is read for a report, so that a hung disk blocks only one thread.
    pub store_read: Arc<tokio::sync::Mutex<()>>,
    /// Held while peers are contacted for a report, so that callers cannot multiply the traffic between nodes.
    pub peer_refresh: Arc<tokio::sync::Mutex<()>>,
    /// Held while the backup directory is tested, so that a backup waits for at most one test.
    pub backup_test: tokio::sync::Mutex<()>,
    /// The outage that gRPC health checks report. The outer `None` means that nothing has been published yet.
    pub published: tokio::sync::Mutex<Option<Option<Outage>>>,
}

impl Health {
    pub fn new(store: Arc<SqliteStore>) -> Self {
        Self {
            store,
            started: Instant::now(),
            space_history: Mutex::default(),
            measurements: Mutex::default(),
            store_read: Arc::default(),
            peer_refresh: Arc::default(),
            backup_test: tokio::sync::Mutex::default(),
            published: tokio::sync::Mutex::default(),
        }
    }

    /// When monitoring began.
    pub fn started(&self) -> Instant {
        self.started
    }

    /// Locks the measurements. Do no I/O while the guard is held.
    pub fn measurements(&self) -> MutexGuard<'_, Measurements> {
        self.measurements.lock()
    }

    /// Measures the free space of the data disk. This may block.
    pub fn measure_space(&self, config: &Config) {
        // Some file systems report no size at all.
        let stats = rustix::fs::statvfs(&config.data_dir).ok().filter(|stats| stats.f_blocks > 0);
        let space = stats.map(|stats| {
            let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
            self.space_history.lock().record(self.started.elapsed(), bytes(stats.f_bavail), bytes(stats.f_blocks))
        });
        self.measurements().space = space;
    }

    /// Finds the blocked buckets of the bundle's limits. This may block.
    pub fn scan_limits(&self, bundle: &Bundle) -> Result<(), StoreError> {
        let limits = bundle.limit_summaries();
        let is_blocked = |id: &str, pruned_before| {
            let limit = limits.iter().find(|limit| limit.id.as_str() == id);
            limit.is_some_and(|limit| now() < blocked_until(pruned_before, limit.window_ms))
        };
        let blocked = if limits.is_empty() { Vec::new() } else { self.store.buckets_by_cutoff(&is_blocked)? };
        self.measurements().blocked_buckets = blocked;
        Ok(())
    }

    /// Reads the expiry dates of the certificates for the console, the sinks and the database. This may block.
    pub fn read_certificates(&self, config: &Config) {
        let mut found = Vec::new();
        let mut add = |what: &str, chain: Option<&PathBuf>, authorities: Option<&PathBuf>| {
            found.extend(expiries(chain).min().map(|at| (format!("TLS certificate for {what}"), at)));
            // During a rotation, the file holds the old authority beside the new one.
            found.extend(expiries(authorities).max().map(|at| (format!("CA certificate for {what}"), at)));
        };
        if let Some(console) = &config.console {
            add("the console", console.cert.as_ref(), None);
        }
        if let Some(store) = &config.store {
            add("the database", store.cert.as_ref(), store.ca.as_ref());
        }
        for sink in &config.sinks {
            add(&format!("sink {}", sink.name), sink.cert.as_ref(), sink.ca.as_ref());
        }
        for processor in &config.processors {
            add(&format!("processor {}", processor.name), processor.cert.as_ref(), processor.ca.as_ref());
        }
        self.measurements().other_certificates = found;
    }
}

/// The expiry dates in a certificate file. The code that uses the file reports if it is unreadable.
fn expiries(file: Option<&PathBuf>) -> impl Iterator<Item = UnixMillis> {
    let certificates = file.and_then(|file| tls::certificates(file, "cert").ok()).unwrap_or_default();
    certificates.into_iter().filter_map(|certificate| caller::expires_at(&certificate))
}

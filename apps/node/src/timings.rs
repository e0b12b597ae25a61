//! The periods of background tasks, and the short timeouts after which a node stops waiting for a slow peer.
//!
//! They are in one place because tests change them together. Tests run background tasks more often, so that they do not
//! wait for timers. They also wait longer for peers, so that a busy machine is not mistaken for a hung node. Only a
//! debug build can use the test values. Timeouts that tests never change are constants beside the code that uses them.

use std::time::Duration;

/// The environment variable that makes a debug build use the test timings.
pub const TEST_TIMINGS: &str = "TALLY_TEST_TIMINGS";

/// A background task that counts its rounds in the metric `tally_background_rounds_total`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    /// Heartbeats, gossip, approved requests, KEK maintenance and log checkpoints.
    Housekeeping,
    /// Key rotation in token domains.
    Vault,
    /// Backups of shares. It runs only on a node with a recovery key.
    Backup,
    /// Backups of HSM keys, KEKs and cards.
    HsmBackup,
    /// Erasure of destroyed keys.
    Erase,
    /// Follow-up work after a refresh, repair or reshare.
    Epochs,
    /// Trial decryption of stored shares.
    Shares,
    /// Removal of presignatures that may no longer be used.
    Presign,
    /// Archiving and retention of the audit log. It runs only on a node with an archive.
    Archive,
}

impl Task {
    /// The value of the metric's label `task`.
    pub fn label(self) -> &'static str {
        match self {
            Self::Housekeeping => "housekeeping",
            Self::Vault => "vault",
            Self::Backup => "backup",
            Self::HsmBackup => "home_backup",
            Self::Erase => "erase",
            Self::Epochs => "epochs",
            Self::Shares => "shares",
            Self::Presign => "presign",
            Self::Archive => "archive",
        }
    }
}

/// Periods and timeouts. [`Timings::PRODUCTION`] gives the reason for each value.
#[derive(Debug)]
pub(crate) struct Timings {
    /// The period of [`Task::Housekeeping`], and of the renewal of a replica's lease.
    pub housekeeping: Duration,
    /// The period of [`Task::Vault`] when no request wakes it.
    pub vault: Duration,
    /// The period of [`Task::Backup`].
    pub backup: Duration,
    /// The pause before a share that could not be backed up is tried again.
    pub backup_retry: Duration,
    /// The period of [`Task::HsmBackup`] when no request wakes it.
    pub hsm_backup: Duration,
    /// The period of [`Task::Erase`].
    pub erase: Duration,
    /// The pause after an erasure has failed.
    pub erase_retry: Duration,
    /// The pause before [`Task::Epochs`] looks at a key with unfinished work again.
    pub epochs_retry: Duration,
    /// The period of [`Task::Shares`].
    pub share_test: Duration,
    /// The pause before a share that did not decrypt is tried again.
    pub share_retry: Duration,
    /// How long each share holder in turn has to lead an approved request before the next one does.
    pub takeover: Duration,
    /// How often the health monitor probes the HSM.
    pub hsm_probe: Duration,
    /// The period of [`Task::Archive`] when it has no work.
    pub archive: Duration,
    /// The pause after archiving has failed, or a drop was held back.
    pub archive_retry: Duration,
    /// How often the archive is probed. Also the shortest pause between the background checks of two segments.
    pub archive_probe: Duration,
    /// The shortest time in which the background check reads the whole archive.
    pub archive_pass: Duration,

    /// The shortest wait for a peer's answer to a liveness probe.
    pub liveness_min: Duration,
    /// The longest wait for a peer's answer to a liveness probe.
    pub liveness_max: Duration,
    /// How long a freeze waits for the peers' acknowledgements. The other peers receive it in the background.
    pub freeze_gossip: Duration,
    /// How long an approval or a cancellation waits for the peers' acknowledgements.
    pub approval_gossip: Duration,
    /// How long the announcement of a policy bundle waits for the peers' responses.
    pub bundle_gossip: Duration,
    /// How long a peer must be unreachable before operators are told how to declare it gone.
    pub peer_silence: Duration,
    /// How long a node asks its peers about a key name that it does not know.
    pub key_lookup: Duration,
    /// How long the leader waits for its peers to activate a new key.
    pub key_activation: Duration,
    /// How long a change of shares waits for the key's lock.
    pub key_lock: Duration,
    /// How long the leader waits for a voter that did not answer last time.
    pub voter_probe: Duration,
    /// How long a search waits for the index to reach the end of the log.
    pub index_catch_up: Duration,
    /// How long a permit waits for the HSM's signature, to share its commit, before it is logged alone.
    pub unlogged_permit: Duration,
    /// How long a helper process may take to start or to answer a ping, before it is replaced.
    pub helper_silence: Duration,

    /// The age of an unfinished read or write from which callers with an alternative use another node.
    pub disk_stalled: Duration,
    /// The age of an unfinished read or write from which the node reports its disk as faulty.
    pub disk_unresponsive: Duration,
    /// The age of an unfinished read or write from which the node refuses all calls that would wait for it.
    pub disk_hung: Duration,
}

impl Timings {
    /// The values of every release build.
    const PRODUCTION: Self = Self {
        // Bounds how long a node that missed a freeze or a bundle stays unaware of it.
        housekeeping: Duration::from_secs(2),
        // Only a fallback: requests that start a rotation wake the task.
        vault: Duration::from_secs(2),
        // Bounds how long a new key's certificate is in no backup.
        backup: Duration::from_secs(2),
        // Each attempt calls the HSM.
        backup_retry: Duration::from_secs(30),
        // Bounds how long a new card exists on one machine only.
        hsm_backup: Duration::from_secs(1),
        // Picks up destructions that peers reported, or that a freeze has delayed.
        erase: Duration::from_secs(2),
        // Repairing an HSM or a disk takes minutes, and each attempt adds a line to the log.
        erase_retry: Duration::from_secs(30),
        // The work waits for an unreachable peer, a failing HSM or a client.
        epochs_retry: Duration::from_secs(3),
        // A new key's share is test-decrypted soon after it was made.
        share_test: Duration::from_secs(5),
        // An operator may be repairing the HSM.
        share_retry: Duration::from_secs(30),
        // Several times as long as a signature takes. Two concurrent leaders do no harm.
        takeover: Duration::from_secs(10),
        // Each probe makes the HSM sign once.
        hsm_probe: Duration::from_secs(15),
        // The busiest node needs longer to fill a segment.
        archive: Duration::from_secs(1),
        // An operator who has repaired the archive is watching.
        archive_retry: Duration::from_secs(10),
        // Bounds how long a quiet node is unaware of an outage. Requests to S3 cost money.
        archive_probe: Duration::from_secs(60),
        // Shorter than the time for which backups and old object versions are usually kept.
        archive_pass: Duration::from_secs(7 * 24 * 60 * 60),

        // Many times what a healthy peer needs, and hardly noticed by a waiting client.
        liveness_min: Duration::from_millis(800),
        // The timeout of the call itself is only slightly longer.
        liveness_max: Duration::from_secs(4),
        // An operator who freezes a key must have the answer within a second.
        freeze_gossip: Duration::from_millis(500),
        // A reachable node answers in milliseconds.
        approval_gossip: Duration::from_secs(2),
        // A reachable node validates a bundle in less time than this.
        bundle_gossip: Duration::from_secs(4),
        // A restart, a failover or a burst of load is over by then.
        peer_silence: Duration::from_mins(1),
        // Peers answer in milliseconds, and the client is waiting.
        key_lookup: Duration::from_millis(500),
        // Peers are one message and one durable write behind the leader.
        key_activation: Duration::from_secs(2),
        // A session that has just ended releases the lock within one durable write.
        key_lock: Duration::from_millis(300),
        // Many times what a running voter needs.
        voter_probe: Duration::from_secs(2),
        // After this the answer says how far the index is behind.
        index_catch_up: Duration::from_secs(2),
        // A working HSM answers much sooner, and the call's own timeout, which logs nothing, comes much later.
        unlogged_permit: Duration::from_secs(1),
        // A helper has a low priority, and a restart signs out the users of the console.
        helper_silence: Duration::from_secs(20),

        // Many times a normal fsync, and leaves a freeze enough time at a second node.
        disk_stalled: Duration::from_millis(250),
        // A busy disk finishes a write sooner, so this raises no false alarm.
        disk_unresponsive: Duration::from_secs(2),
        // Calls from peers have timed out by then.
        disk_hung: Duration::from_secs(5),
    };

    /// Shorter periods than these would cost more processor time than they save in waiting.
    #[cfg(debug_assertions)]
    const TEST: Self = {
        let period = Duration::from_millis(500);
        // As long as a call to a peer may take, so that a peer counts as unreachable only when the call itself times
        // out.
        let peer_timeout = Duration::from_secs(5);
        Self {
            // Each round signs and verifies a heartbeat for every peer, which is most of the work of an idle cluster.
            housekeeping: Duration::from_secs(1),
            vault: period,
            backup: period,
            backup_retry: Duration::from_secs(2),
            hsm_backup: period,
            erase: period,
            erase_retry: Duration::from_secs(2),
            epochs_retry: period,
            share_test: period,
            share_retry: Duration::from_secs(2),
            takeover: Duration::from_secs(4),
            // A probe could consume a fault that a test has injected for a request. Status calls still probe the HSM.
            hsm_probe: Duration::from_secs(60 * 60),
            archive: Duration::from_millis(100),
            archive_retry: Duration::from_millis(200),
            archive_probe: period,
            archive_pass: period,
            liveness_min: peer_timeout,
            liveness_max: peer_timeout,
            freeze_gossip: peer_timeout,
            approval_gossip: peer_timeout,
            bundle_gossip: peer_timeout,
            peer_silence: Duration::ZERO,
            key_lookup: peer_timeout,
            key_activation: peer_timeout,
            key_lock: Duration::from_secs(2),
            voter_probe: peer_timeout,
            // Less than the five seconds that a client waits for a read.
            index_catch_up: Duration::from_secs(4),
            // Longer than the HSM's timeout.
            unlogged_permit: Duration::from_secs(15),
            helper_silence: Self::PRODUCTION.helper_silence,
            disk_stalled: peer_timeout,
            // As long as a client waits for a signature.
            disk_unresponsive: Duration::from_secs(20),
            disk_hung: Duration::from_secs(20),
        }
    };
}

/// The timings of this process.
pub(crate) fn timings() -> &'static Timings {
    #[cfg(debug_assertions)]
    {
        static IS_TEST: std::sync::LazyLock<bool> =
            std::sync::LazyLock::new(|| std::env::var_os(TEST_TIMINGS).is_some());
        if *IS_TEST {
            return &Timings::TEST;
        }
    }
    &Timings::PRODUCTION
}

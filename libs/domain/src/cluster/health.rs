//! The health model. A node's health is a list of *findings*, each a condition that needs somebody's attention.
//!
//! The status command, gRPC health checks, metrics and the console all present the same findings.

mod conditions;

use crate::base::time::UnixMillis;
pub use conditions::{
    BUNDLE_WARNING_MS, CERTIFICATE_WARNING_MS, bundle_expiry, certificate_expiry, clock_skew, fenced, hsm_down,
    limit_blocked, peer_blocked, reload_failed, sink_paused, state_sync,
};
use serde::ser::SerializeStruct as _;
use std::fmt;

/// How urgent a finding is. The worst sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// Something does not work, or is about to fail. The cluster is unhealthy.
    Critical,
    /// Somebody should act, but the cluster is still healthy.
    Warning,
}

impl Severity {
    /// Every severity.
    pub const ALL: &'static [Self] = &[Self::Critical, Self::Warning];

    /// The stable name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }

    /// Parses a name. An unknown one counts as critical, so that a later version's finding is not overlooked.
    pub fn from_name(name: &str) -> Self {
        if name == Self::Warning.as_str() { Self::Warning } else { Self::Critical }
    }
}

macro_rules! kinds {
    ($($kind:ident = $name:literal, $doc:literal;)*) => {
        /// What a finding is about. Causes sort before their usual consequences.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum FindingKind {
            $(#[doc = $doc] $kind,)*
        }

        impl FindingKind {
            /// Every kind that this version knows.
            pub const ALL: &'static [Self] = &[$(Self::$kind),*];

            /// The stable name.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }
    };
}

kinds! {
    BundleExpiry = "bundle_expiry", "The active policy bundle expires soon or has expired.";
    VotesSplit = "votes_split", "The nodes' votes are split, so no policy bundle can become active.";
    BundleForked = "bundle_forked", "Two pending policy bundles have the same version.";
    BundleVersions = "bundle_versions", "Few or no version numbers are free for the next policy bundle.";
    RenewalVoid = "renewal_void", "A renewal that was signed in advance can no longer become active.";
    RenewalAtRisk = "renewal_at_risk", "The next bundle may not become active in time.";
    DataDeleted = "data_deleted", "The data directory was deleted or replaced while the node was running.";
    DiskFull = "disk_full", "The data disk has no free space.";
    DiskHung = "disk_hung", "An operation on the store has not returned.";
    StoreFailing = "store_failing", "Writes to the store, or reads from it, fail.";
    DiskSpace = "disk_space", "The data disk is nearly full, or is filling up.";
    DiskSlow = "disk_slow", "Writes to the store are slow.";
    Unreachable = "unreachable", "A node does not respond.";
    Fenced = "fenced", "The node was restored from an older copy.";
    StateSync = "state_sync", "A new machine has not finished state sync.";
    Hsm = "hsm", "The node has no working HSM.";
    HsmRedundancy = "hsm_redundancy", "One of the node's two HSMs does not work.";
    Certificate = "certificate", "A TLS certificate expires soon or has expired.";
    ClockSkew = "clock_skew", "A node's clock differs from most others.";
    LimitBlocked = "limit_blocked", "A velocity limit refuses all requests until a known time.";
    TaskStalled = "task_stalled", "A background task makes no progress.";
    TaskCrashed = "task_crashed", "A background task has crashed, and the node is stopping.";
    HelperDown = "helper_down", "A helper process is not running.";
    Unconfined = "unconfined", "A child process runs without Landlock or seccomp.";
    LogDropped = "log_dropped", "Lines of the operational log were lost.";
    ReloadFailed = "reload_failed", "The node refused the files of its last reload.";
    Database = "database", "The replicas' PostgreSQL database needs attention.";
    ReplicaDiverged = "replica_diverged", "A follower's store differs from the owner's.";
    ReplicaDown = "replica_down", "A follower has stopped reporting.";
    NoFailover = "no_failover", "No follower could take over.";
    PeerBanned = "peer_banned", "The node has banned a peer for a key.";
    PeerBlocked = "peer_blocked", "The node no longer signs with a peer, after too many interrupted checks.";
    BundlesDiffer = "bundles_differ", "The nodes have different active bundles.";
    KeySigners = "key_signers", "A key cannot sign, or has lost a share or its spare signer.";
    Voters = "voters", "Too few nodes can vote on velocity limits.";
    LogWitness = "log_witness", "A log witness has seen a longer or a different audit log.";
    Sink = "sink", "Events do not reach a sink.";
    Archive = "archive", "The audit log's archive is unreachable or damaged.";
    Retention = "retention", "Audit log entries stay on the node although their retention has ended.";
    Backup = "backup", "A backup is missing or faulty.";
    Drill = "drill", "A recovery drill has failed or is due.";
    Capacity = "capacity", "A bound that ordinary use consumes is nearly or fully used up.";
    TpmQuote = "tpm_quote", "The node has a quote command, but started without a TPM quote.";
    OldEdition = "old_edition", "The active bundle selects an edition with known defects.";
    LegacyEngine = "legacy_engine", "The active bundle selects the legacy ECDSA engine.";
    Other = "other", "A kind that a later version has added.";
}

impl FindingKind {
    /// Parses a name. An unknown one is [`FindingKind::Other`].
    pub fn from_name(name: &str) -> Self {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == name).unwrap_or(Self::Other)
    }
}

/// The calls that a node cannot serve because of a finding. A larger value includes the smaller ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Outage {
    /// Calls that use keys. Peers, operators and admins must still reach the node, because they end the outage.
    KeyUse,
    /// All calls that need the store.
    Store,
}

/// A condition that needs attention. The most urgent finding sorts first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Finding {
    /// How urgent it is.
    pub severity: Severity,
    /// The kind of condition.
    pub kind: FindingKind,
    /// The name of the affected item, such as a node, limit or sink.
    pub subject: String,
    /// The time that the message mentions, such as an expiry date or the end of a block.
    pub date: Option<UnixMillis>,
    /// The condition, as a clause without a final period. Nodes that see the same condition use the same text.
    pub message: String,
    /// What to do about it, as a clause in the imperative.
    pub remedy: String,
}

impl Finding {
    /// A finding that leaves the cluster healthy.
    pub fn warning(
        kind: FindingKind,
        subject: impl Into<String>,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        let subject = subject.into();
        let message = message.into();
        let remedy = remedy.into();
        Self { severity: Severity::Warning, kind, subject, date: None, message, remedy }
    }

    /// A finding that makes the cluster unhealthy.
    pub fn critical(
        kind: FindingKind,
        subject: impl Into<String>,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self::warning(kind, subject, message, remedy).critical_if(true)
    }

    /// Sets the date.
    #[must_use]
    pub fn with_date(self, date: UnixMillis) -> Self {
        Self { date: Some(date), ..self }
    }

    /// Makes the finding critical if the condition holds, and a warning otherwise.
    #[must_use]
    pub fn critical_if(self, condition: bool) -> Self {
        Self { severity: if condition { Severity::Critical } else { Severity::Warning }, ..self }
    }

    /// Whether the finding makes the cluster unhealthy.
    pub fn is_critical(&self) -> bool {
        self.severity == Severity::Critical
    }

    /// The calls that the reporting node cannot serve now. A warning never causes an outage.
    pub fn outage(&self) -> Option<Outage> {
        use FindingKind::{BundleExpiry, DataDeleted, DiskFull, DiskHung, Fenced, Hsm, StateSync, StoreFailing};
        match self.kind {
            _ if !self.is_critical() => None,
            DataDeleted | DiskFull | DiskHung | StoreFailing => Some(Outage::Store),
            BundleExpiry | Fenced | StateSync | Hsm => Some(Outage::KeyUse),
            _ => None,
        }
    }

    /// Formats the finding as a line of a command's output, beginning with `UNHEALTHY` or `WARNING`.
    pub fn line(&self) -> String {
        format!("{}: {self}", if self.is_critical() { "UNHEALTHY" } else { "WARNING" })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.message, self.remedy)
    }
}

impl serde::Serialize for Finding {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut out = serializer.serialize_struct("Finding", 6)?;
        out.serialize_field("kind", self.kind.as_str())?;
        out.serialize_field("severity", self.severity.as_str())?;
        out.serialize_field("subject", &self.subject)?;
        out.serialize_field("date_ms", &self.date.map(|date| date.0))?;
        out.serialize_field("message", &self.message)?;
        out.serialize_field("remedy", &self.remedy)?;
        out.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEEK_MS: u64 = 7 * 86_400_000;
    const END: UnixMillis = UnixMillis(100 * WEEK_MS);

    #[test]
    fn no_warning_causes_an_outage() {
        for &kind in FindingKind::ALL {
            assert_eq!(Finding::warning(kind, "", "", "").outage(), None, "{kind:?}");
        }
    }

    #[test]
    fn names_round_trip_and_unknown_ones_are_not_dropped() {
        assert!(FindingKind::ALL.iter().all(|kind| FindingKind::from_name(kind.as_str()) == *kind));
        assert_eq!(FindingKind::from_name("later"), FindingKind::Other);
        assert_eq!(Severity::from_name("later"), Severity::Critical);
    }

    #[test]
    fn bundle_warning_comes_more_than_a_week_early_and_expiry_leaves_admins_access() {
        assert_eq!(bundle_expiry(END, END.minus(BUNDLE_WARNING_MS + 1), None), None);
        for now in [END.minus(WEEK_MS + 1), END.minus(1)] {
            let finding = bundle_expiry(END, now, None).unwrap();
            assert_eq!((finding.severity, finding.date), (Severity::Warning, Some(END)));
        }
        assert_eq!(bundle_expiry(END, END, None).unwrap().outage(), Some(Outage::KeyUse));
    }

    #[test]
    fn scheduled_renewal_counts_only_if_it_is_still_to_start_before_the_expiry() {
        let remedy = |start| bundle_expiry(END, END.minus(10), Some(start)).unwrap().remedy;
        assert!(remedy(END.minus(5)).contains("scheduled"));
        assert!(remedy(END.plus(5)).contains("tally policy renew"));
        assert!(remedy(END.minus(20)).contains("tally policy status"));
    }
}
